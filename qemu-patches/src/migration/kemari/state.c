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

KemariVM kemari;

static NotifierList notifiers = NOTIFIER_LIST_INITIALIZER(notifiers);

void kemari_add_state_notifier(Notifier *notifier)
{
    notifier_list_add(&notifiers, notifier);
}

void kemari_set_state(KemariRole role, KemariState state, const char *reason,
                      ...)
{
    g_autofree char *instance =
        qemu_uuid_unparse_strdup(&kemari_settings->instance);
    va_list ap;

    g_assert(bql_locked());

    g_free(kemari.reason);
    va_start(ap, reason);
    kemari.reason = g_strdup_vprintf(reason, ap);
    va_end(ap);

    trace_kemari_state(KemariRole_str(kemari.role),
                       KemariState_str(kemari.state), KemariRole_str(role),
                       KemariState_str(state), kemari.reason);
    kemari.role = role;
    kemari.state = state;
    notifier_list_notify(&notifiers, NULL);
    qapi_event_send_kemari_state(role, state, instance, kemari.generation,
                                 kemari.reason, qatomic_read(&kemari.cause),
                                 kemari_stats_last_checkpoint(),
                                 kemari.postcopy);
}

void kemari_open_stream(QIOChannel *ioc)
{
    g_assert(bql_locked() && !kemari.ioc);
    kemari.ioc = ioc;
    object_ref(OBJECT(ioc));
}

void kemari_close_stream(void)
{
    g_assert(bql_locked());
    if (kemari.ioc) {
        qio_channel_shutdown(kemari.ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
        object_unref(OBJECT(kemari.ioc));
        kemari.ioc = NULL;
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
    if (generation <= kemari.generation) {
        error_setg(errp,
                   "this command's generation %" PRIu64 " is stale: the last "
                   "command had %" PRIu64,
                   generation, kemari.generation);
        return false;
    }
    return true;
}

static void run_state_changed(void *opaque, bool running, RunState state)
{
    kemari.guest_ran |= running;
}

static void __attribute__((constructor)) kemari_state_init(void)
{
    qemu_add_vm_change_state_handler(run_state_changed, NULL);
}
