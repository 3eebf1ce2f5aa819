# SPDX-License-Identifier: GPL-2.0-or-later
"""Fuzzes the parsers of a peer's bytes and of files; see README.md.

--runs counts thousands of executions.
"""

import re
import struct
import subprocess
from pathlib import Path
from signal import SIGABRT

import pytest

from kmrtest import fuzzers
from kmrtest.component import run

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]

# A peer must not be able to allocate memory that it does not fill. At idle
# priority, any input can take minutes.
OPTIONS = "-timeout=1200", "-rss_limit_mb=768", "-malloc_limit_mb=16"

# A zstd frame with one byte, and a frame of zstd 0.7 with a window of 128 MiB
SHORT_FRAME = bytes.fromhex("28b52ffd 20 01 090000") + b"K"
LEGACY_FRAME = bytes.fromhex("27b52ffd 00 88 400001") + b"K"

SKIPPED = 77  # an exit status of word_diff.c


@pytest.fixture(scope="module", params=fuzzers.FUZZERS)
def fuzzer(request):
    return fuzzers.program(request.param)


def accepted(output):
    """Returns the target's counts of the kinds of message that it accepted."""
    return re.findall("(?m)^accepted:(.*)", output)[-1]


@pytest.fixture
def fuzz(fuzzer, workdir, seed, record_property):
    """Runs the fuzzer. An input that fails is kept with the test's logs."""
    def execute(thousands):
        __tracebackhide__ = True
        (workdir / "new").mkdir()
        output = run(fuzzer, *OPTIONS, "-max_len=2048", "-verbosity=0",
                     f"-seed={seed}", f"-runs={thousands * 1000}", "new",
                     f"{fuzzer}-seeds", f"{fuzzer}-corpus", cwd=workdir)
        record_property("accepted", accepted(output))

    return execute


@pytest.mark.ci
@pytest.mark.parametrize("part", ["seeds", "corpus"])
def test_inputs_have_each_kind_of_message(fuzzer, workdir, part):
    """A fuzzer would hardly get past the first check of a missing kind.

    The stored corpus runs alone, or the seeds would hide that it is outdated.
    """
    inputs = sorted(Path(f"{fuzzer}-{part}").iterdir())
    assert inputs
    kinds = accepted(run(fuzzer, *OPTIONS, *inputs, cwd=workdir))
    assert " 0 " not in kinds, f"see tests/fuzz/update {fuzzer.name}"


@pytest.mark.ci
@pytest.mark.parametrize("fuzzer", ["delta"], indirect=True)
@pytest.mark.parametrize("before", [[], [SHORT_FRAME]], ids=["first", "second"])
def test_legacy_zstd_frame_allocates_no_window(fuzzer, workdir, before):
    """The target fills in the checksum of each chunk. Byte 0 selects zstd."""
    stream = workdir / "stream"
    stream.write_bytes(b"\0" + b"".join(
        struct.pack(">II", len(frame), 0) + frame
        for frame in [*before, LEGACY_FRAME]))
    run(fuzzer, *OPTIONS, stream, cwd=workdir)


@pytest.mark.ci
def test_mutations(fuzzer, fuzz):
    fuzz(5 if fuzzer.name == "delta" else 30)


def test_many_mutations(fuzzer, fuzz, runs):
    # delta is much slower than the others, and would exceed the timeout.
    fuzz(runs or (100 if fuzzer.name == "delta" else 500))


@pytest.fixture(scope="module")
def word_diff():
    """Checks a property, and returns the message of a failure, or ""."""
    program = fuzzers.program("word_diff")

    def check(*arguments):
        done = subprocess.run([program, *map(str, arguments)], text=True,
                              stderr=subprocess.PIPE)
        if done.returncode == SKIPPED:
            pytest.skip("this CPU has no AVX2")
        assert done.returncode == (-SIGABRT if done.stderr else 0)
        return done.stderr

    return check


@pytest.mark.ci
@pytest.mark.parametrize("name, failure", [
    ("same", "the encoders differ"),
    ("applies", "the base differs"),
    ("racing", "the base differs"),
], ids=["same", "applies", "racing"])
def test_word_diff(word_diff, name, failure, seed):
    assert not word_diff(name, seed)
    assert failure in word_diff(name, seed, "omit")


@pytest.mark.ci
def test_word_that_is_read_twice_is_noticed(word_diff, seed):
    assert "the base differs" in word_diff("racing", seed, "reread")


@pytest.mark.ci
def test_clang_tidy():
    """tests/lint/tidy lacks the stubs that these files need."""
    here = Path(__file__).parent
    exempt = (here.parent / "lint/exempt.list").read_text().split()
    files = [file for file in here.glob("*.c")
             if '#include "qemu/osdep.h"' in file.read_text()
             and f"tests/fuzz/{file.name}" not in exempt]
    run("clang-tidy-22", "--quiet", *files, "--", "-std=gnu23", f"-I{here}",
        "-isystem", fuzzers.program("word_diff").with_name("include"),
        *run("pkg-config", "--cflags", "glib-2.0").split())
