# SPDX-License-Identifier: GPL-2.0-or-later
"""Provides the network and the storage of one guest, and starts its QEMUs."""

import contextlib
import functools
import itertools
import subprocess
from pathlib import Path

from kmrtest import build, ceph
from kmrtest.engine import image, nbd, network, tpm
from kmrtest.engine.client import Client
from kmrtest.engine.machine import Machine
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.engine.vmconfig import flash_arguments

SIDES = 0, 1


@build.prepared
@functools.cache
def generic_guest():
    """Builds the guest whose kernel has the e1000 and AHCI drivers."""
    output = subprocess.check_output([build.TESTS / "guest/build", "--generic"],
                                     stdin=subprocess.DEVNULL, text=True)
    return Path(output.splitlines()[-1])


def _nbd_node(name, socket, options):
    return (f"driver=nbd,node-name={name},{options},server.type=unix,"
            f"server.path={socket}")


class Testbed(contextlib.ExitStack):
    """Stands for two hosts, the sides 0 and 1, that can run the VM `config`.

    The calling thread is in a new network namespace until close(), which also
    kills all processes. Each QEMU gets the additional variables `env`.
    """

    __test__ = False

    def __init__(self, directory, config, emulator=None, env=None):
        super().__init__()
        self.directory = Path(directory)
        self.config = config
        self.machines = []
        self.paths = []  # the StoragePath of each side
        self.qcow2_sockets = []
        self._clients = itertools.count()
        self._command = [emulator or build.emulator()]
        if env:
            self._command[:0] = ["env", *(f"{name}={value}"
                                          for name, value in env.items())]
        # The build may download a kernel, so it precedes the namespace.
        self._guest = (generic_guest() if config.needs_generic_kernel
                       else build.guest())
        if config.rbd:
            ceph.unpack()
        try:
            self._set_up()
        except BaseException:
            self.close()
            raise

    def use_emulator(self, emulator):
        """Starts all further QEMUs from `emulator`."""
        self._command[-1] = emulator

    def _own(self, resource):
        self.callback(resource.close)
        return resource

    def _serve(self, name, *arguments):
        return self._own(nbd.Server(self.directory, name, *arguments)).socket

    def _create_file(self, name, mib):
        with open(self.directory / name, "wb") as file:
            file.truncate(mib << 20)
        return self.directory / name

    def _set_up(self):
        config = self.config
        self.enter_context(network.namespace())
        for nic in range(len(config.nics)):
            network.add_bridge(nic, config.is_multi_queue(nic),
                               config.default_tcp)
        disks = range(len(config.disks))
        if "backed" in map(config.format_of, disks):
            self._base = self._serve("base", "memory", f"{image.SIZE_MIB}M")
            image.fill_base(self._base)
        if config.rbd:
            self.ceph = self._own(ceph.Cluster(self.directory))
        self._disks = [self._create_disk(disk) for disk in disks]
        if "tpm" in config.extras:
            self._tpm_images = (
                [self._create_file(f"tpm-side{side}", 1) for side in SIDES]
                if config.replicated
                else [self._serve("tpm", "memory", "1M")] * len(SIDES))
        if "cd" in config.extras:
            # With this delay, a read is in flight when the primary dies.
            self._cd = self._serve("cd", "-r", "--filter=delay", "pattern",
                                   "16M", "rdelay=20ms")

    def _create_disk(self, disk):
        """Returns the disk's file, NBD socket or RBD image for each side."""
        name, fmt = f"disk{disk}", self.config.format_of(disk)
        mib = image.SIZE_MIB + (0 if fmt == "raw" else image.ROOM_MIB)
        if self.config.replicated:
            return [self._create_file(f"{name}-side{side}", mib)
                    for side in SIDES]
        if self.config.rbd:
            return [self.ceph.create_image(mib)] * len(SIDES)
        if self.config.storage_paths:
            file = self._create_file(name, mib)
            self.paths = [
                self._own(nbd.StoragePath(self.directory, f"path{side}", file))
                for side in SIDES]
            sockets = [path.socket for path in self.paths]
        else:
            sockets = [self._serve(name, "memory", f"{mib}M")] * len(SIDES)
        if fmt != "raw":
            image.format_qcow2(self.directory, sockets[0],
                               self._base if fmt == "backed" else None)
            self.qcow2_sockets.append(sockets[0])
        return sockets

    def check_images(self):
        """Checks the idle qcow2 images. Returns the leaked clusters' count."""
        return sum(map(image.check, self.qcow2_sockets))

    def replica(self, side, disk=0):
        """Returns the path of a replicated disk's image."""
        return self._disks[disk][side]

    def replicas_are_equal(self):
        return all("Images are identical" in image.run(
            "qemu-img", "compare", "-U", "-f", "raw", "-F", "raw",
            *map(str, replicas), good=(0, 1)) for replicas in self._disks)

    def _block_nodes(self, disk, side):
        source, fmt = self._disks[disk][side], self.config.format_of(disk)
        if self.config.replicated:
            return [f"driver=file,node-name=disk{disk},filename={source}"]
        if self.config.rbd:
            return [self.ceph.node(f"disk{disk}", source)]
        nodes = [_nbd_node(f"nbd{disk}", source, "cache.direct=on")]
        top = (f"driver={'raw' if fmt == 'raw' else 'qcow2'},"
               f"node-name=disk{disk},cache.direct=on,file=nbd{disk}")
        if fmt == "backed":
            nodes += [_nbd_node(f"basenbd{disk}", self._base, "read-only=on"),
                      f"driver=raw,node-name=base{disk},read-only=on,"
                      f"file=basenbd{disk}"]
            top += f",backing=base{disk}"
        return [*nodes, top]

    def flash_image(self, side):
        """With replicated disks, each side writes an image of its own."""
        name = f"flash-side{side}" if self.config.replicated else "flash"
        return self.directory / name

    def agent_socket(self, machine_name):
        return self.directory / f"{machine_name}.agent"

    def _device_arguments(self, name, side):
        config = self.config
        arguments = [*ceph.SECRET, *ceph.FENCING] if config.rbd else []
        for disk in range(len(config.disks)):
            for node in self._block_nodes(disk, side):
                if "trim" in config.extras:
                    node += ",discard=unmap"
                arguments += ["-blockdev", node]
            arguments += config.disk_arguments(disk)
        for nic in range(len(config.nics)):
            arguments += config.nic_arguments(nic, side)
        if "rng" in config.extras:
            arguments += ["-device", "virtio-rng-pci"]
        if "balloon" in config.extras:
            arguments += ["-device", "virtio-balloon-pci"]
        if "flash" in config.extras:
            arguments += flash_arguments(self.flash_image(side))
        if "cd" in config.extras:
            arguments += [
                "-blockdev", _nbd_node("cd", self._cd, "read-only=on"),
                "-device", "ide-cd,drive=cd,bus=ide.0"]
        if "tpm" in config.extras:
            swtpm = self._own(tpm.Swtpm(self.directory))
            arguments += swtpm.arguments(config.board)
            arguments += tpm.store_arguments(self._tpm_images[side])
        if "agent" in config.extras:
            arguments += [
                "-device", "virtio-serial-pci",
                "-chardev", f"socket,id=agent,path={self.agent_socket(name)},"
                            "server=on,wait=off",
                "-device", "virtserialport,chardev=agent,name=agent"]
        return arguments

    def start_machine(self, side, *arguments):
        config = self.config
        name = f"qemu{len(self.machines)}"
        machine = self._own(Machine(name, self.directory, [
            *self._command, "-nodefaults", "-display", "none", *FIRMWARE,
            "-machine", config.board, "-accel", config.accel,
            "-smp", str(config.vcpus), "-m", str(config.memory_mib),
            "-kernel", self._guest / "vmlinuz",
            "-initrd", self._guest / "initrd",
            "-append", config.kernel_command_line(),
            *self._device_arguments(name, side), *config.qemu_args,
            *arguments]))
        machine.side = side
        self.machines.append(machine)
        return machine

    def start_client(self, **options):
        return self._own(Client(self.directory / f"client{next(self._clients)}",
                                **options))

    def console_errors(self):
        return [f"{machine.name}: {line}" for machine in self.machines
                for line in machine.console_errors()]
