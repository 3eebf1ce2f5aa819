/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_kvm_costs.py, which defines COUNTS, STRIDE, DATA, END
 * and the vectors.
 *
 * It sleeps until an interrupt arrives. Each handler ends by incrementing its
 * vector's byte in COUNTS.
 */

#define MSR_APIC_BASE 0x1b
#define X2APIC_ENABLE 0xc00
#define MSR_X2APIC_EOI 0x80b
#define MSR_X2APIC_SPURIOUS 0x80f
#define MSR_X2APIC_LINT0 0x835
#define IOAPIC 0xfec00000
#define IOAPIC_PIT_ENTRY 0x14
#define ROM_SEGMENT 0xf000

.macro write_msr index, value
    movl $\index, %ecx
    movl $\value, %eax
    xorl %edx, %edx
    wrmsr
.endm

.macro set_handler vector, label
    movl $(ROM_SEGMENT << 16) + \label - rom, 4 * \vector
.endm

.macro return_from vector
    write_msr MSR_X2APIC_EOI, 0
    incb COUNTS + \vector
    iret
.endm

    .code16
rom:
    /* FS keeps its limit of 4 GiB after the return to real mode. */
    lgdtl %cs:gdt_pointer - rom
    movl $0x11, %eax
    movl %eax, %cr0
    movw $8, %bx
    movw %bx, %fs
    decl %eax
    movl %eax, %cr0

    set_handler PING, ping
    set_handler READ, read
    set_handler START_PIT, start_pit
    movl $MSR_APIC_BASE, %ecx
    rdmsr
    orw $X2APIC_ENABLE, %ax
    wrmsr
    write_msr MSR_X2APIC_SPURIOUS, 0x1ff
    write_msr MSR_X2APIC_LINT0, 0x10000 /* Mask the PIC. */
    incb COUNTS + BOOTED
    sti
1:  hlt
    jmp 1b

ping:
    return_from PING

read:
    movl $DATA, %edi
1:  movl %fs:(%edi), %eax
    addl STRIDE, %edi
    cmpl $END, %edi
    jb 1b
    return_from READ

    /* The PIT raises PING once, after 55 ms. */
start_pit:
    movl $IOAPIC, %edi
    movl $IOAPIC_PIT_ENTRY, %fs:(%edi)
    movl $PING, %fs:0x10(%edi)
    movb $0x30, %al
    outb %al, $0x43
    movb $0xff, %al
    outb %al, $0x40
    outb %al, $0x40
    return_from START_PIT

gdt:
    .quad 0, 0x00cf93000000ffff
gdt_pointer:
    .word 15
    .long (ROM_SEGMENT << 4) + gdt - rom

    .org 0xfff0
    ljmp $ROM_SEGMENT, $0
    .org 0x10000
