/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores, publishes and compares the records of two sites. */
#include "kemarictl/vm/site_record.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <glib.h>

#include "common/format.h"
#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/task.h"

#define ATTRIBUTE "kemari-site"
/* This also finds the meta attribute that release 0.1.0 has stored. */
#define PAIR "nvpair[@name='" ATTRIBUTE "'][@id='" ATTRIBUTE "-%s']"
#define BOOTH_CONFIG "/etc/booth/booth.conf"
#define FORMAT "{s:s, s:s, s:s, s:s, s:s, s:I, s:I, s:I, s:s}"
#define FORMAT_VERSION 1
#define PEER_TIMEOUT_MS 5000u

static const char *const roles[] = {
    [KMR_CTL_SITE_SECONDARY] = "secondary",
    [KMR_CTL_SITE_PROMOTING] = "promoting",
    [KMR_CTL_SITE_PRIMARY] = "primary",
    [KMR_CTL_SITE_STANDALONE] = "standalone",
    [KMR_CTL_SITE_DEMOTING] = "demoting",
};

const char *kmr_ctl_site_record_role(const struct kmr_ctl_site *site)
{
    return roles[site->role];
}

bool kmr_ctl_site_record_is_primary(const struct kmr_ctl_site *site)
{
    return site->role == KMR_CTL_SITE_PRIMARY ||
           site->role == KMR_CTL_SITE_STANDALONE;
}

/* `what` names the record if its format is unknown. */
static kmr_err parse(const char *what, const char *text,
                     struct kmr_ctl_site *ret_site)
{
    json_auto_t *record = json_loads(text ? text : "", 0, NULL);
    const char *vm, *ticket, *incoming, *outgoing, *role, *final;
    struct kmr_ctl_site site = { 0 };

    TRY(kmr_ctl_format_check_json(what, record, FORMAT_VERSION));
    if (json_unpack(record, FORMAT, "vm", &vm, "ticket", &ticket, "incoming",
                    &incoming, "outgoing", &outgoing, "role", &role,
                    "generation", &site.generation, "disks", &site.disks,
                    "copied", &site.copied, "final", &final) != 0) {
        return kmr_ctl_fail(-EBADMSG, "it is damaged");
    }
    g_strlcpy(site.vm, vm, sizeof(site.vm));
    g_strlcpy(site.ticket, ticket, sizeof(site.ticket));
    g_strlcpy(site.incoming, incoming, sizeof(site.incoming));
    g_strlcpy(site.outgoing, outgoing, sizeof(site.outgoing));
    g_strlcpy(site.final, final, sizeof(site.final));
    for (; site.role < G_N_ELEMENTS(roles); site.role++) {
        if (strcmp(role, roles[site.role]) == 0) {
            *ret_site = site;
            return 0;
        }
    }
    return kmr_ctl_fail(-EBADMSG, "it is damaged");
}

static json_t *pack(const struct kmr_ctl_site *site,
                    enum kmr_ctl_site_role role)
{
    return json_pack(FORMAT, "vm", site->vm, "ticket", site->ticket, "incoming",
                     site->incoming, "outgoing", site->outgoing, "role",
                     roles[role], "generation", site->generation, "disks",
                     site->disks, "copied", site->copied, "final", site->final);
}

/* ---- Reading the CIB ---- */

static xmlNode *find_pair(const xmlNode *config, const char *vm)
{
    return kmr_xml_findf(config, KMR_CTL_CIB_RESOURCES "//" PAIR, vm);
}

/* The template always has the pair, and so no other can have the pair's ID. */
static bool parse_pair(const xmlNode *pair, struct kmr_ctl_site *site)
{
    if (QUIETLY(parse("", kmr_ctl_cib_prop(pair, "value"), site)) != 0 ||
        !kmr_text_is_name(site->vm)) {
        return false;
    }
    site->unconfirmed =
        !kmr_xml_findf(pair,
                       "parent::instance_attributes/parent::" KMR_CTL_CIB_SITES,
                       site->vm);
    return find_pair(pair, site->vm) == pair;
}

/* Explains why parse_pair() has failed. */
static kmr_err refuse_pair(const xmlNode *pair, const char *vm)
{
    int err = parse(kmr_ctl_text("the site record of %s", vm),
                    kmr_ctl_cib_prop(pair, "value"), &(struct kmr_ctl_site){});

    if (err == -EPROTONOSUPPORT) {
        return err;
    }
    return kmr_ctl_fail(-EBADMSG,
                        "the nvpair " ATTRIBUTE
                        "-%s in the CIB is damaged; copy its value "
                        "from " KMR_CTL_SITE_FILE " in the incoming directory",
                        vm);
}

struct kmr_ctl_site **kmr_ctl_site_record_all(const xmlNode *config)
{
    struct kmr_ctl_site **sites = NULL;

