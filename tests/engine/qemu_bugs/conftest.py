# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs each reproducer on stock and on patched QEMU.

docs/develop/qemu-bugs.md describes the bugs.
"""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import bare_metal

STOCK = "KEMARI_QEMU_STOCK"


def pytest_runtest_setup(item):
    """Builds stock QEMU. A fixture would do that on the nested KVM host."""
    if STOCK not in os.environ and any(
            other.path == item.path and "[stock" in other.name
            for other in item.session.items):
        os.environ[STOCK] = subprocess.check_output(
            [build.TOP / "qemu-patches/build", "--pristine"],
            text=True).splitlines()[-1]


@pytest.fixture(params=[pytest.param("stock", marks=pytest.mark.timeout(3600)),
                        "patched"])
def variant(request):
    return request.param


@pytest.fixture
def emulator(variant):
    return Path(os.environ[STOCK]) if variant == "stock" else build.emulator()


@pytest.fixture
def bug(variant, emulator, record_property):
    """`with bug():` encloses the checks that must fail on stock QEMU only.

    The arguments are those of pytest.raises(). `fixed_in` names a release whose
    stock build does not have the bug.
    """
    @contextlib.contextmanager
    def expect(exception=AssertionError, match=None, fixed_in=None):
        if variant == "patched" or fixed_in and is_release(fixed_in):
            yield
        else:
            with pytest.raises(exception, match=match) as symptom:
                yield
            record_property("symptom", str(symptom.value).partition("\n")[0])

    def is_release(release):
        return f"version {release}." in subprocess.check_output(
            [emulator, "--version"], text=True)

    return expect


@pytest.fixture
def kernel(workdir):
    """Assembles NAME.S of this directory, and returns the path for -kernel."""
    def assemble(name, counters=bare_metal.COUNTERS):
        return bare_metal.assemble(Path(__file__).with_name(f"{name}.S"),
                                   workdir / name, COUNTERS=counters)

    return assemble
