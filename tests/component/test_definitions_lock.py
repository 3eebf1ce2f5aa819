# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands that store the definitions of different VMs take turns."""

import json
import signal

import pytest

from kmrtest.component import TIMEOUT, cases, kemarictl, program, run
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


def add_virtual_domain(fake_command):
    run("cibadmin", "--create", "--scope=resources", "--xml-text",
        "<primitive id='old' class='ocf' provider='heartbeat' "
        "type='VirtualDomain'><instance_attributes id='all'><nvpair id='file' "
        f"name='config' value='{TOP}/work/new.xml'/></instance_attributes>"
        "</primitive>")
    fake_command("crm_resource", f"""case "$*" in
        *--refresh*) exec /usr/sbin/cibadmin --delete-all --force \\
            --xpath "//lrm_resource[@id='old']" ;;
        esac
        exec {TOP}/bin/crm_resource "$@" """)


def interrupt_adoption(fake_command):
    script = fake_command("cibadmin", f"""
        [ ! -e /var/lib/kemari/new.transfer ] || exec kill -KILL $PPID
        exec {TOP}/bin/cibadmin "$@" """)
    kemarictl("adopt", "new", "--disks=replicated", status=-signal.SIGKILL)
    script.unlink()


@cases("prepare", first=lambda fake_command: None,
       virtual_domain=add_virtual_domain, repeated=interrupt_adoption)
def test_adoption_locks_only_when_the_hosts_are_ready(cluster, fake_command,
                                                      prepare):
    on_task, outputs = cluster.kemarid.on_task, []
    domain, rival = TOP / "work/new.xml", TOP / "work/rival.xml"
    (TOP / "node1/domains/new").write_text(domain.read_text())
    rival.write_text(domain.read_text().replace(">new<", ">rival<")
                     .replace("new.img", "data.img").replace("03<", "04<"))
    prepare(fake_command)

    def define_rival(message):
        if json.loads(message)["request"].get("apply") and not outputs:
            outputs.append(kemarictl("define", rival))
        return on_task(message)

    cluster.kemarid.on_task = define_rival
    text = kemarictl("adopt", "new", "--disks=replicated", status=1)
    assert "rival is defined" in outputs[0]
    assert "MAC address" in text and "Creating the resource" not in text