    KMR_XML_EACH(pair, config, "resources//nvpair[@name='" ATTRIBUTE "']") {
        struct kmr_ctl_site site;

        if (parse_pair(pair, &site)) {
            KMR_CTL_APPEND_COPY(sites, site);
        }
    }
    return sites;
}

json_t *kmr_ctl_site_record_list(const xmlNode *config)
{
    json_t *records = config ? json_array() : NULL;

    KMR_INFO_EACH(site, kmr_ctl_site_record_all(config)) {
        json_t *record = pack(site, site->role);

        json_object_set_new(record, "unconfirmed",
                            json_boolean(site->unconfirmed));
        json_array_append_new(records, record);
    }
    return records;
}

kmr_err kmr_ctl_site_record_load(const xmlNode *config, const char *vm,
                                 struct kmr_ctl_site *ret_site)
{
    const xmlNode *pair = find_pair(config, vm);
    struct kmr_ctl_site site;

    TRY(kmr_ctl_cib_require(config));
    if (!pair) {
        return kmr_ctl_fail(-ENOENT,
                            "%s has no second site; see: kemarictl site --help",
                            vm);
    }
    if (!parse_pair(pair, &site)) {
        return refuse_pair(pair, vm);
    }
    *ret_site = site;
    return 0;
}

/* ---- Changes ---- */

/* The message must not suggest the directories of a forged record. */
static kmr_err require_confirmed(const struct kmr_ctl_site *site)
{
    if (site->unconfirmed) {
        return kmr_ctl_fail(
            -EPERM,
            "the site record of %s is a meta attribute, which is not trusted; "
            "confirm its directories with: kemarictl site setup %s IN OUT",
            site->vm, site->vm);
    }
    return 0;
}

kmr_err kmr_ctl_site_record_require_usable(const struct kmr_ctl_site *site)
{
    g_auto(GStrv) names = NULL;

    TRY(require_confirmed(site));
    kmr_ctl_backup_store_watch(site->incoming);
    TRY(kmr_ctl_root_dir_check(site->incoming, NULL));
    names = kmr_ctl_root_dir_list(site->incoming);
    for (char **name = names; *name; name++) {
        if (g_ascii_string_to_signed(*name, 10, 1, G_MAXINT64, NULL, NULL)) {
            TRY(kmr_ctl_root_dir_check(kmr_ctl_text("%s/%s", site->incoming,
                                                    *name),
                                       NULL));
        }
    }
    return 0;
}

static kmr_err put_record(xmlNode *config, const char *vm, const char *text)
{
    kmr_xml_drop_all(config, kmr_ctl_text("resources//" PAIR, vm));
    kmr_ctl_cib_put(kmr_ctl_cib_put_record(config,
                                           kmr_ctl_text("kemari-sites-%s", vm),
                                           KMR_CTL_CIB_NOTICE),
                    "<instance_attributes id='kemari-record-%s'>"
                    "<nvpair id='" ATTRIBUTE "-%s' name='" ATTRIBUTE
                    "' value='%s'/>"
                    "</instance_attributes>",
                    vm, vm, text);
    return 0;
}

kmr_err kmr_ctl_site_record_confirm(xmlNode *config,
                                    const struct kmr_ctl_site *site,
                                    const char *incoming, const char *outgoing)
{
    g_autofree char *in = kmr_ctl_backup_store_path(incoming, site->vm);
    g_autofree char *out = kmr_ctl_backup_store_path(outgoing, site->vm);
    g_autofree char *why = NULL;
    g_autofree char *text =
        CATCH(&why, kmr_ctl_root_dir_read(in, KMR_CTL_SITE_FILE));
    json_auto_t *published = json_loads(text ? text : "", 0, NULL);
    json_auto_t *record = pack(site, site->role);

    json_object_del(published, KMR_FORMAT_KEY);
    if (strcmp(in, site->incoming) != 0 || strcmp(out, site->outgoing) != 0 ||
        !json_equal(record, published)) {
        return kmr_ctl_fail(
            -EINVAL,
            "the meta attribute " ATTRIBUTE " of %s does not match these "
            "directories (%s); name those of the first setup, and compare it "
            "with %s/" KMR_CTL_SITE_FILE ". If there was no setup, run: pcs "
            "resource meta %s " ATTRIBUTE "=",
            site->vm, why ? why : "it differs", in, site->vm);
    }
    return put_record(config, site->vm, text);
}

kmr_err kmr_ctl_site_record_save(struct kmr_ctl_cluster *cluster,
                                 struct kmr_ctl_site *site,
                                 enum kmr_ctl_site_role role)
{
    json_auto_t *record = pack(site, role);

