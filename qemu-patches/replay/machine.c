/*
 * Kemari's native benchmark: access to the machine's RAM, NIC and freezes
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/ram_addr.h"
#include "hw/boards.h"
#include "monitor/monitor-internal.h"
#include "net/eth.h"
#include "net/net.h"
#include "qapi/error.h"
#include "qemu/iov.h"
#include "qemu/timer.h"
#include "qobject/qdict.h"
#include "qobject/qnum.h"
#include "./replay.h"

ReplayFreezes replay_freezes;

static const NetClientInfo *backend_info;
static ReplayReplyFunc *reply_func;

RAMBlock *replay_ram(void)
{
    return current_machine->ram->ram_block;
}

static ssize_t watch_packet(NetClientState *nc, const struct iovec *iov, int n)
{
    size_t l3_offset, l4_offset, l5_offset;
    eth_ip4_hdr_info ip4;
    eth_ip6_hdr_info ip6;
    eth_l4_hdr_info l4;
    bool has_ip4, has_ip6;

    eth_get_protocols(iov, n, nc->vnet_hdr_len, &has_ip4, &has_ip6, &l3_offset,
                      &l4_offset, &l5_offset, &ip6, &ip4, &l4);
    if (l4.proto == ETH_L4_HDR_PROTO_TCP && l4.has_tcp_data) {
        reply_func(iov_size(iov, n) - l5_offset);
    }
    return backend_info->receive_iov(nc, iov, n);
}

/* A netfilter could come before the engine's, and so see held packets. */
void replay_watch_replies(ReplayReplyFunc *func)
{
    NetClientState *backend = qemu_find_netdev(REPLAY_NETDEV);
    static NetClientInfo info;

    reply_func = func;
    if (!backend_info) {
        backend_info = backend->info;
        info = *backend_info;
        info.receive_iov = watch_packet;
        backend->info = &info;
    }
}

/*
 * Both a freeze and COLO's vm_stop() begin with disabling the virtual clock,
 * and end with enabling it.
 */
typeof(qemu_clock_enable) __wrap_qemu_clock_enable, __real_qemu_clock_enable;

void __wrap_qemu_clock_enable(QEMUClockType type, bool enabled)
{
    static int64_t since_ns;

    if (type == QEMU_CLOCK_VIRTUAL && !enabled && !since_ns) {
        since_ns = get_clock();
    } else if (type == QEMU_CLOCK_VIRTUAL && enabled && since_ns) {
        replay_freezes.count++;
        replay_freezes.ns += get_clock() - since_ns;
        since_ns = 0;
    }
    __real_qemu_clock_enable(type, enabled);
}

/* x-replay-load: copies the data of the sparse file @path into RAM. */
static void load_ram(QDict *args, QObject **ret, Error **errp)
{
    int fd = qemu_open(qdict_get_str(args, "path"), O_RDONLY, errp);
    RAMBlock *ram = replay_ram();
    off_t at = 0, end;

    if (fd < 0) {
        return;
    }
    for (; (at = lseek(fd, at, SEEK_DATA)) >= 0; at = end) {
        end = lseek(fd, at, SEEK_HOLE);
        if (end > ram->used_length ||
            pread(fd, ram->host + at, end - at, at) != end - at) {
            error_setg(errp, "cannot read the trace's memory");
            break;
        }
    }
    close(fd);
    *ret = *errp ? NULL : QOBJECT(qdict_new());
}

/* x-replay-digest: returns a hash of RAM, which any one word changes. */
static void digest_ram(QDict *args, QObject **ret, Error **errp)
{
    RAMBlock *ram = replay_ram();
    const uint64_t *words = (uint64_t *)ram->host;
    uint64_t hash = 0;

    for (size_t i = 0; i < ram->used_length / 8; i++) {
        uint64_t mixed = (words[i] ^ words[i] >> 32) * (2 * i + 1);

        hash = rol64(hash, 7) + mixed;
    }
    *ret = QOBJECT(qnum_from_uint(hash));
}

void replay_add_command(const char *name, QmpCommandFunc *func)
{
    qmp_register_command(&qmp_commands, name, func, 0, 0);
}

static void add_commands(void)
{
    replay_add_command("x-replay-load", load_ram);
    replay_add_command("x-replay-digest", digest_ram);
}

type_init(add_commands);
