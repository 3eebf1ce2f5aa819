# SPDX-License-Identifier: GPL-2.0-or-later
"""The emulator's package has the features of Debian's QEMU."""

import re
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import run
from kmrtest.engine import series

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

OMITTED = {
    "blkio": "Debian 12 lacks libblkio, and Kemari refuses vDPA disks",
    "brlapi": "libvirt has no braille device",
    "capstone": "only the monitor's disassembler uses it",
    "curses": "libvirt has no such display",
    "fuse": "libvirt does not export disks by FUSE",
    "gtk": "libvirt has no such display",
    "vde": "libvirt has no such network",
    "vte": "it is a part of the GTK display",
}


def debian_features(directory):
    dsc = Path(series.run_build("--source"))
    run("tar", "-xf", dsc.with_suffix(".debian.tar.xz"), cwd=directory)
    options = run("sh", "debian/extract-config-opts", "linux-amd64",
                  "debian/control", cwd=directory)
    return {*re.findall(r"--enable-(\S+)", options),
            *re.search(r"--audio-drv-list=(\S+)", options)[1].split(",")}


def test_each_omitted_feature_has_a_reason(tmp_path):
    rules = (build.TOP / "packaging/qemu/debian/rules").read_text()
    ours = re.search(r"(?m)^features = (.*)", rules.replace("\\\n", ""))[1]
    assert debian_features(tmp_path) - set(ours.split()) == OMITTED.keys()