    TRY(require_confirmed(site));
    json_object_set_new(record, KMR_FORMAT_KEY, json_integer(FORMAT_VERSION));
    g_autofree char *text = json_dumps(record, JSON_COMPACT);

    TRY(KMR_CTL_CLUSTER_CHANGE(cluster, put_record, site->vm, text));
    site->role = role;
    int err = kmr_ctl_root_dir_write(site->incoming, KMR_CTL_SITE_FILE, text);

    if (err) {
        return kmr_ctl_fail(
            err, "%s; check the incoming directory, and repeat the command",
            kmr_ctl_last_error());
    }
    return 0;
}

/* ---- The peer ---- */

/*
 * Returns the record's text, or else a message. A child reads it, because that
 * can be killed if the file server has gone with its site.
 */
static char *read_published(const char *directory)
{
    char text[PIPE_BUF] = "";
    struct pollfd reply = { .events = POLLIN };
    int ends[2];
    bool answered;

    if (pipe2(ends, O_CLOEXEC) != 0) {
        return g_strdup(strerror(errno));
    }
    pid_t pid = fork();

    if (pid == 0) {
        /* A child that hangs must hold neither the VM's lock nor an output. */
        dup2(ends[1], STDIN_FILENO);
        closefrom(STDOUT_FILENO);
        const char *record =
            kmr_ctl_root_dir_read(directory, KMR_CTL_SITE_FILE);
        bool valid =
            record && parse("it", record, &(struct kmr_ctl_site){}) == 0;

        g_strlcpy(text, valid ? record : kmr_ctl_last_error(), sizeof(text));
        _exit(write(STDIN_FILENO, text, sizeof(text)) < 0);
    }
    close(ends[1]);
    reply.fd = ends[0];
    answered = TEMP_FAILURE_RETRY(poll(&reply, 1, PEER_TIMEOUT_MS)) > 0 &&
               read(ends[0], text, sizeof(text)) > 0;
    close(ends[0]);
    if (pid > 0) {
        kill(pid, SIGKILL);
        waitpid(pid, NULL, answered ? 0 : WNOHANG);
    }
    return g_strdup(answered ? text : "its file server does not answer");
}

kmr_err kmr_ctl_site_record_peer(const struct kmr_ctl_site *site,
                                 struct kmr_ctl_site *ret_peer)
{
    g_autofree char *text = read_published(site->outgoing);

    if (parse("", text, ret_peer) != 0) {
        return kmr_ctl_fail(
            -ENOLINK,
            "cannot read the other site's record of %s (%s); check that %s is "
            "mounted, and that `kemarictl site setup` has run there",
            site->vm, text, site->outgoing);
    }
    return 0;
}

kmr_err kmr_ctl_site_record_check_boot(const struct kmr_ctl_cluster *cluster,
                                       const char *vm)
{
    struct kmr_ctl_site site = { 0 }, peer = { 0 };
    int err = kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CONFIG);

    if (!err) {
        err = kmr_ctl_site_record_load(cluster->config, vm, &site);
    }
    /* In a cluster without booth, a boot must not depend on the CIB. */
    if (err == -ENOENT || (err && err != -EPROTONOSUPPORT &&
                           !g_file_test(BOOTH_CONFIG, G_FILE_TEST_EXISTS))) {
        return 0;
    }
    TRY(err);
    if (!kmr_ctl_site_record_is_primary(&site)) {
        return kmr_ctl_fail(-ESTALE,
                            "this site is %s; see: kemarictl site promote %s",
                            roles[site.role], vm);
    }
    if (QUIETLY(kmr_ctl_site_record_peer(&site, &peer)) != 0 &&
        site.role != KMR_CTL_SITE_STANDALONE) {
        return kmr_ctl_fail(
            -ENOLINK,
            "the other site is unreachable, and may run the VM; see: "
            "kemarictl site promote %s",
            vm);
    }
    if (peer.generation > site.generation) {
        return kmr_ctl_fail(
            -ESTALE,
            "the other site has taken over; run: kemarictl site sync %s", vm);
    }
    return 0;
}

char *kmr_ctl_site_record_store(const char *path, json_int_t generation)
{
    return g_strdup_printf("%s/%" JSON_INTEGER_FORMAT, path, generation);
}

json_int_t kmr_ctl_site_record_newest(const char *path, json_int_t limit)
{
    g_auto(GStrv) names = kmr_ctl_root_dir_list(path);
    json_int_t newest = 0;

    for (char **name = names; *name; name++) {
        json_int_t generation = g_ascii_strtoll(*name, NULL, 10);
        g_autofree char *store = kmr_ctl_site_record_store(path, generation);
        g_autofree char *copy = kmr_ctl_backup_store_newest(store);

        if (copy && generation < limit) {
            newest = MAX(newest, generation);
        }
    }
    return newest;
}
