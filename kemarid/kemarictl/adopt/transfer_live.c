/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Receives a guest's live migration through a pipe; see transfer_live.h.
 * libvirt migrates only to another host, so the migration is started on QEMU's
 * monitor.
 *
 * The evidence "split" describes the holder of the RAM. It applies only to the
 * file with its "inode", so one rename replaces a split state by a joined one.
 */
#include "kemarictl/adopt/transfer_live.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/qemu_package.h"
#include "hypervisor/guest_ram.h"
#include "hypervisor/memory_use.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/ram_stream.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/undo_space.h"

#define TIMEOUT_MS 120000u     /* for QEMU's next reply or data */
#define EXIT_TIMEOUT_MS 15000u /* and 1 ms for each MiB that QEMU frees */
#define PIPE_BYTES (1 << 20)
#define RESERVE_MIB 512u
/* Auto-converge has nearly stopped the vCPUs after about 20 passes. */
#define PASSES_MAX 50

G_DEFINE_AUTOPTR_CLEANUP_FUNC(FILE, fclose)

const char *kmr_ctl_transfer_live_obstacle(const struct kmr_ctl_domain *live)
{
    /* One plain file cannot stand for these kinds of memory. */
    const xmlNode *special =
        kmr_xml_find(live->root,
                     "cpu/numa | numatune | memoryBacking/*[self::hugepages or "
                     "self::locked or @mode='immediate' or @type='file' or "
                     "(@mode='shared' and not(../source/@type='memfd'))]");
    uint64_t needed_mib = (live->memory_bytes >> 20) + RESERVE_MIB;
    uint64_t free_mib = (uint64_t)kmr_proc_available_kib() >> 10;

    if (special) {
        return kmr_ctl_text("its memory has the setting <%s>", special->name);
    }
    if (free_mib < needed_mib) {
        return kmr_ctl_text("that needs %" PRIu64 " MiB of this host's "
                            "memory, and %" PRIu64 " MiB are available",
                            needed_mib, free_mib);
    }
    return NULL;
}

/* ---- The migration ---- */

/*
 * Under TCG, a stock QEMU loses writes after it has read the dirty log of a
 * running guest (`lost_pages` in docs/develop/qemu-bugs.md). With a downtime
 * limit of 0, it makes one pass, and reads the log again only in the pause. In
 * a release, the guest leaves Kemari's QEMU, which has the fix.
 */
static bool needs_one_pass(const struct kmr_ctl_transfer *transfer,
                           const struct kmr_ctl_domain *live)
{
    return !kmr_ctl_transfer_goes_back(transfer) &&
           !kmr_xml_prop_is(live->root, "type", "kvm");
}

static kmr_err start_migration(const char *vm, bool one_pass, int pipe_fd)
{
    const char *const commands[] = {
        one_pass ? "{\"execute\": \"migrate-set-parameters\", \"arguments\": "
                   "{\"downtime-limit\": 0}}"
                 : "{\"execute\": \"migrate-set-capabilities\", \"arguments\": "
                   "{\"capabilities\": [{\"capability\": \"auto-converge\", "
                   "\"state\": true}]}}",
        "{\"execute\": \"migrate-set-parameters\", \"arguments\": "
        "{\"max-bandwidth\": 1099511627776}}",
        "{\"execute\": \"migrate\", \"arguments\": {\"uri\": \"fd:kemari\"}}",
    };
    /* A child inherits no descriptor, so the shell opens the pipe again. */
    g_autofree char *path =
        g_strdup_printf("/proc/%d/fd/%d", (int)getpid(), pipe_fd);
    g_autofree char *domain = NULL;

    TRY(kmr_ctl_program_virsh_domain(vm, &domain));
    TRY(kmr_ctl_program_run(
        KMR_ARGV("sh", "-c", "exec \"$@\" 3>\"$0\"", path, "virsh", "--connect",
                 kmr_ctl_program_libvirt_uri(), "qemu-monitor-command",
                 "--pass-fds=3", domain, "getfd", "{\"fdname\": \"kemari\"}"),
        NULL, TIMEOUT_MS, NULL));
    for (size_t i = 0; i < G_N_ELEMENTS(commands); i++) {
        TRY(kmr_ctl_local_domain_qmp(vm, commands[i], NULL));
    }
    return 0;
}

struct source {
    int fd;
    uint64_t bytes, bytes_max;
    const char *failure; /* why reading was given up, or NULL */
};

static bool is_interrupted(void)
{
    sigset_t pending;

    sigpending(&pending);
    return sigismember(&pending, SIGINT) || sigismember(&pending, SIGTERM);
}

