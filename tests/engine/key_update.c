/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * test_send_calls.py preloads this into QEMU. GnuTLS then updates its key once
 * a second, and not only after 2^24 records.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <time.h>

#include <gnutls/gnutls.h>

ssize_t gnutls_record_send(gnutls_session_t session, const void *data,
                           size_t size)
{
    __typeof__(&gnutls_record_send) next = dlsym(RTLD_NEXT, __func__);
    static time_t last;

    if (last && last != time(NULL) &&
        gnutls_session_key_update(session, 0) == 0) {
        fputs("key updated\n", stderr);
    }
    last = time(NULL);
    return next(session, data, size);
}
