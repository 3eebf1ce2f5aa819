/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Joins the records of operations with their markers. A record is a resource
 * template, as a definition is (definition.c), because root will run the
 * command that it names.
 *
 * Its description has five lines: "KIND VERSION", the command, the node, and
 * the command lines that undo and finish it. Release 0.2 writes no version, and
 * ignores ours.
 */
#include "kemarictl/vm/unfinished.h"

#include <stdio.h>

#include "common/clock.h"
#include "common/format.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/vm_resource.h"

#define RECORD_ID "kemari-operation-"
#define PIN_ID "kemari-transfer-"
#define FORMAT_VERSION 1
#define RECORD_LINES 5
#define CACHE_MS 5000u
#define SET(member, ...) g_snprintf(member, sizeof(member), __VA_ARGS__)

static const char query[] = KMR_CTL_CIB_RESOURCES
    "/template[starts-with(@id, '" RECORD_ID "')] | " KMR_CTL_CIB_RESOURCES
    "//" KMR_CTL_CIB_VM "[*/nvpair/@name='restoring'] | "
    "/cib/configuration/constraints/*[starts-with(@id, '" PIN_ID "') or "
    "starts-with(@id, '" KMR_CTL_UNFINISHED_PROTECT_PIN "')]";

/* ---- The record ---- */

kmr_err kmr_ctl_unfinished_record(const struct kmr_ctl_unfinished *unfinished)
{
    g_autofree char *lines =
        g_strdup_printf("%u %d\n%s\n%s\n%s\n%s", unfinished->kind,
                        FORMAT_VERSION, unfinished->command, unfinished->node,
                        unfinished->undo, unfinished->finish);
    g_autofree char *encoded = g_uri_escape_string(lines, " /=:", FALSE);
    g_autofree char *xml = g_strdup_printf("<template id='" RECORD_ID
                                           "%s' class='ocf' provider='kemari' "
                                           "type='vm' description='%s'/>",
                                           unfinished->vm, encoded);

    return kmr_ctl_cib_merge(xml);
}

kmr_err kmr_ctl_unfinished_forget(const char *vm)
{
    g_autofree char *path = g_strdup_printf(KMR_CTL_CIB_RESOURCES
                                            "/template[@id='" RECORD_ID "%s']",
                                            vm);

    return kmr_ctl_cib_delete(path);
}

/* Returns why the record is unusable, as a text to g_free(), or NULL. */
static char *check_record(const char *vm, GStrv lines)
{
    g_autofree char *what = g_strconcat("the record " RECORD_ID, vm, NULL);
    const char *space = lines[0] ? strchr(lines[0], ' ') : NULL;
    char *error = NULL;

    if (kmr_format_check(what, space ? space + 1 : NULL, FORMAT_VERSION,
                         &error) == 0 &&
        (g_strv_length(lines) != RECORD_LINES ||
         (unsigned)g_ascii_strtoull(lines[0], NULL, 10) == 0)) {
        error = g_strdup_printf(
            "%s is damaged; if no command of %s runs, delete it: cibadmin "
            "--delete --xml-text '<template id=\"" RECORD_ID "%s\"/>'",
            what, vm, vm);
    }
    return error;
}

static void add_record(GHashTable *all, const char *vm, const xmlNode *template)
{
    struct kmr_ctl_unfinished *entry = g_new0(struct kmr_ctl_unfinished, 1);
    char encoded[3 * sizeof(*entry)];
    g_autofree char *text = NULL, *error = NULL;
    g_auto(GStrv) lines = NULL;

    kmr_xml_prop(template, "description", encoded, sizeof(encoded));
    text = g_uri_unescape_string(encoded, NULL);
    lines = g_strsplit(text ? text : "", "\n", RECORD_LINES);
    SET(entry->vm, "%s", vm);
    g_hash_table_replace(all, entry->vm, entry);
    if ((error = check_record(vm, lines))) {
        entry->kind = KMR_CTL_UNFINISHED_UNKNOWN;
        SET(entry->command, "operation");
        SET(entry->unreadable, "%s", error);
        return;
    }
    entry->kind = (unsigned)g_ascii_strtoull(lines[0], NULL, 10);
    SET(entry->command, "%s", lines[1]);
    SET(entry->node, "%s", lines[2]);
    SET(entry->undo, "%s", lines[3]);
    SET(entry->finish, "%s", lines[4]);
    if (!entry->undo[0] && entry->kind != KMR_CTL_UNFINISHED_RENAME) {
        SET(entry->undo, "kemarictl cancel %s", vm);
    }
    entry->running = kmr_ctl_lock_is_held(vm, entry->command);
}

