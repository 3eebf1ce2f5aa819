/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Waits for an interrupt of the PIT, and reports the saved EFLAGS.RF through
 * isa-debug-exit.
 */

#define PIC_OFFSET 0x20
#define RF_BIT     16
#define RESULT     0xf4

    .macro put port, value
    movb $\value, %al
    outb %al, $\port
    .endm

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    movl $0x8000, %esp
    movl $interrupted, %eax
    movl %eax, gate
    movw %cs, gate + 2
    movw $0x8e00, %ax
    movl %eax, gate + 4
    lidt idt_pointer
    put 0x20, 0x13                      /* The BIOS uses the vector of #DF. */
    put 0x21, PIC_OFFSET
    put 0x21, 1
    put 0x21, 0xfe
    sti
1:  jmp 1b

interrupted:
    btl $RF_BIT, 8(%esp)
    setc %al
    outb %al, $RESULT
    hlt

    .data
gate:
    .quad 0
idt_pointer:
    .word 8 * PIC_OFFSET + 7
    .long gate - 8 * PIC_OFFSET
