/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares the guard's remarks with the command line. See consent.h. A remark
 * that needs a consent has an `option`, a list of flags of which one will do.
 * Such a remark is either a loss of data, or else a "risk".
 */
#include "kemarictl/run/consent.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "kemarictl/util/scratch.h"

/* This file has the losses that were last shown for a VM, and not accepted. */
#define PREVIEW_FILE KMR_CTL_RUN_DIR "/%s.preview"

static bool is_loss(const struct kmr_ctl_remark *remark)
{
    return g_strcmp0(remark->option, KMR_CTL_ACCEPT_DATA_LOSS) == 0;
}

kmr_err kmr_ctl_consent_check_possible(const struct kmr_ctl_operation *op,
                                       const struct kmr_ctl_ruling *ruling)
{
    KMR_INFO_EACH(remark, ruling->remarks) {
        if (is_loss(remark) && !op->args->command->destructive) {
            return kmr_ctl_fail(-EBUSY, "%s",
                                remark->refusal ? remark->refusal
                                                : remark->text);
        }
    }
    return 0;
}

/* ---- Losses of data ---- */

/*
 * Returns the lines for PREVIEW_FILE: the command's name, the plan's summary,
 * and each loss.
 */
static const char *list_losses(const struct kmr_ctl_operation *op,
                               const struct kmr_ctl_ruling *ruling)
{
    GString *text = g_string_new(op->args->command->name);

    g_string_append_printf(text, "\n%s",
                           op->plan.summary ? op->plan.summary : "");
    KMR_INFO_EACH(remark, ruling->remarks) {
        if (is_loss(remark)) {
            g_string_append_printf(text, "\n%s", remark->text);
        }
    }
    return kmr_ctl_keep(g_string_free(text, false), g_free);
}

/* Returns true if the same command's last preview lacked one of `losses`. */
static bool exceeds_preview(const char *losses, const char *path)
{
    g_autofree char *earlier = NULL;

    if (!g_file_get_contents(path, &earlier, NULL, NULL)) {
        return false;
    }
    g_auto(GStrv) now = g_strsplit(losses, "\n", -1);
    g_auto(GStrv) seen = g_strsplit(earlier, "\n", -1);

    if (g_strcmp0(now[0], seen[0]) != 0) {
        return false;
    }
    for (char **line = now; *line; line++) {
        if (!g_strv_contains((const char *const *)seen, *line)) {
            return true;
        }
    }
    return false;
}

/*
 * Succeeds if the option or the terminal (`confirmed`) accepts the losses.
 * Otherwise it stores them as the last preview, and fails unless in a dry run.
 */
static kmr_err accept_losses(const struct kmr_ctl_operation *op,
                             const struct kmr_ctl_ruling *ruling,
                             bool confirmed)
{
    const char *path = kmr_ctl_text(PREVIEW_FILE, op->vm.name);
    const char *losses = list_losses(op, ruling);
    bool given = kmr_ctl_command_flag(op->args, KMR_CTL_ACCEPT_DATA_LOSS);
    bool is_accepted = given ? !exceeds_preview(losses, path) : confirmed;

    if (is_accepted && !op->dry_run) {
        unlink(path);
        return 0;
    }
    g_file_set_contents_full(path, losses, -1, G_FILE_SET_CONTENTS_NONE, 0600,
                             NULL);
    if (op->dry_run) {
        return 0;
    }
    if (given) {
        return kmr_ctl_fail(-ENOKEY,
                            "nothing was changed, because the last preview did "
                            "not list all of this; to accept it, repeat the "
                            "command");
    }
    return kmr_ctl_fail(
        -ENOKEY,
        "nothing was changed; to proceed, add " KMR_CTL_ACCEPT_DATA_LOSS);
}

/* ---- All consents ---- */

static bool is_given(const struct kmr_ctl_args *args,
                     const struct kmr_ctl_remark *remark)
{
    g_auto(GStrv) options = g_strsplit(remark->option, " ", -1);

    KMR_INFO_EACH(option, options) {
        if (kmr_ctl_command_flag(args, option)) {
            return true;
        }
    }
    return false;
}

/* Cockpit makes a checkbox of each such line. */
static void offer(const struct kmr_ctl_args *args,
                  const struct kmr_ctl_remark *remark, GHashTable *offered)
{
    g_auto(GStrv) options = g_strsplit(remark->option, " ", -1);

    KMR_INFO_EACH(option, options) {
        if (g_hash_table_add(offered, g_strdup(option))) {
            printf("CONSENT  %s  %s\n", option,
                   kmr_ctl_command_option_help(args->command, option));
        }
    }
}

static bool confirm(struct kmr_ctl_operation *op)
{
    const char *subject = op->vm.name ? op->vm.name : op->args->operands[0];

    return op->question && !op->dry_run &&
           kmr_ctl_command_confirm_busy(op->question, subject, op->idle, op);
}

kmr_err kmr_ctl_consent_get(struct kmr_ctl_operation *op,
                            const struct kmr_ctl_ruling *ruling)
{
    g_autoptr(GHashTable) offered =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    const struct kmr_ctl_remark *risk = NULL; /* the first without consent */
    bool is_missing = false;

    KMR_INFO_EACH(remark, ruling->remarks) {
        if (!remark->option || is_given(op->args, remark)) {
            continue;
        }
        is_missing = true;
        if (!risk && !is_loss(remark)) {
            risk = remark;
        }
        if (op->dry_run) {
            offer(op->args, remark, offered);
        }
    }
    /* The real command would ask, so a dry run has nothing to refuse. */
    bool would_ask = op->dry_run && op->question;
    bool confirmed = is_missing && confirm(op);

    if (risk && !(confirmed || would_ask)) {
        return risk->refusal
                   ? kmr_ctl_fail(-ECANCELED, "%s", risk->refusal)
                   : kmr_ctl_fail(-ECANCELED, "to accept this, add %s",
                                  risk->option);
    }
    /*
     * A plan without a loss leaves PREVIEW_FILE alone. Otherwise a timer's
     * `verify` would replace the preview of another command.
     */
    if (!kmr_ctl_judge_asks_for(ruling, KMR_CTL_ACCEPT_DATA_LOSS)) {
        return 0;
    }
    return accept_losses(op, ruling, confirmed);
}
