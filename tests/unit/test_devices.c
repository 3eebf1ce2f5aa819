/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests lookups in the device table, and the messages for rejected types. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "hypervisor/devices.h"

static char text[KMR_DEVICE_TEXT_MAX];

static void assert_entry(const char *type, const char *entry,
                         enum kmr_device_class class)
{
    const struct kmr_device *device = kmr_device_find(type);

    if (!device) {
        fail_msg("no entry for %s", type);
        return;
    }
    assert_string_equal(device->type, entry);
    assert_int_equal(device->class, class);
}

static void names_and_patterns(void **state)
{
    (void)state;
    assert_entry("virtio-blk-pci", "virtio-blk-pci", KMR_DEVICE_PROTECTED);
    assert_entry("VGA", "VGA", KMR_DEVICE_UNBUFFERED);
    assert_entry("qemu64-x86_64-cpu", "*-x86_64-cpu", KMR_DEVICE_MACHINE);
    assert_entry("kvm-apic", "kvm-apic", KMR_DEVICE_KVM);
    assert_entry("e1000-82545em", "e1000*", KMR_DEVICE_UNTESTED);
    assert_entry("vfio-pci", "vfio-*", KMR_DEVICE_REFUSED);
    assert_entry("migration", "migration", KMR_DEVICE_INTERNAL);
    /* An exact name takes precedence over a pattern. */
    assert_entry("usb-kbd", "usb-kbd", KMR_DEVICE_PROTECTED);
    assert_entry("ps2-kbd", "ps2-kbd", KMR_DEVICE_MACHINE);
}

static void unknown(void **state)
{
    static const char *const types[] = {
        "",         "vga", "VGA2",        "virtio-blk-pci ", "virtio-blk",
        "x86_64-c", "*",   "e1000x\nVGA", "qxl-vga",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        const struct kmr_device *device = kmr_device_find(types[i]);

        /* A pattern may match such a name, but must not accept it. */
        assert_true(!device || !kmr_device_class_accepts(device->class));
        assert_false(kmr_device_accepted(types[i], text, sizeof(text)));
    }
    assert_null(kmr_device_find("new-vga"));
    kmr_device_accepted("new-vga", text, sizeof(text));
    assert_string_equal(
        text, "new-vga: unknown to this version of Kemari; remove the device");
    /* A type that resembles a pattern is not accepted either. */
    assert_false(kmr_device_accepted("*-x86_64-cp", text, sizeof(text)));
}

static void messages(void **state)
{
    char small[12];

    (void)state;
    text[0] = '\0';
    assert_true(kmr_device_accepted("virtio-net-pci", text, sizeof(text)));
    assert_true(kmr_device_accepted("isa-serial", text, sizeof(text)));
    assert_true(kmr_device_accepted("max-x86_64-cpu", text, sizeof(text)));
    assert_string_equal(text, "");
    assert_false(kmr_device_accepted("i82557a", text, sizeof(text)));
    assert_string_equal(text, "i82557a: not tested with Kemari; use "
                              "virtio-net-pci");
    assert_false(kmr_device_accepted("ide-cf", text, sizeof(text)));
    assert_string_equal(text, "ide-cf: not supported: its writes cannot be "
                              "buffered; use virtio-blk-pci");
    assert_false(kmr_device_accepted("edu", text, sizeof(text)));
    assert_non_null(strstr(text, "edu: not meant for guests: "));
    assert_false(kmr_device_accepted("i82557a", small, sizeof(small)));
    assert_string_equal(small, "i82557a: no");
}

/* Every message fits its buffer, and every class is used. */
static void all_entries(void **state)
{
    unsigned seen[KMR_DEVICE_INTERNAL + 1] = { 0 };
    const struct kmr_device *device;
    size_t count = 0;

    (void)state;
    for (; (device = kmr_device_at(count)); count++) {
        seen[device->class]++;
        assert_true(device->reason[0] || device->advice[0]);
        if (!kmr_device_class_accepts(device->class)) {
            assert_true(strlen(device->type) + strlen(device->reason) +
                            strlen(device->advice) + 40 <
                        KMR_DEVICE_TEXT_MAX);
        }
        assert_ptr_equal(strchr(device->type, '*')
                             ? device
                             : kmr_device_find(device->type),
                         device);
    }
    assert_true(count > 100);
    for (size_t i = 0; i <= KMR_DEVICE_INTERNAL; i++) {
        assert_true(seen[i] > 0);
        assert_true(strlen(kmr_device_class_text(i)) > 0);
    }
    assert_null(kmr_device_at(count));
    assert_null(kmr_device_at((size_t)-1));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_and_patterns),
        cmocka_unit_test(unknown),
        cmocka_unit_test(messages),
        cmocka_unit_test(all_entries),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
