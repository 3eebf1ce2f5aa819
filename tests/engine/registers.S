/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The firmware of test_registers.py, which defines the other names in capitals.
 *
 * In each round, both vCPUs fill their registers with new random values, and
 * write to memory. Each sleeps until it has got a timer interrupt and the other
 * one's IPI, and then checks its registers. A lost interrupt stops the rounds.
 * An exception is a triple fault.
 *
 * %rbp points to the vCPU's own area, and %r15 is its random number.
 */

#define AT(label) (0xf0000 + label - rom)
#define IDT 0x2000
#define PAGE_TABLES 0x10000
#define DATA (4 << 20)
#define PAGES_SHIFT 10                  /* Each vCPU has 4 MiB of data. */
#define BURST_PAGES 600                 /* The log of PML has 512 entries. */

/* These are offsets in a vCPU's area, as are XSAVE_AREA and VALUES. */
#define ROUNDS 0
#define ERROR 4
#define FEATURES 8                      /* XCR0, and the HAS_ bits */
#define APIC_ID 12
#define TIMER_FIRED 16
#define IPIS 20
#define WRITES 24
#define LAST_TSC 32
#define XSAVE_FOUND 0x3000
#define VMXON_REGION 0x4000
#define VMCS 0x5000

#define TIMER_VECTOR 0x40
#define IPI_VECTOR 0x42                 /* Odd rounds use the next one. */
#define MSR_APIC_BASE 0x1b
#define MSR_FEATURE_CONTROL 0x3a
#define MSR_VMX_BASIC 0x480
#define MSR_TSC_DEADLINE 0x6e0
#define MSR_APIC_ID 0x802
#define MSR_APIC_EOI 0x80b
#define MSR_APIC_SPURIOUS 0x80f
#define MSR_APIC_ICR 0x830
#define MSR_APIC_TIMER 0x832
#define MSR_APIC_LINT0 0x835
#define MSR_APIC_COUNT 0x838
#define MSR_APIC_DIVIDER 0x83e
#define MSR_EFER 0xc0000080
#define VMCS_GUEST_RIP 0x681e
#define CANONICAL 0x7fffffffffff

.macro set_msr index, low, high=$0
    movl $\index, %ecx
    movl \low, %eax
    movl \high, %edx
    wrmsr
.endm
.macro or_msr index, bits
    movl $\index, %ecx
    rdmsr
    orl $\bits, %eax
    wrmsr
.endm
.macro gate vector, handler
    movl $(24 << 16) + \handler - rom, IDT + 16 * (\vector)
    movl $0xf8e00, IDT + 16 * (\vector) + 4
.endm
.macro detect leaf, bit, feature
    movl $\leaf, %eax
    cpuid
    btl $\bit, %ecx
    jnc 1f
    orl $\feature, FEATURES(%rbp)
1:
.endm
.macro unless feature, label
    testl $\feature, FEATURES(%rbp)
    jz \label
.endm
.macro require condition, error
    j\condition 9f
    movl $\error, ERROR(%rbp)
9:
.endm

/* These move %rax to and from each kind of register. */
.macro write_plain name
    movq %rax, %\name
.endm
.macro read_plain name
    movq %\name, %rax
.endm
.macro write_msr index
    movl $\index, %ecx
    shldq $32, %rax, %rdx
    wrmsr
.endm
.macro read_msr index
    movl $\index, %ecx
    rdmsr
    shlq $32, %rdx
    orq %rdx, %rax
.endm
.macro write_vmcs field
    movl $\field, %ecx
    vmwrite %rax, %rcx
.endm
.macro read_vmcs field
    movl $\field, %ecx
    vmread %rcx, %rax
.endm

/* %rdi walks through VALUES. Only the bits of `mask` vary. */
.macro fill kind, name, mask, error
    call random
    movabsq $\mask, %rdx
    andq %rdx, %rax
    stosq
    write_\kind \name
.endm
.macro check kind, name, mask, error
    read_\kind \name
    movabsq $\mask, %rdx
    andq %rdx, %rax
    scasq
    require e, \error
