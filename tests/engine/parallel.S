/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Starts both processors of test_parallel.py's guest, and has each call work()
 * in ring 3 of long mode. Some hosts' KVM emulates ring 0, and runs only that
 * ring natively. SeaBIOS would take long there, so this is the firmware.
 */

#define ROM_SEGMENT 0xf000
#define MSR_APIC_BASE 0x1b
#define BOOT_PROCESSOR 0x100
#define APIC_SPURIOUS 0xfee000f0
#define APIC_ENABLE 0x1ff
#define APIC_ICR 0xfee00300
#define INIT_OTHERS 0xc4500
#define SIPI_OTHERS 0xc4600

#define CR0_PROTECTED 0x11
#define CR0_PAGING 0x80000011
#define CR4_PAE 0x20
#define MSR_EFER 0xc0000080
#define EFER_LONG_MODE 0x100
#define FLAGS_IOPL_3 0x3002

/* Present, writable, for ring 3, and accessed; or a dirty 2 MiB page. */
#define TABLE 0x27
#define LARGE_PAGE 0xe7

#define CODE_32 0x08
#define DATA 0x10
#define USER_DATA 0x1b
#define USER_CODE 0x23
#define CODE_64 0x28
#define STACKS 0x200000

    .section .reset, "ax"
    .code16
    ljmp $ROM_SEGMENT, $0
    .org 16

    .section .text.startup, "ax"
    .globl _start
_start:                                 /* The SIPI leads here, too. */
    lgdtl %cs:gdt_pointer - _start
    movl $CR0_PROTECTED, %eax
    movl %eax, %cr0
    ljmpl $CODE_32, $protected_mode

    .code32
protected_mode:
    movl $DATA, %eax
    movl %eax, %ds
    movl $1, %edi
    movl $MSR_APIC_BASE, %ecx
    rdmsr
    testl $BOOT_PROCESSOR, %eax
    jz enable_paging
    movl $APIC_ENABLE, APIC_SPURIOUS
    movl $INIT_OTHERS, APIC_ICR
    movl $SIPI_OTHERS + (ROM_SEGMENT >> 8), APIC_ICR
    xorl %edi, %edi

    /* EDI is the number of the processor. */
enable_paging:
    movl $CR4_PAE, %eax
    movl %eax, %cr4
    movl $pml4, %eax
    movl %eax, %cr3
    movl $MSR_EFER, %ecx
    rdmsr
    orl $EFER_LONG_MODE, %eax
    wrmsr
    movl $CR0_PAGING, %eax
    movl %eax, %cr0
    ljmp $CODE_64, $long_mode

    .code64
long_mode:
    movl $DATA, %eax
    movl %eax, %ss
    movl %edi, %eax
    shll $16, %eax
    addl $STACKS, %eax
    movq %rax, %rsp
    subl $8, %eax                       /* work() expects a return address. */
    pushq $USER_DATA
    pushq %rax
    pushq $FLAGS_IOPL_3
    pushq $USER_CODE
    pushq $work
    iretq

gdt_pointer:
    .word gdt_end - gdt - 1
    .long gdt

    .balign 8
gdt:
    .quad 0
    .quad 0x00cf9b000000ffff            /* CODE_32 */
    .quad 0x00cf93000000ffff            /* DATA */
    .quad 0x00cff3000000ffff            /* USER_DATA */
    .quad 0x00affb000000ffff            /* USER_CODE */
    .quad 0x00af9b000000ffff            /* CODE_64 */
gdt_end:

    /* The first GiB has the same virtual and physical addresses. */
    .balign 4096
pml4:
    .quad pdpt + TABLE
    .balign 4096
pdpt:
    .quad directory + TABLE
    .balign 4096
directory:
    .set address, 0
    .rept 512
    .quad address + LARGE_PAGE
    .set address, address + (2 << 20)
    .endr

    .section .note.GNU-stack, "", @progbits
