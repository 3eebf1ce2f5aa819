/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads and changes Pacemaker's configuration with cibadmin. See cib.h. */
#include "kemarictl/vm/cib.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"

#define QUERY_TIMEOUT_MS 10000u
#define CHANGE_TIMEOUT_MS 20000u
#define NOT_CONNECTED 102 /* exit codes of cibadmin */
#define NO_SUCH_OBJECT 105
#define MATCHES "xpath-query" /* cibadmin's wrapper of several matches */

/* Runs cibadmin. Returns 0, -errno, or NO_SUCH_OBJECT without a message. */
static int cibadmin(const char *const *argv, const char *input,
                    uint32_t timeout_ms, char **ret_out, char **ret_error)
{
    g_autofree char *error = NULL;
    int status = kmr_ctl_program_run(argv, input, timeout_ms, ret_out, &error);

    if (status == 0 || (status == NO_SUCH_OBJECT && !input)) {
        return status;
    }
    if (status == NOT_CONNECTED) {
        return kmr_ctl_error_set(
            ret_error, -EHOSTDOWN,
            "Pacemaker does not respond; as root, run: pcs cluster start");
    }
    /* Callers would take -ENOENT for an object that does not exist. */
    return kmr_ctl_error_set(ret_error, -EIO, "%s",
                             g_strdelimit(error, "\n", ' '));
}

int kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc, char **ret_error)
{
    g_autofree char *out = NULL, *text = NULL;
    int err = cibadmin(KMR_ARGV("cibadmin", "--query", "--xpath", xpath), NULL,
                       QUERY_TIMEOUT_MS, &out, ret_error);
    xmlDoc *doc;

    if (err < 0) {
        return err;
    }
    text =
        out && g_str_has_prefix(out, "<" MATCHES)
            ? g_strdup(out)
            : g_strdup_printf("<" MATCHES ">%s</" MATCHES ">", out ? out : "");
    doc = kmr_xml_parse(text, strlen(text));
    if (!doc) {
        return kmr_ctl_error_set(ret_error, -EBADMSG,
                                 "cibadmin has printed invalid XML");
    }
    *ret_doc = doc;
    return 0;
}

static int change(const char *const *argv, const char *input, char **ret_error)
{
    int err =
        cibadmin(KMR_ARGV("cibadmin", "--query", "--no-children", "--xpath",
                          "/cib[@have-quorum='1' or @have-quorum='true']"),
                 NULL, QUERY_TIMEOUT_MS, NULL, ret_error);

    if (err == NO_SUCH_OBJECT) {
        return kmr_ctl_error_set(
            ret_error, -ENOLINK,
            "this node has no quorum; start more nodes, and try again");
    }
    if (!err) {
        err = cibadmin(argv, input, CHANGE_TIMEOUT_MS, NULL, ret_error);
    }
    return MIN(err, 0);
}

int kmr_ctl_cib_merge(const char *xml, char **ret_error)
{
    return change(KMR_ARGV("cibadmin", "--modify", "--allow-create", "--scope",
                           "resources", "--xml-pipe"),
                  xml, ret_error);
}

int kmr_ctl_cib_exchange(const xmlNode *old, const char *xml, char **ret_error)
{
    g_autoptr(GString) path = g_string_new("");
    g_autofree char *patch = NULL;

    for (; !kmr_xml_is(old, MATCHES); old = old->parent) {
        g_autofree char *id = kmr_xml_text(kmr_xml_find(old, "@id"));
        g_autofree char *step =
            g_markup_printf_escaped("/%s[@id='%s']", old->name, id);

        g_string_prepend(path, step);
    }
    patch = g_strdup_printf(
        "<diff format='2'><change operation='delete' path=\"%s%s\"/>"
        "<change operation='create' path='%s' position='0'>%s</change></diff>",
        KMR_CTL_CIB_RESOURCES, path->str, KMR_CTL_CIB_RESOURCES, xml);
    return change(KMR_ARGV("cibadmin", "--patch", "--xml-pipe"), patch,
                  ret_error);
}

int kmr_ctl_cib_delete(const char *xpath, char **ret_error)
{
    return change(KMR_ARGV("cibadmin", "--delete-all", "--force", "--xpath",
                           xpath),
                  NULL, ret_error);
}
