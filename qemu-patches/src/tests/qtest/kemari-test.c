/*
 * Tests of a protected VM and its standby (x-kemari)
 *
 * The test plays the guest: it writes memory, and submits requests to a
 * virtio-blk disk.  No test depends on timing.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-util.h"
#include "libqos/malloc-pc.h"
#include "libqos/pci-pc.h"
#include "libqos/virtio-pci.h"
#include "qobject/qdict.h"
#include "qobject/qlist.h"
#include "standard-headers/linux/virtio_blk.h"
#include "standard-headers/linux/virtio_ring.h"

#define SECTOR 512
#define PATTERN 0x4b
#define TIMEOUT_US (30 * 1000 * 1000)

/* The guest's disk driver */

static void start_driver(Pair *p)
{
    QPCIAddress addr = { .devfn = QPCI_DEVFN(DISK_SLOT, 0) };
    QVirtioDevice *vdev;
    uint64_t features;

    pc_alloc_init(&p->alloc, p->primary.qts, 0);
    p->bus = qpci_new_pc(p->primary.qts, &p->alloc);
    p->dev = virtio_pci_new(p->bus, &addr);
    g_assert_nonnull(p->dev);
    vdev = &p->dev->vdev;
    qvirtio_pci_device_enable(p->dev);
    qvirtio_start_device(vdev);
    features = qvirtio_get_features(vdev);
    qvirtio_set_features(vdev, features & ~(QVIRTIO_F_BAD_FEATURE |
                                            1u << VIRTIO_RING_F_INDIRECT_DESC |
                                            1u << VIRTIO_RING_F_EVENT_IDX));
    p->vq = qvirtqueue_setup(vdev, &p->alloc, 0);
    qvirtio_set_driver_ok(vdev);
}

/* Add a write to the virtqueue without kicking the device. */
static void queue_write(Pair *p)
{
    QTestState *qts = p->primary.qts;
    struct virtio_blk_outhdr head = { .type = VIRTIO_BLK_T_OUT };
    uint64_t addr = guest_alloc(&p->alloc, sizeof(head) + SECTOR + 1);
    uint16_t idx = qtest_readw(qts, p->vq->avail + 2);
    uint32_t free_head;

    p->data = addr + sizeof(head);
    p->status = p->data + SECTOR;
    qtest_memwrite(qts, addr, &head, sizeof(head));
    qtest_memset(qts, p->data, PATTERN, SECTOR);
    qtest_writeb(qts, p->status, 0xff);
    free_head = qvirtqueue_add(qts, p->vq, addr, sizeof(head), false, true);
    qvirtqueue_add(qts, p->vq, p->data, SECTOR, false, true);
    qvirtqueue_add(qts, p->vq, p->status, 1, true, false);
    /* The available ring has its index at offset 2, and its entries at 4. */
    qtest_writew(qts, p->vq->avail + 4 + 2 * (idx % p->vq->size), free_head);
    qtest_writew(qts, p->vq->avail + 2, idx + 1);
}

static void submit_write(Pair *p)
{
    queue_write(p);
    p->dev->vdev.bus->virtqueue_kick(&p->dev->vdev, p->vq);
}

static void wait_for_status(Pair *p, Side *side)
{
    gint64 end = g_get_monotonic_time() + TIMEOUT_US;
    uint8_t status;

    while ((status = qtest_readb(side->qts, p->status)) == 0xff) {
        g_assert_cmpint(g_get_monotonic_time(), <, end);
        g_usleep(1000);
    }
    g_assert_cmpuint(status, ==, VIRTIO_BLK_S_OK);
}

static bool disk_has_pattern(Pair *p)
{
    uint8_t sector[SECTOR];
    int fd = open(p->disk, O_RDONLY);
    unsigned found = 0;

    g_assert_cmpint(fd, >=, 0);
    g_assert_cmpint(read(fd, sector, SECTOR), ==, SECTOR);
    close(fd);
    for (unsigned i = 0; i < SECTOR; i++) {
        found += sector[i] == PATTERN;
    }
    g_assert(found == 0 || found == SECTOR);
    return found;
}

/* Takeover, handover and output commit */

