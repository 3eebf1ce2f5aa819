# SPDX-License-Identifier: GPL-2.0-or-later
"""Today's programs read the files that each release keeps on a node.

They refuse the same files with a later version, and leave them alone.
"""

import base64
import json
import os
import re
import uuid
from pathlib import Path
from urllib.parse import unquote
from xml.etree import ElementTree

import pytest

from kmrtest import build
from kmrtest.component import STATE_DIRECTORY, TIMEOUT, kemarictl, program, run
from kmrtest.formats import (UNRELEASED, Stored, each_release, edit_state_file,
                             releases_with)
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("empty_state")]

IMAGES = "/var/lib/libvirt/images/vm0"
UNKNOWN = "has format version 9, which this release of Kemari cannot read"


def set_format(path):
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format": 9}))
    return path.read_text()


def domain_of(stored):
    template = stored.cib_element("kemari-domain-vm0")
    return unquote(ElementTree.fromstring(template).get("value"))


@pytest.fixture
def start_kemarid(spawn, monkeypatch):
    def start():
        daemon = spawn(program("kemarid/kemarid"), "-f", "-c", config)
        wait_for("kemarid to answer",
                 lambda: "\nkemari_up 1" in kemarictl("metrics"), TIMEOUT)
        return daemon

    monkeypatch.setenv("PATH", str(build.directory()), prepend=os.pathsep)
    config = Path("/run/kemari.conf")
    config.write_text("[node]\nname = node1\n")
    return start


def status_of(vm):
    return json.loads(kemarictl("status", vm, "--output-as=json", status=None,
                                stderr=None))["pairs"][0]


def fields(text):
    return dict(line.split("=", 1) for line in text.splitlines())


@each_release
@pytest.mark.parametrize("vm", ["vm0", "shared"])
def test_state_file(stored, vm, start_kemarid):
    """kemarid writes the file again, because the node has rebooted."""
    path = stored.install(f"{vm}.state", STATE_DIRECTORY)
    old = fields(path.read_text())
    daemon = start_kemarid()
    assert status_of(vm)["generation"] == stored.facts[vm]["generation"]
    kemarictl("resource", "stop", vm)
    wait_for("a new file", lambda: fields(path.read_text()) != old, TIMEOUT)
    assert daemon.stop() == 0
    new = fields(path.read_text())
    for key in old.keys() - {"boot", "want", "instance", "pid", "start",
                             "last_peer", "writes", "sum"}:
        # The QEMU of the earlier boot is now marked as dead.
        assert new[key] in (old[key], old[key].replace(" 0 0 0", " 0 1 0"))


def test_state_file_of_a_later_version(start_kemarid):
    text = edit_state_file(Stored("0.2.0").read("vm0.state").decode(),
                           "version=2", "version=9")
    path = STATE_DIRECTORY / "vm0.state"
    path.write_text(text)
    start_kemarid().wait_output("format version that this release")
    assert Path(f"{path}.bad").read_text() == text
    wait_for("the node to give up its vote",
             lambda: path.exists() and "lost=1" in path.read_text(), TIMEOUT)


@each_release
def test_event_log(stored, start_kemarid):
    path = stored.install("events", "/run/kemari")
    lines = list(map(json.loads, path.read_text().splitlines()))
    with path.open("a") as file:
        print(json.dumps(lines[0] | {"format": 9}), file=file)
    start_kemarid().wait_output(UNKNOWN)
    shown = json.loads(kemarictl("events", "--verbose", "--output-as=json"))
    # This form keeps to the subjects that the programs for 0.2 know.
    lines = [line for line in lines if line["from"] not in (
        "host", "quorate", "state", "fault", "command", "notify")]
    keys = "mono_us", "node", "vm", "from", "to", "reason"
    assert (sorted([line[key] for key in keys] for line in shown)
            == sorted([line[key] for key in keys] for line in lines))


@releases_with("history.tar.gz")
def test_history(stored, start_kemarid):
    run("tar", "-xf", stored.directory / "history.tar.gz",
        "-C", STATE_DIRECTORY)
    start_kemarid()
    shown = json.loads(kemarictl("events", "--incidents", "--output-as=json"))
    old, known = stored.facts["incidents"], {each["id"] for each in shown}
    assert old and not [each for each in old if each["id"] not in known]


