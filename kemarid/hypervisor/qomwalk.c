/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks each device of a running QEMU against the device table. */
#include "hypervisor/qomwalk.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "hypervisor/devices.h"

#define ROOT "/machine"
#define PERIPHERAL ROOT "/peripheral/" /* parent of devices with an id */

struct kmr_qomwalk {
    GQueue paths; /* objects that are not listed yet */
    unsigned seen;
    char *path;          /* object being listed; NULL for qom-list-types */
    GHashTable *unknown; /* types that are not in the device table */
    json_t *rom_sizes;
    bool at_rom; /* The size of the ROM of `path` is read next. */
    bool types_asked, done;
    char refused[KMR_DEVICE_TEXT_MAX];
};

struct kmr_qomwalk *kmr_qomwalk_new(enum kmr_qomwalk_scope scope)
{
    struct kmr_qomwalk *walk = g_new0(struct kmr_qomwalk, 1);

    walk->unknown =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    walk->rom_sizes = json_object();
    if (scope == KMR_QOMWALK_MACHINE) {
        g_queue_push_tail(&walk->paths, g_strdup(ROOT));
    } else {
        g_queue_push_tail(&walk->paths, g_strdup(ROOT "/peripheral"));
        g_queue_push_tail(&walk->paths, g_strdup(ROOT "/peripheral-anon"));
    }
    return walk;
}

void kmr_qomwalk_free(struct kmr_qomwalk *walk)
{
    if (walk) {
        g_queue_clear_full(&walk->paths, g_free);
        g_hash_table_unref(walk->unknown);
        json_decref(walk->rom_sizes);
        g_free(walk->path);
        g_free(walk);
    }
}

static int queue_object(struct kmr_qomwalk *walk, const char *parent,
                        const char *name)
{
    char path[KMR_QOMWALK_PATH_MAX];
    int n = snprintf(path, sizeof(path), "%s/%s", parent, name);

    if (n < 0 || n >= (int)sizeof(path) ||
        ++walk->seen > KMR_QOMWALK_OBJECTS_MAX) {
        return -E2BIG;
    }
    g_queue_push_tail(&walk->paths, g_strdup(path));
    return 0;
}

bool kmr_qomwalk_next(struct kmr_qomwalk *walk, char *ret_command, size_t size)
{
    json_t *root;
    size_t n;

    if (walk->done || walk->refused[0]) {
        return false;
    }
    /*
     * First list every object. Then, if some types are not in the table, ask
     * once which types are devices; other unknown objects are accepted.
     */
    if (walk->at_rom) {
        root = json_pack("{s:s,s:{s:s,s:s}}", "execute", "qom-get", "arguments",
                         "path", walk->path, "property", "romsize");
    } else if (walk->paths.length > 0) {
        g_free(walk->path);
        walk->path = g_queue_pop_tail(&walk->paths);
        root = json_pack("{s:s,s:{s:s}}", "execute", "qom-list", "arguments",
                         "path", walk->path);
    } else if (!walk->types_asked && g_hash_table_size(walk->unknown) > 0) {
        g_clear_pointer(&walk->path, g_free);
        walk->types_asked = true;
        root = json_pack("{s:s,s:{s:s,s:b}}", "execute", "qom-list-types",
                         "arguments", "implements", "device", "abstract", 0);
    } else {
        walk->done = true;
        return false;
    }
    n = root ? json_dumpb(root, ret_command, size, JSON_COMPACT) : 0;
    json_decref(root);
    if (n == 0 || n >= size) {
        /* An object that cannot be inspected is not accepted. */
        snprintf(walk->refused, sizeof(walk->refused),
                 "cannot inspect the VM's devices: a QOM path is invalid or "
                 "too long");
        return false;
    }
    ret_command[n] = '\0';
    return true;
}

/* Checks and queues the child `name` of walk->path. `child` is the rest of its
 * property type after "child<". */