static ssize_t read_source(void *cookie, char *data, size_t size)
{
    struct source *source = cookie;
    struct pollfd readable = { source->fd, POLLIN, 0 };
    ssize_t bytes;

    if (is_interrupted()) {
        source->failure = "it was interrupted";
    } else if (source->bytes > source->bytes_max) {
        source->failure = "the guest's memory changes too fast";
    } else if (TEMP_FAILURE_RETRY(poll(&readable, 1, TIMEOUT_MS)) != 1) {
        source->failure = "QEMU has stopped sending";
    }
    if (source->failure || (bytes = read(source->fd, data, size)) < 0) {
        return -1;
    }
    source->bytes += (uint64_t)bytes;
    /* Zero pages are not sent, and dirty ones again, so there is no total. */
    kmr_ctl_progress_bytes("  memory copied", source->bytes, 0);
    return bytes;
}

/* The stream also ends if QEMU fails while it saves the devices. */
static kmr_err check_completed(const char *vm, bool one_pass)
{
    json_auto_t *info = NULL;

    TRY(kmr_ctl_local_domain_qmp(vm, KMR_QMP("query-migrate"), &info));
    if (one_pass && kmr_ctl_json_int(json_object_get(info, "ram"),
                                     "dirty-sync-count") > 2) {
        return kmr_ctl_fail(-ENOTSUP, "this QEMU can lose pages without KVM");
    }
    if (!kmr_ctl_json_is(info, "status", "completed")) {
        return kmr_ctl_fail(-EIO, "its status is '%s' %s",
                            kmr_ctl_json_str(info, "status"),
                            kmr_ctl_json_str(info, "error-desc"));
    }
    return 0;
}

/* Fills the RAM and the output of `stream`. Closing the pipe cancels. */
static kmr_err migrate(const char *vm, bool one_pass,
                       struct kmr_ctl_ram_stream stream,
                       const struct kmr_ctl_ram_holder *holder)
{
    struct source source = { .bytes_max = PASSES_MAX * stream.ram_bytes };
    g_autofree char *buffer = g_malloc(PIPE_BYTES);
    g_autoptr(FILE) in =
        fopencookie(&source, "r",
                    (cookie_io_functions_t){ .read = read_source });
    int ends[2];

    if (!in || pipe2(ends, O_CLOEXEC) != 0) {
        return kmr_ctl_fail(-EIO, "cannot create a pipe: %s", strerror(errno));
    }
    source.fd = ends[0];
    stream.in = in;
    fcntl(source.fd, F_SETPIPE_SZ, PIPE_BYTES);
    setvbuf(in, buffer, _IOFBF, PIPE_BYTES);
    int err = start_migration(vm, one_pass, ends[1]);

    close(ends[1]);
    if (err) {
        close(source.fd);
        return err;
    }
    err = kmr_ctl_ram_stream_split(&stream, holder);
    close(source.fd);
    if (feof(in)) {
        TRY(check_completed(vm, one_pass));
    }
    if (!err) {
        return 0;
    }
    if (source.failure) {
        return kmr_ctl_fail(err, "%s", source.failure);
    }
    return kmr_ctl_fail(err, "%s",
                        err == -EBADMSG ? "its stream has an unknown format"
                                        : strerror(-err));
}

/* ---- The split state ---- */

static FILE *create_file(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    return fd < 0 ? NULL : fdopen(fd, "w");
}

static struct kmr_ctl_ram_holder holder_in(const json_t *split)
{
    return (struct kmr_ctl_ram_holder){ kmr_ctl_json_str(split, "path"),
                                        kmr_ctl_json_str(split, "secret") };
}

/* Returns the evidence for a split state in `file`, or NULL and errno. */
static json_t *new_evidence(FILE *file, uint64_t bytes)
{
    g_autofree char *name = g_uuid_string_random(), *secret = NULL;
    char path[KMR_QMP_CLIENT_PATH_MAX];
    struct stat status;
    uint8_t random[24];

    if (fstat(fileno(file), &status) != 0 ||
        getentropy(random, sizeof(random)) != 0) {
        return NULL;
    }
    secret = g_base64_encode(random, sizeof(random));
    /* AppArmor lets QEMU reach the sockets in this directory. */
    kmr_qmp_client_path(name, path, sizeof(path));
    return json_pack("{s:s, s:s, s:I, s:I}", "path", path, "secret", secret,
                     "inode", (json_int_t)status.st_ino, "bytes",
                     (json_int_t)bytes);
}

/* Unmapping would lengthen the pause, so the mapping stays until the exit. */
static uint8_t *map_new_ram(int fd, uint64_t bytes)
{
    void *ram =
        fd < 0 || ftruncate(fd, (off_t)bytes) != 0
            ? MAP_FAILED
            : mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (ram == MAP_FAILED) {
        return NULL;
    }
    madvise(ram, bytes, MADV_HUGEPAGE);
    madvise(ram, bytes, MADV_DONTFORK);
    madvise(ram, bytes, MADV_DONTDUMP);
    return ram;
}

