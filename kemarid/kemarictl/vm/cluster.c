/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Loads a snapshot of the cluster, and changes the live CIB. See cluster.h. */
#include "kemarictl/vm/cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/wait.h"

#define QUERY_TIMEOUT_MS 30000u
#define CHANGE_TIMEOUT_MS 90000u
#define AWAIT_TIMEOUT_MS 180000u
#define NOT_CONNECTED 102 /* an exit status of Pacemaker's tools */
#define ANY_REVISION NULL
#define ANY_CIB (KMR_CTL_CLUSTER_CIB | KMR_CTL_CLUSTER_CONFIG)

/* ---- The parts ---- */

/* Each source answers for some parts of a snapshot, and indexes `answers`. */
enum source { CIB, MON, STATUS, SOURCE_COUNT };

static const unsigned parts_of[SOURCE_COUNT] = {
    [CIB] = ANY_CIB,
    [MON] = KMR_CTL_CLUSTER_MON,
    [STATUS] = KMR_CTL_CLUSTER_STATUS,
};

/* Snapshots share an answer by counting references, and never change it. */
struct kmr_ctl_cluster_answer {
    xmlDoc *doc;
    struct kmr_info_status *status;
    char *revision; /* of the CIB when Pacemaker answered, or NULL */
    int err;        /* why there is no answer, or 0 */
    char *reason;   /* the message for `err` */
};

static void clear_answer(void *block)
{
    struct kmr_ctl_cluster_answer *answer = block;

    xmlFreeDoc(answer->doc);
    kmr_info_status_clear(&answer->status);
    g_free(answer->revision);
    g_free(answer->reason);
}

/* Takes over the reference to `answer`, which may be NULL. */
static void put(struct kmr_ctl_cluster *cluster, enum source source,
                struct kmr_ctl_cluster_answer *answer)
{
    const xmlNode *root = answer ? xmlDocGetRootElement(answer->doc) : NULL;

    if (cluster->answers[source]) {
        g_rc_box_release_full(cluster->answers[source], clear_answer);
    }
    cluster->answers[source] = answer;
    if (source == CIB) {
        cluster->cib = root;
        cluster->config = kmr_xml_child(root, "configuration");
    } else if (source == MON) {
        cluster->mon = root;
    } else {
        cluster->status = answer ? answer->status : NULL;
    }
}

void kmr_ctl_cluster_share(struct kmr_ctl_cluster *cluster,
                           const struct kmr_ctl_cluster *source)
{
    for (enum source i = CIB; i < SOURCE_COUNT; i++) {
        struct kmr_ctl_cluster_answer *answer = source->answers[i];

        put(cluster, i, answer ? g_rc_box_acquire(answer) : NULL);
    }
}

void kmr_ctl_cluster_clear(struct kmr_ctl_cluster *cluster)
{
    kmr_ctl_cluster_share(cluster, &(struct kmr_ctl_cluster){});
}

kmr_err kmr_ctl_cluster_require(const struct kmr_ctl_cluster *cluster,
                                unsigned parts)
{
    for (enum source i = CIB; i < SOURCE_COUNT; i++) {
        const struct kmr_ctl_cluster_answer *answer = cluster->answers[i];

        if (!(parts & parts_of[i])) {
            continue;
        }
        if (!answer) {
            return kmr_ctl_fail(-ENODATA, "%s was not asked",
                                i == STATUS ? "kemarid" : "Pacemaker");
        }
        if (answer->err) {
            return kmr_ctl_fail(answer->err, "%s", answer->reason);
        }
    }
    return 0;
}

/* ---- Loading ---- */

/* Converts the result of one of Pacemaker's tools to 0 or -errno. */
static kmr_err explain(int result)
{
    if (result == 0) {
        return 0;
    }
    if (result == NOT_CONNECTED) {
        return kmr_ctl_fail(
            -EHOSTDOWN,
            geteuid() == 0
                ? "Pacemaker does not respond; run: pcs cluster start"
                : "Pacemaker refuses this user, or is stopped; try it as root");
    }
    g_autofree char *reason = g_strdup(kmr_ctl_last_error());

    /* Callers would take -ENOENT for an object that does not exist. */
    return kmr_ctl_fail(-EIO, "%s", g_strdelimit(reason, "\n", ' '));
}