static void test_takeover(void)
{
    const uint64_t addr = 4 * 1024 * 1024;
    Pair p;

    pair_init(&p);
    qtest_writeq(p.primary.qts, addr, 1);
    protect(&p);
    for (uint64_t n = 2; n < 20; n++) {
        qtest_writeq(p.primary.qts, addr, n);
        qtest_writeq(p.primary.qts, addr + n * 4096, n);
        wait_for_checkpoint(&p);
    }
    quit_side(&p.primary);
    wait_for_state(&p.standby, "primary-lost");
    takeover(&p);
    g_assert_cmpuint(qtest_readq(p.standby.qts, addr), ==, 19);
    for (uint64_t n = 2; n < 20; n++) {
        g_assert_cmpuint(qtest_readq(p.standby.qts, addr + n * 4096), ==, n);
    }
    pair_free(&p);
}

/* A write is held until x-kemari-confirm, even if it is acknowledged. */
static void test_held(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    synchronize(&p);
    submit_write(&p);
    for (int i = 0; i < 3; i++) {
        wait_for_checkpoint(&p);
        g_assert_cmpuint(query_int(&p.primary, "held-requests"), ==, 1);
        g_assert_cmphex(qtest_readb(p.primary.qts, p.status), ==, 0xff);
        g_assert_false(disk_has_pattern(&p));
    }
    send_command(&p, &p.primary, "x-kemari-confirm");
    wait_for_status(&p, &p.primary);
    g_assert_true(disk_has_pattern(&p));
    pair_free(&p);
}

/* A takeover resubmits a request that was in flight. */
static void test_resubmitted(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    synchronize(&p);
    submit_write(&p);
    wait_for_checkpoint(&p);
    quit_side(&p.primary);
    g_assert_false(disk_has_pattern(&p));
    wait_for_state(&p.standby, "primary-lost");
    takeover(&p);
    wait_for_status(&p, &p.standby);
    g_assert_true(disk_has_pattern(&p));
    pair_free(&p);
}

static bool has_write_cache(Side *side)
{
    QDict *answer = qtest_qmp(side->qts, "{ 'execute': 'query-block' }");
    QDict *disk = qobject_to(QDict, qlist_peek(qdict_get_qlist(answer,
                                                               "return")));
    bool has = qdict_get_bool(qdict_get_qdict(qdict_get_qdict(disk, "inserted"),
                                              "cache"), "writeback");

    qobject_unref(answer);
    return has;
}

/* A takeover preserves the guest's choice to disable the write cache. */
static void test_write_cache(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    protect(&p);
    g_assert_true(has_write_cache(&p.standby));
    qpci_io_writeb(p.dev->pdev, p.dev->bar, p.dev->device_cfg_offset +
                   offsetof(struct virtio_blk_config, wce), 0);
    g_assert_false(has_write_cache(&p.primary));
    wait_for_checkpoint(&p);
    quit_side(&p.primary);
    wait_for_state(&p.standby, "primary-lost");
    takeover(&p);
    g_assert_false(has_write_cache(&p.standby));
    pair_free(&p);
}

/* A primary that has lost its standby holds output until it is released. */
static void test_release(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    protect(&p);
    quit_side(&p.standby);
    wait_for_state(&p.primary, "holding");
    submit_write(&p);
    g_assert_cmpuint(query_int(&p.primary, "held-requests"), ==, 1);
    g_assert_false(disk_has_pattern(&p));
    send_command(&p, &p.primary, "x-kemari-release");
    wait_for_status(&p, &p.primary);
    g_assert_true(disk_has_pattern(&p));
    pair_free(&p);
}

/* Held requests do not block the exit, which qtest_quit() waits for. */
static void test_quit_holding(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    protect(&p);
    quit_side(&p.standby);
    wait_for_state(&p.primary, "holding");
    submit_write(&p);
    quit_side(&p.primary);
    g_assert_false(disk_has_pattern(&p));
    pair_free(&p);
}

static void test_handover(void)
{
    const uint64_t addr = 4 * 1024 * 1024;
    Pair p;

    pair_init(&p);
    protect(&p);
    qtest_writeq(p.primary.qts, addr, 4711);
    send_command(&p, &p.primary, "x-kemari-handover");
    wait_for_state(&p.primary, "handed-over");
    qtest_qmp_assert_failure_ref(p.primary.qts, "{ 'execute': 'cont' }");
    /* The primary locks the image until it exits. */
    quit_side(&p.primary);
    takeover(&p);
    g_assert_cmpuint(qtest_readq(p.standby.qts, addr), ==, 4711);
    pair_free(&p);
}

