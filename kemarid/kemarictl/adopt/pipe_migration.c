/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * libvirt migrates only to another host, so the migration is started on QEMU's
 * monitor. See pipe_migration.h.
 */
#include "kemarictl/adopt/pipe_migration.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/qmp.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/vm/local_domain.h"

#define TIMEOUT_MS 120000u /* for QEMU's next reply or data */
#define PIPE_BYTES (1 << 20)
/* Auto-converge has nearly stopped the vCPUs after about 20 passes. */
#define PASSES_MAX 50

/* With a downtime limit of 0, QEMU pauses the guest after its first pass. */
#define ONE_PASS SET_PARAMETER("\"downtime-limit\": 0")
#define FULL_SPEED SET_PARAMETER("\"max-bandwidth\": 1099511627776")
#define SET_PARAMETER(member) \
    "{\"execute\": \"migrate-set-parameters\", \"arguments\": {" member "}}"
#define AUTO_CONVERGE                                             \
    "{\"execute\": \"migrate-set-capabilities\", \"arguments\": " \
    "{\"capabilities\": [{\"capability\": \"auto-converge\", "    \
    "\"state\": true}]}}"
#define MIGRATE \
    "{\"execute\": \"migrate\", \"arguments\": {\"uri\": \"fd:kemari\"}}"

/* Hands `pipe_fd` to QEMU, and starts a migration into it. */
static kmr_err start_migration(const char *vm, bool one_pass, int pipe_fd)
{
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
    TRY(kmr_ctl_local_domain_qmp(vm, one_pass ? ONE_PASS : AUTO_CONVERGE,
                                 NULL));
    TRY(kmr_ctl_local_domain_qmp(vm, FULL_SPEED, NULL));
    return kmr_ctl_local_domain_qmp(vm, MIGRATE, NULL);
}

/* The pipe's reading end, behind a FILE that can give the migration up. */
struct source {
    int fd;
    uint64_t bytes, bytes_max; /* read so far, and the limit of that */
    const char *failure;       /* why reading was given up, or NULL */
};

static ssize_t read_source(void *cookie, char *data, size_t size)
{
    struct source *source = cookie;
    struct pollfd readable = { source->fd, POLLIN, 0 };
    ssize_t bytes;

    if (kmr_ctl_interrupt_is_pending()) {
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
    /*
     * Under TCG, a stock QEMU loses writes once it has read the dirty log of a
     * running guest. One pass reads it only at the start and in the pause.
     */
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

kmr_err kmr_ctl_pipe_migration_run(const char *vm, bool one_pass,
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
    KMR_CTL_FD_AUTO int reader = ends[0];

    source.fd = reader;
    stream.in = in;
    fcntl(reader, F_SETPIPE_SZ, PIPE_BYTES);
    setvbuf(in, buffer, _IOFBF, PIPE_BYTES);
    int err = start_migration(vm, one_pass, ends[1]);

    close(ends[1]);
    TRY(err);
    err = kmr_ctl_ram_stream_split(&stream, holder);
    /* Closing the pipe cancels a migration that is still running. */
    kmr_ctl_fd_close(&reader);
    if (feof(in)) {
        TRY(check_completed(vm, one_pass));
    }
    if (err && source.failure) {
        return kmr_ctl_fail(err, "%s", source.failure);
    }
    if (err == -EBADMSG) {
        return kmr_ctl_fail(err, "its stream has an unknown format");
    }
    return err ? kmr_ctl_fail(err, "%s", strerror(-err)) : 0;
}