static kmr_err parse_xml(enum source source, const char *text, xmlDoc **ret_doc)
{
    g_autoptr(xmlDoc) doc = kmr_xml_parse(text, strlen(text));
    xmlNode *root = xmlDocGetRootElement(doc);

    /* A query of only the configuration has no <cib>, so this adds one. */
    if (source == CIB && kmr_xml_is(root, "configuration")) {
        xmlNode *cib = xmlNewDocNode(doc, NULL, BAD_CAST "cib", NULL);

        xmlAddChild(cib, xmlDocSetRootElement(doc, cib));
        root = cib;
    }
    if (source == CIB && !kmr_xml_is(root, "cib")) {
        return kmr_ctl_fail(-EBADMSG, "cibadmin has printed invalid XML");
    }
    if (source == MON && !kmr_xml_find(root, "summary | nodes | resources")) {
        return kmr_ctl_fail(-EIO,
                            "crm_mon shows no resources; check `pcs status`");
    }
    *ret_doc = g_steal_pointer(&doc);
    return 0;
}

/* Gets the live <cib> without its children, as a scratch value. */
static kmr_err query_root(const xmlNode **ret_root)
{
    g_autofree char *out = NULL;
    xmlDoc *doc = NULL;

    TRY(explain(kmr_ctl_program_run(
        KMR_ARGV("cibadmin", "--query", "--no-children", "--xpath", "/cib"),
        NULL, QUERY_TIMEOUT_MS, &out)));
    TRY(parse_xml(CIB, out, &doc));
    *ret_root =
        xmlDocGetRootElement(kmr_ctl_keep(doc, (GDestroyNotify)xmlFreeDoc));
    return 0;
}

/* Pacemaker raises this version at each change of the configuration. */
static const char *version_of(const xmlNode *cib)
{
    return kmr_ctl_text("%s.%s", kmr_ctl_xml_str(cib, "@admin_epoch"),
                        kmr_ctl_xml_str(cib, "@epoch"));
}

/* This also changes with the status. It is NULL if `cib` does not tell. */
static const char *revision_of(const xmlNode *cib)
{
    const char *updates = kmr_ctl_xml_str(cib, "@num_updates");

    return *updates ? kmr_ctl_text("%s.%s", version_of(cib), updates) : NULL;
}

static kmr_err await_xml(enum source source, struct kmr_ctl_program_job *job,
                         xmlDoc **ret_doc)
{
    g_autofree char *out = NULL;

    TRY(explain(kmr_ctl_program_await(job, &out)));
    return parse_xml(source, out, ret_doc);
}

static void load_xml(struct kmr_ctl_cluster *cluster, enum source source,
                     struct kmr_ctl_program_job *job)
{
    auto answer = g_rc_box_new0(struct kmr_ctl_cluster_answer);

    answer->err = CATCH(&answer->reason, await_xml(source, job, &answer->doc));
    put(cluster, source, answer);
}

static void load_status(struct kmr_ctl_cluster *cluster, uint32_t timeout_ms)
{
    auto answer = g_rc_box_new0(struct kmr_ctl_cluster_answer);
    int wait_ms = (int)MIN(timeout_ms, KMR_CTL_CLIENT_WAIT_MS);
    json_auto_t *reply = NULL;

    answer->err = CATCH(&answer->reason, kmr_ctl_client_call(KMR_ARGV("status"),
                                                             wait_ms, &reply));
    answer->status = kmr_info_status_new(reply);
    put(cluster, STATUS, answer);
}

/* The process's last answers of Pacemaker. An update may find them current. */
static struct kmr_ctl_cluster latest;

/*
 * Marks the answers that were just loaded with the CIB's revision, and keeps
 * them as `latest`. crm_mon shows none, so it gets that of the CIB beside it.
 */
static void note_revision(struct kmr_ctl_cluster *cluster, unsigned parts)
{
    KMR_CTL_SCRATCH_SCOPE;
    const char *revision = revision_of(cluster->cib);

    cluster->answers[CIB]->revision = g_strdup(revision);
    if (parts & KMR_CTL_CLUSTER_MON) {
        cluster->answers[MON]->revision = g_strdup(revision);
    }
    if (revision) {
        kmr_ctl_cluster_share(&latest, cluster);
    }
}

