/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps gcov's counters in a mapped file, so that they survive SIGKILL. Only
 * --enable-coverage links this file. See README.md.
 */
#include <errno.h>
#include <fcntl.h>
#include <gcov.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

/* This many processes of one program can count at the same time. */
#define SLOTS 256

/* counters.ld defines these symbols. */
extern uint64_t kmr_counters_start[], kmr_counters_end[];
extern const uint32_t kmr_build_id[];

void __real___gcov_init(void *object);
void __wrap___gcov_init(void *object);

static bool exporting(void)
{
    return getenv("KEMARI_COVERAGE_EXPORT") != NULL;
}

/* Hides the objects from libgcov, which then writes and prints nothing. */
void __wrap___gcov_init(void *object)
{
    if (exporting()) {
        __real___gcov_init(object);
    }
}

/*
 * Maps a slot's file at `address`, or anywhere if that is NULL. The mapping
 * holds the lock. Returns NULL and sets errno on failure: EWOULDBLOCK means
 * that another process has the slot.
 */
static uint64_t *map_slot(int slot, int open_flags, void *address)
{
    size_t size = (uintptr_t)kmr_counters_end - (uintptr_t)kmr_counters_start;
    void *mapped = MAP_FAILED;
    char path[PATH_MAX];
    int fd;

    snprintf(path, sizeof(path), "%s/%08x%08x.%d", COUNTERS_DIR,
             kmr_build_id[0], kmr_build_id[1], slot);
    fd = open(path, O_RDWR | open_flags, 0644);
    if (fd < 0) {
        return NULL;
    }
    if (flock(fd, LOCK_EX | LOCK_NB) == 0 &&
        (lseek(fd, 0, SEEK_END) > 0 || ftruncate(fd, (off_t)size) == 0)) {
        mapped = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    }
    close(fd);
    /* MAP_FIXED would leave a hole if the file system refuses the mapping. */
    if (mapped != MAP_FAILED && address) {
        mapped =
            mremap(mapped, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, address);
    }
    return mapped == MAP_FAILED ? NULL : mapped;
}

/* Moves the counts of all idle slots to the .gcda files. */
static void export_counters(void)
{
    for (int slot = 0; slot < SLOTS; slot++) {
        uint64_t *saved = map_slot(slot, 0, NULL);

        for (size_t i = 0; saved && kmr_counters_start + i < kmr_counters_end;
             i++) {
            kmr_counters_start[i] += saved[i];
            saved[i] = 0;
        }
    }
    __gcov_dump();
}

__attribute__((constructor)) static void start_counting(void)
{
    if (exporting()) {
        export_counters();
        _exit(0);
    }
    for (int slot = 0; slot < SLOTS; slot++) {
        if (map_slot(slot, O_CREAT, kmr_counters_start) ||
            errno != EWOULDBLOCK) {
            break;
        }
    }
    errno = 0;
}
