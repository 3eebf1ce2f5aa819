/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Evaluates the table of preconditions. The result is a list of struct
 * kmr_info_unmet, in the order of the table.
 */
#include "kemarictl/doctor/precondition.h"

#include <errno.h>
#include <stdio.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/doctor/needs_fencing.h"
#include "kemarictl/doctor/precondition_table.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define CACHE_MS 5000u /* `watch` and `overview` evaluate again and again. */

/* ---- The facts ---- */

static const xmlNode *read_config(void)
{
    static struct kmr_ctl_cib cib;
    static uint64_t expiry_ms;

    if (kmr_now_ms() >= expiry_ms) {
        kmr_ctl_cib_clear(&cib);
        kmr_ctl_cib_read(&cib, NULL);
        expiry_ms = kmr_now_ms() + CACHE_MS;
    }
    return cib.config;
}

/* If crm_mon has timed out, so would the query. */
static const xmlNode *read_config_if_answering(void)
{
    return kmr_ctl_pacemaker_section("summary") ? read_config() : NULL;
}

static void clear_facts(struct kmr_ctl_facts *facts)
{
    json_decref(facts->surveys);
}
#define FACTS_AUTO __attribute__((cleanup(clear_facts)))

/* This takes `fresh`, which has newer facts about this node than kemarid. */
static struct kmr_ctl_facts gather(const xmlNode *config,
                                   const struct kmr_info_status *status,
                                   const char *local, json_t *fresh)
{
    struct kmr_ctl_facts facts = { .config = config,
                                   .status = status,
                                   .local = local,
                                   .surveys = json_object() };

    KMR_INFO_EACH(member, status->members) {
        if (json_is_object(member->survey) && member->responsive) {
            json_object_set(facts.surveys, member->name, member->survey);
        }
    }
    json_object_update_missing(fresh, json_object_get(facts.surveys, local));
    json_object_set_new(facts.surveys, local, fresh);
    return facts;
}

/* ---- The evaluation ---- */

/* The values are not searched for braces, so that they stay text. */
static char *fill_in(const char *pattern, const json_t *found)
{
    g_auto(GStrv) parts = g_strsplit_set(pattern, "{}", -1);
    GString *text = g_string_new(NULL);

    for (size_t i = 0; parts[i]; i++) {
        g_string_append(text,
                        i % 2 ? kmr_ctl_json_str(found, parts[i]) : parts[i]);
    }
    return g_string_free(text, FALSE);
}

static struct kmr_info_unmet describe(GPtrArray *pool,
                                      const struct kmr_ctl_precondition *row,
                                      const json_t *found)
{
    static const char *const severities[] = {
        [KMR_CTL_PRECONDITION_ADVICE] = "advice",
        [KMR_CTL_PRECONDITION_WARNING] = "warning",
        [KMR_CTL_PRECONDITION_ERROR] = "error",
    };
    const char *cause = kmr_info_keep(pool, fill_in(row->cause, found));
    const char *action = kmr_info_keep(pool, fill_in(row->action, found));
    const char *node = kmr_ctl_json_str(found, "node");

    return (struct kmr_info_unmet){
        .id = row->id,
        .severity = severities[row->severity],
        .node = kmr_info_keep(pool, g_strdup(node)),
        .vm = kmr_info_keep(pool, g_strdup(kmr_ctl_json_str(found, "vm"))),
        .cause = cause,
        .action = action,
        .text = kmr_info_keep(pool, g_strdup_printf("%s%s%s; %s", node,
                                                    *node ? ": " : "", cause,
                                                    action)),
        .excludes_host = (row->flags & KMR_CTL_PRECONDITION_EXCLUDES_HOST) != 0,
    };
}

/* Appends to `facts->unmet`, and returns true if the row is met. */
static bool evaluate_row(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_precondition *row)
{
    GPtrArray *pool = facts->status->pool;
    json_auto_t *cases = json_array();
    const json_t *found;
    size_t i;

    facts->cases = cases;
    row->check(facts);
    facts->cases = NULL;
    json_array_foreach(cases, i, found) {
        struct kmr_info_unmet unmet = describe(pool, row, found);

        KMR_INFO_APPEND_COPY(pool, facts->unmet, unmet);
    }
    return json_array_size(cases) == 0;
}

static void evaluate(struct kmr_ctl_facts *facts)
{
    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        evaluate_row(facts, row);
    }
}

static const struct kmr_ctl_precondition *row_of(
    const struct kmr_info_unmet *unmet)
{
    const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;

    while (row->id && !g_str_equal(unmet->id, row->id)) {
        row++;
    }
    return row;
}

static bool concerns(const struct kmr_info_unmet *unmet, const char *vm,
                     bool shared)
{
    return (!*unmet->vm || g_str_equal(unmet->vm, vm)) &&
           (shared ||
            !(row_of(unmet)->flags & KMR_CTL_PRECONDITION_SHARED_ONLY));
}

/* Only fencing keeps the old primary from writing to shared disks (R6). */
static bool has_shared_disks(const struct kmr_info_pair *pair)
{
    return !pair->replicated_disks.present && !pair->reserved;
}

/* ---- The commands and the agent ---- */

