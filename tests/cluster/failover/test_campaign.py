# SPDX-License-Identifier: GPL-2.0-or-later
"""Three VMs survive random faults. See kmrtest/campaign/README.md."""

import pytest

from kmrtest.campaign import table
from kmrtest.campaign.runner import Campaign

BATCH = 10  # The clients verify their ledgers after so many faults.


@pytest.mark.timeout(2400)
@pytest.mark.parametrize("disks", ["shared", "replicated"])
def test_random_faults(lab, disks, runs, seed, pytestconfig, record_property):
    total = runs or 20
    summary = pytestconfig.option.results / f"campaign-{disks}.md"
    campaign = Campaign(disks, f"{disks} {seed}")
    for done in range(0, total, BATCH):
        if done:
            campaign.shut_down_a_guest()
        campaign.start_clients()
        for _ in range(min(BATCH, total - done)):
            campaign.step()
            summary.write_text(table.render(campaign.results))
        campaign.verify()
    record_property("faults", total)
    record_property("requests_acknowledged", campaign.acknowledged)
    record_property("outputs_checked", campaign.detector.outputs_checked)
