/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the dirty bitmaps of the backups; see backup_checkpoint.h. */
#include "kemarictl/backup/backup_checkpoint.h"

#include <time.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"

#define VIRSH_TIMEOUT_MS 60000u
#define PREFIX "kemari-"
/* Older bitmaps serve other backup directories, or precede failed backups. */
#define BITMAPS_KEPT 4u

/* A failure costs only the reading of a whole disk, or some memory. */
static bool try_virsh(const char *const *args, const char *input,
                      char **ret_out)
{
    return QUIETLY(kmr_ctl_program_virsh(args, input, VIRSH_TIMEOUT_MS,
                                         ret_out)) == 0;
}

const char *kmr_ctl_backup_checkpoint_new(const struct kmr_ctl_domain *domain)
{
    g_autoptr(GString) disks = g_string_new("");

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        /* libvirt creates bitmaps only for this format. */
        if (g_str_equal(disk->format, "qcow2")) {
            g_string_append_printf(
                disks, "    <disk name='%s' checkpoint='bitmap'/>\n",
                disk->target);
        }
    }
    if (disks->len == 0) {
        return NULL;
    }
    return kmr_ctl_text("<domaincheckpoint>\n"
                        "  <name>" PREFIX "%lld-%08x</name>\n"
                        "  <creationTime>%lld</creationTime>\n"
                        "  <disks>\n%s  </disks>\n"
                        "</domaincheckpoint>\n",
                        (long long)g_get_real_time(), g_random_int(),
                        (long long)time(NULL), disks->str);
}

xmlDoc *kmr_ctl_backup_checkpoint_redefine(const char *vm, const char *path)
{
    g_autofree char *xml =
        path ? QUIETLY(kmr_ctl_root_dir_read(path, KMR_CTL_BACKUP_CHECKPOINT))
             : NULL;

    if (!xml || !try_virsh(KMR_ARGV("checkpoint-create", vm, "/dev/stdin",
                                    "--redefine", "--redefine-validate"),
                           xml, NULL)) {
        return NULL;
    }
    return kmr_xml_parse(xml, strlen(xml));
}

const char *kmr_ctl_backup_checkpoint_of(const xmlNode *checkpoint,
                                         const char *target)
{
    const char *name =
        kmr_ctl_xml_str(checkpoint, "name[../disks/disk/@name='%s']", target);

    return *name ? name : NULL;
}

void kmr_ctl_backup_checkpoint_forget(const char *vm)
{
    g_autofree char *out = NULL;

    try_virsh(KMR_ARGV("checkpoint-list", vm, "--name"), NULL, &out);
    g_auto(GStrv) names = g_strsplit(out ? out : "", "\n", 0);

    for (char **name = names; *name; name++) {
        if (g_str_has_prefix(*name, PREFIX)) {
            try_virsh(KMR_ARGV("checkpoint-delete", vm, *name, "--metadata"),
                      NULL, NULL);
        }
    }
}

/* The names of the bitmaps sort by their time. */
static bool is_expired(const char *name, const json_t *bitmaps)
{
    const json_t *bitmap;
    unsigned newer = 0;
    size_t i;

    json_array_foreach(bitmaps, i, bitmap) {
        const char *other = kmr_ctl_json_str(bitmap, "name");

        newer += g_str_has_prefix(other, PREFIX) && strcmp(other, name) > 0;
    }
    return g_str_has_prefix(name, PREFIX) && newer >= BITMAPS_KEPT;
}

/* Only QEMU can list the bitmaps that libvirt has forgotten. */
void kmr_ctl_backup_checkpoint_prune(const char *vm)
{
    g_autofree char *out = NULL;
    const json_t *node, *bitmap;
    size_t i, k;

    try_virsh(KMR_ARGV("qemu-monitor-command", vm, "query-named-block-nodes"),
              NULL, &out);
    json_auto_t *reply = json_loads(out ? out : "", 0, NULL);

    json_array_foreach(json_object_get(reply, "return"), i, node) {
        const json_t *bitmaps = json_object_get(node, "dirty-bitmaps");

        json_array_foreach(bitmaps, k, bitmap) {
            const char *name = kmr_ctl_json_str(bitmap, "name");
            json_auto_t *arguments =
                json_pack("{s:s, s:s}", "node",
                          kmr_ctl_json_str(node, "node-name"), "name", name);
            g_autofree char *text = json_dumps(arguments, 0);

            if (is_expired(name, bitmaps)) {
                try_virsh(KMR_ARGV("qemu-monitor-command", vm,
                                   "block-dirty-bitmap-remove", text),
                          NULL, NULL);
            }
        }
    }
}
