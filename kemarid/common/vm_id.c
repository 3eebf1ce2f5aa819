/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives a VM's ID from its domain's name, and back. See vm_id.h. */
#include "common/vm_id.h"

#include <string.h>

#include <glib.h>

#include "core/ownership_record.h"
#include "core/text.h"

/* Stored data has these IDs, so the derivation must never change. */
#define STEM_MAX 32
#define HASH_DIGITS 8

#define RUN_DIR "/run/libvirt/qemu"
#define KNOWN_MAX 4096

G_LOCK_DEFINE_STATIC(known);
static GHashTable *known; /* the names of derived IDs */

bool kmr_vm_id_is_domain_name(const char *name)
{
    return name[0] != '\0' && strlen(name) <= KMR_VM_ID_DOMAIN_NAME_MAX &&
           !strpbrk(name, "/\n") && g_utf8_validate(name, -1, NULL);
}

static void remember(const char *vm, const char *name)
{
    G_LOCK(known);
    if (!known) {
        known = g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free);
    }
    if (g_hash_table_size(known) == KNOWN_MAX) {
        g_hash_table_remove_all(known);
    }
    g_hash_table_replace(known, g_strdup(vm), g_strdup(name));
    G_UNLOCK(known);
}

static char *recall(const char *vm)
{
    char *name;

    G_LOCK(known);
    name = known ? g_strdup(g_hash_table_lookup(known, vm)) : NULL;
    G_UNLOCK(known);
    return name;
}

/* The stem is for people. It has the name's words, and begins with one. */
static GString *stem_of(const char *name)
{
    GString *stem = g_string_new(NULL);
    bool gap = false;

    for (const char *c = name; *c && stem->len < STEM_MAX; c++) {
        if (g_ascii_isalnum(*c) || (*c == '-' && stem->len > 0)) {
            g_string_append_printf(stem, "%s%c", gap ? "_" : "", *c);
            gap = false;
        } else {
            gap = stem->len > 0;
        }
    }
    return stem->len > 0 ? stem : g_string_append(stem, "vm");
}

char *kmr_vm_id(const char *name)
{
    g_autofree char *hash = NULL;
    GString *vm;

    if (kmr_text_is_name(name) && strlen(name) < KMR_VM_MAX) {
        return g_strdup(name);
    }
    hash = g_compute_checksum_for_string(G_CHECKSUM_SHA256, name, -1);
    vm = stem_of(name);
    g_string_append_printf(vm, ".%.*s", HASH_DIGITS, hash);
    if (kmr_vm_id_is_domain_name(name)) {
        remember(vm->str, name);
    }
    return g_string_free(vm, FALSE);
}

bool kmr_vm_id_is(const char *vm, const char *name)
{
    g_autofree char *id = kmr_vm_id(name);

    return strcmp(id, vm) == 0;
}

bool kmr_vm_id_is_derived(const char *vm)
{
    const char *dot = strrchr(vm, '.');

    return dot && strlen(dot + 1) == HASH_DIGITS &&
           strspn(dot + 1, "0123456789abcdef") == HASH_DIGITS;
}

/* A kemarid that has restarted must find its QEMU without libvirtd. */
static char *find_running(const char *vm)
{
    g_autoptr(GDir) dir = g_dir_open(RUN_DIR, 0, NULL);
    const char *file;

    while (dir && (file = g_dir_read_name(dir))) {
        g_autofree char *name =
            g_str_has_suffix(file, ".xml")
                ? g_strndup(file, strlen(file) - strlen(".xml"))
                : NULL;

        if (name && kmr_vm_id_is(vm, name)) {
            return g_steal_pointer(&name);
        }
    }
    return NULL;
}

char *kmr_vm_id_name(const char *vm)
{
    char *name = NULL;

    if (kmr_vm_id_is_derived(vm) && !(name = recall(vm))) {
        name = find_running(vm);
    }
    return name ? name : g_strdup(vm);
}