/* ---- The markers ---- */

/* The commands serve a marker without a record, as release 0.1 leaves it. */
static const struct marker {
    unsigned kind;
    const char *command, *operands, *undo;
} pin = { KMR_CTL_UNFINISHED_TRANSFER, "adopt", "", "release" },
  protecting = { KMR_CTL_UNFINISHED_PROTECT, "protect", "", NULL },
  promoting = { KMR_CTL_UNFINISHED_PROMOTE, "site promote", "", "site cancel" },
  restoring = { KMR_CTL_UNFINISHED_RESTORE, "restore", " DIRECTORY", NULL },
  demoting = { KMR_CTL_UNFINISHED_DEMOTE, "site demote", "", "site promote" };

static void add_marker(GHashTable *all, const char *vm, const char *node,
                       const struct marker *marker)
{
    struct kmr_ctl_unfinished *entry = g_hash_table_lookup(all, vm);

    if (entry && (entry->kind == KMR_CTL_UNFINISHED_UNKNOWN ||
                  (entry->enforced && entry->kind < marker->kind))) {
        return;
    }
    if (!entry || entry->kind != marker->kind) {
        entry = g_new0(struct kmr_ctl_unfinished, 1);
        entry->kind = marker->kind;
        entry->running = kmr_ctl_lock_is_held(vm, "");
        SET(entry->vm, "%s", vm);
        SET(entry->command, "%s", marker->command);
        SET(entry->node, "%s", node);
        SET(entry->finish, "kemarictl %s %s%s", marker->command, vm,
            marker->operands);
        g_hash_table_replace(all, entry->vm, entry);
    }
    entry->enforced = true;
    if (marker == &pin && g_str_has_prefix(entry->undo, "kemarictl adopt ")) {
        return; /* The record also has the command's options. */
    }
    if (marker == &restoring && strstr(entry->undo, " --from=")) {
        return; /* The restore has made an undo point. */
    }
    entry->undo[0] = '\0';
    if (marker->undo) {
        bool undoing = strcmp(entry->command, marker->undo) == 0;

        SET(entry->undo, "kemarictl %s %s",
            undoing ? marker->command : marker->undo, vm);
    }
}

static void add_restore(GHashTable *all, const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    g_autofree char *vm = kmr_ctl_vm_resource_vm(&resource);

    if (resource.restoring[0]) {
        add_marker(all, vm, resource.restoring, &restoring);
    }
}

/* Gets a table of struct kmr_ctl_unfinished, by the VM's name. */
static kmr_err read_all(GHashTable **ret_all)
{
    json_auto_t *sites = NULL;
    char id[KMR_CTL_RESOURCE_ID_MAX], node[KMR_NODE_MAX];
    const xmlNode *first, *n;
    const json_t *site;
    GHashTable *all;
    xmlDoc *doc;
    size_t i;

    TRY(kmr_ctl_site_record_list(&sites));
    TRY(kmr_ctl_cib_query(query, &doc));
    all = g_hash_table_new_full(g_str_hash, g_str_equal, NULL, g_free);
    first = xmlFirstElementChild(xmlDocGetRootElement(doc));
    for (n = first; n; n = n->next) {
        if (kmr_xml_is(n, "template") &&
            kmr_xml_prop(n, "id", id, sizeof(id))) {
            add_record(all, id + strlen(RECORD_ID), n);
        }
    }
    json_array_foreach(sites, i, site) {
        if (kmr_ctl_json_is(site, "role", "promoting")) {
            add_marker(all, kmr_ctl_json_str(site, "vm"), "", &promoting);
        } else if (kmr_ctl_json_is(site, "role", "demoting")) {
            add_marker(all, kmr_ctl_json_str(site, "vm"), "", &demoting);
        }
    }
    for (n = first; n; n = n->next) {
        if (kmr_xml_is(n, "primitive")) {
            add_restore(all, n);
        } else if (kmr_xml_is(n, "rsc_location") &&
                   kmr_xml_prop(n, "id", id, sizeof(id))) {
            kmr_xml_prop(kmr_xml_find(n, "rule/expression"), "value", node,
                         sizeof(node));
            if (g_str_has_prefix(id, PIN_ID)) {
                add_marker(all, id + strlen(PIN_ID), node, &pin);
            } else {
                add_marker(all, id + strlen(KMR_CTL_UNFINISHED_PROTECT_PIN), "",
                           &protecting);
            }
        }
    }
    xmlFreeDoc(doc);
    *ret_all = all;
    return 0;
}

