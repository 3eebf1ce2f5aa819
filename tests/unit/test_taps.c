/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests frame forwarding with real TAP devices and bridges, in a network
 * namespace. Without root, the program exits with 77 (skipped). */
#include <errno.h>
#include <fcntl.h>
#include <linux/if_packet.h>
#include <linux/if_tun.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "loop_help.h"

#include "hypervisor/taps.h"

#define VNET_LEN 12 /* as QEMU sets it */
#define GUEST "\x52\x54\x00\x00\x00\x01"
#define OTHER "\x52\x54\x00\x00\x00\x02"
#define BROADCAST "\xff\xff\xff\xff\xff\xff"
#define CLIENT "\x02\x00\x00\x00\x00\x09"
#define FRAME_LEN 60

static char old_tap[] = "old0", new_tap[] = "new0";
static uint8_t batch[KMR_TAPS_BATCH_MAX];
static size_t batch_len;
static unsigned batches;

static void run_command(const char *command)
{
    assert_int_equal(system(command), 0);
}

/* Returns true once the kernel has removed the device. */
static bool is_gone(void *arg)
{
    return if_nametoindex(arg) == 0;
}

/* Creates a TAP device as libvirt does: its MAC address differs from the
 * guest's only in the first byte. */
static int make_tap(const char *name)
{
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    struct ifreq request;
    char command[96];

    assert_true(fd >= 0);
    memset(&request, 0, sizeof(request));
    request.ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR;
    strcpy(request.ifr_name, name);
    assert_int_equal(ioctl(fd, TUNSETIFF, &request), 0);
    snprintf(command, sizeof(command),
             "ip link set %s address fe:54:00:00:00:01 up", name);
    run_command(command);
    return fd;
}

static void transmit(const char *interface, const char *to, const char *from,
                     char tag)
{
    struct sockaddr_ll address = { .sll_family = AF_PACKET, .sll_halen = 6 };
    uint8_t frame[FRAME_LEN] = { 0 };
    static int fd = -1;

    if (fd < 0) {
        fd = socket(AF_PACKET, SOCK_RAW, 0);
    }
    memcpy(frame, to, 6);
    memcpy(frame + 6, from, 6);
    frame[12] = 0x88;
    frame[13] = 0xb5; /* IEEE's local experimental EtherType */
    frame[14] = (uint8_t)tag;
    address.sll_ifindex = (int)if_nametoindex(interface);
    assert_int_equal(sendto(fd, frame, sizeof(frame), 0,
                            (struct sockaddr *)&address, sizeof(address)),
                     FRAME_LEN);
}

/* Returns the tag of the next frame in a TAP device, or 0 if there is none. */
static char receive(int fd)
{
    uint8_t buf[VNET_LEN + FRAME_LEN + 1];
    ssize_t len = read(fd, buf, sizeof(buf));

    if (len < 0) {
        assert_int_equal(errno, EAGAIN);
        return 0;
    }
    assert_int_equal(len, sizeof(struct virtio_net_hdr) + FRAME_LEN);
    return (char)buf[sizeof(struct virtio_net_hdr) + 14];
}

static void on_batch(const uint8_t *data, size_t len, void *user)
{
    (void)user;
    assert_true(len <= sizeof(batch));
    memcpy(batch, data, len);
    batch_len = len;
    batches++;
}

static bool has_batches(void *arg)
{
    return batches == *(unsigned *)arg;
}

/* Counts down loop iterations. A descriptor that was left in libqb's epoll set
 * would make each iteration sleep for 100 ms. */
static bool count_down(void *arg)
{
    unsigned *rounds = arg;

    return --*rounds == 0;
}

/*
 * Starts a process that holds a TAP device without reading it, like a hung
 * QEMU. negotiate() on `*ret_control` makes it change the header's size, as
 * QEMU does after virtio feature negotiation.
 */
static pid_t start_hung_qemu(const char *name, int *ret_control)
{
    int control[2], len = VNET_LEN;
    char byte = 'r';
    pid_t pid;

    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, control), 0);
    pid = fork();
    if (pid == 0) {
        int fd = make_tap(name);

        prctl(PR_SET_PDEATHSIG, SIGKILL); /* A failed test does not clean up. */
        close(control[0]);
        while (write(control[1], &byte, 1) == 1 &&
               read(control[1], &byte, 1) == 1) {
            assert_int_equal(ioctl(fd, TUNSETVNETHDRSZ, &len), 0);
        }
        pause();
    }
    close(control[1]);
    assert_int_equal(read(control[0], &byte, 1), 1);
    *ret_control = control[0];
    return pid;
}

