/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_vcpu_state.py, which defines most names in capitals.
 *
 * It polls COMMAND_PORT. COUNTERS counts its commands or iterations, and then
 * its errors. MSRS lists each readable MSR: its index, its first value, and the
 * low half of its value at the last command.
 */

#define AT(label) (0xf0000 + label - rom)
#define IDT 0x2000
#define STACK 0x8000
#define FIRST_PAGE 0x100000
#define VECTOR 0x40
#define BAD_SELECTOR 0xf8
#define IOAPIC_INDEX 0xfec00000
#define AMD_SIGNATURE 0x68747541
#define DR6_SINGLE_STEP 0xffff4ff0

.macro gate vector, label
    movl $(8 << 16) + \label - rom, IDT + 8 * \vector
    movl $0xf8e00, IDT + 8 * \vector + 4
.endm

.macro set_msr index, value
    movl $\index, %ecx
    movl $\value, %eax
    xorl %edx, %edx
    wrmsr
.endm

.macro list first, end
    movl $\first, %ecx
    movl $\end, %ebx
    call list_msrs
.endm

.macro on command, label
    cmpb $\command, %al
    je \label
.endm

    .code16
rom:
    lgdtl %cs:gdt_pointer - rom
    movl $0x11, %eax
    movl %eax, %cr0
    ljmpl $8, $AT(flat)
    .code32
flat:
    movw $16, %ax
    movw %ax, %ds
    movw %ax, %ss
    movl $STACK, %esp
    lidt AT(idt_pointer)
    gate 13, bad_msr
    set_msr 0x1b, 0xfee00d00            /* Enable the x2APIC, */
    set_msr 0x80f, 0x1ff
    set_msr 0x835, 0x10000              /* mask the PIC, */
    set_msr 0x3a, 0x100001              /* and allow local machine checks. */

done:
    xorl %eax, %eax
    outb %al, $COMMAND_PORT
    incl COUNTERS
1:  inb $COMMAND_PORT, %al
    movl $MSRS, %edi
    on CMD_LIST, list_all
    on CMD_CHANGE, change
    on CMD_RESTORE, restore
    on CMD_READ, read
    on CMD_KICK, kick
    on CMD_HALT, halt
    movl $FIRST_PAGE + 2048, %edi
    on CMD_TIMER, timer
    on CMD_SHADOW, shadow
    on CMD_FAULT, fault
    on CMD_STEP, step
    jmp 1b

bad_msr:                                /* Skip the access, and set CF. */
    addl $4, %esp
    addl $2, (%esp)
    orl $1, 8(%esp)
    iret

list_msrs:
    clc
    rdmsr
    jc 1f
    movl %ecx, (%edi)
    movl %eax, 4(%edi)
    movl %edx, 8(%edi)
    addl $16, %edi
1:  incl %ecx
    cmpl %ebx, %ecx
    jb list_msrs
    ret

list_all:                               /* all but the TSC, the APIC and EFER */
    list 0x11, 0x1b
    list 0x1c, 0x800
    list 0x900, 0x1600
    list 0x4b564d00, 0x4b564d20
    list 0xc0000081, 0xc0000400
    list 0xc0010000, 0xc0010300
    list 0xc0011000, 0xc0011100
    jmp read

change:                                 /* Flip the first bit that sticks. */
    movl (%edi), %ecx
    jecxz read
    movl $1, %ebx
1:  movl 4(%edi), %eax
    movl 8(%edi), %edx
    xorl %ebx, %eax
    wrmsr
    rdmsr
    cmpl 4(%edi), %eax
    jne 2f
    shll %ebx
    jnz 1b
2:  addl $16, %edi
    jmp change

restore:
    movl (%edi), %ecx
    jecxz read
    movl 4(%edi), %eax
    movl 8(%edi), %edx
    wrmsr
    addl $16, %edi
    jmp restore

read:
    movl $MSRS, %edi
1:  movl (%edi), %ecx
    testl %ecx, %ecx
    jz done
    rdmsr
    movl %eax, 12(%edi)
    addl $16, %edi
    jmp 1b

kick:                                   /* KVM_HC_KICK_CPU for this vCPU */
    xorl %eax, %eax
    cpuid
    cmpl $AMD_SIGNATURE, %ebx
    movl $5, %eax
    movl $0, %ebx
    movl $0, %ecx
    je 1f
    vmcall
    jmp done
1:  vmmcall
    jmp done

halt:                                   /* Only a kick ends this. */
    hlt
    jmp done

timer:                                  /* One shot takes nine minutes. */
    set_msr 0x83e, 0xa
    set_msr 0x832, VECTOR
    set_msr 0x838, 0xffffffff
    movl $0x839, %ecx
1:  movl %eax, %ebx
    rdmsr
    leal -1(%eax), %edx                 /* The count neither rises nor ends. */
    cmpl %ebx, %edx
    jae error
    incl COUNTERS
    jmp 1b

/*
 * The other loops spend much of their time in KVM, at the address in ESI. Two
 * of them write to a page there, which the last checkpoint has write-protected.
 */
next_page:
    incl COUNTERS
    addl $4096, %edi
    cmpl $MIB << 20, %edi
    jb 1f
    movl $FIRST_PAGE + 2048, %edi
1:  jmp *%ebp

shadow:                                 /* An interrupt is pending at STI. */
    gate VECTOR, interrupted
    movl $AT(1f), %ebp
    movl $AT(2f), %esi
1:  set_msr 0x83f, VECTOR
    sti
2:  movl %eax, (%edi)                   /* It may come only after this. */
3:  jmp 3b
interrupted:
    cmpl %esi, (%esp)
    je error
    movl $STACK, %esp
    set_msr 0x80b, 0
    jmp next_page

fault:
    gate 13, faulted
    movl $AT(1f), %ebp
    movl $AT(2f), %esi
    movl $BAD_SELECTOR, %eax
    movl %eax, IOAPIC_INDEX
1:  movl %edi, %esp
2:  movw IOAPIC_INDEX, %fs              /* KVM emulates it, and raises #GP. */
faulted:
    cmpl %eax, (%esp)
    jne error
    jmp next_page

step:                                   /* KVM itself raises this trap. */
    gate 1, stepped
    movl $AT(1f), %esi
    pushl $0x102
    popfl
    inb $COMMAND_PORT, %al
1:  jmp error
stepped:
    movl $STACK, %esp
    movl %dr6, %eax
    cmpl $DR6_SINGLE_STEP, %eax
    jne error
    incl COUNTERS
    jmp step

error:
    incl COUNTERS + 4
1:  hlt
    jmp 1b

    .balign 8
gdt:
    .quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff
gdt_pointer:
    .word 23
    .long AT(gdt)
idt_pointer:
    .word 0x7ff
    .long IDT

    .code16
    .org 0xfff0
    ljmp $0xf000, $0
    .org 0x10000