/* ---- The readers ---- */

kmr_err kmr_ctl_unfinished_get(const char *vm,
                               struct kmr_ctl_unfinished *ret_found)
{
    g_autoptr(GHashTable) all = NULL;
    int err = read_all(&all);

    if (!err) {
        const struct kmr_ctl_unfinished *found = g_hash_table_lookup(all, vm);

        *ret_found = found ? *found : (struct kmr_ctl_unfinished){ 0 };
    }
    return err;
}

char *kmr_ctl_unfinished_describe(const struct kmr_ctl_unfinished *unfinished)
{
    const char *node = unfinished->node[0] ? unfinished->node : "a host";
    const char *undo = unfinished->undo, *vm = unfinished->vm;
    g_autofree char *lost = NULL;

    if (unfinished->kind == KMR_CTL_UNFINISHED_UNKNOWN) {
        return g_strdup_printf("an operation on %s is unfinished, and %s", vm,
                               unfinished->unreadable);
    }
    if (unfinished->running) {
        return g_strdup_printf("the %s of %s is running on %s",
                               unfinished->command, unfinished->vm, node);
    }
    /* Only its own node can finish or undo a transfer. */
    if (unfinished->kind == KMR_CTL_UNFINISHED_TRANSFER) {
        g_autofree char *unpin =
            g_strdup_printf("pcs constraint delete " PIN_ID "%s; ", vm);

        lost = g_strdup_printf("; if %s is lost: %skemarictl cancel %s", node,
                               unfinished->enforced ? unpin : "", vm);
    } else if (unfinished->kind == KMR_CTL_UNFINISHED_RESTORE &&
               unfinished->node[0]) {
        lost =
            g_strdup_printf("; if %s is lost, finish it on another host", node);
    }
    return g_strdup_printf(
        "the %s of %s is unfinished; to finish it, on %s: %s%s%s%s",
        unfinished->command, unfinished->vm, node, unfinished->finish,
        *undo ? "; to give it up, there: " : "", undo, lost ? lost : "");
}

static json_t *to_json(const struct kmr_ctl_unfinished *entry)
{
    g_autofree char *bytes = kmr_ctl_unfinished_describe(entry);
    g_autofree char *text = g_utf8_make_valid(bytes, -1);
    g_autofree char *finish = g_utf8_make_valid(entry->finish, -1);

    return json_pack("{s:s, s:s, s:s, s:b, s:s, s:s, s:s}", "vm", entry->vm,
                     "operation", entry->command, "node", entry->node,
                     "running", entry->running, "finish", finish, "undo",
                     entry->undo, "text", text);
}

static json_t *list(void)
{
    g_autoptr(GHashTable) all = NULL;
    g_autoptr(GList) vms = NULL;
    json_t *array;

    if (QUIETLY(read_all(&all)) != 0) {
        return NULL;
    }
    array = json_array();
    vms = g_list_sort(g_hash_table_get_keys(all), (GCompareFunc)strcmp);
    for (const GList *vm = vms; vm; vm = vm->next) {
        struct kmr_ctl_unfinished entry =
            *(struct kmr_ctl_unfinished *)g_hash_table_lookup(all, vm->data);

        /* The command may have ended between the query and the lock's test. */
        if (!entry.running) {
            QUIETLY(kmr_ctl_unfinished_get(vm->data, &entry));
        }
        if (entry.kind) {
            json_array_append_new(array, to_json(&entry));
        }
    }
    return array;
}

json_t *kmr_ctl_unfinished_cached(void)
{
    static json_t *cache;
    static uint64_t expiry_ms;

    if (kmr_now_ms() >= expiry_ms) {
        json_decref(cache);
        /* If crm_mon has timed out, so would the queries. */
        cache = kmr_ctl_pacemaker_section("resources") ? list() : NULL;
        expiry_ms = kmr_now_ms() + CACHE_MS;
    }
    return cache;
}
