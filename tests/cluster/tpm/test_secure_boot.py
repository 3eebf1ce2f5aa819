# SPDX-License-Identifier: GPL-2.0-or-later
"""Debian boots from SATA with Secure Boot, and its TPM unlocks LUKS."""

import base64
import subprocess
import uuid
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import tpm
from kmrtest.lab import (base, cluster, disks, faults, kemarid, net, pacemaker,
                         pair, postgres)
from kmrtest.lab.postgres import ADDRESS, KERNEL_ERROR, grep
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

IMAGE = f"{disks.IMAGE_DIR}/vm0.qcow2"
DOMAIN = f"""<domain type='qemu'><name>vm0</name><memory unit='MiB'>320</memory>
<os firmware='efi'><type arch='x86_64' machine='q35'>hvm</type><firmware>
<feature enabled='yes' name='enrolled-keys'/>
<feature enabled='yes' name='secure-boot'/></firmware></os>
<features><acpi/><smm state='on'/></features>
<devices>
<disk type='file'><driver name='qemu' type='qcow2'/><source file='{IMAGE}'/>
<target dev='sda' bus='sata'/></disk>
<interface type='bridge'><source bridge='br-guest'/><model type='virtio'/>
</interface>
<serial type='file'>
<source path='/var/log/libvirt/qemu/vm0-console.log' append='on'/></serial>
<tpm model='tpm-crb'><backend type='emulator'/></tpm>
<controller type='usb' model='none'/><memballoon model='none'/>
</devices></domain>"""

# The TPM has the only key. PCR 7 measures Secure Boot and its certificates.
ENROLL = """umask 77; head -c 32 /dev/urandom >/run/key
cryptsetup luksFormat -q --pbkdf pbkdf2 --pbkdf-force-iterations 1000 \
    /dev/sda3 /run/key
systemd-cryptenroll --unlock-key-file=/run/key --wipe-slot=password \
    --tpm2-device=auto --tpm2-pcrs=7 /dev/sda3"""
UNLOCK = ("/lib/systemd/systemd-cryptsetup attach secret /dev/sda3 - "
          "tpm2-device=auto,headless")
READ_SECRET = f"{UNLOCK}\nhead -n 1 /dev/mapper/secret"


def shell(script):
    return postgres.shell(f"exec 2>&1\n{script}", timeout=600)


def script_for(command):
    """Returns a script that runs a TPM command, and prints the response."""
    return (f"(busybox base64 -d <<<{base64.b64encode(command).decode()} >&3; "
            "exec busybox base64 <&3) 3<>/dev/tpmrm0")


def counter_in(line):
    response = base64.b64decode(line)
    assert tpm.response_code(response) == 0, response.hex()
    return int.from_bytes(response[16:24], "big")


class Counter:
    """The guest steps a TPM counter, and sends each value on one connection."""

    def __init__(self):
        self._log = Path(base.RECORDS, "counter")
        with self._log.open("w") as log:
            self._child = subprocess.Popen(
                [*net.namespace("client"), "busybox", "nc", ADDRESS, "7000"],
                stdin=subprocess.PIPE, stdout=log, text=True, bufsize=1)
        base.remember("counter", self._child.pid)
        self._child.stdin.write(
            f"{script_for(tpm.DEFINE_COUNTER)} >/dev/null\n"
            f"while {script_for(tpm.INCREMENT)} >/dev/null; do "
            f"{script_for(tpm.READ_COUNTER)}; done\n")

    def last(self):
        """Asserts that no value was repeated or left out."""
        values = [counter_in(line)
                  for line in self._log.read_text().split("\n")[:-1]]
        assert values == list(range(1, len(values) + 1))
        return len(values)

    def wait_for_steps(self):
        wanted = self.last() + 2
        wait_for("the counter to advance", lambda: self.last() >= wanted, 180)


def wait_for_secure_boot():
    wait_for("the guest's shell", lambda: base.run(
        [*net.namespace("client"), "busybox", "nc", "-w", "5", ADDRESS, "7000"],
        text="echo up\n", check=False).stdout, 900, 2)
    assert shell("od -An -tu1 -j4 /sys/firmware/efi/efivars/SecureBoot-*"
                 ) == "1"


def deploy():
    directory = subprocess.check_output(
        [build.TESTS / "guest/debian", "--secure-boot"], text=True).strip()
    pair.on("node1", "qemu-img", "convert", "-O", "qcow2", f"{directory}/disk",
            IMAGE)
    disks.live_path("node1", "/run/vm0.xml").write_text(DOMAIN)
    pair.shell("node1", "kemarictl define /run/vm0.xml --disks=replicated; "
               "pcs resource create vm0 ocf:kemari:vm promotable")


def test_luks_is_unlocked_after_takeovers_and_a_cold_boot(lab, runs):
    secret = uuid.uuid4().hex
    deploy()
    wait_for_secure_boot()
    shell(ENROLL)
    shell(f"{UNLOCK}\necho {secret} >/dev/mapper/secret\n"
          "cryptsetup close secret\nsync")
    pair.on("node2", "qemu-img", "create", "-f", "qcow2", IMAGE, "512M")
    pair.wait_protected()
    counter = Counter()
    counter.wait_for_steps()

    for number in range(runs or 20):
        primary, standby = pair.sides()
        since_us = now_us()
        faults.signal_qemu(primary)
        kemarid.wait_primary(standby)
        pair.wait_protected_again(since_us)
        pacemaker.wait_promoted(standby)
        counter.wait_for_steps()
        print(f"takeover {number + 1}: the counter is {counter.last()}")
    assert shell(READ_SECRET).endswith(secret)
    assert not grep(KERNEL_ERROR, shell("dmesg"))

    # Only the standby's replica survives, without swtpm's own files.
    primary, standby = pair.sides()
    faults.blackout(primary, standby)
    base.run(["rm", "-r", disks.host_path(standby, "/var/lib/libvirt/swtpm")])
    since_us = now_us()
    faults.power_on(standby)
    faults.wait_fencing_failed(primary, since_us)
    pacemaker.confirm_fenced(primary)
    wait_for_secure_boot()
    assert pair.primary() == standby
    assert shell(READ_SECRET).endswith(secret)
    stored = counter_in(shell(script_for(tpm.READ_COUNTER)))
    print(f"the client saw {counter.last()}, and the TPM has {stored}")
    assert stored >= counter.last()
