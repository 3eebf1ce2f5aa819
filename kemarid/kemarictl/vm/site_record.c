/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores, publishes and compares the records of two sites. */
#include "kemarictl/vm/site_record.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "common/file.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/vm_resource.h"

#define ATTRIBUTE "kemari-site"
#define BOOTH_CONFIG "/etc/booth/booth.conf"
#define FORMAT "{s:s, s:s, s:s, s:s, s:s, s:I, s:I, s:I, s:s}"
#define PEER_TIMEOUT_MS 5000u
#define CACHE_US (30 * G_USEC_PER_SEC)

static const char *const roles[] = {
    [KMR_CTL_SITE_SECONDARY] = "secondary",
    [KMR_CTL_SITE_PROMOTING] = "promoting",
    [KMR_CTL_SITE_PRIMARY] = "primary",
    [KMR_CTL_SITE_STANDALONE] = "standalone",
    [KMR_CTL_SITE_DEMOTING] = "demoting",
};

const char *kmr_ctl_site_record_role(const struct kmr_ctl_site *site)
{
    return roles[site->role];
}

bool kmr_ctl_site_record_is_primary(const struct kmr_ctl_site *site)
{
    return site->role == KMR_CTL_SITE_PRIMARY ||
           site->role == KMR_CTL_SITE_STANDALONE;
}

static bool parse(const char *text, struct kmr_ctl_site *ret_site)
{
    json_auto_t *record = json_loads(text ? text : "", 0, NULL);
    const char *vm, *ticket, *incoming, *outgoing, *role, *final;
    struct kmr_ctl_site site = { 0 };

    if (json_unpack(record, FORMAT, "vm", &vm, "ticket", &ticket, "incoming",
                    &incoming, "outgoing", &outgoing, "role", &role,
                    "generation", &site.generation, "disks", &site.disks,
                    "copied", &site.copied, "final", &final) != 0) {
        return false;
    }
    g_strlcpy(site.vm, vm, sizeof(site.vm));
    g_strlcpy(site.ticket, ticket, sizeof(site.ticket));
    g_strlcpy(site.incoming, incoming, sizeof(site.incoming));
    g_strlcpy(site.outgoing, outgoing, sizeof(site.outgoing));
    g_strlcpy(site.final, final, sizeof(site.final));
    for (; site.role < G_N_ELEMENTS(roles); site.role++) {
        if (strcmp(role, roles[site.role]) == 0) {
            *ret_site = site;
            return true;
        }
    }
    return false;
}

/* Gets the text of each record whose <nvpair> meets an XPath `condition`. */
static int query(const char *condition, GStrv *ret_texts, char **ret_error)
{
    g_autoptr(GStrvBuilder) texts = g_strv_builder_new();
    g_autofree char *path =
        g_strdup_printf(KMR_CTL_CIB_RESOURCES "//nvpair[@name='" ATTRIBUTE
                                              "'][%s]",
                        condition);
    xmlDoc *doc;
    int err = kmr_ctl_cib_query(path, &doc, ret_error);

    if (err) {
        return err;
    }
    for (xmlNode *n = xmlFirstElementChild(xmlDocGetRootElement(doc)); n;
         n = xmlNextElementSibling(n)) {
        char text[2 * sizeof(struct kmr_ctl_site)];

        kmr_xml_prop(n, "value", text, sizeof(text));
        g_strv_builder_add(texts, text);
    }
    xmlFreeDoc(doc);
    *ret_texts = g_strv_builder_end(texts);
    return 0;
}

int kmr_ctl_site_record_list(json_t **ret_records, char **ret_error)
{
    g_auto(GStrv) texts = NULL;
    int err = query("@value", &texts, ret_error);

    if (err) {
        return err;
    }
    *ret_records = json_array();
    for (char **text = texts; *text; text++) {
        json_array_append_new(*ret_records, json_loads(*text, 0, NULL));
    }
    return 0;
}

json_t *kmr_ctl_site_record_cached(void)
{
    static json_t *records;
    static int64_t expiry_us;

    /* If crm_mon has timed out, so would this query. */
    if (g_get_monotonic_time() >= expiry_us &&
        kmr_ctl_pacemaker_section("resources")) {
        expiry_us = g_get_monotonic_time() + CACHE_US;
        g_clear_pointer(&records, json_decref);
        kmr_ctl_site_record_list(&records, NULL);
    }
    return records;
}

