/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_uefi_variables.py. At each boot it programs the first
 * erased byte of the flash at VARIABLES, and halts.
 */

#define AT(label) (0xf0000 + label - rom)
#define FLASH_PROGRAM 0x40
#define FLASH_READ 0xff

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
    movl $VARIABLES - 1, %edi
1:  incl %edi
    cmpb $0xff, (%edi)
    jne 1b
    movb $FLASH_PROGRAM, (%edi)
    movb $0, (%edi)
    movb $FLASH_READ, (%edi)
2:  hlt
    jmp 2b

    .balign 8
gdt:
    .quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff
gdt_pointer:
    .word 23
    .long AT(gdt)

    .code16
    .org 0xfff0
    ljmp $0xf000, $0
    .org 0x10000
