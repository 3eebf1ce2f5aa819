/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the checks of the table's rows, and fills in their texts. */
#include "kemarictl/doctor/condition.h"

#include <errno.h>

#include "common/clock.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"

#define CACHE_MS 5000u /* `watch` and `overview` evaluate again and again. */

static const struct {
    const char *name; /* as the doctor counts it */
    enum kmr_ctl_verdict verdict;
} severities[] = {
    [KMR_CTL_PRECONDITION_REMARK] = { "advice", KMR_CTL_OK },
    [KMR_CTL_PRECONDITION_ADVICE] = { "advice", KMR_CTL_OK },
    [KMR_CTL_PRECONDITION_WARNING] = { "warning", KMR_CTL_WARNING },
    [KMR_CTL_PRECONDITION_ERROR] = { "error", KMR_CTL_WARNING },
    [KMR_CTL_PRECONDITION_UNKNOWN] = { "error", KMR_CTL_UNKNOWN },
    [KMR_CTL_PRECONDITION_CRITICAL] = { "error", KMR_CTL_CRITICAL },
};

/* ---- The facts ---- */

const xmlNode *kmr_ctl_condition_config(void)
{
    static struct kmr_ctl_cib cib;
    static uint64_t expiry_ms;

    if (kmr_now_ms() >= expiry_ms) {
        kmr_ctl_cib_clear(&cib);
        QUIETLY(kmr_ctl_cib_read(&cib));
        expiry_ms = kmr_now_ms() + CACHE_MS;
    }
    return cib.config;
}

const xmlNode *kmr_ctl_condition_config_if_answering(void)
{
    return kmr_ctl_pacemaker_section("summary") ? kmr_ctl_condition_config()
                                                : NULL;
}

