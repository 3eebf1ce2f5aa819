# SPDX-License-Identifier: GPL-2.0-or-later
"""How the guest's clock goes while the guest is protected."""

WINDOW_US = 2000000
# a second: more than what a busy machine makes of a look at the clock
DRIFT_US = 10000


def look(client, protected_us, fault_us, checkpoints):
    """Its drift against the client's, and how far it is behind after the
    takeover; None if it was not protected for long enough to tell."""
    if not protected_us or not fault_us or \
            fault_us - protected_us < 3 * WINDOW_US:
        return None
    first, last, after = (
        client.clock_offset_us(at, at + WINDOW_US)
        for at in (protected_us, fault_us - WINDOW_US, fault_us))
    if None in (first, last, after):
        return None
    seconds = (fault_us - protected_us) / 1e6
    return {"seconds": round(seconds, 1),
            "checkpoints_per_s": round(checkpoints / seconds),
            "drift_us": last - first, "lost_us": last - after}


def drifts(seen):
    """Of a guest that nobody paused."""
    return abs(seen["drift_us"]) > seen["seconds"] * DRIFT_US
