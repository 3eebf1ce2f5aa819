/*
 * Fencing of an RBD image's previous writer; included by rbd.c
 *
 * The writer holds an advisory RADOS lock on the image's header object.  That
 * lock only tells the next writer which address to blocklist.
 *
 * librbd's exclusive lock cannot do this job.  It is optional, it moves to any
 * client that asks, and it is broken only after the holder's watch times out.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "block/rbd-fence.h"

#define WRITER_LOCK "qemu_writer"
#define LIBRBD_LOCK "rbd_lock"

/* Ceph's default is an hour, but a frozen writer may wake up at any time. */
#define BLOCKLIST_SECONDS (10 * 365 * 24 * 3600)

#define FENCE_NAME_MAX 256

typedef struct RBDLocker {
    char client[FENCE_NAME_MAX];
    char cookie[FENCE_NAME_MAX];
    char address[FENCE_NAME_MAX];
} RBDLocker;

typedef struct RBDFence {
    char *vm;                   /* the cookie of WRITER_LOCK */
    char *header;               /* the name of the header object */
    char *identity;
    bool is_writer;
} RBDFence;

/* A pool or an image can override what QEMU and ceph.conf have set. */
static const struct {
    const char *name, *value;
} fence_settings[] = {
    /* A completed write must have left this host. */
    { "rbd_cache", "false" },
    { "rbd_persistent_cache_mode", "disabled" },
    /* A client that only reads must not write. */
    { "rbd_clone_copy_on_read", "false" },
    /* Only an object's primary OSD orders reads after old writes. */
    { "rbd_read_from_replica_policy", "default" },
};

static bool fence_check_setting(const rbd_config_option_t *option, Error **errp)
{
    for (size_t i = 0; i < ARRAY_SIZE(fence_settings); i++) {
        if (!strcmp(option->name, fence_settings[i].name) &&
            strcmp(option->value, fence_settings[i].value)) {
            error_setg(errp, "Ceph's option %s is '%s': set it to '%s' with "
                       "`rbd config image set`", option->name, option->value,
                       fence_settings[i].value);
            return false;
        }
    }
    return true;
}

static bool fence_check_settings(BDRVRBDState *s, Error **errp)
{
    g_autofree rbd_config_option_t *options = NULL;
    int count = 0, r;
    bool ok = true;

    while ((r = rbd_config_image_list(s->image, options, &count)) == -ERANGE) {
        options = g_renew(rbd_config_option_t, options, count);
    }
    if (r < 0) {
        error_setg_errno(errp, -r, "cannot read the RBD image's options");
        return false;
    }
    for (int i = 0; ok && i < count; i++) {
        ok = fence_check_setting(&options[i], errp);
    }
    rbd_config_image_list_cleanup(options, count);
    return ok;
}

/* rados_blocklist_add() would not send the invalid address of a test. */
static int fence_blocklist(BDRVRBDState *s, const char *address)
{
    g_autofree char *json = g_strdup_printf(
        "{\"prefix\": \"osd blocklist\", \"blocklistop\": \"add\", "
        "\"addr\": \"%s\", \"expire\": %d.0}", address, BLOCKLIST_SECONDS);
    const char *command = json;

    return rados_mon_command(s->cluster, &command, 1, "", 0, NULL, NULL, NULL,
                             NULL);
}

/*
 * Returns -ETIME if the entry of @address expires before the end of next year,
 * and -ENOENT if there is none.
 */
static int fence_check_entry(BDRVRBDState *s, const char *address)
{
    const char *command = "{\"prefix\": \"osd blocklist ls\"}";
    g_autofree char *key = g_strdup_printf("\n%s ", address);
    g_autoptr(GDateTime) now = g_date_time_new_now_utc();
    g_autoptr(GString) list = g_string_new("\n");
    const char *entry;
    char *output = NULL;
    size_t length = 0;
    int year, r;

    r = rados_mon_command(s->cluster, &command, 1, "", 0, &output, &length,
                          NULL, NULL);
    g_string_append_len(list, output, length);
    rados_buffer_free(output);
    if (r < 0) {
        return r;
    }
    /* Each line is "ADDRESS YEAR-MONTH-...". */
    entry = strstr(list->str, key);
    if (!entry || qemu_strtoi(entry + strlen(key), &entry, 10, &year) < 0) {
        return -ENOENT;
    }
    return year > g_date_time_get_year(now) + 1 ? 0 : -ETIME;
}

/*
 * Ceph reports success for an address that is already listed, but keeps the
 * old expiry.  librbd lists an unresponsive lock holder for an hour, for
 * example in "rbd snap create".  That is only enough for a dead client.
 */
static int fence_blocklist_alive(BDRVRBDState *s, const char *address)
{
    int r = fence_check_entry(s, address);

    if (r != -ENOENT) {
        return r;
    }
    r = fence_blocklist(s, address);
    return r < 0 ? r : fence_check_entry(s, address);
}

