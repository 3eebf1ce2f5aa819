# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what a member of kemari-readers gets from a real kemarid."""

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import (TIMEOUT, children, commands, kemarictl, program,
                               run)
from kmrtest.wait import assert_stays, wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

GID = 64123
MEMBER = dict(user="nobody", group="nogroup", extra_groups=[GID])
OUTSIDER = dict(MEMBER, extra_groups=[])
SOCKET = "/run/kemari/readers.socket"
KEMARICTL = "/run/kemarictl"  # The build directory may be closed to others.
READING = {"doctor", "domains", "events", "health", "metrics", "overview",
           "status", "streams"}
# These are the options of those commands that change something.
WRITING = {"--publish"}
REFUSAL = "permission denied: the group kemari-readers may only look"


@pytest.fixture
def kemarid(empty_state, spawn, monkeypatch, fake_command, final_check):
    def check_exit():
        assert daemon.stop() == 0

    groups = re.sub(r"(?m)^kemari-readers:.*\n", "",
                    Path("/etc/group").read_text())
    Path("/run/group").write_text(f"{groups}kemari-readers:x:{GID}:\n")
    run("mount", "--bind", "/run/group", "/etc/group")
    shutil.copy(program("kemarictl"), KEMARICTL)
    fake_command("kemarictl", f'exec {KEMARICTL} "$@"')
    fake_command("virsh", '[ "$(id -u)" = 0 ] && echo plain')
    monkeypatch.chdir("/run")
    Path("kemari.conf").write_text("[node]\nname = node1\n")
    daemon = spawn(program("kemarid/kemarid"), "-f", "-c", "/run/kemari.conf")
    daemon.wait_output("started on node1")
    final_check(check_exit)
    return daemon


def answer(*arguments, **user):
    """Returns the exit status and both outputs, without their numbers."""
    done = subprocess.run([KEMARICTL, *arguments], capture_output=True,
                          stdin=subprocess.DEVNULL, text=True, timeout=TIMEOUT,
                          **user)
    return done.returncode, *(re.sub(r"\d+", "0", text)
                              for text in (done.stdout, done.stderr))


def connect():
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(TIMEOUT)
    client.connect(SOCKET)
    return client


def send(request):
    """Bypasses the checks of the reader's own kemarictl."""
    with connect() as client, client.makefile("rb") as stream:
        client.sendall(request)
        client.shutdown(socket.SHUT_WR)
        reply = b""
        with contextlib.suppress(ConnectionResetError):
            while chunk := stream.read1():
                reply += chunk
    trailer = reply.partition(b"\0")[2]
    return trailer[0], trailer[1:].decode()


def send_command(*words):
    return send("\0".join(["0", *words, ""]).encode())


def synopsis(command):
    """Returns a command's words with its required operands, and its options."""
    text = kemarictl(*command.split(), "--help")
    operands = text.splitlines()[0].partition(f" {command}")[2].split()
    return ([*command.split(), *("vm0" for word in operands if word[0] != "[")],
            re.findall(r"(?m)^  (--[a-z-]+=?)", text))


def test_member_gets_the_answers_of_root(kemarid):
    for words in (*([command] for command in sorted(READING)),
                  ["status", "vm0"], ["events", "vm0"],
                  ["status", "--output-as", "xml"],
                  ["--output-as=json", "overview"]):
        assert answer(*words, **MEMBER) == answer(*words), words
    assert answer("domains", **MEMBER)[1] == "plain\nplain\n"


def test_outsider_gets_no_answer(kemarid):
    for command in sorted(READING):
        assert answer(command, **OUTSIDER) != answer(command, **MEMBER)
    assert answer("watch", **OUTSIDER)[0] != 0
    assert "join the group kemari-readers" in answer("events", **OUTSIDER)[2]
    assert "Permission denied" in run(
        "/usr/bin/python3", "-c", "import socket; "
        f"socket.socket(socket.AF_UNIX).connect('{SOCKET}')", status=1,
        **OUTSIDER)


def test_member_is_not_told_to_join(kemarid):
    assert "may only look" in answer("handover", "vm0", **MEMBER)[2]


