/*
 * Kemari: the state of a KVM vCPU that only Kemari's streams carry
 *
 * An ordinary migration drops this state.  Adding it there would need a new
 * machine type, which a running guest cannot get.  The two sides of a pair
 * negotiate a stream version instead.
 *
 * This also covers the pages that KVM writes unknown to QEMU's logs.
 *
 * This file is a part of kvm.c.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "migration/kemari.h"
#include "migration/kemari/base/compat.h"
#include "migration/ram-undo.h"
#include "migration/vmstate.h"

#define MSR_MISC_FEATURES_ENABLES         0x140
#define MSR_IA32_DEBUGCTL                 0x1d9
#define MSR_IA32_POWER_CTL                0x1fc
#define MSR_IA32_PEBS_ENABLE              0x3f1
#define MSR_PEBS_DATA_CFG                 0x3f2
#define MSR_IA32_DS_AREA                  0x600
#define MSR_AMD64_PERF_CNTR_GLOBAL_STATUS 0xc0000300
#define MSR_K7_EVNTSEL0                   0xc0010000
#define MSR_VM_CR                         0xc0010114
#define MSR_AMD64_OSVW_ID_LENGTH          0xc0010140
#define MSR_F15H_PERF_CTL0                0xc0010200
#define MSR_AMD64_DE_CFG                  0xc0011029

#define EXTRA_MSRS_MAX 32

/* These offsets in the VP assist page are from Hyper-V's specification. */
#define ASSIST_ENLIGHTEN_VMENTRY   40
#define ASSIST_CURRENT_NESTED_VMCS 48
#define ASSIST_PAGE_ENABLE         1

/* This offset is a part of the ABI of KVM_GET_NESTED_STATE. */
#define VMCS12_LINK_POINTER 176

/* No guest has RAM at this address. */
#define NO_PAGE (1ULL << 63)

/* KVM_HC_KICK_CPU uses the reserved delivery mode "remote read". */
#define MSI_DATA_KICK (3 << MSI_DATA_DELIVERY_MODE_SHIFT)

typedef struct KVMExtraMSRs {
    struct kvm_msrs info;
    struct kvm_msr_entry entries[EXTRA_MSRS_MAX];
} KVMExtraMSRs;

/* A reset clears all of this. */
typedef struct KVMExtraState {
    /* 0 fires a one-shot timer at once, and restarts a periodic one. */
    uint32_t apic_timer_count;
    /* Without it, an interrupt could come between STI and HLT. */
    uint8_t interrupt_shadow;
    /* The state is loaded, and the vCPU has yet to run; see kvm_extra_kick(). */
    bool needs_kick;
    /* These MSRs differ from their initial values. */
    uint32_t n_msrs;
    uint32_t msr_index[EXTRA_MSRS_MAX];
    uint64_t msr_data[EXTRA_MSRS_MAX];
} KVMExtraState;

typedef struct KVMExtra {
    X86CPU *cpu;
    KVMExtraMSRs initial;       /* the MSRs that this vCPU has */
    KVMExtraState state;
    uint64_t last_evmcs;        /* see kvm_extra_log_evmcs() */
} KVMExtra;

static KVMExtra *kvm_extras;

static KVMExtra *kvm_extra(X86CPU *cpu)
{
    return &kvm_extras[CPU(cpu)->cpu_index];
}

uint32_t *kvm_apic_timer_count(X86CPU *cpu)
{
    return &kvm_extra(cpu)->state.apic_timer_count;
}

static bool kvm_extra_needed(void *opaque)
{
    return kemari_postcopy_enabled() || migration_in_checkpoint();
}

static bool kvm_extra_msrs_fit(void *opaque, int version_id)
{
    KVMExtra *extra = opaque;

    return extra->state.n_msrs <= EXTRA_MSRS_MAX;
}

static int kvm_extra_post_load(void *opaque, int version_id)
{
    KVMExtra *extra = opaque;

    extra->state.needs_kick = true;
    return 0;
}

/*
 * KVM keeps the kick of a paravirtual spinlock until the vCPU's next HLT, but
 * reports it only for a halted vCPU.  A waiter that loses its kick halts for
 * ever, whereas a spurious kick only makes it look at its lock again.
 */
