/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests the libvirt adapter and the QMP client against a real libvirtd and
 * QEMU. test_virt.sh runs this program; argv[1] or KEMARI_QEMU is the emulator.
 */
#include "loop_help.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "kemarictl/check/emulator.h"
#include "common/child.h"
#include "hypervisor/domxml.h"
#include "hypervisor/qmp_client.h"
#include "common/proc.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_event.h"
#include "hypervisor/virt.h"

#define INSTANCE "11111111-2222-4333-8444-555555555555"
/* libvirt and QEMU each escape some of these characters. */
#define NAME "-t, '&#252;' &lt;&amp;&gt; \"0\" "
#define VM "t_0.62f41cc1"

static const char *emulator;
static struct kmr_virt_worker *worker;

static bool is_up;
static unsigned changes;
static unsigned lifecycle_events;
static struct kmr_qmp_client *monitor;
static unsigned qmp_connections;
static char engine_text[1024];
static unsigned powered_off;

static void on_connected(bool up, const char *reason, void *user)
{
    (void)user;
    is_up = up;
    changes++;
    print_message("connected %d %s\n", up, reason);
}

static void on_domain(const char *name, void *user)
{
    (void)user;
    assert_string_equal(name, VM);
    lifecycle_events++;
}

static void on_monitor(void *user)
{
    (void)user;
    qmp_connections++;
}

static void on_event(const char *name, const char *data, void *user)
{
    (void)user;
    print_message("event %s %s\n", name, data);
    if (strcmp(name, "SHUTDOWN") == 0) {
        powered_off += kmr_qmp_event_is_guest_shutdown(data);
    } else if (strcmp(name, "KEMARI_STATE") == 0) {
        snprintf(engine_text, sizeof(engine_text), "%s", data);
    }
}

struct answer {
    unsigned count;
    int err;
    bool maybe;
    char error[512];
    char text[65536];
};

static void on_reply(const struct kmr_virt_reply *reply, void *user)
{
    struct answer *a = user;

    a->count++;
    a->err = reply->err;
    a->maybe = reply->maybe;
    snprintf(a->error, sizeof(a->error), "%s", reply->error);
    snprintf(a->text, sizeof(a->text), "%s", reply->text);
    print_message("libvirt: %d %s\n", reply->err, reply->error);
}

static bool is_answered(void *arg)
{
    return ((struct answer *)arg)->count > 0;
}

static bool is_true(void *arg)
{
    return *(bool *)arg;
}

static bool is_false(void *arg)
{
    return !*(bool *)arg;
}

static bool is_nonzero(void *arg)
{
    return *(unsigned *)arg > 0;
}

static struct answer answer;

/* Submits a request to libvirt, waits for the reply, and returns its `err`. */
static int submit(struct kmr_virt_request spec)
{
    if (spec.timeout_ms == 0) {
        spec.timeout_ms = 20000;
    }
    memset(&answer, 0, sizeof(answer));
    assert_int_equal(kmr_virt_submit(worker, &spec, on_reply, &answer), 0);
    assert_true(run_until(is_answered, &answer, spec.timeout_ms + 2000));
    assert_int_equal(answer.count, 1);
    return answer.err;
}

#define SUBMIT(...) submit((struct kmr_virt_request){ __VA_ARGS__ })

static void on_qmp_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct answer *a = user;

    a->count++;
    a->err = reply->err;
    a->maybe = reply->maybe;
    snprintf(a->error, sizeof(a->error), "%s", reply->error);
    snprintf(a->text, sizeof(a->text), "%s", reply->text);
}

/* Sends a QMP command, waits for the reply, and returns its `err`. */
static int execute_qmp(const char *command, uint32_t timeout_ms)
{
    memset(&answer, 0, sizeof(answer));
    assert_int_equal(kmr_qmp_client_send(monitor, command, timeout_ms,
                                         on_qmp_reply, &answer),
                     0);
    assert_true(run_until(is_answered, &answer, timeout_ms + 2000));
    assert_int_equal(answer.count, 1);
    return answer.err;
}

