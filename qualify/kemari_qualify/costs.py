# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the counters of a pair's QEMUs into the costs of a steady load."""

import time
from typing import Any

Counters = dict[str, Any]


def rates(before: Counters, after: Counters) -> dict[str, float]:
    """Returns the growth per second, by the clock of the counters' host."""
    seconds = after["at_s"] - before["at_s"]
    return {name: (after[name] - value) / seconds
            for name, value in before.items() if value is not None}


def quotient(value: float | None, divisor: float,
             scale: float = 1) -> float | None:
    if value is None or not divisor:
        return None
    return float(f"{scale * value / divisor:.4g}")


class Window:
    """The time of one measurement. The load must run before and after it."""

    def __init__(self, vm: Any, protected: bool) -> None:
        self._vm = vm
        self._protected = protected
        self._primary: dict[str, float] = {}
        self._standby: dict[str, float] = {}

    def _read(self) -> tuple[Counters, Counters | None]:
        vm = self._vm
        return (vm.on([vm.primary], "counters")[vm.primary],
                vm.on([vm.standby], "cpu_time")[vm.standby]
                if self._protected else None)

    def wait(self) -> None:
        primary_before, standby_before = self._read()
        time.sleep(self._vm.options.seconds)
        primary, standby = self._read()
        self._primary = rates(primary_before, primary)
        if standby_before and standby:
            self._standby = rates(standby_before, standby)

    def costs(self, per_s: float) -> dict[str, float | None]:
        """The load has done `per_s` operations per second meanwhile.

        CPU time, faults and bytes are those of one operation. None means that
        nothing was counted.
        """
        primary = self._primary
        costs = {"per_s": round(per_s, 1),
                 "primary_cpu_us": quotient(primary["cpu_s"], per_s, 1e6),
                 "faults": quotient(primary.get("faults"), per_s)}
        if self._protected:
            costs.update(
                standby_cpu_us=quotient(self._standby["cpu_s"], per_s, 1e6),
                bytes=quotient(primary["bytes"], per_s),
                frozen_percent=quotient(primary["frozen_us"], 1e6, 100),
                hold_us=quotient(primary["held_us"], primary["holds"]))
        return costs