static void set_oom_score(int score)
{
    struct kmr_proc self;

    if (kmr_proc_read(getpid(), &self) == 0) {
        kmr_proc_set_oom_score(&self, score);
    }
}

/* Migrates the guest into `ram_fd` and the file `path`. */
static kmr_err receive(struct kmr_ctl_transfer *transfer,
                       const struct kmr_ctl_domain *live, int ram_fd,
                       const char *path)
{
    g_autoptr(FILE) file = create_file(path);
    struct kmr_ctl_ram_stream stream = {
        .out = file,
        .ram = file ? map_new_ram(ram_fd, live->memory_bytes) : NULL,
        .ram_bytes = live->memory_bytes,
    };
    json_t *split = stream.ram ? new_evidence(file, stream.ram_bytes) : NULL;

    if (!split) {
        return kmr_ctl_fail(-EIO, "cannot create %s or its memory: %s", path,
                            strerror(errno));
    }
    json_object_set_new(transfer->evidence, "split", split);
    TRY(kmr_ctl_transfer_store(transfer));
    TRY(kmr_ctl_transfer_xml_write_head(transfer->vm, live->root->doc, file));
    struct kmr_ctl_ram_holder holder = holder_in(split);

    kmr_memory_use_announce(getpid());
    /* If the host runs out of memory, the copy must die and not a guest. */
    set_oom_score(KMR_PROC_OOM_FIRST);
    int err =
        migrate(transfer->vm, needs_one_pass(transfer, live), stream, &holder);

    set_oom_score(0);
    if (err) {
        g_autofree char *reason = g_strdup(kmr_ctl_last_error());

        return kmr_ctl_fail(err,
                            "the live migration of %s has failed: %s; "
                            "to pause the guest instead, add --save",
                            transfer->vm, g_strchomp(reason));
    }
    return 0;
}

static kmr_err commit(const struct kmr_ctl_transfer *transfer, int ram_fd,
                      const char *scratch)
{
    const char *vm = transfer->vm;
    const json_t *split = json_object_get(transfer->evidence, "split");
    struct kmr_ctl_ram_holder holder = holder_in(split);
    uint32_t mib = (uint32_t)(kmr_ctl_json_int(split, "bytes") >> 20);
    struct kmr_ctl_wait wait = { .timeout_ms = EXIT_TIMEOUT_MS + mib,
                                 .interval_ms = 5 };
    g_autofree char *path = kmr_saved_state_path(vm);
    struct kmr_proc qemu;
    int err = rename(scratch, path) == 0 ? 0 : -errno;

    if (!err) {
        err = kmr_proc_of_domain(NULL, vm, NULL, &qemu);
    }
    if (!err) {
        err = kmr_ctl_ram_holder_start(&holder, ram_fd, path, &qemu);
    }
    if (err) {
        return kmr_ctl_fail(err, "cannot keep the memory of %s: %s", vm,
                            strerror(-err));
    }
    while (kmr_ctl_wait_next(&wait) && kmr_proc_alive(&qemu) == 1) {
        continue; /* libvirt would poll only every 200 ms. */
    }
    /* This awaits libvirt's cleanup. It fails if that is done already. */
    QUIETLY(kmr_ctl_local_domain_run(KMR_ARGV("destroy", vm), NULL));
    return 0;
}

/* The emulator of 0.3 lacks this property, and maps only a memfd. */
static bool maps_tmpfs(const char *emulator)
{
    g_autofree char *help = NULL;

    return QUIETLY(kmr_ctl_program_run(KMR_ARGV(emulator, "-device",
                                                "kemari-memory,help"),
                                       NULL, TIMEOUT_MS, &help)) == 0 &&
           strstr(help, "ram-dir");
}

/* kemarid may choose any installed release, and a released guest keeps its. */
static bool next_qemu_maps_tmpfs(const struct kmr_ctl_transfer *transfer,
                                 const struct kmr_ctl_domain *live)
{
    const char *configured = kmr_ctl_settings()->emulator;
    struct kmr_releases releases;

    if (kmr_ctl_transfer_goes_back(transfer)) {
        return live->emulator && maps_tmpfs(live->emulator);
    }
    if (configured[0]) {
        return maps_tmpfs(configured);
    }
    kmr_qemu_package_list(&releases);
    for (unsigned i = 0; i < releases.count; i++) {
        if (!maps_tmpfs(kmr_qemu_package_path(releases.list[i], false))) {
            return false;
        }
    }
    return releases.count != 0;
}

