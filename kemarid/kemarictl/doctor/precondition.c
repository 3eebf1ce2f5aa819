/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Evaluates the table of preconditions. The result is an array of the schema's
 * "unmet" objects, in the order of the table.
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
    json_decref(facts->unmet);
}
#define FACTS_AUTO __attribute__((cleanup(clear_facts)))

/* This takes `fresh`, which has newer facts about this node than kemarid. */
static struct kmr_ctl_facts gather(const xmlNode *config, const json_t *status,
                                   const char *local, json_t *fresh)
{
    struct kmr_ctl_facts facts = { .config = config,
                                   .status = status,
                                   .local = local,
                                   .surveys = json_object(),
                                   .unmet = json_array() };
    const json_t *member;
    size_t i;

    json_array_foreach(json_object_get(status, "members"), i, member) {
        json_t *survey = json_object_get(member, "survey");

        if (json_is_object(survey) && kmr_ctl_json_bool(member, "responsive")) {
            json_object_set(facts.surveys, kmr_ctl_json_str(member, "name"),
                            survey);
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

static json_t *describe(const struct kmr_ctl_precondition *row,
                        const json_t *found)
{
    static const char *const severities[] = {
        [KMR_CTL_PRECONDITION_ADVICE] = "advice",
        [KMR_CTL_PRECONDITION_WARNING] = "warning",
        [KMR_CTL_PRECONDITION_ERROR] = "error",
    };
    g_autofree char *cause = fill_in(row->cause, found);
    g_autofree char *action = fill_in(row->action, found);
    const char *node = kmr_ctl_json_str(found, "node");

    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s, s:o, s:b}", "id", row->id,
                     "severity", severities[row->severity], "node", node, "vm",
                     kmr_ctl_json_str(found, "vm"), "cause", cause, "action",
                     action, "text",
                     json_sprintf("%s%s%s; %s", node, *node ? ": " : "", cause,
                                  action),
                     "excludes_host",
                     (row->flags & KMR_CTL_PRECONDITION_EXCLUDES_HOST) != 0);
}

/* Appends to `facts->unmet`, and returns true if the row is met. */
static bool evaluate_row(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_precondition *row)
{
    json_auto_t *cases = json_array();
    const json_t *found;
    size_t i;

    facts->cases = cases;
    row->check(facts);
    facts->cases = NULL;
    json_array_foreach(cases, i, found) {
        json_array_append_new(facts->unmet, describe(row, found));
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

static const struct kmr_ctl_precondition *row_of(const json_t *unmet)
{
    const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;

    while (row->id && !kmr_ctl_json_is(unmet, "id", row->id)) {
        row++;
    }
    return row;
}

static bool concerns(const json_t *unmet, const char *vm, bool shared)
{
    return (kmr_ctl_json_is(unmet, "vm", "") ||
            kmr_ctl_json_is(unmet, "vm", vm)) &&
           (shared ||
            !(row_of(unmet)->flags & KMR_CTL_PRECONDITION_SHARED_ONLY));
}

/* Only fencing keeps the old primary from writing to shared disks (R6). */
static bool has_shared_disks(const json_t *pair)
{
    return !kmr_ctl_pair_status_disks(pair) &&
           !kmr_ctl_json_bool(pair, "reserved");
}

/* ---- The commands and the agent ---- */

int kmr_ctl_precondition_require(enum kmr_ctl_occasion occasion, const char *vm,
                                 bool shared, char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), status, kmr_ctl_json_str(status, "node"),
               kmr_ctl_survey_settings());
    g_autoptr(GString) refusals = g_string_new(NULL);
    const json_t *unmet;
    size_t i;

    evaluate(&facts);
    json_array_foreach(facts.unmet, i, unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);
        const char *text = kmr_ctl_json_str(unmet, "text");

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
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), NULL, "", json_object());

    return establish(&facts, stdout, ret_error);
}

int kmr_ctl_precondition_prepare_boot(const char *node, char **ret_error)
{
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config(), NULL, node, kmr_ctl_survey_settings());

    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        if ((row->refuses & KMR_CTL_OCCASION_BOOT) &&
            !evaluate_row(&facts, row)) {
            return kmr_ctl_error_set(
                ret_error, -EPERM, "%s",
                kmr_ctl_json_str(json_array_get(facts.unmet, 0), "text"));
        }
    }
    /* After a failure, the status names what is still unset. */
    establish(&facts, stderr, NULL);
    return 0;
}

