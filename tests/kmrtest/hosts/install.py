# SPDX-License-Identifier: GPL-2.0-or-later
"""Installs Kemari on the hosts, by the commands in its documentation."""

import hashlib
import re
import textwrap
from pathlib import Path

from kmrtest import build
from kmrtest.hosts import machines, ssh, state
from kmrtest.hosts.machines import HOSTS

GUEST_ADDRESS = "10.77.3.50"
EMULATOR = "/usr/libexec/kemari/qemu-system-x86_64-10.0"
IMAGES = "/var/lib/libvirt/images"
REPLICA = IMAGES + "/vm0.qcow2"
REPLICA_SIZE = "64M"
REPLICA_XML = f"""<disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/>
      <source file='{REPLICA}'/>
      <target dev='vda' bus='virtio'/>
    </disk>"""

# The remaining constants adapt timeouts and intervals to emulated hosts.
# They are in the hosts' time: see slow-clock.c.
KEMARI_CONF = """
[cluster]
heartbeat_interval_ms = 500
[replication]
checkpoint_interval_ms = 1000
[timeouts]
heartbeat_ms = 5000
stream_ms = 15000
handover_ms = 120000
qemu_start_ms = 300000
standby_ready_ms = 400000
"""
# pcs lists all unit files again and again, and enabling a SysV script reloads
# systemd twice more. Both take minutes in all.
TUNE_PCS = r"""
cat >/usr/local/sbin/pcs-systemctl <<'END'
#!/bin/sh
[ "$1" != list-unit-files ] ||
    set -- "$@" 'corosync*' 'pacemaker*' 'pcsd*' 'sbd*'
SYSTEMD_BUS_TIMEOUT=600 SYSTEMCTL_SKIP_SYSV=1 exec systemctl "$@"
END
chmod +x /usr/local/sbin/pcs-systemctl
cat >>"$(dpkg -L pcs | grep '/pcs/settings\.py$')" <<'END'
default_request_timeout = 900
systemctl_binary = systemctl_exec = "/usr/local/sbin/pcs-systemctl"
END
"""
TUNE_TOKEN = "sed -i '/^totem {/a token: 10000' /etc/corosync/corosync.conf"
# Without a cipher, ipmitool waits 10 s for a list that ipmi_sim never sends.
FENCE_DEVICE = """<primitive id="{0}">
<instance_attributes id="{0}-instance_attributes">
<nvpair id="{0}-cipher" name="cipher" value="3"/>
<nvpair id="{0}-monitor" name="pcmk_monitor_timeout" value="300"/>
<nvpair id="{0}-reboot" name="pcmk_reboot_timeout" value="300"/>
<nvpair id="{0}-off" name="pcmk_off_timeout" value="300"/>
</instance_attributes><operations>
<op id="{0}-monitor-interval-60s" name="monitor" interval="1h" timeout="300s"/>
<op id="{0}-start" name="start" interval="0s" timeout="300s"/>
</operations></primitive>"""
TUNE_FENCING = "cibadmin --modify -X '<resources>{}</resources>'".format(
    "".join(FENCE_DEVICE.format(f"ipmi{n}") for n in (1, 2, 3)))
TUNE_OPERATIONS = r"""
cibadmin --query --xpath "//primitive[@id='vm0']/operations" |
    sed -E -e '1i <primitive id="vm0">' -e '$a </primitive>' \
        -e 's/ timeout="[0-9]+s?"/ timeout="400s"/' \
        -e 's/ interval="1([01])s"/ interval="3\1s"/' |
    cibadmin --modify --xml-pipe
"""
# Pacemaker starts no resource until that has its longer timeouts.
HOLD_RESOURCES = "crm_attribute --name stop-all-resources --update true"
RELEASE_RESOURCES = "crm_attribute --name stop-all-resources --delete"
# `adopt` refuses a cluster that holds its resources. It creates the resource
# and waits for it, so that is tuned meanwhile.
AWAIT_RESOURCE = """
until cibadmin --query --xpath "//primitive[@id='vm0']"; do sleep 2; done
"""
# libvirt's first probe of an emulator could outlast the checks of `adopt`.
PROBE_EMULATORS = ("virsh capabilities && "
                   f"virsh domcapabilities --emulatorbin {EMULATOR}")
# Saved hosts have the packages of an earlier build.
UPDATE_PACKAGES = "dpkg --install --skip-same-version --force-confold *.deb"
# Nothing needs pcsd after the setup, and its start is half of a reboot.
STOP_PCSD = "systemctl mask --now --no-reload pcsd pcsd-ruby"


def join_lines(text):
    """Removes the shell's line continuations."""
    return re.sub(r"\\\n +", "", text)


def code_blocks(page, heading):
    """Returns the code blocks of a section or a subsection of the manual."""
    _, level, rest = re.split(rf"\n(##+) {re.escape(heading)}\n",
                              (build.TOP / page).read_text())
    section = re.split(rf"\n#{{2,{len(level)}}} ", rest)[0]
    return [textwrap.dedent(block) for block in re.findall(
        r"```\w+\n(.*?) *```", section, re.S)]


