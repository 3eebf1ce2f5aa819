# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups are listed and read without a cluster, and not read by root."""

import base64
import hashlib
import json
import os
import re
import struct
import subprocess
import uuid
from pathlib import Path

import pytest

from kmrtest import build, schema
from kmrtest.component import cases, kemarictl, program, run
from kmrtest.formats import each_release, releases_with
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.ci,
              pytest.mark.usefixtures("isolated")]

DIRECTORY = Path("/run/backup")
STORE = DIRECTORY / "vm0"
MIB = 1 << 20


def backup(*options, **checks):
    return kemarictl("backup", "vm0", DIRECTORY, *options, **checks)


def add(name, hosts, parent=None):
    """Makes a backup of a disk with one ext4 partition, which has `hosts`."""
    path, tree, raw = STORE / name, Path("/run/tree"), Path("/run/raw")
    path.mkdir(0o700, parents=True)
    (tree / "etc").mkdir(parents=True, exist_ok=True)
    (tree / "etc/hosts").write_text(hosts)
    raw.write_bytes((bytes(446) + struct.pack("<4xB3xII48x", 0x83, 2048, 16384)
                     + b"\x55\xaa").ljust(9 * MIB, b"\0"))
    run("mke2fs", "-q", "-t", "ext4", "-d", tree, "-E", f"offset={MIB}", raw,
        "8M")
    run("qemu-img", "convert", "-O", "qcow2", raw, path / "vda.qcow2",
        *(["-F", "qcow2", "-B", f"../{parent}/vda.qcow2"] if parent else []))
    (path / "domain.xml").touch()
    (path / "began").write_text("1800000000\n")
    (path / "SHA256SUMS").write_text(run(
        "sha256sum", *([f"../{parent}/SHA256SUMS"] if parent else []),
        "began", "vda.qcow2", "domain.xml", cwd=path))
    return path


@pytest.fixture
def store(isolated):
    add("20270101T000000Z-full", "old\n")
    wanted = add("20270102T000000Z-inc", "wanted\n", "20270101T000000Z-full")
    add("20270103T000000Z-inc", "new\n", wanted.name)
    add("20270104T000000Z-undo", "overwritten\n", wanted.name)
    (wanted / "label").write_bytes(b"\xef\xbb\xbfpre-update\r\n")


def test_recipe_of_the_manual_fetches_a_file(store, tmp_path):
    page = (build.TOP / "docs/backup.md").read_text()
    recipe = re.search(r"(?s)## Fetching a file\n.*?```sh\n(.*?)```", page)[1]
    printed = run("sh", "-ec", f'kemarictl() {{ {program("kemarictl")} "$@"; }}'
                  "\n" + recipe.replace("/backup", str(DIRECTORY)),
                  cwd=tmp_path)
    assert re.search(r"(?m)^ *1 +2048 ", printed), printed
    assert (tmp_path / "hosts").read_text() == "wanted\n"


@cases("options, text", newest=([], "new"),
       undo_point=(["--from=20270104T000000Z-undo"], "overwritten"))
def test_choice_of_the_backup(store, options, text):
    assert backup("--run", f"debugfs -R 'cat /etc/hosts' vda?offset={MIB} "
                  "2>/dev/null", *options) == text + "\n"


def test_command_has_only_the_disks(store):
    before = Path("/proc/self/mountinfo").read_text()
    assert int(backup("--run", "id -u")) > 1 << 30
    assert "denied" in backup("--run", f"ls {max(STORE.iterdir())}", status=2)
    assert backup("--run", "test -r vda && ! (echo x >vda) 2>/dev/null") == ""
    assert backup("--run", "readlink /proc/self/ns/net") != run(
        "readlink", "/proc/self/ns/net")
    assert backup("--run", "cat; exit 7", input="typed", status=7) == "typed"
    assert Path("/proc/self/mountinfo").read_text() == before


def test_killed_export_leaves_no_process(store):
    with subprocess.Popen(
            [program("kemarictl"), "backup", "vm0", DIRECTORY, "--run",
             "setsid sleep 999 & echo ready; wait"], text=True,
            stdout=subprocess.PIPE) as export:
        assert export.stdout.readline() == "ready\n"
        helpers = run("pgrep", "-P", export.pid).split()
        export.kill()
        assert export.stdout.read() == ""  # sleep has had this pipe, too.
    assert len(helpers) == 3
    wait_for("the servers to end", lambda: not run(
        "ps", "-o", "stat=", *helpers, status=None).replace("Zs", "").strip(),
        60)


