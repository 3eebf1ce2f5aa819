/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A BIOS that changes one random page of the 16 MiB at START per millisecond.
 * It seldom returns to a page, so a later write does not hide a lost one.
 */

#define OUT(port, value) movb $value, %al; outb %al, $port

    .code16
begin:
    movw $0x8000, %sp
    movw $tick - begin, 8 * 4
    movw $0xf000, 8 * 4 + 2
    /* DS keeps its limit of 4 GiB after the return to real mode. */
    lgdtw %cs:gdt - begin
    movl $1, %eax
    movl %eax, %cr0
    movw $8, %bx
    movw %bx, %ds
    xorl %eax, %eax
    movl %eax, %cr0
    movw %ax, %ds
    /* Disable the local APIC, which would mask the PIC. */
    movl $0x1b, %ecx
    movl $0xfee00100, %eax
    xorl %edx, %edx
    wrmsr
    /* The PIC delivers only the timer, as vector 8 with automatic EOI. */
    OUT(0x20, 0x13); OUT(0x21, 8); OUT(0x21, 3); OUT(0x21, 0xfe)
    OUT(0x43, 0x34); OUT(0x40, 1193 & 0xff); OUT(0x40, 1193 >> 8)
    sti
idle:
    hlt
    jmp idle

tick:
    imull $1664525, %ebx
    addl $1013904223, %ebx
    movl %ebx, %edi
    shrl $8, %edi
    incb START(%edi)
    iret

    .balign 8
gdt: /* The null descriptor holds the table's limit and address. */
    .word 15
    .long 0xf0000 + gdt - begin
    .word 0
    .quad 0x00cf93000000ffff

    .org 0xfff0
    ljmp $0xf000, $0
    .org 0x10000
