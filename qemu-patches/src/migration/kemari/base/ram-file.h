/*
 * Kemari: the file that holds kept guest RAM
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_FILE_H
#define MIGRATION_KEMARI_RAM_FILE_H

/**
 * kemari_ram_file_create:
 *
 * Returns a file of @size bytes without a name, or -1.  It is in @dir if that
 * is a tmpfs without a size limit, and is a memfd otherwise.
 */
int kemari_ram_file_create(const char *dir, size_t size, Error **errp);

/**
 * kemari_ram_file_is_valid:
 *
 * Returns true if @fd is a file of either kind.
 */
bool kemari_ram_file_is_valid(const char *dir, int fd);

/**
 * kemari_ram_file_adopt:
 *
 * Give a file that management has created its final @size.  Returns false and
 * sets errno on failure.
 */
bool kemari_ram_file_adopt(const char *dir, int fd, size_t size);

/**
 * kemari_ram_file_gets_huge_pages:
 *
 * Returns true if the host gives the valid file @fd transparent huge pages.
 */
bool kemari_ram_file_gets_huge_pages(const char *dir, int fd);

/**
 * kemari_ram_file_seek_data:
 *
 * Returns the offset of the first data in the tmpfs file @fd from @start on, or
 * @end if there is none before that.  After an error, it returns @start.
 * Called in any thread, without the BQL.
 */
off_t kemari_ram_file_seek_data(int fd, off_t start, off_t end);

#endif
