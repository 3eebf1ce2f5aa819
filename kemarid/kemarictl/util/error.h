/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_ERROR_H
#define KMR_KEMARICTL_UTIL_ERROR_H

/*
 * The one error convention of kemarictl. A function that returns kmr_err gives
 * 0, or else it has set the thread's last error and gives another value,
 * usually -errno. It does not print the error. -ENOTCONN means that kemarid is
 * not running. A function that returns a pointer may fail in this way with
 * NULL.
 *
 * The compiler refuses a call whose result is dropped. So a caller passes the
 * error on with TRY(), keeps its message with CATCH(), or ignores it with
 * QUIETLY(). The last two leave an earlier error as it was, so they are safe
 * between a failure and its return.
 */

#include <limits.h>

#include <glib.h>

/* This holds any int. The attribute needs an enum, or a struct. */
/* clang-format off */
typedef enum [[nodiscard]] {
    KMR_ERR_MIN = INT_MIN,
    KMR_ERR_MAX = INT_MAX,
} kmr_err;
/* clang-format on */

/* Returns from the calling function if `call` fails. */
#define TRY(call)            \
    do {                     \
        int tried_ = (call); \
                             \
        if (tried_ != 0) {   \
            return tried_;   \
        }                    \
    } while (0)

/*
 * Yields the result of `call`. If that has failed, `*ret_message` receives the
 * message to g_free().
 */
#define CATCH(ret_message, call)                                       \
    ({                                                                 \
        __auto_type caught_ = (kmr_ctl_error_enter(), (call));         \
                                                                       \
        kmr_ctl_error_leave(ret_message, KMR_CTL_HAS_FAILED(caught_)); \
        caught_;                                                       \
    })

/* Yields the result of `call`, and drops its message. */
#define QUIETLY(call) CATCH(NULL, call)

/* Sets the last error, and returns `err`. The arguments may use the old one. */
kmr_err kmr_ctl_fail(int err, const char *format, ...) G_GNUC_PRINTF(2, 3);

/* Puts a text before the last error, unless `err` is 0. Returns `err`. */
kmr_err kmr_ctl_error_prefix(int err, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Fails with "cannot VERB PATH: REASON" for the -errno `err`. */
kmr_err kmr_ctl_error_file(const char *verb, const char *path, int err);

/* Returns the message of the last error, or "". The next error frees it. */
const char *kmr_ctl_last_error(void);

/* Prints the last error and returns KMR_CTL_FAILED, unless `err` is 0. */
int kmr_ctl_error_report(int err);

/* Does the same, but with the exit status of a usage error. */
int kmr_ctl_error_usage(int err);

/* Does the same, but returns KMR_CTL_NO_KEMARID for -ENOTCONN. */
int kmr_ctl_error_report_call(int err);

/* Only CATCH() uses these. */
void kmr_ctl_error_enter(void);
void kmr_ctl_error_leave(char **ret_message, bool failed);
#define KMR_CTL_HAS_FAILED(result) \
    _Generic(result, int : (result) != 0, default : !(result))

#endif
