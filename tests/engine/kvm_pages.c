/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * test_kvm_pages.py preloads this. It acts as a kernel that at once writes to
 * each page that a paravirtual MSR gives it, and to the enlightened VMCS.
 */
#include <linux/kvm.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The guest's pages lie in the third MiB. */
enum { PAGE = 4096, MIB = 1 << 20, PAGES = 2 * MIB };
enum { MSR_VP_ASSIST_PAGE = 0x40000073, CURRENT_NESTED_VMCS = 48 };

/* The headers of Linux 6.1 lack this ioctl. It extends the older one. */
enum { NR_SET_USER_MEMORY_REGION2 = 0x49 };

static uint8_t *pages;

/* Returns the page, or NULL if it is none of those. */
static uint8_t *scribble(uint64_t address)
{
    uint8_t *page;

    if (address - PAGES >= MIB) {
        return NULL;
    }
    page = pages + ((address - PAGES) / PAGE * PAGE);
    page[PAGE - 1]++;
    return page;
}

static void set_msr(const struct kvm_msr_entry *msr)
{
    /* Hyper-V's MSRs and KVM's begin with 0x40 and 0x4b. */
    uint8_t *page = msr->index >> 28 == 4 ? scribble(msr->data) : NULL;
    uint64_t evmcs;

    if (page && msr->index == MSR_VP_ASSIST_PAGE) {
        memcpy(&evmcs, page + CURRENT_NESTED_VMCS, sizeof(evmcs));
        scribble(evmcs);
    }
}

static void set_slot(const struct kvm_userspace_memory_region *slot)
{
    uint64_t offset = PAGES - slot->guest_phys_addr;

    if (!pages && offset < slot->memory_size) {
        pages = (uint8_t *)(uintptr_t)slot->userspace_addr + offset;
    }
}

int ioctl(int fd, unsigned long request, ...)
{
    va_list args;
    void *argument;

    va_start(args, request);
    argument = va_arg(args, void *);
    va_end(args);
    /* QEMU passes the request as an int. */
    if ((uint32_t)request == KVM_SET_MSRS) {
        const struct kvm_msrs *msrs = argument;

        for (uint32_t i = 0; i < msrs->nmsrs; i++) {
            set_msr(&msrs->entries[i]);
        }
    } else if (_IOC_TYPE(request) == KVMIO &&
               (_IOC_NR(request) == _IOC_NR(KVM_SET_USER_MEMORY_REGION) ||
                _IOC_NR(request) == NR_SET_USER_MEMORY_REGION2)) {
        set_slot(argument);
    }
    return (int)syscall(SYS_ioctl, fd, request, argument);
}
