/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Resets the virtio-gpu-pci in slot 5 again and again, and counts that. */

#define BAR4 0x80002820                 /* It begins with the common part. */
#define DEVICE_STATUS 0x14

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    movl $BAR4, %eax
    movw $0xcf8, %dx
    outl %eax, %dx
    movw $0xcfc, %dx
    inl %dx, %eax
    andl $~0xf, %eax
1:  movb $0, DEVICE_STATUS(%eax)
    incl COUNTERS
    jmp 1b
