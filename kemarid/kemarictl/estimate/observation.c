/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Combines a guest's memory and packets with libvirt's counters. */
#include "kemarictl/estimate/observation.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include <glib.h>
#include <libvirt/libvirt.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/estimate/packet_ring.h"
#include "kemarictl/estimate/ram_sample.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/local_domain.h"

#define STATS_TIMEOUT_MS 60000u
#define NS_PER_S 1e9

/* The output of `virsh domstats`. */
struct counters {
    const char *text; /* a scratch value */
    double time_s;
};

/* Returns the value of GROUP.INDEX.NAME, or "". */
static const char *text_of(const struct counters *counters, const char *group,
                           unsigned index, const char *name)
{
    const char *key = kmr_ctl_text(" %s.%u.%s=", group, index, name);
    const char *at = strstr(counters->text, key);

    at = at ? at + strlen(key) : "";
    return kmr_ctl_text("%.*s", (int)strcspn(at, "\n"), at);
}

static double number_of(const struct counters *counters, const char *group,
                        unsigned index, const char *name)
{
    return g_ascii_strtod(text_of(counters, group, index, name), NULL);
}

/* Returns the value of a key such as "block.count", or 0. */
static unsigned count_of(const struct counters *counters, const char *name)
{
    const char *key = kmr_ctl_text(" %s=", name);
    const char *at = strstr(counters->text, key);

    return at ? (unsigned)g_ascii_strtoull(at + strlen(key), NULL, 10) : 0;
}

static kmr_err read_counters(const char *vm, struct counters *ret_counters)
{
    char *text = NULL;

    if (kmr_ctl_program_virsh(KMR_ARGV("domstats", vm, "--raw", "--state",
                                       "--vcpu", "--interface", "--block"),
                              NULL, STATS_TIMEOUT_MS, &text) != 0) {
        return -EIO;
    }
    ret_counters->text = kmr_ctl_keep(text, g_free);
    ret_counters->time_s = (double)kmr_now_us() / 1e6;
    if (count_of(ret_counters, "state.state") != VIR_DOMAIN_RUNNING) {
        return kmr_ctl_fail(-ESRCH,
                            "%s is not running; an estimate needs the "
                            "guest under its usual load",
                            vm);
    }
    return 0;
}

/* Returns a counter's growth per second, from `both[0]` to `both[1]`. */
static double rate_of(const struct counters both[2], const char *group,
                      unsigned index, const char *name)
{
    double growth = number_of(&both[1], group, index, name) -
                    number_of(&both[0], group, index, name);

    return MAX(growth, 0) / (both[1].time_s - both[0].time_s);
}

static void add_rates(const struct counters both[2],
                      struct kmr_ctl_cost_sample *sample)
{
    /* If libvirt has no CPU times, each vCPU is taken to be fully busy. */
    bool timed = *text_of(both, "vcpu", 0, "time");

    for (unsigned i = 0; i < count_of(both, "net.count"); i++) {
        sample->packets_per_s += rate_of(both, "net", i, "tx.pkts");
        sample->sent_bytes_per_s += rate_of(both, "net", i, "tx.bytes");
        sample->received_bytes_per_s += rate_of(both, "net", i, "rx.bytes");
    }
    for (unsigned i = 0; i < count_of(both, "block.count"); i++) {
        sample->reads_per_s += rate_of(both, "block", i, "rd.reqs");
        sample->read_bytes_per_s += rate_of(both, "block", i, "rd.bytes");
        sample->writes_per_s += rate_of(both, "block", i, "wr.reqs");
        sample->written_bytes_per_s += rate_of(both, "block", i, "wr.bytes");
        sample->write_load += rate_of(both, "block", i, "wr.times") / NS_PER_S;
        sample->flushes_per_s += rate_of(both, "block", i, "fl.reqs");
        sample->flush_load += rate_of(both, "block", i, "fl.times") / NS_PER_S;
    }
    /* A vCPU that waits for a core has no time to spare either. */
    for (unsigned i = 0; i < count_of(both, "vcpu.maximum"); i++) {
        double load = (rate_of(both, "vcpu", i, "time") +
                       rate_of(both, "vcpu", i, "delay")) /
                      NS_PER_S;

        load = timed ? MIN(load, 1) : 1;
        sample->busy = MAX(sample->busy, load);
        sample->cpus += load;
    }
}

