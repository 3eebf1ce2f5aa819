# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks a backup's lists of digests, as backup/README.md has them."""

import hashlib
import json
import struct
import subprocess
import tempfile
from pathlib import Path

CLUSTER = 64 << 10


def listed(image: Path) -> dict[int, bytes]:
    """Returns the digest of each cluster that the lists do not call zero."""
    data = image.with_suffix(".digests").read_bytes()
    magic, size, has_backing = struct.unpack_from(">8sQQ", data)
    info = json.loads(subprocess.check_output(
        ["qemu-img", "info", "--output=json", image]))
    assert (magic, size) == (b"KMRDGST1", info["virtual-size"])
    assert has_backing == ("backing-filename" in info)
    own = list(struct.iter_unpack(">Q32s", data[24:]))
    assert own == sorted(dict(own).items())
    below = listed(Path(info["full-backing-filename"])) if has_backing else {}
    return {offset: digest for offset, digest in (below | dict(own)).items()
            if offset < size and any(digest)}


def assert_describe(image: Path) -> None:
    """Asserts that the lists have exactly the data of a small disk."""
    found = {}
    with tempfile.NamedTemporaryFile() as raw:
        subprocess.run(["qemu-img", "convert", image, raw.name], check=True)
        for number, data in enumerate(iter(lambda: raw.read(CLUSTER), b"")):
            if data.strip(b"\0"):
                found[number * CLUSTER] = hashlib.sha256(
                    data.ljust(CLUSTER, b"\0")).digest()
    assert listed(image) == found
