# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands that store the definitions of different VMs take turns."""

import json

import pytest

from kmrtest.component import TIMEOUT, kemarictl, program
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
    """`cd` has the lock while the hosts get the image."""
    on_task, waiting = cluster.kemarid.on_task, []

    def start_others(message):
        if json.loads(message)["request"].get("apply") and not waiting:
            for words in (["edit", "vm0", "--vcpus=2"],
                          ["define", TOP / "work/new.xml"]):
                waiting.append(spawn(program("kemarictl"), *words))
                waiting[-1].wait_output("waiting for kemarictl")
        return on_task(message)

    cluster.kemarid.on_task = start_others
    kemarictl("cd", "vm1", "sda", IMAGES / "cd.iso")
    assert [each.wait(TIMEOUT) for each in waiting] == [0, 0]
