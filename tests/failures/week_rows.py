# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator's week: orders and situations that are nobody's failure.
None of them ends, restarts or doubles a guest."""

import os
import re
import time

from kmrtest.lab import base, cluster, power
from kmrtest.lab import pair
from rows import not_roots_member, service, sh, signal_qemu, signal_service

FORGETS_S = 65  # so long a wrong role was forgiven once
DAILY_S = 3
MONITOR_S = 11  # of a standby
SLOW_MIB_S = 8
LATE_S = 25  # what a failed promotion would lead to has been done by then


def everybody(row):
    return (row.primary, row.standby, row.third)


def pcs(node, *words):
    return pair.on(node, "nice", "pcs", *words, errors=True)


def libvirtd_away(row):
    """Stopped on both sides, by an update or a colleague; then the primary
    dies."""
    for node in (row.primary, row.standby):
        service(node, "stop", "libvirtd")
        row.undo.append(lambda node=node: service(node, "start", "libvirtd"))
    time.sleep(1)
    signal_qemu(row, row.primary, 9)


def libvirtd_first(row):
    """Stopped before the cluster: the guest goes all the same."""
    service(row.primary, "stop", "libvirtd")
    row.now()
    pcs(row.primary, "cluster", "stop", "--force")
    row.undo.append(lambda: pcs(row.primary, "cluster", "start"))
    row.undo.append(lambda: service(row.primary, "start", "libvirtd"))


def unmanaged(row):
    """A takeover that Pacemaker does not hear of for longer than a minute."""
    pcs(row.third, "resource", "unmanage", f"{row.vm}-clone")
    signal_qemu(row, row.primary, 9)
    time.sleep(FORGETS_S)
    pcs(row.third, "resource", "manage", f"{row.vm}-clone")
    time.sleep(DAILY_S)


def updated_unmanaged(row):
    """kemarid is away for a monitor or two, and the standby dies then."""
    pcs(row.third, "resource", "unmanage", f"{row.vm}-clone")
    service(row.standby, "stop", "kemarid")
    signal_qemu(row, row.standby, 9)
    time.sleep(MONITOR_S + DAILY_S)
    service(row.standby, "start", "kemarid")
    pair.wait_protected(60, lambda text: None)
    time.sleep(MONITOR_S + DAILY_S)
    pcs(row.third, "resource", "manage", f"{row.vm}-clone")
    row.now()
    pcs(row.third, "node", "standby", row.primary)
    row.undo.append(lambda: pcs(row.third, "node", "unstandby", row.primary))
    time.sleep(DAILY_S)


def emptied_early(row, ban=False):
    """As an upgrade goes: the new standby is still being filled."""
    conf = "/etc/kemari/kemari.conf"
    for node in everybody(row):
        sh(node, f"cp {conf} {conf}.aside; "
           f"printf '[replication]\\nsync_mib_s = {SLOW_MIB_S}\\n' >>{conf}; "
           "systemctl reload kemarid")
        row.undo.append(lambda node=node: sh(
            node, f"mv {conf}.aside {conf}; systemctl reload kemarid"))
    signal_qemu(row, row.standby, 9)
    base.wait_for("a new standby", lambda: pair.status().get("progress"), 30,
                  0.1)
    row.now()
    if ban:  # what `pcs resource move` does, which refuses now and then
        pcs(row.third, "resource", "ban", f"{row.vm}-clone", row.primary,
            "--promoted")
        row.undo.append(lambda: pcs(row.third, "resource", "clear",
                                    f"{row.vm}-clone"))
    else:
        pcs(row.third, "node", "standby", row.primary)
        row.undo.append(lambda: pcs(row.third, "node", "unstandby", "--all"))
    pair.wait_protected(60, lambda text: None)
    time.sleep(DAILY_S)


def promoted_late(row):
    """Fencing is switched off for a repair, and a dead node comes back late."""
    pcs(row.third, "property", "set", "stonith-enabled=false")
    pcs(row.third, "resource", "update", row.vm, "op", "promote",
        "timeout=15s")
    row.undo.append(lambda: pcs(row.third, "resource", "update", row.vm, "op",
                                "promote", "timeout=90s"))
    row.undo.append(lambda: pcs(row.third, "property", "set",
                                "stonith-enabled=true"))
    row.now()
    power.command(f"off {row.primary}")
    time.sleep(LATE_S)
    power.command(f"on {row.primary}")


def new_bridge(row):
    """`systemctl restart networking` on the guest's host."""
    row.now()
    sh(row.primary, "ip link del br-guest && ip link add br-guest type bridge "
       "stp_state 0 forward_delay 0 mcast_snooping 0 && "
       "ip link set guest master br-guest && ip link set br-guest up")


