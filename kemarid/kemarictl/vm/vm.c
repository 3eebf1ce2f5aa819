/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds the view of a VM, and has the steps that many commands share. */
#include "kemarictl/vm/vm.h"

#include <errno.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "common/clock.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/remote.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/schedule.h"

#define RESOURCE_TIMEOUT_MS 600000u
#define INSPECT_TIMEOUT_MS 120000

#define SETTLE_TIMEOUT_MS 15000u
#define REPLICA_FILE KMR_LOCALSTATEDIR "/lib/kemari/%s.replica"
#define STUCK_TIMEOUT_MS 60000u
#define EXPLAIN_INTERVAL_MS 10000u
#define HANDOVER_TIMEOUT_MS 25000 /* kemarid gives up first. */
#define COPY(member, text) g_strlcpy(member, text, sizeof(member))

/* ---- The view ---- */

const struct kmr_ctl_replica *kmr_ctl_vm_replica(const struct kmr_ctl_vm *vm,
                                                 const char *node)
{
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (strcmp(vm->replicas[i].node, node) == 0) {
            return &vm->replicas[i];
        }
    }
    return NULL;
}

const char *kmr_ctl_vm_data_node(const struct kmr_ctl_vm *vm)
{
    const char *first = NULL;

    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *each = &vm->replicas[i];

        if (each->current && each->intact &&
            (!first || strcmp(each->node, first) < 0)) {
            first = each->node;
        }
    }
    return vm->primary[0] ? vm->primary : first;
}

/* `report` is empty for a replica that only the ownership record names. */
static void add_replica(struct kmr_ctl_vm *vm, const char *node,
                        const struct kmr_info_replica *report)
{
    struct kmr_ctl_replica replica = {
        .current = kmr_info_contains(vm->pair->replicated_disks.current, node),
        .reported = report->present,
        .intact = report->intact,
        .changed = report->changed,
        .unusable = report->unusable,
        .empty = report->empty,
        .open = report->open,
        .diverged = report->diverged,
        .kept = report->kept,
    };

    if (*node && !kmr_ctl_vm_replica(vm, node) &&
        vm->replica_count < G_N_ELEMENTS(vm->replicas)) {
        COPY(replica.node, node);
        COPY(replica.text, report->text);
        vm->replicas[vm->replica_count++] = replica;
    }
}

static void read_replicas(struct kmr_ctl_vm *vm)
{
    const struct kmr_info_replicated_disks *disks = &vm->pair->replicated_disks;

    vm->replicated = disks->present;
    vm->replica_count = 0;
    KMR_INFO_EACH(report, disks->replicas) {
        add_replica(vm, report->node, report);
    }
    KMR_INFO_EACH(node, disks->current) {
        add_replica(vm, node, &(struct kmr_info_replica){ .text = "" });
    }
}

static void read_status(struct kmr_ctl_vm *vm)
{
    struct kmr_info_status *status = vm->cluster.status;
    auto pair = KMR_INFO_FIND(status->pairs, name, vm->name);

    /* kemarid does not know a VM that Pacemaker has never started. */
    vm->pair = pair ? pair : kmr_ctl_pair_status_none();
    vm->status = status;
    COPY(vm->node, status->node);
    COPY(vm->primary, vm->pair->primary.node);
    COPY(vm->standby, vm->pair->standby.node);
    COPY(vm->unmanaged, vm->pair->unmanaged_on);
    COPY(vm->instance, vm->pair->primary.instance);
    vm->runs_here = vm->primary[0] && strcmp(vm->primary, vm->node) == 0;
    vm->is_protected = kmr_ctl_pair_status_is_fresh(vm->pair, "protected");
    vm->generation = vm->pair->generation;
    vm->suspended_s = vm->pair->suspended_s;
    read_replicas(vm);
}

/* Loads `parts`. If that fails, the view keeps what it has pointed to. */
static kmr_err load(struct kmr_ctl_vm *vm, unsigned parts)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    vm->pair = vm->pair ? vm->pair : kmr_ctl_pair_status_none();
    kmr_ctl_cluster_share(&next, &vm->cluster);
    TRY(kmr_ctl_cluster_load(&next, parts));
    kmr_ctl_cluster_share(&vm->cluster, &next);
    return 0;
}

kmr_err kmr_ctl_vm_refresh(struct kmr_ctl_vm *vm)
{
    TRY(load(vm, KMR_CTL_CLUSTER_STATUS));
    read_status(vm);
    return 0;
}

