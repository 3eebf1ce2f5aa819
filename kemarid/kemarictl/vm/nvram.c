/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds, fetches and publishes a VM's UEFI variables. The original is the
 * <nvram> file of the owner, which is the node where the guest ran last. To
 * publish it is to give each online node a copy with a newer label.
 * nvram_copy.h describes the labels and the nodes' side.
 *
 * A VM runs and boots only with a majority of the nodes, so a boot meets a node
 * that has got the last published copy.
 */
#include "kemarictl/vm/nvram.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "kemarictl/disk/domain.h"
#include "kemarictl/disk/nvram_file.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/nvram_copy.h"
#include "kemarictl/vm/transfer.h"

#define LOCK_FILE "/run/kemari/nvram.lock"

struct session {
    const char *vm, *uuid;
    const char *node, *path; /* this node, and its file of the variables */
    long long generation;    /* of the ownership record */
    bool boots; /* kemarid is about to boot the guest on this node. */

    /* begin() sets these. */
    const char **nodes;                /* those that are online, and not hung */
    struct kmr_info_nvram_label label; /* the newest, if `present` */
    const char *keeper;                /* a node whose copy has that label */
    bool reused;                       /* Another VM has had this name. */
};

static kmr_err fail_on(const struct nvram_answer *answer)
{
    return kmr_ctl_fail(-EIO, "%s",
                        kmr_ctl_task_blame(answer->node, answer->error));
}

static kmr_err list_nodes(struct session *session)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;

    TRY(kmr_ctl_client_get_status(NULL, &status));
    KMR_INFO_EACH(member, status->members) {
        const char *name = kmr_ctl_text("%s", member->name);

        if (member->responsive && kmr_info_contains(status->nodes, name)) {
            KMR_CTL_APPEND(session->nodes, name);
        }
    }
    return 0;
}

/*
 * Takes this node's lock, and finds the newest label. The caller holds the lock
 * until its KMR_CTL_FD_AUTO closes `*ret_lock`.
 */