/*
 * Returns the data of the writable disks. A volume or a network disk does not
 * tell how much of it is in use, so its capacity counts.
 */
static double disk_bytes(const struct kmr_ctl_domain *domain,
                         const struct counters *counters)
{
    double bytes = 0;

    for (unsigned i = 0; i < count_of(counters, "block.count"); i++) {
        const char *path = text_of(counters, "block", i, "path");
        const struct kmr_ctl_disk *disk =
            kmr_ctl_domain_disk(domain, text_of(counters, "block", i, "name"));
        struct stat file;

        if (disk && disk->writable) {
            bytes += stat(path, &file) == 0 && S_ISREG(file.st_mode)
                         ? (double)file.st_blocks * S_BLKSIZE
                         : number_of(counters, "block", i, "capacity");
        }
    }
    return bytes;
}

kmr_err kmr_ctl_observation_begin(struct kmr_ctl_observation *observation)
{
    const char *vm = observation->vm;
    struct counters counters = {};

    TRY(read_counters(vm, &counters));
    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &observation->domain));
    int err = kmr_proc_of_domain(NULL, vm, NULL, &observation->qemu);

    if (err) {
        return kmr_ctl_fail(err, "cannot find the QEMU of %s: %s", vm,
                            strerror(-err));
    }
    observation->vcpus = MAX(count_of(&counters, "vcpu.current"), 1);
    observation->disk_bytes = disk_bytes(observation->domain, &counters);
    observation->kvm =
        kmr_xml_prop_is(observation->domain->root, "type", "kvm");
    return 0;
}

/* Returns false if a NIC cannot be recorded. */
static bool open_rings(const struct kmr_ctl_domain *domain, GPtrArray *rings)
{
    bool all = true;

    KMR_XML_EACH(nic, domain->root, "devices/interface") {
        const char *device = kmr_ctl_xml_str(nic, "target/@dev");
        bool direct = kmr_xml_prop_is(nic, "type", "direct");
        struct kmr_ctl_packet_ring *ring =
            *device ? kmr_ctl_packet_ring_open(device, direct) : NULL;

        if (ring) {
            g_ptr_array_add(rings, ring);
        }
        all = all && ring;
    }
    return all;
}

kmr_err kmr_ctl_observation_sample(
    const struct kmr_ctl_observation *observation, size_t pages,
    struct kmr_ctl_cost_sample *ret_sample)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct counters both[2] = {};
    g_autoptr(GPtrArray) rings = g_ptr_array_new();
    struct kmr_ctl_cost_sample sample = { 0 };

    TRY(read_counters(observation->vm, &both[0]));
    bool recorded = open_rings(observation->domain, rings);
    int ram_err =
        kmr_ctl_ram_sample(observation->qemu.pid,
                           observation->domain->memory_bytes, pages, &sample);

    /* This also frees the rings, so it comes before any failure returns. */
    for (unsigned i = 0; i < rings->len; i++) {
        kmr_ctl_packet_ring_finish(rings->pdata[i], &sample);
    }
    if (kmr_proc_alive(&observation->qemu) != 1) {
        return kmr_ctl_fail(-ESRCH, "the QEMU of %s has ended meanwhile",
                            observation->vm);
    }
    if (ram_err) {
        return kmr_ctl_fail(ram_err, "cannot read the memory of %s: %s",
                            observation->vm,
                            ram_err == -ENXIO
                                ? "its QEMU has no mappings of that size"
                                : strerror(-ram_err));
    }
    TRY(read_counters(observation->vm, &both[1]));
    add_rates(both, &sample);
    /* For unseen packets, assume the worst: one client that waits for each. */
    if (!recorded) {
        sample.bursts_per_s = sample.turns_per_s =
            MAX(sample.packets_per_s, sample.bursts_per_s);
        sample.dialogs = 1;
    }
    *ret_sample = sample;
    return 0;
}
