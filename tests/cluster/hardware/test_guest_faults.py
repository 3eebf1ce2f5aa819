# SPDX-License-Identifier: GPL-2.0-or-later
"""An I/O error, a panic, a watchdog or QEMU stops the guest.

See docs/design/failover.md.

Each node has its own path to the shared disk: a local nbdkit with the error
filter, which fails all requests while a file exists.
"""

import time

import pytest

from kmrtest.lab import (admin, base, cluster, configure, detector, kemarid,
                         pacemaker, pair, protected)
from kmrtest.lab.client import mac
from kmrtest.wait import assert_stays, now_us, wait_for

CONSOLE = "/var/log/libvirt/qemu/vm0-console.log"
PATH_FAILED = "/run/path-failed"
DUMPS = "/var/lib/libvirt/qemu/dump"
WATCHDOG_SLOT = 5
DEVICES = ("<panic model='isa'/><watchdog model='i6300esb' action='reset'>"
           f"<address type='pci' domain='0' bus='0' slot='{WATCHDOG_SLOT}' "
           "function='0'/></watchdog>")
RUN_STATE_INTERNAL_ERROR = 2  # QEMU may be built without debug information.
HOLD_S = 20

pytestmark = [
    pytest.mark.parallel,
    pytest.mark.reuse_lab,
    pytest.mark.disks("shared"),  # Each node has its own path to the storage.
    pytest.mark.config_file,  # `kemarictl define` refuses its local address.
    pytest.mark.lab(
        why="the standby must outwait gdb, and the tests need dumps",
        token_ms=3000,
        settings="[timeouts]\nheartbeat_ms = 2000\nstream_ms = 120000\n"
        f"[guest]\ndump_dir = {DUMPS}\n"),
]


def prepare_nodes():
    storage = base.address("storage", 100)
    for node in base.nodes():
        pair.shell(node, f"""
            nbdkit -t 1 --filter=error -i 127.0.0.1 nbd hostname={storage} \\
                export=vm0 error-rate=100% error-file={PATH_FAILED} \\
                </dev/null >/dev/null 2>&1
            sed -i -e "s/{storage}/127.0.0.1/; s#</devices>#{DEVICES}&#" \\
                -e "s/workload.port/workload.extra_drivers=1 &/" \\
                /etc/kemari/vm0.xml
            mkdir -p {DUMPS}
            chmod 777 {DUMPS}""")


@pytest.fixture(autouse=True)
def nodes(lab):
    lab.once(prepare_nodes)


def set_policy(io_error="hold", panic="restart"):
    """Restarts each kemarid, which also clears the back-off of earlier faults.

    The defaults are those of kemarid, and are left out of its configuration.
    """
    settings = ""
    if io_error != "hold":
        settings += f"[io_error]\npolicy = {io_error}\n"
    if panic != "restart":
        settings += f"[guest]\npanic = {panic}\n"
    pacemaker.wait_promoted(pair.sides()[0])
    for node in base.nodes():
        configure.kemarid(node, settings, action="restart")
    protected.wait_stable()


def fail_paths(*nodes):
    at_us = now_us()
    for node in nodes:
        pair.on(node, "touch", PATH_FAILED)
    return at_us


def fail_all_paths(vm):
    return fail_paths(vm.third, vm.standby, vm.primary)


def restore_paths():
    for node in base.nodes():
        pair.on(node, "rm", "-f", PATH_FAILED)


def detach_client(vm):
    """Returns the client, for a test that judges its report by itself."""
    client, vm.client = vm.client, None
    return client


def virsh(node, command, *words):
    return pair.on(node, "virsh", command, "vm0", *words).strip()


def reason():
    return (pair.status() or {}).get("reason") or ""


def wait_reason_cleared(text):
    wait_for(f"{text!r} to leave the status", lambda: text not in reason(), 60)


def console_count(text):
    """Counts a text in the guest's console logs on all nodes."""
    return sum(cluster.in_node(node, "cat", CONSOLE).stdout.count(text)
               for node in base.nodes())


def boots():
    return console_count("ready on port")


def wait_boot(boots_before):
    wait_for("the guest to boot", lambda: boots() > boots_before, 180, 0.5)


def dumps(node):
    return set(pair.on(node, "ls", DUMPS).split())


@pytest.mark.ci
def test_io_error_on_one_path_moves_the_guest(vm):
    set_policy()
    errors = console_count("I/O error")
    at_us = fail_paths(vm.primary)
    kemarid.wait_primary(vm.standby)
    vm.client.wait_for_answers()
    restore_paths()
    assert pair.wait_protected()["primary"]["node"] == vm.standby
    moves = pair.transitions(at_us, "HANDING_OVER")
    assert len(moves) == 1 and "I/O error on" in moves[0]["reason"]
    assert console_count("I/O error") == errors, "the guest saw the error"


def test_io_error_on_all_paths_holds_the_guest(vm):
    set_policy()
    client = detach_client(vm)
    errors = console_count("I/O error")
    at_us = fail_all_paths(vm)
    first = kemarid.wait_event(at_us, "HANDING_OVER", "I/O error on")
    time.sleep(HOLD_S)  # Neither the guest nor a connection may end meanwhile.
    # Each retry and each handover clears the reason for a moment.
    admin.wait_for_reason("I/O error on")
    moves = [event for event in pair.transitions(at_us, "HANDING_OVER")
             if event["mono_us"] < first["mono_us"] + HOLD_S * 10**6]
    assert len(moves) <= 2

    restore_paths()
    client.wait_for_answers(timeout=150)
    pair.wait_protected()
    wait_reason_cleared("I/O error")
    client.verify()
    assert console_count("I/O error") == errors, "the guest saw the error"
    # vm.verify() would miss disk writes from the owners that had no path.
    owners = [vm.primary]
    pair.add_owners(owners, pair.events(), at_us)
    frames = detector.all_frames(mac("vm0"))
    detector.assert_no_double_run(frames, owners, vm.since_us)


