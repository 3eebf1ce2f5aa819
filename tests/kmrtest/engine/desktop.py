# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs machines with desktop devices through a chain of takeovers."""

import shutil
import socket
import subprocess
from pathlib import Path

from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import FIRMWARE, TIMEOUT_S
from kmrtest.engine.trial import TRIAL_MS, wait_trials
from kmrtest.lab import vm

BOOT_S = 600
INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /proc /sys /dev
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
for module in {modules}; do insmod /$module; done
exec <>/dev/ttyS2
stty raw -echo clocal
echo "shell is ready"
while read -r line; do eval "$line" </dev/null; echo "status=$?"; done >&0 2>&0
"""


class DeviceChain(Chain):
    """A Chain whose standbys make frequent trial loads.

    In `arguments`, {path} is a prefix for the files of each QEMU. With `qtest`,
    there is no guest, and each machine has a `bus`.
    """

    def __init__(self, qemu, *arguments, qtest=True, accel="tcg"):
        self._qtest = qtest
        self._accel = accel
        super().__init__(qemu, *arguments)

    def _start(self, *more):
        bus = self._qemu.bus() if self._qtest else None
        path = self._qemu.path(f"qemu{len(self._qemu.machines)}")
        machine = self._qemu.start(
            *(bus.arguments if bus else ("-accel", self._accel)), *FIRMWARE,
            *more, *(each.format(path=path) for each in self._arguments))
        machine.bus = bus
        return machine

    @property
    def bus(self):
        return self.primary.bus

    def path(self, suffix):
        """Returns the primary's file {path}.`suffix`."""
        return self._qemu.path(f"{self.primary.name}.{suffix}")

    def connect(self, suffix):
        link = socket.socket(socket.AF_UNIX)
        link.settimeout(TIMEOUT_S)
        link.connect(self.path(suffix))
        return link

    def protect(self):
        # At the usual rates, the L1 host would have no time for the guest.
        slowdown = 20 if self._accel == "kvm" else 1
        super().protect(trial_ms=TRIAL_MS * slowdown, interval_ms=20 * slowdown)

    def fail_over(self):
        """Kills the primary after a trial load of its present state."""
        self.primary.wait_committed()
        wait_trials(self.standby, 1)
        super().fail_over()

    def bytes_per_checkpoint(self):
        self.primary.wait_checkpoints(5)
        before = self.primary.kemari()
        self.primary.wait_checkpoints(20)
        after = self.primary.kemari()
        return ((after["bytes"] - before["bytes"])
                // (after["checkpoints"] - before["checkpoints"]))


def make_initrd(root, kernel, modules):
    """Returns an initrd with BusyBox, `modules` and their dependencies."""
    [tree] = Path(kernel, "lib/modules").iterdir()
    needed = {}
    for line in (tree / "modules.dep").read_text().splitlines():
        files = [tree / name for name in line.replace(":", "").split()]
        needed[files[0].stem] = files[::-1]
    built_in = (tree / "modules.builtin").read_text()
    files = dict.fromkeys(file for name in modules
                          if f"/{name}.ko" not in built_in
                          for file in needed[name])
    (root / "bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", root / "bin")
    for file in files:
        shutil.copy(file, root)
    (root / "init").write_text(
        INIT.format(modules=" ".join(file.name for file in files)))
    (root / "init").chmod(0o755)
    subprocess.run("find . | cpio --quiet -o -H newc >../initrd", shell=True,
                   cwd=root, check=True)
    return str(root.with_name("initrd"))


class LinuxChain(DeviceChain):
    """Debian's generic kernel with `modules`, and a shell on pci-serial."""

    def __init__(self, qemu, modules, *arguments, accel="tcg"):
        kernel = vm.kernel()
        initrd = make_initrd(Path(qemu.path("root")), kernel, modules)
        super().__init__(
            qemu, "-m", "192", "-kernel", f"{kernel}/vmlinuz",
            "-initrd", initrd, "-append",
            "console=ttyS0 quiet no_timer_check cryptomgr.notests panic=-1 "
            "vt.global_cursor_default=0", "-no-reboot",
            "-chardev", "socket,id=shell,path={path}.shell,server=on,wait=off",
            "-device", "pci-serial,chardev=shell", *arguments, qtest=False,
            accel=accel)
        self.primary.wait_console("shell is ready", BOOT_S)

    def run(self, command):
        """Returns the output of a shell command, which must succeed."""
        output = ""
        with self.connect("shell") as link, link.makefile() as lines:
            link.sendall(f"{command}\n".encode())
            for line in lines:
                text, found, status = line.partition("status=")
                output += text
                if found:
                    assert int(status) == 0, f"{command}: {output}"
                    return output.strip()
        raise EOFError(f"QEMU has exited during: {command}")
