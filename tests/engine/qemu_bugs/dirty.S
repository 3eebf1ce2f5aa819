/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Increments counters in 256 pages. A migration must not lose a write. */

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    movl $COUNTERS, %edi
    movl $256, %ecx
next:
    incl (%edi)
    addl $4096, %edi
    loop next
    jmp _start