def test_internal_error_causes_a_takeover(vm):
    """gdb stops the guest as KVM would. kemarid acts long before stream_ms."""
    logs = kemarid.Logs()
    done = cluster.in_node(
        vm.primary, "gdb", "-q", "-batch", "-p", str(pair.qemu_pid(vm.primary)),
        "-ex", "call (void)qemu_system_vmstop_request_prepare()", "-ex",
        f"call (void)qemu_system_vmstop_request({RUN_STATE_INTERNAL_ERROR})")
    print(done.stdout, done.stderr)
    logs.wait(vm.primary, "QEMU stopped with an internal error")
    kemarid.wait_primary(vm.standby, 30)
    pair.wait_protected()


def report_errors_to_guest(vm):
    """Returns the time at which the paths failed."""
    errors = console_count("I/O error, dev vda")
    at_us = fail_all_paths(vm)
    wait_for("the guest to log an I/O error",
             lambda: console_count("I/O error, dev vda") > errors, 60, 0.3)
    return at_us


def test_io_error_policy_report(lab, vm):
    """After one handover the guest gets the error, and keeps running."""
    lab.discard()  # The workload counts its errors until the guest reboots.
    set_policy(io_error="report")
    client = detach_client(vm)
    logs = kemarid.Logs()
    at_us = report_errors_to_guest(vm)
    assert_stays("the guest was moved once",
                 lambda: len(pair.transitions(at_us, "HANDING_OVER")) == 1,
                 6, 1)
    assert pair.primary() == vm.standby
    assert virsh(vm.standby, "domstate") == "running"
    assert ": reporting the error" in logs.of(vm.standby)
    assert "I/O error" not in reason()

    restore_paths()
    client.wait_for_answers()
    pair.wait_protected()
    report = client.stop()
    assert report["guest_errors"]
    assert report["requests"] > report["acknowledged"]
    for fault in ("unanswered", "unverified", "lost", "duplicated", "resets",
                  "early", "reboots"):
        assert not report[fault], fault
    assert vm.standby not in [event["node"] for event in
                              pair.transitions(at_us, "KILLING")]


def panic(node):
    """Types SysRq-C. The guest's kernel signals its panic through pvpanic."""
    virsh(node, "send-key", "KEY_LEFTALT", "KEY_SYSRQ", "KEY_C")


def watchdog(node):
    """Starts the watchdog, which the guest has no driver to feed."""
    address = 0x80000000 | WATCHDOG_SLOT << 11
    # These writes to PCI configuration space select 1 MHz, and enable it.
    for command in (f"o /wx 0xcf8 {address | 0x60:#x}", "o /hx 0xcfc 0x4",
                    f"o /wx 0xcf8 {address | 0x68:#x}", "o /bx 0xcfc 0x2"):
        virsh(node, "qemu-monitor-command", "--hmp", command)


@pytest.mark.parametrize("crash", [panic, watchdog])
def test_crashed_guest_is_dumped_and_restarted_in_place(vm, crash):
    set_policy()
    vm.verify()
    boots_before, dumps_before = boots(), dumps(vm.primary)
    crash(vm.primary)
    wait_boot(boots_before)
    pair.wait_protected()
    wait_for("libvirt to show the guest as running",
             lambda: virsh(vm.primary, "domstate") == "running", 30, 0.3)
    assert pair.sides() == (vm.primary, vm.standby)
    new = dumps(vm.primary) - dumps_before
    assert len(new) == 1
    assert pair.on(vm.primary, "head", "-c", "12",
                   f"{DUMPS}/{new.pop()}") == "makedumpfile"


def test_dumps_are_limited_to_five(vm):
    set_policy()
    vm.verify()
    pair.shell(vm.primary,
               f"touch {DUMPS}/vm0-1700000000-0000000{{1..5}}.kdump")
    boots_before, dumps_before = boots(), dumps(vm.primary)
    logs = kemarid.Logs()
    panic(vm.primary)
    wait_boot(boots_before)
    pair.wait_protected()
    assert dumps(vm.primary) == dumps_before
    assert "dumps of this VM" in logs.of(vm.primary)
    pair.shell(vm.primary, f"rm {DUMPS}/*")


def test_panic_policy_hold(vm):
    """The guest stays panicked, also across a handover, until it is reset."""
    set_policy(panic="hold")
    vm.verify()
    boots_before, logs = boots(), kemarid.Logs()
    panic(vm.primary)
    admin.wait_for_reason("panicked")
    logs.wait(vm.primary, "dumped the guest's memory to", 120)
    assert_stays("the guest is held", lambda: "panicked" in reason(), 3)
    assert pair.sides() == (vm.primary, vm.standby)
    assert boots() == boots_before

    pair.on(vm.primary, "kemarictl", "handover", "vm0")
    kemarid.wait_primary(vm.standby)
    admin.wait_for_reason("panicked")
    assert pair.wait_protected()["primary"]["node"] == vm.standby
    assert "panicked" in reason()

    pair.on(vm.third, "kemarictl", "reset", "vm0")
    wait_reason_cleared("panicked")
    wait_boot(boots_before)


def test_panic_policy_stop(lab, vm):
    """The guest ends without a takeover, and Pacemaker restarts it."""
    lab.discard()  # Pacemaker remembers the failure.
    set_policy(panic="stop")
    vm.verify()
    boots_before, at_us = boots(), now_us()
    panic(vm.primary)
    kemarid.wait_event(at_us, "KILLING", "panicked")
    wait_boot(boots_before)
    pair.wait_protected()
    assert not pair.transitions(at_us, "TAKING_OVER")
