# SPDX-License-Identifier: GPL-2.0-or-later
"""Creates the throwaway VM, and follows its state."""

import base64
import copy
import hashlib
import random
import tempfile
from html import escape
from pathlib import Path

from . import Aborted, Failure, cluster, domain_uuid
from .plan import DISK_MIB

# A node task has at most 256 KiB, and base64 adds a third.
CHUNK_BYTES = 160 * 1024
PROGRESS_S = 20
# This element takes precedence over the setting dirty_ring.
DIRTY_LOGS = {"bitmap": "<kvm><dirty-ring state='off'/></kvm>",
              "ring": "<kvm><dirty-ring state='on' size='16384'/></kvm>"}

DOMAIN = """<domain type='{type}'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='MiB'>{memory}</memory>
  <vcpu>{vcpus}</vcpu>
  {cpu}
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <kernel>{files}/vmlinuz</kernel>
    <initrd>{files}/initrd</initrd>
    <cmdline>console=ttyS0 quiet no_timer_check cryptomgr.notests \
ipv6.disable=1 workload.ip={network.guest}/30 workload.default_tcp=1 \
workload.fixed_slots=1 workload.clocks=1 workload.meter={used_mib}</cmdline>
  </os>
  <features><acpi/><apic/>{kvm}</features>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='{files}/disk.raw'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <controller type='usb' model='none'/>
    <interface type='bridge'>
      <mac address='{network.guest_mac}'/>
      <source bridge='{network.bridge}'/>
      <model type='virtio'/>
      <driver name='qemu'/>
    </interface>
    <serial type='file'>
      <source path='/var/log/libvirt/qemu/{name}.console.log' append='on'/>
    </serial>
    <memballoon model='none'/>
  </devices>
</domain>"""

# Without on-fail=block, a failed stop would fence a host with other VMs.
RESOURCE = """<configuration><resources><clone id='{0}-clone'>
  <primitive id='{0}' class='ocf' provider='kemari' type='vm'><operations>
    <op id='{0}-start' name='start' interval='0' timeout='120'/>
    <op id='{0}-promote' name='promote' interval='0' timeout='240'/>
    <op id='{0}-notify' name='notify' interval='0' timeout='120'/>
    <op id='{0}-demote' name='demote' interval='0' timeout='240'
        on-fail='block'/>
    <op id='{0}-stop' name='stop' interval='0' timeout='120' on-fail='block'/>
    <op id='{0}-promoted' name='monitor' interval='30' timeout='120'
        role='Promoted'/>
    <op id='{0}-monitor' name='monitor' interval='31' timeout='120'/>
  </operations></primitive>
  <meta_attributes id='{0}-meta'>
    <nvpair id='{0}-promotable' name='promotable' value='true'/>
    <nvpair id='{0}-notifies' name='notify' value='true'/>
    <nvpair id='{0}-interleave' name='interleave' value='true'/>
    <nvpair id='{0}-failure' name='failure-timeout' value='60s'/>
    <nvpair id='{0}-stickiness' name='resource-stickiness' value='INFINITY'/>
  </meta_attributes>
</clone></resources><constraints>{1}</constraints></configuration>"""


def cpu_xml(model):
    if model in ("host-model", "host-passthrough"):
        return f"<cpu mode='{model}'/>"
    return f"<cpu><model>{escape(model)}</model></cpu>" if model else ""


