/*
 * Kemari: the role and state of this QEMU
 *
 * qapi/kemari.json describes the states.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/trace.h"
#include "qapi/error.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/main-loop.h"
#include "system/runstate.h"
#include "settings.h"
#include "state.h"
#include "stats.h"

static KemariVMState vm;
const KemariVMState *const kemari_state = &vm;

static NotifierList notifiers = NOTIFIER_LIST_INITIALIZER(notifiers);

void kemari_add_state_notifier(Notifier *notifier)
{
    notifier_list_add(&notifiers, notifier);
}

void kemari_set_generation(uint64_t generation)
{
    vm.generation = generation;
}

void kemari_set_reason(char *reason)
{
    g_free((char *)vm.reason);
    vm.reason = reason;
}

void kemari_set_cause(KemariCause cause)
{
    qatomic_set(&vm.cause, cause);
}

void kemari_set_postcopy(KemariPostcopy postcopy)
{
    vm.postcopy = postcopy;
}

void kemari_set_state(KemariRole role, KemariState state, const char *reason,
                      ...)
{
    g_autofree char *instance =
        qemu_uuid_unparse_strdup(&kemari_settings->instance);
    va_list ap;

    g_assert(bql_locked());

    va_start(ap, reason);
    kemari_set_reason(g_strdup_vprintf(reason, ap));
    va_end(ap);

    trace_kemari_state(KemariRole_str(vm.role),
                       KemariState_str(vm.state), KemariRole_str(role),
                       KemariState_str(state), vm.reason);
    vm.role = role;
    vm.state = state;
    notifier_list_notify(&notifiers, NULL);
    qapi_event_send_kemari_state(role, state, instance, vm.generation,
                                 vm.reason, qatomic_read(&vm.cause),
                                 kemari_stats_last_checkpoint(),
                                 vm.postcopy);
}

void kemari_open_stream(QIOChannel *ioc)
{
    g_assert(bql_locked() && !vm.ioc);
    vm.ioc = ioc;
    object_ref(OBJECT(ioc));
}

void kemari_close_stream(void)
{
    g_assert(bql_locked());
    if (vm.ioc) {
        qio_channel_shutdown(vm.ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
        object_unref(OBJECT(vm.ioc));
        vm.ioc = NULL;
    }
}

bool kemari_check_command(const char *instance, uint64_t generation,
                          Error **errp)
{
    g_autofree char *own = NULL;
    QemuUUID uuid;

    if (!kemari_settings->prepared) {
        error_setg(errp, "this command needs x-kemari-prepare first");
        return false;
    }
    if (qemu_uuid_parse(instance, &uuid) < 0) {
        error_setg(errp, "instance '%s' is not a UUID", instance);
        return false;
    }
    if (!qemu_uuid_is_equal(&uuid, &kemari_settings->instance)) {
        own = qemu_uuid_unparse_strdup(&kemari_settings->instance);
        error_setg(errp, "this QEMU is instance %s, not %s", own, instance);
        return false;
    }
    if (generation <= vm.generation) {
        error_setg(errp,
                   "this command's generation %" PRIu64 " is stale: the last "
                   "command had %" PRIu64,
                   generation, vm.generation);
        return false;
    }
    return true;
}

static void run_state_changed(void *opaque, bool running, RunState state)
{
    vm.guest_ran |= running;
}

static void __attribute__((constructor)) kemari_state_init(void)
{
    qemu_add_vm_change_state_handler(run_state_changed, NULL);
}
