# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the disks of a QEMU a fixed latency, however many requests run."""

import contextlib
import os
import tempfile
from pathlib import Path
from unittest import mock

from kmrtest import build


@contextlib.contextmanager
def preloaded():
    """set_ms() works on the QEMUs that start in this context."""
    with tempfile.TemporaryDirectory() as directory:
        library = build.shared_library(Path(__file__).with_suffix(".c"),
                                       directory)
        with mock.patch.dict(os.environ, LD_PRELOAD=library,
                             KEMARI_LATENCY=directory):
            yield


def set_ms(machine, ms):
    path = Path(os.environ["KEMARI_LATENCY"], str(machine.process.pid))
    if ms:
        path.write_bytes(bytes(ms))
    else:
        path.unlink(missing_ok=True)
