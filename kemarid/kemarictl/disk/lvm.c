/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inspects, creates, extends and removes logical volumes. See lvm.h. */
#include "kemarictl/disk/lvm.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/unit.h"
#include "storage/shareddisk.h"

#define TIMEOUT_MS 30000u
#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define BLANK_MARK "%016" PRIx64 ".blank"
#define DRAFT_SUFFIX ".kemari-new"
#define RESERVATION "/dev/%s/%s.kemari-grow"

static kmr_err lvm(const char *const *args, char **ret_out)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();

    /* The locale would change the decimal point. */
    g_strv_builder_add_many(builder, "env", "LC_ALL=C",
                            "LVM_SUPPRESS_FD_WARNINGS=1", "lvm", NULL);
    g_strv_builder_addv(builder, (const char **)args);
    g_auto(GStrv) argv = kmr_ctl_unit_leave(builder);

    if (kmr_ctl_program_run((const char *const *)argv, NULL, TIMEOUT_MS,
                            ret_out) == 0) {
        return 0;
    }
    const char *error = kmr_ctl_last_error();

    /* The message begins with the wrapper's name. */
    if (g_str_has_prefix(error, argv[0])) {
        return kmr_ctl_fail(-EIO, "%s%s", args[0], error + strlen(argv[0]));
    }
    return -EIO;
}

/* Gets the first row of "lvs" or "vgs" as a scratch value, or NULL. */
static kmr_err report(const char *command, const char *fields,
                      const char *select, json_t **ret_row)
{
    g_autofree char *out = NULL, *kind = g_strndup(command, strlen("lv"));
    json_t *rows;

    TRY(lvm(KMR_ARGV(command, "--reportformat=json", "--units=b", "--nosuffix",
                     "--binary", "--options", fields, "--select", select),
            &out));
    if (json_unpack(kmr_ctl_keep_json(json_loads(out, 0, NULL)), "{s:[{s:o}]}",
                    "report", kind, &rows) != 0) {
        return kmr_ctl_fail(-EBADMSG, "%s has printed no valid report",
                            command);
    }
    *ret_row = json_array_get(rows, 0);
    return 0;
}

static uint64_t bytes_of(const json_t *row, const char *field)
{
    return g_ascii_strtoull(kmr_ctl_json_str(row, field), NULL, 10);
}

static double percent_of(const json_t *row, const char *field)
{
    return g_ascii_strtod(kmr_ctl_json_str(row, field), NULL);
}

/* Returns the allocated bytes of a thin volume or a thin pool. */
static uint64_t data_bytes(const json_t *row)
{
    uint64_t bytes = bytes_of(row, "lv_size");

    return (uint64_t)((double)bytes * (percent_of(row, "data_percent") / 100));
}

bool kmr_ctl_lvm_is_volume(const char *path)
{
    struct kmr_shareddisk device;

    return kmr_shareddisk_find(path, NULL, &device) == 0 &&
           g_str_has_prefix(device.id, "LVM-");
}

kmr_err kmr_ctl_lvm_find(const char *path,
                         struct kmr_ctl_lvm_volume *ret_volume)
{
    const char *select =
        kmr_ctl_text("lv_path=\"%s\" || lv_dm_path=\"%s\"", path, path);
    struct kmr_ctl_lvm_volume volume;
    json_t *row = NULL;

    TRY(report("lvs", "vg_name,lv_name,pool_lv,lv_size,data_percent,segtype",
               select, &row));
    if (!row) {
        return -ENODEV;
    }
    bool thin = kmr_ctl_json_is(row, "segtype", "thin");

    g_strlcpy(volume.group, kmr_ctl_json_str(row, "vg_name"),
              sizeof(volume.group));
    g_strlcpy(volume.name, kmr_ctl_json_str(row, "lv_name"),
              sizeof(volume.name));
    /* A cached volume has a pool, too. */
    g_strlcpy(volume.pool, thin ? kmr_ctl_json_str(row, "pool_lv") : "",
              sizeof(volume.pool));
    volume.bytes = bytes_of(row, "lv_size");
    volume.allocated_bytes = thin ? data_bytes(row) : volume.bytes;
    *ret_volume = volume;
    return 0;
}

kmr_err kmr_ctl_lvm_space(const struct kmr_ctl_lvm_volume *volume,
                          struct kmr_ctl_lvm_space *ret_space)
{
    struct kmr_ctl_lvm_space space;
    bool thin = volume->pool[0];
    json_t *row = NULL;

    snprintf(space.name, sizeof(space.name), "%s%s%s", volume->group,
             thin ? "/" : "", volume->pool);
    if (thin) {
        TRY(report("lvs",
                   "vg_extent_size,lv_size,data_percent,metadata_percent,"
                   "zero,lv_when_full",
                   kmr_ctl_text("segtype=thin-pool && lv_full_name=\"%s\"",
                                space.name),
                   &row));
    } else {
        TRY(report("vgs", "vg_extent_size,vg_free",
                   kmr_ctl_text("vg_name=\"%s\"", space.name), &row));
    }
    space.extent_bytes = bytes_of(row, "vg_extent_size");
    if (space.extent_bytes == 0) {
        return kmr_ctl_fail(-ENOENT, "there is no %s %s; create it",
                            thin ? "thin pool" : "volume group", space.name);
    }
    /*
     * A resync skips zeroes where the target has no chunk yet. In such a pool,
     * a later write to that chunk would turn them into old data.
     */
    if (kmr_ctl_json_is(row, "zero", "0")) {
        return kmr_ctl_fail(
            -ENOTSUP,
            "the thin pool %s does not zero new chunks, which corrupts "
            "replicas; run: lvchange --zero y %s",
            space.name, space.name);
    }
    space.free_bytes = thin ? bytes_of(row, "lv_size") - data_bytes(row)
                            : bytes_of(row, "vg_free");
    space.data_percent = percent_of(row, "data_percent");
    space.metadata_percent = percent_of(row, "metadata_percent");
    space.queues_when_full = kmr_ctl_json_is(row, "lv_when_full", "queue");
    *ret_space = space;
    return 0;
}

