/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the domains of this node's libvirt that Kemari does not manage. */
#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "common/proc.h"
#include "common/vm_id.h"
#include "hypervisor/qmp_client.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/task.h"

#define LIST_TIMEOUT_MS 30000u

#define CANDIDATE(X, OPTIONAL) \
    X(name, TEXT)              \
    X(vm, TEXT)                \
    X(running, BOOL)
KMR_INFO_TYPE(candidate, CANDIDATE);
#define LISTING(X, OPTIONAL) X(domains, LIST(candidate))
KMR_INFO_TYPE(listing, LISTING);

static bool is_candidate(const char *name)
{
    g_autofree char *vm = kmr_vm_id(name);
    struct kmr_proc proc;

    return kmr_vm_id_is_domain_name(name) &&
           kmr_proc_of_domain(NULL, vm, KMR_QMP_CLIENT_DIR, &proc) != 0;
}

/* Adds the active or the inactive domains. */
static kmr_err add_domains(struct kmr_info_listing *listing, bool running)
{
    g_autofree char *out = NULL;

    TRY(kmr_ctl_program_virsh(KMR_ARGV("list", "--name",
                                       running ? NULL : "--inactive"),
                              NULL, LIST_TIMEOUT_MS, &out));
    for (char **name = kmr_ctl_split(out, "\n"); *name; name++) {
        if (is_candidate(*name)) {
            struct kmr_info_candidate domain = {
                .name = *name,
                .vm = kmr_ctl_keep(kmr_vm_id(*name), g_free),
                .running = running,
            };

            KMR_CTL_APPEND_COPY(listing->domains, domain);
        }
    }
    return 0;
}

static int domains_main(const struct kmr_ctl_args *args)
{
    struct kmr_info_listing listing = {};

    if (add_domains(&listing, true) != 0 || add_domains(&listing, false) != 0) {
        return kmr_ctl_error_report(
            kmr_ctl_error_prefix(-EIO, "cannot list the domains: "));
    }
    KMR_INFO_SORT(listing.domains, name);
    if (args->format != KMR_CTL_TEXT) {
        json_auto_t *json = kmr_info_listing_write(&listing);

        kmr_ctl_output_print(json, args->format);
        return KMR_CTL_SUCCESS;
    }
    KMR_INFO_EACH(domain, listing.domains) {
        puts(domain->name);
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
