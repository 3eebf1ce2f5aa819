# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds cycles in a graph of the form {node: its successors}."""


def cycle_from(start, graph):
    """Returns the shortest cycle through the node `start`, or None."""
    paths, seen = [[start]], set()
    while paths:
        path = paths.pop(0)
        for other in sorted(graph[path[-1]]):
            if other == start:
                return path + [start]
            if other not in seen:
                seen.add(other)
                paths.append(path + [other])
    return None