static void open_monitor(void)
{
    static const struct kmr_qmp_client_ops ops = { on_monitor, on_event };

    kmr_qmp_client_free(monitor);
    qmp_connections = 0;
    monitor = kmr_qmp_client_new(INSTANCE, 0, &ops, NULL);
}

static char *domain_xml(enum kmr_domxml_role role)
{
    static const char text[] =
        "<domain type='qemu'"
        " xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>"
        "<name>" NAME "</name><memory unit='MiB'>64</memory>"
        "<os><type arch='x86_64' machine='pc'>hvm</type></os>"
        "<features><acpi/></features><devices>"
        "<disk type='file'><source file='%s/disk.raw'/>"
        "<driver name='qemu' type='raw'/><target dev='vda' bus='virtio'/>"
        "</disk><serial type='file'><source path='%s/serial.log'/></serial>"
        "<memballoon model='none'/></devices><qemu:commandline>"
        "<qemu:arg value='-L'/><qemu:arg value='/usr/share/seabios'/>"
        "<qemu:arg value='-L'/><qemu:arg value='/usr/share/qemu'/>"
        "<qemu:arg value='-L'/><qemu:arg value='/usr/lib/ipxe/qemu'/>"
        "</qemu:commandline></domain>";
    struct kmr_domxml_pair pair = {
        .role = role,
        .instance = INSTANCE,
        .generation = 7,
    };
    const char *disks = getenv("TEST_DISKS");
    char buf[4096], *ret = NULL;
    struct kmr_domxml *dom;

    snprintf(buf, sizeof(buf), text, disks, disks);
    assert_int_equal(kmr_domxml_read_text(buf, strlen(buf), "test", &dom, NULL),
                     0);
    assert_int_equal(kmr_domxml_derive(dom, emulator, &pair, &ret), 0);
    kmr_domxml_free(dom);
    return ret;
}

static void start(enum kmr_domxml_role role)
{
    char *xml = domain_xml(role);

    lifecycle_events = 0;
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_CREATE, .text = xml), 0);
    free(xml);
    open_monitor();
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 5000), 0);
    if (role == KMR_DOMXML_PRIMARY) {
        assert_non_null(strstr(answer.text, "\"prelaunch\""));
        assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_RESUME), 0);
    } else {
        assert_non_null(strstr(answer.text, "\"inmigrate\""));
    }
    assert_true(run_until(is_nonzero, &lifecycle_events, 2000));
}

static bool died;
static uint64_t died_ms;

static void on_death(const struct kmr_proc *proc, void *user)
{
    assert_int_equal(proc->pid, ((struct kmr_proc *)user)->pid);
    died = true;
    died_ms = kmr_now_ms();
}

/* Kills QEMU and waits until libvirt has noticed: for the lifecycle event if
 * `expect_event`, or else by polling. */
static void kill_domain(bool expect_event)
{
    struct kmr_proc_watch *watch;
    struct kmr_proc proc;
    uint64_t t0;

    died = false;
    assert_int_equal(kmr_proc_of_domain(NULL, VM, INSTANCE, &proc), 0);
    assert_int_equal(kmr_proc_watch_start(&proc, on_death, &proc, &watch), 0);
    lifecycle_events = 0;
    t0 = kmr_now_ms();
    assert_int_equal(kmr_proc_kill(&proc), 0);
    assert_true(run_until(is_true, &died, 5000));
    print_message("death seen after %u ms\n", (unsigned)(died_ms - t0));
    assert_int_equal(kmr_proc_alive(&proc), 0);
    for (int i = 0;
         !expect_event && i < 50 && SUBMIT(.op = KMR_VIRT_OP_GET_XML) == 0;
         i++) {
        run_for(100);
    }
    assert_true(!expect_event ||
                run_until(is_nonzero, &lifecycle_events, 5000));
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), -ENOENT);
}

