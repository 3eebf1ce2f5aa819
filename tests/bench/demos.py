# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the demo in turns with that of an older revision, and compares them.

The older revision builds its own emulator and guest, in a cache of its own.
"""

import collections
import json
import os
import statistics
import subprocess
import sys
import tempfile

from bench.common import argument_parser, run
from kmrtest import build

DETAILS = ("blackout_ms", "after_resume_ms", "emulation_ms", "core_wait_ms",
           "later_gap_ms")


def older_demo(revision):
    """Returns the command, which builds what it lacks."""
    commit = run("git", "-C", build.TOP, "rev-parse", f"{revision}^{{commit}}")
    home = build.CACHE / "revisions" / commit
    subprocess.run(["bash", "-o", "pipefail", "-ec", f"""
        mkdir -p "$1/source"
        git -C "$0" archive {commit} | tar -x -C "$1/source"
        """, build.TOP, home], check=True)
    ours = [name for name in os.environ if name.startswith("KEMARI_")]
    return ["env", *(f"--unset={name}" for name in ours),
            f"KEMARI_CACHE={home}/cache", home / "source/quickstart", "demo"]


def blackouts(command):
    """Yields each fault's name, its two figures, and a line of details.

    An older demo's blackout is the longest gap in 10 s. So the second figure
    is that gap in both revisions.
    """
    with tempfile.TemporaryDirectory() as directory:
        run(*command, "--json", f"{directory}/demo.json")
        with open(f"{directory}/demo.json") as file:
            faults = json.load(file)["faults"]
    for fault in faults:
        ms = {step["step"]: step["ms"] for step in fault["timeline"]}
        fault["after_resume_ms"] = ms["first answer"] - ms["resumed"]
        yield (fault["name"], fault["blackout_ms"],
               max(fault["blackout_ms"], fault.get("later_gap_ms", 0)),
               ", ".join(f"{key} {fault[key]:.0f}"
                         for key in DETAILS if key in fault))


def main():
    parser = argument_parser("demos", __doc__)
    parser.add_argument("revision", help="a commit of this repository")
    parser.add_argument("--runs", type=int, default=3, help="default: 3")
    arguments = parser.parse_args()
    commands = {arguments.revision: older_demo(arguments.revision),
                "this build": [sys.executable, "-Bm", "kmrtest.lab.demo"]}
    samples = collections.defaultdict(lambda: {name: [] for name in commands})
    for _ in range(arguments.runs):
        for name, command in commands.items():
            for fault, ms, longest_ms, details in blackouts(command):
                print(f"{name}, {fault}: {details}", flush=True)
                samples[fault][name].append(ms)
                samples[f"{fault}, longest gap"][name].append(longest_ms)
    for fault, both in samples.items():
        if all(both.values()):
            old, new = map(statistics.median, both.values())
            print(f"{fault}: {new:.0f} ms; {arguments.revision}: {old:.0f} ms; "
                  f"ratio {new / old:.2f}")


if __name__ == "__main__":
    main()
