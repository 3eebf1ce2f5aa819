/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Attributes the host's memory to its QEMUs. See memory_use.h. */
#include "hypervisor/memory_use.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/proc.h"
#include "hypervisor/domxml.h"
#include "hypervisor/guest_ram.h"
#include "hypervisor/xmltree.h"

#define STATUS_DIR "/run/libvirt/qemu"
#define ANNOUNCED_DIR "/run/kemari/ram-holders" /* has an empty file per pid */
#define BLOCKS_PER_KIB 2

struct tally {
    GArray *files; /* the struct stat of each file that is counted */
    uint64_t qemus_kib, claimed_kib;
};

/*
 * Counts the file with a guest's RAM once, and returns false if `pid` has none.
 * A standby has not mapped most of the memory that it has reused, so its own
 * counters would miss that.
 */
static bool add_ram_file(struct tally *tally, pid_t pid)
{
    struct stat file;

    if (kmr_guest_ram_stat(pid, &file) != 0) {
        return false;
    }
    for (unsigned i = 0; i < tally->files->len; i++) {
        const struct stat *seen = &g_array_index(tally->files, struct stat, i);

        if (seen->st_dev == file.st_dev && seen->st_ino == file.st_ino) {
            return true;
        }
    }
    g_array_append_val(tally->files, file);
    tally->qemus_kib += (uint64_t)file.st_blocks / BLOCKS_PER_KIB;
    return true;
}

static bool is_kemaris(const xmlNode *domain)
{
    return kmr_xml_find(domain, "metadata/*[local-name()='pair' and "
                                "namespace-uri()='" KMR_DOMXML_NS "']");
}

/* A balloon is how the host's owner limits a guest, so it is respected. */
static uint64_t size_kib(const xmlNode *domain)
{
    if (kmr_xml_find(domain, "memoryBacking/hugepages")) {
        return 0;
    }
    return kmr_domxml_size_bytes(kmr_xml_child(domain, "currentMemory")) / 1024;
}

static void add_domain(struct tally *tally, const char *path)
{
    g_autoptr(xmlDoc) doc = kmr_xml_read_file(path);
    const xmlNode *status = xmlDocGetRootElement(doc);
    const xmlNode *domain = kmr_xml_child(status, "domain");
    uint64_t before_kib = tally->qemus_kib;
    struct kmr_proc qemu;
    char pid[16];

    /* The file of a dead QEMU stays while libvirtd does not run. */
    if (!domain || !kmr_xml_prop(status, "pid", pid, sizeof(pid)) ||
        kmr_proc_read((pid_t)strtol(pid, NULL, 10), &qemu) != 0) {
        return;
    }
    tally->qemus_kib += (uint64_t)kmr_proc_status_kib(&qemu, "RssAnon:");
    if (!add_ram_file(tally, qemu.pid)) {
        tally->qemus_kib += (uint64_t)kmr_proc_status_kib(&qemu, "RssShmem:");
    }
    if (!is_kemaris(domain)) {
        tally->claimed_kib +=
            MAX(size_kib(domain), tally->qemus_kib - before_kib);
    }
}

void kmr_memory_use_announce(pid_t pid)
{
    g_autofree char *path = g_strdup_printf(ANNOUNCED_DIR "/%d", (int)pid);
    int fd;

    /* After a failure, the limit is only too low for a minute. */
    g_mkdir_with_parents(ANNOUNCED_DIR, 0755);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    if (fd >= 0) {
        close(fd);
    }
}

/* Until a QEMU has such RAM, it is claimed like that of a plain guest. */
static void add_announced(struct tally *tally)
{
    g_auto(GStrv) names = kmr_file_list(ANNOUNCED_DIR);
    uint64_t before_kib = tally->qemus_kib;

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_build_filename(ANNOUNCED_DIR, *name, NULL);
        struct kmr_proc holder;

        if (kmr_proc_read((pid_t)strtol(*name, NULL, 10), &holder) == 0) {
            add_ram_file(tally, holder.pid);
        } else {
            unlink(path);
        }
    }
    tally->claimed_kib += tally->qemus_kib - before_kib;
}

struct kmr_memory_sample kmr_memory_use_sample(const pid_t *holders,
                                               unsigned count)
{
    g_autoptr(GArray) files = g_array_new(false, false, sizeof(struct stat));
    g_auto(GStrv) names = kmr_file_list(STATUS_DIR);
    struct tally tally = { .files = files };
    /* Memory that a QEMU gets from here on must not look like a program's. */
    long long total_kib = kmr_proc_normal_memory_kib();
    long long used_kib = total_kib - kmr_proc_available_kib();

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_build_filename(STATUS_DIR, *name, NULL);

        if (g_str_has_suffix(path, ".xml")) {
            add_domain(&tally, path);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        add_ram_file(&tally, holders[i]);
    }
    add_announced(&tally);
    return (struct kmr_memory_sample){
        .total_mib = (uint64_t)total_kib / 1024,
        .used_mib = (uint64_t)MAX(used_kib, 0) / 1024,
        .qemus_mib = tally.qemus_kib / 1024,
        .claimed_mib = tally.claimed_kib / 1024,
    };
}
