/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The first CPU enters a nested guest in a loop. The nested page table is
 * empty, so each entry must fault. Any other exit powers the machine off.
 * Meanwhile the second CPU keeps restoring its FPU state, as in a task switch.
 */

#define LOW         0x8000              /* the second CPU's entry point */
#define APIC        0xfee00000
#define EFER        0xc0000080
#define SVME        0x1000
#define VM_HSAVE_PA 0xc0010117
#define NESTED_FAULT 0x400
#define RESULT      0xf4

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    cli
    movl $other, %esi
    movl $LOW, %edi
    movl $other_end - other, %ecx
    rep movsb
    movl $0x1ff, APIC + 0xf0            /* enable the APIC */
    movl $0xc4500, APIC + 0x300         /* INIT to all others */
    movl $0x1000000, %ecx
wait:
    loop wait
    movl $0xc4600 + (LOW >> 12), APIC + 0x300
    movl $0x20, %eax                    /* TCG nests only PAE paging */
    movl %eax, %cr4
    movl $top, %eax
    movl %eax, %cr3
    movl $0x80000011, %eax
    movl %eax, %cr0
    movl $EFER, %ecx
    rdmsr
    orl $SVME, %eax
    wrmsr
    movl $VM_HSAVE_PA, %ecx
    xorl %edx, %edx
    movl $host, %eax
    wrmsr
enter:
    movl $vmcb, %eax
    vmrun
    incl COUNTERS
    movl vmcb + 0x70, %eax              /* the exit code */
    cmpl $NESTED_FAULT, %eax
    je enter
    movw $RESULT, %dx
    outl %eax, %dx
    hlt

guest:
    vmmcall

    .code16
other:
    xorw %ax, %ax
    movw %ax, %ds
    fninit
    fnstenv LOW + 0x100
restore:
    fldenv LOW + 0x100
    jmp restore
other_end:

    .data
    .align 4096
vmcb:
    .org vmcb + 0x08
    .long 0xffffffff                    /* intercept all exceptions, */
    .org vmcb + 0x10
    .long 3                             /* VMMCALL and VMRUN (mandatory) */
    .org vmcb + 0x58
    .long 1                             /* ASID */
    .org vmcb + 0x90
    .long 1                             /* nested paging */
    .org vmcb + 0xb0
    .long empty
    .org vmcb + 0x412
    .short 0xc9b                        /* CS */
    .long 0xffffffff
    .org vmcb + 0x4d0
    .long SVME
    .org vmcb + 0x558
    .long 0x11                          /* CR0 */
    .org vmcb + 0x570
    .long 2                             /* EFLAGS */
    .org vmcb + 0x578
    .long guest
    .org vmcb + 4096
host:
    .org host + 4096
empty:
    .org empty + 4096
directory:
    .quad 0x83, 0x200083, 0x400083, 0x600083, 0x800083 /* identity map */
    .org directory + 4096
top:
    .long directory + 1
    .org top + 32
