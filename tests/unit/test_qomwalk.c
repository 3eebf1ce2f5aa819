/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the walk of QEMU's object tree against canned QMP replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "hypervisor/qomwalk.h"

/* The reply to qom-list for one path. A NULL path ends a tree. */
struct object {
    const char *path, *list;
};

#define CHILD(name, type) \
    "{\"name\":\"" name "\",\"type\":\"child<" type ">\"},"
#define ROMSIZE "{\"name\":\"romsize\",\"type\":\"uint32\"},"
#define END "{\"name\":\"type\",\"type\":\"string\"}]}"
#define TYPES(more) "{\"return\":[{\"name\":\"VGA\"}" more "]}"

static int last_err;
static unsigned asked;
static bool asked_types;

static const char *answer(const struct object *tree, const char *command,
                          const char *types)
{
    static char reply[1024];
    char part[600];

    if (strstr(command, "\"qom-list-types\"")) {
        assert_non_null(strstr(command, "\"implements\":\"device\""));
        asked_types = true;
        return types;
    }
    for (; tree->path; tree++) {
        snprintf(part, sizeof(part), "\"path\":\"%s\"", tree->path);
        if (strstr(command, part)) {
            snprintf(reply, sizeof(reply), "{\"return\":[%s%s", tree->list,
                     END);
            return reply;
        }
    }
    return "{\"return\":[" END;
}

/* Returns the reason for a refusal, "" if the tree is accepted, or NULL after
 * an error, which is stored in `last_err`. */
static const char *walk_tree(const struct object *tree, const char *types)
{
    static char text[512];
    struct kmr_qomwalk *walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);
    char command[1024];

    assert_non_null(walk);
    asked = 0;
    asked_types = false;
    last_err = 0;
    while (!last_err && kmr_qomwalk_next(walk, command, sizeof(command))) {
        asked++;
        last_err = kmr_qomwalk_handle_reply(walk, answer(tree, command, types));
    }
    assert_false(kmr_qomwalk_next(walk, command, sizeof(command)));
    snprintf(text, sizeof(text), "%s", kmr_qomwalk_refused(walk));
    kmr_qomwalk_free(walk);
    return last_err ? NULL : text;
}

static const struct object good[] = {
    { "/machine",
      CHILD("unattached", "container") CHILD("peripheral", "container") },
    { "/machine/unattached",
      CHILD("device[0]", "qemu64-x86_64-cpu") CHILD("io", "memory-region")
          CHILD("device[1]", "ICH9-LPC") CHILD("irq[0]", "irq") },
    { "/machine/unattached/device[1]", CHILD("isa.0", "ISA") },
    { "/machine/peripheral",
      CHILD("net0",
            "virtio-net-pci") "{\"name\":\"x\",\"type\":\"link<edu>\"}," },
    { "/machine/peripheral/net0",
      CHILD("virtio-backend", "virtio-net-device") },
    { NULL, NULL },
};

static void accepted(void **state)
{
    static const struct object small[] = {
        { "/machine", CHILD("a", "VGA") CHILD("b", "memory-region") },
        { NULL, NULL },
    };

    (void)state;
    assert_string_equal(walk_tree(good, TYPES("")), "");
    /* The walk lists every object except the leaves, and then the types. */
    assert_int_equal(asked, 9);
    assert_true(asked_types);
    assert_string_equal(walk_tree(small, ""), "");
    assert_int_equal(asked, 2);
    assert_false(asked_types); /* Every type was in the table. */
}

static void refusals(void **state)
{
    static const struct object named[] = {
        { "/machine", CHILD("peripheral", "container") },
        { "/machine/peripheral", CHILD("disk0", "pvscsi") },
        { NULL, NULL },
    };
    static const struct object deep[] = {
        { "/machine", CHILD("peripheral-anon", "container") },
        { "/machine/peripheral-anon", CHILD("device[0]", "VGA") },
        { "/machine/peripheral-anon/device[0]", CHILD("x", "PCI") },
        { "/machine/peripheral-anon/device[0]/x", CHILD("y", "ide-cf") },
        { NULL, NULL },
    };

    (void)state;
    assert_string_equal(walk_tree(named, TYPES("")),
                        "device disk0 is pvscsi: not tested with Kemari; "
                        "use virtio-blk-pci");
    assert_string_equal(walk_tree(deep, TYPES("")),
                        "ide-cf: not supported: its writes cannot be buffered; "
                        "use virtio-blk-pci");
}

/* An unknown type is refused only if QEMU lists it as a device. */
static void unknown_types(void **state)
{
    (void)state;
    assert_string_equal(
        walk_tree(good, TYPES(",{\"name\":\"ISA\"}")),
        "ISA: unknown to this version of Kemari; remove the device");
    assert_string_equal(walk_tree(good, TYPES(",{\"name\":\"PCI\"}")), "");
    assert_null(walk_tree(good, "{\"return\":[]}"));
    assert_int_equal(last_err, -EBADMSG);
    assert_null(walk_tree(good, "{\"return\":[{\"n\":\"VGA\"}]}"));
    assert_int_equal(last_err, -EBADMSG);
}

