/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reads the TSC in a loop, and counts the reads and the backward steps. The TSC
 * is kept below 2^33 (a few seconds), as in a guest that has just booted.
 */

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    rdtsc
next:
    movl %eax, %esi
    movl %edx, %edi
    rdtsc
    movl %edx, %ecx
    cmpl %esi, %eax
    sbbl %edi, %ecx
    adcl $0, COUNTERS + 4
    incl COUNTERS
    cmpl $2, %edx
    jb next
    andl $1, %edx
    movl $0x10, %ecx                    /* IA32_TSC */
    wrmsr
    jmp _start
