# SPDX-License-Identifier: GPL-2.0-or-later
"""A protected guest on two nodes that are virtual machines, for storage that
needs a kernel of its own. The guest runs under the nodes' KVM."""

import concurrent.futures
import os
import time

from kmrtest.lab import base, cluster, tap
from kmrtest.lab.tap import check, need, note
from kmrtest.lab.client import PORT, Client, find_client
from kmrtest.lab import pair
from kmrtest.lab import timeline

HOSTS = ["node1", "node2"]
LITTLE = "node3"  # the only fast node: all questions go to it
LIMIT_S = 600
# An emulator in an emulator is silent for longer than a host should be. The
# beats of the direct port would take a third of such a node's time.
PATIENT = '''
[cluster]
direct_port = 0
[replication]
tls = no
[limits]
lost_ms = 10000
silent_ms = 3000
start_ms = 120000
ready_ms = 180000
'''
# kemarid starts four at once, and ends each after 5 s. On a busy machine none
# would ever get through.
ONE_BY_ONE = '''#!/bin/sh
exec 9>/run/attrd_updater.lock
flock 9
setsid /usr/sbin/attrd_updater "$@" >/dev/null 2>&1
'''


def shell(node, script):
    return pair.on(node, "bash", "-ec", script)


def on_all(nodes, script):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: shell(node, script), nodes))


def within(seconds, condition):
    """Each look costs a node that is a virtual machine its time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(2)
    return True


def now_us():
    return time.monotonic_ns() // 1000


def overview():
    return tap.inside(LITTLE, "kemarictl status; crm_mon -1Arf").stdout


def give_disk(name, device):
    """One thread of the guest writes with O_DSYNC all the time."""
    on_all(HOSTS, f'''
        sed -i -e "s/type='qemu'/type='kvm'/; s/'MiB'>256</'MiB'>128</" \\
            -e 's/ witness.port/ witness.writers=1&/' \\
            -e "s/<disk type='network'/<disk type='block'/" \\
            -e "/<source protocol/,/<.source>/c <source dev='{device}'/>" \\
            /etc/kemari/{name}.xml
        sync''')


class Guest:
    """A protected VM under its client."""

    def __init__(self, name, kind, ordinary):
        self.name = name
        self.kind = kind
        self.primary = self.standby = None
        self.client = Client(find_client(), name, connections=2,
                             interval_ms=200, first_s=LIMIT_S, last_s=60)
        if ordinary:
            self.client.make_ordinary(100)

    def is_calm(self):
        """Protected, and Pacemaker has nothing more in mind."""
        answer = pair.kemarictl(LITTLE, "status", self.name) or {}
        now = (answer.get("pairs") or [{}])[0]
        if now.get("state") != "protected" or not now.get("standby"):
            return False
        self.primary = now["primary"]["node"]
        self.standby = now["standby"]["node"]
        return cluster.in_node(LITTLE, "crm_resource", "--wait",
                               "--timeout=5s").returncode == 0

    def protected(self, text, primary=None):
        need(within(LIMIT_S, self.is_calm) and primary in (None, self.primary),
             f"{self.kind}: {text}", overview())

    def start_client(self):
        console = f"cat /var/log/libvirt/qemu/{self.name}-console.log"
        need(within(LIMIT_S, lambda: "ready on port" in
                    shell(self.primary, console)), f"{self.kind}: the guest is up")
        # The client gives up if it can't connect within seconds.
        need(within(LIMIT_S, lambda: tap.lab(
            "client", "timeout", "3", "bash", "-c",
            f": </dev/tcp/{self.client.host}/{PORT}").returncode == 0),
            f"{self.kind}: ... and can be reached")
        self.client.start()

    def answers(self, since, seconds=LIMIT_S):
        return within(seconds, lambda: self.client.answers_since(since) > 10)

    def goes_on(self, text, at):
        """Notes the client's longest wait since the fault."""
        need(self.answers(at + 15000000), f"{self.kind}: {text}", overview())
        times = timeline.reply_times(self.client.log)
        wait = max(new - old for old, new in zip(times, times[1:]) if new > at)
        note(f"{self.kind}: the client waited {wait / 1e6:.1f} s")

    def kill_qemu(self):
        pid = pair.qemu_pid(self.primary, self.name)
        at = now_us()
        shell(self.primary, f"kill -9 {pid}")
        self.goes_on('the primary\'s QEMU is killed, and the guest goes on', at)
        self.protected("... and is protected again", self.standby)

    def check_ledger(self):
        verdict = self.client.stop()
        check(verdict["good"], f"{self.kind}: the ledger is good", verdict)
        note({key: value for key, value in verdict.items() if key != "gaps"})


def make_patient():
    on_all(base.nodes(), f'''
        echo '{ONE_BY_ONE}' >/usr/local/sbin/attrd_updater
        chmod +x /usr/local/sbin/attrd_updater
        echo '{PATIENT}' | tee /etc/kemari/lab.conf >>/etc/kemari/kemari.conf
        systemctl restart kemarid''')
    shell(LITTLE, "pcs resource op defaults update timeout=300s")


def configure(commands):
    """Pacemaker gets them all at once, with long time-outs and rare monitors."""
    shell(LITTLE, f'''
        cib=/run/cib.xml
        export PCS="pcs -f $cib"
        pcs cluster cib $cib
        {commands}
        sed -Ei -e 's/ timeout="[0-9]+s?"/ timeout="300s"/' \\
            -e 's/ interval="([1-9][0-9])s"/ interval="6\\1s"/' $cib
        pcs cluster cib-push $cib --config''')


def create(name, parameters):
    configure(f'''
        $PCS resource create {name} ocf:kemari:vm config=/etc/kemari/{name}.xml \\
            {parameters} promotable promoted-max=1 notify=true interleave=true \\
            failure-timeout=60s resource-stickiness=INFINITY
        $PCS constraint location add little {name}-clone {LITTLE} -- -INFINITY \\
            resource-discovery=never''')


def run(test, diagnosis):
    """Runs TEST in a new lab; the exit code. If it breaks off, each node runs
    the command DIAGNOSIS."""
    # Under emulation in such a node, the guest does not get through its boot.
    os.environ["KEMARI_VM_CPU"] = "EPYC,+svm,+npt"
    cluster.check_free()
    try:
        cluster.up(3, HOSTS)
        make_patient()
        test()
    except (tap.Broken, base.LabError) as problem:
        check(False, "the test comes to its end", problem)
        for node in pair.powered_nodes() if cluster.is_up() else []:
            note(tap.inside(node, "hostname; tail -n 30 /var/log/kemarid.out; "
                            + diagnosis).stdout)
    finally:
        if "KEMARI_LAB_KEEP" not in os.environ:
            cluster.down()
    return tap.end()
