/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_SCRATCH_H
#define KMR_KEMARICTL_UTIL_SCRATCH_H

/*
 * Temporary values that their user does not free. They last until the thread
 * leaves the innermost block with KMR_CTL_SCRATCH_SCOPE, or else until the
 * exit. The runner has such a block around each operation. A loop that can run
 * for hours needs one in its body, and a cache must not keep such a value.
 */

#include <glib.h>
#include <jansson.h>
#include <libxml/tree.h>

#include "common/info.h"

/* Hands `block` over, to be freed by `destroy`. Returns `block`. */
void *kmr_ctl_keep(void *block, GDestroyNotify destroy);

/* Does the same for the reference `json`. */
json_t *kmr_ctl_keep_json(json_t *json);

/* Returns a zeroed object of `type`. */
#define KMR_CTL_NEW(type) ((type *)kmr_ctl_keep(g_new0(type, 1), g_free))

/* Returns the text that the printf(3) `format` yields. */
const char *kmr_ctl_text(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* Returns the parts of `text` between the `separator`s, and then NULL. */
char **kmr_ctl_split(const char *text, const char *separator);

/*
 * Returns the text of the first element or attribute that an XPath selects from
 * `node`, without surrounding whitespace, or "". `node` may be NULL.
 */
const char *kmr_ctl_xml_str(const xmlNode *node, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Returns all that an XPath selects from `node`, and then NULL. */
xmlNode **kmr_ctl_xml_all(const xmlNode *node, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Declares the xmlNode pointer `item`, and loops over kmr_ctl_xml_all(). */
#define KMR_XML_EACH(item, node, ...)                                     \
    for (xmlNode **item##_at = kmr_ctl_xml_all(node, __VA_ARGS__), *item; \
         (item = *item##_at); item##_at++)

/* Frees the values from here on at the end of the enclosing block. */
#define KMR_CTL_SCRATCH_SCOPE                                 \
    __attribute__((cleanup(kmr_ctl_scratch_release), unused)) \
    guint scratch_mark_ = kmr_ctl_scratch_mark()

/* Only KMR_CTL_SCRATCH_SCOPE uses these. */
guint kmr_ctl_scratch_mark(void);
void kmr_ctl_scratch_release(const guint *mark);

/* Returns a scratch pool, for KMR_INFO_APPEND(). */
GPtrArray *kmr_ctl_list_pool(void);

/* Appends `item` to a scratch list, or a copy of the struct `object`. */
#define KMR_CTL_APPEND(list, item) \
    KMR_INFO_APPEND(kmr_ctl_list_pool(), list, item)
#define KMR_CTL_APPEND_COPY(list, object) \
    KMR_INFO_APPEND_COPY(kmr_ctl_list_pool(), list, object)

#endif
