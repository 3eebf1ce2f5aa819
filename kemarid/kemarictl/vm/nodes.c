/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, and asks their kemarids to run a task. */
#include "kemarictl/vm/nodes.h"

#include <stdio.h>

#include <glib.h>

#include "core/ownership_record.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/placeholder.h"
#include "kemarictl/vm/vm_resource.h"

#define TASK_WAIT_MS 65000 /* kemarid gives up first. */
#define MEMBER "nodes/node[not(@type='remote')]"
/* A node on which a VM is never probed only votes. */
#define NO_PROBE "constraints/rsc_location[@resource-discovery='never']"

/* Release 0.2 has these tasks only as members of a request for "provision". */
static const char *const wrapped[] = { "checksum", "copy", NULL };

static void wrap(json_t *message, const char *task, json_t *request)
{
    if (g_strv_contains(wrapped, task) && kmr_ctl_client_may_have_0_2()) {
        json_object_update_new(message,
                               json_pack("{s:s, s:{s:O}}", "task", "provision",
                                         "request", task, request));
    }
}

void kmr_ctl_nodes_unwrap(json_t *message)
{
    for (const char *const *task = wrapped; *task; task++) {
        json_t *request =
            json_object_get(json_object_get(message, "request"), *task);

        if (request && kmr_ctl_json_is(message, "task", "provision")) {
            json_object_update_new(message,
                                   json_pack("{s:s, s:O}", "task", *task,
                                             "request", request));
        }
    }
}

static kmr_err broadcast(const char *wait_for, const char *task,
                         json_t *request, json_t **ret_results)
{
    json_auto_t *message = json_pack("{s:s, s:O?, s:s*}", "task", task,
                                     "request", request, "wait_for", wait_for);
    g_autofree char *text = NULL;
    json_auto_t *reply = NULL;
    int err;

    wrap(message, task, request);
    text = json_dumps(message, JSON_COMPACT);
    err = kmr_ctl_client_call(KMR_ARGV("task", text), TASK_WAIT_MS, &reply);
    *ret_results = json_incref(json_object_get(reply, "nodes"));
    return kmr_ctl_error_prefix(err, "cannot ask the nodes: ");
}

static kmr_err require_answer(const char *node, const json_t *result)
{
    return result && !json_is_null(result)
               ? 0
               : kmr_ctl_fail(-ETIMEDOUT,
                              "%s did not answer; see kemarid's log there",
                              node);
}

kmr_err kmr_ctl_nodes_run(const char *task, json_t *request,
                          json_t **ret_results)
{
    json_auto_t *results = NULL;
    int err = broadcast(NULL, task, request, &results);
    const char *node;
    json_t *result;

    json_object_foreach(results, node, result) {
        err = err ? err : require_answer(node, result);
    }
    if (!err) {
        *ret_results = json_incref(results);
    }
    return err;
}

kmr_err kmr_ctl_nodes_run_on(const char *node, const char *task,
                             json_t *request, char **ret_out)
{
    json_auto_t *results = NULL;
    const json_t *result;
    int err;

    json_object_set_new(request, "node", json_string(node));
    err = broadcast(node, task, request, &results) ? -EIO : 0;
    result = json_object_get(results, node);
    if (err) {
        return err;
    }
    TRY(require_answer(node, result));
    if (json_object_get(result, "error")) {
        err = (int)kmr_ctl_json_int(result, "code");
        return kmr_ctl_fail(err ? err : -EIO, "%s",
                            kmr_ctl_json_str(result, "error"));
    }
    if (ret_out) {
        *ret_out = g_strdup(kmr_ctl_json_str(result, "out"));
    }
    return 0;
}

kmr_err kmr_ctl_nodes_virsh(const char *node, const char *const *args,
                            const char *input, char **ret_out)
{
    json_auto_t *request = json_pack("{s:[], s:s*}", "args", "input", input);

    for (; *args; args++) {
        json_array_append_new(json_object_get(request, "args"),
                              json_string(*args));
    }
    return kmr_ctl_nodes_run_on(node, "virsh", request, ret_out);
}

/* Before and during an adoption, another resource has the VM's constraints. */
static bool applies_to(const xmlNode *location, const char *vm)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(location, "@rsc"));
    g_autofree char *placeholder = g_strdup_printf(KMR_CTL_PLACEHOLDER_ID, vm);
    g_autofree char *managed = NULL;
    struct kmr_ctl_vm_resource resource;

    if (!id) {
        return kmr_xml_prop_is(location, "rsc-pattern", ".*");
    }
    resource = kmr_ctl_vm_resource_parse(
        kmr_xml_findf(location, "//primitive[(.|..)/@id='%s']", id));
    managed = kmr_ctl_vm_resource_vm(&resource);
    return strcmp(managed, vm) == 0 || strcmp(id, placeholder) == 0;
}

kmr_err kmr_ctl_nodes_hosts(const char *vm, json_t **ret_hosts)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    int err = kmr_ctl_cib_read(&cib);
    char name[KMR_NODE_MAX];
    const xmlNode *n;

    if (err) {
        return err;
    }
    *ret_hosts = json_object();
    for (int i = 1; (n = kmr_xml_findf(cib.config, MEMBER "[%d]", i)); i++) {
        kmr_xml_prop(n, "uname", name, sizeof(name));
        json_object_set_new(*ret_hosts, name, json_true());
    }
    for (int i = 1; (n = kmr_xml_findf(cib.config, NO_PROBE "[%d]", i)); i++) {
        if (kmr_xml_prop(n, "node", name, sizeof(name)) && applies_to(n, vm)) {
            json_object_del(*ret_hosts, name);
        }
    }
    return 0;
}

bool kmr_ctl_nodes_is_first_host(const char *vm, const char *local)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    json_auto_t *hosts = NULL;

    if (QUIETLY(kmr_ctl_nodes_hosts(vm, &hosts)) != 0) {
        return false;
    }
    status = kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    KMR_INFO_EACH(name, status->nodes) {
        if (json_object_get(hosts, name) && strcmp(name, local) < 0) {
            return false;
        }
    }
    return json_object_get(hosts, local);
}