static kmr_err begin(struct session *session, int *ret_lock)
{
    struct nvram_request request = { .op = "survey", .vm = session->vm };
    struct nvram_answer **answers = NULL;

    /* kemarid runs few tasks at a time, and many VMs may boot at once. */
    *ret_lock = open(LOCK_FILE, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    if (*ret_lock < 0 || flock(*ret_lock, LOCK_EX) != 0) {
        return kmr_ctl_error_file("lock", LOCK_FILE, -errno);
    }
    TRY(list_nodes(session));
    TRY(KMR_CTL_CALL_EACH(nvram, session->nodes, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        const struct kmr_info_nvram_label *label = &answer->reply.label;
        /*
         * A boot has the newest generation. So a label with a higher one
         * belongs to an ownership record that was lost, and does not count.
         */
        bool is_lost =
            session->boots && label->generation > session->generation;

        if (answer->err) {
            return fail_on(answer);
        }
        if (strcmp(label->uuid, session->uuid) != 0) {
            session->reused |= label->present;
        } else if (!is_lost &&
                   kmr_ctl_nvram_copy_is_older(&session->label, label)) {
            session->label = *label;
            session->keeper = answer->node;
        }
    }
    return 0;
}

/* Returns true if a later owner of the VM has published its variables. */
static bool is_superseded(const struct session *session)
{
    return session->label.generation > session->generation;
}

/* ---- Publishing ---- */

/* Replaces the session's label by its successor, which has no image yet. */
static void advance_label(struct session *session, const char *owner)
{
    const char **nodes = session->label.nodes;

    KMR_INFO_EACH(node, session->nodes) {
        if (!kmr_info_contains(nodes, node)) {
            KMR_CTL_APPEND(nodes, node);
        }
    }
    session->label = (struct kmr_info_nvram_label){
        .present = true,
        .uuid = session->uuid,
        .generation = session->generation,
        .serial = session->label.serial + 1,
        .owner = owner,
        .nodes = nodes,
    };
}

/*
 * Stores a copy with the session's label on the nodes, piece by piece. A boot
 * also replaces a newer label, which begin() has found to be lost.
 */
static kmr_err store(const struct session *session, const char *image)
{
    size_t size = strlen(image), at = 0;

    do {
        struct nvram_request request = {
            .op = "store",
            .vm = session->vm,
            .offset = (long long)at,
            .piece = kmr_ctl_text("%.*s", (int)KMR_CTL_NVRAM_PIECE, image + at),
            .force = session->boots,
            .label = session->label,
        };
        struct nvram_answer **answers = NULL;

        at += strlen(request.piece);
        request.has_label = at == size;
        TRY(KMR_CTL_CALL_EACH(nvram, session->nodes, &request, &answers));
        KMR_INFO_EACH(answer, answers) {
            /* One node's full disk must not keep a guest from booting. */
            bool is_needed =
                !session->boots || strcmp(answer->node, session->node) == 0;

            if (answer->err && is_needed) {
                return fail_on(answer);
            }
        }
    } while (at < size);
    return 0;
}

static kmr_err publish(struct session *session)
{
    g_autofree char *file = NULL;
    int err = kmr_ctl_nvram_file_read(session->path, &file);
    const char *image = file ? file : "";

    /* libvirt creates the file at the first boot. A later loss is no change. */
    bool may_be_first_boot = err == -ENOENT && session->boots;

    if (err && !may_be_first_boot) {
        return err;
    }
    advance_label(session, session->node);
    KMR_INFO_SET(&session->label, digest, kmr_ctl_nvram_copy_digest(image));
    KMR_INFO_SET(&session->label, path, session->path);
    KMR_INFO_SET(&session->label, shared,
                 kmr_ctl_nvram_file_is_shared(session->path));
    return store(session, image);
}

/* This declares the file `path` the original, and copies it to the nodes. */
#define PUBLISH_REQUEST(X, OPTIONAL) \
    X(vm, TEXT)                      \
    X(uuid, TEXT)                    \
    X(path, TEXT)                    \
    X(generation, INT)
KMR_CTL_TASK(publish_nvram, PUBLISH_REQUEST, KMR_CTL_NO_FIELDS,
             .name = "publish-nvram", .local = true);

static kmr_err publish_nvram_run(const struct publish_nvram_request *request,
                                 struct publish_nvram_reply *)
{
    struct session session = {
        .vm = request->vm,
        .uuid = request->uuid,
        .node = kmr_ctl_task_node(),
        .path = request->path,
        .generation = request->generation,
    };
    KMR_CTL_FD_AUTO int lock = -1;

    TRY(begin(&session, &lock));
    return is_superseded(&session) ? 0 : publish(&session);
}

/* ---- Fetching ---- */

struct source {
    const char *node;
    const char *file;   /* Without it, the node sends its published copy. */
    const char *digest; /* Without it, the one that the node reports counts. */
};

static kmr_err download(const char *vm, struct source source, GString *image)
{
    const char *node = source.node;
    struct nvram_request request = { .op = "read",
                                     .vm = vm,
                                     .path = source.file };
    struct nvram_reply reply;

    do {
        int err = KMR_CTL_CALL(nvram, node, &request, &reply);

        if (err) {
            return kmr_ctl_error_prefix(err, "%s: ", node);
        }
        g_string_append(image, reply.piece);
        request.offset = (long long)image->len;
    } while (*reply.piece &&
             request.offset < MIN(reply.size, KMR_CTL_NVRAM_MAX_IMAGE));

    g_autofree char *digest = kmr_ctl_nvram_file_digest(image->str);

    if (strcmp(digest, source.digest ? source.digest : reply.digest) != 0) {
        return kmr_ctl_fail(-EIO, "those from %s have the wrong digest", node);
    }
    return 0;
}

/* Replaces the local file by such a download, and keeps what it had. */
static kmr_err install(const struct session *session, struct source source)
{
    g_autoptr(GString) image = g_string_new(NULL);
    g_autofree char *old = NULL;

    TRY(download(session->vm, source, image));
    if (QUIETLY(kmr_ctl_nvram_file_read(session->path, &old)) == 0) {
        if (strcmp(old, image->str) == 0) {
            return 0;
        }
        TRY(kmr_ctl_nvram_file_write(
            kmr_ctl_text(KMR_CTL_NVRAM_COPY_DIR "/%s.nvram.old", session->vm),
            old));
    }
    /* A missing directory is not the missing original that callers expect. */
    return kmr_ctl_nvram_file_write(session->path, image->str) ? -EIO : 0;
}

/* Without a known owner, the hosts must have at most one version. */
static kmr_err fetch_only_version(const struct session *session)
{
    struct nvram_request request = { .op = "survey",
                                     .vm = session->vm,
                                     .path = session->path };
    struct nvram_answer **answers = NULL;
    const struct nvram_answer *holder = NULL;
    const char **hosts = NULL, *absent = NULL;

    TRY(kmr_ctl_nodes_load_hosts(session->vm, &hosts));
    TRY(KMR_CTL_CALL_EACH(nvram, session->nodes, &request, &answers));
    KMR_INFO_EACH(host, hosts) {
        const struct nvram_answer *answer = KMR_INFO_FIND(answers, node, host);

        if (!answer) {
            absent = host;
        } else if (answer->err) {
            return fail_on(answer);
        } else if (!*answer->reply.digest) {
            continue;
        } else if (holder &&
                   strcmp(answer->reply.digest, holder->reply.digest) != 0) {
            return kmr_ctl_fail(
                -ESTALE,
                "%s and %s have different ones; keep %s only where the guest "
                "ran last",
                holder->node, host, session->path);
        } else {
            holder = answer;
        }
    }
    if (holder) {
        return install(session,
                       (struct source){ .node = holder->node,
                                        .file = session->path,
                                        .digest = holder->reply.digest });
    }
    if (absent) {
        return kmr_ctl_fail(
            -EHOSTDOWN,
            "%s may have them; start it, or see: kemarictl force-boot %s",
            absent, session->vm);
    }
    return 0;
}

/* Returns -ENOENT if `owner` lacks the file. */
static kmr_err fetch_original(const struct session *session, const char *owner)
{
    const struct kmr_info_nvram_label *label = &session->label;
    /*
     * The owner's file is at the label's path. But if this node is the owner, a
     * file at the defined path wins: an administrator may have changed the
     * definition, or made that file.
     */
    bool defined_wins = strcmp(owner, session->node) == 0 &&
                        g_file_test(session->path, G_FILE_TEST_EXISTS);
    const char *path =
        label->has_path && !defined_wins ? label->path : session->path;

    return install(session, (struct source){ .node = owner, .file = path });
}

/*
 * Takes the variables from the first source that has them: the owner's file,
 * shared storage, the published copy, or the hosts' files.
 */
static kmr_err fetch(const struct session *session)
{
    const struct kmr_info_nvram_label *label = &session->label;
    const char *owner = label->present ? label->owner : "";
    bool online = kmr_info_contains(session->nodes, owner);

    /* The original also has the changes since the copy, such as a restore. */
    if (online) {
        int err = fetch_original(session, owner);

        if (err != -ENOENT) {
            return err;
        }
    }
    /* On shared storage, this node's file is the original. */
    if ((!label->has_shared || label->shared) &&
        kmr_ctl_nvram_file_is_shared(session->path)) {
        return 0;
    }
    /* An empty digest says that the guest has had no variables yet. */
    if (label->has_digest) {
        struct source copy = { .node = session->keeper,
                               .digest = label->digest };

        return *label->digest ? install(session, copy) : 0;
    }
    if (*owner && !online) {
        return kmr_ctl_fail(
            -EHOSTDOWN,
            "only %s has them; start it, or see: kemarictl force-boot %s",
            owner, session->vm);
    }
    return fetch_only_version(session);
}

static kmr_err explain(const char *node, const char *vm, int err)
{
    return kmr_ctl_error_prefix(err,
                                "%s lacks the UEFI variables of %s: ", node,
                                vm);
}

/* ---- A boot ---- */

/* This gives the domain's file the current variables, and publishes it. */
#define BOOT_REQUEST(X, OPTIONAL)                                      \
    X(vm, TEXT)                                                        \
    X(xml, TEXT)                                                       \
    X(generation, INT)                                                 \
    X(previous, TEXT) /* the node of the record's last owner, or "" */ \
    X(forced, BOOL)   /* If the variables are out of reach, the file stays. */
KMR_CTL_TASK(boot_nvram, BOOT_REQUEST, KMR_CTL_NO_FIELDS, .name = "boot-nvram",
             .local = true);

static kmr_err boot(struct session *session, const char *previous, bool forced)
{
    const struct kmr_info_nvram_label *label = &session->label;
    KMR_CTL_FD_AUTO int lock = -1;

    TRY(begin(session, &lock));
    /*
     * A guest that last ran under Kemari 0.2 has left no copy, so its last
     * owner has the original. The record no longer names that node, so the
     * label must, even if this boot fails.
     */
    if (!label->present ||
        (*previous && !kmr_info_contains(label->nodes, previous))) {
        /* With a reused name, `previous` may have run the earlier VM. */
        bool is_new_vm = session->reused && !label->present;

        advance_label(session, is_new_vm ? "" : previous);
        TRY(store(session, ""));
    }

    /* A guest that is being adopted ran last on this node. */
    int err = kmr_ctl_transfer_is_active(session->vm) ? 0 : fetch(session);

    if (err && !(forced && err == -EHOSTDOWN)) {
        return err;
    }
    return publish(session);
}

static kmr_err boot_nvram_run(const struct boot_nvram_request *request,
                              struct boot_nvram_reply *)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(request->xml, request->vm, &domain));
    if (!domain->nvram) {
        return 0;
    }

    struct session session = {
        .vm = request->vm,
        .uuid = domain->uuid,
        .node = kmr_ctl_task_node(),
        .path = domain->nvram,
        .generation = request->generation,
        .boots = true,
    };

    return explain(session.node, session.vm,
                   boot(&session, request->previous, request->forced));
}

