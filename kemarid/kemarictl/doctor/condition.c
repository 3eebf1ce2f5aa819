/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the check of a row, and fills in its texts. See condition.h. */
#include "kemarictl/doctor/condition.h"

#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/domain.h"

static const struct {
    const char *name; /* as the doctor counts it */
    const char *verdict;
} severities[] = {
    [KMR_CTL_SEVERITY_REMARK] = { "advice", "ok" },
    [KMR_CTL_SEVERITY_ADVICE] = { "advice", "ok" },
    [KMR_CTL_SEVERITY_WARNING] = { "warning", "warning" },
    [KMR_CTL_SEVERITY_ERROR] = { "error", "warning" },
    [KMR_CTL_SEVERITY_UNKNOWN] = { "error", "unknown" },
    [KMR_CTL_SEVERITY_CRITICAL] = { "error", "critical" },
};

/* ---- The texts ---- */

static const char *value_of(const struct kmr_ctl_case *found, const char *word)
{
    const char *const values[][2] = {
        { "node", found->node },     { "vm", found->vm },
        { "name", found->name },     { "value", found->value },
        { "wanted", found->wanted }, { "command", found->command },
        { "at", found->at },
    };

    if (g_str_equal(word, "domain")) {
        return kmr_ctl_domain_word(found->vm);
    }
    for (size_t i = 0; i < G_N_ELEMENTS(values); i++) {
        if (g_str_equal(word, values[i][0]) && values[i][1]) {
            return values[i][1];
        }
    }
    return "";
}

/*
 * Replaces each {word} in `pattern`, which may be NULL. The values are not
 * searched for braces, so that they stay text.
 */
static const char *fill_in(const char *pattern,
                           const struct kmr_ctl_case *found)
{
    g_auto(GStrv) parts = g_strsplit_set(pattern ? pattern : "", "{}", -1);
    g_autoptr(GString) text = g_string_new(NULL);

    for (size_t i = 0; parts[i]; i++) {
        /* Every second part stood between braces. */
        g_string_append(text, i % 2 ? value_of(found, parts[i]) : parts[i]);
    }
    return kmr_ctl_keep(g_utf8_make_valid(text->str, -1), g_free);
}

static const char *join_clauses(const char *first, const char *second)
{
    return kmr_ctl_text("%s%s%s", first, *first && *second ? "; " : "", second);
}

static const char *impact_of(const struct kmr_ctl_condition *row)
{
    if (row->impact) {
        return row->impact;
    }
    if (row->severity == KMR_CTL_SEVERITY_REMARK) {
        return "";
    }
    return row->flags & KMR_CTL_ROW_EXCLUDES_HOST
               ? "This host can take neither a guest nor a standby."
               : "The guest runs, but its protection is at risk.";
}

static const char *action_of(const struct kmr_ctl_condition *row,
                             const struct kmr_ctl_case *found)
{
    if (row->action) {
        return row->action;
    }
    if (!*found->command) {
        return "";
    }
    return *found->at ? "run on {at}: {command}" : "run: {command}";
}

/* The text is "CAUSE; ACTION", behind the node unless the cause names that. */
static void set_text(struct kmr_ctl_finding *finding)
{
    struct kmr_info_unmet *unmet = &finding->unmet;

    unmet->text = join_clauses(unmet->cause, unmet->action);
    if (*unmet->node && !strstr(finding->row->cause, "{node}")) {
        unmet->text = kmr_ctl_text("%s: %s", unmet->node, unmet->text);
    }
}

/*
 * Gives the finding its action and its command. No other code sets a command,
 * so none bypasses kmr_ctl_advice_judge().
 */
static void set_action(struct kmr_ctl_facts *facts,
                       struct kmr_ctl_finding *finding,
                       struct kmr_ctl_case found)
{
    const struct kmr_ctl_condition *row = finding->row;
    struct kmr_info_unmet *unmet = &finding->unmet;