kmr_err kmr_ctl_vm_view(struct kmr_ctl_vm *vm,
                        const struct kmr_ctl_cluster *cluster)
{
    const xmlNode *config = cluster->config;
    g_autofree char *error = NULL;

    kmr_ctl_cluster_share(&vm->cluster, cluster);
    vm->pair = kmr_ctl_pair_status_none();
    vm->status = NULL;
    if (cluster->status) {
        read_status(vm);
    }
    vm->resource = kmr_ctl_vm_resource_of(cluster, vm->name);
    vm->has_resource = vm->resource.id[0];
    vm->unfinished = kmr_ctl_unfinished_of(config, vm->name);
    /* A damaged definition must not prevent a stop, or its own replacement. */
    g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
    QUIETLY(kmr_ctl_definition_get(config, vm->name, &vm->definition));
    vm->site = (struct kmr_ctl_site){};
    int err =
        CATCH(&error, kmr_ctl_site_record_load(config, vm->name, &vm->site));

    vm->has_site = err == 0;
    return !config || err == 0 || err == -ENOENT
               ? 0
               : kmr_ctl_fail(err, "%s", error);
}

kmr_err kmr_ctl_vm_load(struct kmr_ctl_vm *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    /* After a failure, the view still has the parts that have arrived. */
    QUIETLY(kmr_ctl_cluster_load(&next, KMR_CTL_CLUSTER_ALL));
    TRY(kmr_ctl_vm_view(vm, &next));
    return kmr_ctl_cluster_require(&next, KMR_CTL_CLUSTER_ALL);
}

kmr_err kmr_ctl_vm_update(struct kmr_ctl_vm *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    kmr_ctl_cluster_share(&next, &vm->cluster);
    QUIETLY(kmr_ctl_cluster_update(&next, KMR_CTL_CLUSTER_ALL));
    TRY(kmr_ctl_vm_view(vm, &next));
    return kmr_ctl_cluster_require(&next, KMR_CTL_CLUSTER_ALL);
}

kmr_err kmr_ctl_vm_update_resource(struct kmr_ctl_vm *vm)
{
    TRY(load(vm, KMR_CTL_CLUSTER_PACEMAKER));
    vm->resource = kmr_ctl_vm_resource_of(&vm->cluster, vm->name);
    vm->has_resource = vm->resource.id[0];
    return vm->has_resource
               ? 0
               : kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource",
                              vm->name);
}

void kmr_ctl_vm_clear(struct kmr_ctl_vm *vm)
{
    vm->pair = kmr_ctl_pair_status_none();
    vm->status = NULL;
    kmr_ctl_cluster_clear(&vm->cluster);
    g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
}

bool kmr_ctl_vm_await_hashing(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_wait *wait)
{
    KMR_INFO_EACH(member, vm->status->members) {
        if (kmr_ctl_json_bool(json_object_get(member->survey, "hashing"),
                              vm->name)) {
            kmr_ctl_wait_progress(wait,
                                  "  waiting for %s to hash a read-only image",
                                  member->name);
            kmr_ctl_wait_restart(wait);
            return true;
        }
    }
    return false;
}

/* ---- What a command needs ---- */

/* A view that has only been refreshed lacks the configuration. */
static kmr_err require_config(struct kmr_ctl_vm *vm)
{
    return vm->cluster.config ? 0 : load(vm, KMR_CTL_CLUSTER_CIB);
}

static kmr_err require_definition(struct kmr_ctl_vm *vm)
{
    if (vm->definition) {
        return 0;
    }
    TRY(require_config(vm));
    return kmr_ctl_definition_get(vm->cluster.config, vm->name,
                                  &vm->definition);
}

static kmr_err require_site(struct kmr_ctl_vm *vm)
{
    if (!vm->has_site) {
        TRY(require_config(vm));
        TRY(kmr_ctl_site_record_load(vm->cluster.config, vm->name, &vm->site));
    }
    return kmr_ctl_site_record_require_usable(&vm->site);
}

/* kemarid learns of the replicas only when Pacemaker starts the resource. */
static kmr_err check_first_boot(const struct kmr_ctl_vm *vm)
{
    const char *origin = vm->definition->origin;

    if (!origin || access(kmr_ctl_text(REPLICA_FILE, vm->name), F_OK) == 0) {
        return kmr_ctl_fail(
            -ESTALE,
            "kemarid on %s does not know which replica of %s is current; "
            "first run: kemarictl start %s",
            vm->node, vm->name, vm->name);
    }
    return strcmp(origin, vm->node) == 0
               ? 0
               : kmr_ctl_fail(
                     -ESTALE,
                     "%s is not the origin of %s; run this command on %s",
                     vm->node, vm->name, origin);
}

