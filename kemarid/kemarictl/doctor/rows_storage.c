/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the doctor finds about the VMs' files on this host. */
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "common/file.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define FULL_PERCENT 90U

/* LVM's own errors can quote its configuration, so they are not passed on. */
static void check_pool(struct kmr_ctl_facts *facts, GHashTable *seen,
                       const char *path)
{
    struct kmr_ctl_lvm_volume volume;
    struct kmr_ctl_lvm_space pool;
    g_autofree char *error = NULL;
    int err = QUIETLY(kmr_ctl_lvm_find(path, &volume));

    if (err == -ENODEV) {
        return;
    }
    if (!err) {
        /* Only a thin volume has a pool that can fill up. */
        if (!volume.pool[0] ||
            !g_hash_table_add(seen, g_strdup_printf("%s/%s", volume.group,
                                                    volume.pool))) {
            return;
        }
        err = CATCH(&error, kmr_ctl_lvm_space(&volume, &pool));
    }
    if (err) {
        KMR_CTL_UNMET(facts,
                      .row = err == -ENOTSUP ? "pool-unsafe" : "pool-unknown",
                      .name = path, .value = error);
        return;
    }
    const char *usage =
        kmr_ctl_text("the thin pool %s has %" PRIu64
                     " MiB free (data %.0f %% full, metadata %.0f %%)",
                     pool.name, pool.free_bytes >> 20, pool.data_percent,
                     pool.metadata_percent);

    if (MAX(pool.data_percent, pool.metadata_percent) >= FULL_PERCENT) {
        KMR_CTL_UNMET(facts, .row = "pool-full", .value = usage);
    } else {
        kmr_ctl_condition_pass(facts, usage);
    }
    if (pool.queues_when_full) {
        KMR_CTL_UNMET(facts, .row = "pool-queues", .name = pool.name);
    }
}

static void check_path(struct kmr_ctl_facts *facts, GHashTable *seen,
                       const char *path)
{
    struct stat file;

    if (stat(path, &file) != 0) {
        return;
    }
    if (kmr_ctl_lvm_is_volume(path)) {
        check_pool(facts, seen, path);
    } else if (!S_ISBLK(file.st_mode) &&
               g_hash_table_add(seen,
                                g_strdup_printf("%ju",
                                                (uintmax_t)file.st_dev))) {
        unsigned percent = kmr_file_used_percent(path, NULL);

        if (percent >= FULL_PERCENT) {
            KMR_CTL_UNMET(facts, .name = path,
                          .value = kmr_ctl_text("%u", percent));
        }
    }
}

static void check_files(struct kmr_ctl_facts *facts)
{
    /* Each file system and each thin pool is checked only once. */
    g_autoptr(GHashTable) seen =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);

    check_path(facts, seen, STATE_DIR);
    KMR_XML_EACH(primitive, facts->config, "resources//" KMR_CTL_CIB_VM) {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
            kmr_ctl_definition_of_primitive(primitive);

        if (!definition || !definition->domain) {
            continue;
        }
        KMR_CTL_EACH_WRITABLE(disk, definition->domain) {
            if (disk->path) {
                check_path(facts, seen, disk->path);
            }
        }
        if (definition->file &&
            kmr_xml_find(definition->domain->root,
                         "os[@firmware='efi'][not(loader/text())]")) {
            KMR_CTL_UNMET(facts, .row = "firmware-unpinned",
                          .name = definition->vm, .value = definition->file);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_storage[] = {
    /* The file system of an image, or of `/var/lib/kemari`, is 90 % full. */
    {
        .id = "file-system-full",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_files,
        .cause = "the file system of {name} is {value} % full, and a full "
                 "one stops guests",
        .action = "free some space",
    },
    /* A volume's thin pool is 90 % full. */
    {
        .id = "pool-full",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{value}, and a full one stops guests",
        .action = "extend it with lvextend",
    },
    /* A thin pool queues writes when it is full. */
    {
        .id = "pool-queues",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "when the thin pool {name} is full, guests stall for a "
                 "minute before they move",
        .command = "lvchange --errorwhenfull y {name}",
    },
    /* A thin pool would corrupt a replica. */
    {
        .id = "pool-unsafe",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .cause = "{name}: {value}",
    },
    /* LVM does not describe a volume. */
    {
        .id = "pool-unknown",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "LVM does not describe {name}",
        .action = "see why with: lvs {name}",
    },
    /* A `config` file leaves the choice of the firmware to libvirt. */
    {
        .id = "firmware-unpinned",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{name} may get another firmware at each boot",
        .action = "in {value}, replace firmware='efi' by the <loader> that "
                  "`virsh dumpxml` shows",
    },
    {},
};
