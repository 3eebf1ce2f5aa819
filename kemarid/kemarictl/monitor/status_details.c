/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints each known fact about a VM under a label. See status_details.h. */
#include "kemarictl/monitor/status_details.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/terminal.h"
#include "kemarictl/vm/domain.h"

G_GNUC_PRINTF(2, 3)
static void print_line(const char *label, const char *format, ...)
{
    va_list args;

    printf("  %-9s ", label);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
}

static void print_instance(const char *role,
                           const struct kmr_info_instance *qemu)
{
    if (!qemu->present) {
        return;
    }
    printf("  %-9s %s (instance %s)", role, qemu->node, qemu->instance);
    if (*qemu->qemu) {
        printf(", QEMU %s", qemu->qemu);
    }
    puts(qemu->outdated ? " (old)" : "");
}

/*
 * A spare is a third QEMU, which prepares to become the next standby. Its state
 * goes below its own line, or gets the label if there is no spare.
 */
static void print_spare(const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;
    const char *state = spare->state;
    const char *reason = pair->spare_plan.reason;

    if (!*state && !kmr_ctl_pair_status_lacks_spare(pair)) {
        return;
    }
    print_instance("spare", &pair->spare);
    printf("  %-9s %s", *state ? "" : "spare", *state ? state : "none");
    if (strcmp(state, "copying") == 0) {
        printf(" %lld%%", spare->progress);
    } else if (strcmp(state, "following") == 0) {
        printf(", %lld ms behind", spare->lag_ms);
    }
    printf("%s%s\n", *reason ? ": " : "", reason);
}

static void print_cost(const struct kmr_info_cost *cost)
{
    if (!cost->present) {
        return;
    }
    printf("  %-9s %.1f Mbit/s", "cost", (double)cost->bytes_per_s * 8 / 1e6);
    if (cost->link_mbit) {
        printf(", %.1f %% of the link", (double)cost->link_permille / 10);
    }
    printf("; frozen %.1f %% of the time\n",
           (double)cost->frozen_permille / 10);
}

static void print_stream(const struct kmr_info_pair *pair)
{
    const struct kmr_info_bottleneck *bottleneck = &pair->bottleneck;
    long long period_ms = pair->checkpoint_period_ms;

    if (period_ms) {
        print_line("period", "output waits for a checkpoint every %lld ms",
                   period_ms);
    }
    if (bottleneck->present) {
        print_line("output", "waits most for %s (%lld %% of the delay)",
                   bottleneck->text, bottleneck->percent);
    }
    if (pair->compressed) {
        print_line("stream", "compressed with zstd");
    }
}

static void print_quantiles(const char *title,
                            const struct kmr_info_quantiles *quantiles)
{
    if (quantiles->max > 0) {
        print_line(title, "p50 %lld  p95 %lld  p99 %lld  max %lld us",
                   quantiles->p50, quantiles->p95, quantiles->p99,
                   quantiles->max);
    }
}

static void print_verify(const struct kmr_info_pair *pair)
{
    const struct kmr_info_verify *verify = &pair->verify;
    time_t verified = (time_t)verify->verified;
    char when[32];
    struct tm tm;

    if (g_str_equal(verify->state, "running")) {
        print_line("verify", "%d %% done",
                   kmr_ctl_pair_status_verify_percent(pair));
    } else if (verified && localtime_r(&verified, &tm) &&
               strftime(when, sizeof(when), "%F %R", &tm)) {
        print_line("verified", "%s", when);
    }
}

static void print_disks(const struct kmr_info_replicated_disks *disks)
{
    size_t count = 0;

    if (!disks->present) {
        return;
    }
    printf("  %-9s replicated", "disks");
    KMR_INFO_EACH(node, disks->current) {
        const struct kmr_info_replica *replica =
            KMR_INFO_FIND(disks->replicas, node, node);

        if (!replica || !replica->unusable) {
            printf("%s %s", count++ ? " and" : "; up to date on", node);
        }
    }
    putchar('\n');
    KMR_INFO_EACH(disk, disks->disks) {
        print_line("", "%s", disk->text);
    }
    KMR_INFO_EACH(replica, disks->replicas) {
        print_line("", "%s", replica->text);
        /* Each choice suggests a command for this replica. */
        KMR_INFO_EACH(choice, replica->choices) {
            print_line("", "  %s", choice);
        }
    }
}