def test_listing(store):
    found = schema.parse("backup", backup("--list", "--output-as=json"))
    assert [(item["kind"], item["label"], item["parent"])
            for item in found["backups"]] == [
        ("full", None, None),
        ("increment", "pre-update", "20270101T000000Z-full"),
        ("increment", None, "20270102T000000Z-inc"),
        ("undo", None, "20270102T000000Z-inc")]
    assert re.search(r"(?m)^20270102T000000Z-inc .* MiB  pre-update$",
                     backup("--list"))
    assert "has no backup" in kemarictl("backup", "vm1", DIRECTORY, "--list",
                                        status=1)
    assert "mount it" in kemarictl("backup", "vm0", "/run/no", "--list",
                                   status=1)
    assert "no backup '../vm0'" in backup("--run=true", "--from=../vm0",
                                          status=1)


@each_release
def test_backups_of_a_release_are_listed_and_read(stored):
    DIRECTORY.mkdir()
    run("tar", "-xf", stored.directory / "backups.tar.gz", "-C", DIRECTORY)
    full, increment = json.loads(
        backup("--list", "--output-as=json"))["backups"]
    assert increment["parent"] == full["name"] and increment["time"]
    run("qemu-img", "convert", STORE / increment["name"] / "vda.qcow2",
        "/run/raw")
    assert backup("--run", "md5sum <vda").split()[0] == hashlib.md5(
        Path("/run/raw").read_bytes()).hexdigest()


@releases_with("undone.tar.gz")
def test_label_and_undo_point_of_a_release(stored):
    DIRECTORY.mkdir()
    run("tar", "-xf", stored.directory / "undone.tar.gz", "-C", DIRECTORY)
    labeled, undo = json.loads(kemarictl(
        "backup", "undone", DIRECTORY, "--list", "--output-as=json"))["backups"]
    assert [labeled, undo] == stored.facts["undone"]
    for byte, name in (1, "pre-update"), (2, undo["name"]):
        kemarictl("backup", "undone", DIRECTORY, f"--from={name}", "--run",
                  f"qemu-io -r -f raw -c 'read -P {byte} 32M 1M' vda")


def forward(*arguments):
    """Runs the tasks of a forwarded backup. Returns its status and output."""
    def task(**request):
        return json.loads(kemarictl("node-task", "node1", input=json.dumps({
            "task": "forward", "request": request | identity})))

    identity = {"node": "node1", "id": str(uuid.uuid4())}
    assert "error" not in task(args=["vm0", str(DIRECTORY), *arguments])
    output, reply = {"stdout": b"", "stderr": b""}, {}
    while "status" not in reply:
        reply = json.loads(task(**{
            name: len(data) for name, data in output.items()})["out"])
        for name in output:
            output[name] += base64.b64decode(reply[name])
    # The last reply may get lost, so that the caller asks again.
    assert reply == json.loads(task(**{
        name: len(data) for name, data in output.items()})["out"])
    task(done=True)
    assert not os.listdir("/run/kemari")
    assert "no trace of it" in task()["error"]
    return reply["status"], output["stdout"], output["stderr"]


def test_forwarded_command_keeps_its_words_output_and_status(store,
                                                             monkeypatch):
    Path("/run/kemari").mkdir(exist_ok=True)
    monkeypatch.setenv("PATH", str(build.directory()), prepend=os.pathsep)
    assert forward("--run", r"head -c 40000 /dev/zero; printf '\366' >&2; "
                   "exit 5") == (5, bytes(40000), b"\366")

    # Below a unit, systemd would put a variable's value into a label.
    Path("/run/systemd/system").mkdir(parents=True)
    Path("/run/systemd-run").write_text('#!/bin/sh\necho "$@"\n')
    Path("/run/systemd-run").chmod(0o755)
    monkeypatch.setenv("PATH", "/run", prepend=os.pathsep)
    monkeypatch.setenv("INVOCATION_ID", "1")
    assert forward("--label=${HOME}")[1].endswith(b" --label=$${HOME}\n")


def test_forwarded_backup_without_a_supervisor_was_killed(isolated):
    request = {"id": str(uuid.uuid4())}
    Path(f"/run/kemari/forward-{request['id']}").mkdir(parents=True)
    assert "it was killed" in kemarictl("node-task", "node1", input=json.dumps(
        {"task": "forward", "request": request}))
    assert not os.listdir("/run/kemari")


@cases("options, text",
       empty=(["--label="], "1 to 128 bytes"),
       long=(["--label", "x" * 129], "1 to 128 bytes"),
       two_lines=(["--label=a\r\nb"], "one line"),
       escape=(["--label=\x1b[2J"], "control characters"),
       latin1=(["--label=gr\udcf6sser"], "UTF-8"),
       name=(["--label=20270101T000000Z-full"], "look like"),
       list_and_keep=(["--list", "--keep=1"], "exclude each other"),
       relabel_and_keep=(["--label=a", "--from=b", "--keep=1"], "exclude"),
       only_from=(["--from=b"], "needs --label or --run"))
def test_bad_options(options, text):
    assert text in backup(*options, status=2)
