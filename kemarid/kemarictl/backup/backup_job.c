/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts and ends libvirt's backup job; see backup_job.h. */
#include "kemarictl/backup/backup_job.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/file.h"
#include "hypervisor/streamkey.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/backup/backup_checkpoint.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/domain.h"
#include "storage/image.h"

#define VIRSH_TIMEOUT_MS 60000u
/* libvirtd would go on to start a job that nobody ends. */
#define BEGIN_TIMEOUT_MS 600000u
#define END_TIMEOUT_MS 60000u
#define POLL_MS 100
/* This is no longer than libvirt's monitor.sock, and so fits beside it. */
#define SOCKET_NAME "kemari.sock"

struct job {
    const char *vm, *scratch, *path, *parent;
    struct kmr_ctl_domain *domain; /* as it runs */
    char socket[128];
    GPtrArray *own_scratch; /* the files that libvirt will not delete */
};

static kmr_err virsh(const char *const *args, char **ret_out)
{
    return kmr_ctl_program_virsh(args, NULL, VIRSH_TIMEOUT_MS, ret_out);
}

/* ---- Cleaning up ---- */

static bool has_own_job(const char *vm)
{
    g_autofree char *xml = NULL;

    return QUIETLY(virsh(KMR_ARGV("backup-dumpxml", vm), &xml)) == 0 &&
           strstr(xml, "/" SOCKET_NAME);
}

static void abort_own_job(const char *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = END_TIMEOUT_MS };

    if (has_own_job(vm) &&
        QUIETLY(virsh(KMR_ARGV("domjobabort", vm), NULL)) == 0) {
        while (kmr_ctl_wait_next(&wait) && has_own_job(vm)) {
            continue;
        }
    }
}

/* Waits for the process of an earlier backup, and finishes its work. */
static kmr_err clear_earlier_job(const char *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = END_TIMEOUT_MS };
    g_autofree char *lock = g_strconcat(vm, ".backup", NULL);

    while (kmr_file_lock(KMR_CTL_RUN_DIR, lock) != 0) {
        if (!kmr_ctl_wait_next(&wait)) {
            return kmr_ctl_fail(-EBUSY,
                                "an earlier `kemarictl backup-job %s` has "
                                "not ended; check that libvirtd responds",
                                vm);
        }
    }
    abort_own_job(vm);
    if (QUIETLY(virsh(KMR_ARGV("backup-dumpxml", vm), NULL)) == 0) {
        return kmr_ctl_fail(
            -EBUSY,
            "another program's backup of %s is running; if that program has "
            "died, run: virsh domjobabort %s",
            vm, kmr_ctl_domain_word(vm));
    }
    kmr_ctl_backup_checkpoint_forget(vm);
    return 0;
}

/* ---- Starting ---- */

/* Reads the live XML, and saves it without what belongs to this QEMU. */
static kmr_err read_domain(struct job *job)
{
    /* The rules for replicas keep any cache mode that a live XML has. */
    const struct kmr_domxml_pair role = { .role = KMR_DOMXML_PLAIN,
                                          .replicated = true };
    g_autofree char *xml = NULL, *plain = NULL;

    TRY(virsh(KMR_ARGV("dumpxml", job->vm), &xml));
    TRY(kmr_ctl_domain_parse(xml, job->vm, &job->domain));
    int err = kmr_domxml_derive(job->domain->dom, NULL, &role, &plain);

    if (err) {
        return kmr_ctl_fail(err, "cannot use the XML of %s: %s", job->vm,
                            strerror(-err));
    }
    /* libvirt's AppArmor profile lets QEMU create sockets beside its key. */
    err =
        kmr_streamkey_find_dir(NULL, job->vm, job->socket, sizeof(job->socket));
    if (err) {
        return kmr_ctl_fail(err, "cannot find libvirt's directory of %s: %s",
                            job->vm, strerror(-err));
    }
    g_strlcat(job->socket, "/" SOCKET_NAME, sizeof(job->socket));
    return kmr_ctl_root_dir_write(job->path, KMR_CTL_BACKUP_DOMAIN, plain);
}

static const char *scratch_path(const struct job *job, const char *target)
{
    return kmr_ctl_text("%s/%s.%s.kemari-scratch", job->scratch, job->vm,
                        target);
}

