/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A BIOS in which each vCPU increments random words of an area of its own, and
 * counts how often. If a checkpoint lacks one changed word, the area's sum no
 * longer matches that count. Most increments go to a few hot pages.
 */

#define APIC(offset) (0xfee00000 + offset)
#define TICK 0x40

    .code16
begin:
    lgdtw %cs:gdt - begin
    /* DS keeps its limit of 4 GiB after the return to real mode. */
    movl $1, %eax
    movl %eax, %cr0
    movw $8, %bx
    movw %bx, %ds
    xorl %eax, %eax
    movl %eax, %cr0
    movw %ax, %ds
    movw $tick - begin, TICK * 4
    movw $0xf000, TICK * 4 + 2

    /* EBP is the vCPU's number, ESI its area, and EBX its random number. */
    addr32 movl APIC(0x20), %ebp
    shrl $24, %ebp
    imull $0x400, %ebp, %esp
    addw $0x8000, %sp
    imull $AREA_BYTES, %ebp, %esi
    addl $AREAS, %esi
    movl %esi, %ebx
    addr32 movl $0x1ff, APIC(0xf0)
    testl %ebp, %ebp
    jnz start_timer
    addr32 movl $0xc4500, APIC(0x300) /* INIT to all others */
    addr32 movl $0xc46f0, APIC(0x300) /* They start at 0xf0000, too. */

start_timer:
    addr32 movl $0xb, APIC(0x3e0)
    addr32 movl $0x20000 | TICK, APIC(0x320)
    addr32 movl $TICK_NS, APIC(0x380)
    sti
idle:
    hlt
    jmp idle

tick:
    movw $STORES, %cx
store:
    imull $1664525, %ebx
    addl $1013904223, %ebx
    movl %ebx, %edi
    shrl $8, %edi
    andl $AREA_BYTES - 4, %edi
    cmpl $COLD_SHARE, %ebx
    jb 1f
    andl $HOT_BYTES - 4, %edi
1:  incl (%esi, %edi)
    incl COUNTS(, %ebp, 4)
    loop store
    addr32 movl $0, APIC(0xb0)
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