struct kmr_ctl_facts kmr_ctl_condition_gather(
    const xmlNode *config, const struct kmr_info_status *status,
    const char *local, json_t *fresh)
{
    struct kmr_ctl_facts facts = { .config = config,
                                   .status = status,
                                   .pairs = status->pairs,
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

void kmr_ctl_condition_clear_facts(struct kmr_ctl_facts *facts)
{
    json_decref(facts->surveys);
}

/* ---- The texts ---- */

/* The values are not searched for braces, so that they stay text. */
static const char *fill_in(GPtrArray *pool, const char *pattern,
                           const json_t *found)
{
    g_auto(GStrv) parts = g_strsplit_set(pattern, "{}", -1);
    GString *text = g_string_new(NULL);

    for (size_t i = 0; parts[i]; i++) {
        g_string_append(text,
                        i % 2 ? kmr_ctl_json_str(found, parts[i]) : parts[i]);
    }
    return kmr_info_keep(pool, g_string_free(text, FALSE));
}

static const char *impact_of(const struct kmr_ctl_precondition *row)
{
    if (row->impact || row->severity == KMR_CTL_PRECONDITION_REMARK) {
        return row->impact ? row->impact : "";
    }
    return row->flags & KMR_CTL_PRECONDITION_EXCLUDES_HOST
               ? "This host can take neither a guest nor a standby."
               : "The guest runs, but its protection is at risk.";
}

static const char *action_of(const struct kmr_ctl_precondition *row)
{
    if (row->action || !row->command) {
        return row->action ? row->action : "";
    }
    return row->at ? "run on {at}: {command}" : "run: {command}";
}

static void compose(GPtrArray *pool, const struct kmr_ctl_precondition *row,
                    struct kmr_info_unmet *unmet)
{
    const char *node = strstr(row->cause, "{node}") ? "" : unmet->node;

    unmet->text =
        kmr_info_keep(pool, g_strconcat(node, *node ? ": " : "", unmet->cause,
                                        *unmet->action ? "; " : "",
                                        unmet->action, NULL));
}

/* This adds the row's command and its node to `found`. */
static struct kmr_info_unmet *describe(GPtrArray *pool,
                                       const struct kmr_ctl_precondition *row,
                                       json_t *found)
{
    struct kmr_info_unmet *unmet =
        kmr_info_keep(pool, g_new(struct kmr_info_unmet, 1));
    bool has_advice = (row->flags & KMR_CTL_PRECONDITION_RELAYS) &&
                      *kmr_ctl_json_str(found, "wanted");

    *unmet = (struct kmr_info_unmet){
        .id = row->id,
        .severity = severities[row->severity].name,
        .verdict =
            kmr_ctl_pair_status_verdict_text(severities[row->severity].verdict),
        .node = fill_in(pool, "{node}", found),
        .vm = fill_in(pool, "{vm}", found),
        .impact = impact_of(row),
        .cause = fill_in(pool, row->cause, found),
        .command =
            fill_in(pool,
                    row->command && !has_advice ? row->command : "{command}",
                    found),
        .command_node = fill_in(pool, row->at ? row->at : "{at}", found),
        .excludes_host = (row->flags & KMR_CTL_PRECONDITION_EXCLUDES_HOST) != 0,
    };
    json_object_set_new(found, "command", json_string(unmet->command));
    json_object_set_new(found, "at", json_string(unmet->command_node));
    unmet->action =
        fill_in(pool, has_advice ? "{wanted}" : action_of(row), found);
    compose(pool, row, unmet);
    return unmet;
}

void kmr_ctl_condition_drop_action(GPtrArray *pool,
                                   struct kmr_info_unmet *unmet)
{
    unmet->action = unmet->command = unmet->command_node = "";
    compose(pool, kmr_ctl_condition_table_find(unmet->id, NULL), unmet);
}

struct kmr_info_unmet *kmr_ctl_condition_new(GPtrArray *pool, const char *id,
                                             const struct kmr_ctl_case *found)
{
    json_auto_t *cases = json_array();

    kmr_ctl_facts_report(&(struct kmr_ctl_facts){ .cases = cases }, found);
    return describe(pool, kmr_ctl_condition_table_find(id, NULL),
                    json_array_get(cases, 0));
}

struct kmr_info_unmet *kmr_ctl_condition_of_error(GPtrArray *pool, int err)
{
    const struct kmr_ctl_case found = { .value = kmr_ctl_client_strerror(err) };

    return kmr_ctl_condition_new(pool,
                                 err == -ENOTCONN ? "kemarid-down"
                                 : err == -EACCES || err == -EPERM
                                     ? "no-access"
                                     : "kemarid-silent",
                                 &found);
}

/* ---- The evaluation ---- */

bool kmr_ctl_condition_evaluate_row(struct kmr_ctl_facts *facts,
                                    const struct kmr_ctl_precondition *row)
{
    GPtrArray *pool = facts->status->pool;
    json_auto_t *cases = json_array();
    json_t *found;
    size_t i;

    facts->cases = cases;
    if (row->check) {
        row->check(facts);
    } else if (row->check_vm) {
        KMR_INFO_EACH(pair, facts->pairs) {
            facts->vm = pair->name;
            row->check_vm(facts, pair);
        }
    }
    facts->cases = NULL;
    facts->vm = NULL;
    json_array_foreach(cases, i, found) {
        struct kmr_info_unmet *unmet = describe(pool, row, found);

        KMR_INFO_APPEND(pool, facts->unmet, unmet);
        KMR_INFO_APPEND(pool, facts->rows, row);
    }
    return json_array_size(cases) == 0;
}

void kmr_ctl_condition_evaluate(struct kmr_ctl_facts *facts,
                                enum kmr_ctl_condition_part part)
{
    for (const struct kmr_ctl_precondition *row = kmr_ctl_condition_table[part];
         row->id; row++) {
        kmr_ctl_condition_evaluate_row(facts, row);
    }
}

bool kmr_ctl_condition_concerns(const struct kmr_info_unmet *unmet,
                                const char *vm, bool shared)
{
    return (!*unmet->vm || g_str_equal(unmet->vm, vm)) &&
           (shared || !(kmr_ctl_condition_table_find(unmet->id, NULL)->flags &
                        KMR_CTL_PRECONDITION_SHARED_ONLY));
}
