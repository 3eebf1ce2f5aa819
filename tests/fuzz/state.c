/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This target fuzzes the state file that kemarid reads at startup. An accepted
 * file is saved and read again, and its text must not change from then on.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/persist.h"
#include "daemon/qemu_process.h"
#include "state/statefile.h"
#include "state/stateformat.h"

size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size,
                               unsigned seed);
int LLVMFuzzerInitialize(int *argc, char ***argv);

static struct kmr_daemon context;
static struct kmr_vm vm;
static char saved[KMR_STATEFILE_MAX]; /* the last text of vm0.state */
static char first[KMR_STATEFILE_MAX];
static uint64_t accepted, refused;

static void check(bool right, const char *what)
{
    if (!right) {
        fprintf(stderr, "wrong: %s\n%s---\n%s", what, first, saved);
        abort();
    }
}

/* ---- stubs for the functions that daemon/persist.c calls ---- */

/* The build script redirects the file I/O of persist.c to these two. */
int fuzz_statefile_read(const char *directory, const char *name,
                        char **ret_text)
{
    (void)directory;
    (void)name;
    (void)ret_text;
    return -ENOENT;
}

uint64_t fuzz_statefile_write(struct kmr_statefile *files, const char *name,
                              const char *text)
{
    (void)files;
    check(!text || strlen(text) <= KMR_STATEFILE_MAX, "too long to be read");
    if (strcmp(name, "vm0.state") == 0) {
        kmr_text_set(saved, sizeof(saved), text);
    }
    return 1;
}

void kmr_broadcast_message(struct kmr_daemon *to, struct kmr_msg *msg)
{
    (void)to;
    (void)msg;
    abort();
}

void kmr_broadcast_event(struct kmr_daemon *daemon, const char *name,
                         const char *from, const char *to, const char *reason)
{
    (void)daemon;
    (void)name;
    (void)from;
    (void)to;
    (void)reason;
    abort();
}

struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *of, const char *name,
                             bool create)
{
    (void)of;
    (void)name;
    (void)create;
    return &vm;
}

int kmr_vm_forget(struct kmr_daemon *of, const char *name)
{
    (void)of;
    (void)name;
    abort();
}

void kmr_vm_step(struct kmr_vm *of, struct kmr_event *event)
{
    check(kmr_text_is_uuid(event->adopt.id), "an instance without an id");
    of->pair.phase = KMR_PHASE_DEGRADED;
    kmr_text_set(of->pair.instance, sizeof(of->pair.instance), event->adopt.id);
}

void kmr_qemu_on_state_saved(struct kmr_vm *of, uint64_t ticket)
{
    (void)of;
    (void)ticket;
}

void kmr_qemu_adopt(struct kmr_vm *of, struct kmr_event *event)
{
    kmr_vm_step(of, event);
}

void kmr_qmp_client_path(const char *instance, char *ret_path, size_t size)
{
    check(kmr_text_is_uuid(instance), "an instance without an id");
    memset(ret_path, 0, size);
}

int kmr_proc_of_domain(const char *directory, const char *domain,
                       const char *word, struct kmr_proc *ret_proc)
{
    (void)directory;
    (void)domain;
    (void)word;
    (void)ret_proc;
    return -ENOENT;
}

int kmr_proc_alive(const struct kmr_proc *proc)
{
    return proc->start % 2 == 0;
}

/* ---- the target ---- */

static void reset_vm(void)
{
    if (vm.persist) {
        kmr_persist_detach(&vm);
    }
    memset(&vm, 0, sizeof(vm));
    saved[0] = '\0';
    vm.daemon = &context;
    strcpy(vm.pair.vm, "vm0");
    strcpy(vm.pair.node, "node1");
    kmr_persist_attach(&vm);
}

static bool load(const char *text)
{
    char boot[32] = "";

    reset_vm();
    /* The QEMU in the file is adopted only if the boot IDs match. */
    kmr_statefile_get(text, "boot", boot, sizeof(boot));
    context.boot = vm.pair.boot = strtoull(boot, NULL, 16);
    return kmr_persist_restore(&vm, text) == NULL;
}

