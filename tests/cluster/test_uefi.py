# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with OVMF, and with a qcow2 image on shared storage."""

import pytest

from kmrtest.lab import cluster, configure, faults, pacemaker, pair
from kmrtest.lab.protected import ProtectedVM

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

TEMPLATE = "/usr/share/OVMF/OVMF_VARS_4M.fd"
NVRAM = "/var/lib/libvirt/qemu/nvram/vm0_VARS.fd"
IMAGE = "nbd://10.77.3.100:10809/vm0"
CHECK = f"check {configure.DOMAIN}"
LEAKED_CLUSTERS = 3  # This exit status of qemu-img check means no damage.


def define():
    configure.domain("<os>", "<os firmware='efi'><firmware>"
                     "<feature enabled='no' name='secure-boot'/></firmware>")
    configure.domain("type='raw' cache='none'", "type='qcow2' cache='unsafe'")


def format_image():
    """Writes an empty qcow2 image, which fits into the export's 64 MiB."""
    pair.shell("node1", f"""
        cd /var/tmp
        qemu-img create -q -f qcow2 empty 48M
        truncate -s %512 empty
        qemu-io -f raw -c "write -s empty 0 $(stat -c %s empty)" {IMAGE}""")


def digest(node, path):
    return pair.on(node, "sha256sum", path).split()[0]


def test_takeover_keeps_variables_and_image(lab):
    define()
    pair.assert_kemarictl("node1", CHECK, 0)
    format_image()
    vm = ProtectedVM("shared")
    vm.start_client(first_s=210)
    variables = digest(vm.primary, NVRAM)
    assert variables != digest(vm.primary, TEMPLATE), "OVMF has written nothing"

    faults.signal_qemu(vm.primary)
    vm.client.wait_for_answers()
    assert pair.primary(nodes=[vm.standby]) == vm.standby
    assert digest(vm.standby, NVRAM) == variables
    pair.wait_protected()
    vm.verify()

    pacemaker.disable()
    done = cluster.in_node("node1", "qemu-img", "check", "-f", "qcow2", IMAGE)
    assert done.returncode in (0, LEAKED_CLUSTERS), done.stdout + done.stderr
