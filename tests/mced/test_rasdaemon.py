# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares how kemari-mced and Debian's rasdaemon decode machine checks.

The expected class comes from rasdaemon's text, not from the status bits.
"""

import json
import os
import re
import shutil
from pathlib import Path
from random import Random

import pytest

from kmrtest.component import mount_tmpfs, run, unpacked_program

pytestmark = pytest.mark.parallel

INTEL_CODES = (0x9F, 0x90, 0xC1, 0xA2, 0x134, 0x150, 0x17A, 0x151, 0x10, 0x19,
               0x0C, 0xE0B, 0xC0F, 0x400, 0x5, 0x108F, 0x110A)
AMD_CODES = (0x135, 0x11B, 0x151, 0x10, 0x19, 0xE0B, 0x813, 0x400)
# MCA_IPID: load-store, instruction fetch, L2, L3, coherent slave, power, UMC
AMD_BANKS = (0xB000000000, 0x100B000000000, 0x200B000000000, 0x700B000000000,
             0x2002E00000000, 0x1002E00000000, 0x9600150F00, 0x9600250F00)
COMMON = ((63, 1), (62, .2), (61, .5), (60, .9), (59, .5), (58, .5), (57, .15))
CPUS = {"intel": ("GenuineIntel", 6, 207, "mce"),
        "amd": ("AuthenticAMD", 25, 17, "smca")}
CPUINFO = ("processor\t: 0\nvendor_id\t: {}\ncpu family\t: {}\nmodel\t\t: {}\n"
           "cpu MHz\t\t: 2000.000\nflags\t\t: fpu {}\n\n")


def bits(rng, odds):
    return sum(1 << bit for bit, odd in odds if rng.random() < odd)


def machine_checks(vendor, count, seed):
    """Yields records with random, distinct status registers."""
    rng = Random(seed)
    seen = set()
    while len(seen) < count:
        status = bits(rng, COMMON)
        if vendor == "intel":
            if status >> 61 & 1:
                status |= bits(rng, ((56, .5), (55, .5)))
            elif rng.random() < .5:
                status |= rng.randrange(1, 0x8000) << 38
            status |= rng.choice(INTEL_CODES)
            number, cap, ipid = 0, 0x1000C14, 0
        else:
            status |= bits(rng, ((55, .2), (53, .3), (44, .3), (43, .2),
                                 (40, .1)))
            status |= rng.choice(AMD_CODES)
            number, cap, ipid = 2, 0x117, rng.choice(AMD_BANKS)
        if status in seen:
            continue
        yield (f"{1 + len(seen) / 1000:.6f} mce:mce_record cpu=0"
               f" bank={5 + len(seen) % 4} cpuvendor={number} mcgcap={cap:#x}"
               f" status={status:#x} misc=0x8c addr=0x1000 ipid={ipid:#x}"
               f" cpuid=0x50654 walltime=1700000000 mcgstatus=0x5 tsc=0x1\n")
        seen.add(status)


def expected_intel(text):
    """Returns the error's class, and whether it is a memory error."""
    mci = re.search(r"mci=(.*?), (mca|n_errors|cpu_type)=",
                    text)[1].split()
    corrupt = "Processor_context_corrupt" in mci
    if "Corrected_error" in mci:
        result = "unknown" if corrupt else "corrected"
    elif corrupt:
        result = "fatal"
    elif "SRAR" in mci:
        result = "action required" if "Error_enabled" in mci else "unknown"
    elif "SRAO" in mci:
        result = "action optional"
    elif "AR" in mci:
        result = "unknown"
    else:
        result = "deferred"
    return result, "MEMORY CONTROLLER" in text


def expected_amd(text):
    corrupt = "Processor_context_corrupt" in text
    poison = "Poison consumed" in text
    memory = "Unified Memory Controller" in text
    if "Corrected error, no action" in text:
        result = "unknown" if corrupt or poison else "corrected"
    elif "Deferred error" in text:
        # rasdaemon prints this whichever other bits are set.
        result = "deferred"
    elif "System Fatal error" in text:
        result = "fatal"
    elif "Uncorrected, software" in text:
        result = "fatal" if corrupt else "action required"
    else:
        result = "?"
    return result, memory


