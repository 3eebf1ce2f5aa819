/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the domains of this node's libvirt that Kemari does not manage. */
#include <stdio.h>

#include <glib.h>

#include "common/proc.h"
#include "common/vm_id.h"
#include "hypervisor/qmp_client.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"

#define LIST_TIMEOUT_MS 30000u

static bool is_candidate(const char *name)
{
    g_autofree char *vm = kmr_vm_id(name);
    struct kmr_proc proc;

    return kmr_vm_id_is_domain_name(name) &&
           kmr_proc_of_domain(NULL, vm, KMR_QMP_CLIENT_DIR, &proc) != 0;
}

/* Adds the active or the inactive domains. */
static kmr_err add_domains(json_t *domains, bool running)
{
    g_autofree char *out = NULL;

    TRY(kmr_ctl_program_virsh(KMR_ARGV("list", "--name",
                                       running ? NULL : "--inactive"),
                              NULL, LIST_TIMEOUT_MS, &out));
    g_auto(GStrv) names = g_strsplit(out, "\n", -1);

    for (char **name = names; *name; name++) {
        if (is_candidate(*name)) {
            g_autofree char *vm = kmr_vm_id(*name);
            json_auto_t *domain = json_pack("{s:s, s:s, s:b}", "name", *name,
                                            "vm", vm, "running", running);

            kmr_ctl_json_insert_by_name(domains, domain);
        }
    }
    return 0;
}

static kmr_err list_domains(json_t *domains)
{
    TRY(add_domains(domains, true));
    return add_domains(domains, false);
}

static int domains_main(const struct kmr_ctl_args *args)
{
    json_t *domains = json_array(), *domain;
    json_auto_t *root = json_pack("{s:o}", "domains", domains);
    size_t i;

    TRY(kmr_ctl_error_report(
        kmr_ctl_error_prefix(list_domains(domains),
                             "cannot list the domains: ")));
    if (args->format != KMR_CTL_TEXT) {
        kmr_ctl_output_print(root, args->format);
        return KMR_CTL_SUCCESS;
    }
    json_array_foreach(domains, i, domain) {
        puts(kmr_ctl_json_str(domain, "name"));
    }
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(domains) = {
    .name = "domains",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "List this node's domains that Kemari does not manage",
    .unprivileged = true,
    .main = domains_main,
};
