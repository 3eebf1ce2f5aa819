# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests kemarictl's command line, and what it does while no kemarid runs."""

import re
import sys
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import (TIMEOUT, cases, commands, kemarictl, program,
                               run, write_pid_file)

pytestmark = [pytest.mark.quick, pytest.mark.parallel,
              pytest.mark.usefixtures("isolated")]

# These actions first wait for a kemarid, until their timeout.
MONITOR = "resource", "monitor", "vm0", "--timeout-ms=100"
STOP = "resource", "stop", "vm0", "--timeout-ms=100"


@pytest.fixture
def orphan(spawn):
    """Stands in for a QEMU that has outlived its kemarid."""
    return spawn("sleep", "infinity")


@cases(
    "command, message",
    no_command=("", "no command; see kemarictl --help"),
    unknown_command=("nonsense", "unknown command nonsense; see"),
    typo=("stats", "unknown command stats; did you mean status?"),
    swapped_letters=("strat vm0", "did you mean start?"),
    abbreviation=("hand vm0", "did you mean handover?"),
    restart_is_not_restore=("restart vm0", "unknown command restart; see"),
    undrain_is_not_undefine=("undrain node1", "unknown command undrain; see"),
    no_vm=("handover", "too few arguments; usage: kemarictl handover VM"),
    two_vms=("status a b", "too many arguments; usage: kemarictl status"),
    format=("--output-as=yaml status", "must be text, json or xml"),
    unknown_option=("status --color", "unknown option"),
    zero_timeout=("resource start vm0 --timeout-ms=0", "invalid timeout"),
    fence_option=("fence node2 --force", "unknown option"),
    option_of_other_command=("status --list", "unknown option"),
    fence_timeout=("fence node2 --confirm-ms=soon", "invalid timeout"),
    no_duration=("unprotect vm0", "needs a duration"),
    no_unit=("unprotect vm0 --for 30", "needs a duration"),
    long_duration=("unprotect vm0 --for=25h", "needs a duration"),
    dash_as_command=("-", "unknown command -"),
    one_of_two_words=("site", "see kemarictl site --help"),
    vm_and_all=("site sync vm0 --all", "either a VM or --all"),
    two_nodes=("fence node1 node2", "too many arguments"),
    force_boot_without_vm=("force-boot", "too few arguments"),
    force_boot_option=("force-boot vm0 --accept", "unknown option"))
def test_usage_error(command, message):
    assert message in kemarictl(*command.split(), status=2)


def test_help_and_version():
    assert "Usage:" in kemarictl("--help")
    assert "kemarictl " in kemarictl("--version")


def test_man_page_has_all_commands_and_options():
    page = (build.TOP / "docs/man/kemarictl.8.in").read_text()
    sections = {re.match(r"[a-z-]+( [a-z]+)?", text)[0]: text
                for text in page.replace("\\-", "-").split("\n.SS ")[1:]}
    assert sorted(commands("--help")) == sorted(sections)
    for command, section in sections.items():
        text = kemarictl(*command.split(), "--help")
        for option in set(re.findall(r"--[a-z-]+", text)) - {"--dry-run"}:
            assert option in section


@cases("file, omitted",
       ansible=("cluster-configs/ansible/roles/kemari/meta/argument_specs.yml",
                ()),
       cockpit=("cockpit/src/adopt.jsx", ("--disks=", "--allow-", "--drop-")))
def test_front_end_has_the_options_of_adopt(file, omitted):
    """Without a terminal, only an option can give adopt a consent.

    The page takes the consents from the dry run.
    """
    def options(text):
        return {option for option in re.findall(r"--[a-z][a-z=-]+", text)
                if not option.startswith(("--dry-run", *omitted))}

    assert (options((build.TOP / file).read_text())
            == options(kemarictl("adopt", "--help")))


def test_help_hides_internal_commands():
    assert {"start", "stop"} < set(commands("--help"))
    assert not {"resource", "node-task", "evacuate"} & set(commands("--help"))