def node_in_maintenance(row):
    row.now()
    pcs(row.third, "node", "maintenance", row.primary)
    service(row.primary, "restart", "pacemaker")
    time.sleep(DAILY_S)
    pcs(row.third, "node", "unmaintenance", row.primary)
    time.sleep(DAILY_S)


def cluster_in_maintenance(row):
    """corosync and Pacemaker are updated everywhere, node after node."""
    row.now()
    pcs(row.third, "property", "set", "maintenance-mode=true")
    for node in everybody(row):
        pcs(node, "cluster", "stop", "--force")
        pcs(node, "cluster", "start")
        base.wait_for(f"{node} in the cluster", lambda: len(cluster.in_node(
            node, "crm_node", "-p").stdout.split()) == 3, 60, 0.5)
    time.sleep(DAILY_S)
    pcs(row.third, "property", "set", "maintenance-mode=false")
    time.sleep(DAILY_S)


def rebooted_in_maintenance(row):
    """Pacemaker leaves the guest where it is, and kemarid's unit does this before
    libvirt ends it."""
    pcs(row.third, "property", "set", "maintenance-mode=true")
    row.undo.append(lambda: pcs(row.third, "property", "set",
                                "maintenance-mode=false"))
    row.now()
    service(row.primary, "stop", "pacemaker")
    sh(row.primary, "until kemarictl evacuate; do sleep 0.5; done")
    pcs(row.primary, "cluster", "stop", "--force")
    power.command(f"off {row.primary}")
    time.sleep(DAILY_S)
    power.command(f"on {row.primary}")
    base.wait_for(f"{row.primary} in the cluster", lambda: len(cluster.in_node(
        row.third, "crm_node", "-p").stdout.split()) == 3, 60, 0.5)
    pcs(row.third, "property", "set", "maintenance-mode=false")


def with_storage(row):
    """Something cloned comes first, as a file system would: a node that comes
    back starts it, and the guest on another node is not concerned."""
    pcs(row.third, "resource", "create", "fs", "ocf:pacemaker:Dummy", "clone",
        "interleave=true")
    row.undo.append(lambda: pcs(row.third, "resource", "delete", "fs",
                                "--force"))
    pcs(row.third, "constraint", "order", "start", "fs-clone", "then",
        f"{row.vm}-clone")
    row.now()
    pcs(row.third, "node", "standby", row.primary)
    pair.wait_protected(60, lambda text: None)
    time.sleep(DAILY_S)
    pcs(row.third, "node", "unstandby", row.primary)
    time.sleep(DAILY_S)


def refreshed(row):
    row.now()
    for _ in range(4):
        pcs(row.third, "resource", "refresh", f"{row.vm}-clone")
        pcs(row.third, "resource", "cleanup")
    time.sleep(DAILY_S)


def token_changed(row):
    """corosync.conf is edited and read again."""
    def change(before, after):
        for node in everybody(row):
            sh(node, f'sed -i "s/token: {before}$/token: {after}/" '
               "/etc/corosync/corosync.conf")
        pair.on(row.third, "corosync-cfgtool", "-R")
        time.sleep(DAILY_S)
    row.now()
    change(1000, 2000)
    change(2000, 1000)


def third_stands_still(row):
    """Neither side of the pair: it is fenced, the pair is not concerned."""
    signal_service(row.third, "corosync", 19)
    row.now()
    time.sleep(8)


def config_away(row):
    """The XML is on a share that is not mounted just now."""
    for node in everybody(row):
        sh(node, f"mv /etc/kemari/{row.vm}.xml /etc/kemari/aside")
        row.undo.append(lambda node=node: sh(
            node, f"mv /etc/kemari/aside /etc/kemari/{row.vm}.xml"))
    row.now()
    pcs(row.third, "resource", "refresh", f"{row.vm}-clone")
    time.sleep(DAILY_S)


