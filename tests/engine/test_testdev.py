# SPDX-License-Identifier: GPL-2.0-or-later
"""The devices of kvm-unit-tests are accepted only on request."""

from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, kvm_unit_tests
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.qmp import QemuError

PASSED = 1  # isa-debug-exit doubles the guest's status, and adds 1.


@pytest.mark.parametrize("device, options", [
    ("pc-testdev", ()), ("isa-debug-exit", ()),
    ("pci-testdev", kvm_unit_tests.ACCEPT_DEVICES)],
    ids=["testdev", "exit", "other_device"])
def test_refused(qemu, device, options):
    with pytest.raises(QemuError, match=f"'{device}' can't be protected"):
        Chain(qemu, "-S", "-device", device, *options).protect()


def test_state_survives_takeovers(qemu, workdir):
    guest = bare_metal.assemble(Path(__file__).with_name("testdev.S"),
                                workdir / "guest")
    assert kvm_unit_tests.run(qemu, ["-m", "8", "-kernel", guest], 2,
                              TIMEOUT_S) == (PASSED, ".", 2)
