/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A BIOS that raises SSE's flag "invalid operation" once, and never reads it.
 * It needs TCG, which ignores segment limits.
 */

    .code16
begin:
    movl $0x200, %eax /* OSFXSR */
    movl %eax, %cr4
    divss %xmm0, %xmm0 /* This is 0 / 0. */
    movl $COUNTERS, %edi
count:
    incl (%edi)
    jmp count

    .org 0xfff0
    jmp begin
    .org 0x10000
