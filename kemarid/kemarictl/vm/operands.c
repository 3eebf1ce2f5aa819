/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Stores the operands of an operation as parameters of its record. Release 0.3
 * ignores them, and leaves them in place when it replaces the description. So
 * they come with a digest of the description to which they belong.
 */
#include "kemarictl/vm/operands.h"

#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/unfinished.h"

#define ID "kemari-operand-%s-%s"

void kmr_ctl_operands_set(char *operand, size_t size, const char *text)
{
    g_strlcpy(operand, text ? text : "", size);
}

static const char *digest(const xmlNode *template)
{
    return kmr_ctl_keep(g_compute_checksum_for_string(
                            G_CHECKSUM_SHA256,
                            kmr_ctl_cib_prop(template, "description"), -1),
                        g_free);
}

static void put(xmlNode *set, const char *vm, const char *name,
                const char *value)
{
    g_autofree char *encoded = g_uri_escape_string(value, " /=:", FALSE);

    if (*value) {
        kmr_ctl_cib_put(set, "<nvpair id='" ID "' name='%s' value='%s'/>", name,
                        vm, name, encoded);
    }
}

static const char *get(const xmlNode *template, const char *name)
{
    const xmlNode *pair = kmr_xml_findf(template, "*/nvpair[@name='%s']", name);

    return kmr_ctl_keep(g_uri_unescape_string(kmr_ctl_cib_prop(pair, "value"),
                                              NULL),
                        g_free);
}

void kmr_ctl_operands_write(xmlNode *template,
                            const struct kmr_ctl_unfinished *record)
{
    xmlNode *set =
        kmr_ctl_cib_put(template,
                        "<instance_attributes id='kemari-operands-%s'/>",
                        record->vm);

#define X(name, size) put(set, record->vm, #name, record->operands.name);
    KMR_CTL_OPERANDS(X)
#undef X
    if (set->children) {
        put(set, record->vm, "digest", digest(template));
    } else {
        kmr_xml_drop(set);
    }
}

/* ---- Records of 0.2 and 0.3 ---- */

/* Returns the words of a command line, as a scratch value. */
static char **split(const char *line)
{
    char **words = NULL;

    if (!g_shell_parse_argv(line, NULL, &words, NULL)) {
        words = g_new0(char *, 1);
    }
    return kmr_ctl_keep(words, (GDestroyNotify)g_strfreev);
}

/* Returns an operand of "kemarictl COMMAND VM ...", from 1 on, or NULL. */
static const char *operand(const char *line, unsigned number)
{
    char **words = split(line);

    return g_strv_length(words) > number + 2 ? words[number + 2] : NULL;
}

/* Returns what follows `prefix` in the last word that has it, or NULL. */
static const char *option(const char *line, const char *prefix)
{
    const char *value = NULL;

    for (char **word = split(line); *word; word++) {
        if (g_str_has_prefix(*word, prefix)) {
            value = *word + strlen(prefix);
        }
    }
    return value;
}

/* These releases have stored only the command lines, so this parses them. */
static void derive(struct kmr_ctl_unfinished *record)
{
    const char *command = record->command, *finish = record->finish;

    if (record->kind == KMR_CTL_UNFINISHED_RESTORE) {
        KMR_CTL_OPERAND_SET(record, device, option(finish, "--disk="));
        KMR_CTL_OPERAND_SET(record, undoes,
                            option(finish, "--undo") ? "true" : NULL);
        KMR_CTL_OPERAND_SET(record, undo_point,
                            option(record->undo, "--from="));
    } else if (record->kind == KMR_CTL_UNFINISHED_DEVICE) {
        KMR_CTL_OPERAND_SET(
            record, device,
            operand(g_str_equal(command, "attach") ? record->undo : finish, 1));
    }
    if (g_str_equal(command, "grow")) {
        KMR_CTL_OPERAND_SET(record, size, operand(finish, 2));
    } else if (g_str_equal(command, "move-disk")) {
        KMR_CTL_OPERAND_SET(record, path, operand(finish, 2));
    }
}

void kmr_ctl_operands_read(const xmlNode *template,
                           struct kmr_ctl_unfinished *record)
{
    /* Without the right digest, any operands belong to an earlier record. */
    if (g_strcmp0(get(template, "digest"), digest(template)) != 0) {
        derive(record);
        return;
    }
#define X(name, size) KMR_CTL_OPERAND_SET(record, name, get(template, #name));
    KMR_CTL_OPERANDS(X)
#undef X
}
