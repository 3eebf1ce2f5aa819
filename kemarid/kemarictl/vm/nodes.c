/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, and asks their kemarids to run a task. */
#include "kemarictl/vm/nodes.h"

#include <stdio.h>

#include <glib.h>

#include "common/ipc.h"
#include "core/ownership_record.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"

#define TASK_WAIT_MS 65000 /* kemarid gives up first. */

json_t *kmr_ctl_nodes_run(const char *task, json_t *request)
{
    json_auto_t *message =
        json_pack("{s:s, s:O?}", "task", task, "request", request);
    g_autofree char *text = json_dumps(message, JSON_COMPACT);
    g_autofree char *out = NULL, *err = NULL;
    int code =
        kmr_ipc_call(2, KMR_ARGV("task", text), TASK_WAIT_MS, &out, &err);
    json_auto_t *reply = code == 0 ? json_loads(out, 0, NULL) : NULL;
    json_t *results = json_object_get(reply, "nodes"), *result;
    bool complete = true;
    const char *node;

    if (!results) {
        fprintf(stderr, "cannot ask the nodes: %s\n",
                code < 0 ? kmr_ctl_client_strerror(code) : err);
        return NULL;
    }
    json_object_foreach(results, node, result) {
        if (json_is_null(result)) {
            fprintf(stderr, "%s did not answer; see kemarid's log there\n",
                    node);
            complete = false;
        }
    }
    return complete ? json_incref(results) : NULL;
}

json_t *kmr_ctl_nodes_hosts(const char *vm)
{
    /* A node on which the VM is never probed only votes. */
    g_autofree char *xpath = g_strdup_printf(
        "/cib/configuration/nodes/node[not(@type='remote')]"
        "[not(@uname=//rsc_location[@resource-discovery='never']"
        "[@rsc='%s' or @rsc='%s-clone' or @rsc-pattern='.*']/@node)]",
        vm, vm);
    g_autofree char *error = NULL;
    char name[KMR_NODE_MAX];
    json_t *hosts;
    xmlDoc *doc;

    if (kmr_ctl_cib_query(xpath, &doc, &error) != 0) {
        fprintf(stderr, "%s\n", error);
        return NULL;
    }
    hosts = json_object();
    for (xmlNode *n = xmlFirstElementChild(xmlDocGetRootElement(doc)); n;
         n = xmlNextElementSibling(n)) {
        if (kmr_xml_prop(n, "uname", name, sizeof(name))) {
            json_object_set_new(hosts, name, json_true());
        }
    }
    xmlFreeDoc(doc);
    return hosts;
}

char *kmr_ctl_nodes_local(void)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);

    if (!status) {
        fputs("kemarid does not answer; run: systemctl status kemarid\n",
              stderr);
        return NULL;
    }
    return g_strdup(kmr_ctl_json_str(status, "node"));
}