static void test_lifecycle(void **state)
{
    struct kmr_domxml *dom;
    char *xml;

    (void)state;
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), -ENOENT);
    start(KMR_DOMXML_PRIMARY);
    xml = domain_xml(KMR_DOMXML_PRIMARY);
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_CREATE, .text = xml), -EEXIST);
    free(xml);
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 5000), 0);
    assert_non_null(strstr(answer.text, "\"running\""));
    assert_int_equal(execute_qmp("{\"execute\":\"no-such\"}", 5000),
                     -EREMOTEIO);
    assert_non_null(strstr(answer.error, "CommandNotFound"));

    /* The live XML can be parsed, and has kept Kemari's metadata. */
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), 0);
    assert_int_equal(kmr_domxml_read_text(answer.text, strlen(answer.text),
                                          "live", &dom, NULL),
                     0);
    assert_non_null(strstr(answer.text, "generation=\"7\""));
    assert_non_null(strstr(answer.text, "role=\"primary\""));
    kmr_domxml_free(dom);
    kill_domain(true);
}

static void test_standby(void **state)
{
    struct kmr_proc proc, bad;

    (void)state;
    start(KMR_DOMXML_STANDBY);
    assert_int_equal(kmr_proc_of_domain(NULL, VM, NULL, &proc), 0);
    assert_int_equal(kmr_proc_of_domain(NULL, VM,
                                        "00000000-0000-0000-0000-000000000000",
                                        &bad),
                     -ESRCH);
    assert_int_equal(kmr_proc_of_domain(NULL, "t1", NULL, &bad), -ENOENT);
    bad = proc;
    bad.start++;
    assert_int_equal(kmr_proc_kill(&bad), -ESRCH);
    assert_int_equal(kmr_proc_alive(&proc), 1);
    kill_domain(true);
}

/* Commands fail if QEMU is stopped, or exits before it replies. */
static void test_monitor(void **state)
{
    struct kmr_proc proc;
    struct answer pending = { 0 };

    (void)state;
    start(KMR_DOMXML_PRIMARY);
    assert_int_equal(qmp_connections, 1);
    /* The socket accepts a new client once the first has left. */
    open_monitor();
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 5000), 0);
    assert_int_equal(kmr_proc_of_domain(NULL, VM, INSTANCE, &proc), 0);
    assert_int_equal(kill(proc.pid, SIGSTOP), 0);
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 300),
                     -ETIMEDOUT);
    assert_true(answer.maybe);
    assert_int_equal(kmr_qmp_client_send(monitor,
                                         "{\"execute\":\"query-status\"}",
                                         20000, on_qmp_reply, &pending),
                     0);
    kill_domain(true);
    assert_true(run_until(is_answered, &pending, 1000));
    assert_int_equal(pending.err, -ENOTCONN);
    assert_true(pending.maybe);
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 300),
                     -ETIMEDOUT);
    assert_false(answer.maybe); /* The command was never sent. */
}

/* Writes a boot sector that powers the machine off through ACPI (PIIX4's PM1a
 * control register), or an empty sector. */
static void set_boot_sector(bool bootable)
{
    static const unsigned char code[] = {
        0xba, 0x04, 0x06, /* mov dx, 0x604 */
        0xb8, 0x00, 0x20, /* mov ax, 0x2000: SLP_EN, S5 */
        0xef,             /* out dx, ax */
        0xf4, 0xeb, 0xfd, /* hlt; jmp back */
    };
    unsigned char sector[512] = { 0 };
    char path[256];
    FILE *f;

    if (bootable) {
        memcpy(sector, code, sizeof(code));
        sector[510] = 0x55;
        sector[511] = 0xaa;
    }
    snprintf(path, sizeof(path), "%s/disk.raw", getenv("TEST_DISKS"));
    f = fopen(path, "r+");
    assert_non_null(f);
    assert_int_equal(fwrite(sector, sizeof(sector), 1, f), 1);
    fclose(f);
}

