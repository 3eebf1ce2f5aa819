# SPDX-License-Identifier: GPL-2.0-or-later
"""A step of the administrator, and its form as a line of text."""

import dataclasses
import re
import shlex

CONSENT = "--accept-data-loss"
# Each of these options makes a command count as one of its own.
VARIANTS = ("--force", "--memory", "--vcpus", "--on-poweroff", "--label",
            "--unlabel", "--list", "--run", "--keep", "--undo", "--start",
            "--remove-all-storage", "--as")
LINE = re.compile(r"(\w+): (.*?)( \[preview\])?"
                  r"(?: \[(\w+) (\d+) ms after line (\d+)\])?"
                  r"(?: \[(\d+) ms later (.*)\])?")


@dataclasses.dataclass(frozen=True)
class Step:
    """`command` is one of kemarictl, or names a method of chores.Chores."""

    node: str
    command: str
    # The administrator runs the command with --dry-run first.
    preview: bool = False
    # This signal, or POWER for the loss of the host, hits the command so long
    # after it has printed so many lines.
    interruption: str = ""
    delay_ms: int = 0
    lines: int = 0
    # Another administrator begins this step so long after the command.
    rival: "Step | None" = None
    lag_ms: int = 0

    @classmethod
    def parse(cls, line):
        """Is the inverse of str()."""
        node, command, preview, interruption, *numbers, rival = LINE.fullmatch(
            line.strip()).groups("")
        delay_ms, lines, lag_ms = (int(number or 0) for number in numbers)
        return cls(node, command, bool(preview), interruption, delay_ms, lines,
                   cls.parse(rival) if rival else None, lag_ms)

    def __str__(self):
        return (f"{self.node}: {self.command}" + " [preview]" * self.preview
                + f" [{self.interruption} {self.delay_ms} ms after line "
                f"{self.lines}]" * bool(self.interruption)
                + f" [{self.lag_ms} ms later {self.rival}]" * bool(self.rival))

    @property
    def words(self):
        return shlex.split(self.command)

    @property
    def is_kemarictl(self):
        return "kemarictl" in self.words

    @property
    def consents(self):
        return CONSENT in self.words

    @property
    def name(self):
        """Is "grow", "site sync" or "damage", for example."""
        if not self.is_kemarictl:
            return self.words[0]
        words = self.words[self.words.index("kemarictl") + 1:]
        return " ".join(words[:2 if words[0] == "site" else 1])

    @property
    def kind(self):
        """Is the name, with an option that gives the command another job."""
        variants = [each for each in VARIANTS if each in self.options]
        return " ".join([self.name, *variants[:1]])

    @property
    def options(self):
        """Maps each option to its value, which must follow a "="."""
        return dict(word.partition("=")[::2] for word in self.words
                    if word.startswith("--"))

    def has(self, option):
        return option in self.options

    @property
    def operands(self):
        words = self.words[self.words.index("kemarictl") + 1:]
        return [word for word in words[len(self.name.split()):]
                if not word.startswith("--")]