static uint64_t parse_number(const char *text, const char *key)
{
    char value[64];

    return kmr_statefile_get(text, key, value, sizeof(value))
               ? strtoull(value, NULL, 10)
               : 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text;

    if (size > KMR_STATEFILE_MAX || memchr(data, 0, size)) {
        return 0; /* kmr_statefile_read() refuses it */
    }
    text = strndup((const char *)data, size);
    if (!load(text)) {
        refused++;
        free(text);
        return 0;
    }
    accepted++;
    kmr_persist_save(&vm);
    strcpy(first, saved);
    check(parse_number(first, "generation") == parse_number(text, "generation"),
          "another generation");
    check(parse_number(first, "writes") == parse_number(text, "writes"),
          "another count of writes");
    check(load(first), "what was written can't be read");
    kmr_persist_save(&vm);
    check(strcmp(first, saved) == 0, "what was read is not the same");
    free(text);
    return 0;
}

/* Repairs the checksum of most inputs, since a fuzzer cannot guess it. */
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size,
                               unsigned seed)
{
    char *end, sum[32];
    size_t at;

    size = LLVMFuzzerMutate(data, size, max_size);
    if (seed % 8 == 0 || size < 32) {
        return size;
    }
    end = memmem(data, size, "\nsum=", 5);
    at = end ? (size_t)(end - (char *)data) : size - 23;
    if (size - at < 23) {
        at = size - 23;
    }
    snprintf(sum, sizeof(sum), "\nsum=%016" PRIx64 "\n",
             kmr_fnv1a(KMR_FNV1A_INIT, (char *)data, at + 1));
    data[at] = '\n';
    snprintf(sum, sizeof(sum), "\nsum=%016" PRIx64 "\n",
             kmr_fnv1a(KMR_FNV1A_INIT, (char *)data, at + 1));
    memcpy(data + at, sum, 22);
    return at + 22;
}

/* ---- start ---- */

#define UUID "11111111-2222-4333-8444-555555555555"

static void write_seed(const char *directory, const char *name)
{
    char path[4096];
    FILE *file;

    snprintf(path, sizeof(path), "%s/%s", directory, name);
    kmr_persist_save(&vm);
    file = fopen(path, "w");
    check(file && fputs(saved, file) >= 0 && fclose(file) == 0,
          "can't write a seed");
}

static void write_seeds(const char *directory)
{
    struct kmr_consensus *consensus = &vm.pair.consensus;
    struct kmr_record *record = &consensus->record;
    char text[KMR_STATEFILE_MAX] = "";

    kmr_consensus_init(consensus, "node1");
    strcpy(consensus->id, UUID);
    kmr_stateformat_begin(text, "vm0", consensus);
    kmr_stateformat_end(text);
    check(load(text), "cannot load an initial state");
    write_seed(directory, "new");
    consensus->writes = 12;
    record->generation = 41;
    record->mode = KMR_MODE_PAIRED;
    strcpy(record->owner.node, "node1");
    strcpy(record->owner.id, UUID);
    record->standby = record->earlier[0] = record->earlier[1] = record->owner;
    for (int i = 0; i < KMR_VOTERS_MAX; i++) {
        snprintf(record->voters[i].node, KMR_NODE_MAX, "node%d", i);
        strcpy(record->voters[i].id, UUID);
    }
    strcpy(vm.xml_path, "/etc/kemari/vm0.xml");
    strcpy(vm.resource, "vm0");
    write_seed(directory, "paired");
    consensus->promised.round = consensus->accepted.round = 3;
    strcpy(consensus->promised.id, UUID);
    strcpy(consensus->accepted.id, UUID);
    consensus->value = *record;
    vm.pair.phase = KMR_PHASE_DEGRADED;
    vm.pair.want = KMR_WANT_PROMOTED;
    strcpy(vm.pair.instance, UUID);
    strcpy(vm.pair.down_id, UUID);
    vm.proc.pid = 4711;
    vm.proc.start = 12;
    write_seed(directory, "claims");
}

static void report(void)
{
    fprintf(stderr, "accepted: %" PRIu64 " files (refused: %" PRIu64 ")\n",
            accepted, refused);
}

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seeds((*argv)[2]);
        exit(0);
    }
    atexit(report);
    return 0;
}
