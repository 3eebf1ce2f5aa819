/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Runs a nested guest that reads a port which its I/O permission bitmap allows.
 * The TSS is marked busy, as on real hardware. The result is reported through
 * isa-debug-exit.
 */

#define EFER        0xc0000080
#define SVME        0x1000
#define VM_HSAVE_PA 0xc0010117
#define PORT        0x80
#define RESULT      0xf4

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    cli
    movl $EFER, %ecx
    rdmsr
    orl $SVME, %eax
    wrmsr
    movl $VM_HSAVE_PA, %ecx
    xorl %edx, %edx
    movl $host, %eax
    wrmsr
    movl $vmcb, %eax
    vmrun
    movl vmcb + 0x70, %eax              /* the exit code */
    movw $RESULT, %dx
    outl %eax, %dx
    hlt

guest:
    inb $PORT, %al
    vmmcall

    .macro segment at, attributes, limit, base=0
    .org vmcb + 0x400 + \at + 2
    .short \attributes
    .long \limit, \base
    .endm

    .data
    .align 4096
vmcb:
    .org vmcb + 0x08
    .long 0xffffffff                    /* intercept all exceptions, */
    .org vmcb + 0x10
    .long 3                             /* VMMCALL and VMRUN (mandatory) */
    .org vmcb + 0x58
    .long 1                             /* ASID */
    segment 0x00, 0xcf3, 0xffffffff     /* ES, CS, SS, DS of a user program */
    segment 0x10, 0xcfb, 0xffffffff
    segment 0x20, 0xcf3, 0xffffffff
    segment 0x30, 0xcf3, 0xffffffff
    segment 0x90, 0x08b, 104 + 8192, tss
    .org vmcb + 0x4cb
    .byte 3                             /* its privilege level */
    .org vmcb + 0x4d0
    .long SVME
    .org vmcb + 0x558
    .long 0x11                          /* CR0 */
    .org vmcb + 0x570
    .long 2                             /* EFLAGS */
    .org vmcb + 0x578
    .long guest
    .org vmcb + 0x5d8
    .long host
    .org vmcb + 4096
host:
    .org host + 4096
tss:
    .org tss + 102
    .short 104                          /* offset of the I/O bitmap */
    .org tss + 104 + 8192 + 1
