/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Enables the virtio-blk interrupt just as a request completes. Like Linux, it
 * stores used_event, executes a barrier, and rereads the used index. It counts
 * the requests, and those with neither a new index nor an interrupt.
 */

#define PORT 0xc000                     /* of a legacy device */
#define EVENT_IDX (1 << 29)
#define RING 0x200000                   /* with 1024 entries */
#define AVAIL_IDX (RING + 0x4002)
#define USED_EVENT (RING + 0x4804)
#define USED_IDX (RING + 0x5002)
#define HEADER 0x300000                 /* zeroes: read sector 0 */
#define DATA 0x301000
#define STATUS (DATA + 512)

.macro put size, register, port, value
    movw $\port, %dx
    mov\size $\value, %\register
    out\size %\register, %dx
.endm

.macro configure offset, value          /* the device in slot 5 */
    put l, eax, 0xcf8, (0x80002800 + \offset)
    put l, eax, 0xcfc, \value
.endm

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    movl $HEADER - 4, %esp
    configure 0x10, PORT
    configure 4, 5                      /* ports, bus master */
    put b, al, (PORT + 18), 0
    put b, al, (PORT + 18), 3
    put l, eax, (PORT + 4), EVENT_IDX
    put w, ax, (PORT + 14), 0
    put l, eax, (PORT + 8), (RING >> 12)
    put b, al, (PORT + 18), 7
    movl $HEADER, RING
    movl $16, RING + 8
    movl $0x10001, RING + 12            /* descriptor 1 is next */
    movl $DATA, RING + 16
    movl $513, RING + 24
    movl $2, RING + 28                  /* the device writes */
    xorl %ebx, %ebx                     /* completed requests */

request:
    movb $0xff, STATUS
    leal 1(%ebx), %eax
    movw %ax, AVAIL_IDX
    put w, ax, (PORT + 16), 0
1:  cmpb $0xff, STATUS                  /* the used index follows soon */
    je 1b
    movl %ebx, %ecx                     /* each time another delay */
    andl $31, %ecx
    incl %ecx
2:  loop 2b

    movw %bx, USED_EVENT
    lock addl $0, (%esp)
    movw USED_IDX, %si

3:  cmpw USED_IDX, %bx
    je 3b
    movw $PORT + 19, %dx                /* waits for the device thread */
    inb %dx, %al
    cmpw %si, %bx
    jne next
    testb $1, %al
    jnz next
    incl COUNTERS + 4
next:
    incl %ebx
    movl %ebx, COUNTERS
    jmp request
