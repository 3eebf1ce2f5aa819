# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests `kemarictl check` and `import` on real-world domains."""

import re

import pytest

from kmrtest.component import kemarictl, program, run
from kmrtest.domains import SAMPLES, Domain, each_sample

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

RISKS = {
    "05-scsi-without-controller": ["a disk"],
    "19-efi-with-template": [],
    "20-tpm-and-sata": [],
    "21-virt-manager": [],
    "30-from-vmware": ["a disk"],
    "39-good-uefi": [],
}


def offline(errors):
    """Drops the errors that are found only if the emulator is installed."""
    return sorted(error for error in errors
                  if "Kemari's emulator does not know" not in error)


@each_sample
def test_errors_are_found_and_advice_fixes_them(sample, workdir):
    domain = Domain(sample, workdir)
    assert offline(domain.errors()) == offline(domain.expected_errors())
    unfixable = domain.follow_advice()
    assert domain.errors(ignore=unfixable) == set()


@pytest.mark.parametrize("sample", RISKS)
def test_import_names_risks_to_guest(sample, workdir):
    output = kemarictl("import", SAMPLES / f"{sample}.xml",
                       "--disks=replicated",
                       f"--output={workdir}/vm.xml", status=None)
    assert re.findall(r"(\w+) +guest: (\w+ \w+)", output) == [
        ("WARNING", risk) for risk in RISKS[sample]]


@pytest.mark.parametrize("command", ["check", "import"])
@pytest.mark.parametrize("parent, child, count, limit", [
    ("devices", "<interface type='bridge'/>", 513, 512),
    ("devices", "<interface type='bridge'/>", 30000, 512),
    ("features", "<x/>", 200000, 8192),
], ids=["one_too_many", "nics", "features"])
def test_huge_domain_is_refused_at_once(command, parent, child, count, limit,
                                        workdir):
    path = workdir / "big.xml"
    path.write_text("<domain type='qemu'><name>big</name><memory>65536</memory>"
                    f"<{parent}>{child * count}</{parent}></domain>")
    options = [f"--output={workdir}/vm.xml"] if command == "import" else []
    output = kemarictl(command, path, *options, status=1)
    assert f"and the limit is {limit}" in output and len(output) < 1000


def test_finding_carries_its_edits(workdir):
    findings = Domain("13-qxl-as-dumped", workdir).check()["findings"]
    assert [each["edits"] for each in findings if each["line"] == 22] == [[
        {"op": "set-child", "xml": "<model type='vga'/>"}]]


@pytest.mark.parametrize("devices, missing", [
    ("", ["watchdog", "panic"]),
    ("<panic/><watchdog model='itco'/>", ["watchdog"]),
    ("<panic/><watchdog model='i6300esb' action='none'/>", ["watchdog"]),
    ("<panic model='isa'/><watchdog model='i6300esb'/>", []),
], ids=["neither", "itco", "no_action", "both"])
def test_hints_name_missing_fault_detectors(devices, missing, workdir):
    domain = Domain("12-sata-as-dumped", workdir)
    domain.path.write_text(
        domain.path.read_text().replace("</devices>", devices + "</devices>"))
    hints = domain.check()["hints"]
    assert [re.search(r"<(\w+)", hint)[1] for hint in hints] == missing
    assert hints == re.findall(r"(?m)^hint: \S+ (.*)",
                               kemarictl("check", domain.path, status=1))


@pytest.mark.parametrize("cpu, features, named", [
    ("<cpu mode='host-passthrough'/>", "", ["vmx", "a PMU"]),
    ("<cpu mode='host-model'/>", "", ["vmx"]),
    ("<cpu mode='maximum'><feature policy='disable' name='vmx'/></cpu>",
     "<pmu state='off'/>", []),
    ("<cpu><model>Haswell</model><feature name='vmx'/></cpu>", "<pmu/>",
     ["vmx", "a PMU"]),
    ("", "", []),
], ids=["passthrough", "host_model", "disabled", "enabled", "default"])
def test_names_cpu_state_that_a_takeover_resets(cpu, features, named, workdir):
    path = Domain("06-invtsc", workdir).path
    path.write_text(re.sub("<cpu .*</cpu>", cpu, path.read_text())
                    .replace("</features>", features + "</features>"))
    assert sorted(named) == sorted(re.findall(
        r"with (.*), a takeover", kemarictl("check", path, status=None)))


def test_tpm_state_survives_stop():
    assert 'persistent_state="yes"' in run(program("tests/check/derive"),
                                           SAMPLES / "20-tpm-and-sata.xml")


@pytest.mark.parametrize("scheduler, warns", [("fifo' priority='1", True),
                                              ("batch", False)],
                         ids=["fifo", "batch"])
def test_warns_of_real_time(scheduler, warns, workdir):
    path = Domain("06-invtsc", workdir).path
    path.write_text(path.read_text().replace(
        "<devices>", f"<cputune><vcpusched vcpus='0' scheduler='{scheduler}'/>"
        "</cputune><devices>"))
    assert ("real-time" in kemarictl("check", path, status=None)) == warns
