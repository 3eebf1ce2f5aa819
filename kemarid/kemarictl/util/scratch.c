/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Owns temporary texts and lists until the end of a scope. See scratch.h. */
#include "kemarictl/util/scratch.h"

#include <stdarg.h>

#include "hypervisor/xmltree.h"

struct value {
    void *block;
    GDestroyNotify destroy;
};

static thread_local GQueue values; /* The newest one is the head. */

void *kmr_ctl_keep(void *block, GDestroyNotify destroy)
{
    struct value value = { block, destroy };

    if (block) {
        g_queue_push_head(&values, g_memdup2(&value, sizeof(value)));
    }
    return block;
}

static void release_json(void *json)
{
    json_decref(json);
}

json_t *kmr_ctl_keep_json(json_t *json)
{
    return kmr_ctl_keep(json, release_json);
}

guint kmr_ctl_scratch_mark(void)
{
    return values.length;
}

void kmr_ctl_scratch_release(const guint *mark)
{
    while (values.length > *mark) {
        g_autofree struct value *value = g_queue_pop_head(&values);

        value->destroy(value->block);
    }
}

const char *kmr_ctl_text(const char *format, ...)
{
    va_list args;
    char *text;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    return kmr_ctl_keep(text, g_free);
}

char **kmr_ctl_split(const char *text, const char *separator)
{
    return kmr_ctl_keep(g_strsplit(text, separator, -1),
                        (GDestroyNotify)g_strfreev);
}

const char *kmr_ctl_xml_str(const xmlNode *node, const char *format, ...)
{
    g_autofree char *path = NULL;
    va_list args;
    char *text;

    va_start(args, format);
    path = g_strdup_vprintf(format, args);
    va_end(args);
    text = kmr_xml_text(kmr_xml_find(node, path));
    return text ? kmr_ctl_keep(text, g_free) : "";
}

xmlNode **kmr_ctl_xml_all(const xmlNode *node, const char *format, ...)
{
    g_autofree char *path = NULL;
    va_list args;

    va_start(args, format);
    path = g_strdup_vprintf(format, args);
    va_end(args);
    return kmr_ctl_keep(kmr_xml_find_all(node, path), g_free);
}

GPtrArray *kmr_ctl_list_pool(void)
{
    return kmr_ctl_keep(g_ptr_array_new_with_free_func(g_free),
                        (GDestroyNotify)g_ptr_array_unref);
}
