# SPDX-License-Identifier: GPL-2.0-or-later
"""The advice stays usable if pcs enables a VM in the middle of an operation."""

import json
import re
import shlex
import shutil
import signal

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, TOP

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SET_ROLE = ("crm_resource --resource={}-clone --meta "
            "--set-parameter=target-role --parameter-value={}")
NO_GUEST = {"state": "stopped", "primary": None, "standby": None}


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        cluster.reset("stopped")
        yield cluster


@pytest.fixture
def interrupt(cluster, fake_command):
    """Kills a command just before it commits a patch that has `text`."""
    def run_until(text, *words):
        script = fake_command("cibadmin", f"""
            [ "$1" = --patch ] || exec {TOP}/bin/cibadmin "$@"
            cat >/run/patch
            ! grep -q '{text}' /run/patch || exec kill -KILL $PPID
            exec {TOP}/bin/cibadmin "$@" </run/patch""")
        kemarictl(*words, status=-signal.SIGKILL)
        script.unlink()

    return run_until


def set_role(vm, role):
    run(*SET_ROLE.format(vm, role).split())


def diagnosis():
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    found, = (each for each in overview["diagnosis"]
              if each["id"] == "operation-unfinished")
    return found


def test_adoption_is_enabled_before_its_pin(cluster, interrupt):
    adopt = "adopt", "new", "--disks=replicated"
    advice = "first run: pcs resource disable new-clone --wait"
    shutil.copy(TOP / "work/new.xml", TOP / "node1/domains/new")
    interrupt("kemari-transfer-new", *adopt)
    set_role("new", "Started")
    cluster.kemarid.pairs["new"] = {"primary": {"node": "node2"}}
    assert "kemarictl cancel new" in kemarictl(*adopt, status=1)
    kemarictl("cancel", "new", "--dry-run")

    cluster.kemarid.pairs["new"] = NO_GUEST | {"unmanaged_on": "node1"}
    assert advice in kemarictl(*adopt, status=1)
    assert advice in str(diagnosis())
    set_role("new", "Stopped")
    kemarictl(*shlex.split(diagnosis()["command"])[1:], "--dry-run")


def test_release_is_enabled_before_its_pin(cluster, interrupt):
    advice = "run: pcs resource disable vm0-clone --wait"
    interrupt("kemari-transfer-vm0", "release", "vm0")
    set_role("vm0", "Started")
    assert diagnosis()["command"] == "kemarictl release vm0"

    cluster.kemarid.pairs["vm0"] = NO_GUEST
    assert advice in kemarictl("release", "vm0", status=1)
    assert advice in str(diagnosis())

    cluster.kemarid.pairs["vm0"] = {"primary": {"node": "node2"}}
    assert "runs on node2" in kemarictl("release", "vm0", status=1)
    found = diagnosis()
    assert not found.get("command")
    kemarictl(*re.search("give it up, there: kemarictl ([^;]*)",
                         str(found))[1].split())
    assert "kemari-operation-vm0" not in CIB.read_text()


def test_release_checks_again_after_its_pin(cluster, fake_command):
    """Until then, the guest can boot elsewhere, and outdate these images."""
    fake_command("cibadmin", f"""
        [ "$1" = --patch ] || exec {TOP}/bin/cibadmin "$@"
        cat >/run/patch
        {TOP}/bin/cibadmin "$@" </run/patch || exit
        ! grep -q kemari-transfer-vm0-rule /run/patch ||
            {SET_ROLE.format("vm0", "Started")}""")
    text = kemarictl("release", "vm0", status=1)
    assert "vm0 was started meanwhile, and is not released" in text
    assert not (TOP / "node1/domains/vm0").exists()
    assert "kemari-transfer-vm0" not in CIB.read_text()
    assert "kemari-operation-vm0" not in CIB.read_text()


def test_release_is_enabled_before_its_end(cluster, fake_command):
    fake_command("virsh", f"""case " $* " in
        *" define "*) exec {SET_ROLE.format("vm0", "Started")} ;;
        esac
        exec {TOP}/bin/virsh "$@" """)
    text = kemarictl("release", "vm0", status=1)
    assert "vm0 was enabled meanwhile" in text and "kemarictl stop" not in text


def test_new_vm_has_run_before_its_start_is_repeated(cluster, interrupt):
    interrupt('"delete".*target-role', "define", TOP / "work/new.xml",
              "--start", "--disks=replicated")
    set_role("new", "Started")
    (TOP / "node2/images/new.img").write_bytes(b"x" * (1 << 20))
    set_role("new", "Stopped")
    assert diagnosis()["command"] == "kemarictl start new"
    assert "new runs on" in kemarictl("start", "new")
    assert "kemari-operation-new" not in CIB.read_text()
