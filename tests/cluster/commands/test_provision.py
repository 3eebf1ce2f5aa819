# SPDX-License-Identifier: GPL-2.0-or-later
"""`doctor` finds what a host lacks, and `provision` gives it that."""

import re

import pytest

from kmrtest.lab import ledger, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def test_new_hosts_get_their_replicas(guest):
    def doctor():
        return assert_kemarictl("node3", "doctor --here", None)

    guest.define()
    guest.install("node1")
    pair.shell("node3", f"mount -t tmpfs -o size=100m none {guest.directory}")
    pair.shell("node1", f"kemarictl define {guest.xml} --disks=replicated; "
               f"kemarictl start {guest.name}")
    guest.write(protected=False)
    advice = f"run: kemarictl provision {guest.name}"
    assert advice in doctor()
    guest.wait_for_output("node1", "status", "run: kemarictl provision")
    assert_kemarictl("node3", "provision --all --dry-run", 0, "will get")
    assert not guest.file("node3").exists()

    assert_kemarictl("node3", "provision --all", 0, "node2: created")
    guest.write()
    assert "created" not in assert_kemarictl("node2", "provision --all", 0)
    guest.write()
    assert guest.image("node3") not in doctor()

    pair.shell("node3", f"fallocate -l 94M {guest.directory}/ballast")
    assert f"{guest.image('node3')} is 9" in doctor()


def test_read_only_files_are_copied(guest):
    def files(node):
        return pair.shell(node, f"cd {directory}; cksum base cd.iso kernel")

    clone, directory = ledger.LinkedClone(guest.name), guest.directory
    clone.install("node1")
    # The CD image takes two chunks, has a hole, and ends within a block.
    pair.shell("node1", f"""
        cd {directory}
        truncate -s 127M cd.iso
        head -c 3000001 /dev/urandom | tee kernel >>cd.iso
        sed -i "s#</os>#<kernel>$PWD/kernel</kernel>&#" {guest.xml}
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create {guest.name} ocf:kemari:vm promotable --disabled""")
    provision = f"provision {guest.name}"
    assert_kemarictl("node3", "doctor --here", None,
                     f"/base; run: kemarictl {provision}")
    pair.shell("node3", f"mount -t tmpfs -o size=2m none {directory}")
    assert_kemarictl("node2", provision, 1, "node3: not enough space")
    pair.on("node3", "umount", directory)
    assert_kemarictl("node2", f"{provision} --dry-run", 0, "will get a copy")
    assert not pair.on("node2", "ls", "-A", directory)

    pair.shell("node2", f"""
        exec 3< <(exec kemarictl {provision})
        grep -q 'cd.iso: 0% of' <&3
        until [ -s {directory}/.cd.iso.kemari-new ]; do sleep 0.01; done
        kill -KILL $!""")
    assert_kemarictl("node2", provision, 0, "node3: has got a copy")
    assert files("node1") == files("node2") == files("node3")
    assert "kemari-new" not in pair.on("node2", "ls", "-A", directory)
    assert live_path("node3", f"{directory}/cd.iso").stat().st_blocks < 8192

    pair.shell("node2", f"echo other >{directory}/kernel")
    before = files("node2")
    assert "copy" not in assert_kemarictl("node3", provision, 0)
    pair.on("node1", "rm", f"{directory}/kernel")
    assert_kemarictl("node3", provision, 1, "differs between node2 and node3")
    assert files("node2") == before


def test_clone_with_a_deleted_cd_image_is_adopted(guest):
    clone = ledger.LinkedClone(guest.name)
    clone.install("node1")
    pair.shell("node1", f"virsh define {clone.xml}; virsh start {clone.name}; "
               f"rm {clone.directory}/cd.iso")
    refusal = assert_kemarictl("node1", f"adopt {clone.name}", 1, "cd.iso")
    pair.shell("node1", re.search("virsh change-media .*", refusal)[0])
    assert_kemarictl("node1", f"adopt {clone.name}", 0, "has got a copy")
    clone.write()
    pair.on("node3", "truncate", "-s", "1M", f"{clone.directory}/new.iso")
    clone.kemarictl("node2", "cd", "sda", f"{clone.directory}/new.iso")
    clone.kill("node1")
    clone.write()