def configuration_reloaded(row):
    row.now()
    for node in everybody(row):
        service(node, "reload", "kemarid")
        service(node, "restart", "kemarid")


def late_start(row):
    """libvirtd starts a standby long after that was given up, and after the
    kemarid that had asked for it."""
    conf = "/etc/kemari/kemari.conf"
    sh(row.standby, f"cp {conf} {conf}.aside; "
       f"printf '[limits]\\nstart_ms = 5000\\n' >>{conf}")
    service(row.standby, "restart", "kemarid")
    row.undo.append(lambda: sh(row.standby, f"mv {conf}.aside {conf}"))
    time.sleep(DAILY_S)
    row.now()
    signal_qemu(row, row.standby, 9)
    # in the middle of it, and before there is a QEMU
    sh(row.standby, "until tail -n 1 /var/log/kemarid.out | grep -q "
       "STANDBY_STARTING; do sleep 0.02; done; "
       'read -r pid _ </run/lab/libvirtd; kill -19 "$pid"')
    base.wait_for("the start to be given up", lambda: "did not answer" in
                  (pair.status() or {}).get("reason", ""), 40, 0.2)
    service(row.standby, "restart", "kemarid")
    signal_service(row.standby, "libvirtd", 18)


WEEK_ROWS = [
    ("libvirtd-away", "no libvirtd on either side, and SIGKILL for the primary",
     "standby", libvirtd_away),
    ("libvirtd-first", "libvirtd is stopped, then the cluster, on the "
     'primary\'s node', "standby", libvirtd_first),
    ("late-start", "libvirtd starts a standby that was given up", "primary",
     late_start),
    ("unmanaged", "a takeover while the resource is unmanaged", "standby",
     unmanaged),
    ("update", "kemarid and the standby end while the resource is unmanaged",
     "standby", updated_unmanaged),
    ("early", "pcs node standby while a new standby is being filled",
     "standby", emptied_early),
    ("ban-early", "pcs resource ban while a new standby is being filled",
     "standby", lambda row: emptied_early(row, ban=True)),
    ("late", "a takeover that waits for longer than Pacemaker", "standby",
     promoted_late),
    ("bridge", 'the guest\'s bridge is made anew', "primary", new_bridge),
    ("node-maintenance", "Pacemaker is restarted on a node in maintenance",
     "primary", node_in_maintenance),
    ("maintenance", "maintenance mode, and all nodes leave and come back",
     "primary", cluster_in_maintenance),
    ("maintenance-reboot", "a host is rebooted in maintenance mode", "standby",
     rebooted_in_maintenance),
    ("with-storage", "pcs node standby and unstandby, with a clone below",
     "standby", with_storage),
    ("refresh", "pcs resource refresh and cleanup, again and again", "primary",
     refreshed),
    ("token", "corosync gets another token", "primary", token_changed),
    ("third-still", "corosync stands still on the third node", "primary",
     third_stands_still),
    ("config-away", 'the domain XML can\'t be read, and pcs resource refresh',
     "primary", config_away),
    ("reload", "kemarid reads its configuration, and is restarted",
     "primary", configuration_reloaded),
]


# ------------------------------- what ends a guest, as it should be ended

def since(at, vm="vm0"):
    return [item for item in pair.events(vm) if item["mono_us"] >= at]


def ended_well(at, vm="vm0"):
    """None, or how the guest ended instead of by its own power-off."""
    ends = [item for item in since(at, vm) if item["to"] == "KILLING" and
            item["from"] in ("SOLO", "SYNCING", "PROTECTED", "HOLDING",
                             "SHUTTING_DOWN")]
    if not ends:
        return "no guest ended" + "".join(
            "\n{node}: {from} -> {to} ({reason})".format(**item)
            for item in since(at, vm))
    bad = [item for item in ends if "powered off" not in item["reason"]]
    return f"{bad[0]['node']}: {bad[0]['from']} -> KILLING " \
        f"({bad[0]['reason']})" if bad else None


def now_us():
    return time.monotonic_ns() // 1000


def gone():
    """Nobody has a QEMU of it."""
    return all("pid=" not in sh(node, "cat /run/kemari/vm0.pid 2>/dev/null;:")
               for node in pair.powered_nodes())