    /* kmr_ctl_condition_relay() has put kemarid's advice into `wanted`. */
    if ((row->flags & KMR_CTL_ROW_RELAYS) && found.wanted) {
        unmet->action = fill_in("{wanted}", &found);
        finding->relays_advice = true;
        return;
    }
    struct kmr_ctl_proposal proposal = {
        .facts = facts,
        .advice = found.advice ? found.advice : row->advice,
        .vm = KMR_INFO_FIND(facts->vms, name, unmet->vm),
        .at = fill_in(row->at ? row->at : "{at}", &found),
        .constraint = found.name,
        .is_idle = row->severity <= KMR_CTL_SEVERITY_ADVICE && !row->explains &&
                   !facts->focus,
    };
    const char *objection = "";

    found.at = proposal.at = kmr_ctl_advice_choose_node(&proposal);
    if (proposal.advice) {
        found.command =
            fill_in(kmr_ctl_advice_command(proposal.advice), &found);
    } else if (!found.command) {
        found.command = fill_in(row->command, &found);
    }
    const char *action = action_of(row, &found);

    proposal.command = found.command;
    proposal.action = fill_in(action, &found);
    /* The objection replaces the last clause, which offers the command. */
    if (!kmr_ctl_advice_judge(&proposal, &objection)) {
        const char *offer = g_strrstr(action, "; ");
        const char *rest =
            kmr_ctl_text("%.*s", offer ? (int)(offer - action) : 0, action);

        unmet->action = join_clauses(fill_in(rest, &found), objection);
        return;
    }
    unmet->action = proposal.action;
    /*
     * If the action does not quote the command, a person has to choose one, so
     * the finding offers none to programs.
     */
    if (strstr(unmet->action, found.command)) {
        unmet->command = found.command;
        unmet->command_node = found.at;
    }
}

void kmr_ctl_condition_drop_action(struct kmr_ctl_finding *finding)
{
    struct kmr_info_unmet *unmet = &finding->unmet;

    unmet->action = unmet->command = unmet->command_node = "";
    set_text(finding);
}

/* ---- The findings ---- */

/* Appends a copy of `new`, unless an earlier finding says the same. */
static void add_once(struct kmr_ctl_facts *facts, struct kmr_ctl_finding new)
{
    KMR_INFO_EACH(old, facts->findings) {
        if (old->row == new.row && g_str_equal(old->unmet.vm, new.unmet.vm) &&
            g_str_equal(old->unmet.text, new.unmet.text)) {
            return;
        }
    }
    KMR_CTL_APPEND_COPY(facts->findings, new);
}

void kmr_ctl_condition_report(struct kmr_ctl_facts *facts,
                              struct kmr_ctl_case found)
{
    const struct kmr_ctl_condition *row = facts->row;

    /* docs/tools/conditions.py checks that the list has this row. */
    while (found.row && !g_str_equal(row->id, found.row)) {
        row++;
    }
    if (facts->vm) {
        found.vm = facts->vm->name;
    }
    struct kmr_ctl_finding finding = { .row = row,
                                       .unmet =
                                           kmr_info_unmet_read(NULL, NULL) };
    struct kmr_info_unmet *unmet = &finding.unmet;

    unmet->id = row->id;
    unmet->severity = severities[row->severity].name;
    unmet->verdict = severities[row->severity].verdict;
    unmet->node = fill_in("{node}", &found);
    unmet->vm = fill_in("{vm}", &found);
    unmet->impact = impact_of(row);
    unmet->cause = fill_in(row->cause, &found);
    unmet->excludes_host = row->flags & KMR_CTL_ROW_EXCLUDES_HOST;
    set_action(facts, &finding, found);
    set_text(&finding);
    add_once(facts, finding);
}

void kmr_ctl_condition_relay(struct kmr_ctl_facts *facts, const char *reason)
{
    g_auto(GStrv) parts = g_strsplit(reason, "; ", 2);

    KMR_CTL_UNMET(facts, .value = parts[0],
                  .wanted = parts[0] ? parts[1] : NULL);
}