static int check_child(struct kmr_qomwalk *walk, const char *name,
                       const char *child)
{
    char type[KMR_QOMWALK_TYPE_MAX], text[KMR_DEVICE_TEXT_MAX];
    char path[KMR_QOMWALK_PATH_MAX + 1];
    size_t len = strlen(child);

    if (len < 2 || child[len - 1] != '>' || len > sizeof(type)) {
        return -EBADMSG;
    }
    memcpy(type, child, len - 1);
    type[len - 1] = '\0';
    if (strcmp(type, "irq") == 0 || strcmp(type, "memory-region") == 0) {
        return 0; /* These leaves make up most of the tree. */
    }
    if (!kmr_device_find(type)) {
        g_hash_table_add(walk->unknown, g_strdup(type));
        if (g_hash_table_size(walk->unknown) > KMR_QOMWALK_UNKNOWN_MAX) {
            return -E2BIG;
        }
    } else if (!walk->refused[0] &&
               !kmr_device_accepted(type, text, sizeof(text))) {
        snprintf(path, sizeof(path), "%s/", walk->path);
        if (strcmp(path, PERIPHERAL) == 0) {
            snprintf(walk->refused, sizeof(walk->refused),
                     "device %.40s is %.200s", name, text);
        } else {
            snprintf(walk->refused, sizeof(walk->refused), "%.240s", text);
        }
    }
    return queue_object(walk, walk->path, name);
}

static int handle_properties(struct kmr_qomwalk *walk, const json_t *list)
{
    static const char start[] = "child<";
    bool is_pci = false, has_rom = false;
    const json_t *item;
    size_t i;

    json_array_foreach(list, i, item) {
        const char *name = json_string_value(json_object_get(item, "name"));
        const char *type = json_string_value(json_object_get(item, "type"));
        int err = -EBADMSG;

        if (name && type) {
            err = strncmp(type, start, sizeof(start) - 1) != 0
                      ? 0 /* a plain property or a link */
                      : check_child(walk, name, type + sizeof(start) - 1);
        }
        if (err) {
            return err;
        }
        is_pci |= strcmp(name, "romsize") == 0;
        has_rom |= g_str_has_suffix(name, ".rom[0]");
    }
    walk->at_rom =
        is_pci && has_rom && g_str_has_prefix(walk->path, PERIPHERAL);
    return 0;
}

static int handle_rom_size(struct kmr_qomwalk *walk, json_t *bytes)
{
    if (json_integer_value(bytes) <= 0) {
        return -EBADMSG;
    }
    json_object_set(walk->rom_sizes, walk->path + strlen(PERIPHERAL), bytes);
    walk->at_rom = false;
    return 0;
}

/* Refuses the VM if QEMU lists one of the unknown types as a device. */
static int handle_types(struct kmr_qomwalk *walk, const json_t *list)
{
    const json_t *item;
    size_t i;

    if (json_array_size(list) == 0) {
        return -EBADMSG; /* Every QEMU has device types. */
    }
    json_array_foreach(list, i, item) {
        const char *name = json_string_value(json_object_get(item, "name"));

        if (!name) {
            return -EBADMSG;
        }
        if (!walk->refused[0] && g_hash_table_contains(walk->unknown, name)) {
            /* This always rejects an unknown type, and writes the reason. */
            kmr_device_accepted(name, walk->refused, sizeof(walk->refused));
        }
    }
    return 0;
}

int kmr_qomwalk_handle_reply(struct kmr_qomwalk *walk, const char *json)
{
    json_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);
    json_t *result = json_object_get(root, "return");
    int err = -EBADMSG;

    if (walk->at_rom) {
        err = handle_rom_size(walk, result);
    } else if (json_is_array(result) && !walk->done) {
        err = walk->path ? handle_properties(walk, result)
                         : handle_types(walk, result);
    }
    json_decref(root);
    walk->done = walk->done || err;
    return err;
}

const char *kmr_qomwalk_refused(const struct kmr_qomwalk *walk)
{
    return walk->refused;
}

json_t *kmr_qomwalk_rom_sizes(const struct kmr_qomwalk *walk)
{
    return json_incref(walk->rom_sizes);
}