static void kvm_extra_kick(void *opaque, bool running, RunState state)
{
    KVMExtra *extra = opaque;
    X86CPU *cpu = extra->cpu;

    if (!running || !extra->state.needs_kick) {
        return;
    }
    extra->state.needs_kick = false;
    if (cpu->env.features[FEAT_KVM] & CPUID_KVM_PV_UNHALT &&
        cpu->env.mp_state == KVM_MP_STATE_RUNNABLE && kvm_irqchip_in_kernel()) {
        kvm_irqchip_send_msi(kvm_state, (MSIMessage) {
            .address = APIC_DEFAULT_ADDRESS |
                       (cpu->apic_id & 0xff) << MSI_ADDR_DEST_ID_SHIFT |
                       (uint64_t)(cpu->apic_id & ~0xff) << 32,
            .data = cpu_to_le32(MSI_DATA_KICK),
        });
    }
}

/* The section "cpu" has the rest of an exception that is being delivered. */
static const VMStateDescription vmstate_kvm_error_code = {
    .name = "kvm-extra-cpu",
    .fields = (const VMStateField[]) {
        VMSTATE_INT32(env.error_code, X86CPU),
        VMSTATE_END_OF_LIST()
    },
};

static const VMStateDescription vmstate_kvm_extra = {
    .name = "kvm-extra",
    .version_id = 1,
    .minimum_version_id = 1,
    .needed = kvm_extra_needed,
    .post_load = kvm_extra_post_load,
#ifndef KEMARI_QEMU_10_0
    .priority = MIG_PRI_APIC,
#endif
    .fields = (const VMStateField[]) {
        VMSTATE_STRUCT_POINTER(cpu, KVMExtra, vmstate_kvm_error_code, X86CPU),
        VMSTATE_UINT32(state.apic_timer_count, KVMExtra),
        VMSTATE_UINT8(state.interrupt_shadow, KVMExtra),
        VMSTATE_UINT32(state.n_msrs, KVMExtra),
        VMSTATE_VALIDATE("number of MSRs", kvm_extra_msrs_fit),
        VMSTATE_UINT32_ARRAY(state.msr_index, KVMExtra, EXTRA_MSRS_MAX),
        VMSTATE_UINT64_ARRAY(state.msr_data, KVMExtra, EXTRA_MSRS_MAX),
        VMSTATE_END_OF_LIST()
    },
};

/* Adds those of @count consecutive MSRs that KVM can read. */
static void kvm_extra_add_msrs(X86CPU *cpu, uint32_t first, uint32_t count)
{
    KVMExtraMSRs *initial = &kvm_extra(cpu)->initial;

    for (uint32_t i = 0; i < count; i++) {
        KVMExtraMSRs one = { .info.nmsrs = 1, .entries[0].index = first + i };

        if (kvm_vcpu_ioctl(CPU(cpu), KVM_GET_MSRS, &one) == 1) {
            assert(initial->info.nmsrs < EXTRA_MSRS_MAX);
            initial->entries[initial->info.nmsrs++] = one.entries[0];
        }
    }
}

/*
 * Lists the MSRs that a guest can change, and that kvm_get_msrs() omits.  With
 * ignore_msrs, KVM reads and logs any MSR, so the features are checked first.
 */
static void kvm_extra_list_msrs(X86CPU *cpu)
{
    CPUX86State *env = &cpu->env;

    kvm_extra_add_msrs(cpu, MSR_MISC_FEATURES_ENABLES, 1);
    kvm_extra_add_msrs(cpu, MSR_IA32_DEBUGCTL, 1);
    kvm_extra_add_msrs(cpu, MSR_IA32_POWER_CTL, 1);
    if (IS_INTEL_CPU(env)) {
        if (env->features[FEAT_1_EDX] & CPUID_DTS) {
            kvm_extra_add_msrs(cpu, MSR_IA32_DS_AREA, 1);
            kvm_extra_add_msrs(cpu, MSR_PEBS_DATA_CFG, 1);
            kvm_extra_add_msrs(cpu, MSR_IA32_PEBS_ENABLE, 1);
        }
        return;
    }
    kvm_extra_add_msrs(cpu, MSR_AMD64_DE_CFG, 1);
    if (cpu_has_svm(env)) {
        kvm_extra_add_msrs(cpu, MSR_VM_CR, 1);
    }
    if (env->features[FEAT_8000_0001_ECX] & CPUID_EXT3_OSVW) {
        kvm_extra_add_msrs(cpu, MSR_AMD64_OSVW_ID_LENGTH, 2); /* and STATUS */
    }
    /* Each counter has an event selector.  They exist even with pmu=off. */
    if (env->features[FEAT_8000_0001_ECX] & CPUID_EXT3_PERFCORE) {
        kvm_extra_add_msrs(cpu, MSR_F15H_PERF_CTL0, 2 * 6);
    } else {
        kvm_extra_add_msrs(cpu, MSR_K7_EVNTSEL0, 2 * 4);
    }
    if (env->features[FEAT_8000_0022_EAX] & CPUID_8000_0022_EAX_PERFMON_V2) {
        /* GLOBAL_CTL follows, and starts the counters. */
        kvm_extra_add_msrs(cpu, MSR_AMD64_PERF_CNTR_GLOBAL_STATUS, 2);
    }
}

