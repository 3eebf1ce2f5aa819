# SPDX-License-Identifier: GPL-2.0-or-later
"""Pages that KVM itself writes are equal on both sides.

When it writes them depends on the kernel, and an enlightened VMCS needs VMX. So
these tests make such writes themselves.
"""

import os
import struct
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import bare_metal, trial
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import keep_for, open_ram
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.wait import wait_for

pytestmark = pytest.mark.nested_kvm

DONE, PAGES = 0x1000, 2 << 20
ASSIST_PAGE, EVMCS, NEXT_EVMCS = (PAGES + n * PAGE for n in (32, 34, 36))
ENLIGHTEN_VMENTRY = ASSIST_PAGE + 40
HPET = 0xfed00000


def poke(machine, address, data):
    """The dirty log misses this write."""
    with open_ram(machine) as ram:
        os.pwrite(ram.fileno(), data, address)


def use_evmcs(address, *machines):
    for machine in machines:
        poke(machine, ENLIGHTEN_VMENTRY, struct.pack("<2Q", 1, address))


def boot(qemu, workdir):
    firmware = bare_metal.assemble(
        Path(__file__).with_name("kvm_pages.S"), workdir / "firmware",
        bare_metal.ROM, PAGES=PAGES, ASSIST_PAGE=ASSIST_PAGE, DONE=DONE)
    guest = Chain(qemu, "-accel", "kvm", "-bios", firmware, "-m", "3", "-cpu",
                  "host,hv-time,hv-vapic,hv-vpindex,hv-synic", *keep_for(),
                  "-global", "apic-common.vapic=off", "-no-reboot")
    wait_for("the guest to set its MSRs",
             lambda: any(guest.primary.memory(1, DONE)), TIMEOUT_S)
    use_evmcs(EVMCS, guest.primary)
    return guest


def test_trial_undoes_writes_to_them(qemu, workdir, monkeypatch):
    monkeypatch.setenv("LD_PRELOAD", build.shared_library(
        Path(__file__).with_name("kvm_pages.c"), workdir))
    guest = boot(qemu, workdir)
    guest.protect(trial_ms=trial.TRIAL_MS)
    trial.assert_trials_keep_memory(guest.primary, guest.standby)

    guest.fail_over()
    assert guest.primary.memory(PAGE, EVMCS)[-1], "the library writes nothing"


def test_enlightened_vmcs_is_in_each_checkpoint(qemu, workdir):
    """The guest may name another one, even outside RAM, before KVM logs it."""
    guest = boot(qemu, workdir)
    guest.protect()
    for number, (written, named) in enumerate(
            ((EVMCS, EVMCS), (EVMCS, NEXT_EVMCS), (NEXT_EVMCS, HPET)), 1):
        guest.primary.wait_checkpoints(3)
        poke(guest.primary, written, bytes([number]))
        use_evmcs(named, guest.primary, guest.standby)
        guest.primary.wait_checkpoints(3)
        assert guest.standby.memory(1, written)[0] == number
    use_evmcs(2**64 - PAGE, guest.primary, guest.standby)
    guest.primary.wait_checkpoints(3)
