/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps a boot from replacing a guest's TPM by a new or an outdated one.
 *
 * QEMU fills an empty TPM state image from the local swtpm. But the guest may
 * have run under libvirt on another host, or its image may have been lost. So
 * all hosts are asked, and the boot needs them to know at most one state.
 */
#include <errno.h>

#include "common/ipc.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/transfer.h"
#include "storage/image.h"

#define EMPTY "the TPM state image is empty or missing, and "

#define READ_REQUEST(X, OPTIONAL) \
    X(uuid, TEXT)                 \
    X(holder, TEXT) /* Only this node sends the state. */
#define READ_REPLY(X, OPTIONAL) \
    OPTIONAL(digest, TEXT)      \
    OPTIONAL(state, TEXT)
KMR_CTL_TASK(read_tpm, READ_REQUEST, READ_REPLY, .name = "read-tpm");

static kmr_err read_tpm_run(const struct read_tpm_request *request,
                            struct read_tpm_reply *reply)
{
    g_autoptr(GBytes) state = NULL;

    if (!g_uuid_string_is_valid(request->uuid)) {
        return kmr_ctl_fail(-EINVAL, "the request has no valid UUID");
    }
    TRY(kmr_ctl_swtpm_read(request->uuid, &state));
    if (!state) {
        return 0;
    }

    char *digest = g_compute_checksum_for_bytes(G_CHECKSUM_SHA256, state);

    KMR_INFO_SET(reply, digest, kmr_ctl_keep(digest, g_free));
    if (strcmp(request->holder, kmr_ctl_task_node()) == 0 &&
        g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        char *text = g_base64_encode(g_bytes_get_data(state, NULL),
                                     g_bytes_get_size(state));

        KMR_INFO_SET(reply, state, kmr_ctl_keep(text, g_free));
    }
    return 0;
}

/* Fetches the state from the node `holder`, and installs it. */
static kmr_err install(const char *uuid, const char *holder, const char *digest)
{
    struct read_tpm_request request = { .uuid = uuid, .holder = holder };
    struct read_tpm_reply reply;

    TRY(KMR_CTL_CALL(read_tpm, holder, &request, &reply));
    if (strcmp(reply.digest, digest) != 0) {
        return kmr_ctl_fail(-EIO, EMPTY "%s did not send the state that it had",
                            holder);
    }
    if (!reply.has_state) {
        return kmr_ctl_fail(
            -EPERM,
            "the TPM's keys need encryption, and so a cluster key; "
            "copy " KMR_SWTPM_DIR "/%s from %s",
            uuid, holder);
    }

    gsize bytes;
    guchar *data = g_base64_decode(reply.state, &bytes);
    g_autoptr(GBytes) state = g_bytes_new_take(data, bytes);

    return kmr_ctl_swtpm_write(uuid, state);
}

/* Gives the local swtpm the state that the hosts have, if any. */
static kmr_err fetch_state(const char **hosts,
                           const struct kmr_ctl_domain *domain,
                           const char *local)
{
    struct read_tpm_request request = { .uuid = domain->uuid };
    struct read_tpm_answer **answers = NULL;
    const struct read_tpm_answer *holder = NULL;
    bool is_here = false;

    TRY(kmr_ctl_error_prefix(KMR_CTL_CALL_EACH(read_tpm, hosts, &request,
                                               &answers),
                             EMPTY "not all hosts answer: "));
    KMR_INFO_EACH(answer, answers) {
        if (answer->err) {
            return kmr_ctl_fail(-EIO, EMPTY "%s may have the state: %s",
                                answer->node,
                                answer->offline ? "it is offline; start it"
                                                : answer->error);
        }
        if (!answer->reply.has_digest) {
            continue;
        }
        if (holder && strcmp(answer->reply.digest, holder->reply.digest) != 0) {
            return kmr_ctl_fail(
                -ESTALE,
                EMPTY "%s and %s have different states; restore the image, "
                      "or keep " KMR_SWTPM_DIR
                      "/%s only where the guest ran last",
                holder->node, answer->node, domain->uuid);
        }
        holder = answer;
        is_here |= strcmp(answer->node, local) == 0;
    }
    if (!holder || is_here) {
        return 0;
    }
    return install(domain->uuid, holder->node, holder->reply.digest);
}

static kmr_err provide_state(const struct kmr_ctl_domain *domain,
                             const char *node)
{
    struct kmr_ctl_transfer transfer = { .vm = domain->vm };
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { 0 };

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));

    int err = kmr_ctl_transfer_open(&cluster, &transfer, node);
    bool is_adopted = !err && kmr_ctl_transfer_is_pinned(&transfer);

    kmr_ctl_transfer_clear(&transfer);
    TRY(err);
    /* A guest that is being adopted ran last on this node. */
    return is_adopted
               ? kmr_ctl_swtpm_recover(domain->uuid)
               : fetch_state(kmr_ctl_nodes_hosts(cluster.config, domain->vm),
                             domain, node);
}

static kmr_err create_image(const struct kmr_ctl_disk *image)
{
    if (image->kind != KMR_CTL_DISK_FILE) {
        return 0;
    }

    int err = kmr_image_ensure_raw(image->path, KMR_DOMXML_TPM_BYTES);

    if (err) {
        return kmr_ctl_fail(
            err, "cannot create %s: %s; create it with 1 MiB of zeros",
            image->path, strerror(-err));
    }
    return 0;
}

static kmr_err prepare_primary(const struct kmr_ctl_domain *domain,
                               const char *node)
{
    const char *objection =
        kmr_domxml_tpm_objection(kmr_domxml_tpm(domain->root));
    g_autoptr(GBytes) state = NULL;

    if (objection || !domain->tpm_image) {
        return kmr_ctl_fail(-ENOTSUP, "%s; see `kemarictl check`",
                            objection ? objection
                                      : "the TPM needs a volume for its state");
    }
    TRY(kmr_ctl_tpm_image_read(domain->tpm_image, &state));
    if (state) {
        TRY(kmr_ctl_swtpm_keep_original(domain->uuid));
        /* swtpm_setup fails on a file that a power cut has damaged. */
        TRY(kmr_ctl_swtpm_write(domain->uuid, state));
    } else {
        TRY(provide_state(domain, node));
        TRY(create_image(domain->tpm_image));
    }
    if (kmr_saved_state_exists(domain->vm)) {
        return kmr_ctl_transfer_xml_set_tpm_image(domain->vm, domain->root);
    }
    return 0;
}

static kmr_err prepare(const char *node)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_read_file("/dev/stdin", &domain));
    /* A standby gets the state from its primary. */
    if (kmr_xml_find(domain->root, "metadata/*[namespace-uri()='" KMR_DOMXML_NS
                                   "'][@role='standby']")) {
        TRY(kmr_ctl_swtpm_keep_original(domain->uuid));
    } else {
        TRY(prepare_primary(domain, node));
    }
    return kmr_ctl_swtpm_begin_cache(domain->uuid, domain->vm);
}

static int prepare_tpm_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_error_report(prepare(args->operands[0]));
}

KMR_CTL_COMMAND(prepare_tpm) = {
    .name = "prepare-tpm",
    .operands = "NODE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Provide the TPM's state for the domain XML on stdin",
    .unprivileged = true,
    .main = prepare_tpm_main,
};