static void negotiate(int control)
{
    char byte = 'n';

    assert_int_equal(write(control, &byte, 1), 1);
    assert_int_equal(read(control, &byte, 1), 1);
    close(control);
}

static struct kmr_taps *open_taps(pid_t pid)
{
    struct kmr_taps *taps;
    struct kmr_proc proc;

    assert_int_equal(kmr_proc_read(pid, &proc), 0);
    assert_int_equal(kmr_taps_open(&proc, &taps), 0);
    return taps;
}

static void kill_process(pid_t pid)
{
    assert_int_equal(kill(pid, SIGKILL), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
}

/* Returns the tag of the only frame in the batch. */
static char batch_tag(void)
{
    assert_int_equal(batch_len, 7 + 10 + FRAME_LEN);
    return (char)batch[7 + 10 + 14];
}

static void test_forwarding(void **state)
{
    int old_control, new_control;
    pid_t old_pid = start_hung_qemu("old0", &old_control);
    pid_t new_pid = start_hung_qemu("new0", &new_control);
    struct kmr_taps *old = open_taps(old_pid);
    struct kmr_taps *taps = open_taps(new_pid);
    unsigned wanted = 1;

    (void)state;
    batches = 0;
    negotiate(old_control);
    negotiate(new_control);
    transmit("old0", GUEST, CLIENT, 'a');
    transmit("old0", BROADCAST, CLIENT, 'b');
    transmit("old0", OTHER, CLIENT, 'c');
    /* The device outlives its QEMU, and later frames are forwarded, too. */
    kill_process(old_pid);
    kmr_taps_start_forwarding(old, on_batch, NULL);
    assert_true(run_until(has_batches, &wanted, 5000));
    assert_int_equal(batch_tag(), 'a');
    transmit("old0", GUEST, CLIENT, 'd');
    wanted++;
    assert_true(run_until(has_batches, &wanted, 5000));
    assert_int_equal(batch_tag(), 'd');
    kmr_taps_stop_forwarding(old);
    transmit("old0", GUEST, CLIENT, 'e');
    run_for(20);
    assert_int_equal(batches, wanted);

    /* Frames for an unknown NIC and malformed batches are dropped. */
    batch[0] ^= 1;
    assert_int_equal(kmr_taps_inject(taps, batch, batch_len), 0);
    batch[0] ^= 1;
    for (size_t len = 0; len < batch_len; len++) {
        assert_int_equal(kmr_taps_inject(taps, batch, len), 0);
    }
    batch[6]--; /* the length */
    assert_int_equal(kmr_taps_inject(taps, batch, batch_len), 1);
    batch[6]++;
    assert_int_equal(kmr_taps_inject(taps, batch, batch_len), 1);
    batch[5] = batch[6] = 0;
    assert_int_equal(kmr_taps_inject(taps, batch, batch_len), 0);
    /* The new QEMU's device has received the shortened and the whole frame. */
    batch_len = 0;
    kmr_taps_start_forwarding(taps, on_batch, NULL);
    wanted++;
    assert_true(run_until(has_batches, &wanted, 5000));
    assert_int_equal(batch_len, 2 * (7 + 10 + FRAME_LEN) - 1);
    assert_int_equal(batch[7 + 10 + 14], 'd');

    assert_true(kmr_taps_have_fixed_name(old));
    kmr_taps_close(old);
    assert_true(run_until(is_gone, old_tap, 5000));
    kmr_taps_close(taps);
    kill_process(new_pid);
    assert_true(run_until(is_gone, new_tap, 5000));
}

/* Under load, forwarding stops at the limit. */
static void test_limit(void **state)
{
    int control;
    pid_t pid = start_hung_qemu("old0", &control);
    struct kmr_taps *taps = open_taps(pid);
    unsigned rounds = 40;

    (void)state;
    batches = 0;
    negotiate(control);
    kmr_taps_start_forwarding(taps, on_batch, NULL);
    for (unsigned i = 0; i < 2 * KMR_TAPS_BYTES_MAX / FRAME_LEN; i += 100) {
        for (unsigned j = 0; j < 100; j++) {
            transmit("old0", GUEST, CLIENT, 'a');
        }
        run_for(2);
    }
    assert_in_range(batches, KMR_TAPS_BYTES_MAX / KMR_TAPS_BATCH_MAX,
                    KMR_TAPS_BYTES_MAX / FRAME_LEN);
    /* Unread frames must not slow the event loop. */
    transmit("old0", GUEST, CLIENT, 'a');
    assert_true(run_until(count_down, &rounds, 2000));
    /* Restarting the forwarding resets the limit. */
    kmr_taps_stop_forwarding(taps);
    batches = 0;
    kmr_taps_start_forwarding(taps, on_batch, NULL);
    run_for(20);
    assert_true(batches > 0);
    kmr_taps_close(taps);
    kill_process(pid);
    assert_true(run_until(is_gone, old_tap, 5000));
}

/* The bridge has learned that the guest is behind the other port. */
static void test_prepare_takeover(void **state)
{
    int fd = make_tap("new0");
    struct kmr_taps *taps = open_taps(getpid());
    char tag = 0;

    (void)state;
    run_command(
        "ip link add br0 type bridge forward_delay 0 mcast_snooping 0 && "
        "ip link set br0 up && ip link add v0 type veth peer name v1 && "
        "ip link set v0 master br0 up && ip link set v1 up && "
        "ip link set new0 master br0");
    transmit("v1", BROADCAST, GUEST, 'a');
    transmit("v1", GUEST, CLIENT, 'b');
    kmr_taps_prepare_takeover(taps);
    assert_int_equal(receive(fd), 0);
    for (unsigned i = 0; tag == 0 && i < 5000; i++) {
        transmit("v1", GUEST, CLIENT, 'c');
        run_for(1);
        tag = receive(fd);
    }
    assert_int_equal(tag, 'c');
    kmr_taps_close(taps);
    close(fd);
}

static bool is_on_bridge(void *taps)
{
    kmr_taps_reattach(taps);
    return access("/sys/class/net/new0/master/bridge", F_OK) == 0;
}

static bool has_one_thread(void *unused)
{
    struct stat tasks;

    (void)unused;
    return stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink == 3;
}

/* The bridge is deleted and recreated, as by `systemctl restart networking`. */
static void test_new_bridge(void **state)
{
    int fd = make_tap("new0");
    struct kmr_taps *taps = open_taps(getpid());

    (void)state;
    kmr_taps_reattach(taps); /* The device has no bridge yet. */
    run_command("ip link add br1 type bridge && ip link set new0 master br1");
    assert_true(is_on_bridge(taps));
    run_command("ip link del br1");
    assert_false(is_on_bridge(taps));
    run_command("ip link add br1 type bridge");
    assert_true(run_until(is_on_bridge, taps, 5000));
    /* Each check has started a thread. A late one would reattach the device. */
    assert_true(run_until(has_one_thread, NULL, 5000));
    /* The last check may have run just before a thread attached the device. */
    assert_true(is_on_bridge(taps));
    /* The administrator detaches the device on purpose. */
    run_command("ip link set new0 nomaster");
    assert_false(is_on_bridge(taps));
    run_for(50);
    assert_false(is_on_bridge(taps));
    kmr_taps_close(taps);
    close(fd);
    assert_true(run_until(is_gone, new_tap, 5000));
}

static void test_without_devices(void **state)
{
    struct kmr_taps *taps;
    struct kmr_proc proc;

    (void)state;
    assert_int_equal(kmr_proc_read(getpid(), &proc), 0);
    assert_int_equal(kmr_taps_open(&proc, &taps), 0);
    kmr_taps_prepare_takeover(taps);
    kmr_taps_start_forwarding(taps, on_batch, NULL);
    kmr_taps_close(taps);
    proc.start++;
    assert_int_equal(kmr_taps_open(&proc, &taps), -ESRCH);
    kmr_taps_close(NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_without_devices),
        cmocka_unit_test(test_new_bridge),
        cmocka_unit_test(test_forwarding),
        cmocka_unit_test(test_limit),
        cmocka_unit_test(test_prepare_takeover),
    };

    if (geteuid() != 0) {
        puts("not root");
        return 77;
    }
    if (unshare(CLONE_NEWNET | CLONE_NEWNS) < 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("sysfs", "/sys", "sysfs", 0, NULL) < 0 ||
        access("/dev/net/tun", R_OK | W_OK) < 0) {
        puts("no namespaces, or no taps");
        return 77;
    }
    run_command("sysctl -qw net.ipv6.conf.all.disable_ipv6=1 "
                "net.ipv6.conf.default.disable_ipv6=1");
    return cmocka_run_group_tests(tests, NULL, NULL);
}