def disabled_while_it_boots(report):
    """The power button is pressed before the guest can hear it."""
    node = pair.powered_nodes()[0]
    pcs(node, "resource", "disable", "vm0-clone")
    base.wait_for("the end", gone, 60, 0.5)
    pcs(node, "resource", "enable", "vm0-clone")
    base.wait_for("a boot", pair.primary, 60, 0.1)
    time.sleep(1)
    at = now_us()
    pcs(node, "resource", "disable", "vm0-clone")
    base.wait_for("the end", gone, 110, 0.5)
    problem = ended_well(at)
    pcs(node, "resource", "enable", "vm0-clone")
    pair.wait_protected(120, report.note)
    return problem


def deleted_by_force(report):
    node = pair.powered_nodes()[0]
    clone = pair.on(node, "cibadmin", "--query", "--xpath",
                    '//clone[@id="vm0-clone"]')
    at = now_us()
    pcs(node, "resource", "delete", "vm0", "--force")
    base.wait_for("the end", gone, 110, 0.5)
    problem = ended_well(at)
    pcs(node, "resource", "cleanup")
    pair.on(node, "cibadmin", "--create", "--scope", "resources", "--xml-text",
            clone)
    pair.wait_protected(120, report.note)
    return problem


def cluster_stops(report):
    """All nodes, as pcs asks them: over the network, not at one moment."""
    primary, _ = pair.sides()
    at = now_us()
    sh(primary, "(systemctl stop pacemaker) </dev/null >/dev/null 2>&1 &")
    time.sleep(0.4)
    for node in pair.others(primary):
        sh(node, "(systemctl stop pacemaker) </dev/null >/dev/null 2>&1 &")
    base.wait_for("the end", gone, 120, 0.5)
    problem = ended_well(at)
    for node in pair.powered_nodes():
        service(node, "stop", "pacemaker")
    for node in pair.powered_nodes():
        service(node, "start", "pacemaker")
    pair.wait_protected(150, report.note)
    return problem


# What `virsh migrate` leaves on the other node: a QEMU with the arguments of one
# that kemarid had started.
COPIED = ("s|</domain>|<qemu:commandline "
          "xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>"
          "<qemu:arg value='-chardev'/><qemu:arg value='socket,id=kemari,"
          "path=/run/kemari/monitor/00000000-0000-4000-8000-000000000001,"
          "server=on,wait=off'/></qemu:commandline></domain>|")


def started_by_hand(_report, change=""):
    """A colleague runs vm1 already, on the third node. It is neither joined by
    a second one nor killed; when it has ended Kemari starts it."""
    third = [node for node in pair.powered_nodes() if node not in pair.sides()][0]
    create = "resource create vm1 ocf:kemari:vm config=/etc/kemari/vm1.xml " \
        "promotable promoted-max=1 clone-max=3 notify=true interleave=true"

    def qemus():
        return {node: pid for node in pair.powered_nodes() if (pid := sh(
            node, "cat /run/libvirt/qemu/vm1.pid 2>/dev/null; :").strip())}

    sh(third, f'sed "{change}" /etc/kemari/vm1.xml >/tmp/vm1.xml; '
       "virsh create /tmp/vm1.xml")
    before = qemus()
    pcs(third, *create.split())
    problem = None
    for _ in range(20):
        time.sleep(1)
        if qemus() != before:
            problem = f"QEMUs of vm1: {before} before, {qemus()} now"
            break
    reason = (pair.kemarictl(third, "status", "vm1") or {"pairs": [{}]})["pairs"]
    if not problem and third not in reason[0].get("reason", ""):
        problem = f"nobody is told where it runs: {reason}"
    sh(third, "virsh destroy vm1")
    base.wait_for('vm1 to be Kemari\'s', lambda: (pair.status("vm1") or {}).get(
        "state") == "protected", 120, 0.5)
    second_vm_goes()
    return problem


CREATE_PAIR = "promotable promoted-max=1 clone-max=2 notify=true " \
    "interleave=true failure-timeout=60s resource-stickiness=INFINITY"


def both_protected():
    """The two nodes of vm0, and those of vm1; None unless both have two."""
    found = pair.roles("vm0"), pair.roles("vm1")
    return found if all(found) else None