/* A guest that has suspended itself (ACPI S3) */

#define PM_SLOT 1
#define PM_FUNCTION 3
#define PM_BASE 0x40            /* offsets in the PCI configuration space */
#define PM_IO_ENABLE 0x80
#define PM_PORT 0x600
#define PM1_CONTROL 4
#define SLEEP_SUSPENDED (1 << 13 | 1 << 10)

static void suspend(Pair *p)
{
    QPCIBus *bus = qpci_new_pc(p->primary.qts, NULL);
    QPCIDevice *pm = qpci_device_find(bus,
                                      QPCI_DEVFN(PM_SLOT, PM_FUNCTION));

    g_assert_nonnull(pm);
    qpci_config_writel(pm, PM_BASE, PM_PORT | 1);
    qpci_config_writeb(pm, PM_IO_ENABLE, 1);
    qtest_outw(p->primary.qts, PM_PORT + PM1_CONTROL, SLEEP_SUSPENDED);
    qtest_qmp_eventwait(p->primary.qts, "SUSPEND");
    g_free(pm);
    qpci_free_pc(bus);
}

static void assert_status(Side *side, const char *wanted)
{
    QDict *status = qtest_qmp_assert_success_ref(
        side->qts, "{ 'execute': 'query-status' }");

    g_assert_cmpstr(qdict_get_str(status, "status"), ==, wanted);
    qobject_unref(status);
}

static void wake(Side *side)
{
    assert_status(side, "suspended");
    qtest_qmp_assert_success(side->qts, "{ 'execute': 'system_wakeup' }");
    qtest_qmp_eventwait(side->qts, "WAKEUP");
    assert_status(side, "running");
}

/* The guest stays suspended in a takeover, and can be woken afterwards. */
static void test_suspended(void)
{
    Pair p;

    pair_init(&p);
    protect(&p);
    suspend(&p);
    wait_for_checkpoint(&p);
    quit_side(&p.primary);
    wait_for_state(&p.standby, "primary-lost");
    takeover(&p);
    wake(&p.standby);
    pair_free(&p);
}

static void test_suspended_handover(void)
{
    Pair p;

    pair_init(&p);
    protect(&p);
    suspend(&p);
    send_command(&p, &p.primary, "x-kemari-handover");
    wait_for_state(&p.primary, "handed-over");
    quit_side(&p.primary);
    takeover(&p);
    wake(&p.standby);
    pair_free(&p);
}

/* The guest also stays suspended if a handover is canceled. */
static void test_suspended_release(void)
{
    Pair p;

    pair_init(&p);
    protect(&p);
    suspend(&p);
    send_command(&p, &p.primary, "x-kemari-handover");
    wait_for_state(&p.primary, "handed-over");
    quit_side(&p.standby);
    send_command(&p, &p.primary, "x-kemari-release");
    wake(&p.primary);
    pair_free(&p);
}

/* After the takeover of a paused guest, its requests wait for "cont". */
static void test_paused(void)
{
    Pair p;

    pair_init(&p);
    start_driver(&p);
    protect(&p);
    qtest_qmp_assert_success(p.primary.qts, "{ 'execute': 'stop' }");
    queue_write(&p);
    wait_for_checkpoint(&p);
    quit_side(&p.primary);
    wait_for_state(&p.standby, "primary-lost");
    takeover(&p);
    assert_status(&p.standby, "paused");
    /* "stop" drains any request that was started by mistake. */
    qtest_qmp_assert_success(p.standby.qts, "{ 'execute': 'stop' }");
    g_assert_cmphex(qtest_readb(p.standby.qts, p.status), ==, 0xff);
    g_assert_false(disk_has_pattern(&p));
    qtest_qmp_assert_success(p.standby.qts, "{ 'execute': 'cont' }");
    wait_for_status(&p, &p.standby);
    g_assert_true(disk_has_pattern(&p));
    pair_free(&p);
}

