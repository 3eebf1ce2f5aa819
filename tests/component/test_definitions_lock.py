# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands that store the definitions of different VMs take turns."""

import json

import pytest

from kmrtest.component import TIMEOUT, cases, kemarictl, program
from kmrtest.mock import cluster as mock
from kmrtest.mock.cluster import IMAGES
from kmrtest.mock.kemarid import TOP

pytestmark = [pytest.mark.ci, pytest.mark.parallel]


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        cluster.reset()
        yield cluster


def test_each_waiting_command_gets_its_turn(cluster, spawn):
    """`cd` has the lock while it changes the guest."""
    on_suspend, waiting = cluster.kemarid.on_suspend, []

    def start_others(*arguments):
        if not waiting:
            for words in (["edit", "vm0", "--vcpus=2"],
                          ["define", TOP / "work/new.xml"]):
                waiting.append(spawn(program("kemarictl"), *words))
                waiting[-1].wait_output("waiting for kemarictl")
        return on_suspend(*arguments)

    cluster.kemarid.on_suspend = start_others
    kemarictl("cd", "vm1", "sda", IMAGES / "cd.iso")
    assert [each.wait(TIMEOUT) for each in waiting] == [0, 0]


@cases("image, words",
       cd=("cd.iso", ["cd", "vm1", "sda", IMAGES / "cd.iso"]),
       attach=("data.img", ["attach", "vm1", TOP / "work/disk.xml"]))
def test_copy_delays_no_other_definition(cluster, image, words):
    """The other command takes the very image, so the guest must not get it."""
    on_task, outputs = cluster.kemarid.on_task, []
    rival = TOP / "work/new.xml"
    rival.write_text(rival.read_text().replace("new.img", image))

    def define_rival(message):
        if json.loads(message)["request"].get("apply") and not outputs:
            outputs.append(kemarictl("define", rival))
        return on_task(message)

    cluster.kemarid.on_task = define_rival
    text = kemarictl(*words, status=1)
    assert "new is defined" in outputs[0]
    assert "belongs to the VM new" in text and "Suspending" not in text


def test_adoption_locks_only_when_the_hosts_are_ready(cluster):
    on_task, outputs = cluster.kemarid.on_task, []
    domain, rival = TOP / "work/new.xml", TOP / "work/rival.xml"
    (TOP / "node1/domains/new").write_text(domain.read_text())
    rival.write_text(domain.read_text().replace(">new<", ">rival<")
                     .replace("new.img", "data.img").replace("03<", "04<"))

    def define_rival(message):
        if json.loads(message)["request"].get("apply") and not outputs:
            outputs.append(kemarictl("define", rival))
        return on_task(message)

    cluster.kemarid.on_task = define_rival
    text = kemarictl("adopt", "new", "--disks=replicated", status=1)
    assert "rival is defined" in outputs[0]
    assert "MAC address" in text and "Creating the resource" not in text
