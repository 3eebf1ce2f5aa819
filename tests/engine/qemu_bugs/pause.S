/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Under KVM, a write to the VAPIC port makes the vCPU thread pause all vCPUs.
 * The test requests this through a spare register: 1 for once, 2 for a loop.
 * Each time, the guest also triggers the ib700 watchdog, if there is one.
 */

#define COMMAND 0x81                    /* a page register of the DMA chip */
#define APIC  0xfee00000
/* nop; nop; outb %al, $0x7e. QEMU overwrites two of these bytes each time. */
#define PAUSE 0x7ee69090

    .code32
    .align 4
    .long 0x1badb002, 0, -0x1badb002    /* multiboot */

    .globl _start
_start:
    cli
    movl $0x10400, APIC + 0x360         /* the watchdog's NMI is masked */
    movw $0x443, %dx
next:
    incl COUNTERS
    inb $COMMAND, %al
    testb %al, %al
    jz next
    andb $2, %al
    outb %al, $COMMAND
    movl $PAUSE, 1f
    movb $15, %al                       /* the watchdog expires at once */
    outb %al, %dx
1:  .long PAUSE
    jmp next