/* The APIC registers its section later, so it finds its timer count loaded. */
static void kvm_extra_init(X86CPU *cpu)
{
    if (!kvm_extras) {
        kvm_extras = g_new0(KVMExtra, current_machine->smp.max_cpus);
    }
    *kvm_extra(cpu) = (KVMExtra) { .cpu = cpu, .last_evmcs = NO_PAGE };
    kvm_extra_list_msrs(cpu);
    qemu_add_vm_change_state_handler(kvm_extra_kick, kvm_extra(cpu));
    vmstate_register(NULL, CPU(cpu)->cpu_index, &vmstate_kvm_extra,
                     kvm_extra(cpu));
}

/*
 * Returns the RAM that has the page at @address, or NULL.  The guest chooses
 * that address, and an access to a device would take the BQL from a freeze.
 * Called in an RCU critical section.
 */
static MemoryRegion *kvm_extra_find_page(uint64_t address, hwaddr *offset)
{
    hwaddr size = TARGET_PAGE_SIZE;
    MemoryRegion *mr = address_space_translate(
        &address_space_memory, address & TARGET_PAGE_MASK, offset, &size, false,
        MEMTXATTRS_UNSPECIFIED);

    return memory_region_is_ram(mr) && size == TARGET_PAGE_SIZE ? mr : NULL;
}

/* Returns the enlightened VMCS that the VP assist page names, or NO_PAGE. */
static uint64_t kvm_extra_evmcs(const CPUX86State *env)
{
    const uint8_t *assist;
    MemoryRegion *mr;
    hwaddr offset;

    if (!(env->msr_hv_vapic & ASSIST_PAGE_ENABLE)) {
        return NO_PAGE;
    }
    RCU_READ_LOCK_GUARD();
    mr = kvm_extra_find_page(env->msr_hv_vapic, &offset);
    if (!mr) {
        return NO_PAGE;
    }
    assist = qemu_ram_get_host_addr(mr->ram_block) + offset;
    return assist[ASSIST_ENLIGHTEN_VMENTRY] ?
           ldq_le_p(assist + ASSIST_CURRENT_NESTED_VMCS) : NO_PAGE;
}

/*
 * KVM writes the enlightened VMCS at each nested VM exit, but logs it only when
 * it unmaps it.  It does so at the first VM entry with another one, so the page
 * that the guest has named before may still be mapped.
 */
static void kvm_extra_log_evmcs(KVMExtra *extra)
{
    uint64_t pages[] = { extra->last_evmcs, kvm_extra_evmcs(&extra->cpu->env) };

    RCU_READ_LOCK_GUARD();
    for (int i = 0; i < ARRAY_SIZE(pages); i++) {
        hwaddr offset;
        MemoryRegion *mr =
            pages[i] == NO_PAGE ? NULL : kvm_extra_find_page(pages[i], &offset);

        if (mr) {
            memory_region_set_dirty(mr, offset, TARGET_PAGE_SIZE);
        }
    }
    extra->last_evmcs = pages[1];
}

/* Returns the shadow VMCS that a nested guest uses, or NO_PAGE. */
static uint64_t kvm_extra_shadow_vmcs(const struct kvm_nested_state *nested)
{
    return nested && nested->format == KVM_STATE_NESTED_FORMAT_VMX &&
           nested->size >= sizeof(*nested) + sizeof(nested->data.vmx[0]) ?
           ldq_le_p(nested->data.vmx[0].vmcs12 + VMCS12_LINK_POINTER) : NO_PAGE;
}

