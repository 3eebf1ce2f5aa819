/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CTL_H
#define KMR_KEMARICTL_CTL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <jansson.h>

/* The parts of kemarictl: what it shows (ctl_show.c, ctl_status.c,
 * ctl_events.c, ctl_metrics.c, ctl_doctor.c), what it waits for (ctl_wait.c),
 * what Pacemaker says (ctl_cluster.c), and what it does without kemarid
 * (ctl_check.c, ctl_import.c, ctl_examine.c, ctl_devices.c, ctl_disks.c,
 * ctl_local.c). */

enum {
    KMR_CTL_DONE = 0,
    KMR_CTL_FAILED = 1,
    KMR_CTL_USAGE = 2,
    KMR_CTL_NO_KEMARID = 3,
};

#define KMR_CTL_RUN_DIR "/run/kemari"

/* What a pair's clone needs, for pcs (ocf_kemari_vm(7) says why). */
#define KMR_CTL_META                                   \
    "notify=true interleave=true failure-timeout=60s " \
    "resource-stickiness=INFINITY"
#define KMR_CTL_CLONE "promoted-max=1 clone-max=2 " KMR_CTL_META
/* On each node: Pacemaker does not know which ones have the newest disks. */
#define KMR_CTL_CLONE_OWN "promoted-max=1 " KMR_CTL_META

enum kmr_ctl_format { KMR_CTL_TEXT, KMR_CTL_JSON, KMR_CTL_XML };

/* A member of an object of kemarid's; "" and 0 without one. */
static inline const char *kmr_ctl_text(const json_t *object, const char *key)
{
    const char *s = json_string_value(json_object_get(object, key));

    return s ? s : "";
}

static inline long long kmr_ctl_number(const json_t *object, const char *key)
{
    return (long long)json_integer_value(json_object_get(object, key));
}

/* The VM in an answer to `status`, or NULL. */
const json_t *kmr_ctl_pair(const json_t *root, const char *vm);

/* Prints kemarid's JSON: as it is, as XML, or for people by `command`
 * ("status", "events", "health"; others: as it is). `vm`: who was asked for, or
 * NULL. `all`: for people, too, nothing is left out. The exit code. */
int kmr_ctl_show(const char *command, const char *json,
                 enum kmr_ctl_format format, const char *vm, bool all);

/* "summary", "nodes" or "resources" of what crm_mon says, or NULL. */
const struct _xmlNode *kmr_ctl_pacemaker(const char *part);

/* What Pacemaker is to do with a VM. */
enum kmr_ctl_plan {
    KMR_CTL_PLAN_UNKNOWN, /* no Pacemaker answers */
    KMR_CTL_PLAN_NONE,    /* the resource was deleted */
    KMR_CTL_PLAN_STOPPED, /* it is disabled */
    KMR_CTL_PLAN_ALONE,   /* runs, without a standby */
    KMR_CTL_PLAN_PAIR,
};
enum kmr_ctl_plan kmr_ctl_plan(const json_t *pair);
/* It is stopped, and its resource was deleted. kemarid keeps the record: who
 * ran it last counts, should it come back. */
bool kmr_ctl_is_deleted(const json_t *pair);

/* A table with the verdict first; of one VM (`vm`, else NULL) all that is
 * known. `all`: also what was deleted. The exit code: 0 to 2 of enum
 * kmr_ctl_verdict. */
int kmr_ctl_tell_status(const json_t *root, const char *vm, bool all);

/* As monitoring plugins do. */
enum kmr_ctl_verdict {
    KMR_CTL_OK = 0,
    KMR_CTL_WARNING = 1,  /* one runs without the standby that it should have */
    KMR_CTL_CRITICAL = 2, /* one does not run, or there is no quorum */
    KMR_CTL_UNKNOWN = 3,
};
enum kmr_ctl_verdict kmr_ctl_judge(const json_t *pair);
/* What is wrong with the guest's network on its two nodes, or "". */
const char *kmr_ctl_network_fault(const json_t *pair);
/* `state` is a text of KMR_NET_STATES. */
bool kmr_ctl_network_is(const json_t *pair, const char *state);

/* Kemari's state in Prometheus' text format, of the answers to `status` and
 * `health`; NULL: there was none. */