kmr_err kmr_ctl_cluster_load(struct kmr_ctl_cluster *cluster, unsigned parts)
{
    uint32_t timeout_ms =
        cluster->timeout_ms ? cluster->timeout_ms : QUERY_TIMEOUT_MS;
    struct kmr_ctl_program_job *cibadmin = NULL, *crm_mon = NULL;

    if (parts & ANY_CIB) {
        cibadmin =
            kmr_ctl_program_start(parts & KMR_CTL_CLUSTER_CIB
                                      ? KMR_ARGV("cibadmin", "--query")
                                      : KMR_ARGV("cibadmin", "--query",
                                                 "--scope", "configuration"),
                                  timeout_ms);
    }
    if (parts & KMR_CTL_CLUSTER_MON) {
        /* The excluded sections would be most of the output. */
        crm_mon = kmr_ctl_program_start(
            KMR_ARGV("crm_mon", "-1", "--inactive", "--output-as=xml",
                     "--exclude=attributes,failcounts,fencing,operations"),
            timeout_ms);
    }
    if (parts & KMR_CTL_CLUSTER_STATUS) {
        load_status(cluster, timeout_ms);
    }
    if (cibadmin) {
        load_xml(cluster, CIB, cibadmin);
    }
    if (crm_mon) {
        load_xml(cluster, MON, crm_mon);
    }
    if (cibadmin) {
        note_revision(cluster, parts);
    }
    return kmr_ctl_cluster_require(cluster, parts);
}

/* Returns those of `parts` that are loaded, and have this `revision`. */
static unsigned list_present(const struct kmr_ctl_cluster *cluster,
                             unsigned parts, const char *revision)
{
    unsigned present = 0;

    for (enum source i = CIB; i < SOURCE_COUNT; i++) {
        const struct kmr_ctl_cluster_answer *answer = cluster->answers[i];

        if (answer && !answer->err &&
            (revision == ANY_REVISION ||
             g_strcmp0(answer->revision, revision) == 0)) {
            present |= parts & parts_of[i];
        }
    }
    return present;
}

kmr_err kmr_ctl_cluster_complete(struct kmr_ctl_cluster *cluster,
                                 unsigned parts)
{
    return kmr_ctl_cluster_load(cluster, parts & ~list_present(cluster, parts,
                                                               ANY_REVISION));
}

kmr_err kmr_ctl_cluster_update(struct kmr_ctl_cluster *cluster, unsigned parts)
{
    /* Pacemaker's parts are current while the CIB's revision is the same. */
    unsigned watched = parts & ~KMR_CTL_CLUSTER_STATUS;
    const xmlNode *live = NULL;

    /* An absent part is taken from this process's last answers. */
    for (enum source i = CIB; i < STATUS; i++) {
        if ((watched & parts_of[i]) && !cluster->answers[i] &&
            latest.answers[i]) {
            put(cluster, i, g_rc_box_acquire(latest.answers[i]));
        }
    }
    /* If this fails, so does the load, and each part then has the reason. */
    if (list_present(cluster, watched, ANY_REVISION)) {
        QUIETLY(query_root(&live));
    }
    const char *revision = revision_of(live);
    unsigned stale =
        revision ? parts & ~list_present(cluster, watched, revision) : parts;

    /* A load with the CIB notes the new revision itself. */
    if (stale & ANY_CIB) {
        return kmr_ctl_cluster_load(cluster, parts);
    }
    int err = kmr_ctl_cluster_load(cluster, stale);

    /* crm_mon's answer is at least as new as the version before it. */
    if (stale & KMR_CTL_CLUSTER_MON) {
        cluster->answers[MON]->revision = g_strdup(revision);
    }
    return err;
}

kmr_err kmr_ctl_cluster_await(struct kmr_ctl_cluster *cluster, const char *verb,
                              const char *id, const char *condition)
{
    struct kmr_ctl_wait wait = { .timeout_ms = AWAIT_TIMEOUT_MS };

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB));
        if (kmr_xml_findf(cluster->cib, "self::*[%s]", condition)) {
            return 0;
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "Pacemaker does not %s %s; see `pcs status`", verb, id);
}

