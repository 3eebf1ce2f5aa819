/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_kvm_pages.py, which defines PAGES, ASSIST_PAGE and DONE.
 * It gives KVM a page for each MSR that takes one, and halts.
 */

#define MSR_KVM_WALL_CLOCK 0x4b564d00
#define MSR_KVM_SYSTEM_TIME 0x4b564d01
#define MSR_KVM_ASYNC_PF_EN 0x4b564d02
#define MSR_KVM_STEAL_TIME 0x4b564d03
#define MSR_KVM_PV_EOI_EN 0x4b564d04

/* These are from the Hypervisor Top-Level Functional Specification. */
#define MSR_GUEST_OS_ID 0x40000000
#define MSR_HYPERCALL 0x40000001
#define MSR_REFERENCE_TSC 0x40000021
#define MSR_VP_ASSIST_PAGE 0x40000073
#define MSR_SIEFP 0x40000082
#define MSR_SIMP 0x40000083

/* A record that is saved with too many bytes must not cover the next one. */
#define NTH(n) (PAGES + (n) * 0x2000)
#define ENABLE 1
#define SET_MSR(msr, value) \
    movl $msr, %ecx; movl $value, %eax; xorl %edx, %edx; wrmsr

    .code16
    SET_MSR(MSR_GUEST_OS_ID, 1)
    SET_MSR(MSR_VP_ASSIST_PAGE, ASSIST_PAGE + ENABLE)
    SET_MSR(MSR_HYPERCALL, NTH(0) + ENABLE)
    SET_MSR(MSR_REFERENCE_TSC, NTH(1) + ENABLE)
    SET_MSR(MSR_SIEFP, NTH(2) + ENABLE)
    SET_MSR(MSR_SIMP, NTH(3) + ENABLE)
    SET_MSR(MSR_KVM_WALL_CLOCK, NTH(4))
    SET_MSR(MSR_KVM_SYSTEM_TIME, NTH(5) + ENABLE)
    SET_MSR(MSR_KVM_ASYNC_PF_EN, NTH(6) + ENABLE)
    SET_MSR(MSR_KVM_STEAL_TIME, NTH(7) + ENABLE)
    SET_MSR(MSR_KVM_PV_EOI_EN, NTH(8) + ENABLE)
    movb $1, DONE
1:  hlt
    jmp 1b

    .org 0xfff0
    ljmp $0xf000, $0
    .org 0x10000
