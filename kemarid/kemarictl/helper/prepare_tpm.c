/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps a boot from replacing a guest's TPM by a new or an outdated one.
 *
 * QEMU fills an empty TPM state image from the local swtpm. But the guest may
 * have run under libvirt on another host, or its image may have been lost. So
 * all hosts are asked, and the boot needs them to know at most one state.
 */
#include "kemarictl/helper/prepare_tpm.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"
#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/transfer.h"
#include "storage/image.h"
#include "kemarictl/util/command.h"

#define EMPTY "the TPM state image is empty or missing, and "

json_t *kmr_ctl_prepare_tpm_node(const char *node, const json_t *request)
{
    const char *uuid = kmr_ctl_json_str(request, "uuid");
    g_autofree char *digest = NULL, *text = NULL, *error = NULL;
    g_autoptr(GBytes) state = NULL;

    if (!g_uuid_string_is_valid(uuid)) {
        error = g_strdup("the request has no valid UUID");
    } else if (CATCH(&error, kmr_ctl_swtpm_read(uuid, &state)) == 0 && state) {
        digest = g_compute_checksum_for_bytes(G_CHECKSUM_SHA256, state);
    }
    if (state && kmr_ctl_json_is(request, "holder", node) &&
        g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        text = g_base64_encode(g_bytes_get_data(state, NULL),
                               g_bytes_get_size(state));
    }
    return json_pack("{s:s*, s:s*, s:s*}", "digest", digest, "state", text,
                     "error", error);
}

/* Fetches the state from the node `holder`, and installs it. */
static kmr_err install(const char *uuid, const char *holder, const char *digest)
{
    json_auto_t *request =
        json_pack("{s:s, s:s}", "uuid", uuid, "holder", holder);
    json_auto_t *results = NULL;
    int err = kmr_ctl_nodes_run("read-tpm", request, &results);
    const json_t *result = json_object_get(results, holder);
    gsize len;
    guchar *data = g_base64_decode(kmr_ctl_json_str(result, "state"), &len);
    g_autoptr(GBytes) state = g_bytes_new_take(data, len);

    if (err) {
        return err;
    }
    if (!kmr_ctl_json_is(result, "digest", digest)) {
        return kmr_ctl_fail(-EIO, EMPTY "%s did not send the state that it had",
                            holder);
    }
    if (!json_object_get(result, "state")) {
        return kmr_ctl_fail(
            -EPERM,
            "the TPM's keys need encryption, and so a cluster key; "
            "copy " KMR_SWTPM_DIR "/%s from %s",
            uuid, holder);
    }
    return kmr_ctl_swtpm_write(uuid, state);
}

/* Gives the local swtpm the state that the hosts have, if any. */
static kmr_err fetch_state(const struct kmr_domxml *dom, const char *local)
{
    const char *uuid = kmr_domxml_uuid(dom), *node, *holder = NULL,
               *found = NULL;
    json_auto_t *request = json_pack("{s:s}", "uuid", uuid);
    json_auto_t *hosts = NULL, *results = NULL;
    json_t *unused;

    if (QUIETLY(kmr_ctl_nodes_hosts(kmr_domxml_name(dom), &hosts)) != 0 ||
        QUIETLY(kmr_ctl_nodes_run("read-tpm", request, &results)) != 0) {
        return kmr_ctl_fail(-EIO, EMPTY "not all hosts answer");
    }
    json_object_foreach(hosts, node, unused) {
        const json_t *result = json_object_get(results, node);
        const char *digest =
            json_string_value(json_object_get(result, "digest"));
        const char *error = result ? kmr_ctl_json_str(result, "error")
                                   : "it is offline; start it";

        if (error[0]) {
            return kmr_ctl_fail(-EIO, EMPTY "%s may have the state: %s", node,
                                error);
        }
        if (digest && found && strcmp(digest, found) != 0) {
            return kmr_ctl_fail(
                -ESTALE,
                EMPTY "%s and %s have different states; restore the image, "
                      "or keep " KMR_SWTPM_DIR
                      "/%s only where the guest ran last",
                holder, node, uuid);
        }
        if (digest) {
            found = digest;
            holder = node;
        }
    }
    if (!found || json_object_get(json_object_get(results, local), "digest")) {
        return 0;
    }
    return install(uuid, holder, found);
}

