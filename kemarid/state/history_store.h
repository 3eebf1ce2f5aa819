/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_HISTORY_STORE_H
#define KMR_STATE_HISTORY_STORE_H

/*
 * The history on a node's disk: a set of lines (history_line.h), in a file for
 * each day in UTC, such as 2027-01-31. The day's details are in
 * 2027-01-31.details. Adding a line twice has no effect, and the order does not
 * matter. So the nodes need no agreement: they compare digests, and send each
 * other the files that differ.
 *
 * All functions with a store or a directory may hang, so threads call them.
 */

#include <stdint.h>

#include <glib.h>

/* The oldest files are deleted beyond either bound of their class. */
#define KMR_HISTORY_DAYS_MAX 400u
#define KMR_HISTORY_BYTES_MAX (48u << 20)
#define KMR_HISTORY_DETAIL_DAYS_MAX 30u
#define KMR_HISTORY_DETAIL_BYTES_MAX (16u << 20)
#define KMR_HISTORY_FILE_MAX (4u << 20) /* A full file takes no more lines. */
#define KMR_HISTORY_PAGE_MAX 1500u      /* lines */
#define KMR_HISTORY_PAGE_BYTES_MAX (240u << 10)

struct kmr_history_store;

/* Does no I/O. The directory is created when it is needed. */
struct kmr_history_store *kmr_history_store_new(const char *directory);
void kmr_history_store_free(struct kmr_history_store *store);

/*
 * Adds the valid lines that are missing, and syncs them to the disk. Returns 0
 * or -errno. It leaves the last space of the file system to the state files.
 */
int kmr_history_store_add(struct kmr_history_store *store,
                          const GString *lines);

/*
 * Deletes the oldest files beyond the bounds, and all damaged lines. Returns a
 * line "NAME DIGEST" for each file, with the newest first, to g_free().
 */
char *kmr_history_store_survey(struct kmr_history_store *store);

/* Returns the number of damaged lines that were found since the last call. */
unsigned kmr_history_store_take_damage(struct kmr_history_store *store);

/* Adds each line of the survey `own` to `owed` if the peer has to get it. */
void kmr_history_store_compare(const char *own, const char *peer, GQueue *owed);

/* Returns the content of the file that a line of a survey names. */
GString *kmr_history_store_read(const struct kmr_history_store *store,
                                const char *survey_line);

struct kmr_history_query {
    uint64_t since_us, before_us;
    char vm[128]; /* "" for all */
    bool nodes;   /* Besides the VM's events, it wants those without a VM. */
    bool lasting, details;
    bool old_subjects; /* It wants only the events that 0.2 has. */
    /* It also wants the earlier events that give each VM's state. */
    bool states;
    unsigned limit; /* 1 to KMR_HISTORY_PAGE_MAX */
};

/*
 * Finds the newest matching lines in `unsaved` and in `directory`, which may be
 * NULL. Returns a text to g_free(). Its first line is the `before_us` of the
 * next page, or 0 on the last one. The events follow, with the oldest first.
 */
char *kmr_history_store_query(const char *directory, const GString *unsaved,
                              const struct kmr_history_query *query);

/* The last sign of life of this node's kemarid. */
struct kmr_history_stamp {
    uint64_t boot, time_us;
    bool stopped; /* It has exited in an orderly way. */
    char *will;   /* lines (daemon/history.h), or NULL */
};

/* Replaces the stamp, and gets the previous one, whose will needs g_free(). */
void kmr_history_store_stamp(const struct kmr_history_store *store,
                             const struct kmr_history_stamp *stamp,
                             struct kmr_history_stamp *ret_previous);

#endif
