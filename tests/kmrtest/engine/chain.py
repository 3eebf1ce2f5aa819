# SPDX-License-Identifier: GPL-2.0-or-later
"""Follows a guest without a disk or a network through many takeovers."""

import itertools

from kmrtest.engine.qtest import INCOMING, TIMEOUT_S, synchronize


class Chain:
    """Starts a guest. Each of its QEMUs has the same `arguments`."""

    def __init__(self, qemu, *arguments):
        self._qemu = qemu
        self._arguments = arguments
        self._generations = itertools.count(1)
        self.primary, self.standby = self._start(), None

    def _start(self, *more):
        return self._qemu.start(*self._arguments, *more)

    def _command(self, machine, name):
        machine.command(f"x-kemari-{name}", instance=machine.instance,
                        generation=next(self._generations))

    def protect(self, **settings):
        self.standby = self._start(*INCOMING)
        synchronize(self._qemu, self.primary, self.standby,
                    generation=next(self._generations), **settings)
        self._command(self.primary, "confirm")

    def kill(self):
        """Afterwards, the standby's RAM is that of the last checkpoint."""
        self.primary.kill()
        self.standby.wait_state("primary-lost", timeout=TIMEOUT_S)

    def take_over(self, state="none"):
        self.primary, self.standby = self.standby, None
        self._command(self.primary, "takeover")
        self.primary.wait_state(state, timeout=TIMEOUT_S)

    def hand_over(self):
        self._command(self.primary, "handover")
        self.primary.wait_state("handed-over", timeout=TIMEOUT_S)

    def fail_over(self):
        self.kill()
        self.take_over()
