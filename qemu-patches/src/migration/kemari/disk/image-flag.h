/*
 * Kemari: a flag on an image file that invalidates the bitmap file
 *
 * The flag is an extended attribute.  It names a QEMU that has written to the
 * replica without marks, because its bitmap file was stuck.  It needs only the
 * storage that those writes need, too.
 *
 * All functions block on the file systems of the images.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_IMAGE_FLAG_H
#define MIGRATION_KEMARI_IMAGE_FLAG_H

#include "qemu/uuid.h"

/**
 * kemari_image_flag_is_supported:
 *
 * Returns true if @path is a file that can have the flag.
 */
bool kemari_image_flag_is_supported(const char *path);

/**
 * kemari_image_flag_set:
 *
 * Flag one of @paths for the QEMU @writer.  Returns true if that is durable.
 */
bool kemari_image_flag_set(const GPtrArray *paths, const QemuUUID *writer);

/**
 * kemari_image_flag_test:
 *
 * Returns true if one of @paths has the flag of @writer, or cannot be checked.
 */
bool kemari_image_flag_test(const GPtrArray *paths, const QemuUUID *writer);

#endif
