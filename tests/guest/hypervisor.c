/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes the test guest a hypervisor. This is process 1 of initrd-kvm. It loads
 * KVM, starts a process that runs a VM, and then executes the workload.
 */
#include <err.h>
#include <fcntl.h>
#include <linux/kvm.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PAGE = 4096, STEPS = 65536, PAUSE_US = 5000, ROUNDS_PER_LINE = 16 };

/* The VM counts in a register and in its second page, and reports the count. */
static const uint8_t program[] = {
    0x66, 0x40,                   /* 1: incl %eax */
    0x66, 0xff, 0x06, 0x00, 0x10, /* incl PAGE */
    0xe2, 0xf7,                   /* loop 1b */
    0x66, 0xe7, 0x80,             /* outl %eax, $0x80 */
    0xeb, 0xf2,                   /* jmp 1b */
};
static _Alignas(PAGE) uint32_t memory[2][PAGE / sizeof(uint32_t)];

/* The tests search the console for the word FAILED. */
#define MUST(call) must(call, #call)

static int must(int result, const char *what)
{
    if (result < 0) {
        err(1, "FAILED: %s", what);
    }
    return result;
}

static void load_modules(void)
{
    char name[64];
    FILE *list = fopen("kvm", "re");

    while (list && fscanf(list, "%63s", name) == 1) {
        /* The module of the other vendor refuses to load. */
        syscall(SYS_finit_module, open(name, O_RDONLY | O_CLOEXEC), "", 0);
    }
}

static int create_vcpu(int kvm)
{
    struct kvm_userspace_memory_region region = {
        .memory_size = sizeof(memory),
        .userspace_addr = (uintptr_t)memory,
    };
    struct kvm_regs registers = { .rflags = 2 };
    struct kvm_sregs special;
    int vm = MUST(ioctl(kvm, KVM_CREATE_VM, 0));
    int vcpu = MUST(ioctl(vm, KVM_CREATE_VCPU, 0));

    memcpy(memory, program, sizeof(program));
    MUST(ioctl(vm, KVM_SET_USER_MEMORY_REGION, &region));
    MUST(ioctl(vcpu, KVM_GET_SREGS, &special));
    special.cs.base = special.cs.selector = 0;
    MUST(ioctl(vcpu, KVM_SET_SREGS, &special));
    MUST(ioctl(vcpu, KVM_SET_REGS, &registers));
    return vcpu;
}

static void run_vm(int vcpu)
{
    struct kvm_run *run = mmap(NULL, 2 * PAGE, PROT_READ, MAP_SHARED, vcpu, 0);

    if (run == MAP_FAILED) {
        err(1, "FAILED: mmap");
    }
    for (uint32_t round = 1;; round++) {
        uint32_t count;

        MUST(ioctl(vcpu, KVM_RUN, 0));
        if (run->exit_reason != KVM_EXIT_IO) {
            errx(1, "FAILED: exit reason %u", run->exit_reason);
        }
        memcpy(&count, (char *)run + run->io.data_offset, sizeof(count));
        if (count != round * STEPS || memory[1][0] != count) {
            errx(1, "FAILED: round %#x has the counts %#x and %#x", round,
                 count, memory[1][0]);
        }
        if (round % ROUNDS_PER_LINE == 0) {
            warnx("the VM runs");
        }
        usleep(PAUSE_US);
    }
}

int main(void)
{
    MUST(mount("devtmpfs", "/dev", "devtmpfs", 0, NULL));
    MUST(chdir("/modules"));
    load_modules();
    if (MUST(fork()) == 0) {
        run_vm(create_vcpu(MUST(open("/dev/kvm", O_RDWR))));
    }
    return MUST(execl("/init", "init", NULL));
}