/*
 * Gives the undo log each page that KVM is about to learn of.  Which of them it
 * writes without running the vCPU depends on the kernel.  It writes the last
 * two when the reset after a trial ends a nested guest.
 */
static void kvm_extra_save_pages(const CPUX86State *env)
{
    const uint64_t pages[] = {
        env->wall_clock_msr,
        env->wall_clock_msr + TARGET_PAGE_SIZE, /* It needs no alignment. */
        env->system_time_msr,
        env->steal_time_msr,
        env->async_pf_en_msr,
        env->pv_eoi_en_msr,
        env->msr_hv_hypercall,
        env->msr_hv_tsc,
        env->msr_hv_vapic,
        env->msr_hv_synic_evt_page,
        env->msr_hv_synic_msg_page,
        kvm_extra_evmcs(env),
        kvm_extra_shadow_vmcs(env->nested_state),
    };

    for (int i = 0; i < ARRAY_SIZE(pages); i++) {
        ram_undo_save_physical(pages[i], 1);
    }
}

static int kvm_extra_read_msrs(X86CPU *cpu, KVMExtraMSRs *msrs)
{
    int ret;

    *msrs = kvm_extra(cpu)->initial;
    ret = kvm_vcpu_ioctl(CPU(cpu), KVM_GET_MSRS, msrs);
    if (ret < 0) {
        return ret;
    }
    return ret == msrs->info.nmsrs ? 0 : -EINVAL;
}

static int kvm_extra_get_msrs(X86CPU *cpu)
{
    KVMExtra *extra = kvm_extra(cpu);
    KVMExtraState *state = &extra->state;
    KVMExtraMSRs now;
    int ret = kvm_extra_read_msrs(cpu, &now);

    if (global_dirty_tracking) {
        kvm_extra_log_evmcs(extra);
    }
    state->n_msrs = 0;
    for (int i = 0; !ret && i < now.info.nmsrs; i++) {
        if (now.entries[i].data != extra->initial.entries[i].data) {
            state->msr_index[state->n_msrs] = now.entries[i].index;
            state->msr_data[state->n_msrs++] = now.entries[i].data;
        }
    }
    return ret;
}

/*
 * This host may lack a PMU or a debugging feature that the guest has begun to
 * use since the last trial load.  That must not fail a takeover.
 */
static void kvm_extra_write_msr(X86CPU *cpu, uint32_t index, uint64_t data)
{
    KVMExtraMSRs one = {
        .info.nmsrs = 1,
        .entries[0] = { .index = index, .data = data },
    };

    if (kvm_vcpu_ioctl(CPU(cpu), KVM_SET_MSRS, &one) != 1) {
        warn_report("MSR 0x%" PRIx32 " can't be 0x%" PRIx64 " on this host",
                    index, data);
    }
}

/*
 * The SynIC of each vCPU lays two pages over guest RAM, and each change of the
 * memory map rebuilds a memory slot.  So a checkpoint's pages are mapped in one
 * transaction, when all vCPUs are loaded.  A trial load runs no guest, and
 * leaves them unmapped.
 */
static void kvm_extra_map_synics(void)
{
    CPUState *cs;

    if (!migration_in_checkpoint() || ram_undo_active) {
        return;
    }
    memory_region_transaction_begin();
    CPU_FOREACH(cs) {
        hyperv_x86_synic_update(X86_CPU(cs));
    }
    memory_region_transaction_commit();
}

/* Writes only what differs, because KVM logs writes to some of these MSRs. */
static int kvm_extra_put_msrs(X86CPU *cpu)
{
    KVMExtra *extra = kvm_extra(cpu);
    KVMExtraState *state = &extra->state;
    KVMExtraMSRs now;
    int ret = kvm_extra_read_msrs(cpu, &now);

    if (ret < 0) {
        return ret;
    }
    for (int i = 0; i < now.info.nmsrs; i++) {
        struct kvm_msr_entry *initial = &extra->initial.entries[i];

        if (now.entries[i].data != initial->data) {
            kvm_extra_write_msr(cpu, initial->index, initial->data);
        }
    }
    for (int i = 0; i < state->n_msrs; i++) {
        kvm_extra_write_msr(cpu, state->msr_index[i], state->msr_data[i]);
    }
    if (CPU(cpu) == first_cpu) {
        kvm_extra_map_synics();
    }
    return 0;
}
