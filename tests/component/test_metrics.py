# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the metrics, the alerts and the dashboard's queries to Prometheus."""

import json
import re
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import kemarictl, run, unpacked_program

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

EXAMPLES = build.TOP / "cluster-configs"
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)


@pytest.fixture(scope="module")
def promtool():
    return unpacked_program("usr/bin/promtool", "promtool", "prometheus")


@pytest.fixture(autouse=True)
def database_in_memory(isolated, workdir, monkeypatch):
    """promtool syncs its database, which is slow on a busy disk."""
    monkeypatch.setenv("TMPDIR", "/run")


def dashboard_queries():
    """Yields the queries as Grafana sends them."""
    dashboard = json.loads((EXAMPLES / "grafana-dashboard.json").read_text())
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            yield (target["expr"].replace("$vm", ".*")
                   .replace("$__rate_interval", "4m"))


def test_alert_rules_are_valid(promtool):
    run(promtool, "check", "rules", EXAMPLES / "prometheus-rules.yml")


def test_alerts_fire_when_they_should(promtool):
    run(promtool, "test", "rules", Path(__file__).with_name("alert-tests.yml"))


def test_metrics_are_valid(promtool, kemarid_stub):
    metrics = kemarictl("metrics")
    assert "kemari_up 1" in metrics.splitlines()
    run(promtool, "check", "metrics", input=metrics)


def test_each_dashboard_query_finds_data(promtool, kemarid_stub, workdir):
    series = [{"series": f'{name}{{instance="node1",{labels}}}',
               "values": f"{value}x5"}
              for name, labels, value in SAMPLE.findall(kemarictl("metrics"))]
    queries = [{"expr": f"count({query}) > bool 0", "eval_time": "5m",
                "exp_samples": [{"labels": "{}", "value": 1}]}
               for query in dashboard_queries()]
    # JSON is YAML, too.
    (workdir / "test.yml").write_text(json.dumps({"tests": [{
        "interval": "1m", "input_series": series,
        "promql_expr_test": queries}]}))
    run(promtool, "test", "rules", workdir / "test.yml")