static void print_network(const struct kmr_info_pair *pair)
{
    if (*pair->network.reason ||
        (*pair->network.state && kmr_ctl_pair_status_is(pair, "protected"))) {
        print_line("network", "%s", pair->network.state);
    }
}

static void print_transport(const struct kmr_info_pair *pair)
{
    const char *used = pair->transport.used;

    if (*pair->transport.fallback) {
        print_line("transport", "tcp instead of smc-r: %s",
                   pair->transport.fallback);
    } else if (*used) {
        print_line("transport", "%s%s", used,
                   strcmp(used, "smc-r") == 0 ? " (RDMA, experimental)" : "");
    }
}

static void print_progress(const struct kmr_info_pair *pair)
{
    printf(" %lld%%", pair->progress);
    if (pair->left_s > 120) {
        printf(" (about %lld min left)", (pair->left_s + 30) / 60);
    } else if (pair->left_s > 0) {
        printf(" (about %lld s left)", pair->left_s);
    }
}

/* The first line is like "vm0: protected since 14:02:11 (node1 -> node2)". */
static void print_headline(const char *name, const struct kmr_info_pair *pair)
{
    const char *primary = pair->primary.node;
    const char *standby = pair->standby.node;
    const char *since = kmr_ctl_summary_since(pair);

    printf("%s: %s", name, kmr_ctl_summary_state(pair));
    if (kmr_ctl_summary_has_progress(pair)) {
        print_progress(pair);
    }
    if (*since) {
        printf(" since %s", since);
    }
    if (*primary) {
        printf(" (%s%s%s)", primary, *standby ? " -> " : "", standby);
    }
    /* A monitoring system may show only the first line. */
    if (pair->diagnosis && kmr_ctl_terminal_columns() == 0) {
        printf(": %s", pair->diagnosis[0]->cause);
    }
    putchar('\n');
}

static void print_checkpoints(const struct kmr_info_pair *pair)
{
    if (pair->checkpoints > 0) {
        print_line("engine", "%lld checkpoints, the last one %lld ms ago",
                   pair->checkpoints, pair->lag_ms);
    }
    print_cost(&pair->cost);
    /*
     * Each checkpoint freezes the guest, and then awaits the standby's ack. The
     * guest's output is held until then.
     */
    print_quantiles("freeze", &pair->freeze_us);
    print_quantiles("ack", &pair->ack_us);
    print_quantiles("hold", &pair->stream.hold_us);
}

void kmr_ctl_status_details_print(const struct kmr_ctl_cluster *cluster,
                                  const struct kmr_info_pair *pair)
{
    const char *name = kmr_ctl_domain_name(pair->name);
    const char *backup = kmr_ctl_summary_backup_age(cluster, pair->name);

    print_headline(name, pair);
    if (strcmp(name, pair->name) != 0) {
        print_line("ID", "%s", pair->name);
    }
    if (*pair->unmanaged_on) {
        print_line("libvirt",
                   "a domain of this name runs on %s, outside Kemari",
                   pair->unmanaged_on);
    }
    print_instance("primary", &pair->primary);
    print_instance("standby", &pair->standby);
    print_spare(pair);
    print_transport(pair);
    print_network(pair);
    if (*pair->display) {
        print_line("display", "%s on %s", pair->display, pair->primary.node);
    }
    print_disks(&pair->replicated_disks);
    if (pair->reserved) {
        print_line("disks", "reserved: only the primary can write");
    }
    print_verify(pair);
    if (backup) {
        print_line("backup", "%s", backup);
    }
    print_checkpoints(pair);
    print_stream(pair);
}
