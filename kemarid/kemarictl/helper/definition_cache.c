/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies the domain XML of a defined VM from the CIB to a local file. */
#include "kemarictl/helper/definition_cache.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "core/ocf.h"
#include "hypervisor/domxml.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/cluster.h"

#define CACHE_FILE KMR_DOMXML_CACHE_DIR "%s.xml"

/* kmr_file_replace() would not do, because two processes may write at once. */
static kmr_err store(const struct kmr_ctl_definition *definition)
{
    const char *path = kmr_ctl_text(CACHE_FILE, definition->vm);
    g_autofree char *cached = NULL;
    g_autoptr(GError) error = NULL;

    if (g_file_get_contents(path, &cached, NULL, NULL) &&
        strcmp(cached, definition->xml) == 0) {
        return 0;
    }
    g_mkdir_with_parents(KMR_DOMXML_CACHE_DIR, 0700);
    if (!g_file_set_contents_full(path, definition->xml, -1,
                                  G_FILE_SET_CONTENTS_CONSISTENT |
                                      G_FILE_SET_CONTENTS_DURABLE,
                                  0600, &error)) {
        return kmr_ctl_fail(-EIO, "the definition cannot be cached: %s",
                            error->message);
    }
    return 0;
}

static kmr_err fetch(const char *vm, struct kmr_ctl_definition **ret_definition)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    TRY(kmr_ctl_definition_load(cluster.config, vm, ret_definition));
    return store(*ret_definition);
}

bool kmr_ctl_definition_cache_refresh(const char *vm, const char *config)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    return !g_str_has_prefix(config, KMR_DOMXML_CACHE_DIR) ||
           QUIETLY(fetch(vm, &definition)) == 0;
}

static int print_from_file(const char *path)
{
    g_autofree char *xml = NULL;

    if (kmr_ctl_definition_file_read(path, &xml, NULL) != 0) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_OCF_ERR_INSTALLED;
    }
    fputs(xml, stdout);
    return KMR_OCF_SUCCESS;
}

static int print_from_cib(const struct kmr_ctl_args *args)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    int err = fetch(args->operands[0], &definition);

    if (err) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        /*
         * OCF_ERR_CONFIGURED would make Pacemaker stop the VM on all nodes,
         * although a running guest needs no definition.
         */
        return err == -ENOENT || err == -EUCLEAN ? KMR_OCF_ERR_INSTALLED
                                                 : KMR_OCF_ERR_GENERIC;
    }
    if (kmr_ctl_command_flag(args, "--parameters")) {
        printf(CACHE_FILE " %s %s\n", definition->vm,
               kmr_ctl_definition_storage_name(definition->storage),
               definition->origin ? definition->origin : "");
    } else {
        fputs(definition->xml, stdout);
    }
    return KMR_OCF_SUCCESS;
}

static int definition_main(const struct kmr_ctl_args *args)
{
    const char *config = kmr_ctl_command_value(args, "--config");

    return config && !g_str_has_prefix(config, KMR_DOMXML_CACHE_DIR)
               ? print_from_file(config)
               : print_from_cib(args);
}

static const struct kmr_ctl_option definition_options[] = {
    { "--config", "FILE", "Print this file, unless it is the cache", false },
    { "--parameters", NULL, "Print config, disks and origin, not the XML",
      false },
    { 0 },
};

KMR_CTL_COMMAND(definition) = {
    .name = "definition",
    .operands = "VM",
    .options = definition_options,
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Copy a VM's definition from the CIB to this node's cache",
    .unprivileged = true,
    .main = definition_main,
};