bool qemu_rbd_fence_init(BlockDriverState *bs, const char *vm, Error **errp)
{
    BDRVRBDState *s = bs->opaque;
    char id[FENCE_NAME_MAX], fsid[FENCE_NAME_MAX];
    uint64_t features;

    if (rbd_get_id(s->image, id, sizeof(id)) < 0 ||
        rbd_get_features(s->image, &features) < 0 ||
        rados_cluster_fsid(s->cluster, fsid, sizeof(fsid)) < 0) {
        error_setg(errp, "cannot identify the RBD image: it needs format 2");
        return false;
    }
    /* With a journal, even a read takes the exclusive lock, and may write. */
    if (features & RBD_FEATURE_JOURNALING) {
        error_setg(errp, "the RBD image has the feature journaling: remove it "
                   "with `rbd feature disable`");
        return false;
    }
    if (!fence_check_settings(s, errp)) {
        return false;
    }
    /* The monitor checks the permission before it parses the address. */
    if (fence_blocklist(s, "invalid/0") != -EINVAL) {
        error_setg(errp, "the Ceph user cannot blocklist a client: give it "
                   "the capability mon 'profile rbd'");
        return false;
    }
    s->fence = g_new0(RBDFence, 1);
    s->fence->vm = g_strdup(vm);
    s->fence->header = g_strconcat("rbd_header.", id, NULL);
    s->fence->identity = g_strdup_printf("%s/%" PRId64 "/%s", fsid,
                                         rados_ioctx_get_id(s->io_ctx), id);
    return bdrv_is_inactive(bs) || qemu_rbd_fence_acquire(bs, false, errp);
}

const char *qemu_rbd_fence_identity(BlockDriverState *bs)
{
    BDRVRBDState *s = bs->opaque;

    return s->fence ? s->fence->identity : NULL;
}

/* Returns the number of holders of @lock, or -errno. */
static int fence_get_locker(BDRVRBDState *s, const char *lock,
                            RBDLocker *locker)
{
    char tag[FENCE_NAME_MAX], address[FENCE_NAME_MAX] = "";
    size_t tag_len = sizeof(tag), client_len = sizeof(locker->client),
           cookie_len = sizeof(locker->cookie), address_len = sizeof(address);
    const char *bare = address;
    int exclusive, r;

    r = rados_list_lockers(s->io_ctx, s->fence->header, lock, &exclusive, tag,
                           &tag_len, locker->client, &client_len,
                           locker->cookie, &cookie_len, address, &address_len);
    /* The blocklist has addresses without a protocol version. */
    if (!strstart(address, "v1:", &bare)) {
        strstart(address, "v2:", &bare);
    }
    pstrcpy(locker->address, sizeof(locker->address), bare);
    return r;
}

/* Breaks @lock if @client holds it. */
static int fence_break_lock(BDRVRBDState *s, const char *lock,
                            const char *client)
{
    RBDLocker locker;
    int r = fence_get_locker(s, lock, &locker);

    if (r > 0 && !strcmp(locker.client, client)) {
        r = rados_break_lock(s->io_ctx, s->fence->header, lock, client,
                             locker.cookie);
    }
    return r == -ENOENT ? 0 : MIN(r, 0);
}

/* WRITER_LOCK is broken last, so that a successor repeats an unfinished job. */
static int fence_evict(BDRVRBDState *s, const RBDLocker *writer, bool preempt)
{
    int r = preempt ? fence_blocklist_alive(s, writer->address) :
                      fence_blocklist(s, writer->address);

    if (r < 0) {
        return r;
    }
    /* With an older map, the header's OSD would let @writer lock again. */
    r = rados_wait_for_latest_osdmap(s->cluster);
    if (r < 0) {
        return r;
    }
    /* librbd would first ask the holder, and then blocklist it again. */
    r = fence_break_lock(s, LIBRBD_LOCK, writer->client);
    return r < 0 ? r : fence_break_lock(s, WRITER_LOCK, writer->client);
}

bool qemu_rbd_fence_acquire(BlockDriverState *bs, bool preempt, Error **errp)
{
    BDRVRBDState *s = bs->opaque;
    RBDFence *fence = s->fence;
    RBDLocker writer;
    int r;

    if (qemu_rbd_fence_is_writer(bs)) {
        return true;
    }
    /* This loops if a lock request of a dead client arrives late. */
    while ((r = rados_lock_exclusive(s->io_ctx, fence->header, WRITER_LOCK,
                                     fence->vm, "", NULL, 0)) == -EBUSY) {
        r = fence_get_locker(s, WRITER_LOCK, &writer);
        if (r > 0 && strcmp(writer.cookie, fence->vm)) {
            error_setg(errp, "the RBD image belongs to the VM %s: if that is "
                       "stopped, break the lock " WRITER_LOCK " of %s on %s",
                       writer.cookie, writer.client, fence->header);
            return false;
        }
        if (r > 0) {
            r = fence_evict(s, &writer, preempt);
            if (r == -ETIME) {
                error_setg(errp, "a blocklist entry expires too soon: run "
                           "`ceph osd blocklist rm %s`", writer.address);
                return false;
            }
        }
        if (r < 0) {
            break;
        }
    }
    /*
     * This is the epoch barrier.  Each request carries its client's OSD map
     * epoch, and waits until the OSD has that map, with its blocklist.  A free
     * lock needs it too: a client may have died just after fence_evict().
     */
    if (r == 0 || r == -EEXIST) {
        r = rados_wait_for_latest_osdmap(s->cluster);
    }
    if (r < 0) {
        error_setg_errno(errp, -r, "cannot fence the RBD image's last writer");
        return false;
    }
    qatomic_set(&fence->is_writer, true);
    return true;
}

bool qemu_rbd_fence_is_writer(BlockDriverState *bs)
{
    BDRVRBDState *s = bs->opaque;

    return s->fence && qatomic_read(&s->fence->is_writer);
}

/* A client that has closed the image needs no entry in the blocklist. */
static void qemu_rbd_fence_close(BDRVRBDState *s)
{
    RBDFence *fence = s->fence;

    if (!fence) {
        return;
    }
    if (fence->is_writer) {
        rados_unlock(s->io_ctx, fence->header, WRITER_LOCK, fence->vm);
    }
    g_free(fence->identity);
    g_free(fence->header);
    g_free(fence->vm);
    g_free(fence);
}
