/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of two_vcpus.py, which defines the names in capitals.
 *
 * The boot processor polls COMMAND_PORT, and counts the commands it has done.
 * A command is CMD_WRITE, CMD_COPY, CMD_COALESCED, or bits 8 to 15 of an IPI
 * for the second processor. That one counts its starts. Both count their SMIs.
 */

#define MSR_APIC_BASE 0x1b
#define X2APIC_ENABLE 0xc00
#define MSR_X2APIC_ICR 0x830
#define ROM_SEGMENT 0xf000
#define SMI_ENTRY 0x38000
#define FIRST_PAGE 0x100000
#define NO_DEVICE 0xd0000000
#define COPY_BUFFER 0x2000
#define WRITE_PAUSE_TICKS 500000

    .code16
rom:                                    /* A SIPI leads here. */
    incl STARTS
1:  hlt
    jmp 1b

smi:
    incl SMIS
1:  inb $STAY_IN_SMM_PORT, %al
    testb %al, %al
    jnz 1b
    rsm

boot:
    /* FS keeps its limit of 4 GiB after the return to real mode. */
    lgdtl %cs:gdt_pointer - rom
    movl $0x11, %eax
    movl %eax, %cr0
    movw $8, %bx
    movw %bx, %fs
    decl %eax
    movl %eax, %cr0

    movl $SMI_ENTRY, %edi
    movb $0xea, %fs:(%edi)              /* ljmp */
    movl $(ROM_SEGMENT << 16) + smi - rom, %fs:1(%edi)

    movl $MSR_APIC_BASE, %ecx
    rdmsr
    orw $X2APIC_ENABLE, %ax
    wrmsr

done:
    xorl %eax, %eax
    outb %al, $COMMAND_PORT
    incl COMMANDS
1:  inb $COMMAND_PORT, %al
    testb %al, %al
    jz 1b
    cmpb $CMD_WRITE, %al
    je write
    cmpb $CMD_COPY, %al
    je copy
    cmpb $CMD_COALESCED, %al
    je coalesced
    movb %al, %ah
    movb $ROM_SEGMENT >> 8, %al         /* Only a SIPI uses the vector. */
    movl $1, %edx
    movl $MSR_X2APIC_ICR, %ecx
    wrmsr
    jmp done

    /* KVM queues both writes, which store the number of the command. */
coalesced:
    outb %al, $RTC_INDEX_PORT
    movl $E1000_RDT, %edi
    movl %eax, %fs:(%edi)
    jmp done

    /* KVM emulates this copy, and logs each byte before the next entry. */
copy:
    movl $NO_DEVICE, %esi
    movl $COPY_BUFFER, %edi
    movl $COPY_BYTES, %ecx
    addr32 rep movsb %fs:(%esi), %es:(%edi)
    jmp done

    /* It writes slowly, so that no second write hides a lost one. */
write:
    movl $FIRST_PAGE, %edi
1:  incl %fs:(%edi)
    incl WRITES
    rdtsc
    movl %eax, %ebx
2:  rdtsc
    subl %ebx, %eax
    cmpl $WRITE_PAUSE_TICKS, %eax
    jb 2b
    addl $67 * 4096, %edi               /* The stride visits all chunks. */
    cmpl $WRITER_MIB << 20, %edi
    jb 1b
    subl $(WRITER_MIB << 20) - FIRST_PAGE, %edi
    jmp 1b

gdt:
    .quad 0, 0x00cf93000000ffff
gdt_pointer:
    .word 15
    .long (ROM_SEGMENT << 4) + gdt - rom

    .org 0xfff0
    ljmp $ROM_SEGMENT, $boot - rom
    .org 0x10000