/* Returns what to do if the local replica is refused. */
static const char *advise(struct kmr_ctl_vm *vm)
{
    const char *node = vm->generation == 0 ? vm->definition->origin : NULL;

    QUIETLY(kmr_ctl_vm_refresh(vm));
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *each = &vm->replicas[i];

        if (each->current && each->intact &&
            strcmp(each->node, vm->node) != 0) {
            node = each->node;
        }
    }
    return node && strcmp(node, vm->node) != 0
               ? kmr_ctl_text("run this command on %s", node)
               : kmr_ctl_text("see: kemarictl status %s", vm->name);
}

/*
 * Returns 0 if the VM could boot here, KMR_CTL_FAILED if the data is wrong,
 * EX_TEMPFAIL for any other obstacle that lasts, or -errno.
 */
static kmr_err ask_about_boot(const struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SETTLE_TIMEOUT_MS };
    KMR_CTL_VM_AUTO struct kmr_ctl_vm now = { .name = vm->name };
    int err = EX_TEMPFAIL;

    while (err == EX_TEMPFAIL && kmr_ctl_wait_next(&wait)) {
        err = kmr_ctl_client_call(KMR_ARGV("check-replica", vm->name),
                                  INSPECT_TIMEOUT_MS, NULL);
        if (err == EX_TEMPFAIL && QUIETLY(kmr_ctl_vm_refresh(&now)) == 0) {
            kmr_ctl_vm_await_hashing(&now, &wait);
        }
    }
    return err;
}

kmr_err kmr_ctl_vm_check_no_writer(const struct kmr_ctl_vm *vm)
{
    /* With replicated disks, a lost QEMU writes only to its own replica. */
    if (vm->replicated || vm->generation == 0) {
        return 0;
    }
    int err = ask_about_boot(vm);

    if (err == 0 || err == KMR_CTL_FAILED) {
        return 0;
    }
    return kmr_ctl_fail(-EBUSY, "%s; see: kemarictl status %s",
                        kmr_ctl_last_error(), vm->name);
}

kmr_err kmr_ctl_vm_check_images(struct kmr_ctl_vm *vm)
{
    if (vm->primary[0] && !vm->runs_here) {
        return kmr_ctl_fail(-EREMOTE, "%s runs on %s; run this command on %s",
                            vm->name, vm->primary, vm->primary);
    }
    TRY(require_definition(vm));
    const char *stray =
        kmr_ctl_pair_status_stray_disk(vm->pair, vm->definition->domain);

    /* kemarid answers for the images that the guest has open. */
    if (vm->runs_here && stray) {
        return kmr_ctl_fail(-ESTALE, "%s could not boot on %s: %s", vm->name,
                            vm->node, stray);
    }
    if (vm->definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        !vm->replicated) {
        TRY(check_first_boot(vm));
    }
    if (!vm->pair->present) {
        return 0;
    }
    int err = ask_about_boot(vm);

    if (err <= 0) {
        return err;
    }
    const char *advice = advise(vm);

    return kmr_ctl_fail(err == KMR_CTL_FAILED ? -ESTALE : -EBUSY,
                        "%s could not boot on %s: %s; %s", vm->name, vm->node,
                        kmr_ctl_last_error(), advice);
}

kmr_err kmr_ctl_vm_check_data(struct kmr_ctl_vm *vm)
{
    return vm->runs_here ? 0 : kmr_ctl_vm_check_images(vm);
}

static kmr_err require_managed(const struct kmr_ctl_vm *vm)
{
    if (vm->resource.managed) {
        return 0;
    }
    if (!vm->has_resource) {
        return kmr_ctl_fail(
            -EBUSY, "%s has no Pacemaker resource; see: kemarictl start --help",
            vm->name);
    }
    auto why = kmr_ctl_pacemaker_explain_unmanaged(
        &vm->cluster,
        kmr_ctl_vm_resource_primitive(vm->cluster.config, vm->name));

    return kmr_ctl_fail(-EBUSY,
                        "Pacemaker does not manage %s: %s; first run: %s",
                        vm->name, why.cause, why.command);
}