static void bad_replies(void **state)
{
    static const char *const bad[] = {
        "",
        "x",
        "[]",
        "{}",
        "{\"return\":{}}",
        "{\"error\":{\"class\":\"GenericError\",\"desc\":\"gone\"}}",
        "{\"return\":[1]}",
        "{\"return\":[{\"name\":\"a\"}]}",
        "{\"return\":[{\"type\":\"child<a>\"}]}",
        "{\"return\":[{\"name\":\"a\",\"type\":\"child<\"}]}",
        "{\"return\":[{\"name\":\"a\",\"type\":\"child<a\"}]}",
        "{\"return\":[{\"name\":\"a\",\"name\":\"b\",\"type\":\"string\"}]}",
    };
    char command[1024];

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct kmr_qomwalk *walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);

        assert_true(kmr_qomwalk_next(walk, command, sizeof(command)));
        assert_int_equal(kmr_qomwalk_handle_reply(walk, bad[i]), -EBADMSG);
        assert_false(kmr_qomwalk_next(walk, command, sizeof(command)));
        kmr_qomwalk_free(walk);
    }
}

/* Covers an endless tree, many unknown types, and names that need escaping. */
static void limits(void **state)
{
    struct kmr_qomwalk *walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);
    char command[1024], reply[256];
    unsigned n = 0;
    int err = 0;

    (void)state;
    while (!err) {
        assert_true(kmr_qomwalk_next(walk, command, sizeof(command)));
        err = kmr_qomwalk_handle_reply(walk,
                                       "{\"return\":[" CHILD("a", "VGA") END);
    }
    assert_int_equal(err, -E2BIG); /* The path is too long. */
    kmr_qomwalk_free(walk);

    walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);
    for (err = 0; !err; n++) {
        if (!kmr_qomwalk_next(walk, command, sizeof(command))) {
            break;
        }
        snprintf(reply, sizeof(reply), "{\"return\":[" CHILD("a%u", "t%u") END,
                 n, n);
        err = kmr_qomwalk_handle_reply(walk, reply);
    }
    assert_int_equal(err, -E2BIG); /* Too many types are unknown. */
    assert_int_equal(n, KMR_QOMWALK_UNKNOWN_MAX + 1);
    kmr_qomwalk_free(walk);

    walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);
    assert_true(kmr_qomwalk_next(walk, command, sizeof(command)));
    assert_int_equal(kmr_qomwalk_handle_reply(walk,
                                              "{\"return\":[" CHILD("a\\\"b",
                                                                    "VGA") END),
                     0);
    assert_true(kmr_qomwalk_next(walk, command, sizeof(command)));
    assert_non_null(strstr(command, "/machine/a\\\"b\""));
    assert_int_equal(kmr_qomwalk_handle_reply(walk,
                                              "{\"return\":[" CHILD("c", "VGA")
                                                  END),
                     0);
    /* The command does not fit into the buffer. */
    assert_false(kmr_qomwalk_next(walk, command, 20));
    assert_true(kmr_qomwalk_refused(walk)[0] != '\0');
    kmr_qomwalk_free(walk);
}

static void rom_sizes(void **state)
{
    static const struct object tree[] = {
        { "/machine", CHILD("peripheral", "container") },
        { "/machine/peripheral", CHILD("with", "VGA") CHILD("without", "VGA") },
        { "/machine/peripheral/with",
          ROMSIZE CHILD("vga.rom[0]", "memory-region") },
        { "/machine/peripheral/without", ROMSIZE },
        { NULL, NULL },
    };
    struct kmr_qomwalk *walk = kmr_qomwalk_new(KMR_QOMWALK_MACHINE);
    json_auto_t *expected = json_pack("{s:i}", "with", 65536), *sizes = NULL;
    char command[1024];

    (void)state;
    while (kmr_qomwalk_next(walk, command, sizeof(command))) {
        const char *reply = strstr(command, "qom-get")
                                ? "{\"return\":65536}"
                                : answer(tree, command, TYPES(""));

        assert_int_equal(kmr_qomwalk_handle_reply(walk, reply), 0);
    }
    sizes = kmr_qomwalk_rom_sizes(walk);
    kmr_qomwalk_free(walk);
    assert_true(json_equal(sizes, expected));
}

static void peripheral_scope(void **state)
{
    static const struct object tree[] = {
        { "/machine", CHILD("built-in", "ide-cf") },
        { "/machine/peripheral", CHILD("disk0", "pvscsi") },
        { NULL, NULL },
    };
    struct kmr_qomwalk *walk = kmr_qomwalk_new(KMR_QOMWALK_PERIPHERAL);
    char command[1024];

    (void)state;
    while (kmr_qomwalk_next(walk, command, sizeof(command))) {
        assert_int_equal(kmr_qomwalk_handle_reply(walk,
                                                  answer(tree, command, "")),
                         0);
    }
    assert_non_null(strstr(kmr_qomwalk_refused(walk), "disk0 is pvscsi"));
    kmr_qomwalk_free(walk);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepted),         cmocka_unit_test(refusals),
        cmocka_unit_test(unknown_types),    cmocka_unit_test(bad_replies),
        cmocka_unit_test(limits),           cmocka_unit_test(rom_sizes),
        cmocka_unit_test(peripheral_scope),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
