# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with a device that Kemari can't protect: docs/limits.md."""

import pytest

from kmrtest.lab import cluster, configure, pacemaker, pair
from kmrtest.lab.protected import create_command
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

CONTROLLER = ("<controller type='scsi' index='0' model='lsilogic'>"
              "<alias name='ua-lsi'/></controller>")
REFUSAL = "not tested with Kemari"


def status_with_refusal():
    status = pair.status()
    return status and "lsi53c895a" in status["reason"] and status


def test_vm_runs_unprotected_until_device_is_removed(lab):
    configure.domain("</devices>", f"{CONTROLLER}&")
    pair.assert_kemarictl("node1", f"check {configure.DOMAIN}", 1,
                          f"lsi53c895a) is {REFUSAL}")
    pair.on("node1", *create_command("shared"))
    status = wait_for("the status to name the device", status_with_refusal,
                      90, 0.3)
    assert (f"device ua-lsi is lsi53c895a: {REFUSAL}; use virtio-blk-pci"
            in status["reason"])
    assert status["state"] != "protected"
    assert status["standby"] is None
    assert not [event for event in pair.events()
                if event["to"].startswith("STANDBY_")]

    pacemaker.disable()
    configure.domain(CONTROLLER, "")
    pacemaker.enable()
    pair.wait_protected()
