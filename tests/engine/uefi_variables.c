/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This UEFI application is the guest of test_secure_boot.py. It writes a
 * counter to two variables in turn, and verifies each before it overwrites it.
 * With only one, a lost SMI would leave the right value in the firmware's
 * buffer. The test defines COUNTERS and MAGIC.
 */
#include <stdint.h>

#define NON_VOLATILE_AND_BOOT_ACCESS 3
#define ALLOCATE_ADDRESS 2
#define LOADER_DATA 2

enum error { NO_MEMORY = 1, NO_SECURE_BOOT, WRONG_VALUE, WRITE_FAILED };

/* These tables are in chapter 4 of the UEFI specification. */
struct runtime_services {
    uint64_t unused[9];
    uint64_t (*get_variable)(const uint16_t *name, const void *vendor,
                             uint32_t *attributes, uint64_t *size, void *data);
    void *get_next_variable_name;
    uint64_t (*set_variable)(const uint16_t *name, const void *vendor,
                             uint32_t attributes, uint64_t size, void *data);
};

struct boot_services {
    uint64_t unused[5];
    uint64_t (*allocate_pages)(int how, int type, uint64_t pages,
                               uint64_t *address);
    uint64_t more_unused[26];
    uint64_t (*set_watchdog_timer)(uint64_t seconds, uint64_t code,
                                   uint64_t size, void *data);
};

struct system_table {
    uint64_t unused[11];
    struct runtime_services *runtime;
    struct boot_services *boot;
};

static const uint64_t global_guid[] = { 0x11d293ca8be4df61,
                                        0x8c2b0398e0000daa };
static const uint64_t own_guid[] = { MAGIC, MAGIC };

/* Returns 0 for a missing variable. */
static uint64_t get(struct system_table *system, const uint16_t *name,
                    const void *vendor)
{
    uint64_t value = 0, size = sizeof(value);

    system->runtime->get_variable(name, vendor, 0, &size, &value);
    return value;
}

static enum error run(struct system_table *system, volatile uint32_t *count)
{
    uint64_t address = COUNTERS;

    if (system->boot->allocate_pages(ALLOCATE_ADDRESS, LOADER_DATA, 1,
                                     &address)) {
        return NO_MEMORY;
    }
    system->boot->set_watchdog_timer(0, 0, 0, 0);
    for (uint32_t n = 1;; n++) {
        const uint16_t *name = n % 2 ? u"Odd" : u"Even";
        uint64_t value = (uint64_t)MAGIC << 32 | n;

        if (get(system, u"SecureBoot", global_guid) != 1) {
            return NO_SECURE_BOOT;
        }
        if (n > 2 && get(system, name, own_guid) != value - 2) {
            return WRONG_VALUE;
        }
        if (system->runtime->set_variable(name, own_guid,
                                          NON_VOLATILE_AND_BOOT_ACCESS,
                                          sizeof(value), &value)) {
            return WRITE_FAILED;
        }
        *count = n;
    }
}

void efi_main(void *image, struct system_table *system)
{
    volatile uint32_t *counters = (uint32_t *)COUNTERS;

    (void)image;
    counters[1] = run(system, &counters[0]);
    for (;;) {
        __asm__("hlt");
    }
}