kmr_err kmr_ctl_vm_require(struct kmr_ctl_vm *vm, unsigned needs)
{
    const char *name = vm->name;

    if (needs && !vm->pair->present && !vm->has_resource && !vm->definition) {
        return kmr_ctl_fail(-ENOENT,
                            "no such VM: %s; see: kemarictl status --all",
                            kmr_ctl_domain_name(name));
    }
    if ((needs & KMR_CTL_NEEDS_GUEST) && !vm->primary[0]) {
        return kmr_ctl_fail(
            -ESRCH,
            vm->has_resource && !vm->resource.enabled
                ? "%s is not running; first run: kemarictl start %s"
                : "%s is not running; see: kemarictl status %s",
            name, name);
    }
    if (needs & KMR_CTL_NEEDS_RESOURCE) {
        TRY(require_managed(vm));
    }
    if (needs & KMR_CTL_NEEDS_SITE) {
        TRY(require_site(vm));
    }
    if (needs & KMR_CTL_NEEDS_DEFINITION) {
        TRY(require_definition(vm));
    }
    return needs & KMR_CTL_NEEDS_DATA ? kmr_ctl_vm_check_data(vm) : 0;
}

kmr_err kmr_ctl_vm_require_stopped(struct kmr_ctl_vm *vm)
{
    if (vm->primary[0] || vm->resource.enabled || vm->resource.active) {
        return kmr_ctl_fail(-EBUSY, "%s is %s; first run: kemarictl stop %s",
                            vm->name,
                            vm->primary[0] ? "running" : "not stopped",
                            vm->name);
    }
    return kmr_ctl_vm_require(vm,
                              vm->has_resource ? KMR_CTL_NEEDS_RESOURCE : 0);
}

/* ---- Steps ---- */

kmr_err kmr_ctl_vm_choose_replica(const struct kmr_ctl_vm *vm)
{
    int err = kmr_ctl_client_call(KMR_ARGV("choose-replica", vm->name),
                                  INSPECT_TIMEOUT_MS, NULL);

    return kmr_ctl_error_prefix(err,
                                "cannot replace the ownership record of %s: ",
                                vm->name);
}

kmr_err kmr_ctl_vm_clear_failures(const struct kmr_ctl_vm *vm)
{
    return !vm->resource.failure[0] || vm->primary[0]
               ? 0
               : kmr_ctl_cluster_cleanup(vm->resource.id);
}

kmr_err kmr_ctl_vm_enable(struct kmr_ctl_vm *vm, bool enable)
{
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_enable,
                                  vm->name, enable);
}

kmr_err kmr_ctl_vm_await_resource(struct kmr_ctl_vm *vm, bool running,
                                  uint32_t timeout_ms)
{
    struct kmr_ctl_wait wait = { .timeout_ms = timeout_ms };
    const struct kmr_ctl_vm_resource *resource = &vm->resource;

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_update_resource(vm));
        if (running ? resource->running : !resource->active) {
            return 0;
        }
        if (!resource->managed) {
            return kmr_ctl_fail(
                -EBUSY,
                "Pacemaker does not manage %s now; `pcs status` shows why",
                resource->id);
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has not %s in %u s%s%s; see `kemarictl status %s`",
                        vm->name, running ? "started" : "stopped",
                        timeout_ms / 1000, resource->failure[0] ? ": " : "",
                        resource->failure, vm->name);
}

kmr_err kmr_ctl_vm_delete_resource(struct kmr_ctl_vm *vm)
{
    TRY(load(vm, KMR_CTL_CLUSTER_PACEMAKER));
    if (kmr_ctl_vm_resource_of(&vm->cluster, vm->name).active) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is still active; run: kemarictl stop %s",
                            vm->name, vm->name);
    }
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_delete,
                                  vm->name);
}

/* Returns what delays the boot, or "". `unplanned` is Pacemaker's reason. */
static const char *boot_obstacle(const struct kmr_ctl_vm *vm,
                                 const char *unplanned)
{
    if (g_str_equal(vm->pair->reason_code, "blocked")) {
        return kmr_ctl_pair_status_explain(vm->cluster.config, vm->pair);
    }
    if (vm->resource.failure[0]) {
        return vm->resource.failure;
    }
    if (unplanned) {
        return unplanned;
    }
    return vm->resource.active ? "" : "Pacemaker has not started it yet";
}

static kmr_err allow_boot(xmlNode *config, const char *vm)
{
    TRY(kmr_ctl_boot_time_allow(config, vm, NULL, false));
    return kmr_ctl_vm_resource_enable(config, vm, true);
}

