/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_RESERVE_H
#define KMR_STATE_RESERVE_H

/*
 * Lets a state file be replaced on a full file system. The hidden file
 * .NAME.reserve holds the inode and the blocks for that. Space that was merely
 * freed would go to whatever has filled the file system.
 *
 * A copy-on-write file system may refuse even this. The functions block.
 */

/* Creates the reserve for the file `name` if it is missing, and can be made. */
void kmr_reserve_create(const char *directory, const char *name);

void kmr_reserve_delete(const char *directory, const char *name);

/*
 * Like kmr_file_replace(), but overwrites the reserve, and exchanges it with
 * the file. The old file is the next reserve. Returns 0 or -errno.
 */
int kmr_reserve_replace(const char *directory, const char *name,
                        const char *text);

#endif
