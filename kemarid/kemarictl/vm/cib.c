/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads and changes Pacemaker's configuration with cibadmin. See cib.h. */
#include "kemarictl/vm/cib.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"

#define QUERY_TIMEOUT_MS 30000u
#define CHANGE_TIMEOUT_MS 60000u
#define WAIT_TIMEOUT_MS 180000u
#define SHARED_MS 500u
#define CONFIGURATION "/cib/configuration"
#define NOT_CONNECTED 102 /* exit codes of cibadmin */
#define NO_SUCH_OBJECT 105
#define MATCHES "xpath-query" /* cibadmin's wrapper of several matches */

/* Runs cibadmin. Returns 0, -errno, or NO_SUCH_OBJECT without a message. */
static kmr_err cibadmin(const char *const *argv, const char *input,
                        uint32_t timeout_ms, char **ret_out)
{
    g_autofree char *error = NULL;
    int status =
        CATCH(&error, kmr_ctl_program_run(argv, input, timeout_ms, ret_out));

    if (status == 0 || (status == NO_SUCH_OBJECT && !input)) {
        return status;
    }
    if (status == NOT_CONNECTED) {
        return kmr_ctl_fail(
            -EHOSTDOWN,
            geteuid() == 0
                ? "Pacemaker does not respond; run: pcs cluster start"
                : "Pacemaker refuses this user, or is stopped; try it as root");
    }
    /* Callers would take -ENOENT for an object that does not exist. */
    return kmr_ctl_fail(-EIO, "%s", g_strdelimit(error, "\n", ' '));
}

static kmr_err query(const char *xpath, xmlDoc **ret_doc)
{
    g_autofree char *out = NULL, *text = NULL;
    int err = cibadmin(KMR_ARGV("cibadmin", "--query", "--xpath", xpath), NULL,
                       QUERY_TIMEOUT_MS, &out);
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
        return kmr_ctl_fail(-EBADMSG, "cibadmin has printed invalid XML");
    }
    *ret_doc = doc;
    return 0;
}

static bool sharing;

void kmr_ctl_cib_share_queries(void)
{
    sharing = true;
}

kmr_err kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc)
{
    static xmlDoc *shared;
    static uint64_t read_ms;

    if (!sharing || !g_str_has_prefix(xpath, CONFIGURATION)) {
        return query(xpath, ret_doc);
    }
    if (!shared || kmr_now_ms() > read_ms + SHARED_MS) {
        g_clear_pointer(&shared, xmlFreeDoc);
        TRY(query(CONFIGURATION, &shared));
        xmlNodeSetName(xmlDocGetRootElement(shared), BAD_CAST "cib");
        read_ms = kmr_now_ms();
    }
    *ret_doc = kmr_xml_collect(xmlDocGetRootElement(shared), xpath, MATCHES);
    return 0;
}

kmr_err kmr_ctl_cib_test(const char *condition)
{
    g_autofree char *xpath = g_strdup_printf("/cib[%s]", condition);
    int err = cibadmin(KMR_ARGV("cibadmin", "--query", "--no-children",
                                "--xpath", xpath),
                       NULL, QUERY_TIMEOUT_MS, NULL);

    return err < 0 ? err : err == 0;
}

kmr_err kmr_ctl_cib_wait(const char *verb, const char *id, const char *format,
                         ...)
{
    struct kmr_ctl_wait wait = { .timeout_ms = WAIT_TIMEOUT_MS };
    g_autofree char *condition = NULL;
    va_list args;
    int met = 0;

    va_start(args, format);
    condition = g_strdup_vprintf(format, args);
    va_end(args);
    while (!met && kmr_ctl_wait_next(&wait)) {
        met = kmr_ctl_cib_test(condition);
    }
    return met ? MIN(met, 0)
               : kmr_ctl_fail(-ETIMEDOUT,
                              "Pacemaker does not %s %s; see `pcs status`",
                              verb, id);
}

static kmr_err change(const char *const *argv, const char *input)
{
    int err = kmr_ctl_cib_test("@have-quorum='1' or @have-quorum='true'");

    if (err == 0) {
        return kmr_ctl_fail(
            -ENOLINK,
            "this node has no quorum; start more nodes, and try again");
    }
    if (err > 0) {
        err = cibadmin(argv, input, CHANGE_TIMEOUT_MS, NULL);
    }
    return MIN(err, 0);
}

kmr_err kmr_ctl_cib_merge_into(const char *section, const char *xml)
{
    return change(KMR_ARGV("cibadmin", "--modify", "--allow-create", "--scope",
                           section, "--xml-pipe"),
                  xml);
}

