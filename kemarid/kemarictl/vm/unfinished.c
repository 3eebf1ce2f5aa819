/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Joins the records of operations with their markers. A record is a resource
 * template, as a definition is (definition.c), because root will run the
 * command that it names.
 *
 * Its description has five lines: "KIND VERSION", the command, the node, and
 * the command lines that undo and finish it. Release 0.2 has stored no version.
 */
#include "kemarictl/vm/unfinished.h"

#include "kemarictl/util/format.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/vm_resource.h"

#define RECORD_ID "kemari-operation-"
#define PIN_ID "kemari-transfer-"
#define ID_BEGINS "[starts-with(@id, '%s')]"
#define PINS "constraints/rsc_location" ID_BEGINS
#define FORMAT_VERSION 1
#define RECORD_LINES 5

#define SET(member, ...) g_snprintf(member, sizeof(member), __VA_ARGS__)

/* ---- The record ---- */

kmr_err kmr_ctl_unfinished_record(xmlNode *config,
                                  const struct kmr_ctl_unfinished *unfinished)
{
    const char *lines =
        kmr_ctl_text("%u %d\n%s\n%s\n%s\n%s", unfinished->kind, FORMAT_VERSION,
                     unfinished->command, unfinished->node, unfinished->undo,
                     unfinished->finish);
    g_autofree char *encoded = g_uri_escape_string(lines, " /=:", FALSE);

    xmlNode *template =
        kmr_ctl_cib_put_record(config,
                               kmr_ctl_text(RECORD_ID "%s", unfinished->vm),
                               encoded);

    kmr_ctl_operands_write(template, unfinished);
    return 0;
}

kmr_err kmr_ctl_unfinished_forget(xmlNode *config, const char *vm)
{
    return kmr_ctl_cib_remove(config, kmr_ctl_text(RECORD_ID "%s", vm));
}

static kmr_err check_record(const char *vm, GStrv lines)
{
    const char *what = kmr_ctl_text("the record " RECORD_ID "%s", vm);
    const char *space = lines[0] ? strchr(lines[0], ' ') : NULL;

    TRY(kmr_ctl_format_check(what, space ? space + 1 : NULL, FORMAT_VERSION));
    if (g_strv_length(lines) != RECORD_LINES ||
        (unsigned)g_ascii_strtoull(lines[0], NULL, 10) == 0) {
        return kmr_ctl_fail(
            -EBADMSG,
            "%s is damaged; if no command of %s runs, delete it: cibadmin "
            "--delete --xml-text '<template id=\"" RECORD_ID "%s\"/>'",
            what, vm, vm);
    }
    return 0;
}

