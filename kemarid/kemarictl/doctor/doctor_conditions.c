/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Unlike the status, the doctor also has the conditions that concern no VM. */
#include "kemarictl/doctor/doctor_conditions.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"

static bool any_needs_fencing(const struct kmr_info_status *status)
{
    KMR_INFO_EACH(pair, status->pairs) {
        if (kmr_ctl_pair_status_needs_fencing(pair) &&
            !kmr_ctl_pair_status_is_deleted(pair)) {
            return true;
        }
    }
    return false;
}

static enum kmr_ctl_severity severity_of(const struct kmr_ctl_precondition *row,
                                         const struct kmr_info_unmet *unmet)
{
    if (row->severity >= KMR_CTL_PRECONDITION_ERROR ||
        g_str_equal(unmet->verdict, "critical")) {
        return KMR_DIAG_ERROR;
    }
    return row->severity == KMR_CTL_PRECONDITION_REMARK &&
                   g_str_equal(unmet->verdict, "ok")
               ? KMR_DIAG_OK
               : KMR_DIAG_WARNING;
}

static bool is_incident(const char *id)
{
    enum kmr_ctl_condition_part part;

    return kmr_ctl_condition_table_find(id, &part) &&
           part == KMR_CTL_CONDITION_INCIDENT;
}

/* The doctor itself names the node that has reported a finding. */
static void add(json_t *findings, const struct kmr_info_unmet *unmet,
                const char *local)
{
    const struct kmr_ctl_precondition *row =
        kmr_ctl_condition_table_find(unmet->id, NULL);
    const char *vm = is_incident(row->id) ? unmet->vm : "";
    g_autofree char *own = g_strconcat(unmet->cause, "; ", unmet->action, NULL);
    json_t *finding;

    kmr_ctl_diagnosis_add(findings, severity_of(row, unmet), row->topic,
                          "%s%s%s", vm, *vm ? ": " : "",
                          !is_incident(row->id) &&
                                  g_str_equal(unmet->node, local)
                              ? own
                              : unmet->text);
    finding = json_array_get(findings, json_array_size(findings) - 1);
    json_object_set_new(finding, "id", json_string(row->id));
    json_object_set_new(finding, "verdict", json_string(unmet->verdict));
}

/* Each node that answers reports its own preconditions. */
static bool is_foreign(const struct kmr_info_status *status,
                       const struct kmr_info_unmet *unmet)
{
    const struct kmr_info_member *member =
        KMR_INFO_FIND(status->members, name, unmet->node);

    return member && member->responsive &&
           !g_str_equal(unmet->node, status->node);
}

bool kmr_ctl_doctor_conditions_add_needs(json_t *findings)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    int err = QUIETLY(kmr_ctl_client_get_status(NULL, &status));
    const xmlNode *config = kmr_ctl_condition_config_if_answering();
    bool has_vms = kmr_xml_find(config, ".//" KMR_CTL_CIB_VM) != NULL;
    struct kmr_info_unmet **all;
    bool shared;

    if (err) {
        status = kmr_info_status_new(NULL);
        add(findings, kmr_ctl_condition_of_error(status->pool, err), "");
    }
    all = kmr_ctl_root_cause_diagnose(status, NULL,
                                      config ? kmr_ctl_survey_node(status->node,
                                                                   NULL)
                                             : kmr_ctl_survey_settings());
    shared = any_needs_fencing(status);
    KMR_INFO_EACH(unmet, all) {
        enum kmr_ctl_condition_part part;
        const struct kmr_ctl_precondition *row =
            kmr_ctl_condition_table_find(unmet->id, &part);

        if (row->set && !has_vms) {
            kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, row->topic,
                                  "the first VM will set %s", row->setting);
        } else if (part == KMR_CTL_CONDITION_LOCAL ||
                   (part == KMR_CTL_CONDITION_PRECONDITION &&
                    !is_foreign(status, unmet) &&
                    !(row->flags & KMR_CTL_PRECONDITION_SUM) &&
                    kmr_ctl_condition_concerns(unmet, unmet->vm, shared))) {
            add(findings, unmet, status->node);
        }
    }
    return status->quorate;
}

void kmr_ctl_doctor_conditions_add_incidents(json_t *findings,
                                             const json_t *health)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    g_autofree char *votes = kmr_ctl_critical_nodes_query_votes();
    struct kmr_info_unmet **all;

    kmr_ctl_critical_nodes_mark(status, votes, NULL);
    all =
        kmr_ctl_root_cause_diagnose(status, health, kmr_ctl_survey_settings());
    KMR_INFO_EACH(unmet, all) {
        if (is_incident(unmet->id)) {
            add(findings, unmet, status->node);
        }
    }
}

bool kmr_ctl_doctor_conditions_is_view(const json_t *finding)
{
    return is_incident(kmr_ctl_json_str(finding, "id"));
}