/* A guest's power-off is reported even if QEMU has already exited. */
static void test_poweroff(void **state)
{
    struct kmr_proc_watch *watch;
    struct kmr_proc proc;

    (void)state;
    set_boot_sector(true);
    died = false;
    start(KMR_DOMXML_PRIMARY);
    assert_int_equal(kmr_proc_of_domain(NULL, VM, NULL, &proc), 0);
    assert_int_equal(kmr_proc_watch_start(&proc, on_death, &proc, &watch), 0);
    assert_true(run_until(is_true, &died, 30000));
    kmr_qmp_client_drain(monitor);
    run_for(0);
    assert_int_equal(powered_off, 1);
    set_boot_sector(false);
    assert_true(run_until(is_nonzero, &lifecycle_events, 5000));
    run_for(500);
}

/* A patched emulator sends engine events. A stock one must be recognized. */
static void test_engine_event(void **state)
{
    static const struct kmr_qmp_settings settings = {
        .timeout_ms = 1000,
        .overload = "throttle",
        .staging_mib = 64,
    };
    struct kmr_qmp_status st;
    char cmd[KMR_QMP_COMMAND_MAX];

    (void)state;
    const struct kmr_emulator *probed = kmr_emulator_probe(emulator);

    print_message("emulator: %d %s\n", probed->kind, probed->detail);
    start(KMR_DOMXML_PRIMARY);
    strcpy(cmd, KMR_QMP("query-kemari"));
    if (probed->kind == KMR_EMULATOR_UNPATCHED) {
        assert_int_equal(execute_qmp(cmd, 5000), -EREMOTEIO);
    } else {
        assert_int_equal(probed->kind, KMR_EMULATOR_PATCHED);
        assert_int_equal(execute_qmp(cmd, 5000), 0);
        assert_int_equal(kmr_qmp_parse_query(answer.text, &st), 0);
        assert_int_equal(st.role, KMR_ENGINE_ROLE_NONE);
        kmr_qmp_prepare(INSTANCE, "66666666-2222-4333-8444-555555555555", 8,
                        &settings, cmd, sizeof(cmd));
        assert_int_equal(execute_qmp(cmd, 5000), 0);
        run_for(100);
        assert_int_equal(kmr_qmp_parse_event(engine_text, &st), 0);
        assert_int_equal(st.state, KMR_ENGINE_PREPARING);
        assert_int_equal(st.generation, 8);
    }
    kill_domain(true);
}

/* A start that has timed out must not happen later: its caller may have
 * reported the VM as stopped. */
static void test_timed_out_start(void **state)
{
    pid_t libvirtd = (pid_t)atoi(getenv("LIBVIRTD_PID"));
    char *xml = domain_xml(KMR_DOMXML_PRIMARY);

    (void)state;
    kmr_virt_worker_free(worker);
    worker = kmr_virt_worker_new(VM);
    assert_int_equal(kill(libvirtd, SIGSTOP), 0);
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_CREATE, .text = xml,
                            .timeout_ms = 300),
                     -ETIMEDOUT);
    free(xml);
    assert_int_equal(kill(libvirtd, SIGCONT), 0);
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), -ENOENT);
}

/* While libvirtd hangs, the loop continues and requests time out. */
static void test_hang(void **state)
{
    pid_t libvirtd = (pid_t)atoi(getenv("LIBVIRTD_PID"));
    uint64_t t0;

    (void)state;
    start(KMR_DOMXML_PRIMARY);
    assert_int_equal(kill(libvirtd, SIGSTOP), 0);
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 5000), 0);
    t0 = kmr_now_ms();
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML, .timeout_ms = 300),
                     -ETIMEDOUT);
    assert_true(answer.maybe);
    assert_in_range(kmr_now_ms() - t0, 290, 600);
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML, .timeout_ms = 300),
                     -ETIMEDOUT);
    assert_false(answer.maybe);
    /* Freeing a worker with a hung thread neither waits nor calls back. */
    t0 = kmr_now_ms();
    struct kmr_virt_request spec = { .op = KMR_VIRT_OP_GET_XML,
                                     .timeout_ms = 200 };
    struct answer none = { 0 };
    assert_int_equal(kmr_virt_submit(worker, &spec, on_reply, &none), 0);
    kmr_virt_worker_free(worker);
    assert_in_range(kmr_now_ms() - t0, 0, 50);
    worker = kmr_virt_worker_new(VM);
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML, .timeout_ms = 300),
                     -ETIMEDOUT);
    assert_int_equal(none.count, 0);
    /* The keep-alive detects the hang. */
    assert_true(run_until(is_false, &is_up, 12000));
    print_message("hang noticed after %u ms\n", (unsigned)(kmr_now_ms() - t0));
    assert_int_equal(kill(libvirtd, SIGCONT), 0);
    assert_true(run_until(is_true, &is_up, 12000));
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), 0);
}

