/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A boot sector that appends each key to a ledger on its disk, and powers off
 * at the ACPI power button. It boots in a moment, and from the replica itself.
 */

    .set LEDGER, 0x8000         /* The sector's address in memory, and its LBA */
    .set WRITTEN, 0x8200        /* How many keys are on disk, plus one */
    .set BOOTED, 0x8204         /* This TSC value tells two boots apart. */
    .set PM1_STATUS, 0x600
    .set PM1_ENABLE, 0x602
    .set PM1_CONTROL, 0x604
    .set POWER_BUTTON, 0x100
    .set SOFT_OFF, 0x2000

    .code16
    .globl _start
_start:
    xorw %ax, %ax
    movw %ax, %ds
    rdtsc
    movl %eax, BOOTED
    movl %edx, BOOTED + 4
    movw $PM1_ENABLE, %dx
    movw $POWER_BUTTON, %ax
    outw %ax, %dx
    movw $0x4200, %ax           /* extended read */
transfer:
    movw $packet, %si
    movb $0x80, %dl
    int $0x13
    xorw %bx, %bx
count:
    incw %bx
    cmpb $0, LEDGER - 1(%bx)
    jne count
    movw %bx, WRITTEN
idle:
    sti
    hlt
    movw $PM1_STATUS, %dx
    inw %dx, %ax
    testw $POWER_BUTTON, %ax
    jnz off
    movb $1, %ah
    int $0x16
    jz idle
    movb $0, %ah
    int $0x16
    movb %al, LEDGER - 1(%bx)
    movw $0x4300, %ax           /* extended write */
    jmp transfer
off:
    movw $PM1_CONTROL, %dx
    movw $SOFT_OFF, %ax
    outw %ax, %dx
    jmp idle

packet:
    .word 16, 1, LEDGER, 0
    .quad LEDGER

    .org 510
    .word 0xaa55
