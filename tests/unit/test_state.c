/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * R3: a vote is sent only when it is on disk. The simulator has a model of this
 * code, so the daemon's own is tested here, with the real writer and files.
 */
#include <errno.h>
#include <string.h>
#include <pthread.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "daemon/broadcast.h"
#include "daemon/persist.h"
#include "daemon/qemu_process.h"
#include "state/statefile.h"
#include "state/stateformat.h"
#include "loop_help.h"

#define ID "11111111-2222-4333-8444-555555555555"
#define OLD_ID "11111111-2222-4333-8444-000000000000"
#define TIMEOUT_MS 60000

static struct kmr_daemon context;
static struct kmr_vm vm;
static char *directory;
static bool has_own_mounts; /* This needs root. */
static unsigned writes_finished, votes_sent;
static _Atomic mode_t failing_type; /* fsync() fails for this type of file. */
static pthread_barrier_t *_Atomic group; /* If set, each fsync() waits here. */

int __real_fsync(int fd);
int __wrap_fsync(int fd);

int __wrap_fsync(int fd)
{
    struct stat status;

    if (group) {
        pthread_barrier_wait(group);
    }
    if (fstat(fd, &status) == 0 && (status.st_mode & S_IFMT) == failing_type) {
        errno = EIO;
        return -1;
    }
    return __real_fsync(fd);
}

/* These functions stand in for the rest of the daemon. */

void kmr_broadcast_message(struct kmr_daemon *from G_GNUC_UNUSED,
                           struct kmr_msg *msg G_GNUC_UNUSED)
{
    votes_sent++;
}

void kmr_broadcast_event(struct kmr_daemon *of G_GNUC_UNUSED,
                         const char *name G_GNUC_UNUSED,
                         const char *from G_GNUC_UNUSED,
                         const char *to G_GNUC_UNUSED,
                         const char *reason G_GNUC_UNUSED)
{
}

struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *of G_GNUC_UNUSED,
                             const char *name G_GNUC_UNUSED,
                             bool create G_GNUC_UNUSED)
{
    return &vm;
}

int kmr_vm_forget(struct kmr_daemon *of G_GNUC_UNUSED,
                  const char *name G_GNUC_UNUSED)
{
    return 0;
}

void kmr_qemu_on_state_saved(struct kmr_vm *of G_GNUC_UNUSED,
                             uint64_t ticket G_GNUC_UNUSED)
{
}

void kmr_qemu_adopt(struct kmr_vm *of G_GNUC_UNUSED,
                    struct kmr_event *event G_GNUC_UNUSED)
{
    fail();
}

static void on_written(const char *name, uint64_t ticket, int err, void *user)
{
    kmr_persist_on_written(user, name, ticket, err);
    writes_finished++;
}

/* Nothing is saved for a VM until its previous state has been loaded. */
static void load_previous_state(void)
{
    char text[KMR_STATEFILE_MAX] = "";

    kmr_consensus_init(&vm.pair.consensus, vm.pair.node);
    strcpy(vm.pair.consensus.id, OLD_ID);
    kmr_stateformat_begin(text, vm.pair.vm, &vm.pair.consensus);
    kmr_stateformat_end(text);
    assert_null(kmr_persist_restore(&vm, text));
}

static int setup(void **state)
{
    (void)state;
    writes_finished = votes_sent = failing_type = 0;
    vm = (struct kmr_vm){ .daemon = &context, .pair.vm = "vm0" };
    strcpy(vm.pair.node, "node1");
    kmr_persist_attach(&vm);
    load_previous_state();
    strcpy(vm.pair.consensus.id, ID);
    directory = g_dir_make_tmp("kemari-state.XXXXXX", NULL);
    context.state_writer = kmr_statefile_new(directory, on_written, &context);
    context.run_writer = kmr_statefile_new(directory, NULL, NULL);
    return !directory;
}

static int teardown(void **state)
{
    g_autofree char *path = g_steal_pointer(&directory);
    g_autoptr(GDir) files = NULL;
    const char *name;

    (void)state;
    kmr_statefile_free(context.state_writer);
    kmr_statefile_free(context.run_writer);
    kmr_persist_detach(&vm);
    files = g_dir_open(path, 0, NULL);
    while ((name = g_dir_read_name(files))) {
        g_autofree char *file = g_build_filename(path, name, NULL);

        unlink(file);
    }
    return rmdir(path);
}

/* The daemon does this after a step in which the core has voted. */
static void vote(uint32_t round)
{
    static const struct kmr_msg msg;

    vm.pair.consensus.promised =
        (struct kmr_ballot){ .round = round, .id = ID };
    kmr_persist_send_when_saved(&vm, &msg);
    kmr_persist_save(&vm);
}

