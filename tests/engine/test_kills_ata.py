# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills a guest that writes and trims with Linux's AHCI and PIIX drivers."""

import collections
import dataclasses
import re
import time

import pytest

from kmrtest.engine import kills
from kmrtest.engine.vmconfig import VmConfig

pytestmark = pytest.mark.parallel

BOARDS = {"sata": "q35", "ide": "pc"}
GUEST = VmConfig(disks=("ata",), extras=("trim",), stop_on_io_error=True,
                 kernel_args="workload.writers=4")
STORAGE = {"raw": {}, "qcow2": {"formats": ("qcow2",)},
           "replicated": {"replicated": True},
           "two_disks": {"disks": ("ata", "ata"), "vcpus": 2}}
KILLS = 25  # for each kind of storage
DRIVER_TIMEOUT_S = 30

# These trace events show the guest's commands, and what the drive executes.
ISSUED = "process_ncq_command", "ide_bus_exec_cmd"
EXECUTED = "execute_ncq_command_*", "ide_dma_cb"


def config(bus, storage):
    return dataclasses.replace(GUEST, board=BOARDS[bus], **STORAGE[storage])


def trace(machine, enable):
    for name in ISSUED + EXECUTED:
        machine.command("trace-event-set-state", name=name, enable=enable)


def repeated_commands(machine):
    """Returns the commands that ran before the guest had issued any."""
    text = re.split("|".join(ISSUED), machine.stderr_text())[0]
    return re.findall(r"ncq_command_\w+|DMA [A-Z]+", text)


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("storage", STORAGE)
@pytest.mark.parametrize("bus", BOARDS)
def test_kills(boot_guest, run_scenario, record_property, bus, storage):
    repeated = []

    def kill_repeatedly(run, pair):
        for _ in range(KILLS):
            run.protect(trial_ms=200)
            trace(pair.standby, True)
            run.work(0.1, 0.5)
            run.fail_over()
            pair.wait_replies()
            trace(pair.primary, False)
            repeated.append(repeated_commands(pair.primary))

    run_scenario(boot_guest(config(bus, storage)), kill_repeatedly)
    kinds = collections.Counter(sum(repeated, []))
    record_property("kills_with_commands", sum(map(bool, repeated)))
    record_property("most_commands", max(map(len, repeated)))
    record_property("repeated", dict(kinds))
    # A replicated disk holds few writes, so a kill may find none.
    if storage != "replicated":
        assert any(("ncq" if bus == "sata" else "DMA") in kind
                   for kind in kinds), "no kill has hit a command in flight"


@pytest.mark.parametrize("scenario", [
    kills.kill_after_pause, kills.kill_after_link_loss, kills.handover,
    kills.kill_standby, kills.kill_after_reset])
@pytest.mark.parametrize("bus", BOARDS, scope="module")
def test_other_faults(boot_guest, run_scenario, bus, scenario):
    run_scenario(boot_guest(config(bus, "raw")), scenario)


def test_long_hold_causes_no_timeout(boot_guest):
    pair = boot_guest(config("sata", "raw"))
    pair.protect()
    pair.standby.kill()
    time.sleep(DRIVER_TIMEOUT_S + 10)
    pair.release()
    pair.start_clients()
    pair.verify()
