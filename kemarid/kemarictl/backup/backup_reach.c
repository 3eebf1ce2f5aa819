/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out whether another node sees the backups; see backup_reach.h. */
#include "kemarictl/backup/backup_reach.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/task.h"

#define TOKEN_REQUEST(X, OPTIONAL) X(path, TEXT)
#define TOKEN_REPLY(X, OPTIONAL) X(found, BOOL)
KMR_CTL_TASK(token, TOKEN_REQUEST, TOKEN_REPLY, .name = "find-token",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err token_run(const struct token_request *request,
                         struct token_reply *reply)
{
    reply->found = access(request->path, F_OK) == 0;
    return 0;
}

/* Lists the other nodes that are online, and whose release has the task. */
static const char **list_other_nodes(const struct kmr_ctl_vm *vm)
{
    const char **nodes = NULL;

    KMR_INFO_EACH(member, vm->status->members) {
        if (!g_str_equal(member->name, vm->node) &&
            kmr_info_contains(vm->status->nodes, member->name) &&
            member->protocol >= KMR_CTL_SINCE_0_4) {
            KMR_CTL_APPEND(nodes, member->name);
        }
    }
    return nodes;
}

/* The token has a random name, whose absence no NFS client can have cached. */
static kmr_err show_token(const char **nodes, const char *directory,
                          struct token_answer ***ret_answers)
{
    g_autofree char *id = g_uuid_string_random();
    struct token_request request = {
        .path = kmr_ctl_text("%s/.kemari-token-%s", directory, id),
    };
    int fd = open(request.path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd < 0) {
        return kmr_ctl_error_file("create a file in", directory, -errno);
    }
    close(fd);
    QUIETLY(KMR_CTL_CALL_EACH(token, nodes, &request, ret_answers));
    unlink(request.path);
    return 0;
}

/* The timer runs --all, and must not stop making backups once it has begun. */
static bool continues_timer(const struct kmr_ctl_args *args, const char *store)
{
    g_autofree char *newest = kmr_ctl_backup_store_newest(store);

    return newest && kmr_ctl_command_flag(args, "--all");
}

/* `blind` is a host that lacks the token, or NULL if no host has answered. */
static void plan_local(struct kmr_ctl_operation *op, const char *store,
                       const char *directory, const char *blind)
{
    const char *node = op->vm.node;

    /* A backup is needed most while the other hosts are down. */
    if (!blind) {
        kmr_ctl_plan_note(&op->plan,
                          "WARNING: no other host can confirm that it sees %s, "
                          "so the backup counts only while %s is online.",
                          directory, node);
        return;
    }
    const char *danger =
        kmr_ctl_text("%s does not see the directory %s of %s, so the backup "
                     "would be lost with %s",
                     blind, directory, node, node);

    if (continues_timer(op->args, store)) {
        kmr_ctl_plan_note(&op->plan, "WARNING: %s.", danger);
        return;
    }
    KMR_CTL_PLAN(&op->plan, KMR_CTL_RISK, .option = KMR_CTL_BACKUP_LOCAL,
                 .text = kmr_ctl_text("WARNING: %s.", danger),
                 .refusal = kmr_ctl_text("%s; mount the same directory on all "
                                         "hosts, or add " KMR_CTL_BACKUP_LOCAL,
                                         danger));
}

kmr_err kmr_ctl_backup_reach_plan(struct kmr_ctl_operation *op,
                                  const char *store, bool *ret_is_shared)
{
    const char **hosts =
        kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name);
    g_autofree char *parent = g_path_get_dirname(store);
    const char *directory = access(store, F_OK) == 0 ? store : parent;
    struct token_answer **answers = NULL;
    const char *blind = NULL;

    TRY(show_token(list_other_nodes(&op->vm), directory, &answers));
    KMR_INFO_EACH(answer, answers) {
        if (answer->reply.found) {
            *ret_is_shared = true;
            return 0;
        }
        /* A node that only votes need not mount the backups. */
        if (!blind && !answer->err && kmr_info_contains(hosts, answer->node)) {
            blind = answer->node;
        }
    }
    plan_local(op, store, directory, blind);
    *ret_is_shared = false;
    return 0;
}
