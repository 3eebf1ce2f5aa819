/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prepares all hosts for a VM. This file measures the local disks, sends the
 * request, and prints the results; provision_node.c runs on each node.
 */
#include "kemarictl/define/provision.h"

#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/disk/replica_images.h"

/* Adds the sizes of the replicated disks that are new, or grow, to `sizes`. */
static bool measure(const struct kmr_ctl_provision *provision,
                    const struct kmr_domxml *dom, json_t *sizes,
                    char ret_error[KMR_IMAGE_WHY_MAX])
{
    json_auto_t *images = json_object();
    const char *name;
    json_t *image;

    if (!kmr_ctl_replica_images_from_domain(dom, images, ret_error)) {
        return false;
    }
    json_object_foreach(images, name, image) {
        uint64_t grown = provision->grow_bytes;
        const char *path = kmr_ctl_json_str(image, "path");
        struct kmr_image now;

        if (!kmr_ctl_json_is(image, "kind", "disk") ||
            (provision->disk && strcmp(provision->disk, name) != 0)) {
            continue;
        }
        /* kemarid creates this node's TPM state image later. */
        if (strcmp(name, KMR_DOMXML_TPM_TARGET) == 0 &&
            access(path, F_OK) != 0) {
            now = (struct kmr_image){ .virtual_bytes = KMR_DOMXML_TPM_BYTES };
        } else if (kmr_image_inspect(path, kmr_ctl_json_str(image, "format"), 0,
                                     &now, ret_error) != 0) {
            return false;
        }
        json_object_set_new(
            sizes, name,
            json_pack("{s:I, s:I}", "bytes",
                      (json_int_t)(grown ? grown : now.virtual_bytes), "room",
                      (json_int_t)(grown ? grown - MIN(grown, now.virtual_bytes)
                                         : now.allocated_bytes)));
    }
    return true;
}

/* Returns the request of provision_node.h, or NULL after an error message. */
static json_t *build_request(const struct kmr_ctl_provision *provision,
                             const struct kmr_domxml *dom)
{
    g_autofree char *source = kmr_ctl_nodes_local();
    json_auto_t *hosts =
        source ? kmr_ctl_nodes_hosts(kmr_domxml_name(dom)) : NULL;
    json_auto_t *sizes = json_object();
    char error[KMR_IMAGE_WHY_MAX];

    if (!hosts) {
        return NULL;
    }
    if (provision->replicated && !measure(provision, dom, sizes, error)) {
        fprintf(stderr, "%s: %s\n", source, error);
        return NULL;
    }
    if (!provision->replicated && provision->grow_bytes != 0) {
        json_object_set_new(sizes, provision->disk,
                            json_pack("{s:I}", "bytes",
                                      (json_int_t)provision->grow_bytes));
    }
    return json_pack("{s:s, s:s, s:O, s:O, s:b, s:b, s:b, s:b}", "xml",
                     provision->xml, "source", source, "hosts", hosts, "sizes",
                     sizes, "replicated", provision->replicated, "new",
                     !provision->disk, "grow", provision->grow_bytes != 0,
                     "apply", provision->apply);
}

/* Prints the `result` of a host, and returns true if it has no error. */
static bool report(const char *node, const json_t *result)
{
    const json_t *errors = json_object_get(result, "errors"), *line;
    size_t i;

    if (!result) {
        fprintf(stderr, "%s: the node or its kemarid is offline; start it\n",
                node);
        return false;
    }
    json_array_foreach(json_object_get(result, "actions"), i, line) {
        printf("  %s: %s\n", node, json_string_value(line));
    }
    fflush(stdout);
    json_array_foreach(errors, i, line) {
        fprintf(stderr, "%s: %s\n", node, json_string_value(line));
    }
    return json_array_size(errors) == 0;
}

bool kmr_ctl_provision(const struct kmr_ctl_provision *provision)
{
    json_auto_t *request = NULL, *results = NULL;
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    const char *node;
    json_t *unused;
    bool ok = true;

    if (kmr_domxml_read_text(provision->xml, strlen(provision->xml),
                             "the domain XML", &dom, &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        return false;
    }
    request = build_request(provision, dom);
    kmr_domxml_free(dom);
    results = request ? kmr_ctl_nodes_run("provision", request) : NULL;
    if (!results) {
        return false;
    }
    json_object_foreach(json_object_get(request, "hosts"), node, unused) {
        ok &= report(node, json_object_get(results, node));
    }
    return ok;
}