/* ---- Stopped VMs ---- */

enum update { FETCH_AND_PUBLISH, ONLY_PUBLISH };

static kmr_err update_stopped(const struct kmr_ctl_vm *vm, enum update how)
{
    const struct kmr_ctl_domain *domain =
        vm->definition ? vm->definition->domain : NULL;

    if (vm->primary[0] || !domain || !domain->nvram ||
        vm->definition->storage == KMR_CTL_STORAGE_REPLICATED) {
        return 0;
    }

    struct session session = {
        .vm = vm->name,
        .uuid = domain->uuid,
        .node = vm->node,
        .path = domain->nvram,
        .generation = vm->generation,
    };
    KMR_CTL_FD_AUTO int lock = -1;

    TRY(begin(&session, &lock));
    if (is_superseded(&session)) {
        return kmr_ctl_fail(-EAGAIN, "it was started meanwhile");
    }
    if (how == FETCH_AND_PUBLISH) {
        TRY(fetch(&session));
    }
    return g_file_test(session.path, G_FILE_TEST_EXISTS) ? publish(&session)
                                                         : 0;
}

kmr_err kmr_ctl_nvram_fetch(const struct kmr_ctl_vm *vm)
{
    return explain(vm->node, vm->name, update_stopped(vm, FETCH_AND_PUBLISH));
}

kmr_err kmr_ctl_nvram_replaced(const struct kmr_ctl_vm *vm)
{
    return update_stopped(vm, ONLY_PUBLISH);
}
