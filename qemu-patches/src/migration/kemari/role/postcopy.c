/*
 * Kemari: what the source and the target of a post-copy migration share
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "migration/options.h"
#include "migration/postcopy-ram.h"
#include "migration/vmstate.h"
#include "qapi/error.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "qemu/sockets.h"
#include "system/kvm.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/shared-images.h"
#include "postcopy.h"

/*
 * A connection counts as broken after this long without an acknowledgement.
 * TCP's own backoff would delay the recovery by up to two minutes.
 */
#define LINK_TIMEOUT_MS 5000

/* A requested page waits behind at most so many unsent bytes. */
#define UNSENT_MAX (64 * KiB)

static bool enabled;
static GPtrArray *images; /* see shared-images.h */

/* The first section of the stream makes the checks of a pair's handshake. */
typedef struct KemariPostcopyHello {
    QemuUUID source;
    QemuUUID target;
    uint32_t size;
    uint8_t *machine;
} KemariPostcopyHello;

static KemariPostcopyHello hello;

static bool hello_needed(void *opaque)
{
    return enabled;
}

static int hello_pre_save(void *opaque)
{
    /* No version is negotiated, so the oldest target must accept each key. */
    g_autoptr(GHashTable) machine = kemari_machine_describe();
    GByteArray *text;

    bql_unlock();
    kemari_shared_images_lock(images, machine);
    bql_lock();
    text = kemari_handshake_pack_machine(machine);
    hello.source = kemari_settings->instance;
    hello.target = kemari_settings->peer;
    hello.size = text->len;
    g_free(hello.machine);
    hello.machine = g_byte_array_free(text, false);
    return 0;
}

static bool hello_is_valid(void *opaque, int version_id)
{
    return hello.size && hello.size <= KEMARI_MAX_MACHINE;
}

static int hello_post_load(void *opaque, int version_id)
{
    g_autoptr(GHashTable) machine = NULL;
    Error *err = NULL;

    if (!qemu_uuid_is_equal(&hello.source, &kemari_settings->peer) ||
        !qemu_uuid_is_equal(&hello.target, &kemari_settings->instance)) {
        error_report("the source is not the expected peer");
        return -EINVAL;
    }
    machine = kemari_handshake_unpack_machine((char *)hello.machine, hello.size,
                                              &err);
    /* This stream has no version.  Only 0.1 describes no CPU properties. */
    if (machine &&
        !g_hash_table_contains(machine, KEMARI_CPU_PROPERTY "vendor")) {
        error_report("the source is of Kemari 0.1: " KEMARI_UPGRADE_STEP);
        return -EINVAL;
    }
    if (!machine || !kemari_machine_compare(machine, &err) ||
        !kemari_shared_images_compare(images, machine, &err)) {
        error_report_err(err);
        return -EINVAL;
    }
    return 0;
}

static bool has_kvm_extra(void *opaque)
{
    return kvm_enabled();
}

/*
 * A target that does not know the section "kvm-extra" fails here, while the
 * guest still runs on the source.
 */
static const VMStateDescription vmstate_hello_kvm_extra = {
    .name = "kemari-postcopy/kvm-extra",
    .needed = has_kvm_extra,
    .fields = (const VMStateField[]) {
        VMSTATE_END_OF_LIST()
    },
};

static const VMStateDescription vmstate_hello = {
    .name = "kemari-postcopy",
    .version_id = 1,
    .minimum_version_id = 1,
    .early_setup = true,
    .needed = hello_needed,
    .pre_save = hello_pre_save,
    .post_load = hello_post_load,
    .fields = (const VMStateField[]) {
        VMSTATE_BUFFER(source.data, KemariPostcopyHello),
        VMSTATE_BUFFER(target.data, KemariPostcopyHello),
        VMSTATE_UINT32(size, KemariPostcopyHello),
        VMSTATE_VALIDATE("size is in range", hello_is_valid),
        VMSTATE_VBUFFER_ALLOC_UINT32(machine, KemariPostcopyHello, 0, NULL,
                                     size),
        VMSTATE_END_OF_LIST()
    },
    .subsections = (const VMStateDescription * const []) {
        &vmstate_hello_kvm_extra,
        NULL
    },
};

bool kemari_postcopy_enabled(void)
{
    return qatomic_read(&enabled);
}

void kemari_postcopy_tune_socket(int fd)
{
    static const struct {
        int level, name, value;
    } options[] = {
        { SOL_SOCKET, SO_KEEPALIVE, 1 },
        { IPPROTO_TCP, TCP_KEEPIDLE, 1 },
        { IPPROTO_TCP, TCP_KEEPINTVL, 1 },
        { IPPROTO_TCP, TCP_USER_TIMEOUT, LINK_TIMEOUT_MS },
        { IPPROTO_TCP, TCP_NODELAY, 1 },
        { IPPROTO_TCP, TCP_NOTSENT_LOWAT, UNSENT_MAX },
    };

    for (int i = 0; i < ARRAY_SIZE(options); i++) {
        setsockopt(fd, options[i].level, options[i].name, &options[i].value,
                   sizeof(int));
    }
}

void kemari_postcopy_report(MigrationStatus status)
{
    KemariPostcopy now = KEMARI_POSTCOPY_ACTIVE;

    if (status == MIGRATION_STATUS_COMPLETED) {
        now = KEMARI_POSTCOPY_COMPLETED;
    } else if (postcopy_is_paused(status) ||
               status == MIGRATION_STATUS_POSTCOPY_RECOVER) {
        now = KEMARI_POSTCOPY_PAUSED;
    }
    if (now != kemari_state->postcopy) {
        kemari_set_postcopy(now);
        kemari_set_state(kemari_state->role, kemari_state->state,
                         "post-copy is %s", KemariPostcopy_str(now));
    }
}

Object *kemari_postcopy_tls_creds(void)
{
    return migrate_tls() ?
           object_resolve_path_component(object_get_objects_root(),
                                         migrate_tls_creds()) : NULL;
}

/*
 * One thread reads the connection while another writes it.  GnuTLS corrupts
 * such a session when TLS 1.3 changes the key, after 2^24 records
 * (GnuTLS issue 1717).
 */
static void avoid_tls_rekey(void)
{
    Object *creds = kemari_postcopy_tls_creds();

    if (creds) {
        object_property_set_str(creds, "priority",
                                "NORMAL:-VERS-TLS1.3:-CIPHER-ALL:+AES-256-GCM",
                                NULL);
    }
}

static void set_enabled(bool on)
{
    migrate_get_current()->capabilities[MIGRATION_CAPABILITY_POSTCOPY_RAM] = on;
    qatomic_set(&enabled, on);
}

void kemari_postcopy_enable(void)
{
    static bool registered;

    if (!registered) {
        vmstate_register(NULL, 0, &vmstate_hello, &hello);
        registered = true;
    }
    migrate_get_current()->capabilities[MIGRATION_CAPABILITY_X_KEMARI] = false;
    set_enabled(true);
    images = kemari_shared_images_list();
    avoid_tls_rekey();
}

void kemari_postcopy_disable(void)
{
    g_clear_pointer(&images, g_ptr_array_unref);
    set_enabled(false);
}
