/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Grants and revokes booth's manual tickets; see site_ticket.h. */
#include "kemarictl/backup/site_ticket.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/cib.h"

#define TOOL_TIMEOUT_MS 10000u
/* booth may look at a manual ticket only once a minute. */
#define COMMIT_TIMEOUT_MS 90000u

static kmr_err run(const char *const *argv, char **ret_out)
{
    return kmr_ctl_program_run(argv, NULL, TOOL_TIMEOUT_MS, ret_out) ? -EIO : 0;
}

/* Gets whether this site, or the one that `option` names, has the ticket. */
static kmr_err ask_booth(const char *ticket, const char *option, bool *ret_held)
{
    g_autofree char *name = g_regex_escape_string(ticket, -1);
    const char *pattern =
        kmr_ctl_text("^ticket: %s, leader: ([^, ]+).* \\[manual mode\\]$",
                     name);
    g_autofree char *list = NULL, *peers = NULL;

    if (run(KMR_ARGV("booth", "list", option), &list) != 0 ||
        run(KMR_ARGV("booth", "peers", option), &peers) != 0) {
        return kmr_ctl_fail(
            -EHOSTDOWN,
            "booth does not answer (%s); check its resource with `pcs status`; "
            "on Linux 6.9 or later, it needs version 1.2",
            kmr_ctl_last_error());
    }
    g_auto(GStrv) parts =
        g_regex_split_simple(pattern, list, G_REGEX_MULTILINE, 0);

    if (g_strv_length(parts) < 2) {
        return kmr_ctl_fail(
            -ENOENT,
            "booth has no ticket %s with `mode = manual`; add it to "
            "booth.conf, and restart booth",
            ticket);
    }
    /* Without a majority, booth does not tell Pacemaker of a forced grant. */
    if (!strstr(peers, "arbitrator ")) {
        return kmr_ctl_fail(
            -EINVAL,
            "booth could not grant %s after the loss of a site; add an "
            "arbitrator to booth.conf",
            ticket);
    }
    /* A site's peers are all members except itself. */
    *ret_held = g_ascii_strcasecmp(parts[1], "none") != 0 &&
                !strstr(peers, kmr_ctl_text(" %s,", parts[1]));
    return 0;
}

kmr_err kmr_ctl_site_ticket_check(const char *ticket)
{
    bool held;

    return ask_booth(ticket, NULL, &held);
}

bool kmr_ctl_site_ticket_is_at_peer(const char *ticket)
{
    bool held = false;

    return QUIETLY(ask_booth(ticket, "-sother", &held)) == 0 && held;
}

/* The client's exit status does not tell whether the CIB has the result. */
static kmr_err change(const char *const *argv, const char *ticket, bool granted)
{
    struct kmr_ctl_wait wait = { .timeout_ms = COMMIT_TIMEOUT_MS };

    /* booth writes the ticket to the CIB, which boots or stops the VM. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_WRITES_CIB, NULL));
    printf("asking booth to %s the ticket %s\n", argv[1], ticket);
    QUIETLY(run(argv, NULL));
    while (kmr_ctl_wait_next(&wait)) {
        g_autofree char *out = NULL;

        if (QUIETLY(run(KMR_ARGV("crm_ticket", "--ticket", ticket,
                                 "--get-attr=granted", "--default=false"),
                        &out)) == 0 &&
            g_str_has_prefix(out, "true") == granted) {
            return 0;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "booth did not %s the ticket %s; check with `booth peers` that it "
        "reaches the arbitrator, and repeat the command",
        argv[1], ticket);
}

kmr_err kmr_ctl_site_ticket_grant(const char *ticket)
{
    return change(KMR_ARGV("booth", "grant", "-F", ticket), ticket, true);
}

kmr_err kmr_ctl_site_ticket_revoke(const char *ticket)
{
    bool held = false;

    TRY(ask_booth(ticket, NULL, &held));
    /* booth would pass the request to the other site, and stop the VM there. */
    return held ? change(KMR_ARGV("booth", "revoke", ticket), ticket, false)
                : 0;
}

static kmr_err assume(xmlNode *config, const char *ticket, const char *granted)
{
    xmlNode *status = kmr_xml_ensure_child(config->parent, "status");

    kmr_ctl_cib_put(kmr_xml_ensure_child(status, "tickets"),
                    "<ticket_state id='%s' granted='%s'/>", ticket, granted);
    return 0;
}

kmr_err kmr_ctl_site_ticket_assume_granted(xmlNode *config, const void *ticket)
{
    return assume(config, ticket, "true");
}

kmr_err kmr_ctl_site_ticket_assume_revoked(xmlNode *config, const void *ticket)
{
    return assume(config, ticket, "false");
}
