# SPDX-License-Identifier: GPL-2.0-or-later
"""A member of kemari-readers looks at a cluster, and root works beside it."""

import contextlib
import re

import pytest

from kmrtest.lab import cluster, ledger, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

USER = "setpriv --reuid=nobody --regid=nogroup"
MEMBER, OUTSIDER = f"{USER} --groups=kemari-readers", f"{USER} --clear-groups"
SECRET = "s3cret"


def kemarictl(user, command):
    return cluster.in_node("node3", *f"{user} kemarictl {command}".split())


def words(done):
    """Returns what does not change from one second to the next."""
    return done.returncode, set(re.findall(r"[a-z_]{4,}",
                                           done.stdout + done.stderr))


@pytest.fixture
def vm(guest):
    """The VM's definition and a fence device have a secret in the CIB."""
    guest.define()
    guest.install("node1")
    guest.create_image("node2")
    xml = live_path("node1", guest.xml)
    xml.write_text(xml.read_text().replace(
        "</name>", f"</name><description>{SECRET}</description>", 1))
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        kemarictl start {guest.name}
        kemarictl protect {guest.name}
        pcs stonith create spare-fence fence_lab password={SECRET} \\
            pcmk_host_list=none --disabled --force""")
    pacemaker.settle()
    yield guest
    pair.shell("node1", "pcs stonith delete spare-fence")


def test_member_sees_what_root_sees_and_no_secret(vm):
    assert SECRET in vm.kemarictl("node3", "dumpxml")
    for command in ("status", f"status {vm.name}", "status --full", "overview",
                    "events", "events --verbose", "health", "streams",
                    "metrics", "doctor", "domains"):
        for form in "text", "json":
            line = f"{command} --output-as={form}"
            before, seen, after = (kemarictl(user, line)
                                   for user in ("", MEMBER, ""))
            assert words(seen) in (words(before), words(after)), line
            assert not re.search(f"{SECRET}|<domain|the same on all nodes of",
                                 seen.stdout + seen.stderr), line
        assert vm.name not in kemarictl(OUTSIDER, command).stdout

    sides = pair.sides(vm.name)
    for command in ("dumpxml", "handover", "takeover", "stop", "resync",
                    "verify", "drill", "undefine", "stop --dry-run"):
        done = kemarictl(MEMBER, f"{command} {vm.name}")
        assert done.returncode != 0 and SECRET not in done.stdout, command
    assert pair.sides(vm.name) == sides


def test_root_works_beside_busy_readers(vm):
    loop = "while [ ! -e /run/enough ]; do kemarictl {} >/dev/null; done"
    primary, standby = pair.sides(vm.name)
    with contextlib.ExitStack() as stack:
        for command in "doctor", "streams", "status", "events", "overview":
            stack.enter_context(cluster.spawn(
                "node3", *MEMBER.split(), "sh", "-c", loop.format(command)))
        stack.callback(live_path("node3", "/run/enough").touch)
        assert "only this node" not in assert_kemarictl("node3", "doctor", None)
        assert_kemarictl("node3", f"handover {vm.name}", 0,
                         f"{vm.name} has moved from {primary} to {standby}")
        assert_kemarictl("node3", f"protect {vm.name}", 0, "is protected")
    live_path("node3", "/run/enough").unlink()
    assert not pair.failed_actions()
    assert_kemarictl("node3", f"stop {vm.name} --dry-run", 0,
                     "killed if it still runs after 180 s")