void kmr_ctl_condition_pass(struct kmr_ctl_facts *facts, const char *text)
{
    struct kmr_ctl_finding finding = { .row = facts->row,
                                       .unmet =
                                           kmr_info_unmet_read(NULL, NULL) };

    finding.unmet.verdict = "ok";
    finding.unmet.text = kmr_ctl_text("%s", text);
    add_once(facts, finding);
}

const struct kmr_info_unmet *kmr_ctl_condition_found(
    const struct kmr_ctl_facts *facts, const char *id, const char *node)
{
    KMR_INFO_EACH(finding, facts->findings) {
        if (g_str_equal(finding->unmet.id, id) &&
            (!node || g_str_equal(finding->unmet.node, node))) {
            return &finding->unmet;
        }
    }
    return NULL;
}

bool kmr_ctl_condition_has_error(const struct kmr_ctl_facts *facts,
                                 const char *topic)
{
    KMR_INFO_EACH(finding, facts->findings) {
        if (g_str_equal(finding->row->topic, topic) &&
            g_str_equal(finding->unmet.severity, "error")) {
            return true;
        }
    }
    return false;
}

bool kmr_ctl_condition_concerns(const struct kmr_ctl_finding *finding,
                                const char *vm, bool shared)
{
    return (!*finding->unmet.vm || g_str_equal(finding->unmet.vm, vm)) &&
           (shared || !(finding->row->flags & KMR_CTL_ROW_SHARED_ONLY));
}

/* ---- The checks ---- */

static bool applies_to(const struct kmr_ctl_condition *row,
                       const struct kmr_ctl_node_facts *node)
{
    return !(row->flags & KMR_CTL_ROW_HOSTS_ONLY) ||
           !(node->member.vote_only || node->survey.vote_only);
}

static void check_vms(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(vm, facts->vms) {
        /* An isolated node cannot see the guest's other plights. */
        bool cannot_judge =
            vm->isolated && (facts->row->is & ~KMR_CTL_PLIGHT_ISOLATED);
        bool is_in_focus = !facts->focus || g_str_equal(facts->focus, vm->name);

        if (is_in_focus && !cannot_judge) {
            facts->vm = vm;
            facts->row->check_vm(facts, vm);
        }
    }
    facts->vm = NULL;
}

bool kmr_ctl_condition_evaluate(struct kmr_ctl_facts *facts,
                                const struct kmr_ctl_condition *row)
{
    size_t before = kmr_info_count(facts->findings);

    facts->row = row;
    if (row->check) {
        row->check(facts);
    } else if (row->check_vm) {
        check_vms(facts);
    } else if (row->check_node) {
        KMR_INFO_EACH(node, facts->nodes) {
            if (applies_to(row, node)) {
                row->check_node(facts, node);
            }
        }
    } else if (row->check_survey) {
        KMR_INFO_EACH(node, facts->surveyed) {
            if (applies_to(row, node)) {
                row->check_survey(facts, node);
            }
        }
    } else if (row->check_resource) {
        KMR_XML_EACH(primitive, facts->config, "resources//" KMR_CTL_CIB_VM) {
            row->check_resource(facts, primitive);
        }
    }
    return kmr_info_count(facts->findings) == before;
}

void kmr_ctl_condition_compare(struct kmr_ctl_facts *facts)
{
    const char **items = NULL;
    const char *last = NULL;
    bool differ = false;

    KMR_INFO_EACH(node, facts->surveyed) {
        const char *value = G_STRUCT_MEMBER(const char *, &node->survey,
                                            facts->row->arg.member);

        if (*value && applies_to(facts->row, node)) {
            KMR_CTL_APPEND(items, kmr_ctl_text("%s: %s", node->name, value));
            differ |= last && !g_str_equal(last, value);
            last = value;
        }
    }
    if (differ) {
        KMR_CTL_UNMET(facts, .value = kmr_ctl_facts_join(items, ", "));
    }
}

void kmr_ctl_condition_forbid(struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_node_facts *node)
{
    if (G_STRUCT_MEMBER(bool, &node->survey, facts->row->arg.member)) {
        KMR_CTL_UNMET(facts, .node = node->name);
    }
}