kmr_err kmr_ctl_vm_start(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = RESOURCE_TIMEOUT_MS };
    uint64_t explained_ms = kmr_now_ms();
    const char *unplanned = NULL;
    const char *obstacle = "";

    if (!vm->primary[0]) {
        printf("%s: booting\n", vm->name);
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, allow_boot, vm->name));
    uint32_t boot_ms = kmr_ctl_boot_time_ms(vm->cluster.config, vm->name);

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_update_resource(vm));
        bool answers = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0;
        /* Pacemaker may not have noticed yet that the last guest has ended. */
        bool is_off = answers && vm->pair->present && !vm->primary[0];

        if (vm->resource.running && !is_off) {
            return 0;
        }
        if (answers && kmr_ctl_vm_await_hashing(vm, &wait)) {
            continue;
        }
        if (vm->primary[0]) {
            unplanned = NULL;
        } else if (kmr_now_ms() >= explained_ms + EXPLAIN_INTERVAL_MS) {
            unplanned =
                kmr_ctl_schedule_explain_no_boot(&vm->cluster, vm->resource.id);
            explained_ms = kmr_now_ms();
        }
        obstacle = boot_obstacle(vm, unplanned);
        /* A boot may take long, but a lasting obstacle needs a person. */
        wait.timeout_ms = *obstacle && !vm->primary[0]
                              ? STUCK_TIMEOUT_MS
                              : MAX(RESOURCE_TIMEOUT_MS, boot_ms);
        if (*vm->pair->waits_for) {
            kmr_ctl_wait_progress(&wait, "  %s; see: kemarictl status %s",
                                  obstacle, vm->name);
        } else if (*obstacle) {
            kmr_ctl_wait_progress(&wait, "  %s", obstacle);
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "%s is enabled, but has not started%s%s; see: kemarictl status %s",
        vm->name, *obstacle ? ": " : "", obstacle, vm->name);
}

static bool is_closed(const struct kmr_ctl_vm *vm)
{
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].open) {
            return false;
        }
    }
    return !vm->primary[0] && !vm->unmanaged[0];
}

kmr_err kmr_ctl_vm_wait_stopped(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STUCK_TIMEOUT_MS };

    TRY(kmr_ctl_vm_await_resource(vm, false, RESOURCE_TIMEOUT_MS));
    while (kmr_ctl_wait_next(&wait)) {
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 && is_closed(vm)) {
            return 0;
        }
        if (vm->unmanaged[0]) {
            kmr_ctl_wait_progress(
                &wait,
                "  it runs outside Kemari; on %s, run: virsh shutdown %s",
                vm->unmanaged, kmr_ctl_domain_word(vm->name));
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT, "a QEMU may still use the disks; see: kemarictl status %s",
        vm->name);
}

kmr_err kmr_ctl_vm_stop(struct kmr_ctl_vm *vm)
{
    printf("%s: shutting down\n", vm->name);
    TRY(kmr_ctl_vm_enable(vm, false));
    return kmr_ctl_vm_wait_stopped(vm);
}

kmr_err kmr_ctl_vm_ask_primary(const struct kmr_ctl_vm *vm, const char *request)
{
    /*
     * Only root may reach another node. The local kemarid names the right one.
     */
    return vm->runs_here || geteuid() != 0
               ? kmr_ctl_client_call(KMR_ARGV(request, vm->name),
                                     KMR_CTL_CLIENT_WAIT_MS, NULL)
               : kmr_ctl_remote_request(vm->primary, request, vm->name);
}

kmr_err kmr_ctl_vm_move(struct kmr_ctl_vm *vm, const char *request)
{
    struct kmr_ctl_wait wait = { .timeout_ms = HANDOVER_TIMEOUT_MS,
                                 .interval_ms = 50 };
    g_autofree char *before = g_strdup(vm->instance);

    TRY(kmr_ctl_error_prefix(kmr_ctl_client_call(KMR_ARGV(request, vm->name),
                                                 HANDOVER_TIMEOUT_MS, NULL),
                             "the %s of %s failed: ", request, vm->name));
    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_refresh(vm));
        /* The status names the new primary before its QEMU has taken over. */
        if (vm->instance[0] && strcmp(vm->instance, before) != 0 &&
            !kmr_ctl_pair_status_is(vm->pair, "holding") &&
            !kmr_ctl_pair_status_is(vm->pair, "failed")) {
            return 0;
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has not resumed; see: kemarictl events %s",
                        vm->name, vm->name);
}