def documented_commands(page, heading):
    """Yields (hosts, command) for the first code block under a heading.

    A comment line selects the hosts for the commands that follow it.
    """
    comments = {"# On every node:": HOSTS, "# On node1:": HOSTS[:1]}
    hosts = HOSTS[:1]
    for line in join_lines(code_blocks(page, heading)[0]).splitlines():
        if line.startswith("#"):
            hosts = comments[line]
        elif line:
            yield hosts, line


def cluster_commands():
    *steps, _adoption = documented_commands("README.md", "Install")
    return steps


def vm_commands(disks):
    """Returns the rest of the installation, for "shared" or "replicated"."""
    if disks == "replicated":
        return list(documented_commands("README.md", "Install"))[-1:]
    return list(documented_commands("docs/storage.md",
                                    "Creating the resource by hand"))


def domain_xml(disks):
    """Adapts the lab's domain."""
    text = (build.TESTS / "lab/vm0.xml.in").read_text()
    changes = {
        "@GUEST@": IMAGES,
        "@QEMU@": EMULATOR,
        "br-guest": "br0", r"10\.77\.4\.50": GUEST_ADDRESS,
        r"'MiB'>\d+<": "'MiB'>128<",
        "<cmdline>": "<cmdline>mitigations=off cryptomgr.notests "}
    if not machines.are_containers():  # TCG inside TCG is too slow.
        changes["type='qemu'>"] = "type='kvm'><cpu mode='host-passthrough'/>"
    if disks == "replicated":
        changes["(?s)<disk .*</disk>"] = REPLICA_XML
        # The domain to adopt runs in Debian's QEMU, with vhost-net.
        changes["<emulator>.*</emulator>|<driver name='qemu'/>"] = ""
    for pattern, replacement in changes.items():
        text, count = re.subn(pattern, replacement, text)
        assert count, f"vm0.xml.in has no {pattern}"
    return text


def copy_guest(host):
    ssh.copy(host, [build.guest() / "vmlinuz", build.guest() / "initrd"],
             IMAGES)


def create_vm(host, disks):
    copy_guest(host)
    if disks == "shared":
        ssh.run(host, "cat >/etc/kemari/vm0.xml", domain_xml(disks))
    elif host == "node1":
        ssh.run(host, f"qemu-img create -f qcow2 {REPLICA} {REPLICA_SIZE}")
        ssh.run(host, "virsh define /dev/stdin", domain_xml(disks))


def prepare_adoption():
    ssh.run("node1", RELEASE_RESOURCES)
    ssh.on_each(HOSTS, ssh.run, PROBE_EMULATORS)
    ssh.run("node1", "cat >tune; setsid -f sh -e tune </dev/null &>tune.log",
            AWAIT_RESOURCE + TUNE_OPERATIONS)


def boot_plain_guest():
    ssh.run("node1", "virsh list --name | grep -qx vm0 || virsh start vm0")
    ssh.run("node1", f"until ping -c1 {GUEST_ADDRESS}; do sleep 1; done")


def before(command):
    """Starts the guest that `adopt` expects, and prepares the slow hosts."""
    if command.startswith("kemarictl adopt"):
        boot_plain_guest()
        prepare_adoption()


def after(command):
    """Does what the test has to add after a documented command."""
    if command.startswith("apt install"):
        ssh.on_each(HOSTS, ssh.run, "cat >>/etc/kemari/kemari.conf",
                    KEMARI_CONF)
        ssh.on_each(HOSTS, ssh.run, "sh -e", TUNE_PCS)
    elif command.startswith("pcs cluster setup"):
        ssh.on_each(HOSTS, ssh.run, TUNE_TOKEN)
        ssh.run("node1", f"corosync-cfgtool -R && {HOLD_RESOURCES}")
        ssh.on_each(HOSTS, ssh.run, STOP_PCSD)
    elif "pcs stonith create" in command:
        ssh.run("node1", TUNE_FENCING)
        ssh.on_each(HOSTS, ssh.run, PROBE_EMULATORS)
    elif command.startswith("pcs resource create"):
        ssh.run("node1", TUNE_OPERATIONS)
        ssh.run("node1", RELEASE_RESOURCES)


def run(commands):
    def run_one(hosts, command):
        before(command)
        ssh.on_each(hosts, ssh.run, command)
        after(command)

    for hosts, command in commands:
        state.once(command, run_one, hosts, command)


def saved_name():
    """Returns a hash of all that a mere update of the packages would skip."""
    digest = hashlib.sha256(repr(cluster_commands()).encode())
    for path in (Path(__file__),
                 *sorted(build.TOP.glob("packaging/**/debian/*inst"))):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:16]


def install_cluster():
    """Installs and saves a cluster without a VM, or updates a saved one."""
    run(cluster_commands())
    state.once("saving the hosts", machines.save, saved_name())
    ssh.on_each(HOSTS, ssh.run, UPDATE_PACKAGES)
    state.wait_all_online("node1")


def install(disks):
    install_cluster()
    state.once("creating the VM", ssh.on_each, HOSTS, create_vm, disks)
    run(vm_commands(disks))
