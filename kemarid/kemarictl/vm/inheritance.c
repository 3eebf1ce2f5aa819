/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Passes a VirtualDomain resource's settings on to the clone, by one table, and
 * reports those that are lost. See inheritance.h.
 */
#include "kemarictl/vm/inheritance.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/former_settings.h"
#include "kemarictl/vm/task.h"

#define TIMEOUT_MAX_S 3600u /* Kemari's agent accepts no more. */
#define DESTROY_S 5u /* VirtualDomain keeps this of its timeout for the kill. */

/* The clone that gets the settings, and its VM. */
struct heir {
    xmlNode *clone;
    const char *vm;
};

/* ---- The ways to keep a setting ---- */

/* Each one returns NULL, or else why the clone cannot have the setting. */
typedef const char *keep_fn(const struct heir *heir,
                            const struct kmr_ctl_former_setting *setting);

static const char *copy_meta(const struct heir *heir,
                             const struct kmr_ctl_former_setting *setting)
{
    if (setting->has_rule) {
        return "it depends on a rule; set it on the clone";
    }
    kmr_ctl_cib_set_meta(heir->clone, setting->key + strlen("meta "),
                         setting->value);
    return NULL;
}

static const char *copy_description(
    const struct heir *heir, const struct kmr_ctl_former_setting *setting)
{
    kmr_xml_set(heir->clone, "description", setting->value);
    return NULL;
}

/*
 * Keeps on-fail=block for the stop. The demote needs no copy: the agent itself
 * blocks a failed one, unless that has an on-fail.
 */
static const char *copy_block(const struct heir *heir,
                              const struct kmr_ctl_former_setting *setting)
{
    if (setting->has_rule || !g_str_equal(setting->value, "block")) {
        return "after a failed stop, Pacemaker fences the node or blocks";
    }
    kmr_xml_set(kmr_xml_find(heir->clone, ".//op[@name='stop']"), "on-fail",
                "block");
    return NULL;
}

/* Kemari's own timeouts are the least that its agent needs. */
static void raise_timeout(const struct heir *heir, const char *action,
                          unsigned seconds)
{
    seconds = MIN(seconds, TIMEOUT_MAX_S);
    KMR_XML_EACH(op, heir->clone, ".//op[@name='%s']", action) {
        if (kmr_ctl_cib_seconds(kmr_ctl_cib_prop(op, "timeout")) < seconds) {
            kmr_xml_set(op, "timeout", kmr_ctl_text("%us", seconds));
        }
    }
}

static const char *keep_timeout(const struct heir *heir,
                                const struct kmr_ctl_former_setting *setting)
{
    /* The key is "op ACTION timeout". */
    g_auto(GStrv) words = g_strsplit(setting->key, " ", -1);
    unsigned seconds = kmr_ctl_cib_seconds(setting->value);
    /* It is the promotion that boots the guest. */
    const char *action = g_str_equal(words[1], "start") ? "promote" : words[1];

    raise_timeout(heir, action, seconds);
    if (seconds > TIMEOUT_MAX_S) {
        return kmr_ctl_text("the timeout is %u s", TIMEOUT_MAX_S);
    }
    return NULL;
}

/*
 * A demote or a stop shuts the guest down, within 75% of its timeout. So both
 * get 4/3 of the former timeout, rounded up.
 */
static const char *keep_shutdown_time(
    const struct heir *heir, const struct kmr_ctl_former_setting *setting)
{
    unsigned wanted_s = kmr_ctl_cib_seconds(setting->value);
    unsigned timeout_s = (MIN(wanted_s, TIMEOUT_MAX_S) * 4 + 2) / 3;

    raise_timeout(heir, "demote", timeout_s);
    raise_timeout(heir, "stop", timeout_s);
    unsigned granted_s = kmr_ctl_boot_time_shutdown_s(
        kmr_xml_find(heir->clone, "ancestor::configuration"), heir->vm);

    if (granted_s + DESTROY_S >= wanted_s) {
        return NULL;
    }
    return kmr_ctl_text("a guest that shuts down is killed after %u s; see "
                        "shutdown_ms in kemari.conf(5)",
                        granted_s);
}

/*
 * Pacemaker would count a utilization for each instance, and so on all hosts,
 * although only two have a QEMU. Other resources would then be stopped for lack
 * of room.
 */
static const char *drop_utilization(const struct heir *heir,
                                    const struct kmr_ctl_former_setting *)
{
    if (!kmr_ctl_cib_places_by_utilization(
            kmr_xml_find(heir->clone, "ancestor::configuration"))) {
        return "a clone would count on every host";
    }
    return "a clone would count on every host, so Pacemaker reserves NO ROOM "
           "for this guest; lower the capacity of its hosts instead";
}

/* ---- The table ---- */

#define OFF "0 false no off n"
#define ON "1 true yes on y"
#define MOVES "Kemari moves a guest by a handover, over its own link"
#define FAILURES "kemarid itself takes over from a guest that fails"

/*
 * The first row whose pattern matches a setting's key (former_settings.h)
 * decides, and the last one matches all. With only a pattern, Kemari does the
 * same in its own way.
 */