.endm
.macro each_register action
    leaq VALUES(%rbp), %rdi
    .irp name, dr0, dr1, dr2, dr3
    \action plain, \name, CANONICAL, BAD_DEBUG_REGISTER
    .endr
    /* STAR, LSTAR, CSTAR, the three segment bases, and MC0_ADDR */
    .irp index, 0xc0000081, 0xc0000082, 0xc0000083, 0xc0000100, 0xc0000101, \
        0xc0000102, 0x402
    \action msr, \index, CANONICAL, \index
    .endr
    /* SYSENTER_ESP, SYSENTER_EIP, an MTRR's base, FMASK, and TSC_AUX */
    .irp index, 0x175, 0x176, 0x200, 0xc0000084, 0xc0000103
    \action msr, \index, 0xfffff000, \index
    .endr
    \action msr, 0x277, 0x0505050505050505, 0x277 /* PAT */
    \action plain, dr6, 0xf, BAD_DEBUG_REGISTER
    \action plain, dr7, 0x55550000, BAD_DEBUG_REGISTER
    \action plain, cr8, 3, BAD_REGISTER
    .irp name, cr2, r8, r9, r10, r11, r12, r13, r14
    \action plain, \name, -1, BAD_REGISTER
    .endr
    unless HAS_VMX, 1f
    \action vmcs, VMCS_GUEST_RIP, -1, BAD_VMCS
1:  unless HAS_SVM, 1f
    \action msr, 0xc0010117, 0xfffff000, 0xc0010117 /* VM_HSAVE_PA */
    stgi                                /* It faults without EFER.SVME. */
1:
.endm

.macro fill_range from, to
    leaq XSAVE_AREA + \from(%rbp), %rdi
    movl $(\to - \from) >> 3, %ecx
1:  call random
    movq %rax, XSAVE_FOUND - XSAVE_AREA(%rdi)
    stosq
    loop 1b
.endm
.macro check_range from, to
    leaq XSAVE_AREA + \from(%rbp), %rdi
    leaq XSAVE_FOUND + \from(%rbp), %rsi
    movl $(\to - \from) >> 3, %ecx
    repe cmpsq
    require e, BAD_VECTOR_REGISTER
.endm
.macro each_range action
    \action 32, 416                     /* x87 and SSE */
    \action 576, 2688                   /* AVX and AVX-512 */
.endm
.macro xsave_mask
    movzbl FEATURES(%rbp), %eax
    xorl %edx, %edx
.endm

    .code16
rom:                                    /* The reset and the SIPI lead here. */
    lgdtl %cs:gdt_pointer - rom
    movl $0x33, %eax
    movl %eax, %cr0
    ljmpl $8, $AT(protected_mode)

    .code32
protected_mode:
    movw $16, %ax
    movw %ax, %ds
    movw %ax, %ss
    movl $PAGE_TABLES + 0x1003, PAGE_TABLES
    movl $PAGE_TABLES + 0x2003, PAGE_TABLES + 0x1000
    .irp page, 0, 1, 2, 3, 4, 5
    movl $(\page << 21) + 0x83, PAGE_TABLES + 0x2000 + 8 * \page
    .endr
    movl $PAGE_TABLES, %eax
    movl %eax, %cr3
    movl $0x40620, %eax                 /* OSXSAVE, OSXMMEXCPT, OSFXSR, PAE */
    movl %eax, %cr4
    or_msr MSR_EFER, 0x100
    movl $0x80000033, %eax
    movl %eax, %cr0
    ljmp $24, $AT(long_mode)

    .code64
long_mode:
    gate TIMER_VECTOR, timer
    gate IPI_VECTOR, ipi
    gate IPI_VECTOR+1, ipi
    lidt idt_pointer(%rip)
    or_msr MSR_APIC_BASE, 0xc00         /* x2APIC */
    set_msr MSR_APIC_SPURIOUS, $0x1ff
    set_msr MSR_APIC_LINT0, $0x10000    /* masked */
    set_msr MSR_APIC_DIVIDER, $0xb      /* one count per nanosecond */
    read_msr MSR_APIC_ID
    imull $AREA_SIZE, %eax, %ebp
    addl $AREA, %ebp
    leaq AREA_SIZE(%rbp), %rsp
    movq %rbp, %r15
    movl %eax, APIC_ID(%rbp)
    testl %eax, %eax
    jnz 2f
    set_msr MSR_APIC_ICR, $0x4500, $1   /* INIT */
    set_msr MSR_APIC_ICR, $0x46f0, $1   /* SIPI */
1:  pause
    cmpl $0, AREA + AREA_SIZE + APIC_ID
    je 1b