kmr_err kmr_ctl_cib_merge(const char *xml)
{
    return kmr_ctl_cib_merge_into("resources", xml);
}

kmr_err kmr_ctl_cib_delete(const char *xpath)
{
    return change(KMR_ARGV("cibadmin", "--delete-all", "--force", "--xpath",
                           xpath),
                  NULL);
}

/* ---- Changes with several parts ---- */

kmr_err kmr_ctl_cib_read(struct kmr_ctl_cib *cib)
{
    g_autoptr(xmlDoc) doc = NULL;
    int err = kmr_ctl_cib_query(CONFIGURATION, &doc);
    xmlNode *root = xmlDocGetRootElement(doc);

    if (!kmr_xml_find(root, "configuration[resources][constraints]")) {
        if (err) {
            return err;
        }
        return kmr_ctl_fail(-EACCES, "this user cannot read the whole CIB");
    }
    xmlNodeSetName(root, BAD_CAST "cib");
    /* Without a feature set, crm_diff prints an obsolete format. */
    kmr_xml_set(root, "crm_feature_set", "3.0.9");
    cib->config = kmr_xml_child(root, "configuration");
    cib->committed = kmr_xml_dump(g_steal_pointer(&doc), "UTF-8");
    return 0;
}

kmr_err kmr_ctl_cib_commit(struct kmr_ctl_cib *cib)
{
    /* crm_diff exits with 1 if it has printed a difference. */
    static const char script[] =
        "patch=$(crm_diff --no-version --original $0 --new /dev/stdin) || "
        "[ -n \"$patch\" ] && printf %s \"$patch\"";
    g_autofree char *now = kmr_xml_dump(cib->config->doc, "UTF-8");
    KMR_CTL_FD_AUTO int fd = memfd_create("cib", MFD_CLOEXEC);
    g_autofree char *old = g_strdup_printf("/proc/%d/fd/%d", getpid(), fd);
    g_autofree char *patch = NULL;
    int err;

    if (dprintf(fd, "%s", cib->committed) < 0) {
        return kmr_ctl_error_file("write", old, -errno);
    }
    if (kmr_ctl_program_run(KMR_ARGV("sh", "-c", script, old), now,
                            QUERY_TIMEOUT_MS, &patch) != 0) {
        return -EIO;
    }
    err = strchr(patch, '<')
              ? change(KMR_ARGV("cibadmin", "--patch", "--xml-pipe"), patch)
              : 0;
    if (!err) {
        g_free(cib->committed);
        cib->committed = g_steal_pointer(&now);
    }
    return err;
}

void kmr_ctl_cib_clear(struct kmr_ctl_cib *cib)
{
    xmlFreeDoc(cib->config ? cib->config->doc : NULL);
    g_free(cib->committed);
    *cib = (struct kmr_ctl_cib){ 0 };
}

xmlNode *kmr_ctl_cib_put_copy(xmlNode *parent, const xmlNode *element)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(element, "@id"));
    xmlNode *copy = xmlDocCopyNode((xmlNode *)element, parent->doc, 1);
    xmlNode *old = kmr_xml_findf(parent, "*[@id='%s']", id);

    if (!old) {
        return xmlAddChild(parent, copy);
    }
    xmlFreeNode(xmlReplaceNode(old, copy));
    return copy;
}

xmlNode *kmr_ctl_cib_put(xmlNode *parent, const char *format, ...)
{
    g_autoptr(xmlDoc) doc = NULL;
    g_autofree char *xml = NULL;
    va_list args;

    va_start(args, format);
    xml = g_markup_vprintf_escaped(format, args);
    va_end(args);
    doc = kmr_xml_parse(xml, strlen(xml));
    return kmr_ctl_cib_put_copy(parent, xmlDocGetRootElement(doc));
}

/* The IDs are those that pcs would choose. */
void kmr_ctl_cib_set_meta(xmlNode *resource, const char *name,
                          const char *value)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(resource, "@id"));
    g_autofree char *old =
        g_strdup_printf("meta_attributes/nvpair[@name='%s']", name);
    xmlNode *set = kmr_xml_find(resource, "meta_attributes[@id][not(rule)]");

    kmr_xml_drop_all(resource, old);
    if (value && !set) {
        set = kmr_ctl_cib_put(resource,
                              "<meta_attributes id='%s-meta_attributes'/>", id);
    }
    if (value) {
        kmr_ctl_cib_put(set,
                        "<nvpair id='%s-meta_attributes-%s' name='%s' "
                        "value='%s'/>",
                        id, name, name, value);
    }
}
