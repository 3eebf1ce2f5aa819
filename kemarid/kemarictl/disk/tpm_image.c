/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses the image that QEMU's device tpm-store writes. See tpm_image.h. */
#include "kemarictl/disk/tpm_image.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include <gnutls/crypto.h>

#include "common/safepath.h"
#include "hypervisor/domxml_tpm.h"
#include "kemarictl/disk/disk_copy.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"

#define MAGIC_PREFIX "QEMUTPM"
#define FORMAT_VERSION 1
#define MAGIC MAGIC_PREFIX G_STRINGIFY(FORMAT_VERSION)
#define SLOTS 2
#define HEADER_BYTES 56

/* The numbers are big-endian. The digest covers the rest, to the blob's end. */
struct slot {
    char magic[8];
    guint8 sha256[32];
    guint64 sequence;
    guint32 flags, length;
    guint8 blob[KMR_DOMXML_TPM_BYTES / SLOTS - HEADER_BYTES];
};
G_STATIC_ASSERT(offsetof(struct slot, blob) == HEADER_BYTES);

/* Returns the slot's sequence number, or 0 if the slot is not valid. */
static guint64 sequence_of(const struct slot *slot)
{
    const size_t start = offsetof(struct slot, sequence);
    size_t length = GUINT32_FROM_BE(slot->length);
    guint8 digest[sizeof(slot->sha256)];

    if (memcmp(slot->magic, MAGIC, sizeof(slot->magic)) != 0 ||
        length > sizeof(slot->blob) ||
        gnutls_hash_fast(GNUTLS_DIG_SHA256, (const char *)slot + start,
                         HEADER_BYTES - start + length, digest) != 0 ||
        memcmp(digest, slot->sha256, sizeof(digest)) != 0) {
        return 0;
    }
    return GUINT64_FROM_BE(slot->sequence);
}

/* A slot of a later format must not pass as torn: the other one is older. */
static kmr_err check_format(const struct slot *slot)
{
    const char version[] = { slot->magic[strlen(MAGIC_PREFIX)], '\0' };

    if (memcmp(slot->magic, MAGIC_PREFIX, strlen(MAGIC_PREFIX)) != 0 ||
        version[0] == '\0') {
        return 0;
    }
    return kmr_ctl_format_check("the TPM state in disk " KMR_DOMXML_TPM_TARGET,
                                version, FORMAT_VERSION);
}

static bool is_zero(const char *data, size_t len)
{
    return data[0] == 0 && memcmp(data, data + 1, len - 1) == 0;
}

/* Returns the path, or NULL if the image is not a file. */
static const char *file_of(const struct kmr_ctl_disk *disk)
{
    if (disk->kind == KMR_CTL_DISK_FILE &&
        !g_str_has_prefix(disk->path, "/dev/")) {
        return disk->path;
    }
    return NULL;
}

kmr_err kmr_ctl_tpm_image_read(const struct kmr_ctl_disk *disk,
                               GBytes **ret_state)
{
    const char *file = file_of(disk);
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image = NULL;
    g_autofree struct slot *slots = g_new0(struct slot, SLOTS);
    const struct slot *newest;
    GBytes *state = NULL;

    if (!file || access(file, F_OK) == 0 || errno != ENOENT) {
        TRY(kmr_ctl_chain_open_top(disk, &image));
        TRY(kmr_ctl_disk_copy_read(KMR_CTL_COPY_END(image),
                                   KMR_DOMXML_TPM_BYTES, slots));
    }
    TRY(check_format(&slots[0]));
    TRY(check_format(&slots[1]));
    newest = &slots[sequence_of(&slots[1]) > sequence_of(&slots[0])];
    if (sequence_of(newest) != 0) {
        state = kmr_ctl_swtpm_from_blob(newest->blob,
                                        GUINT32_FROM_BE(newest->length));
    }
    /* A torn first write leaves data only in the second slot. */
    if (!state && (sequence_of(newest) != 0 ||
                   !is_zero((const char *)slots, sizeof(slots[0])))) {
        return kmr_ctl_fail(-EUCLEAN,
                            "disk " KMR_DOMXML_TPM_TARGET
                            " has data, but no valid TPM state; restore it "
                            "from a backup, or zero it if it is new");
    }
    *ret_state = state;
    return 0;
}

kmr_err kmr_ctl_tpm_image_erase(const struct kmr_ctl_disk *disk)
{
    const char *file = file_of(disk);
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image = NULL;

    /* This also passes in an adoption's undo, whose own image it is. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_DELETE, disk->identity[0]));
    if (!file) {
        TRY(kmr_ctl_chain_open_top(disk, &image));
        return kmr_ctl_disk_copy_zero(KMR_CTL_COPY_END(image),
                                      KMR_DOMXML_TPM_BYTES);
    }
    g_autofree char *directory = g_path_get_dirname(file);
    KMR_CTL_FD_AUTO int dir =
        kmr_safepath_open(directory, O_RDONLY | O_DIRECTORY);

    if (dir < 0 || unlinkat(dir, basename(file), 0) != 0 || fsync(dir) != 0) {
        return kmr_ctl_error_file("delete", file, dir < 0 ? dir : -errno);
    }
    return 0;
}
