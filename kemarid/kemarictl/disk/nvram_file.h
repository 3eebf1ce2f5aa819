/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_NVRAM_FILE_H
#define KMR_KEMARICTL_DISK_NVRAM_FILE_H

/*
 * Reads and replaces libvirt's file of a VM's UEFI variables. Its contents
 * travel as an "image": a text in which erased flash takes almost no space.
 * The functions block, and follow util/error.h.
 */

#include "kemarictl/util/error.h"

#define KMR_CTL_NVRAM_MAX_BYTES (4u << 20)
#define KMR_CTL_NVRAM_MAX_IMAGE (6u << 20) /* characters */

/*
 * Gets the image of the file, to g_free(). Returns -ENOENT if the file is
 * missing or empty, and -EAGAIN if it keeps changing.
 */
kmr_err kmr_ctl_nvram_file_read(const char *path, char **ret_image);

/* Replaces the file atomically and durably. It keeps its owner. */
kmr_err kmr_ctl_nvram_file_write(const char *path, const char *image);

/* Returns the SHA-256 of `image` in hexadecimal, to g_free(). */
char *kmr_ctl_nvram_file_digest(const char *image);

/* Returns true if the file exists, on a network or cluster file system. */
bool kmr_ctl_nvram_file_is_shared(const char *path);

#endif
