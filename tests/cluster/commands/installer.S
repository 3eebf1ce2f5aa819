/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The boot image of a CD. It copies the sector that follows it to the start of
 * the first disk, and reboots, as an installer does.
 */

    .set RESET_CONTROL, 0xcf9
    .set HARD_RESET, 0x06

    .code16
    .globl _start
_start:
    xorw %ax, %ax
    movw %ax, %ds
    movw $0x4300, %ax           /* extended write */
    movw $packet, %si
    movb $0x80, %dl
    int $0x13
    movw $RESET_CONTROL, %dx
    movb $HARD_RESET, %al
    outb %al, %dx
halt:
    hlt
    jmp halt

packet:
    .word 16, 1, 0x7e00, 0
    .quad 0

    .org 512