static kmr_err parse_part(struct kmr_ctl_cluster *cluster, enum source source,
                          const char *text)
{
    struct kmr_ctl_cluster_answer answer = {};

    if (!text) {
        return 0;
    }
    if (source == STATUS) {
        json_auto_t *reply = json_loads(text, 0, NULL);

        if (!reply) {
            return kmr_ctl_fail(-EBADMSG, "invalid reply from kemarid");
        }
        answer.status = kmr_info_status_new(reply);
    } else {
        TRY(parse_xml(source, text, &answer.doc));
    }
    put(cluster, source, g_rc_box_dup(sizeof(answer), &answer));
    return 0;
}

kmr_err kmr_ctl_cluster_parse(struct kmr_ctl_cluster *cluster, const char *cib,
                              const char *mon, const char *status)
{
    TRY(parse_part(cluster, CIB, cib));
    TRY(parse_part(cluster, MON, mon));
    return parse_part(cluster, STATUS, status);
}

/* ---- Changes of the configuration ---- */

/*
 * Returns a CIB with only `config`, as crm_diff needs it, to g_free().
 *
 * An editable copy keeps such a dump of its last committed state in the
 * `_private` of its document. A commit is the difference from that.
 */
static char *dump(const xmlNode *config)
{
    g_autoptr(xmlDoc) doc = kmr_xml_collect(config, ".", "cib");

    /* Without a feature set, crm_diff prints an obsolete format. */
    kmr_xml_set(xmlDocGetRootElement(doc), "crm_feature_set", "3.0.9");
    return kmr_xml_dump(doc, "UTF-8");
}

static void free_copy(void *block)
{
    xmlDoc *copy = block;

    g_free(copy->_private);
    xmlFreeDoc(copy);
}

kmr_err kmr_ctl_cluster_edit(const struct kmr_ctl_cluster *cluster,
                             xmlNode **ret_config)
{
    TRY(kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CONFIG));
    if (!kmr_xml_find(cluster->config, "self::*[resources][constraints]")) {
        return kmr_ctl_fail(-EACCES, "this user cannot read the whole CIB");
    }
    xmlDoc *copy = kmr_ctl_keep(xmlCopyDoc(cluster->config->doc, 1), free_copy);

    /* A difference from a newer snapshot would revert the changes of others. */
    copy->_private = dump(cluster->config);
    *ret_config = kmr_xml_child(xmlDocGetRootElement(copy), "configuration");
    return 0;
}

/* Only `new` can come from stdin, so crm_diff reads `old` from a memfd. */
static kmr_err make_patch(const char *old, const char *new, char **ret_patch)
{
    /* crm_diff exits with 1 if it has printed a difference. */
    static const char script[] =
        "patch=$(crm_diff --no-version --original $0 --new /dev/stdin) || "
        "[ -n \"$patch\" ] && printf %s \"$patch\"";
    KMR_CTL_FD_AUTO int fd = memfd_create("cib", MFD_CLOEXEC);
    const char *path = kmr_ctl_text("/proc/%d/fd/%d", getpid(), fd);

    if (dprintf(fd, "%s", old) < 0) {
        return kmr_ctl_error_file("write", path, -errno);
    }
    return explain(kmr_ctl_program_run(KMR_ARGV("sh", "-c", script, path), new,
                                       QUERY_TIMEOUT_MS, ret_patch));
}

kmr_err kmr_ctl_cluster_begin(struct kmr_ctl_cluster *cluster,
                              xmlNode **ret_config)
{
    const xmlNode *live = NULL;

    if (cluster->cib) {
        TRY(query_root(&live));
    }
    if (!live || !g_str_equal(version_of(live), version_of(cluster->cib))) {
        TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB));
    }
    return kmr_ctl_cluster_edit(cluster, ret_config);
}

/* The snapshot may be hours old, so this asks again. */
static kmr_err require_quorum(void)
{
    const xmlNode *live;

    TRY(query_root(&live));
    if (!kmr_xml_find(live, "@have-quorum[.='1' or .='true']")) {
        return kmr_ctl_fail(
            -ENOLINK,
            "this node has no quorum; start more nodes, and try again");
    }
    return 0;
}

