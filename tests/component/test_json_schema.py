# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the JSON Schema, and the output that needs no cluster.

pair.kemarictl() validates the output in all cluster tests.
"""

import json
import re

import jsonschema
import pytest

from kmrtest import build, schema
from kmrtest.component import cases, kemarictl

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SCHEMA = json.loads(schema.PATH.read_text())
DEFINITIONS = SCHEMA["$defs"]


def test_schema_is_valid_and_describes_each_member():
    jsonschema.Draft202012Validator.check_schema(SCHEMA)
    for definition in DEFINITIONS.values():
        for item in definition, *definition.get("properties", {}).values():
            assert item["description"].endswith(".")


@cases("header, definition",
       states=("core/vm_state.h", "pair"),
       reasons=("core/reason.h", "reason_code"),
       network=("core/network.h", "network"),
       colors=("core/health_color.h", "hardware"),
       verdicts=("core/health_verdict.h", "hardware_report"),
       devices=("hypervisor/devices.h", "device"))
def test_schema_has_rare_values(header, definition):
    source = (build.TOP / "kemarid" / header).read_text()
    values = re.findall(r'X\([A-Z_]+, (".*?")', source)
    assert values
    for value in values:
        assert value in json.dumps(DEFINITIONS[definition])


@pytest.mark.parametrize("command", [
    "overview", "devices", "devices e1000 nonesuch", "doctor", "doctor --here",
    "check /nonexistent.xml"])
def test_output_without_daemons(isolated, command):
    words = command.split()
    text = kemarictl(*words, "--output-as=json", status=None, stderr=None)
    jsonschema.Draft202012Validator(SCHEMA).validate(
        schema.parse(words[0], text))


@cases("domain",
       undocumented={"name": "a", "running": True, "color": "red"},
       missing={"name": "a"},
       wrong_type={"name": "a", "running": 1})
def test_deviation_is_refused(domain):
    with pytest.raises(jsonschema.ValidationError):
        schema.parse("domains", json.dumps({"domains": [domain]}))