class VM:
    """`primary` and `standby` are the nodes that settle() has last found."""

    def __init__(self, options, network, signals):
        self.options = options
        self.network = network
        # The guest's kernel needs the rest.
        self.used_mib = (options.memory - 160) * 3 // 4
        self._signals = signals
        self._others = {pair["name"] for pair
                        in cluster.request("status")["pairs"]
                        if pair["state"] == "protected"}
        self._begin(options.vcpus, None)

    def _begin(self, vcpus, dirty_log):
        self.name = f"kemari-qualify-{random.randrange(10**8):08}"
        self.vcpus = vcpus
        self.dirty_log = dirty_log
        self.primary = self.options.hosts[0]
        self.standby = self.standby_instance = None

    def successor(self, vcpus, dirty_log):
        """Returns another VM, which watches over the same other VMs."""
        vm = copy.copy(self)
        vm._begin(vcpus, dirty_log)
        return vm

    def on(self, nodes, step, **arguments):
        self.status()  # No fault is injected after a reason to abort.
        return cluster.on(nodes, step, vm=self.name, **arguments)

    def _upload(self, nodes, name, data):
        for at in range(0, len(data), CHUNK_BYTES):
            self.on(nodes, "append", name=name,
                    data=base64.b64encode(data[at:at + CHUNK_BYTES]).decode())

    def copy_files(self, initramfs):
        options = self.options
        path = f"/boot/vmlinuz-{options.kernel}"
        kernel = Path(path).read_bytes()
        results = self.on(options.hosts, "create", directory=options.directory,
                          disk_mib=DISK_MIB, kernel=path,
                          sha256=hashlib.sha256(kernel).hexdigest())
        if nodes := [node for node in results
                     if not results[node]["has_kernel"]]:
            cluster.say(f"Sending the kernel to {', '.join(nodes)}")
            self._upload(nodes, "vmlinuz", kernel)
        self._upload(options.hosts, "initrd", initramfs)

    def start(self):
        options = self.options
        with tempfile.NamedTemporaryFile("w", suffix=".xml") as file:
            print(DOMAIN.format(
                name=self.name, uuid=domain_uuid(self.name),
                type="qemu" if options.emulate else "kvm",
                memory=options.memory, used_mib=self.used_mib,
                vcpus=self.vcpus, cpu=cpu_xml(options.cpu),
                kvm=DIRTY_LOGS.get(self.dirty_log, ""),
                files=escape(f"{options.directory}/{self.name}"),
                network=self.network), file=file, flush=True)
            cluster.run("kemarictl", "define", file.name, "--disks=replicated",
                        f"--origin={self.primary}")
        locations = "".join(
            f"<rsc_location id='{self.name}-on-{node}' node='{node}' score='0' "
            f"rsc='{self.name}-clone' resource-discovery='exclusive'/>"
            for node in options.hosts)
        cluster.run("cibadmin", "--modify", "--scope=configuration",
                    "--xml-pipe", text=RESOURCE.format(self.name, locations))

    def status(self):
        """Returns the VM's pair, or {}. Raises Aborted if the run must end."""
        if self._signals:
            raise Aborted("interrupted")
        pairs = {pair["name"]: pair
                 for pair in cluster.request("status")["pairs"]}
        for name in self._others & set(pairs):
            if pairs[name]["state"] not in ("protected", "stopped"):
                raise Aborted(f"{name} has lost its protection, and takes "
                              f"precedence; see `kemarictl events {name}`")
        return pairs.get(self.name, {})

    def wait(self, what, condition, timeout_s=cluster.TIMEOUT_S):
        """Returns the VM's pair once condition(pair) is true."""
        progress_s = PROGRESS_S
        for elapsed_s in cluster.poll(timeout_s):
            pair = self.status()
            if pair and condition(pair):
                return pair
            state = pair.get("state", "not started by Pacemaker")
            state += f" ({pair['reason']})" if pair.get("reason") else ""
            if elapsed_s > progress_s:
                progress_s += PROGRESS_S
                cluster.say(f"  waiting for {what}; the VM is {state}")
        raise Failure(f"waited {timeout_s} s for {what}; the VM is {state}")

    def has_same_standby(self, pair):
        return (pair["state"] == "protected" and pair["standby"]
                and pair["standby"]["instance"] == self.standby_instance)

    def check_undisturbed(self):
        if not self.has_same_standby(self.status()):
            raise Failure("the VM lost its protection without a fault; see the "
                          "report's events, and [timeouts] in kemari.conf(5)")

    def settle(self, primary):
        """Waits for a new standby. The guest must then run on `primary`."""
        pair = self.wait("a new standby", lambda pair: (
            pair["state"] == "protected" and pair["standby"]
            and not self.has_same_standby(pair)
            and pair["network"]["state"] in ("ok", "unchecked")))
        self.primary = pair["primary"]["node"]
        self.standby = pair["standby"]["node"]
        self.standby_instance = pair["standby"]["instance"]
        if self.primary != primary:
            raise Failure(f"the guest runs on {self.primary}, not on {primary}")
        self.wait(f"Pacemaker to promote {primary}", lambda _:
                  cluster.instances(self.name).get(primary) == "Promoted")
