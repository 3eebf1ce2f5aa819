# SPDX-License-Identifier: GPL-2.0-or-later
"""A node loses its votes, or cannot store them.

See docs/design/ownership.md.
"""

import uuid

import pytest

from kmrtest.formats import Stored, edit_state_file
from kmrtest.lab import admin, cluster, faults, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

STATE = "/var/lib/kemari/vm0.state"


def voter_entries(vm, node):
    """Returns what the standby's state file records of a voter."""
    lines = pair.on(vm.standby, "cat", STATE).splitlines()
    voters = [line.split("=")[1] for line in lines if line.startswith("voter")]
    return {voter for voter in voters if voter.split()[0] == node}


def wait_admitted(vm, node, old=frozenset()):
    """Waits until `node` is a voter with an entry that is not in `old`."""
    return wait_for(f"{node} to be admitted as a voter",
                    lambda: voter_entries(vm, node) - old, 20, 0.2)


def tamper(node, command):
    """Runs a command between a crash of kemarid and its restart."""
    faults.signal_service(node, "kemarid")
    faults.systemctl(node, "stop", "kemarid")  # This waits for the exit.
    admin.run(command, node)
    faults.systemctl(node, "start", "kemarid")


@pytest.mark.parametrize("role", ["third", "primary"])
def test_state_file_lost(vm, role):
    """The primary's kemarid must also find its running QEMU again."""
    node = getattr(vm, role)
    old = wait_admitted(vm, node)
    tamper(node, f"rm {STATE}")
    wait_admitted(vm, node, old)
    vm.assert_recovers(on=vm.primary)


def test_state_file_corrupt(vm):
    old = wait_admitted(vm, vm.third)
    tamper(vm.third, f"sed -i s/paired/solo/ {STATE}")
    wait_admitted(vm, vm.third, old)
    vm.assert_recovers(on=vm.primary)


def test_state_file_rolled_back(vm):
    """The node has made promises since the copy, so it must not use it."""
    old = wait_admitted(vm, vm.third)
    admin.run(f"cp {STATE} /run/old.state; kemarictl handover vm0", vm.third)
    pair.wait_protected(60)
    tamper(vm.third, f"cp /run/old.state {STATE}")
    admin.run("kemarictl handover vm0", vm.primary)
    wait_admitted(vm, vm.third, old)
    vm.assert_recovers(on=vm.primary)


def test_record_of_another_cluster(vm):
    """Its vm0 has had more takeovers, on nodes of the same names."""
    foreign = edit_state_file(Stored("0.2.0").read("vm0.state").decode(),
                              "generation=2", "generation=1000")
    live_path(vm.third, "/run/foreign").write_text(foreign)
    old = wait_admitted(vm, vm.third)
    tamper(vm.third, f"cp /run/foreign {STATE}")
    wait_admitted(vm, vm.third, old)
    assert "generation=1000" in pair.on(vm.third, "cat", f"{STATE}.foreign")
    pair.wait_for_output(vm.primary, "kemarictl events vm0",
                         f"{vm.third} had an unrelated ownership record")
    # The file is of another boot, so the node's idle instance has stopped.
    wait_for("its monitor to fail", pair.failed_actions, 60)
    pacemaker.settle()
    admin.run("pcs resource cleanup vm0")
    vm.assert_recovers(on=vm.primary)


def test_takeover_with_full_state_directory(vm):
    """The standby's node cannot vote, but the other two are a majority."""
    wait_admitted(vm, vm.third)
    pair.shell(vm.standby, """
        mount --mkdir -t tmpfs -o size=32k none /run/full
        tar -C /var/lib/kemari -c --exclude=history --exclude='*.reserve' . |
            tar -C /run/full -x
        mount --bind /run/full /var/lib/kemari
        cat /dev/zero >/var/lib/kemari/filler || :""")
    faults.signal_qemu(vm.primary)
    vm.client.wait_for_answers()
    pair.on(vm.standby, "umount", "/var/lib/kemari", "/run/full")
    vm.assert_recovers(on=vm.standby)


def add_undecided_leave(text, node):
    """Returns a state file that has accepted the removal of a voter."""
    lines = text.splitlines()[:-1]
    fields = dict(line.split("=", 1) for line in lines)
    ballot = f"2 {uuid.UUID(int=1, version=4)}"
    voters = [value for key, value in fields.items()
              if key.startswith("voter") and value.split()[0] != node]
    value = {"generation": int(fields["generation"]) + 1,
             **{key: fields[key]
                for key in ("mode", "data", "owner", "standby")},
             **{f"voter{i}": voter for i, voter in enumerate(voters)}}
    fields.update(promised=ballot, accepted=ballot,
                  **{f"value.{key}": each for key, each in value.items()})
    text = "".join(f"{key}={each}\n" for key, each in fields.items())
    checksum = 0xcbf29ce484222325  # FNV-1a
    for byte in text.encode():
        checksum = (checksum ^ byte) * 0x100000001b3 % 2**64
    return f"{text}sum={checksum:016x}\n"


def test_undecided_leave_is_completed(vm):
    """The third node has exited just before it could announce the decision."""
    def generation():
        return pair.status("vm0", [vm.primary])["generation"]

    wait_admitted(vm, vm.third)
    before = generation()
    for node in vm.third, vm.standby, vm.primary:
        faults.signal_service(node, "kemarid")
        faults.systemctl(node, "stop", "kemarid")
    for node in vm.third, vm.standby, vm.primary:
        text = add_undecided_leave(pair.on(node, "cat", STATE), vm.third)
        pair.on(node, "sh", "-c", f'printf %s "$0" >{STATE}', text)
    for node in vm.third, vm.standby, vm.primary:
        faults.systemctl(node, "start", "kemarid")
    vm.assert_recovers(on=vm.primary)
    wait_for("its removal and admission", lambda: generation() >= before + 2,
             30)