@cases("words, expected",
       command=("hand", "handover"),
       option=("verify vm0 --ca", "--cancel"),
       second_word=("site pro", "promote"),
       option_of_two_words=("site promote vm0 --ac", "--accept-data-loss"),
       value=("import vm0 --disks = r", "replicated"),
       after_global_option=("--output-as = json doc", "doctor"))
def test_bash_completion(words, expected):
    script = f"""
        kemarictl() {{ '{program("kemarictl")}' "$@"; }}
        . '{build.TOP}/cluster-configs/kemarictl.bash-completion'
        COMP_WORDS=(kemarictl {words}) COMP_CWORD={len(words.split())}
        _kemarictl
        echo "${{COMPREPLY[@]}}"
    """
    assert run("bash", "-c", script).split() == [expected]


def test_help_of_one_command():
    text = kemarictl("handover", "--help")
    assert "handover VM" in text
    assert "takeover" not in text


@cases(
    "command, status, message",
    status=("status", 3, "no kemarid"),
    handover=("handover vm0", 3, "no kemarid"),
    metrics=("metrics", 0, "kemari_up 0"),
    doctor=("doctor", 1,
            "ERROR    kemarid      no kemarid is running on this node; "
            "run: systemctl start kemarid"),
    fence=("fence node2", 3, "no kemarid"),
    fence_list=("fence --list", 3, "no kemarid"),
    start=("resource start vm0 --timeout-ms=300", 1, "no kemarid"))
def test_missing_kemarid_is_reported(command, status, message):
    assert message in kemarictl(*command.split(), status=status)


def test_missing_domain_xml():
    assert "No such file" in kemarictl("check", "/nonexistent.xml", status=1)
    assert "cannot read" in kemarictl("import", "/nonexistent.xml", status=1)


def test_import_of_unnamed_domain(workdir):
    (workdir / "vm.xml").write_text("<domain type='kvm'/>\n")
    assert "vm.xml:1: <domain> needs a <name>" in kemarictl(
        "import", workdir / "vm.xml", status=1)


def test_vm_that_never_ran():
    assert "is not running" in kemarictl(*MONITOR, status=7)
    kemarictl(*STOP)


@cases("role, options, status",
       unknown_role=({}, [], 1),
       promoted=({"want": "promoted"}, [], 8),
       unpromoted=({"want": "unpromoted"}, [], 0),
       probe=({"want": "unpromoted"}, ["interval-ms=0"], 0))
def test_monitor_finds_orphan(orphan, role, options, status):
    """The status is never "degraded": Pacemaker would wait for that monitor."""
    write_pid_file(pid=orphan.pid, start=orphan.start_time(), instance="x",
                   **role)
    assert f"pid {orphan.pid}) is running" in kemarictl(
        *MONITOR, *options, status=status)


def test_stop_kills_orphan_without_qmp(orphan):
    write_pid_file(pid=orphan.pid, start=orphan.start_time(), instance="x",
                   want="unpromoted")
    assert "was killed" in kemarictl("resource", "stop", "vm0")
    assert orphan.poll() is not None
    assert "is not running" in kemarictl(*MONITOR, status=7)


def test_standby_between_two_qemus_has_not_failed():
    write_pid_file(want="unpromoted")
    assert "no standby here now" in kemarictl(*MONITOR)
    kemarictl(*STOP)
    assert "is not running" in kemarictl(*MONITOR, status=7)


def test_stop_repeats_power_button(spawn):
    monitor = Path("/run/kemari/monitor/11111111-2222-4333-8444-555555555555")
    monitor.parent.mkdir(parents=True)
    qemu = spawn(sys.executable, Path(__file__).with_name("fake_qemu.py"),
                 monitor)
    qemu.wait_output("ready")
    write_pid_file(pid=qemu.pid, start=qemu.start_time(), instance=monitor.name)
    assert "has powered off" in kemarictl("resource", "stop", "vm0",
                                          "--timeout-ms=20000")
    assert qemu.wait(TIMEOUT) == 0


def test_stop_spares_process_with_reused_pid(orphan):
    write_pid_file(pid=orphan.pid, start=1)
    assert "is not running" in kemarictl(*MONITOR, status=7)
    kemarictl(*STOP)
    assert orphan.poll() is None
