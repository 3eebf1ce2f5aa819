# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts and stops the whole lab."""

import dataclasses
import json
import os
import shutil
import subprocess
import time
import xml.etree.ElementTree as ElementTree
from pathlib import Path

from kmrtest import build
from kmrtest.lab import base, net, power, quorum, vm
from kmrtest.lab.base import (DATA, HERE, LOGS, PIDS, POWER, RECORDS, RUN,
                              LabError)
from kmrtest.wait import wait_for

NEEDED = ["unshare", "nsenter", "ip", "sysctl", "cc", "nbdkit", "pcs",
          "/usr/sbin/corosync", "/usr/sbin/pacemakerd", "/usr/sbin/libvirtd"]
PROGRAMS = {
    "relay": ["relay/relay.c", "relay/queue.c"],
    "record": ["relay/record.c"],
    "kmrdisk.so": ["-fPIC", "-shared", "storage/kmrdisk.c"],
}
FEW_ROTATIONS = 2


@dataclasses.dataclass(frozen=True)
class Options:
    """The defaults make a cluster like a real one."""

    nodes: int = 3
    # These nodes are virtual machines with a kernel of their own.
    vm_nodes: tuple = ()
    # This is their CPU model. "EPYC,+svm,+npt" gives them KVM.
    vm_cpu: str = "Skylake-Server"
    # They boot the kernel of this meta-package, if apt knows it.
    vm_kernel: str = ""
    # This is corosync's token timeout. With VM nodes it is at least 5000.
    token_ms: int = 1000
    # The token circles so often after each message (seqno_unchanged_const).
    # The lab's links have no latency, so that is real-time CPU load.
    token_rotations: int = 30
    # corosync uses cluster-configs/corosync.conf, which has a second link.
    two_links: bool = False
    # This node has no hypervisor, as with the package kemari-voter.
    vote_only: str = ""
    # corosync has a quorum device, whose server is on the storage link.
    qdevice: bool = False
    # Each VM node runs SBD. It uses a disk if `environment` has SBD_DEVICE.
    sbd: bool = False
    # Each node starts kemari-mced.
    mced: bool = True
    # The guest and its client retransmit after 20 ms in place of 200 ms.
    tuned_tcp: bool = False
    # This text is appended to kemari.conf on each node.
    settings: str = ""
    # The processes of a node get these (name, value) pairs as variables.
    environment: tuple = ()


# With these options, a busy machine causes no failover of its own.
RELAXED_TIMEOUTS = {
    "why": "long timeouts let this file run beside others",
    "token_ms": 3000,
    "settings": "[cluster]\nheartbeat_interval_ms = 100\n"
                "[timeouts]\nheartbeat_ms = 2000\nstream_ms = 5000\n",
}


def check_machine():
    missing = [name for name in NEEDED if shutil.which(name) is None]
    if missing:
        raise LabError(f"missing: {' '.join(missing)} (./quickstart build "
                       "installs what is needed)")
    if not os.path.exists("/usr/include/nbdkit-plugin.h"):
        raise LabError("missing: the package nbdkit-plugin-dev")


def resolve_settings(options):
    """Adds the paths of the build. Without a stage, nodes get no Kemari."""
    cache = os.environ.get("KEMARI_CACHE", "/var/cache/kemari")
    stage = os.environ.get("KEMARI_STAGE")
    if stage is None and os.path.isdir(cache + "/stage"):
        stage = cache + "/stage"
    qemu = os.environ.get("KEMARI_QEMU")
    if not qemu:
        done = base.run([HERE + "/../../qemu-patches/build", "--path"],
                        check=False)
        qemu = done.stdout.strip() if done.returncode == 0 else \
            "/usr/bin/qemu-system-x86_64"
    guest = os.environ.get("KEMARI_GUEST", cache + "/guest")
    if stage and not os.path.isdir(stage + "/usr"):
        raise LabError(f"KEMARI_STAGE: {stage}/usr is not there")
    if not os.access(qemu, os.X_OK):
        raise LabError(f"KEMARI_QEMU: no such program: {qemu}")
    share = {cache, os.path.dirname(qemu),
             os.path.dirname(os.path.realpath(qemu)), guest, HERE,
             os.path.normpath(HERE + "/../../cluster-configs")}
    if stage:
        stage = os.path.realpath(stage)
        share.add(stage)
    # The nodes bind-mount the outermost paths that their overlay would hide.
    share = sorted(path for path in share
                   if path.startswith("/var/") and os.path.isdir(path))
    share = [path for path in share
             if not any(path.startswith(other + "/") for other in share)]
    chosen = dataclasses.asdict(options)
    chosen.update(stage=stage or "", qemu=qemu, guest=guest,
                  share=" ".join(share), **quorum.files(options))
    if options.vm_nodes:
        chosen.update(kernel=vm.kernel(options.vm_kernel),
                      token_ms=max(options.token_ms, 5000))
    # A lab that asks for a longer timeout is short of CPU already.
    if chosen["token_ms"] > Options.token_ms:
        chosen["token_rotations"] = FEW_ROTATIONS
    return chosen


@build.prepared
def programs():
    """Returns a directory with the PROGRAMS, which all labs share."""
    lab = Path(HERE)
    directory = build.CACHE / "lab" / build.digest(lab / "relay",
                                                   lab / "storage")
    if not directory.is_dir():
        with build.making(directory) as new:
            new.mkdir()
            for name, sources in PROGRAMS.items():
                base.run(["cc", "-std=c23", "-D_GNU_SOURCE", "-O2", "-Wall",
                          "-Wextra", "-o", new / name,
                          *(word if word.startswith("-") else lab / word
                            for word in sources)])
    return directory