static kmr_err save_split(struct kmr_ctl_transfer *transfer,
                          const struct kmr_ctl_domain *live,
                          kmr_ctl_transfer_live_cb cb, void *user)
{
    g_autofree char *scratch = kmr_saved_state_retired_path(transfer->vm);
    KMR_CTL_FD_AUTO int ram_fd =
        kmr_guest_ram_create(next_qemu_maps_tmpfs(transfer, live));

    TRY(receive(transfer, live, ram_fd, scratch));
    TRY(cb(user));
    return commit(transfer, ram_fd, scratch);
}

kmr_err kmr_ctl_transfer_live_save(struct kmr_ctl_transfer *transfer,
                                   const struct kmr_ctl_domain *live,
                                   kmr_ctl_transfer_live_cb cb, void *user)
{
    int err = save_split(transfer, live, cb, user);

    if (err) {
        QUIETLY(kmr_ctl_transfer_live_abandon(transfer->vm));
    }
    return err;
}

kmr_err kmr_ctl_transfer_live_has_paused(const char *vm)
{
    json_auto_t *info = NULL;
    int err = kmr_ctl_local_domain_qmp(vm, KMR_QMP("query-status"), &info);

    return err ? err : kmr_ctl_json_is(info, "status", "postmigrate");
}

kmr_err kmr_ctl_transfer_live_abandon(const char *vm)
{
    int paused = kmr_ctl_transfer_live_has_paused(vm);

    return paused <= 0 ? paused
                       : kmr_ctl_local_domain_run(KMR_ARGV("resume", vm), NULL);
}

/* Returns the evidence "split" if it applies to the saved state, or NULL. */
static const json_t *find_split(const struct kmr_ctl_transfer *transfer)
{
    const json_t *split = json_object_get(transfer->evidence, "split");
    g_autofree char *path = kmr_saved_state_path(transfer->vm);
    struct stat status;

    return stat(path, &status) == 0 &&
                   (json_int_t)status.st_ino == kmr_ctl_json_int(split, "inode")
               ? split
               : NULL;
}

static int fetch_ram(const json_t *split)
{
    struct kmr_ctl_ram_holder holder = holder_in(split);

    return kmr_ctl_ram_holder_fetch(&holder);
}

bool kmr_ctl_transfer_live_is_lost(const struct kmr_ctl_transfer *transfer)
{
    const json_t *split = find_split(transfer);
    int fd = split ? fetch_ram(split) : -1;

    if (fd >= 0) {
        close(fd);
    }
    return fd == -ENOENT || fd == -ECONNREFUSED;
}

static int join(struct kmr_ctl_ram_stream stream, const char *vm,
                const char *path, const char *scratch)
{
    int fd = kmr_ctl_undo_space_take(vm, scratch);
    g_autoptr(FILE) out = stream.out = fd < 0 ? NULL : fdopen(fd, "w");
    g_autoptr(FILE) in = stream.in = out ? fopen(path, "re") : NULL;
    struct stat status;

    if (!in || fstat(fileno(in), &status) != 0) {
        return -errno;
    }
    TRY(kmr_ctl_transfer_xml_copy_head(in, out));
    TRY(kmr_ctl_ram_stream_join(&stream));
    if (fflush(out) != 0 || ftruncate(fd, ftello(out)) != 0) {
        return -errno;
    }
    /* transfer_save.c takes the mtime for the time of the save. */
    futimens(fileno(out),
             (struct timespec[]){ status.st_atim, status.st_mtim });
    return fsync(fileno(out)) == 0 && rename(scratch, path) == 0 ? 0 : -errno;
}

kmr_err kmr_ctl_transfer_live_join(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *path = kmr_saved_state_path(transfer->vm);
    g_autofree char *scratch = kmr_saved_state_retired_path(transfer->vm);
    const json_t *split = find_split(transfer);
    struct kmr_ctl_ram_stream stream = {
        .ram_bytes = (uint64_t)kmr_ctl_json_int(split, "bytes"),
    };
    int fd, err;

    if (!split) {
        return 0;
    }
    printf("Writing the guest's memory to %s\n", path);
    err = fd = fetch_ram(split);
    if (fd >= 0) {
        stream.ram = mmap(NULL, stream.ram_bytes, PROT_READ, MAP_SHARED, fd, 0);
        err = stream.ram == MAP_FAILED
                  ? -errno
                  : join(stream, transfer->vm, path, scratch);
        munmap(stream.ram, stream.ram_bytes);
        close(fd);
    }
    unlink(scratch);
    return err ? kmr_ctl_fail(err, "cannot write %s: %s", path, strerror(-err))
               : 0;
}