static kmr_err pass_gate(const char *old, const char *new)
{
    g_autoptr(xmlDoc) before = kmr_xml_parse(old, strlen(old));
    g_autoptr(xmlDoc) after = kmr_xml_parse(new, strlen(new));

    return kmr_ctl_effect_begin_commit(
        kmr_xml_child(xmlDocGetRootElement(before), "configuration"),
        kmr_xml_child(xmlDocGetRootElement(after), "configuration"));
}

kmr_err kmr_ctl_cluster_prepare(const struct kmr_ctl_cluster *cluster,
                                const xmlNode *config, const char **ret_patch)
{
    const char *committed = config->doc->_private;
    g_autofree char *edited = dump(config), *patch = NULL;

    *ret_patch = "";
    if (g_str_equal(edited, committed)) {
        return 0;
    }
    TRY(make_patch(committed, edited, &patch));
    /* The texts may differ although crm_diff finds no change. */
    if (!strchr(patch, '<')) {
        return 0;
    }
    TRY(pass_gate(committed, edited));
    if (!cluster->without_quorum) {
        TRY(require_quorum());
    }
    *ret_patch = kmr_ctl_text("%s", patch);
    return 0;
}

kmr_err kmr_ctl_cluster_apply(const char *patch)
{
    TRY(explain(
        kmr_ctl_program_run(KMR_ARGV("cibadmin", "--patch", "--xml-pipe"),
                            patch, CHANGE_TIMEOUT_MS, NULL)));
    kmr_ctl_effect_end_commit();
    return 0;
}

/*
 * Applies `patch`, and fails with -ERESTART if Pacemaker rejects it after a
 * change since the snapshot. For example, two commands that both add a
 * target-role would give one ID to two elements.
 */
static kmr_err apply_to(const struct kmr_ctl_cluster *cluster,
                        const char *patch)
{
    g_autofree char *reason = NULL;
    int err = CATCH(&reason, kmr_ctl_cluster_apply(patch));
    const xmlNode *live;

    if (err == -EIO && QUIETLY(query_root(&live)) == 0 &&
        !g_str_equal(version_of(live), version_of(cluster->cib))) {
        return kmr_ctl_fail(-ERESTART,
                            "the CIB has changed meanwhile, so repeat the "
                            "command (%s)",
                            reason);
    }
    return err ? kmr_ctl_fail(err, "%s", reason) : 0;
}

kmr_err kmr_ctl_cluster_commit(struct kmr_ctl_cluster *cluster, xmlNode *config)
{
    const char *patch;

    TRY(kmr_ctl_cluster_prepare(cluster, config, &patch));
    if (!*patch) {
        return 0;
    }
    TRY(apply_to(cluster, patch));
    g_free(config->doc->_private);
    config->doc->_private = dump(config);
    return kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB);
}

/* ---- Pacemaker's state ---- */

kmr_err kmr_ctl_cluster_drop_status(const char *xpath)
{
    TRY(require_quorum());
    return explain(
        kmr_ctl_program_run(KMR_ARGV("cibadmin", "--delete-all", "--force",
                                     "--xpath",
                                     kmr_ctl_text("/cib/status/%s", xpath)),
                            NULL, CHANGE_TIMEOUT_MS, NULL));
}

kmr_err kmr_ctl_cluster_cleanup(const char *id)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_resource", "--cleanup",
                                        "--resource", id),
                               NULL, CHANGE_TIMEOUT_MS, NULL);
}

kmr_err kmr_ctl_cluster_end_transient_standby(const char *node)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_attribute", "--node", node,
                                        "--lifetime=reboot", "--name=standby",
                                        "--delete"),
                               NULL, CHANGE_TIMEOUT_MS, NULL);
}

kmr_err kmr_ctl_cluster_reprobe(const char *id, const char *node)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_resource", "--refresh",
                                        "--resource", id,
                                        node ? "--node" : NULL, node),
                               NULL, CHANGE_TIMEOUT_MS, NULL);
}

kmr_err kmr_ctl_cluster_settle(uint32_t timeout_ms)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_resource", "--wait"), NULL,
                               timeout_ms, NULL);
}
