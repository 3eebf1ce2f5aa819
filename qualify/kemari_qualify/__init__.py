# SPDX-License-Identifier: GPL-2.0-or-later
"""The modules of kemari-qualify(8). They are not a public interface."""

import re
import uuid

# kemarid/common/throwaway.h has the same pattern.
VM_NAME = re.compile(r"kemari-qualify-[0-9]{8}")


def domain_uuid(vm):
    """The UUID follows from the name, so that a later cleanup knows it."""
    return uuid.uuid5(uuid.NAMESPACE_DNS, f"{vm}.invalid")


class Failure(Exception):
    """Something did not work. The message is for the user."""


class Aborted(Exception):
    """The run ends for a reason that says nothing about Kemari."""