static bool has_finished(void *count)
{
    return writes_finished == *(unsigned *)count;
}

static void finish_write(void)
{
    unsigned count = writes_finished + 1;

    assert_true(run_until(has_finished, &count, TIMEOUT_MS));
}

static struct kmr_consensus stored(void)
{
    g_autofree char *text = NULL;
    struct kmr_consensus consensus;

    kmr_consensus_init(&consensus, "node1");
    assert_int_equal(kmr_statefile_read(directory, "vm0.state", &text), 0);
    assert_null(kmr_stateformat_read(text, &consensus, "vm0"));
    return consensus;
}

static void vote_is_not_sent_before_it_is_stored(void **state)
{
    (void)state;
    for (unsigned round = 1; round <= 2; round++) {
        vote(round);
        assert_int_equal(votes_sent, round - 1);
        finish_write();
        assert_int_equal(votes_sent, round);
        assert_int_equal(stored().promised.round, round);
    }
}

static void accepted_record_is_stored(void **state)
{
    (void)state;
    vm.pair.consensus.accepted = (struct kmr_ballot){ .round = 2, .id = ID };
    vm.pair.consensus.value = (struct kmr_record){
        .generation = 7,
        .lineage = UINT64_MAX,
        .mode = KMR_MODE_DEGRADED,
        .owner = { .node = "node2", .id = ID },
    };
    vote(3);
    finish_write();
    assert_int_equal(stored().accepted.round, 2);
    assert_int_equal(stored().value.generation, 7);
    assert_int_equal(stored().value.lineage, UINT64_MAX);
    assert_string_equal(stored().value.owner.node, "node2");
}

static void vote_is_dropped_if_a_flush_fails(void **state)
{
    static const mode_t types[] = { S_IFREG, S_IFDIR };

    (void)state;
    for (unsigned i = 0; i < G_N_ELEMENTS(types); i++) {
        failing_type = types[i];
        vote(1);
        finish_write();
        assert_int_equal(votes_sent, 0);
    }
    failing_type = 0;
    vote(1);
    finish_write();
    assert_int_equal(votes_sent, 1);
}

static void voter_is_not_announced_before_it_is_stored(void **state)
{
    (void)state;
    kmr_persist_save(&vm);
    assert_string_equal(kmr_persist_voter_id(&vm), "");
    finish_write();
    assert_string_equal(kmr_persist_voter_id(&vm), ID);
}

/* No flush returns before those of all 30 files have begun. */
static void votes_of_many_vms_are_flushed_together(void **state)
{
    struct kmr_statefile *files = kmr_statefile_new(directory, NULL, NULL);
    pthread_barrier_t barrier;

    (void)state;
    alarm(TIMEOUT_MS / 1000);
    pthread_barrier_init(&barrier, NULL, 30);
    group = &barrier;
    for (unsigned i = 0; i < 30; i++) {
        g_autofree char *name = g_strdup_printf("vm%u.state", i);

        kmr_statefile_write(files, name, "a vote");
    }
    kmr_statefile_free(files);
    group = NULL;
    alarm(0);
}

/* A healthy pair writes nothing, so the next vote would be the takeover's. */
static void vote_is_stored_on_a_full_file_system(void **state)
{
    g_autofree char *filler = g_build_filename(directory, "filler", NULL);
    FILE *file;

    (void)state;
    if (!has_own_mounts ||
        mount("kemari-test", directory, "tmpfs", 0, "size=64k") != 0) {
        skip();
    }
    kmr_statefile_keep_reserves(context.state_writer, ".state");
    vote(1);
    finish_write();
    file = fopen(filler, "we");
    for (unsigned round = 2; round <= 4; round++) {
        while (fputc('x', file) != EOF && fflush(file) == 0) {
        }
        vote(round);
        finish_write();
        assert_int_equal(votes_sent, round);
        assert_int_equal(stored().promised.round, round);
    }
    fclose(file);
    assert_int_equal(umount2(directory, MNT_DETACH), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(vote_is_not_sent_before_it_is_stored),
        TEST(accepted_record_is_stored),
        TEST(votes_of_many_vms_are_flushed_together),
        TEST(vote_is_dropped_if_a_flush_fails),
        TEST(voter_is_not_announced_before_it_is_stored),
        TEST(vote_is_stored_on_a_full_file_system),
    };

    has_own_mounts = unshare(CLONE_NEWNS) == 0 &&
                     mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
