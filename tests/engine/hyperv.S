/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_hyperv.py, which defines COUNTERS.
 *
 * It receives the expiry of a synthetic timer as a SynIC message, which Linux
 * does only with VMBus. A lost timer, message or interrupt makes it hang.
 * Any further vCPU only enables the pages of its SynIC.
 */

#define MSR_APIC_BASE 0x1b
#define X2APIC_ENABLE 0xc00
#define MSR_X2APIC_SPURIOUS 0x80f
#define MSR_X2APIC_ICR 0x830
#define INIT_ALL_OTHERS 0xc4500
#define START_ALL_OTHERS 0xc4600
#define MSR_KVM_WALL_CLOCK 0x4b564d00

/* These are from the Hypervisor Top-Level Functional Specification. */
#define MSR_GUEST_OS_ID 0x40000000
#define MSR_HYPERCALL 0x40000001
#define MSR_VP_INDEX 0x40000002
#define MSR_TIME_REF_COUNT 0x40000020
#define MSR_REFERENCE_TSC 0x40000021
#define MSR_EOI 0x40000070
#define MSR_VP_ASSIST_PAGE 0x40000073
#define MSR_SCONTROL 0x40000080
#define MSR_SIEFP 0x40000082
#define MSR_SIMP 0x40000083
#define MSR_SINT1 0x40000091
#define MSR_STIMER0_CONFIG 0x400000b0
#define MSR_STIMER0_COUNT 0x400000b1
#define ENABLE 1
#define AUTO_ENABLE_ON_SINT1 0x10008
#define TIMER_EXPIRED 0x80000010

#define ROM_SEGMENT 0xf000
#define OTHERS_PAGE 0xf1                /* where the other vCPUs start */
#define OTHERS_SYNICS 0x100000
#define VECTOR 0x40
#define DELAY 200000                    /* 20 ms */

#define ERROR COUNTERS + 4
#define LAST_TIME COUNTERS + 8
#define WALL_CLOCK COUNTERS + 16
#define HYPERCALL_PAGE COUNTERS + 0x1000
#define TSC_PAGE COUNTERS + 0x2000
#define ASSIST_PAGE COUNTERS + 0x3000
#define EVENT_PAGE COUNTERS + 0x4000
#define MESSAGE_PAGE COUNTERS + 0x5000
#define MESSAGE_TYPE MESSAGE_PAGE + 256
#define MESSAGE_EXPIRY MESSAGE_TYPE + 24

#define CLOCK_WENT_BACK 1
#define WRONG_MESSAGE 2
#define WRONG_EVENT_PAGE 3

#define SET_MSR(msr, value) \
    movl $msr, %ecx; movl $value, %eax; xorl %edx, %edx; wrmsr
#define FAIL_IF(condition, error) movw $error, %bp; j##condition fail

    .code16
rom:
    movw $COUNTERS, %sp
    movl $0, COUNTERS
    movl $(ROM_SEGMENT << 16) + interrupt - rom, VECTOR * 4
    movl $MSR_APIC_BASE, %ecx
    rdmsr
    orw $X2APIC_ENABLE, %ax
    wrmsr
    SET_MSR(MSR_X2APIC_SPURIOUS, 0x1ff)
    movb $0xff, %al                     /* Mask the PIC. */
    outb %al, $0x21

    SET_MSR(MSR_GUEST_OS_ID, 1)
    SET_MSR(MSR_HYPERCALL, HYPERCALL_PAGE + ENABLE)
    SET_MSR(MSR_REFERENCE_TSC, TSC_PAGE + ENABLE)
    SET_MSR(MSR_VP_ASSIST_PAGE, ASSIST_PAGE + ENABLE)
    SET_MSR(MSR_SIEFP, EVENT_PAGE + ENABLE)
    SET_MSR(MSR_SIMP, MESSAGE_PAGE + ENABLE)
    SET_MSR(MSR_SINT1, VECTOR)
    SET_MSR(MSR_SCONTROL, ENABLE)
    SET_MSR(MSR_STIMER0_CONFIG, AUTO_ENABLE_ON_SINT1)

    SET_MSR(MSR_X2APIC_ICR, INIT_ALL_OTHERS)
    SET_MSR(MSR_X2APIC_ICR, START_ALL_OTHERS + OTHERS_PAGE)

    /* Each load of the MSRs makes KVM write to these two places again. */
    SET_MSR(MSR_KVM_WALL_CLOCK, WALL_CLOCK)
    movl $0, HYPERCALL_PAGE

next:
    /* The event page is unused, so it can have a copy of the count. */
    movl COUNTERS, %eax
    cmpl EVENT_PAGE, %eax
    FAIL_IF(ne, WRONG_EVENT_PAGE)

    call read_clock
    addl $DELAY, %eax
    adcl $0, %edx
    movl %eax, %esi
    movl $MSR_STIMER0_COUNT, %ecx
    wrmsr

    /* Every other message stays pending for a while. */
    testb $1, COUNTERS
    jz 2f
1:  call read_clock
    subl %esi, %eax
    cmpl $DELAY, %eax
    jl 1b
2:  sti
3:  hlt
    jmp 3b

interrupt:
    movw $COUNTERS, %sp
    cmpl $TIMER_EXPIRED, MESSAGE_TYPE
    FAIL_IF(ne, WRONG_MESSAGE)
    cmpl MESSAGE_EXPIRY, %esi
    FAIL_IF(ne, WRONG_MESSAGE)
    movl $0, MESSAGE_TYPE
    incl COUNTERS
    incl EVENT_PAGE
    btrl $0, ASSIST_PAGE                /* If it is set, KVM does the EOI. */
    jc next
    SET_MSR(MSR_EOI, 0)
    jmp next

    /* Returns the reference counter in EDX:EAX. */
read_clock:
    movl $MSR_TIME_REF_COUNT, %ecx
    rdmsr
    movl %edx, %ebx
    cmpl LAST_TIME, %eax
    sbbl LAST_TIME + 4, %ebx
    FAIL_IF(b, CLOCK_WENT_BACK)
    movl %eax, LAST_TIME
    movl %edx, LAST_TIME + 4
    ret

fail:
    movw %bp, ERROR
    hlt

    .org (OTHERS_PAGE << 12) - (ROM_SEGMENT << 4)
    movl $MSR_VP_INDEX, %ecx
    rdmsr
    shll $14, %eax                      /* RAM follows each of the two pages. */
    addl $OTHERS_SYNICS + ENABLE, %eax
    movl $MSR_SIEFP, %ecx
    wrmsr
    addl $0x2000, %eax
    movl $MSR_SIMP, %ecx
    wrmsr
    hlt

    .org 0xfff0
    ljmp $ROM_SEGMENT, $0
    .org 0x10000
