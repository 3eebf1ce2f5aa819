# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs one step on a host, within the limits of kemarid's systemd unit.

A step accepts only the name of a throwaway VM, so it cannot affect another.
"""

import base64
import contextlib
import hashlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from . import VM_NAME, Failure, arp, domain_uuid

RUN = Path("/run/kemari")
LIBVIRT_RUN = Path("/run/libvirt/qemu")
LIBVIRT_STATE = Path("/var/lib/libvirt/qemu")
LIBVIRT_LOGS = Path("/var/log/libvirt/qemu")
APPARMOR_PROFILES = Path("/etc/apparmor.d/libvirt")
LOG_BYTES = 6000
REPLY_TIMEOUT_S = 15


def field(path, name):
    """Returns a value from a file with lines "name: value" or "name=value"."""
    found = re.search(rf"^{name}\s*[:=]\s*(.*)", Path(path).read_text(), re.M)
    return found[1] if found else ""


def process_stat(directory):
    """Returns the fields of proc_pid_stat(5), beginning with the state."""
    return Path(directory, "stat").read_text().rpartition(")")[2].split()


def is_stopped(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return all(process_stat(thread)[0] == "T"
                   for thread in Path(f"/proc/{pid}/task").iterdir()
                   # KVM's own threads run no code of QEMU.
                   if not (thread / "comm").read_text().startswith("kvm-"))
    return False


class Steps:
    def __init__(self, state, vm):
        if vm is not None and not VM_NAME.fullmatch(vm):
            raise Failure(f"{vm} is not a VM of kemari-qualify")
        self._state = Path(state)
        self._vm = vm
        # This link lets a later cleanup find the VM's directory.
        self._files = self._state / f"{vm}.files"

    def leftovers(self):
        return {"vms": [link.stem for link in self._state.glob("*.files")]}

    def describe(self, directory):
        return {
            "cpu": field("/proc/cpuinfo", "model name"),
            "cpus": os.cpu_count(),
            "virtual": "hypervisor" in field("/proc/cpuinfo", "flags").split(),
            "kvm": os.path.exists("/dev/kvm"),
            "kernel": os.uname().release,
            "available_mib":
                int(field("/proc/meminfo", "MemAvailable").split()[0]) >> 10,
            "disk_mib": shutil.disk_usage(directory).free >> 20,
            "bridges": [path.parent.name for path
                        in Path("/sys/class/net").glob("*/bridge")],
            "domains": [path.stem for path in LIBVIRT_RUN.glob("*.xml")]}

    def create(self, directory, disk_mib, kernel, sha256):
        """Makes the disk, and copies the kernel if this host has it, too."""
        path = Path(directory, self._vm)
        self._files.symlink_to(path)
        try:
            path.mkdir()
        except FileExistsError:
            self._files.unlink()  # Only the host that has made it removes it.
            raise Failure(f"another host shares {directory}; name a local "
                          "one with --directory") from None
        with open(path / "disk.raw", "xb") as disk:
            disk.truncate(disk_mib << 20)
        data = Path(kernel).read_bytes() if os.path.exists(kernel) else b""
        has_kernel = hashlib.sha256(data).hexdigest() == sha256
        if has_kernel:
            (path / "vmlinuz").write_bytes(data)
        return {"has_kernel": has_kernel}

    def append(self, name, data):
        with open(self._files / Path(name).name, "ab") as file:
            file.write(base64.b64decode(data))

    def _qemu(self):
        """Returns the PID and a pidfd of the VM's QEMU."""
        path = RUN / f"{self._vm}.pid"
        if pid := field(path, "pid"):
            pidfd = os.pidfd_open(int(pid))
            if process_stat(f"/proc/{pid}")[19] == field(path, "start"):
                return pid, pidfd
        raise ProcessLookupError(f"{self._vm} has no QEMU")

    def kill(self):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            signal.pidfd_send_signal(self._qemu()[1], signal.SIGKILL)

    def _query(self, command, **arguments):
        request = json.dumps({"execute": command, "arguments": arguments})
        done = subprocess.run(
            ["virsh", "--connect=qemu:///system", "qemu-monitor-command",
             self._vm, request], capture_output=True, text=True)
        reply = json.loads(done.stdout.strip() or "{}")
        if "return" not in reply:
            raise Failure(f"{command}: {reply.get('error', done.stderr)}")
        return reply["return"]

    def cpu_time(self):
        """Returns the CPU time of QEMU, which includes the guest's."""
        ticks = process_stat(f"/proc/{self._qemu()[0]}")[11:13]
        return {"at_s": time.monotonic(),
                "cpu_s": sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")}

    def counters(self):
        """Returns the totals of the primary. Only KVM counts page faults."""
        faults = [stat["value"] for vcpu in self._query(
            "query-stats", target="vcpu",
            providers=[{"provider": "kvm", "names": ["pf_taken"]}])
            for stat in vcpu["stats"]]
        engine = self._query("query-kemari")
        return {**self.cpu_time(), "faults": sum(faults) if faults else None,
                "bytes": engine["bytes"],
                "frozen_us": engine["freeze-us"]["sum"],
                "held_us": engine["hold-us"]["sum"],
                "holds": engine["hold-us"]["count"]}

    def pause_standby(self, guest, pause_s, count):
        return {"probes": [self._probe(guest, pause_s) for _ in range(count)]}

    def _probe(self, guest, pause_s):
        """Probes the guest while the local standby cannot acknowledge."""
        def expect_reply(probe):
            if not probe.is_answered(REPLY_TIMEOUT_S):
                raise Failure(f"the guest does not answer ARP on {guest[0]}")

        pid, pidfd = self._qemu()
        began = time.monotonic()
        with arp.Probe(*guest) as first:
            expect_reply(first)
            round_trip_s = time.monotonic() - began
            # A checkpoint in flight would keep the primary from taking another.
            time.sleep(random.uniform(0.02, 0.1))
            signal.pidfd_send_signal(pidfd, signal.SIGSTOP)
            try:
                while not is_stopped(pid):
                    signal.pidfd_send_signal(pidfd, 0)  # It may be killed.
                    time.sleep(0.001)
                second = arp.Probe(*guest)
                early = second.is_answered(pause_s)
            finally:
                signal.pidfd_send_signal(pidfd, signal.SIGCONT)
        with second:
            if not early:
                expect_reply(second)
        return {"early": early, "round_trip_s": round_trip_s}

    def logs(self):
        return {path.name:
                path.read_bytes()[-LOG_BYTES:].decode(errors="replace")
                for path in LIBVIRT_LOGS.glob(f"{self._vm}.*log")}

    def remove(self):
        if self._files.exists():
            shutil.rmtree(self._files.readlink())
        # libvirt leaves these on a fenced host. It shortens the name.
        for directory in LIBVIRT_STATE, LIBVIRT_STATE / "channel/target":
            for path in directory.glob("domain-*-*"):
                if path.name.split("-", 2)[2] == self._vm[:20]:
                    shutil.rmtree(path, ignore_errors=True)
        # libvirt unloads a domain's profile, but leaves its file.
        for path in APPARMOR_PROFILES.glob(f"libvirt-{domain_uuid(self._vm)}*"):
            path.unlink()
        for directory in (LIBVIRT_LOGS, RUN, self._state / "definitions",
                          self._state):
            for pattern in f".{self._vm}.*", f"{self._vm}.*":
                for path in directory.glob(pattern):
                    path.unlink(missing_ok=True)


def main(state):
    request = json.load(sys.stdin)
    arguments = request["arguments"]
    os.umask(0o022)  # QEMU's user has to reach the files.
    try:
        steps = Steps(state, arguments.pop("vm", None))
        result = getattr(steps, request["step"])(**arguments)
    except (Failure, OSError) as error:
        result = {"error": str(error)}
    json.dump(result or {}, sys.stdout)
