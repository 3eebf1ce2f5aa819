# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks a VM node through the `lab` command."""

import os
from pathlib import Path

import pytest

from kmrtest.lab import base, cluster, evidence, pair, power
from kmrtest.wait import wait_for

NODE = "node3"


def lab_command(*words, **options):
    return base.run([base.HERE + "/lab", *words], **options)


@pytest.fixture(scope="module")
def vm_lab():
    cluster.check_free()
    try:
        lab_command("up", "--vm", NODE)
        yield
    finally:
        lab_command("down")
    assert not os.path.exists(base.RUN) and not os.path.exists(base.DATA)


@pytest.fixture(autouse=True)
def keep_logs(vm_lab, on_failure):
    on_failure(evidence.save)


def test_joins_without_being_fenced():
    wait_for("each node to see all nodes",
             lambda: all(map(cluster.is_complete, base.nodes())), 60, 1)
    assert f"{NODE} reboot" not in Path(base.RECORDS, "power.log").read_text()


def test_has_its_own_kernel():
    boot_id = Path("/proc/sys/kernel/random/boot_id")
    assert pair.on(NODE, "cat", str(boot_id)) != boot_id.read_text()
    assert "control" in pair.shell(NODE, "modprobe dm-mod; ls /dev/mapper")


def test_exec_passes_input_output_and_status():
    done = lab_command("exec", NODE, "sh", "-c", "hostname; wc -c; exit 7",
                       text="x" * 300000, check=False)
    assert (done.stdout, done.returncode) == (f"{NODE}\n300000\n", 7)


def test_fence_agent_reaches_the_pdu():
    assert "Status: ON" in pair.shell(NODE, "fence_lab -o status -n node1")


@pytest.mark.parametrize("link", base.LINKS)
def test_is_reachable(link):
    with pytest.raises(base.LabError, match="refused"):
        pair.shell("node1", f"exec 3<>/dev/tcp/{base.address(link, 13)}/1")


def test_cut_link_has_no_carrier():
    for command, carrier in ("cut", "0\n"), ("heal", "1\n"):
        lab_command(command, NODE, "repl")
        assert pair.on(NODE, "cat", "/sys/class/net/repl/carrier") == carrier


def test_link_stays_cut_through_a_reboot():
    def carrier():
        return pair.output(NODE, "cat /sys/class/net/repl/carrier")

    lab_command("cut", NODE, "repl")
    for action in "off", "on":
        power.command(f"{action} {NODE}")
    wait_for("the node to boot", lambda: cluster.is_complete(NODE), 300, 1)
    assert carrier().strip() == "0"
    lab_command("heal", NODE, "repl")
    assert carrier().strip() == "1"


def test_monitor_injects_a_machine_check():
    pair.shell(NODE, """
        echo 1 >/sys/kernel/tracing/events/mce/mce_record/enable
        echo 1 >/sys/devices/system/machinecheck/machinecheck0/check_interval
        """)
    lab_command("monitor", NODE, "mce 0 4 0x9c00000000000150 0 0x1234000 0x8c")
    wait_for("the record in the node's trace",
             lambda: "0000000001234000" in
             pair.on(NODE, "cat", "/sys/kernel/tracing/trace"), 60, 0.5)


def test_namespace_node_has_no_monitor():
    done = lab_command("monitor", "node1", "info", "status", check=False)
    assert done.returncode == 1 and "not a virtual machine" in done.stderr