void kmr_ctl_metrics(const char *status, const char *health);

/* The transitions that kemarid remembers, as what happened: a line each. */
void kmr_ctl_tell_events(const json_t *root);
/* Of an RFC 3339 time in UTC: seconds since 1970; local time, with the date if
 * that is not today. */
double kmr_ctl_seconds(const char *stamp);
void kmr_ctl_local_time(const char *stamp, char *ret_text, size_t size);

/* Waits until a VM is protected, and says what happens meanwhile; the exit
 * code. */
int kmr_ctl_protect(const char *vm);
/* Hands it over, says how long it stood still, and waits again. */
int kmr_ctl_drill(const char *vm);

/* The options of `verify`; a text is NULL if it was not given. */
struct kmr_ctl_verify {
    const char *keep, *mib_s;
    bool all, here, cancel;
};
/* `vm` is NULL with --all. Returns the exit code, 1 for a mismatch. */
int kmr_ctl_verify(const char *vm, const struct kmr_ctl_verify *options);
/* Returns the bytes of all disks that the last copy had to leave out. */
long long kmr_ctl_unreadable_bytes(const json_t *pair);
/* Returns in what the pair's replicas differ and what to do, or "". */
const char *kmr_ctl_mismatch(const json_t *pair);
int kmr_ctl_verify_percent(const json_t *pair);

/* What keeps this node from protecting VMs, with the command that helps:
 * "findings" of "severity", "what" and "text", and what is to be held against
 * other nodes. `health`: kemarid's answer, or NULL; `lacks`: what it says that
 * it lacks, a line each. */
json_t *kmr_ctl_examine(const char *health, const char *lacks,
                        const char *config_path);
/* The same of all nodes; `nodes`: a name each, null for who did not answer. The
 * exit code. */
int kmr_ctl_doctor(const json_t *nodes, enum kmr_ctl_format format);

/* `doctor` and `metrics` ask kemarid, print the result and return the exit
 * code. `here` limits the examination to this node. */
int kmr_ctl_collect_doctor(bool here, enum kmr_ctl_format format,
                           int timeout_ms, const char *config_path);
int kmr_ctl_collect_metrics(int timeout_ms);

/* Adds the findings about the MTU and the guests' networks, which takes some
 * seconds. `health`: kemarid's answer, or NULL. `begun_ms`: when the
 * examination began, by kmr_now_ms(). */
void kmr_ctl_examine_network(json_t *findings, const json_t *health,
                             uint64_t begun_ms);

/* `check FILE`: every finding, then the verdict; the exit code. */
int kmr_ctl_check(const char *path, bool own_disks, enum kmr_ctl_format format,
                  const char *config_path);
/* `check-files FILE`: prints the XML that libvirt may start (domfiles.h), or
 * the reasons against it. Returns the exit code. */
int kmr_ctl_check_files(const char *path);
/* The findings only: an array of "severity", "line", "element", "text". */
json_t *kmr_ctl_findings(const char *path, bool own_disks,
                         const char *config_path);

/* `import VM`: libvirt's domain of that name, or a file with a '/' in its name,
 * changed so that it can be protected; it is written to `output` (NULL: a file
 * in /etc/kemari). Says each change. One that may keep the guest from booting
 * needs `guest_changes`. Returns the exit code. */
int kmr_ctl_import(const char *what, const char *output, bool own_disks,
                   bool guest_changes, const char *config_path);

/* `replica VM`: carries out the request on stdin, and prints the reply. Returns
 * the exit code, which is 0 also if the reply reports a failure. */
int kmr_ctl_replica(const char *vm);

/* `devices`: what the device table says of these types; of none: all of it.
 * The exit code: KMR_CTL_FAILED when one of the types is not accepted. */
int kmr_ctl_devices(int count, const char *const *types,
                    enum kmr_ctl_format format);

/*
 * The agent's action when kemarid gave no answer (`err`, `why`): `stop` kills
 * what the run-time file names, `monitor` says "not running" only when it is
 * certain. The OCF code; the reason is on stderr.
 */
int kmr_ctl_resource(const char *action, const char *vm, int timeout_ms,
                     int err, const char *why);

#endif
