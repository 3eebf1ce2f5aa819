/*
 * Helpers for kemari-test.c: start and control a primary and its standby
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-util.h"
#include "libqos/pci-pc.h"
#include "qobject/qdict.h"

static QTestState *start(Pair *p, const char *more)
{
    return qtest_initf(
        "-machine pc -nodefaults -m 32 "
        "-blockdev driver=file,node-name=file0,filename=%s,cache.direct=on "
        "-blockdev driver=raw,node-name=disk0,file=file0,cache.direct=on "
        "-device virtio-blk-pci,drive=disk0,addr=%d %s",
        p->disk, DISK_SLOT, more);
}

void pair_init(Pair *p)
{
    int fd;

    memset(p, 0, sizeof(*p));
    p->dir = g_dir_make_tmp("kemari-test-XXXXXX", NULL);
    g_assert_nonnull(p->dir);
    p->disk = g_strdup_printf("%s/disk", p->dir);
    fd = open(p->disk, O_CREAT | O_RDWR, 0600);
    g_assert_cmpint(fd, >=, 0);
    g_assert_cmpint(ftruncate(fd, DISK_SIZE), ==, 0);
    close(fd);
    p->primary.qts = start(p, "");
    p->primary.uuid = p->standby.peer = PRIMARY;
    p->standby.qts = start(p, "-incoming defer");
    p->standby.uuid = p->primary.peer = STANDBY;
}

void pair_free(Pair *p)
{
    g_autofree char *stream = NULL;

    if (p->vq) {
        qvirtqueue_cleanup(p->dev->vdev.bus, p->vq, &p->alloc);
        g_free(p->dev->pdev);
        g_free(p->dev);
        qpci_free_pc(p->bus);
        alloc_destroy(&p->alloc);
    }
    if (p->primary.qts) {
        qtest_quit(p->primary.qts);
    }
    if (p->standby.qts) {
        qtest_quit(p->standby.qts);
    }
    unlink(p->disk);
    stream = g_strdup_printf("%s/stream", p->dir);
    unlink(stream);
    g_assert_cmpint(rmdir(p->dir), ==, 0);
    g_free(p->disk);
    g_free(p->dir);
}

void quit_side(Side *side)
{
    qtest_quit(side->qts);
    side->qts = NULL;
}

void wait_for_state(Side *side, const char *state)
{
    for (;;) {
        QDict *event = qtest_qmp_eventwait_ref(side->qts, "KEMARI_STATE");
        QDict *data = qdict_get_qdict(event, "data");
        bool reached = g_str_equal(qdict_get_str(data, "state"), state);

        if (!reached && g_str_equal(qdict_get_str(data, "state"), "failed")) {
            g_error("%s", qdict_get_str(data, "reason"));
        }
        qobject_unref(event);
        if (reached) {
            return;
        }
    }
}

uint64_t query_int(Side *side, const char *member)
{
    QDict *info = qtest_qmp_assert_success_ref(
        side->qts, "{ 'execute': 'query-kemari' }");
    uint64_t value = qdict_get_int(info, member);

    qobject_unref(info);
    return value;
}

void wait_for_checkpoint(Pair *p)
{
    /* The next checkpoint may have been taken already. */
    uint64_t wanted = query_int(&p->primary, "checkpoint") + 2;

    while (query_int(&p->primary, "checkpoint") < wanted) {
        g_usleep(1000);
    }
}

void send_command(Pair *p, Side *side, const char *command)
{
    qtest_qmp_assert_success(
        side->qts, "{ 'execute': %s, 'arguments': {"
        " 'instance': %s, 'generation': %" PRIu64 " } }",
        command, side->uuid, ++p->generation);
}

static void prepare(Side *side, uint64_t generation)
{
    qtest_qmp_assert_success(
        side->qts, "{ 'execute': 'x-kemari-prepare', 'arguments': {"
        " 'instance': %s, 'peer': %s, 'generation': %" PRIu64 ","
        " 'timeout-ms': 60000, 'confirm': true } }",
        side->uuid, side->peer, generation);
    qtest_qmp_assert_success(
        side->qts, "{ 'execute': 'migrate-set-capabilities', 'arguments': {"
        " 'capabilities': [ {"
        " 'capability': 'x-kemari', 'state': true } ] } }");
}

void synchronize(Pair *p)
{
    g_autofree char *uri = g_strdup_printf("unix:%s/stream", p->dir);

    p->generation++;
    prepare(&p->standby, p->generation);
    prepare(&p->primary, p->generation);
    qtest_qmp_assert_success(
        p->standby.qts, "{ 'execute': 'migrate-incoming', 'arguments': {"
        " 'uri': %s } }", uri);
    qtest_qmp_assert_success(
        p->primary.qts, "{ 'execute': 'migrate', 'arguments': {"
        " 'uri': %s } }", uri);
    wait_for_state(&p->primary, "in-sync");
    wait_for_state(&p->standby, "synchronized");
}

void protect(Pair *p)
{
    synchronize(p);
    send_command(p, &p->primary, "x-kemari-confirm");
    wait_for_state(&p->primary, "protected");
}

void takeover(Pair *p)
{
    send_command(p, &p->standby, "x-kemari-takeover");
    wait_for_state(&p->standby, "running");
}