static void add_record(GHashTable *all, const char *vm, const xmlNode *template)
{
    struct kmr_ctl_unfinished *entry = g_new0(struct kmr_ctl_unfinished, 1);
    g_autofree char *text =
        g_uri_unescape_string(kmr_ctl_cib_prop(template, "description"), NULL);
    g_auto(GStrv) lines = g_strsplit(text ? text : "", "\n", RECORD_LINES);
    g_autofree char *error = NULL;

    SET(entry->vm, "%s", vm);
    g_hash_table_replace(all, entry->vm, entry);
    if (CATCH(&error, check_record(vm, lines)) != 0) {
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
    kmr_ctl_operands_read(template, entry);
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
    if (marker == &restoring && entry->operands.undo_point[0]) {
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

/* Returns the rest of the element's ID, which begins with `prefix`. */
static const char *vm_in_id(const xmlNode *element, const char *prefix)
{
    return kmr_ctl_cib_prop(element, "id") + strlen(prefix);
}

/* Returns a table of struct kmr_ctl_unfinished, by the VM's name. */
static GHashTable *read_all(const xmlNode *config)
{
    KMR_CTL_SCRATCH_SCOPE;
    GHashTable *all =
        g_hash_table_new_full(g_str_hash, g_str_equal, NULL, g_free);

    KMR_XML_EACH(record, config, "resources/template" ID_BEGINS, RECORD_ID) {
        add_record(all, vm_in_id(record, RECORD_ID), record);
    }
    KMR_INFO_EACH(site, kmr_ctl_site_record_all(config)) {
        if (site->role == KMR_CTL_SITE_PROMOTING) {
            add_marker(all, site->vm, "", &promoting);
        } else if (site->role == KMR_CTL_SITE_DEMOTING) {
            add_marker(all, site->vm, "", &demoting);
        }
    }
    KMR_XML_EACH(primitive, config,
                 "resources//" KMR_CTL_CIB_VM "[*/nvpair/@name='restoring']") {
        add_restore(all, primitive);
    }
    KMR_XML_EACH(location, config, PINS, PIN_ID) {
        add_marker(all, vm_in_id(location, PIN_ID),
                   kmr_ctl_xml_str(location, "rule/expression/@value"), &pin);
    }
    KMR_XML_EACH(location, config, PINS, KMR_CTL_UNFINISHED_PROTECT_PIN) {
        add_marker(all, vm_in_id(location, KMR_CTL_UNFINISHED_PROTECT_PIN), "",
                   &protecting);
    }
    return all;
}

/* ---- The node ---- */

/* Chooses a host that has the VM's newest data. */
static void locate_at_data(struct kmr_ctl_unfinished *unfinished,
                           const struct kmr_info_pair *pair)
{
    auto current = pair->replicated_disks.current;

    if (*pair->primary.node) {
        SET(unfinished->moved_to, "%s", pair->primary.node);
    } else if (kmr_info_count(current) > 0 &&
               !kmr_info_contains(current, unfinished->node)) {
        SET(unfinished->moved_to, "%s", current[0]);
    }
}

/* Until a restore has set its marker, the guest can run on elsewhere. */
static bool was_left_behind(const struct kmr_ctl_unfinished *unfinished,
                            const struct kmr_info_pair *pair)
{
    auto current = pair->replicated_disks.current;

    return unfinished->kind == KMR_CTL_UNFINISHED_RESTORE &&
           !unfinished->enforced && kmr_info_count(current) > 0 &&
           !kmr_info_contains(current, unfinished->node);
}

/* The other changes of devices need a file of the node on which they began. */
static bool works_on_any_node(const struct kmr_ctl_unfinished *unfinished)
{
    const char *command = unfinished->command;

    return g_str_equal(command, "grow") || g_str_equal(command, "detach") ||
           (g_str_equal(command, "cd") && !unfinished->operands.all_hosts[0]);
}

static void locate(struct kmr_ctl_unfinished *unfinished,
                   const struct kmr_info_status *status)
{
    const struct kmr_info_pair *pair =
        status ? KMR_INFO_FIND(status->pairs, name, unfinished->vm) : NULL;

    if (!pair) {
        return;
    }
    if (unfinished->kind == KMR_CTL_UNFINISHED_DEMOTE ||
        was_left_behind(unfinished, pair)) {
        locate_at_data(unfinished, pair);
    } else if (works_on_any_node(unfinished) && *pair->primary.node &&
               !kmr_info_contains(status->nodes, unfinished->node)) {
        SET(unfinished->moved_to, "%s", pair->primary.node);
    }
}

const char *kmr_ctl_unfinished_node(const struct kmr_ctl_unfinished *unfinished)
{
    return unfinished->moved_to[0] && !unfinished->running
               ? unfinished->moved_to
               : unfinished->node;
}

/* ---- The readers ---- */

struct kmr_ctl_unfinished kmr_ctl_unfinished_of(
    const xmlNode *config, const struct kmr_info_status *status, const char *vm)
{
    g_autoptr(GHashTable) all = read_all(config);
    struct kmr_ctl_unfinished *found = g_hash_table_lookup(all, vm);

    if (!found) {
        return (struct kmr_ctl_unfinished){};
    }
    locate(found, status);
    return *found;
}

unsigned kmr_ctl_unfinished_kind_of(const xmlNode *config, const char *vm)
{
    return kmr_ctl_unfinished_of(config, NULL, vm).kind;
}

struct kmr_ctl_unfinished kmr_ctl_unfinished_on(
    const struct kmr_ctl_cluster *cluster, const char *node)
{
    g_autoptr(GHashTable) all = read_all(cluster->config);
    g_autoptr(GList) entries = g_hash_table_get_values(all);

    for (const GList *entry = entries; entry; entry = entry->next) {
        struct kmr_ctl_unfinished *found = entry->data;

        locate(found, cluster->status);
        const char *needed = kmr_ctl_unfinished_node(found);

        if (!*needed || g_str_equal(needed, node)) {
            return *found;
        }
    }
    return (struct kmr_ctl_unfinished){};
}

char *kmr_ctl_unfinished_describe(const struct kmr_ctl_unfinished *unfinished)
{
    const char *known = kmr_ctl_unfinished_node(unfinished);
    const char *node = *known ? known : "a host";
    const char *undo = unfinished->undo, *vm = unfinished->vm;
    const char *lost = "";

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
        const char *unpin =
            kmr_ctl_text("pcs constraint delete " PIN_ID "%s; ", vm);

        lost = kmr_ctl_text("; if %s is lost: %skemarictl cancel %s", node,
                            unfinished->enforced ? unpin : "", vm);
    } else if (unfinished->kind == KMR_CTL_UNFINISHED_RESTORE && *known) {
        lost = kmr_ctl_text("; if %s is lost, finish it on another host", node);
    }
    return g_strdup_printf(
        "the %s of %s is unfinished; to finish it, on %s: %s%s%s%s",
        unfinished->command, unfinished->vm, node, unfinished->finish,
        *undo ? "; to give it up, there: " : "", undo, lost);
}

static json_t *to_json(const struct kmr_ctl_unfinished *entry)
{
    g_autofree char *bytes = kmr_ctl_unfinished_describe(entry);
    g_autofree char *text = g_utf8_make_valid(bytes, -1);
    g_autofree char *finish = g_utf8_make_valid(entry->finish, -1);

    return json_pack("{s:s, s:s, s:s, s:b, s:s, s:s, s:s}", "vm", entry->vm,
                     "operation", entry->command, "node",
                     kmr_ctl_unfinished_node(entry), "running", entry->running,
                     "finish", finish, "undo", entry->undo, "text", text);
}

json_t *kmr_ctl_unfinished_list(const struct kmr_ctl_cluster *cluster)
{
    const xmlNode *config = cluster->config;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster later = {};
    g_autoptr(GHashTable) all = read_all(config);
    g_autoptr(GList) vms =
        g_list_sort(g_hash_table_get_keys(all), (GCompareFunc)strcmp);
    json_t *array = config ? json_array() : NULL;

    for (const GList *vm = vms; vm; vm = vm->next) {
        struct kmr_ctl_unfinished entry =
            *(struct kmr_ctl_unfinished *)g_hash_table_lookup(all, vm->data);

        /* The command may have ended after the snapshot was loaded. */
        if (!entry.running &&
            (later.config ||
             QUIETLY(kmr_ctl_cluster_load(&later, KMR_CTL_CLUSTER_CONFIG)) ==
                 0)) {
            entry = kmr_ctl_unfinished_of(later.config, NULL, vm->data);
        }
        if (entry.kind) {
            locate(&entry, cluster->status);
            json_array_append_new(array, to_json(&entry));
        }
    }
    return array;
}
