# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a protected guest in VM nodes, where all takes ten times as long."""

import concurrent.futures

from kmrtest.lab import cluster, faults, pair, vm
from kmrtest.lab.client import Client
from kmrtest.wait import wait_for

HOSTS = ("node1", "node2")
# This namespace node never runs the guest. It is fast, so queries go to it.
QUORUM_NODE = "node3"
TIMEOUT_S = 600
# A VM node needs these [timeouts] to start a QEMU.
SLOW_START = "qemu_start_ms = 120000\nstandby_ready_ms = 180000\n"
# Heartbeats on the direct port would take a third of a VM node's time, and TLS
# would run on emulated AES instructions.
SETTINGS = """
[cluster]
heartbeat_port = 0
[replication]
tls = no
[timeouts]
stream_ms = 20000
heartbeat_ms = 3000
handover_ms = 60000
""" + SLOW_START
# These are options of the `lab` marker. Without KVM, a guest in a VM node does
# not get through its boot.
KVM_HOSTS = {
    "why": "both hosts need a kernel of their own, and emulation is too slow "
           "for TLS, heartbeats and the default timeouts",
    "vm_nodes": HOSTS, "vm_cpu": "EPYC,+svm,+npt", "token_ms": 10000,
    "settings": SETTINGS,
}
# On a busy VM node, concurrent attrd_updaters exceed kemarid's first timeout of
# 5 s. This wrapper saves the retries with longer timeouts.
SERIAL_ATTRD_UPDATER = """#!/bin/sh
exec 9>/run/attrd_updater.lock
flock 9
setsid /usr/sbin/attrd_updater "$@" >/dev/null 2>&1
"""
WATCHDOG_FENCING = """<configuration><crm_config>
<cluster_property_set id='cib-bootstrap-options'>
<nvpair id='timeout' name='stonith-watchdog-timeout' value='{timeout_s}'/>
<nvpair id='limit' name='stonith-timeout' value='{limit_s}'/>
</cluster_property_set></crm_config><resources>
<primitive id='fence-lab'><instance_attributes id='fence-lab-attributes'>
<nvpair id='fence-lab-hosts' value='{other}'/></instance_attributes></primitive>
<primitive id='watchdog' class='stonith' type='fence_watchdog'>
<instance_attributes id='watchdog-attributes'>
<nvpair id='watchdog-hosts' name='pcmk_host_list' value='{nodes}'/>
</instance_attributes></primitive></resources></configuration>"""


def wait(what, condition):
    """Polls slowly, because each query takes CPU time from the VM nodes."""
    __tracebackhide__ = True
    return wait_for(what, condition, TIMEOUT_S, 1)


def on_hosts(script):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: pair.shell(node, script), HOSTS))


def edit_domain(script):
    """Runs a sed script on the domain XML of both hosts."""
    on_hosts(f'sed -i "{script}" /etc/kemari/vm0.xml; sync')


def use_kvm():
    """The kernel's self-tests of its ciphers would prolong the boot."""
    edit_domain("s/domain type='qemu'/domain type='kvm'/\n"
                "s/ quiet / cryptomgr.notests&/\n"
                "/<vcpu>/a <cpu mode='host-passthrough'/>")


def use_block_device(device):
    """Gives the guest this disk, and a thread that writes with O_DSYNC."""
    edit_domain("s/ workload.port/ workload.writers=1&/\n"
                "s/<disk type='network'/<disk type='block'/\n"
                f"/<source protocol/,/<.source>/c <source dev='{device}'/>")


def use_watchdog(nodes, other, timeout_s):
    """SBD fences these VM nodes, and the PDU only the node `other`."""
    # The fencer of Pacemaker 2.1.5 misses the exit of a running agent while it
    # reads the metadata of a new device.
    pair.on(other, "crm_resource", "--wait")
    pair.on(other, "cibadmin", "--modify", "--xml-text",
            WATCHDOG_FENCING.format(nodes=" ".join(nodes), other=other,
                                    timeout_s=timeout_s, limit_s=2 * timeout_s))


def configure(commands):
    """Applies $PCS commands at once, with long timeouts and rare monitors."""
    edit_domain("s/'MiB'>256</'MiB'>128</")
    for node in filter(vm.is_vm, HOSTS):
        faults.install_wrapper(node, "attrd_updater", SERIAL_ATTRD_UPDATER)
    pair.shell(QUORUM_NODE, f"""
        crm_attribute --type op_defaults --name timeout --update 300s
        cib=/run/cib.xml
        export PCS="pcs -f $cib"
        cibadmin --query >$cib
        {commands}
        sed -Ei -e 's/ timeout="[0-9]+s?"/ timeout="300s"/' \\
            -e 's/ interval="([1-9][0-9])s"/ interval="6\\1s"/' $cib
        pcs cluster cib-push $cib --config""")


def create(parameters="", more_commands=""):
    configure(f"""
        $PCS resource create vm0 ocf:kemari:vm config=/etc/kemari/vm0.xml \\
            {parameters} promotable promoted-max=1 notify=true \\
            interleave=true failure-timeout=60s resource-stickiness=INFINITY
        $PCS constraint location add quorum-only vm0-clone {QUORUM_NODE} \\
            -- -INFINITY resource-discovery=never
        {more_commands}""")


def status():
    return pair.status(nodes=[QUORUM_NODE]) or {}


def wait_primary(node, timeout=120):
    wait_for(f"the guest to run on {node}",
             lambda: pair.primary([QUORUM_NODE]) == node, timeout, 0.5)


def settled():
    """Returns the status if vm0 is protected, and Pacemaker has caught up."""
    now = pair.wait_protected(TIMEOUT_S, nodes=[QUORUM_NODE])
    located = cluster.in_node(
        QUORUM_NODE, "sh", "-c", "crm_resource --wait --timeout=5s && "
        "crm_resource --locate --resource vm0-clone").stdout
    promoted = any(f"{now['primary']['node']} {role}" in located
                   for role in ("Promoted", "Master"))
    return promoted and status().get("generation") == now["generation"] and now


class Guest:
    """Waits until vm0 is protected, and starts its client.

    `primary` and `standby` name the nodes as wait_protected() last found them.
    """

    def __init__(self):
        self.primary = self.standby = None
        self.wait_protected()
        wait("the guest to boot", lambda: any(cluster.in_node(
            node, "grep", "-q", "ready on port",
            "/var/log/libvirt/qemu/vm0-console.log").returncode == 0
            for node in (self.primary, self.standby)))
        self.client = Client(connections=2, interval_ms=200, first_s=TIMEOUT_S,
                             last_s=60)
        self.client.start()

    def wait_protected(self, on=None):
        """Also asserts that the guest runs on the node `on`, if given."""
        now = wait("Pacemaker to settle", settled)
        self.primary = now["primary"]["node"]
        self.standby = now["standby"]["node"]
        assert on in (None, self.primary), \
            f"the guest runs on {self.primary}, and not on {on}"

    def wait_resumed(self, on, fault_us):
        """Waits for answers from `on`. Returns the longest outage in ms."""
        wait_primary(on, TIMEOUT_S)
        self.client.wait_for_answers(timeout=TIMEOUT_S)
        return self.client.longest_gap_ms(fault_us)

    def move_to(self, node):
        if self.primary != node:
            pair.on(self.primary, "kemarictl", "handover", "vm0")
            wait_primary(node)
            self.wait_protected(on=node)
            self.client.wait_for_answers(timeout=TIMEOUT_S)

    def verify(self):
        """Stops the client if it runs, and asserts that it has lost nothing."""
        client, self.client = self.client, None
        if client:
            client.verify()
