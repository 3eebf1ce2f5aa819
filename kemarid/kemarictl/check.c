/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `kemarictl check`: collects and prints the findings about a domain. */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "kemarictl/check/domain.h"
#include "common/config.h"
#include "hypervisor/domfiles.h"
#include "hypervisor/virt.h"

struct findings {
    json_t *list; /* by their lines; those without one are last */
    unsigned errors, warnings;
};

static json_int_t line_of(const json_t *item)
{
    return json_integer_value(json_object_get(item, "line"));
}

static void found(const struct kmr_check_finding *f, void *user)
{
    struct findings *all = user;
    size_t at = json_array_size(all->list);

    if (f->error) {
        all->errors++;
    } else {
        all->warnings++;
    }
    while (f->line > 0 && at > 0) {
        json_int_t line = line_of(json_array_get(all->list, at - 1));

        if (line != 0 && line <= f->line) {
            break;
        }
        at--;
    }
    json_array_insert_new(all->list, at,
                          json_pack("{s:s,s:i,s:s,s:s}", "severity",
                                    f->error ? "error" : "warning", "line",
                                    f->line, "element", f->element, "text",
                                    f->text));
}

static void print_finding(const char *path, const json_t *f)
{
    const char *severity = json_string_value(json_object_get(f, "severity"));
    const char *element = json_string_value(json_object_get(f, "element"));
    const char *text = json_string_value(json_object_get(f, "text"));

    if (strncmp(text, path, strlen(path)) == 0) {
        printf("%s: %s\n", severity, text); /* names file and line itself */
    } else if (line_of(f) > 0) {
        printf("%s: %s:%d: %s: %s\n", severity, path, (int)line_of(f), element,
               text);
    } else {
        printf("%s: %s: %s: %s\n", severity, path, element, text);
    }
}

static void print_verdict(const char *path, const struct findings *all)
{
    if (all->errors) {
        printf("%s: can't be protected: %u error%s\n", path, all->errors,
               all->errors == 1 ? "" : "s");
    } else if (all->warnings) {
        printf("%s: can be protected, if the %s no obstacle\n", path,
               all->warnings == 1 ? "warning is" : "warnings are");
    } else {
        printf("%s: can be protected\n", path);
    }
}

static void look(const char *path, bool own_disks, const char *config_path,
                 struct findings *all)
{
    struct kmr_check_options options = { .own_disks = own_disks };
    struct kmr_config config;
    char error[512];
    int err;

    kmr_config_init(&config);
    err = kmr_config_read(config_path, &config, error, sizeof(error));
    if (err < 0 && err != -ENOENT) {
        struct kmr_check_finding f = { .error = true,
                                       .element = "kemari.conf",
                                       .text = error };

        found(&f, all);
    }
    options.emulator = kmr_config_emulator(&config);
    if (!options.emulator[0]) {
        options.emulator = NULL;
    }
    options.libvirt_uri =
        config.libvirt_uri[0] ? config.libvirt_uri : KMR_VIRT_URI_DEFAULT;
    kmr_check_file(path, &options, found, all);
}

json_t *kmr_ctl_findings(const char *path, bool own_disks,
                         const char *config_path)
{
    struct findings all = { .list = json_array() };

    look(path, own_disks, config_path, &all);
    return all.list;
}

int kmr_ctl_check(const char *path, bool own_disks, enum kmr_ctl_format format,
                  const char *config_path)
{
    struct findings all = { .list = json_array() };
    json_t *root, *item;
    char *text;
    size_t i;

    look(path, own_disks, config_path, &all);
    if (format == KMR_CTL_TEXT) {
        json_array_foreach(all.list, i, item) {
            print_finding(path, item);
        }
        print_verdict(path, &all);
        json_decref(all.list);
    } else {
        root = json_pack("{s:s,s:b,s:o}", "file", path, "ok", all.errors == 0,
                         "findings", all.list);
        text = json_dumps(root, JSON_COMPACT);
        kmr_ctl_show("check", text ? text : "{}", format, NULL, true);
        free(text);
        json_decref(root);
    }
    return all.errors ? KMR_CTL_FAILED : KMR_CTL_DONE;
}

static void print_refusal(const xmlNode *node, const char *text, void *user)
{
    (void)node;
    (void)user;
    fprintf(stderr, "%s\n", text);
}

int kmr_ctl_check_files(const char *path)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    xmlDoc *doc;
    bool good;

    if (kmr_domxml_read_file(path, &dom, &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        return KMR_CTL_FAILED;
    }
    doc = kmr_domxml_doc(dom);
    good = kmr_domfiles_prepare(xmlDocGetRootElement(doc), print_refusal,
                                NULL) == 0 &&
           xmlDocDump(stdout, doc) > 0;
    kmr_domxml_free(dom);
    return good ? KMR_CTL_DONE : KMR_CTL_FAILED;
}