int kmr_ctl_site_record_load(const char *vm, struct kmr_ctl_site *ret_site,
                             char **ret_error)
{
    g_autofree char *condition = g_strdup_printf("@id='" ATTRIBUTE "-%s'", vm);
    g_auto(GStrv) texts = NULL;
    int err = query(condition, &texts, ret_error);

    if (err || parse(texts[0], ret_site)) {
        return err;
    }
    if (texts[0]) {
        return kmr_ctl_error_set(
            ret_error, -EBADMSG,
            "the meta attribute " ATTRIBUTE
            " of %s is damaged; copy it from " KMR_CTL_SITE_FILE
            " in the incoming directory",
            vm);
    }
    return kmr_ctl_error_set(
        ret_error, -ENOENT, "%s has no second site; see: kemarictl site --help",
        vm);
}

int kmr_ctl_site_record_save(struct kmr_ctl_site *site,
                             enum kmr_ctl_site_role role, char **ret_error)
{
    json_auto_t *record =
        json_pack(FORMAT, "vm", site->vm, "ticket", site->ticket, "incoming",
                  site->incoming, "outgoing", site->outgoing, "role",
                  roles[role], "generation", site->generation, "disks",
                  site->disks, "copied", site->copied, "final", site->final);
    g_autofree char *text = json_dumps(record, JSON_COMPACT);
    int err =
        kmr_ctl_vm_resource_set_meta(site->vm, ATTRIBUTE, text, ret_error);

    if (err) {
        return err;
    }
    site->role = role;
    err = kmr_file_replace(site->incoming, KMR_CTL_SITE_FILE, text);
    return err ? kmr_ctl_error_set(ret_error, err,
                                   "cannot write %s/" KMR_CTL_SITE_FILE
                                   ": %s; check the incoming directory, and "
                                   "repeat the command",
                                   site->incoming, strerror(-err))
               : 0;
}

int kmr_ctl_site_record_peer(const struct kmr_ctl_site *site,
                             struct kmr_ctl_site *ret_peer, char **ret_error)
{
    g_autofree char *path =
        g_build_filename(site->outgoing, KMR_CTL_SITE_FILE, NULL);
    g_autofree char *text = NULL, *error = NULL;

    /* A child can be killed if the file server has gone with its site. */
    kmr_ctl_program_run(KMR_ARGV("cat", path), NULL, PEER_TIMEOUT_MS, &text,
                        &error);
    if (!parse(text, ret_peer)) {
        return kmr_ctl_error_set(
            ret_error, -ENOLINK,
            "cannot read the other site's record of %s (%s); check that %s is "
            "mounted, and that `kemarictl site setup` has run there",
            site->vm, error ? error : "it is damaged", site->outgoing);
    }
    return 0;
}

int kmr_ctl_site_record_check_boot(const char *vm, char **ret_error)
{
    struct kmr_ctl_site site = { 0 }, peer = { 0 };
    g_autofree char *error = NULL;
    int err = kmr_ctl_site_record_load(vm, &site, &error);

    /* In a cluster without booth, a boot must not depend on the CIB. */
    if (err == -ENOENT ||
        (err && !g_file_test(BOOTH_CONFIG, G_FILE_TEST_EXISTS))) {
        return 0;
    }
    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", error);
    }
    if (!kmr_ctl_site_record_is_primary(&site)) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "this site is %s; see: kemarictl site promote %s", roles[site.role],
            vm);
    }
    if (kmr_ctl_site_record_peer(&site, &peer, NULL) != 0 &&
        site.role != KMR_CTL_SITE_STANDALONE) {
        return kmr_ctl_error_set(
            ret_error, -ENOLINK,
            "the other site is unreachable, and may run the VM; see: "
            "kemarictl site promote %s",
            vm);
    }
    if (peer.generation > site.generation) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "the other site has taken over; run: kemarictl site sync %s", vm);
    }
    return 0;
}

char *kmr_ctl_site_record_store(const char *path, json_int_t generation)
{
    return g_strdup_printf("%s/%" JSON_INTEGER_FORMAT, path, generation);
}

json_int_t kmr_ctl_site_record_newest(const char *path, json_int_t limit)
{
    g_auto(GStrv) names = kmr_file_list("%s", path);
    json_int_t newest = 0;

    for (char **name = names; *name; name++) {
        json_int_t generation = g_ascii_strtoll(*name, NULL, 10);
        g_autofree char *store = kmr_ctl_site_record_store(path, generation);
        g_autofree char *copy = kmr_ctl_backup_store_newest(store);

        if (copy && generation < limit) {
            newest = MAX(newest, generation);
        }
    }
    return newest;
}