/* Without dynamic_ownership, QEMU cannot open a file that libvirt creates. */
static kmr_err create_scratch(const struct job *job, const char *target)
{
    const char *path = scratch_path(job, target);
    g_autofree char *sizes = NULL;

    TRY(virsh(KMR_ARGV("domblkinfo", job->vm, target), &sizes));
    g_ptr_array_add(job->own_scratch, g_strdup(path));
    int fd = kmr_image_create_file(AT_FDCWD, path);

    if (fd < 0) {
        return kmr_ctl_error_file("create", path, -errno);
    }
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image =
        kmr_ctl_chain_new(fd, path, "qcow2");

    /* The first number is the capacity. */
    return kmr_ctl_image_tool_create(
        image,
        g_ascii_strtoull(sizes + strcspn(sizes, G_CSET_DIGITS), NULL, 10));
}

static void delete_scratch(void *path)
{
    unlink(path);
    g_free(path);
}

/* Adds a disk to the job's XML. `parent` is a <domaincheckpoint>, or NULL. */
static void add_disk(GString *xml, const struct job *job, const char *target,
                     const xmlNode *parent)
{
    const char *since = kmr_ctl_backup_checkpoint_of(parent, target);
    const char *scratch = scratch_path(job, target);
    g_autofree char *escaped = g_markup_escape_text(scratch, -1);

    /* A crash of the host leaves this file behind. */
    kmr_ctl_root_dir_remove(job->scratch, basename(scratch));
    g_string_append_printf(xml, "<disk name='%s' type='file'", target);
    if (since) {
        g_string_append_printf(xml,
                               " backupmode='incremental' incremental='%s' "
                               "exportbitmap='" KMR_CTL_BACKUP_JOB_BITMAP "'",
                               since);
    }
    g_string_append_printf(xml, "><scratch file='%s'/></disk>", escaped);
}

/* kemarid ends a freeze that lasts too long, and so may another program. */
static bool is_frozen(const char *vm)
{
    g_autofree char *out = NULL;

    return QUIETLY(virsh(KMR_ARGV("qemu-agent-command", vm,
                                  "{\"execute\":\"guest-fsfreeze-status\"}"),
                         &out)) == 0 &&
           strstr(out, "\"frozen\"");
}

/* Starts the job. `checkpoint` is the path of an XML file, or NULL. */
static kmr_err begin_frozen(const struct job *job, const char *xml,
                            const char *checkpoint)
{
    bool agent = kmr_xml_find(job->domain->root, KMR_DOMXML_AGENT_CONNECTED);
    g_autofree char *freeze_error = NULL, *thaw_error = NULL;
    bool frozen =
        agent && CATCH(&freeze_error,
                       virsh(KMR_ARGV("domfsfreeze", job->vm), NULL)) == 0;
    int err = kmr_ctl_program_virsh(job->own_scratch->len > 0
                                        ? KMR_ARGV("backup-begin", job->vm,
                                                   "--reuse-external",
                                                   "/dev/stdin", checkpoint)
                                        : KMR_ARGV("backup-begin", job->vm,
                                                   "/dev/stdin", checkpoint),
                                    xml, BEGIN_TIMEOUT_MS, NULL);

    if (frozen && !is_frozen(job->vm)) {
        frozen = false;
        freeze_error = g_strdup("the freeze has ended too early");
    }
    /* A freeze that has timed out may still take effect. */
    if (agent &&
        CATCH(&thaw_error, virsh(KMR_ARGV("domfsthaw", job->vm), NULL)) != 0) {
        fprintf(stderr, "%s: cannot thaw the guest; kemarid keeps trying: %s\n",
                job->vm, thaw_error);
    }
    if (!err && !frozen) {
        fprintf(stderr, "%s: the backup is only crash-consistent: %s\n",
                job->vm, agent ? freeze_error : "no guest agent is connected");
    }
    return err;
}