static kmr_err prepare_first_boot(const struct kmr_domxml *dom,
                                  const xmlNode *disk, const char *node)
{
    struct kmr_ctl_transfer transfer = { .vm = kmr_domxml_name(dom) };
    g_autofree char *file = kmr_xml_text(kmr_xml_find(disk, "source/@file"));
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    int err = kmr_ctl_transfer_open(&cluster, &transfer, node);

    /* A guest that is being adopted ran last on this node. */
    if (!err) {
        err = kmr_ctl_transfer_is_pinned(&transfer)
                  ? kmr_ctl_swtpm_recover(kmr_domxml_uuid(dom))
                  : fetch_state(dom, node);
    }
    kmr_ctl_transfer_clear(&transfer);
    if (!err && file &&
        (err = kmr_image_ensure_raw(file, KMR_DOMXML_TPM_BYTES))) {
        err =
            kmr_ctl_fail(err,
                         "cannot create %s: %s; create it with 1 MiB of zeros",
                         file, strerror(-err));
    }
    return err;
}

static kmr_err prepare(const struct kmr_domxml *dom, const char *node)
{
    const xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    const xmlNode *disk = kmr_domxml_tpm_image(root);
    const char *objection = kmr_domxml_tpm_objection(kmr_domxml_tpm(root));
    const char *vm = kmr_domxml_name(dom), *uuid = kmr_domxml_uuid(dom);
    g_autoptr(GBytes) state = NULL;
    int err;

    /* A standby gets the state from its primary. */
    if (kmr_xml_find(root, "metadata/*[namespace-uri()='" KMR_DOMXML_NS
                           "'][@role='standby']")) {
        return kmr_ctl_swtpm_keep_original(uuid);
    }
    if (objection || !disk) {
        return kmr_ctl_fail(-ENOTSUP, "%s; see `kemarictl check`",
                            objection ? objection
                                      : "the TPM needs a volume for its state");
    }
    TRY(kmr_ctl_tpm_image_read(kmr_ctl_disk_read((xmlNode *)disk), &state));
    if (!state) {
        err = prepare_first_boot(dom, disk, node);
    } else if (!(err = kmr_ctl_swtpm_keep_original(uuid))) {
        /* swtpm_setup fails on a file that a power cut has damaged. */
        err = kmr_ctl_swtpm_write(uuid, state);
    }
    if (!err && kmr_saved_state_exists(vm)) {
        err = kmr_ctl_transfer_xml_set_tpm_image(vm, root);
    }
    return err;
}

static int prepare_tpm_main(const struct kmr_ctl_args *args)
{
    struct kmr_domxml_error xml_error = { 0 };
    g_autofree char *error = NULL;
    struct kmr_domxml *dom;

    if (kmr_domxml_read_file("/dev/stdin", &dom, &xml_error) != 0) {
        return kmr_ctl_error_exit_status(xml_error.text);
    }
    if (CATCH(&error, prepare(dom, args->operands[0])) == 0) {
        CATCH(&error, kmr_ctl_swtpm_begin_cache(kmr_domxml_uuid(dom),
                                                kmr_domxml_name(dom)));
    }
    kmr_domxml_free(dom);
    return kmr_ctl_error_exit_status(error);
}

KMR_CTL_COMMAND(prepare_tpm) = {
    .name = "prepare-tpm",
    .operands = "NODE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Provide the TPM's state for the domain XML on stdin",
    .unprivileged = true,
    .main = prepare_tpm_main,
};
