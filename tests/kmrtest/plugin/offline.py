# SPDX-License-Identifier: GPL-2.0-or-later
"""Fails a test of the quick or the ci tier that would download or build.

Its duration and its verdict would depend on a mirror, and on the cache.
"""

import os

from kmrtest import build
from kmrtest.plugin.selection import MARKED_TIERS

# apt names this missing program in its error.
NO_METHOD = "/tests-must-not-download/see-kmrtest-preparation"


def pytest_addoption(parser):
    parser.getgroup("kemari").addoption(
        "--prepared", action="store_true",
        help="kmrtest.preparation has run; the quick and the ci tier must "
        "download and build nothing else")


def pytest_configure(config):
    if not config.option.prepared or config.option.tier not in MARKED_TIERS:
        return
    from kmrtest import preparation  # Few runs need its many imports.
    build.allowed_calls = {build.describe_call(*need)
                           for need in preparation.needs(config.option.tier)}
    # This stops the downloads that build.prepared() does not see.
    settings = config.option.results / f"apt.{os.getpid()}.conf"
    settings.write_text("".join(f'Dir::Bin::Methods::{scheme} "{NO_METHOD}";\n'
                                for scheme in ("http", "https")))
    config.add_cleanup(settings.unlink)
    os.environ.update(APT_CONFIG=str(settings), npm_config_offline="true")
