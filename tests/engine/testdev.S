/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest that uses pc-testdev and isa-debug-exit as kvm-unit-tests does. It
 * checks a port and a word of the device for some seconds.
 */

#define MAGIC 0x1badb002
#define TESTDEV_PORT 0xe0
#define TESTDEV_MEMORY 0xff000000
#define EXIT_PORT 0xf4

    .globl _start
    .long MAGIC, 0, -MAGIC
_start:
    movl $MAGIC, %eax
    outl %eax, $TESTDEV_PORT
    movl %eax, TESTDEV_MEMORY
    movw $0x3f8, %dx
    movb $'.', %al
    outb %al, %dx
    rdtsc
    leal 8(%edx), %ebx
1:  inl $TESTDEV_PORT, %eax
    andl TESTDEV_MEMORY, %eax
    cmpl $MAGIC, %eax
    jne 2f
    rdtsc
    cmpl %ebx, %edx
    jb 1b
    xorl %eax, %eax
2:  setne %al
    outb %al, $EXIT_PORT
3:  jmp 3b
