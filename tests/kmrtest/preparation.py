# SPDX-License-Identifier: GPL-2.0-or-later
"""Downloads and builds what a tier needs, before its first test.

usage: python3 -m kmrtest.preparation TIER

The quick and the ci tier can use nothing else; see plugin/offline.py. A test of
a longer tier may fetch the rest by itself.
"""

import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest import build, fuzzers
from kmrtest.component import run, unpacked_program
from kmrtest.engine import series, testbed
from kmrtest.lab import cluster, cockpit, vm
from kmrtest.plugin.selection import included_in


def unit_tests():
    run("make", f"--jobs={os.cpu_count()}", "check", "TESTS=",
        cwd=build.directory())


def bytecode():
    """Each worker would compile all test modules again."""
    with tempfile.TemporaryDirectory() as results:
        # A collection error is for the run to report.
        run(sys.executable, "-m", "pytest", "--collect-only",
            cwd=build.TESTS, status=None,
            env={**os.environ, "PYTHONDONTWRITEBYTECODE": "",
                 "KEMARI_RESULTS": results})


def npm_packages():
    run(build.TOP / "cockpit/modules")


def debian_guest():
    run(build.TESTS / "guest/debian")


# Each entry is a function and its arguments. The longest ones come first.
NEEDS = {
    "quick": [
        (unit_tests,),
        (npm_packages,),
        (bytecode,),
        (cluster.programs,),
        (series.run_build, "--source"),
    ],
    "ci": [
        *((fuzzers.build_group, group) for group in fuzzers.GROUPS),
        (vm.kernel,),
        (testbed.generic_guest,),
        (cockpit.archives, *cockpit.PACKAGES),
        (unpacked_program, "usr/bin/promtool", "promtool", "prometheus"),
    ],
    "gate": [
        (series.run_build, "--qemu", "10.2"),
        (debian_guest,),
        *((function, release) for release in build.RELEASES
          for function in (build.release_stage, build.release_emulator)),
    ],
}


def needs(tier: str) -> list[tuple]:
    return [need for each in included_in(tier) for need in NEEDS.get(each, [])]


def prepare(need: tuple) -> None:
    function, *arguments = need
    began = time.monotonic()
    try:
        function(*arguments)
    except pytest.skip.Exception as reason:
        # expected-skips decides whether a test may lack it.
        print(reason, file=sys.stderr)
    print(f"{time.monotonic() - began:8.1f} s  {build.describe_call(*need)}",
          file=sys.stderr)


def main(tier: str) -> None:
    # While one job waits for a download, another one can compile. The gate's
    # builds come last, because its guests share downloads with the others.
    with ThreadPoolExecutor(os.cpu_count() + 1) as pool:
        for each in included_in(tier):
            list(pool.map(prepare, NEEDS.get(each, [])))


if __name__ == "__main__":
    main(*sys.argv[1:])