def second_vm(config="/etc/kemari/vm1.xml", kind=CREATE_PAIR):
    """vm1 becomes a resource, too."""
    pcs(pair.powered_nodes()[0], *f"resource create vm1 ocf:kemari:vm config={config} "
        f"{kind}".split())
    base.wait_for("vm1 to run as it should", lambda: pair.roles("vm1") if kind
                  else pair.status("vm1"), 120, 0.5)


def second_vm_goes(resource="vm1"):
    pcs(pair.powered_nodes()[0], "resource", "delete", resource, "--force")
    base.wait_for("the end of vm1", lambda: not pair.status("vm1"), 110, 0.5)
    pcs(pair.powered_nodes()[0], "resource", "cleanup")


def one_behind_the_other():
    """Moves vm0 or vm1 until one's standby is where the other one runs; the
    first one's node."""
    for _ in range(2):
        (runs, stands), (runs1, stands1) = base.wait_for(
            "both to be protected", both_protected, 120, 0.5)
        if runs == stands1 and runs != runs1:
            return runs1
        if stands == runs1 and runs != runs1:
            return runs
        pair.on(runs, "kemarictl", "handover", "vm1")
        time.sleep(DAILY_S)
    raise base.LabError("vm0 and vm1 go round in a circle")


def kept_apart(report):
    """Two VMs are never to run on one node. Pacemaker takes one's standby from
    the other's node; then a node dies."""
    second_vm()
    node = one_behind_the_other()
    constraint = "constraint colocation add Promoted vm1-clone with " \
        "Promoted vm0-clone -INFINITY id=apart"
    pcs(node, *constraint.split())
    time.sleep(DAILY_S)
    base.wait_for("both to be protected", both_protected, 120, 0.5)
    time.sleep(DAILY_S)
    at = now_us()
    power.command(f"off {node}")
    base.wait_for("a takeover", lambda: any(
        item["from"] == "TAKING_OVER" for vm in ("vm0", "vm1")
        for item in since(at, vm)), 60, 0.5)
    base.wait_for("both to be protected, apart", lambda: (
        now := both_protected()) and now[0][0] != now[1][0], 150, 0.5)
    time.sleep(DAILY_S)
    problem = None
    for vm in ("vm0", "vm1"):
        story = since(at, vm)
        moves = sum(item["from"] == "TAKING_OVER" for item in story)
        report.note(f"{vm}: {moves} takeovers and moves")
        if any(item["to"] == "BOOTING" for item in story):
            problem = f"{vm} was started anew"
        elif moves > 2:
            problem = f"{vm} was moved {moves} times"
    pcs(pair.powered_nodes()[0], "constraint", "delete", "apart")
    second_vm_goes()
    return problem


def on_shared_file():
    """Writes file.xml, which is vm1 on an image file. Returns the image."""
    image = "/tmp/kemari-vm1.raw"  # the nodes share this machine's /tmp
    with open(image, "wb") as file:
        file.truncate(64 << 20)
    for node in pair.powered_nodes():
        text = re.sub(
            "<disk type='network'(.*?)<source.*?</source>",
            rf"<disk type='file'\1<source file='{image}'/>",
            sh(node, "cat /etc/kemari/vm1.xml"), flags=re.S)
        sh(node, f"cat >/etc/kemari/file.xml <<'END'\n{text}\nEND\n")
    return image


def in_a_group(_report):
    """What is before a VM in a group and fails takes it with it, as the manual
    says: by its power button."""
    image = on_shared_file()  # a plain VM on NBD would be refused
    second_vm("/etc/kemari/file.xml", kind="")
    node = pair.powered_nodes()[0]
    pcs(node, "resource", "create", "before", "ocf:pacemaker:Dummy")
    pcs(node, "resource", "group", "add", "both", "before", "vm1")
    time.sleep(2 * DAILY_S)
    base.wait_for("vm1 to run in its group", lambda: pair.status("vm1"), 120,
                  0.5)
    at = now_us()
    pair.on(node, "crm_resource", "-r", "before", "--fail", "-N",
            pair.status("vm1")["primary"]["node"])
    base.wait_for("vm1 to boot again", lambda: pair.status("vm1") and any(
        item["to"] == "BOOTING" for item in since(at, "vm1")), 120, 0.5)
    problem = ended_well(at, "vm1")
    second_vm_goes("both")
    os.unlink(image)
    return problem


