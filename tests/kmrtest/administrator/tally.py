# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts the steps, their outcomes and the pairs of commands.

    python3 -m kmrtest.administrator.tally FILE...

prints the tables for the sum of several runs' administrator.json.
"""

import collections
import json
import sys
from pathlib import Path

from kmrtest.lab import base

OUTCOMES = ("succeeded", "refused", "failed", "interrupted")


def _table(head, rows):
    return "".join("| " + " | ".join(map(str, row)) + " |\n"
                   for row in [head, ["---"] * len(head), *rows])


class Tally:
    def __init__(self):
        self.outcomes = collections.Counter()  # by (step's name, outcome)
        self.pairs = collections.Counter()  # by (command, next command)
        self.advised = 0
        self.known_pairs = set()  # Earlier sessions have covered these.

    def has_covered(self, *pair):
        return pair in self.pairs or pair in self.known_pairs

    def save(self, path):
        """Writes the counts to a JSON file, and their tables beside it."""
        base.write_atomically(str(path), json.dumps({
            "outcomes": list(self.outcomes.items()),
            "pairs": list(self.pairs.items()), "advised": self.advised}))
        path.with_suffix(".md").write_text(self.render())

    def add(self, path):
        saved = json.loads(path.read_text())
        self.outcomes.update({tuple(key): n for key, n in saved["outcomes"]})
        self.pairs.update({tuple(key): n for key, n in saved["pairs"]})
        self.advised += saved["advised"]

    def render(self):
        commands = sorted({name for pair in self.pairs for name in pair})
        others = sorted({name for name, _ in self.outcomes} - set(commands))
        rows = [[name, *(self.outcomes[name, each] for each in OUTCOMES)]
                for name in commands + others]
        rows.append(["Total", *map(sum, list(zip(*rows))[1:])])
        return "\n".join([
            f"Of {self.outcomes.total()} steps, {self.advised} followed "
            "Kemari's advice.\n",
            _table(["Step", *map(str.capitalize, OUTCOMES)], rows),
            f"They covered {len(self.pairs)} of {len(commands) ** 2} pairs. "
            "A column's command came after the row's.\n",
            _table(["Command", *range(1, len(commands) + 1)], [
                [f"{number} {first}",
                 *(self.pairs[first, second] or "" for second in commands)]
                for number, first in enumerate(commands, 1)])])


if __name__ == "__main__":
    tally = Tally()
    for argument in sys.argv[1:]:
        tally.add(Path(argument))
    print(tally.render(), end="")
