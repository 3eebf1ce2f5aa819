# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a node as a virtual machine, which gives it a kernel of its own.

Its switch ports are TAP devices with the same names as those of a namespace
node, so faults and records work alike. A fifth link is for management.
"""

import contextlib
import os
import shlex
import socket
import threading

from kmrtest import build
from kmrtest.engine import network
from kmrtest.lab import base
from kmrtest.lab.base import DATA, HERE, LINKS, LOGS, RUN, LabError
from kmrtest.qmp import Monitor, QemuError

QEMU = "/usr/bin/qemu-system-x86_64"
MANAGEMENT = 9            # 10.77.9.0/24
OUTSIDE = "10.77.9.1"
PORT = 77
SPARE_MIB = 64


def is_vm(node):
    return node in base.settings().get("vm_nodes", [])


@build.prepared
def kernel(package=""):
    """Returns the directory with the kernel, and builds it if necessary.

    It is the release's default kernel, unless apt knows `package`.
    """
    command = [HERE + "/vm/build"]
    if package and base.run(["apt-cache", "show", package], check=False).stdout:
        command = ["env", f"KEMARI_VM_KERNEL={package}", *command]
    done = base.run(command, check=False)
    if done.returncode != 0:
        raise LabError(done.stderr.strip() or "vm/build failed")
    return done.stdout.strip()


def mac(link, node):
    return f"52:54:00:6b:{link:02x}:{base.number_of(node):02x}"


def management_port(node):
    return f"{node}-mgmt"


def management_address(node):
    return f"10.77.{MANAGEMENT}.{10 + base.number_of(node)}"


def exec_prefix(node):
    """Returns the prefix of a command that is to run in the node."""
    return ["nsenter", "-t", str(base.pid_of("switch")), "-n",
            "/usr/bin/python3", "-IS", HERE + "/vm/remote-exec",
            management_address(node)]


def console(node):
    return f"{LOGS}/{node}-console.log"


def spare_disk(node):
    """Returns the image behind the node's /dev/vdb."""
    return f"{DATA}/nodes/{node}/spare"


def qmp_path(node):
    return f"{RUN}/{node}.qmp"


def net_arguments(node, port_name):
    words = []
    ports = [(number, port_name(node, link)) for link, number in
             LINKS.items()] + [(MANAGEMENT, management_port(node))]
    for number, port in ports:
        # Root ports with AER allow the injection of PCIe errors.
        words += ["-netdev", f"tap,id=net{number},ifname={port},script=no,"
                  "downscript=no",
                  "-device", f"pcie-root-port,id=port{number},"
                  f"chassis={number}",
                  "-device", f"virtio-net-pci,id=nic{number},aer=on,"
                  f"bus=port{number},netdev=net{number},romfile=,"
                  f"mac={mac(number, node)}"]
    return words


def machine(name, cpu, vcpus, directory, disk, env_file, log, words):
    """Returns the QEMU command line that all VMs of the lab share.

    `directory` comes from kernel(), `log` gets the console's output, and
    `words` are kernel parameters.
    """
    return [
        QEMU, "-name", name, "-no-user-config", "-nodefaults",
        "-display", "none", "-machine", "q35",
        # Nested emulation fills the translation cache, and each flush delays
        # an answer by 10 ms. This is the maximum, in MiB.
        "-accel", "tcg,tb-size=2047",
        "-cpu", cpu, "-smp", str(vcpus), "-m", "1536",
        "-kernel", directory + "/vmlinuz", "-initrd", directory + "/initrd",
        "-append", "console=ttyS0 quiet mitigations=off no_timer_check "
                   f"cryptomgr.notests {words} lab.env={env_file}",
        # The log outlives a power cut, so that a panic can be read there.
        "-chardev", f"file,id=console,path={log},append=on",
        "-serial", "chardev:console",
        # A power cut loses only what the node's kernel has not yet written.
        "-drive", f"file={disk},if=none,id=disk,format=raw,cache=writeback",
        "-device", "virtio-blk-pci,drive=disk",
        "-fsdev", "local,id=machine,path=/,security_model=none,readonly=on,"
                  "multidevs=remap",
        "-device", "virtio-9p-pci,fsdev=machine,mount_tag=machine",
        "-device", "virtio-rng-pci",
    ]


def arguments(node, disk, env_file, port_name):
    chosen = base.settings()
    # With two, TCG breaks the node's KVM.
    # See lost_paging in docs/develop/qemu-bugs.md.
    vcpus = 1 if "+svm" in chosen["vm_cpu"] else 2
    # TCG emulates `rep movsb` byte by byte, and translates a program again for
    # each address that it is loaded at.
    return machine(node, chosen["vm_cpu"] + ",-erms", vcpus, chosen["kernel"],
                   disk, env_file, console(node),
                   "panic=0 norandmaps init_on_alloc=0") + [
        "-qmp", f"unix:{qmp_path(node)},server=on,wait=off",
        "-device", "i6300esb", "-action", "watchdog=reset",
        "-drive", f"file={spare_disk(node)},if=none,id=spare,format=raw,"
                  "cache=unsafe",
        "-device", "virtio-blk-pci,drive=spare",
    ] + net_arguments(node, port_name)


def make_disk(path, gib=4):
    with open(path + ".new", "wb") as file:
        file.truncate(gib << 30)
    base.run(["mke2fs", "-q", "-F", "-t", "ext4", path + ".new"])
    os.rename(path + ".new", path)


def write_environment(path, env):
    base.write_atomically(path, "".join(
        f"{key}={shlex.quote(value)}\n" for key, value in env.items()))


def start(node, env, switch, port_name):
    """Starts the node's QEMU. Killing that process cuts the node's power."""
    directory = f"{DATA}/nodes/{node}"
    os.makedirs(directory, exist_ok=True)
    disk = directory + "/disk"
    if not os.path.exists(disk):
        make_disk(disk)
        with open(spare_disk(node), "wb") as file:
            file.truncate(SPARE_MIB << 20)
    write_environment(directory + "/env", env)
    # A killed QEMU leaves its socket, which would pass for the new one's.
    with contextlib.suppress(FileNotFoundError):
        os.unlink(qmp_path(node))
    child = base.start(node, switch + arguments(node, disk, directory + "/env",
                                                port_name))
    threading.Thread(target=child.wait, daemon=True).start()


def pdu_socket():
    """Returns a listening socket for the fence agents of VM nodes."""
    with network.namespace(base.pid_of("switch")):
        return socket.create_server((OUTSIDE, PORT), backlog=32)


def qmp(node, command, **arguments):
    """Runs a QMP command in the node's QEMU, and returns its result."""
    try:
        with contextlib.closing(Monitor(node, qmp_path(node))) as session:
            return session.command(command, **arguments)
    except (OSError, QemuError) as error:
        raise LabError(f"the monitor of {node}: {error}") from None


def monitor(node, words):
    """Runs an HMP command, such as mce, in the node's QEMU."""
    if not is_vm(node):
        raise LabError(f"{node} is not a virtual machine")
    return qmp(node, "human-monitor-command",
               **{"command-line": " ".join(words)})


def set_carrier(node, link, up):
    """Sets a NIC's carrier, which does not follow the state of its TAP."""
    if is_vm(node) and base.pid_of(node):
        qmp(node, "set_link", name=f"nic{LINKS[link]}", up=up)