static void child_gone(const struct kmr_child_result *res, void *user)
{
    (void)res;
    (void)user;
}

/* libvirtd restarts, and the previous test's domain keeps running. */
static void test_restart(void **state)
{
    pid_t libvirtd = (pid_t)atoi(getenv("LIBVIRTD_PID"));
    const char *const argv[] = { "start-libvirtd", NULL };
    struct kmr_child_spec spec = { .argv = argv, .timeout_ms = 60000 };
    struct kmr_proc proc;
    struct kmr_child *child;

    (void)state;
    assert_int_equal(kmr_proc_of_domain(NULL, VM, NULL, &proc), 0);
    assert_int_equal(kill(libvirtd, SIGKILL), 0);
    assert_true(run_until(is_false, &is_up, 3000));
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), -ENOTCONN);
    assert_int_equal(kmr_proc_alive(&proc), 1);
    assert_int_equal(execute_qmp("{\"execute\":\"query-status\"}", 5000), 0);
    assert_int_equal(kmr_child_start(&spec, child_gone, NULL, &child), 0);
    assert_true(run_until(is_true, &is_up, 15000));
    assert_int_equal(SUBMIT(.op = KMR_VIRT_OP_GET_XML), 0);
    kill_domain(false); /* A freshly started libvirtd may send no event. */
    kmr_child_cancel(child);
}

static void test_queue_full(void **state)
{
    struct kmr_virt_request spec = { .op = KMR_VIRT_OP_GET_XML,
                                     .timeout_ms = 5000 };
    static struct answer a[64];
    unsigned accepted = 0, answered = 0;
    int err = 0;

    (void)state;
    while (accepted < 64 && err == 0) {
        err = kmr_virt_submit(worker, &spec, on_reply, &a[accepted]);
        accepted += err == 0;
    }
    assert_int_equal(err, -ENOBUFS);
    /* One request is running, and the others are queued. */
    assert_int_equal(accepted, KMR_VIRT_QUEUE_MAX + 1);
    run_for(2000);
    for (unsigned i = 0; i < accepted; i++) {
        answered += a[i].count;
    }
    assert_int_equal(answered, accepted);
}

static int setup(void **state)
{
    struct kmr_virt_ops ops = { on_connected, on_domain };

    (void)state;
    mkdir("/run/kemari", 0755);
    assert_int_equal(kmr_qmp_client_make_dir(), 0);
    assert_int_equal(kmr_virt_start("", &ops, NULL), 0);
    worker = kmr_virt_worker_new(VM);
    assert_true(run_until(is_true, &is_up, 15000));
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    kmr_qmp_client_free(monitor);
    kmr_virt_worker_free(worker);
    run_for(500);
    return 0;
}

int main(int argc, char **argv)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_lifecycle),
        cmocka_unit_test(test_standby),
        cmocka_unit_test(test_monitor),
        cmocka_unit_test(test_poweroff),
        cmocka_unit_test(test_engine_event),
        cmocka_unit_test(test_queue_full),
        cmocka_unit_test(test_timed_out_start),
        cmocka_unit_test(test_hang),
        cmocka_unit_test(test_restart),
    };

    emulator = argc > 1 ? argv[1] : getenv("KEMARI_QEMU");
    if (!emulator || !getenv("LIBVIRTD_PID") || !getenv("TEST_DISKS")) {
        fprintf(stderr, "run this program through test_virt.sh\n");
        return 2;
    }
    return cmocka_run_group_tests(tests, setup, teardown);
}