static kmr_err begin(const struct job *job)
{
    /* A frozen guest must not wait for the backup's file server. */
    KMR_CTL_FD_AUTO int copy = memfd_create("checkpoint", MFD_CLOEXEC);
    /* The path has the beginning of the domain's name. */
    g_autofree char *socket = g_markup_escape_text(job->socket, -1);
    g_autoptr(GString) xml = g_string_new("<domainbackup mode='pull'>");
    g_autoptr(xmlDoc) parent =
        kmr_ctl_backup_checkpoint_redefine(job->vm, job->parent);
    const char *checkpoint = kmr_ctl_backup_checkpoint_new(job->domain);

    g_string_append_printf(xml, "<server transport='unix' socket='%s'/><disks>",
                           socket);
    KMR_CTL_EACH_WRITABLE(disk, job->domain) {
        add_disk(xml, job, disk->target, xmlDocGetRootElement(parent));
        if (kmr_image_ownership() == KMR_IMAGE_OWNER_STATIC) {
            TRY(create_scratch(job, disk->target));
        }
    }
    g_string_append(xml, "</disks></domainbackup>");
    if (!checkpoint) {
        return begin_frozen(job, xml->str, NULL);
    }
    if (dprintf(copy, "%s", checkpoint) < 0) {
        return kmr_ctl_error_file("copy", KMR_CTL_BACKUP_CHECKPOINT, -errno);
    }
    TRY(kmr_ctl_root_dir_write(job->path, KMR_CTL_BACKUP_CHECKPOINT,
                               checkpoint));
    return begin_frozen(job, xml->str,
                        kmr_ctl_text("/proc/%d/fd/%d", getpid(), copy));
}

/* Returns when the input ends, or when the scratch files must stop growing. */
static kmr_err supervise(const struct job *job)
{
    struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };

    while (poll(&input, 1, POLL_MS) <= 0) {
        TRY(kmr_ctl_free_space_check(job->scratch, job->scratch, 0));
    }
    return 0;
}

/* Prints the socket's path, and keeps the job until the input ends. */
static kmr_err keep_job(struct job *job)
{
    TRY(read_domain(job));
    TRY(begin(job));
    dprintf(STDOUT_FILENO, "%s", job->socket);
    return supervise(job);
}

static int backup_job_main(const struct kmr_ctl_args *args)
{
    struct job job = { .vm = args->operands[0],
                       .scratch = args->operands[1],
                       .path = args->operands[2],
                       .parent = args->operands[3] };

    /* Neither Ctrl-C nor `systemctl stop` may interrupt a freeze. */
    setsid();
    signal(SIGTERM, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    TRY(kmr_ctl_error_report(clear_earlier_job(job.vm)));
    job.own_scratch = g_ptr_array_new_with_free_func(delete_scratch);
    int status = kmr_ctl_error_report(keep_job(&job));

    abort_own_job(job.vm);
    g_ptr_array_unref(job.own_scratch);
    kmr_ctl_backup_checkpoint_forget(job.vm);
    kmr_ctl_backup_checkpoint_prune(job.vm);
    return status;
}

/* ---- The caller's side ---- */

kmr_err kmr_ctl_backup_job_start(const char *vm, const char *scratch,
                                 const char *path, const char *parent,
                                 struct kmr_ctl_backup_job *ret_job)
{
    struct kmr_ctl_backup_job job = { 0 };
    g_autoptr(GError) error = NULL;
    ssize_t length;
    sigset_t hangup;
    int output;

    /*
     * GLib would let a hangup kill the process before its setsid(). The signal
     * can stay blocked, because the runner ignores it.
     */
    sigemptyset(&hangup);
    sigaddset(&hangup, SIGHUP);
    sigprocmask(SIG_BLOCK, &hangup, NULL);
    if (!g_spawn_async_with_pipes_and_fds(
            NULL,
            KMR_ARGV("/proc/self/exe", "kemarictl", "backup-job", vm, scratch,
                     path, parent),
            NULL,
            G_SPAWN_FILE_AND_ARGV_ZERO | G_SPAWN_DO_NOT_REAP_CHILD |
                G_SPAWN_CLOEXEC_PIPES,
            NULL, NULL, -1, -1, -1, NULL, NULL, 0, &job.pid, &job.input,
            &output, NULL, &error)) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    length =
        TEMP_FAILURE_RETRY(read(output, job.socket, sizeof(job.socket) - 1));
    close(output);
    if (length <= 0) {
        kmr_ctl_backup_job_end(&job);
        return kmr_ctl_fail(-EIO, "the backup job did not start");
    }
    *ret_job = job;
    return 0;
}

void kmr_ctl_backup_job_end(struct kmr_ctl_backup_job *job)
{
    close(job->input);
    TEMP_FAILURE_RETRY(waitpid(job->pid, NULL, 0));
}

KMR_CTL_COMMAND(backup_job) = {
    .name = "backup-job",
    .operands = "VM SCRATCH BACKUP [PARENT]",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run libvirt's backup job until the input ends",
    .unprivileged = true,
    .main = backup_job_main,
};