@releases_with("uefi.nvram.gz")
def test_copy_of_uefi_variables(stored):
    def read(**request):
        task = {"task": "nvram", "request": dict(request, op="read", vm="uefi")}
        return json.loads(kemarictl("node-task", "node1",
                                    input=json.dumps(task)))

    path = stored.install("uefi.nvram", STATE_DIRECTORY)
    copy = read()
    assert copy == read(path=str(stored.install("uefi_VARS.fd", "/run/uefi")))
    assert json.loads(copy["out"])["size"] > 0
    set_format(path)
    assert UNKNOWN in read()["error"]


@each_release
def test_replica_metadata(stored):
    path = stored.install("vm0.replica", STATE_DIRECTORY)
    old = json.loads(path.read_text())
    request = json.dumps({"op": "inspect", "instance": old["meta"]["instance"]})
    reply = json.loads(kemarictl("replica", "vm0", input=request))
    assert old["meta"].items() <= reply["replica"]["meta"].items()
    assert len(old["images"]) == 2
    for target, image in old["images"].items():
        for key in "path", "format", "id":
            assert reply["watch"][target][key] == image[key]

    later = set_format(path)
    assert UNKNOWN in kemarictl("replica", "vm0", input=request, status=1)
    assert path.read_text() == later


def test_note_of_a_rollback_is_kept():
    old = json.loads((UNRELEASED / "listed.replica").read_text())
    path = STATE_DIRECTORY / "listed.replica"
    path.write_text(json.dumps(old))
    assert json.loads(kemarictl("replica", "listed", input=json.dumps({
        "op": "update", "instance": old["meta"]["instance"],
        "meta": old["meta"] | {"serial": "ff"}})))["done"]
    new = json.loads(path.read_text())
    assert int(new["meta"]["serial"], 16) == 0xff
    assert new["rollback"] == old["rollback"] and old["rollback"]["dirty"]


@releases_with("base-digests")
def test_base_digests(stored):
    """The image is missing, so the digest can only come from the file."""
    path = stored.install("base-digests", STATE_DIRECTORY)
    stamp, = json.loads(path.read_text()).keys() - {"format"}
    digest = kemarictl("digest", "/run/missing", stamp)
    assert base64.b64decode(digest).hex() == stored.facts["base_sha256"]
    set_format(path)
    assert UNKNOWN in kemarictl("digest", "/run/missing", stamp, status=1)


@each_release
def test_tpm_image(stored):
    xml = domain_of(stored)
    image = stored.install("vm0.tpm", IMAGES)
    kemarictl("prepare-tpm", "node1", input=xml)
    state = Path("/var/lib/libvirt/swtpm", re.search("<uuid>(.*)<", xml)[1],
                 "tpm2/tpm2-00.permall")
    assert state.read_bytes() == stored.read("swtpm-state")

    # The other slot is valid, but may be older.
    image.write_bytes(image.read_bytes().replace(b"QEMUTPM1", b"QEMUTPM9", 1))
    assert UNKNOWN in kemarictl("prepare-tpm", "node1", input=xml, status=1)


@each_release
def test_nbd_reservation(stored):
    def nbdkit(command, status=0):
        return run("nbdkit", "-U", "-",
                   program("fence/nbdkit-kemari-plugin.so"), "dir=/run/nbd",
                   "--run", f"{command}?socket=$unixsocket", status=status)

    facts = stored.facts["reservation"]
    path = stored.install("disk.reservation", "/run/nbd").rename(
        "/run/nbd/.disk.reservation")
    Path("/run/nbd/disk").write_bytes(bytes(4096))
    query = "nbdinfo --size nbd+unix:///disk@@"
    write = "qemu-io -f raw -c 'write 0 512' nbd+unix:///disk@"
    assert int(nbdkit(query)) % 2**48 == facts["generation"]
    nbdkit(write + facts["writer"])
    nbdkit(write + str(uuid.uuid4()), status=1)

    path.write_text(path.read_text() + "format=9\n")
    assert "format version" in nbdkit(query, status=1)


@pytest.mark.parametrize("release", build.RELEASES)
def test_recording_is_tied_to_its_release(release):
    stored = Stored(release)
    path = stored.install("recording", "/run")
    assert stored.release.encode() in path.read_bytes()
    assert "is not a recording of kemarid" in run(program("tests/sim/replay"),
                                                  path, status=2)