static const struct row {
    const char *pattern;
    const char *usual;   /* With one of these values, Kemari does the same. */
    keep_fn *keep;       /* tries to keep any other value */
    const char *loss;    /* why it is not kept */
    const char *refusal; /* why it must not be lost, and what to do */
    bool warns;          /* The loss can harm the guest, or another resource. */
} rows[] = {
    { "description", .keep = copy_description },
    { "utilization *", .keep = drop_utilization },

    { .pattern = "param config" },
    { "param hypervisor", "qemu:///system",
      .loss = "Kemari has its own connection to libvirt" },
    { "param force_stop", OFF,
      .loss = "a stop first asks the guest to power off, unless you run: "
              "kemarictl stop --force" },
    { "param shutdown_mode", "acpi", .warns = true,
      .loss = "a stop presses the ACPI power button, and kills a guest that "
              "ignores it" },
    { "param snapshot", .warns = true,
      .loss = "a stop shuts the guest down, and does not save it" },
    { "param stateless", OFF,
      .refusal = "Kemari would keep the guest's writes, and VirtualDomain "
                 "would delete them after a release; remove that parameter, "
                 "which restarts the guest" },
    { "param backingfile", .loss = "Kemari creates no image at a boot" },
    { "param copyindirs", .loss = "Kemari creates no image at a boot" },
    { "param monitor_scripts", .warns = true,
      .loss = "Kemari monitors QEMU, and no service in the guest" },
    { "param start_resources", OFF, .warns = true,
      .loss = "Kemari starts no pool or network; give them autostart" },
    { "param *set_utilization_*", OFF, .loss = "the clone has no utilization" },
    { "param s*_config_on_stop", OFF, .loss = "the definition is in the CIB" },
    { "param migrat*", .loss = MOVES },
    { "param remoteuri", .loss = MOVES },

    { "meta priority", .keep = copy_meta },
    { "meta critical", .keep = copy_meta },
    { "meta migration-threshold", .keep = copy_meta },
    { "meta failure-timeout", .keep = copy_meta },
    { "meta allow-migrate", ON, .loss = MOVES },
    { "meta allow-unhealthy-nodes", ON,
      .loss = "kemarid itself moves a guest off an unhealthy node" },
    { "meta resource-stickiness", "INFINITY +INFINITY",
      .loss = "a guest stays on its node until you move it" },
    { "meta multiple-active", .loss = "kemarid lets only one guest run" },
    { "meta target-role", "Started", .loss = "the clone is enabled" },
    { "meta is-managed", ON, .loss = "Pacemaker manages the clone" },
    { "meta maintenance", OFF, .loss = "Pacemaker manages the clone" },

    { "op stop timeout", .keep = keep_shutdown_time, .warns = true },
    { "op start timeout", .keep = keep_timeout },
    { "op monitor timeout", .keep = keep_timeout },
    { "op migrate_* timeout", .keep = keep_timeout },
    { "op stop on-fail", "fence", .keep = copy_block },
    { "op * on-fail", "restart", .loss = FAILURES, .warns = true },
    /* kemarid watches QEMU all the time, and VirtualDomain has one depth. */
    { .pattern = "op * interval" },
    { .pattern = "op monitor OCF_CHECK_LEVEL" },

    { "acl *", .loss = "it may not match the clone", .warns = true },
    { "location *", .loss = "its rsc-pattern does not match the clone" },
    { "ban *", .refusal =
                   "its rsc-pattern does not match the clone, which could then "
                   "run on that node; make it match" },
    { "reference from *",
      .refusal = "it refers to a part of the resource, which is deleted; give "
                 "it a copy of that part, or remove it" },

    { "*", .loss = "Kemari does not know this setting" },
};

static const struct row *find_row(const char *key)
{
    const struct row *row = rows;

    while (!g_pattern_match_simple(row->pattern, key)) {
        row++;
    }
    return row;
}

static bool is_usual(const struct row *row, const char *value)
{
    g_auto(GStrv) values = g_strsplit(row->usual ? row->usual : "", " ", -1);

    KMR_INFO_EACH(usual, values) {
        if (g_ascii_strcasecmp(usual, value) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- The report ---- */

/* Settings that are lost for the same reason share a line. */
struct loss {
    const char *reason, *settings;
    bool warns;
};

static const char *describe(const struct kmr_ctl_former_setting *setting)
{
    if (!setting->value) {
        return setting->key;
    }
    return kmr_ctl_text("%s=%s", setting->key, setting->value);
}

static void add_loss(struct loss ***losses, struct loss new)
{
    struct loss *old = KMR_INFO_FIND(*losses, reason, new.reason);

    if (old) {
        old->settings = kmr_ctl_text("%s, %s", old->settings, new.settings);
    } else {
        KMR_CTL_APPEND_COPY(*losses, new);
    }
}

kmr_err kmr_ctl_inheritance_pass(const xmlNode *former, xmlNode *clone,
                                 const char *vm, const char ***ret_losses)
{
    const struct heir heir = { clone, vm };
    struct loss **losses = NULL;

    KMR_INFO_EACH(setting, kmr_ctl_former_settings_list(former, clone)) {
        const struct row *row = find_row(setting->key);

        if (is_usual(row, setting->value)) {
            continue;
        }
        if (row->refusal) {
            return kmr_ctl_fail(-EBUSY, "the resource %s has the %s: %s",
                                kmr_ctl_cib_prop(former, "id"),
                                describe(setting), row->refusal);
        }
        const char *reason = row->keep ? row->keep(&heir, setting) : row->loss;

        if (reason) {
            add_loss(&losses,
                     (struct loss){ reason, describe(setting), row->warns });
        }
    }
    *ret_losses = NULL;
    KMR_INFO_EACH(loss, losses) {
        KMR_CTL_APPEND(*ret_losses,
                       kmr_ctl_text("%sThe clone does not keep %s: %s.",
                                    loss->warns ? "WARNING: " : "",
                                    loss->settings, loss->reason));
    }
    return 0;
}