def defined_too(_report):
    """libvirt knows the domain, and the resource names libvirt's own file: both
    stay as they are."""
    path = "/etc/libvirt/qemu/vm1.xml"
    look = f"cat {path}; virsh dumpxml --inactive --security-info vm1"
    for node in pair.powered_nodes():
        sh(node, "virsh define /etc/kemari/vm1.xml")
    before = {node: sh(node, look) for node in pair.powered_nodes()}
    second_vm(path)
    node = pair.powered_nodes()[0]
    pcs(node, "resource", "disable", "vm1-clone")
    base.wait_for("the end of vm1", lambda: not pair.status("vm1"), 110, 0.5)
    pcs(node, "resource", "enable", "vm1-clone")
    base.wait_for("vm1 to be protected", lambda: pair.roles("vm1"), 120, 0.5)
    second_vm_goes()
    changed = [node for node in pair.powered_nodes() if sh(node, look) != before[node]]
    for node in pair.powered_nodes():
        sh(node, "virsh undefine vm1")
    return f'libvirt\'s definition is another one on {changed}' if changed \
        else None


def lock_daemon(_report):
    """virtlockd keeps two domains from one image. A pair is no such thing, and
    the lock of a primary that died is in nobody's way."""
    image = on_shared_file()
    for node in pair.powered_nodes():
        sh(node, "echo 'lock_manager = \"lockd\"' >>/etc/libvirt/qemu.conf; "
           "setsid virtlockd -d")
        service(node, "restart", "libvirtd")
    second_vm("/etc/kemari/file.xml")
    primary = pair.sides("vm1")[0]
    at = now_us()
    pair.on(primary, "kill", "-9", str(pair.qemu_pid(primary, "vm1")))
    base.wait_for("a takeover", lambda: any(
        item["from"] == "TAKING_OVER" for item in since(at, "vm1")), 60, 0.5)
    base.wait_for("vm1 to be protected", lambda: pair.roles("vm1"), 120, 0.5)
    pair.on(primary, "kemarictl", "drill", "vm1")
    problem = None if pair.sides("vm1")[0] == primary else "it did not go back"
    second_vm_goes()
    for node in pair.powered_nodes():
        sh(node, "sed -i /lock_manager/d /etc/libvirt/qemu.conf; "
           "kill $(cat /run/virtlockd.pid)")
        service(node, "restart", "libvirtd")
    os.unlink(image)
    return problem


def parameter_changed(report):
    """Another file for the same domain: the guest boots anew. After a handover
    Pacemaker restarts only the primary's instance."""
    def update(path):
        pair.on(node, "crm_resource", "--wait")
        at = now_us()
        pcs(node, "resource", "update", "vm0", f"config={path}")
        base.wait_for("the end", lambda: any(
            item["to"] == "KILLING" for item in since(at)), 110, 0.5)
        pair.wait_protected(150, report.note)
        return ended_well(at)

    node = pair.powered_nodes()[0]
    for name in pair.powered_nodes():
        sh(name, "cp /etc/kemari/vm0.xml /etc/kemari/new.xml")
    problem = update("/etc/kemari/new.xml")
    pair.on(node, "kemarictl", "handover", "vm0")
    pair.wait_protected(150, report.note)
    return update("/etc/kemari/vm0.xml") or problem


WEEK_AFTERWARDS = [
    ("by-hand", "a VM that somebody started with virsh becomes a resource",
     started_by_hand),
    ("migrated", 'the same, and its QEMU has the arguments of one of Kemari\'s',
     lambda report: started_by_hand(report, COPIED)),
    ("haclient", "what a member of haclient may do", not_roots_member),
    ("disable-early", "pcs resource disable while the guest boots",
     disabled_while_it_boots),
    ("parameter", "pcs resource update with another file", parameter_changed),
    ("delete", "pcs resource delete --force", deleted_by_force),
    ("apart", "two VMs that are never to run on one node, and it dies",
     kept_apart),
    ("group", "a plain VM in a group, and what is before it fails",
     in_a_group),
    ("lockd", "libvirt locks images, and the primary dies", lock_daemon),
    ("defined", "the domain XML is the one in /etc/libvirt/qemu", defined_too),
    ("all-stop", "the whole cluster is stopped, not at one moment",
     cluster_stops),
]
