# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills guests that use Hyper-V's clock, timers and interrupt controller."""

import re
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, kills, nested, trial
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import keep_for
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.nested_kvm, pytest.mark.timeout(3600)]

# virt-manager also sets hv-evmcs, which needs an Intel host. Linux uses the
# timers only in direct mode, and only if it does not see KVM.
CPU = ("host,hv-time,hv-relaxed,hv-vapic,hv-spinlocks=8191,"
       "hv-vpindex,hv-runtime,hv-synic,hv-stimer,hv-stimer-direct,"
       "hv-frequencies,hv-tlbflush,hv-ipi,hv-avic")
WITHOUT_KVM = f"{CPU},kvm=off"
COUNTERS = 0x1000
KILLS = 20
INTERVAL_MS = 500  # More checkpoints would starve the guest on an L1 host.


@pytest.fixture(scope="module", params=["kvm", "kvm,dirty-ring-size=1024"],
                ids=["bitmap", "dirty_ring"])
def arguments(request, tmp_path_factory):
    """With kept memory, a new primary goes on logging its writes."""
    firmware = bare_metal.assemble(
        Path(__file__).with_name("hyperv.S"),
        tmp_path_factory.mktemp("hyperv") / "firmware", bare_metal.ROM,
        COUNTERS=COUNTERS)
    return ("-accel", request.param, "-cpu", CPU, "-bios", firmware, "-m", "4",
            "-global", "apic-common.vapic=off", *keep_for())


def assert_ticks(guest):
    return bare_metal.assert_iterates(guest.primary, 4, COUNTERS)


def test_timer_messages(qemu, arguments):
    guest = Chain(qemu, *arguments)
    for _ in range(KILLS):
        guest.protect(interval_ms=INTERVAL_MS)
        assert_ticks(guest)
        guest.primary.wait_checkpoints(1)
        guest.fail_over()
    assert_ticks(guest)


def test_trial_loads_under_kvm(qemu, arguments):
    guest = Chain(qemu, *arguments)
    assert_ticks(guest)
    guest.protect(trial_ms=trial.TRIAL_MS, interval_ms=INTERVAL_MS)
    trial.assert_trials_keep_memory(guest.primary, guest.standby)
    guest.fail_over()
    assert_ticks(guest)


def synic_pages(machine):
    tree = machine.command("human-monitor-command", command_line="info mtree")
    return set(re.findall(r"(\w+)-\w+ .*: (synic-\d+-\w+-page)", tree))


def test_many_vcpus_do_not_rebuild_the_slots(qemu, arguments, record_property):
    def deleted_slots():
        return len(re.findall(r"kvm_set_user_memory .* size=0x0 ",
                              standby.stderr_text()))

    vcpus = 32
    guest = Chain(qemu, *arguments, "-smp", str(vcpus),
                  "-trace", "kvm_set_user_memory")
    wait_for("the pages of each SynIC",
             lambda: len(synic_pages(guest.primary)) == 2 * vcpus, 300, 1)
    pages = synic_pages(guest.primary)
    guest.protect(trial_ms=trial.TRIAL_MS, interval_ms=INTERVAL_MS)
    standby = guest.standby
    trial.wait_trials(standby, 3)
    guest.kill()
    trials = standby.kemari()["trial-us"]
    in_trials = deleted_slots()
    guest.take_over()
    per_trial = in_trials / trials["count"]
    in_takeover = deleted_slots() - in_trials
    record_property("trial_ms", trials["p50"] // 1000)
    record_property("deleted_slots_per_trial", round(per_trial))
    record_property("deleted_slots_in_takeover", in_takeover)
    assert per_trial < vcpus and in_takeover < vcpus
    assert synic_pages(guest.primary) == pages
    assert_ticks(guest)


def test_reset_clears_the_synic_of_the_standby(qemu, arguments):
    guest = Chain(qemu, *arguments)
    guest.protect()
    assert_ticks(guest)
    for command in "stop", "system_reset":
        guest.primary.command(command)
        guest.primary.wait_checkpoints(3)
    guest.fail_over()
    guest.primary.command("cont")
    assert_ticks(guest)


def test_clock_that_is_not_saved_is_refused(qemu, arguments):
    guest = Chain(qemu, *arguments, "-M", "pc-q35-5.1", "-cpu", WITHOUT_KVM)
    with pytest.raises(QemuError, match="does not save the Hyper-V clock"):
        guest.protect()


def assert_uses_hyperv(pair):
    # The console is quiet, but the kernel's log is in the guest's memory.
    memory = pair.primary.memory(pair.config.memory_mib << 20, 0)
    sources = re.findall(rb"Switched to clocksource (\w+)", memory)
    assert sources
    for source in sources:  # A record of the log has no terminator.
        assert source.startswith(b"hyperv_clocksource_tsc_page")
    event = "kvm_hv_stimer_expiration"
    with nested.trace(event) as trace:
        wait_for("a synthetic timer", lambda: event in trace(), 60, 1)


def test_linux_on_hyperv(boot_guest, run_scenario):
    pair = boot_guest(VmConfig(accel="kvm", board="q35", vcpus=2, load="idle",
                               kernel_args="workload.clocks=1",
                               qemu_args=("-cpu", WITHOUT_KVM)))
    pair.configure(tls=None)  # TLS is slow on an emulated host.
    assert_uses_hyperv(pair)
    run_scenario(pair, kills.kill_repeatedly(KILLS))
    assert_uses_hyperv(pair)
