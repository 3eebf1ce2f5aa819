#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""dashboard.py DASHBOARD METRICS: prints a test for `promtool test rules`.

It passes if each query of the dashboard finds something in these metrics.
"""

import json
import re
import sys

SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)


def series(metrics):
    """As Prometheus stores them after it has read one node for five minutes."""
    for name, labels, value in SAMPLE.findall(metrics):
        yield {"series": f'{name}{{instance="node1",{labels}}}',
               "values": f"{value}x5"}


def queries(dashboard):
    """As Grafana sends them."""
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            yield target["expr"].replace("$vm", ".*").replace(
                "$__rate_interval", "4m")


def finds_something(query):
    return {"expr": f"count({query}) > bool 0", "eval_time": "5m",
            "exp_samples": [{"labels": "{}", "value": 1}]}


def main():
    with open(sys.argv[1], encoding="utf-8") as file:
        dashboard = json.load(file)
    with open(sys.argv[2], encoding="utf-8") as file:
        metrics = file.read()
    test = {"interval": "1m", "input_series": list(series(metrics)),
            "promql_expr_test": list(map(finds_something, queries(dashboard)))}
    # JSON is YAML, too.
    json.dump({"tests": [test]}, sys.stdout, indent=1)


if __name__ == "__main__":
    main()