def test_member_can_watch(kemarid):
    with subprocess.Popen([KEMARICTL, "watch"], stdout=subprocess.PIPE,
                          **MEMBER) as watch:
        first = watch.stdout.readline()
        repeats = first in iter(watch.stdout.readline, b"")
        watch.kill()
    assert first and repeats
    assert "no such VM" in answer("watch", "vm0", **MEMBER)[2]


def test_each_other_command_is_refused(kemarid):
    public = set(commands("--help")) - {"watch", "report"}
    for command in set(commands("--help-all")) - READING:
        words, _ = synopsis(command)
        assert send_command(*words) == (1, f"kemarictl: {REFUSAL}\n"), words
        # Its own kemarictl runs it with no more rights than an outsider's.
        if command in public:
            status, out, error = answer(*words, **OUTSIDER)
            error = error.replace("to only look, join the group kemari-readers",
                                  "the group kemari-readers may only look")
            assert answer(*words, **MEMBER) == (status, out, error)


def test_each_option_either_reads_or_is_refused(kemarid):
    """A new option belongs into util/reading.c, or into WRITING."""
    for command in READING:
        for option in synopsis(command)[1]:
            _, error = send_command(command, option.replace("=", "=1"))
            assert (REFUSAL in error) == (option in WRITING), option


def test_child_may_send_only_the_reading_requests(kemarid, fake_command):
    table = (build.TOP / "kemarid/daemon/client_request.c").read_text()
    names = re.findall(r'(?m)^    { "([a-z-]+)",', table)
    allowed = [[name, "vm0", *"xxxx"] for name in (
        "doctor emulators events health history rebalance status").split()]
    allowed.append(["task", '{"task": "streams"}'])
    requests = [*([name, "vm0", *"xxxx"] for name in names), allowed[-1],
                ["task", '{"task": "provision"}'], ["fence", "--list"],
                ["verify", "vm0", "compare", "x", "0"]]
    assert all(request in requests for request in allowed)
    # This child stands for a reading command that has a bug.
    fake_command("kemarictl", f"""
        [ "$1" = serve-reader ] || exec {KEMARICTL} "$@"
        while read -r line; do
            echo "$line" | {KEMARICTL} request 2>&1 | grep -c '{REFUSAL}' || :
        done >&0""")
    with connect() as client, client.makefile("rw") as stream:
        for request in requests:
            print(json.dumps(request), file=stream, flush=True)
            assert int(stream.readline()) == (request not in allowed), request
    for request in requests:
        for user in MEMBER, OUTSIDER:
            assert "permission denied" in run(
                KEMARICTL, "request", input=json.dumps(request), status=1,
                **user)


def test_bad_requests_are_refused(kemarid):
    for request in b"", b"0\0status", b"0\0status\0" + b"x" * 5000 + b"\0":
        assert send(request) == (2, "kemarictl: malformed request\n")
    assert "too many arguments" in send_command("status", *["--all"] * 99)[1]
    for name in "../vm0", "":
        assert "invalid VM name" in send_command("status", name)[1]
    assert "no such" in send_command("status", "vm0' or '1")[1]
    assert answer("status", "x" * 5000, **MEMBER)[0] == 2


def test_idle_readers_do_not_hinder_root(kemarid):
    def serving():
        count = 0
        for pid in children(kemarid.pid):
            with contextlib.suppress(OSError):
                count += "serve-reader" in Path(
                    f"/proc/{pid}/cmdline").read_text()
        return count

    descriptors = len(os.listdir(f"/proc/{kemarid.pid}/fd"))
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect()) for _ in range(20)]
        wait_for("the children", lambda: serving() == 3, TIMEOUT, 0.02)
        assert_stays("few children", lambda: serving() <= 3, 0.5)
        assert len(os.listdir(f"/proc/{kemarid.pid}/fd")) < descriptors + 20
        assert "\nkemari_up 1" in kemarictl("metrics")
        assert clients[0].recv(9) == b"+" and clients[0].recv(9) == b""
    assert answer("health", **MEMBER) == answer("health")


def test_member_learns_that_kemarid_is_down(kemarid):
    assert kemarid.stop() == 0
    for command in "status", "events":
        assert answer(command, **MEMBER) == answer(command)