static void assert_refused(QDict *error, const char *why)
{
    const char *desc = qdict_get_str(error, "desc");

    if (!strstr(desc, why)) {
        g_error("\"%s\" does not contain \"%s\"", desc, why);
    }
    qobject_unref(error);
}

/* Outdated, misdirected and unsafe commands are refused. */
static void test_commands(void)
{
    Pair p;

    pair_init(&p);
    assert_refused(qtest_qmp_assert_failure_ref(
        p.primary.qts, "{ 'execute': 'x-kemari-release', 'arguments': {"
        " 'instance': %s, 'generation': 1 } }", PRIMARY), "x-kemari-prepare");
    protect(&p);
    assert_refused(qtest_qmp_assert_failure_ref(
        p.standby.qts, "{ 'execute': 'x-kemari-takeover', 'arguments': {"
        " 'instance': %s, 'generation': 1 } }", STANDBY),
        "generation 1 is stale");
    assert_refused(qtest_qmp_assert_failure_ref(
        p.standby.qts, "{ 'execute': 'x-kemari-takeover', 'arguments': {"
        " 'instance': %s, 'generation': 9 } }", PRIMARY), "not " PRIMARY);
    assert_refused(qtest_qmp_assert_failure_ref(
        p.standby.qts, "{ 'execute': 'system_reset' }"),
        "this is the standby");
    assert_refused(qtest_qmp_assert_failure_ref(
        p.primary.qts, "{ 'execute': 'block_resize', 'arguments': {"
        " 'node-name': 'disk0', 'size': 4096 } }"), "the VM is protected");
    wait_for_checkpoint(&p);
    pair_free(&p);
}

/* The ACPI PCI hotplug registers with which a guest ejects a device */
#define EJECT_SLOTS 0xae08
#define EJECT_BUS 0xae10

static bool eject_disk(Side *side)
{
    qtest_outl(side->qts, EJECT_BUS, 0);
    qtest_outl(side->qts, EJECT_SLOTS, 1 << DISK_SLOT);
    /* Read the slot's PCI vendor and device ID.  An empty slot has all ones. */
    qtest_outl(side->qts, 0xcf8, 0x80000000 | DISK_SLOT << 11);
    return qtest_inl(side->qts, 0xcfc) == UINT32_MAX;
}

/* A protected guest cannot eject a device, since the standby would keep it. */
static void test_eject(void)
{
    Pair p;

    pair_init(&p);
    protect(&p);
    g_assert_false(eject_disk(&p.primary));
    send_command(&p, &p.primary, "x-kemari-release");
    g_assert_true(eject_disk(&p.primary));
    pair_free(&p);
}

/* An unsupported device prevents protection, and the error names it. */
static void test_device(void)
{
    QTestState *qts = qtest_init("-machine pc -nodefaults -m 32 "
                                 "-device pci-testdev,id=unsupported");

    assert_refused(qtest_qmp_assert_failure_ref(
        qts, "{ 'execute': 'x-kemari-prepare', 'arguments': {"
        " 'instance': %s, 'peer': %s, 'generation': 1 } }", PRIMARY, STANDBY),
        "unsupported");
    qtest_quit(qts);
}

int main(int argc, char **argv)
{
    g_test_init(&argc, &argv, NULL);

    qtest_add_func("/kemari/takeover", test_takeover);
    qtest_add_func("/kemari/held", test_held);
    qtest_add_func("/kemari/resubmitted", test_resubmitted);
    qtest_add_func("/kemari/write-cache", test_write_cache);
    qtest_add_func("/kemari/release", test_release);
    qtest_add_func("/kemari/quit-holding", test_quit_holding);
    qtest_add_func("/kemari/handover", test_handover);
    qtest_add_func("/kemari/suspended", test_suspended);
    qtest_add_func("/kemari/suspended-handover", test_suspended_handover);
    qtest_add_func("/kemari/suspended-release", test_suspended_release);
    qtest_add_func("/kemari/paused", test_paused);
    qtest_add_func("/kemari/commands", test_commands);
    qtest_add_func("/kemari/eject", test_eject);
    if (qtest_has_device("pci-testdev")) {
        qtest_add_func("/kemari/device", test_device);
    }

    return g_test_run();
}