def install_programs():
    shutil.copytree(programs(), DATA + "/bin")


def is_up():
    return any(map(base.pid_of, base.remembered()))


def check_free():
    """Raises LabError if a lab of this name is up, so down() can't hit it."""
    if is_up():
        raise LabError(f"a lab is up already: {RUN} (lab down)")


def up(options=Options()):
    """Boots the cluster. The caller calls down(), also after a failure."""
    check_machine()
    chosen = resolve_settings(options)
    check_free()
    if os.path.lexists(RUN):
        print(f"{RUN}: removing the remains of a lab that was killed")
        down()
    os.makedirs(PIDS)
    # This pid file keeps a second `lab up` out until the nodes exist.
    base.remember("up", os.getpid())
    began = time.monotonic()
    try:
        shutil.rmtree(DATA, ignore_errors=True)
        for path in (POWER, LOGS, RECORDS, DATA + "/nodes"):
            os.makedirs(path)
        base.write_atomically(RUN + "/settings.json", json.dumps(chosen))
        install_programs()
        net.start_namespaces()
        if options.qdevice:
            quorum.start_qnetd()
        base.start("pdu", [HERE + "/lab", "pdu"])
        wait_for("the PDU", power.is_open, 30)
        # VM nodes boot first. They are slow, and Pacemaker fences a node that
        # is missing when it starts.
        for node in options.vm_nodes:
            power.command(f"on {node}")
        for node in options.vm_nodes:
            wait_for_vm(node)
        for node in base.nodes():
            power.command(f"on {node}")
        wait_for_cluster()
        restore_dc_deadtime()
    finally:
        base.forget("up")
    print(f"lab: {options.nodes} nodes, quorate, in "
          f"{time.monotonic() - began:.1f} s")


def in_node(node, *words, text="", timeout=None):
    """Runs a command with `text` as its input. Returns a CompletedProcess."""
    return base.run([*power.exec_prefix(node), "--", *words], check=False,
                    text=text, env=power.exec_environment(node),
                    timeout=timeout)


def spawn(node, *words):
    """Starts a command in a node, with pipes for its input and its output."""
    return subprocess.Popen(
        [*power.exec_prefix(node), "--", *words], text=True,
        env=power.exec_environment(node), stdin=subprocess.PIPE,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def view(node):
    """Returns crm_mon's XML from a node, or None if it has none yet."""
    try:
        done = in_node(node, "crm_mon", "-1", "--output-as=xml")
        return ElementTree.fromstring(done.stdout)
    except (LabError, ElementTree.ParseError):  # The node may be off.
        return None


def is_complete(node):
    root = view(node)
    if root is None:
        return False
    dc = root.find("./summary/current_dc")
    if dc is None or dc.get("with_quorum") != "true":
        return False
    online = [item for item in root.findall("./nodes/node")
              if item.get("online") == "true" and
              item.get("pending") == "false"]
    fence = root.find("./resources/resource[@id='fence-lab']")
    return len(online) == len(base.nodes()) and fence is not None and \
        fence.get("active") == "true" and fence.get("failed") == "false"


def wait_for_vm(node):
    """Waits until a VM node has started Pacemaker, and so corosync."""
    wait_for(f"{node}, a virtual machine", lambda: in_node(
        node, "test", "-e", "/run/lab/pacemaker").returncode == 0, 600, 2)


def wait_for_cluster():
    # Each poll takes CPU time from a VM node, which is slow enough.
    timeout, interval = (300, 1) if base.settings()["vm_nodes"] else (90, 0.2)
    wait_for("all nodes to be online", lambda: is_complete("node1"), timeout,
             interval)


def restore_dc_deadtime():
    """The short one speeds up the first election, but causes needless ones."""
    done = in_node("node1", "crm_attribute", "--name=dc-deadtime", "--delete")
    if done.returncode != 0:
        raise LabError(f"cannot restore dc-deadtime: {done.stderr.strip()}")


def down():
    # The PDU goes first, because it would boot nodes again.
    base.end("pdu")
    names = base.remembered()
    order = [n for n in names if n.startswith("node")] + \
        [n for n in names if not n.startswith("node")]
    stuck = [name for name in order if not base.end(name)]
    if stuck:
        raise LabError(f"does not die: {' '.join(stuck)}")
    for path in (DATA, RUN):
        shutil.rmtree(path, ignore_errors=True)
        if os.path.lexists(path):
            raise LabError(f'{path} can\'t be removed')


def status():
    chosen = base.settings()
    print(f"emulator {chosen['qemu']}")
    print(f"kemari   {chosen['stage'] or 'not installed'}")
    print(f"guest    {chosen['guest']}")
    for node in base.nodes():
        state = "on" if base.pid_of(node) else "off"
        faults = [f"{link} cut" for link in base.LINKS
                  if net.is_cut(node, link)]
        faults += [f"{link} degraded" for link in base.LINKS
                   if os.path.exists(net.degrade_file(node, link))]
        if vm.is_vm(node):
            state += " (virtual machine)"
        print(f"{node}    {state} {', '.join(faults)}".rstrip())
    for name in ("pdu", "nbdkit"):
        if base.pid_of(name) is None:
            print(f"{name} is dead")
            return 1
    first = next((n for n in base.nodes() if base.pid_of(n)), None)
    if first:
        print(in_node(first, "crm_mon", "-1A").stdout, end="")
    return 0
