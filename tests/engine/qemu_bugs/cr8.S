/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Runs a nested guest that lowers its task priority below that of a pending
 * virtual interrupt. Its exit code is reported through isa-debug-exit.
 */

#define EFER        0xc0000080
#define SVME        0x1000
#define VM_HSAVE_PA 0xc0010117
#define RESULT      0xf4
#define VMCB        0x200000

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    movl $3, VMCB + 0x10                /* intercept VMMCALL and VMRUN */
    movl $1, VMCB + 0x58                /* ASID */
    movl $0x101010f, VMCB + 0x60        /* V_IRQ of priority 1, V_TPR 15 */
    movw $0xc9b, VMCB + 0x412           /* CS */
    movl $-1, VMCB + 0x414
    movl $SVME, VMCB + 0x4d0
    movl $0x11, VMCB + 0x558            /* CR0 */
    movl $guest, VMCB + 0x578

    xorl %edx, %edx
    movl $EFER, %ecx
    movl $SVME, %eax
    wrmsr
    movl $VM_HSAVE_PA, %ecx
    movl $VMCB + 4096, %eax
    wrmsr
    movl $VMCB, %eax
    vmrun
    movl VMCB + 0x70, %eax
    outl %eax, $RESULT
    hlt

guest:
    .byte 0xf0                          /* With LOCK, CR0 means CR8. */
    movl %edx, %cr0
    vmmcall
