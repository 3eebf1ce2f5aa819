/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One CPU changes the memory map, as firmware does when it shadows ROMs. The
 * other CPU reads a device register meanwhile.
 */

#define LOW   0x8000                    /* the second CPU's entry point */
#define APIC  0xfee00000
#define PAM   0x8000005c                /* i440FX mapping of 0xd0000 */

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
change:
    movl $0x33333333, %ebx              /* all memory: one section */
    call set
    movl $0x03030303, %ebx              /* alternating: eight sections */
    call set
    jmp change
set:
    movl $PAM, %eax
    movw $0xcf8, %dx
    outl %eax, %dx
    movl %ebx, %eax
    movw $0xcfc, %dx
    outl %eax, %dx
    ret

look:
    movw $16, %ax
    movw %ax, %ds
again:
    movl APIC + 0x30, %eax
    jmp again

    .code16
other:
    cli
    xorw %ax, %ax
    movw %ax, %ds
    lgdtl LOW + table - other
    movl $1, %eax
    movl %eax, %cr0
    ljmpl $8, $look
table:
    .word 23
    .long gdt
other_end:

    .align 8
gdt:
    .quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff
