/*
 * Kemari: what both ends of the feed have in common
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/misc.h"
#include "qapi/clone-visitor.h"
#include "qapi/error.h"
#include "qapi/qapi-visit-sockets.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/disk/disks.h"
#include "feed-wire.h"

KemariDigest kemari_feed_wire_digest(const GArray *areas)
{
    g_autoptr(GString) text = g_string_new("");
    KemariDigest digest;

    for (unsigned i = 0; i < areas->len; i++) {
        const KemariArea *area = &g_array_index(areas, KemariArea, i);

        g_string_append_printf(text, "%s %" PRIu64 "\n",
                               area->is_disk ?
                                   ((KemariDisk *)area->owner)->key :
                                   ((RAMBlock *)area->owner)->idstr,
                               area->size);
    }
    kemari_block_digest((uint8_t *)text->str, text->len, &digest);
    return digest;
}

SocketAddress *kemari_feed_wire_parse(const char *uri, const char *tls_creds,
                                      QCryptoTLSCredsEndpoint endpoint,
                                      QCryptoTLSCreds **creds, Error **errp)
{
    g_autoptr(MigrationChannel) channel = NULL;
    Object *obj = NULL;

    if (!migrate_uri_parse(uri, &channel, errp)) {
        return NULL;
    }
    if (channel->addr->transport != MIGRATION_ADDRESS_TYPE_SOCKET) {
        error_setg(errp, "'%s' is not the address of a socket", uri);
        return NULL;
    }
    if (tls_creds) {
        obj = object_resolve_path_component(object_get_objects_root(),
                                            tls_creds);
        if (!object_dynamic_cast(obj, TYPE_QCRYPTO_TLS_CREDS)) {
            error_setg(errp, "there are no TLS credentials '%s'", tls_creds);
            return NULL;
        }
        if (!qcrypto_tls_creds_check_endpoint((QCryptoTLSCreds *)obj, endpoint,
                                              errp)) {
            return NULL;
        }
    }
    *creds = (QCryptoTLSCreds *)object_ref(obj);
    return QAPI_CLONE(SocketAddress, &channel->addr->u.socket);
}