int kmr_ctl_precondition_require(enum kmr_ctl_occasion occasion, const char *vm,
                                 bool shared, char **ret_error)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), status, status->node, kmr_ctl_survey_settings());
    g_autoptr(GString) refusals = g_string_new(NULL);

    evaluate(&facts);
    KMR_INFO_EACH(unmet, facts.unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);
        const char *text = unmet->text;

        if (!concerns(unmet, vm, shared)) {
            continue;
        }
        if (row->refuses & occasion) {
            g_string_append_printf(refusals, "\n%s [%s]", text, row->id);
        } else if (row->set) {
            printf("The cluster will get %s.\n", row->setting);
        } else if (row->severity != KMR_CTL_PRECONDITION_ADVICE) {
            printf("Note: %s\n", text);
        }
    }
    return refusals->len == 0
               ? 0
               : kmr_ctl_error_set(ret_error, -EPERM,
                                   "the cluster cannot protect %s:%s", vm,
                                   refusals->str);
}

static int establish(struct kmr_ctl_facts *facts, FILE *log, char **ret_error)
{
    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        int err;

        if (!row->set || evaluate_row(facts, row)) {
            continue;
        }
        if ((err = row->set(ret_error))) {
            return kmr_ctl_error_prefix(ret_error, err,
                                        "cannot set %s: ", row->setting);
        }
        fprintf(log, "The cluster now has %s.\n", row->setting);
    }
    return 0;
}

int kmr_ctl_precondition_establish(char **ret_error)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), empty, "", json_object());

    return establish(&facts, stdout, ret_error);
}

int kmr_ctl_precondition_prepare_boot(const char *node, char **ret_error)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), empty, node, kmr_ctl_survey_settings());

    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        if ((row->refuses & KMR_CTL_OCCASION_BOOT) &&
            !evaluate_row(&facts, row)) {
            return kmr_ctl_error_set(ret_error, -EPERM, "%s",
                                     facts.unmet[0]->text);
        }
    }
    /* After a failure, the status names what is still unset. */
    establish(&facts, stderr, NULL);
    return 0;
}

/* ---- The status and the doctor ---- */

static void mark_pair(struct kmr_info_pair *pair,
                      const struct kmr_ctl_facts *facts)
{
    bool runs = *pair->primary.node;
    bool shared = has_shared_disks(pair);
    bool awaits_fencing = shared && kmr_ctl_pair_status_is(pair, "protected");

    KMR_INFO_SET(pair, unmet, NULL);
    KMR_INFO_EACH(unmet, facts->unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);

        if (!runs || row->severity == KMR_CTL_PRECONDITION_ADVICE ||
            !concerns(unmet, pair->name, shared)) {
            continue;
        }
        KMR_INFO_APPEND(facts->status->pool, pair->unmet, unmet);
        if (!pair->has_unsafe_fencing &&
            ((row->refuses & KMR_CTL_OCCASION_BOOT) ||
             (awaits_fencing &&
              (row->flags & KMR_CTL_PRECONDITION_STALLS_FENCING)))) {
            KMR_INFO_SET(pair, unsafe_fencing, unmet->text);
        }
    }
}

void kmr_ctl_precondition_mark(struct kmr_info_status *status)
{
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config_if_answering(), status, status->node,
               kmr_ctl_survey_settings());

    evaluate(&facts);
    KMR_INFO_EACH(pair, status->pairs) {
        mark_pair(pair, &facts);
    }
}

static bool any_has_shared_disks(const struct kmr_info_status *status)
{
    KMR_INFO_EACH(pair, status->pairs) {
        if (has_shared_disks(pair) && !kmr_ctl_pair_status_is_deleted(pair)) {
            return true;
        }
    }
    return false;
}

static void diagnose(json_t *findings, const struct kmr_info_unmet *unmet,
                     bool is_own)
{
    const struct kmr_ctl_precondition *row = row_of(unmet);
    g_autofree char *own =
        g_strdup_printf("%s; %s", unmet->cause, unmet->action);

    kmr_ctl_diagnosis_add(findings,
                          row->severity == KMR_CTL_PRECONDITION_ERROR
                              ? KMR_DIAG_ERROR
                              : KMR_DIAG_WARNING,
                          row->topic, "%s", is_own ? own : unmet->text);
    json_object_set_new(json_array_get(findings, json_array_size(findings) - 1),
                        "id", json_string(row->id));
}

void kmr_ctl_precondition_diagnose(json_t *findings)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    const char *local = status->node;
    const xmlNode *config = read_config_if_answering();
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(config, status, local,
               config ? kmr_ctl_survey_node(local, NULL)
                      : kmr_ctl_survey_settings());
    bool shared = any_has_shared_disks(status);

    evaluate(&facts);
    KMR_INFO_EACH(unmet, facts.unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);
        const char *node = unmet->node;
        bool is_own = !*node || strcmp(node, local) == 0;
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(&facts, node);
        /* Each node that answers reports its own rows. */
        bool is_foreign = !is_own && member && member->responsive;

        if (row->set && !kmr_xml_find(config, ".//" KMR_CTL_CIB_VM)) {
            kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, row->topic,
                                  "the first VM will set %s", row->setting);
        } else if (!is_foreign && !(row->flags & KMR_CTL_PRECONDITION_SUM) &&
                   concerns(unmet, unmet->vm, shared)) {
            diagnose(findings, unmet, is_own);
        }
    }
}

long kmr_ctl_precondition_watchdog_s(void)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config_if_answering(), empty, "",
               kmr_ctl_survey_settings());

    return kmr_ctl_needs_fencing_watchdog_s(&facts);
}