/* ---- The status and the doctor ---- */

static void mark_pair(json_t *pair, const json_t *all)
{
    bool runs = *kmr_ctl_pair_status_node(pair, "primary");
    bool shared = has_shared_disks(pair);
    bool awaits_fencing = shared && kmr_ctl_pair_status_is(pair, "protected");
    json_t *own = json_array(), *unmet;
    size_t i;

    json_object_set_new(pair, "unmet", own);
    json_array_foreach(all, i, unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);

        if (!runs || row->severity == KMR_CTL_PRECONDITION_ADVICE ||
            !concerns(unmet, kmr_ctl_json_str(pair, "name"), shared)) {
            continue;
        }
        json_array_append(own, unmet);
        if (!json_object_get(pair, "unsafe_fencing") &&
            ((row->refuses & KMR_CTL_OCCASION_BOOT) ||
             (awaits_fencing &&
              (row->flags & KMR_CTL_PRECONDITION_STALLS_FENCING)))) {
            json_object_set(pair, "unsafe_fencing",
                            json_object_get(unmet, "text"));
        }
    }
}

void kmr_ctl_precondition_mark(json_t *status)
{
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config_if_answering(), status,
               kmr_ctl_json_str(status, "node"), kmr_ctl_survey_settings());
    json_t *pair;
    size_t i;

    evaluate(&facts);
    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        mark_pair(pair, facts.unmet);
    }
}

static bool any_has_shared_disks(const json_t *status)
{
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        if (has_shared_disks(pair) && !kmr_ctl_pair_status_is_deleted(pair)) {
            return true;
        }
    }
    return false;
}

static void diagnose(json_t *findings, const json_t *unmet, bool is_own)
{
    const struct kmr_ctl_precondition *row = row_of(unmet);
    g_autofree char *own =
        g_strdup_printf("%s; %s", kmr_ctl_json_str(unmet, "cause"),
                        kmr_ctl_json_str(unmet, "action"));

    kmr_ctl_diagnosis_add(findings,
                          row->severity == KMR_CTL_PRECONDITION_ERROR
                              ? KMR_DIAG_ERROR
                              : KMR_DIAG_WARNING,
                          row->topic, "%s",
                          is_own ? own : kmr_ctl_json_str(unmet, "text"));
    json_object_set_new(json_array_get(findings, json_array_size(findings) - 1),
                        "id", json_string(row->id));
}

void kmr_ctl_precondition_diagnose(json_t *findings)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *local = kmr_ctl_json_str(status, "node");
    const xmlNode *config = read_config_if_answering();
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(config, status, local,
               config ? kmr_ctl_survey_node(local, NULL)
                      : kmr_ctl_survey_settings());
    bool shared = any_has_shared_disks(status);
    const json_t *unmet;
    size_t i;

    evaluate(&facts);
    json_array_foreach(facts.unmet, i, unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);
        const char *node = kmr_ctl_json_str(unmet, "node");
        bool is_own = !*node || strcmp(node, local) == 0;
        /* Each node that answers reports its own rows. */
        bool is_foreign =
            !is_own &&
            kmr_ctl_json_bool(kmr_ctl_facts_member(&facts, node), "responsive");

        if (row->set && !kmr_xml_find(config, ".//" KMR_CTL_CIB_VM)) {
            kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, row->topic,
                                  "the first VM will set %s", row->setting);
        } else if (!is_foreign && !(row->flags & KMR_CTL_PRECONDITION_SUM) &&
                   concerns(unmet, kmr_ctl_json_str(unmet, "vm"), shared)) {
            diagnose(findings, unmet, is_own);
        }
    }
}

long kmr_ctl_precondition_watchdog_s(void)
{
    FACTS_AUTO struct kmr_ctl_facts facts =
        gather(read_config_if_answering(), NULL, "", kmr_ctl_survey_settings());

    return kmr_ctl_needs_fencing_watchdog_s(&facts);
}
