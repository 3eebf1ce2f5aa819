# SPDX-License-Identifier: GPL-2.0-or-later
"""A backup freezes a guest that has the real guest agent, and never for good.

The guest has the test kernel, an ext4 file system, and only qemu-ga.
"""

import re
import shutil
import time

import pytest

from kmrtest import build
from kmrtest.lab import base, configure, faults, ledger, pair
from kmrtest.lab.backups import Backup, intercept, outside
from kmrtest.lab.disks import live_path
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

INIT = """#!/busybox sh
/busybox mkdir /proc /mnt
/busybox mount -t proc proc /proc
mount -t devtmpfs dev /dev
for name in $(cat /modules/order) virtio_console.ko; do
    insmod /modules/$name
done
mount -t ext4 /dev/vda /mnt
mkdir /sbin
ln -s /busybox /sbin/hwclock  # qemu-ga sets no time without it.
printf '#!/busybox sh\\nsync; poweroff -f\\n' >/sbin/shutdown
chmod +x /sbin/shutdown
until [ -e /dev/vport?p1 ]; do sleep 0.1; done
exec /usr/sbin/qemu-ga --statedir=/ --path /dev/vport?p1
"""
CHANNEL = ("<channel type='unix'>"
           "<target type='virtio' name='org.qemu.guest_agent.0'/></channel>")


def build_initrd():
    """Appends an archive with another /init to the test guest's initrd."""
    path, agent = f"{base.SHARED}/initrd", "/usr/sbin/qemu-ga"
    root = outside(path + ".d")
    root.mkdir()
    base.run(["cp", "--parents", "-t", root, agent,
              *re.findall(r"/\S+", base.run(["ldd", agent]).stdout)])
    shutil.copy("/bin/busybox", root)
    (root / "init").write_text(INIT)
    (root / "init").chmod(0o755)
    shutil.copy(build.guest() / "initrd", outside(path))
    base.run(["env", "-C", root, "sh", "-c",
              "find . | cpio -o -H newc | gzip -1 >>../initrd"])
    return path


def freeze_status(node):
    return pair.output(node, "virsh qemu-agent-command agent "
                       """'{"execute": "guest-fsfreeze-status"}'""")


def wait_thawed(node, timeout):
    wait_for("the guest to be thawed",
             lambda: "thawed" in freeze_status(node), timeout, 1)


def deploy():
    guest = ledger.LedgerVM("agent")
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define()
    boot = (f"<kernel>{build.guest()}/vmlinuz</kernel>"
            f"<initrd>{build_initrd()}</initrd>"
            "<cmdline>quiet no_timer_check</cmdline></os>")
    for node in ledger.NODES:
        guest.create_image(node)
        xml = live_path(node, guest.xml)
        xml.write_text(xml.read_text().replace(">16<", ">160<").replace(
            "</os>", boot).replace("</devices>", CHANNEL + "</devices>"))
    base.run(["mkfs.ext4", guest.file("node1")])
    guest.create()
    wait_thawed("node1", 120)
    return guest


def needs_recovery(image):
    """ext4 has this flag while it is mounted and not frozen."""
    raw = f"{base.DATA}/file-system"
    base.run(["qemu-img", "convert", "-U", image, raw])
    return "needs_recovery" in base.run(["dumpe2fs", "-h", raw]).stdout


@pytest.fixture
def guest(lab):
    return lab.once(deploy)


def test_backups_have_a_frozen_file_system(guest):
    node, _ = guest.wait_protected()
    assert needs_recovery(guest.file(node))
    backup = Backup(node, "agent")
    assert not needs_recovery(backup.image)
    assert "crash-consistent" not in backup.text
    assert "thawed" in freeze_status(node)
    pair.on(node, "virtnbdbackup", "-n", "--raw", "-d", "agent", "-o",
            f"{base.SHARED}/copy")
    assert not needs_recovery(outside(f"{base.SHARED}/copy/vda.copy.data"))
    assert "thawed" in freeze_status(node)


def test_backup_that_is_killed_in_the_freeze_thaws(guest):
    node, _ = guest.wait_protected()
    done = intercept(node, f"backup agent {base.SHARED}", "virsh",
                     "backup-begin")
    assert done.returncode != 0
    assert "thawed" in freeze_status(node)


def test_early_thaw_is_reported(guest):
    node, _ = guest.wait_protected()
    done = intercept(node, f"backup agent {base.SHARED}", "virsh",
                     "backup-begin", "virsh domfsthaw agent")
    assert done.returncode == 0 and "crash-consistent" in done.stderr


def test_reboot_asks_the_agent(guest):
    """This guest ignores its power button."""
    primary, standby = guest.wait_protected()
    pair.assert_kemarictl(standby, "reboot agent", 0, f"runs on {primary}")
    wait_thawed(primary, 120)
    assert not pair.failed_actions()


def test_takeover_thaws(guest):
    primary, standby = guest.wait_protected()
    pair.on(primary, "virsh", "domfsfreeze", "agent")
    faults.signal_qemu(primary, vm="agent")
    wait_thawed(standby, 45)  # The limit for any freeze is longer.
    assert not needs_recovery(Backup(standby, "agent").image)


def test_forgotten_freeze_ends(guest):
    node, _ = guest.wait_protected()
    pair.on(node, "virsh", "domfsfreeze", "agent")
    assert "frozen" in freeze_status(node)
    wait_thawed(node, 120)


def test_clock_is_set_on_request(guest):
    def lag_s():
        return time.time() - int(
            pair.on(node, "virsh", "domtime", "agent").split()[1])

    node, _ = guest.wait_protected()
    pair.shell(node, "virsh suspend agent; sleep 10; virsh resume agent")
    time.sleep(6)  # kemarid has asked the agent by now.
    assert lag_s() > 9
    configure.kemarid(node, "[guest]", "set_clock = yes")
    wait_for("the clock to be set", lambda: lag_s() < 3, 60, 1)
    configure.kemarid(node)