def fake_tracefs(pages):
    """Offers the pages in plain files, where rasdaemon looks for tracefs."""
    formats = Path(__file__).parent / "recorded/6.1"
    root = Path("/run/debugfs")
    root.mkdir()
    run("umount", "--all", "--lazy", "--types", "debugfs")
    run("mount", "-t", "debugfs", "debugfs", root)
    mount_tmpfs(root)
    instance = root / "tracing/instances/rasdaemon"
    for directory in root / "tracing", instance:
        events = shutil.copytree(formats / "events", directory / "events")
        for name in "non_standard_event", "arm_event":
            (events / "ras" / name).mkdir(exist_ok=True)
        for event in filter(Path.is_dir, events.glob("*/*")):
            (event / "enable").write_text("0\n")
        for name in "header_page", "header_event":
            shutil.copy(formats / name, events)
        (directory / "trace_clock").write_text("local [uptime] mono\n")
        (directory / "set_event").touch()
        for cpu in range(os.sysconf("SC_NPROCESSORS_CONF")):
            (directory / f"per_cpu/cpu{cpu}").mkdir(parents=True)
            (directory / f"per_cpu/cpu{cpu}/trace_pipe_raw").touch()
    shutil.copy(pages / "cpu0.raw", instance / "per_cpu/cpu0/trace_pipe_raw")


def texts_by_status(output):
    """Keeps each record's first text: rasdaemon reads a plain file twice."""
    texts = {}
    for text in re.split(r"<\.\.\.>-\d+ ", output)[1:]:
        if status := re.search(r"status=\s+([0-9a-f]+)", text):
            texts.setdefault(int(status[1], 16), " ".join(text.split()))
    return texts


def assert_agrees(vendor, ours, texts):
    status = int(ours["raw"]["status"], 16)
    text = texts[status]
    kind, memory = (expected_amd if vendor == "amd" else expected_intel)(text)
    contradictory = status >> 57 & 1 or status >> 61 & status >> 44 & 1
    if vendor == "amd" and contradictory and ours["class"] == "unknown":
        return  # rasdaemon picks one of the meanings.
    assert ours["class"] == kind, text
    if kind == "unknown":
        return
    assert (ours["source"] == "memory channel") == memory, text
    if memory and (channel := re.search(r"memory_channel=(\d+)", text)):
        assert ours["name"].endswith(f" channel {channel[1]}"), text
    if kind == "corrected" and (count := re.search(r"n_errors=(\d+)", text)):
        assert ours["count"] == max(int(count[1]), 1), text


@pytest.fixture(scope="module")
def rasdaemon():
    return (shutil.which("rasdaemon")
            or unpacked_program("usr/sbin/rasdaemon", "rasdaemon"))


@pytest.mark.parametrize("vendor", CPUS)
def test_decoders_agree(rasdaemon, isolated, spawn, make_pages, replay, vendor,
                        runs, seed):
    count = runs or 500
    # One more record shows that rasdaemon has printed the others completely.
    pages = make_pages("".join(machine_checks(vendor, count + 1, seed)))
    dump, _ = replay(pages, "--dump")
    ours = [json.loads(line) for line in dump.splitlines()
            if line.startswith("{")]
    assert len(ours) == count + 1

    fake_tracefs(pages)
    Path("/run/cpuinfo").write_text(CPUINFO.format(*CPUS[vendor]))
    run("mount", "--bind", "/run/cpuinfo", "/proc/cpuinfo")
    daemon = spawn(rasdaemon, "--foreground")
    daemon.wait_output("mce_record:", count + 1)
    texts = texts_by_status(daemon.output())
    for record in ours[:count]:
        assert_agrees(vendor, record, texts)
