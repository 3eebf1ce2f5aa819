# SPDX-License-Identifier: GPL-2.0-or-later
"""Only this directory needs Selenium."""

from kmrtest.browser import _browser, browser  # noqa: F401
from kmrtest.page import built_page, local_page  # noqa: F401