2:  movl $0xd, %eax
    xorl %ecx, %ecx
    cpuid
    andl $0xe7, %eax                    /* x87, SSE, AVX and AVX-512 */
    movl %eax, FEATURES(%rbp)
    xorl %ecx, %ecx
    xorl %edx, %edx
    xsetbv
    detect 1, 24, HAS_TSC_DEADLINE
    detect 1, 5, HAS_VMX
    detect 0x80000001, 2, HAS_SVM

    unless HAS_SVM, 1f
    or_msr MSR_EFER, 0x1000
1:  unless HAS_VMX, round
    set_msr MSR_FEATURE_CONTROL, $5
    movq %cr4, %rax
    btsl $13, %eax
    movq %rax, %cr4
    read_msr MSR_VMX_BASIC
    movl %eax, VMXON_REGION(%rbp)
    movl %eax, VMCS(%rbp)
    leaq VMXON_REGION(%rbp), %rax
    pushq %rax
    vmxon (%rsp)
    addq $VMCS - VMXON_REGION, (%rsp)
    vmclear (%rsp)
    vmptrld (%rsp)
    require a, BAD_VMCS

round:
    each_register fill
    each_range fill_range
    xsave_mask
    movl $0x37f, XSAVE_AREA(%rbp)       /* FCW */
    movl $0x1f80, XSAVE_AREA + 24(%rbp) /* MXCSR */
    movl %eax, XSAVE_AREA + 512(%rbp)   /* XSTATE_BV */
    xrstor XSAVE_AREA(%rbp)
    xsave XSAVE_AREA(%rbp)              /* This clears the reserved bits. */
    call write_pages
    call start_timer
    call sleep
    each_register check
    xsave_mask
    xsave XSAVE_FOUND(%rbp)
    each_range check_range
    incl ROUNDS(%rbp)
    jmp round

random:
    movabsq $6364136223846793005, %rax
    imulq %r15, %rax
    leaq 1(%rax), %r15
    bswapq %rax
    ret

    /* Each page counts its writes. Each eighth round has a burst. */
write_pages:
    movl $8, %ecx
    testl $7, ROUNDS(%rbp)
    jnz 1f
    movl $BURST_PAGES, %ecx
1:  movl WRITES(%rbp), %eax
    movl %eax, %edi
    shrl $PAGES_SHIFT, %eax
    andl $(1 << PAGES_SHIFT) - 1, %edi
    addl %edi, %edi
    addl APIC_ID(%rbp), %edi
    shll $12, %edi
    movl $1, %edx
    xaddl %edx, DATA(%rdi)
    cmpl %eax, %edx
    require e, BAD_PAGE
    incl WRITES(%rbp)
    loop 1b
    ret

    /* The timer alternates between the deadline mode and the one-shot mode. */
start_timer:
    movl $0, TIMER_FIRED(%rbp)
    rdtsc
    shlq $32, %rdx
    leaq (%rax, %rdx), %rbx
    cmpq LAST_TSC(%rbp), %rbx
    require a, BAD_TSC
    movq %rbx, LAST_TSC(%rbp)
    unless HAS_TSC_DEADLINE, 1f
    testl $1, ROUNDS(%rbp)
    jz 1f
    set_msr MSR_APIC_TIMER, $0x40000+TIMER_VECTOR
    leaq ROUND_TICKS(%rbx), %rax
    write_msr MSR_TSC_DEADLINE
    ret
1:  set_msr MSR_APIC_TIMER, $TIMER_VECTOR
    set_msr MSR_APIC_COUNT, $ROUND_NS
    ret

    /* A vCPU can be one round ahead. With one vector, its IPIs would merge. */
sleep:
    movl ROUNDS(%rbp), %ebx
    andl $1, %ebx
    addl $0xc0000 + IPI_VECTOR, %ebx    /* to all but itself */
    set_msr MSR_APIC_ICR, %ebx
1:  sti
    hlt
    cli
    cmpl $0, TIMER_FIRED(%rbp)
    je 1b
    movl IPIS(%rbp), %eax
    subl ROUNDS(%rbp), %eax
    jz 1b
    cmpl $2, %eax
    require be, BAD_IPI_COUNT
    ret

timer:
    movl $1, TIMER_FIRED(%rbp)
    jmp 1f
ipi:
    incl IPIS(%rbp)
1:  set_msr MSR_APIC_EOI, $0
    iretq

    .balign 8
gdt:
    .quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff, 0x00af9b000000ffff
gdt_pointer:
    .word 31
    .long AT(gdt)
idt_pointer:
    .word 0xfff
    .quad IDT

    .code16
    .org 0xfff0
    ljmp $0xf000, $0
    .org 0x10000
