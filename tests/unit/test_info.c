/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the reader and the writer of the status, also against the schema. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/info.h"

#define SCHEMA TOP_SRCDIR "/kemarid/kemarictl/kemarictl.schema.json"
#define LONG_LIST 100

static json_t *definitions; /* the schema's $defs */

/* Parses JSON that has ' for ". */
static json_t *parse(const char *text)
{
    g_autofree char *quoted = g_strdelimit(g_strdup(text), "'", '"');
    json_t *json = json_loads(quoted, 0, NULL);

    assert_non_null(json);
    return json;
}

static void assert_json(json_t *taken, const json_t *expected)
{
    g_autofree char *left = json_dumps(taken, JSON_SORT_KEYS);
    g_autofree char *right = json_dumps(expected, JSON_SORT_KEYS);

    json_decref(taken);
    assert_string_equal(left, right);
}

/* ---- The schema ---- */

static json_t *properties_of(const char *type)
{
    return json_object_get(json_object_get(definitions, type), "properties");
}

static void assert_names(const char *type, const char **names)
{
    const char *name;
    json_t *property;

    json_object_foreach(properties_of(type), name, property) {
        if (!kmr_info_contains(names, name)) {
            fail_msg("the table lacks %s.%s", type, name);
        }
    }
    KMR_INFO_EACH(own, names) {
        if (!json_object_get(properties_of(type), own)) {
            fail_msg("the schema lacks %s.%s", type, own);
        }
    }
}

static void table_and_schema_have_the_same_members(void **state)
{
#define NAME(name, kind) #name,
#define SKIP(name, kind)
#define CHECK(type, TABLE)                                         \
    assert_names(strcmp(#type, "instance") == 0 ? "spare" : #type, \
                 (const char *[]){ TABLE(NAME, NAME) NULL });

    (void)state;
    KMR_INFO_PARTS(CHECK)
    CHECK(status, KMR_INFO_STATUS)
    /* The schema has a type for a spare, and one for the other QEMUs. */
    assert_names("instance",
                 (const char *[]){ KMR_INFO_INSTANCE(NAME, SKIP) NULL });
}

/*
 * Returns a value of the type that `schema` describes, in which nothing is null
 * or empty. Each text and number is another one.
 */
static json_t *new_example(const json_t *schema)
{
    static json_int_t serial = INT64_C(1) << 40;
    const char *ref = json_string_value(json_object_get(schema, "$ref")), *name;
    const json_t *type = json_object_get(schema, "type");
    const json_t *choices = json_object_get(schema, "anyOf");
    json_t *object, *property;

    if (ref) {
        return new_example(json_object_get(definitions, strrchr(ref, '/') + 1));
    }
    if (choices) {
        return new_example(json_array_get(choices, 0));
    }
    name =
        json_string_value(json_is_array(type) ? json_array_get(type, 0) : type);
    if (!name || strcmp(name, "string") == 0) {
        return json_sprintf("text %lld", serial++);
    }
    if (strcmp(name, "integer") == 0) {
        return json_integer(serial++);
    }
    if (strcmp(name, "boolean") == 0) {
        return json_true();
    }
    if (strcmp(name, "array") == 0) {
        schema = json_object_get(schema, "items");
        return json_pack("[oo]", new_example(schema), new_example(schema));
    }
    object = json_object();
    json_object_foreach(json_object_get(schema, "properties"), name, property) {
        json_object_set_new(object, name, new_example(property));
    }
    return object;
}

/* A member of another kind than in the schema would lose its value. */
static void each_member_survives_the_round_trip(void **state)
{
    json_auto_t *json = new_example(json_object_get(definitions, "status"));
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(json);

    (void)state;
    assert_int_equal(kmr_info_count(status->pairs), 2);
    assert_true(status->pairs[1]->stream.hold_us.p99 > INT32_MAX);
    assert_json(kmr_info_status_write(status), json);
}

/* ---- Members without a value ---- */

static void writer_has_null_for_what_does_not_exist(void **state)
{
    struct kmr_info_pair pair = {
        .primary = { .present = true, .node = "\xff", .run_state = "" },
    };
    json_auto_t *json = kmr_info_pair_write(&pair);
    json_auto_t *primary =
        parse("{'node': '(not UTF-8)', 'instance': '', 'qemu': null,"
              " 'replaced': false, 'outdated': false, 'health': '',"
              " 'run_state': null}");

    (void)state;
    assert_json(json_incref(json_object_get(json, "primary")), primary);
    assert_true(json_is_null(json_object_get(json, "standby")));
    assert_true(json_is_object(json_object_get(json, "freeze_us")));
    assert_true(json_is_array(json_object_get(json, "voters")));
    assert_null(json_object_get(json, "last_backup"));
}

static void reader_has_defaults(void **state)
{
    json_auto_t *json = parse("{'node': 1, 'quorate': 'yes', 'members': {},"
                              " 'pairs': [{'standby': null, 'lag_ms': '3'}]}");
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(json);
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    const struct kmr_info_pair *pair = status->pairs[0];

    (void)state;
    assert_true(status->present);
    assert_string_equal(status->node, "");
    assert_false(status->quorate);
    assert_int_equal(kmr_info_count(status->members), 0);
    assert_int_equal(pair->lag_ms, 0);
    assert_false(pair->standby.present);
    assert_string_equal(pair->standby.node, "");
    assert_string_equal(pair->verify.mismatch, "");
    assert_false(empty->present);
    assert_string_equal(empty->node, "");
}

static void status_of_another_release_keeps_its_members(void **state)
{
    json_auto_t *json = parse("{'later': 1, 'pairs': [{'state': 'protected',"
                              " 'primary': {'node': 'a', 'later': 2}}]}");
    json_auto_t *amended = parse("{'later': 1, 'pairs': [{'state': 'unknown',"
                                 " 'primary': {'node': 'a', 'later': 2},"
                                 " 'last_backup': 0, 'unmet': []}]}");
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(json);
    struct kmr_info_pair *pair = status->pairs[0];

    (void)state;
    pair->state = "unknown";
    KMR_INFO_SET(pair, last_backup, 0);
    KMR_INFO_SET(pair, unmet, NULL);
    assert_json(kmr_info_status_write(status), amended);
}

static void list_keeps_its_items_as_it_grows(void **state)
{
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(NULL);
    long long count = 0;

    (void)state;
    for (int i = 0; i < LONG_LIST; i++) {
        struct kmr_info_member member = { .id = i, .name = i < 7 ? "a" : "b" };

        KMR_INFO_APPEND_COPY(status->pool, status->members, member);
    }
    KMR_INFO_EACH(member, status->members) {
        assert_int_equal(member->id, count++);
    }
    assert_int_equal(count, LONG_LIST);
    assert_ptr_equal(KMR_INFO_FIND(status->members, name, "b"),
                     status->members[7]);
    assert_null(KMR_INFO_FIND(status->members, name, "c"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(table_and_schema_have_the_same_members),
        cmocka_unit_test(each_member_survives_the_round_trip),
        cmocka_unit_test(writer_has_null_for_what_does_not_exist),
        cmocka_unit_test(reader_has_defaults),
        cmocka_unit_test(status_of_another_release_keeps_its_members),
        cmocka_unit_test(list_keeps_its_items_as_it_grows),
    };
    json_auto_t *schema = json_load_file(SCHEMA, 0, NULL);

    definitions = json_object_get(schema, "$defs");
    return cmocka_run_group_tests(tests, NULL, NULL);
}