static kmr_err mark_blank(uint64_t stamp)
{
    const char *name = kmr_ctl_text(BLANK_MARK, stamp);
    int err = kmr_file_replace(STATE_DIR, name, "");

    if (err) {
        return kmr_ctl_error_file("write", kmr_ctl_text(STATE_DIR "/%s", name),
                                  err);
    }
    return 0;
}

bool kmr_ctl_lvm_is_blank(uint64_t stamp)
{
    const char *path = kmr_ctl_text(STATE_DIR "/" BLANK_MARK, stamp);
    struct stat status;

    /* A mark with content is of a later format, and permits nothing here. */
    return stat(path, &status) == 0 && status.st_size == 0;
}

int kmr_ctl_lvm_clear_blank(uint64_t stamp)
{
    if (unlink(kmr_ctl_text(STATE_DIR "/" BLANK_MARK, stamp)) != 0) {
        return errno == ENOENT ? 0 : -errno;
    }
    return kmr_file_sync(STATE_DIR);
}

/* kemarid inspects a device when it appears, so it gets its name last. */
kmr_err kmr_ctl_lvm_create(const struct kmr_ctl_lvm_volume *volume,
                           uint64_t (*stamp)(const char *path))
{
    const char *group = volume->group;
    const char *draft = kmr_ctl_text("%s" DRAFT_SUFFIX, volume->name);
    const char *path = kmr_ctl_text("/dev/%s/%s", group, draft);
    const char *size = kmr_ctl_text("%" PRIu64 "b", volume->bytes);

    if (access(path, F_OK) == 0) {
        TRY(lvm(KMR_ARGV("lvremove", "--yes", path), NULL));
    }
    if (volume->pool[0]) {
        TRY(lvm(KMR_ARGV("lvcreate", "--yes", "--name", draft, "--virtualsize",
                         size, "--thinpool", volume->pool, group),
                NULL));
    } else {
        TRY(lvm(KMR_ARGV("lvcreate", "--yes", "--name", draft, "--size", size,
                         "--wipesignatures=y", group),
                NULL));
    }
    TRY(mark_blank(stamp(path)));
    return lvm(KMR_ARGV("lvrename", group, draft, volume->name), NULL);
}

uint64_t kmr_ctl_lvm_reserved(const struct kmr_ctl_lvm_volume *volume)
{
    const char *path = kmr_ctl_text(RESERVATION, volume->group, volume->name);
    struct kmr_ctl_lvm_volume reservation = { 0 };

    QUIETLY(kmr_ctl_lvm_find(path, &reservation));
    return reservation.bytes;
}

kmr_err kmr_ctl_lvm_reserve(const struct kmr_ctl_lvm_volume *volume,
                            uint64_t bytes)
{
    const char *path = kmr_ctl_text(RESERVATION, volume->group, volume->name);
    const char *size = kmr_ctl_text("%" PRIu64 "b", bytes);
    uint64_t reserved = kmr_ctl_lvm_reserved(volume);

    if (reserved != bytes && reserved > 0) {
        TRY(lvm(KMR_ARGV("lvremove", "--yes", path), NULL));
    }
    if (reserved == bytes || bytes == 0) {
        return 0;
    }
    return lvm(KMR_ARGV("lvcreate", "--yes", "--activate=n", "--zero=n",
                        "--setactivationskip=y", "--size", size, "--name",
                        strrchr(path, '/') + 1, volume->group),
               NULL);
}

kmr_err kmr_ctl_lvm_extend(const char *path, uint64_t bytes)
{
    const char *size = kmr_ctl_text("%" PRIu64 "b", bytes);
    struct kmr_ctl_lvm_volume volume;

    /* If this fails, the group may still have enough other space. */
    if (QUIETLY(kmr_ctl_lvm_find(path, &volume)) == 0) {
        QUIETLY(kmr_ctl_lvm_reserve(&volume, 0));
    }
    return lvm(KMR_ARGV("lvextend", "--size", size, path), NULL);
}

kmr_err kmr_ctl_lvm_check_snapshots(const struct kmr_ctl_lvm_volume *volume)
{
    const char *select =
        kmr_ctl_text("vg_name=\"%s\" && origin=\"%s\" && segtype!=thin",
                     volume->group, volume->name);
    json_t *row = NULL;

    TRY(report("lvs", "lv_name", select, &row));
    if (!row) {
        return 0;
    }
    return kmr_ctl_fail(-EBUSY, "/dev/%s/%s has the snapshot %s", volume->group,
                        volume->name, kmr_ctl_json_str(row, "lv_name"));
}

kmr_err kmr_ctl_lvm_remove(const char *path)
{
    struct kmr_ctl_lvm_volume volume;
    int err = kmr_ctl_lvm_find(path, &volume);

    if (err) {
        return err == -ENODEV ? 0 : err;
    }
    TRY(kmr_ctl_lvm_check_snapshots(&volume));
    TRY(kmr_ctl_lvm_reserve(&volume, 0));
    return lvm(KMR_ARGV("lvremove", "--yes",
                        kmr_ctl_text("%s/%s", volume.group, volume.name)),
               NULL);
}
