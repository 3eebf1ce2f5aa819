# SPDX-License-Identifier: GPL-2.0-or-later
"""Validates kemarictl's JSON against its schema, and allows nothing else."""

import functools
import json
import os
import re

from kmrtest import build

PATH = build.TOP / "kemarid/kemarictl/kemarictl.schema.json"
_accepted = set()


@functools.cache
def _validator(command):
    # The import is slow, and the lab's own programs do not need it.
    import jsonschema

    # The installed schema allows further members, for later releases.
    definitions = json.loads(PATH.read_text())["$defs"]
    for definition in definitions.values():
        if "properties" in definition:
            definition["additionalProperties"] = False
    return jsonschema.Draft202012Validator(
        {"$defs": definitions, **definitions[command]})


def _parts(document):
    """Splits an output, so that one new event or state costs little time."""
    if isinstance(document, list):
        return [[item] for item in document]
    return [{**document, "pairs": [pair]}
            for pair in document.get("pairs", [])] or [document]


def parse(command, text):
    """Returns the output of `kemarictl COMMAND`, which must be valid."""
    document = json.loads(text)
    # Today's schema does not apply to the output of a release.
    if os.getenv("KEMARI_STAGE", "").endswith(tuple(build.RELEASES.values())):
        return document
    for part in _parts(document):
        # Tests poll, and most answers differ only in their numbers.
        shape = hash((command, re.sub(r"\b\d+", "0", repr(part))))
        if shape not in _accepted:
            _validator(command).validate(part)
            _accepted.add(shape)
    return document
