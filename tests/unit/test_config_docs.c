/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares kemari.conf(5) and the example file with the settings table. Each
 * document must have exactly the table's settings, with the real defaults. The
 * manual page must also give each setting's range and unit.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include <glib.h>

#include "common/setting.h"

/* Checks the part of a document that describes one setting. */
typedef void (*check_fn)(const struct kmr_setting *setting, const char *entry);

/* Returns the pattern's first group for g_free(), or NULL without a match. */
static char *extract(const char *pattern, const char *text)
{
    g_auto(GStrv) parts =
        g_regex_split_simple(pattern, text, G_REGEX_MULTILINE, 0);

    return g_strv_length(parts) > 1 ? g_strdup(parts[1]) : NULL;
}

static void check_line(const struct kmr_setting *setting, const char *entry,
                       const char *label, const char *expected)
{
    g_autofree char *pattern = g_strdup_printf("^\\Q%s\\E (.*)$", label);
    g_autofree char *found = extract(pattern, entry);

    if (g_strcmp0(found, expected) != 0) {
        fail_msg("[%s] %s: '%s' is '%s', but the table has '%s'",
                 setting->section, setting->key, label, found ? found : "",
                 expected ? expected : "");
    }
}

/* Returns true for an empty string or a derived number. The documents describe
 * such a default in prose. */
static bool is_unset_by_default(const struct kmr_setting *setting)
{
    struct kmr_config config;

    kmr_config_init(&config);
    if (setting->type == KMR_SETTING_NUMBER) {
        return G_STRUCT_MEMBER(uint32_t, &config, setting->offset) <
               setting->min;
    }
    return setting->type == KMR_SETTING_TEXT &&
           ((char *)&config)[setting->offset] == '\0';
}

/* Returns true if applying `value` does not change the defaults. */
static bool is_default(const struct kmr_setting *setting, const char *value)
{
    struct kmr_config before, after;

    kmr_config_init(&before);
    memcpy(&after, &before, sizeof(after));
    if (!value || kmr_setting_parse(setting, value, &after) != 0) {
        return false;
    }
    if (setting->type == KMR_SETTING_KEYWORD) {
        return strcmp(value,
                      G_STRUCT_MEMBER(char *, &before, setting->offset)) == 0;
    }
    return memcmp(&before, &after, sizeof(after)) == 0;
}

static void check_page_entry(const struct kmr_setting *setting,
                             const char *entry)
{
    g_autofree char *values = kmr_setting_describe(setting);
    g_autofree char *value = extract("^\\.Default \\\\fB(.*)\\\\fR$", entry);
    bool is_prose = !value && strstr(entry, "\n.Default ");

    check_line(setting, entry, ".Values", values);
    if (is_unset_by_default(setting) ? !is_prose
                                     : !is_default(setting, value)) {
        fail_msg("[%s] %s: wrong default", setting->section, setting->key);
    }
}

static void check_example_entry(const struct kmr_setting *setting,
                                const char *entry)
{
    g_autofree char *values = kmr_setting_describe(setting);
    g_autofree char *value = extract("^#\\w+ = (.*)$", entry);
    struct kmr_config config;

    if (setting->names) {
        check_line(setting, entry, "# Values:", values);
    }
    if (kmr_setting_parse(setting, value, &config) != 0) {
        fail_msg("[%s] %s: invalid value", setting->section, setting->key);
    }
    if (is_unset_by_default(setting) ? !strstr(entry, "# Default: ")
                                     : !is_default(setting, value)) {
        fail_msg("[%s] %s: wrong default", setting->section, setting->key);
    }
}

/* Splits a document into entries, and checks each one that has a key. The last
 * three arguments are regular expressions. */
static void check_document(const char *path, check_fn check,
                           const char *separator, const char *section_pattern,
                           const char *key_pattern)
{
    g_autoptr(GHashTable) seen = g_hash_table_new(NULL, NULL);
    g_autofree char *section = g_strdup("");
    g_autofree char *text = NULL;
    g_auto(GStrv) entries = NULL;
    const struct kmr_setting *setting;

    assert_true(g_file_get_contents(path, &text, NULL, NULL));
    entries = g_regex_split_simple(separator, text, G_REGEX_MULTILINE, 0);
    for (char **entry = entries; *entry; entry++) {
        char *heading = extract(section_pattern, *entry);
        g_autofree char *key = extract(key_pattern, *entry);

        if (heading) {
            g_free(section);
            section = heading;
        }
        if (!key) {
            continue;
        }
        setting = kmr_setting_find(section, key);
        if (!setting || strcmp(setting->key, key) != 0 ||
            strcmp(setting->section, section) != 0) {
            fail_msg("[%s] %s is not a current setting", section, key);
        } else if (!g_hash_table_add(seen, GSIZE_TO_POINTER(setting))) {
            fail_msg("[%s] %s appears twice", section, key);
        } else {
            check(setting, *entry);
        }
    }
    for (setting = kmr_setting_table; setting->key; setting++) {
        if (!g_hash_table_contains(seen, setting)) {
            fail_msg("[%s] %s is missing", setting->section, setting->key);
        }
    }
}

static void manual_page_matches_table(void **state)
{
    (void)state;
    check_document(TOP_SRCDIR "/docs/man/kemari.conf.5.in", check_page_entry,
                   "\n(?=\\.Setting|\\.S[SH])", "^\\.SS \\[(.*)\\]$",
                   "^\\.Setting (.*)$");
}

static void example_matches_table(void **state)
{
    const char *path = TOP_SRCDIR "/cluster-configs/kemari.conf";
    struct kmr_config before, after;
    char error[512];

    (void)state;
    /* An entry ends with its "#key = value" line. */
    check_document(path, check_example_entry, "^#\\w+ = .*\\K\n",
                   "^\\[(.*)\\]$", "^#(\\w+) = ");

    /* As installed, the file is valid and changes nothing. */
    kmr_config_init(&before);
    memcpy(&after, &before, sizeof(after));
    assert_int_equal(kmr_config_read(path, &after, error, sizeof(error)), 0);
    assert_memory_equal(&before, &after, sizeof(after));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(manual_page_matches_table),
        cmocka_unit_test(example_matches_table),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
