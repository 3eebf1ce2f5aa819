/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Combines a guest's memory and packets with libvirt's counters. */
#include "kemarictl/estimate/observation.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include <glib.h>
#include <libvirt/libvirt.h>

#include "common/clock.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/estimate/packet_ring.h"
#include "kemarictl/estimate/ram_sample.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/local_domain.h"

#define STATS_TIMEOUT_MS 60000u
#define NS_PER_S 1e9

/* The output of `virsh domstats`. */
struct counters {
    char *text;
    double time_s;
};

static void clear_counters(struct counters *counters)
{
    g_free(counters->text);
}

#define COUNTERS_AUTO __attribute__((cleanup(clear_counters)))

/* Returns the value of GROUP.INDEX.NAME to g_free(), or NULL. */
static char *text_of(const struct counters *counters, const char *group,
                     unsigned index, const char *name)
{
    g_autofree char *key = g_strdup_printf(" %s.%u.%s=", group, index, name);
    const char *at = strstr(counters->text, key);

    return at ? g_strndup(at + strlen(key), strcspn(at + strlen(key), "\n"))
              : NULL;
}

static double number_of(const struct counters *counters, const char *group,
                        unsigned index, const char *name)
{
    g_autofree char *text = text_of(counters, group, index, name);

    return text ? g_ascii_strtod(text, NULL) : 0;
}

/* Returns the value of a key such as "block.count", or 0. */
static unsigned count_of(const struct counters *counters, const char *name)
{
    g_autofree char *key = g_strdup_printf(" %s=", name);
    const char *at = strstr(counters->text, key);

    return at ? (unsigned)g_ascii_strtoull(at + strlen(key), NULL, 10) : 0;
}

static kmr_err read_counters(const char *vm, struct counters *ret_counters)
{
    if (kmr_ctl_program_virsh(KMR_ARGV("domstats", vm, "--raw", "--state",
                                       "--vcpu", "--interface", "--block"),
                              NULL, STATS_TIMEOUT_MS,
                              &ret_counters->text) != 0) {
        return -EIO;
    }
    ret_counters->time_s = (double)kmr_now_us() / 1e6;
    return count_of(ret_counters, "state.state") == VIR_DOMAIN_RUNNING
               ? 0
               : kmr_ctl_fail(-ESRCH,
                              "%s is not running; an estimate needs the "
                              "guest under its usual load",
                              vm);
}

/* Returns the growth of a counter per second. `both` is the older one first. */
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
    g_autofree char *timed = text_of(both, "vcpu", 0, "time");

    for (unsigned i = 0; i < count_of(both, "net.count"); i++) {
        sample->packets_per_s += rate_of(both, "net", i, "tx.pkts");
        sample->sent_bytes_per_s += rate_of(both, "net", i, "tx.bytes");
        sample->received_bytes_per_s += rate_of(both, "net", i, "rx.bytes");
    }
    for (unsigned i = 0; i < count_of(both, "block.count"); i++) {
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

/* A volume or a network disk does not tell how much of it is in use. */
static double disk_bytes(const xmlNode *domain, const struct counters *counters)
{
    double bytes = 0;

    for (unsigned i = 0; i < count_of(counters, "block.count"); i++) {
        g_autofree char *name = text_of(counters, "block", i, "name");
        g_autofree char *path = text_of(counters, "block", i, "path");
        const xmlNode *disk =
            name ? kmr_xml_findf(domain, "devices/disk[target/@dev='%s']", name)
                 : NULL;
        struct stat file;

        if (disk && kmr_domxml_is_writable(disk)) {
            bytes += path && stat(path, &file) == 0 && S_ISREG(file.st_mode)
                         ? (double)file.st_blocks * S_BLKSIZE
                         : number_of(counters, "block", i, "capacity");
        }
    }
    return bytes;
}

kmr_err kmr_ctl_observation_begin(struct kmr_ctl_observation *observation)
{
    const char *vm = observation->vm;
    COUNTERS_AUTO struct counters counters = { 0 };
    g_autofree char *kib = NULL;
    const xmlNode *domain;
    int err;

    TRY(read_counters(vm, &counters));
    TRY(kmr_ctl_local_domain_full_xml(vm, &observation->xml));
    if ((err = kmr_proc_of_domain(NULL, vm, NULL, &observation->qemu))) {
        return kmr_ctl_fail(err, "cannot find the QEMU of %s: %s", vm,
                            strerror(-err));
    }
    domain = xmlDocGetRootElement(observation->xml);
    kib = kmr_xml_text(kmr_xml_child(domain, "memory"));
    observation->memory_bytes = kib ? g_ascii_strtod(kib, NULL) * 1024 : 0;
    observation->vcpus = MAX(count_of(&counters, "vcpu.current"), 1);
    observation->disk_bytes = disk_bytes(domain, &counters);
    observation->kvm = kmr_xml_prop_is(domain, "type", "kvm");
    return 0;
}

/* Returns false if a NIC cannot be recorded. */
static bool open_rings(xmlDoc *xml, GPtrArray *rings)
{
    const xmlNode *domain = xmlDocGetRootElement(xml), *nic;
    bool all = true;

    for (int i = 1; (nic = kmr_xml_findf(domain, "devices/interface[%d]", i));
         i++) {
        g_autofree char *device =
            kmr_xml_text(kmr_xml_find(nic, "target/@dev"));
        struct kmr_ctl_packet_ring *ring =
            device
                ? kmr_ctl_packet_ring_open(device, kmr_xml_prop_is(nic, "type",
                                                                   "direct"))
                : NULL;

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
    COUNTERS_AUTO struct counters before = { 0 }, after = { 0 };
    g_autoptr(GPtrArray) rings = g_ptr_array_new();
    struct kmr_ctl_cost_sample sample = { 0 };
    int err = read_counters(observation->vm, &before), ram_err;
    bool recorded;

    if (err) {
        return err;
    }
    recorded = open_rings(observation->xml, rings);
    ram_err =
        kmr_ctl_ram_sample(observation->qemu.pid,
                           (uint64_t)observation->memory_bytes, pages, &sample);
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
    TRY(read_counters(observation->vm, &after));
    add_rates((const struct counters[]){ before, after }, &sample);
    /* The worst case is one client that waits for each packet. */
    if (!recorded) {
        sample.bursts_per_s = sample.turns_per_s =
            MAX(sample.packets_per_s, sample.bursts_per_s);
        sample.dialogs = 1;
    }
    *ret_sample = sample;
    return 0;
}
