# SPDX-License-Identifier: GPL-2.0-or-later
"""A new user follows what `./quickstart demo --cockpit` prints."""

import re
import sys

import pytest

from kmrtest.component import Process
from kmrtest.lab import cluster
from kmrtest.wait import wait_for


@pytest.mark.timeout(1200)
def test_failover_in_the_browser(browser, workdir, request):
    def printed(pattern):
        def search():
            assert demo.poll() is None, demo.log.read_text()
            return re.search(pattern, demo.log.read_text())

        return wait_for(pattern, search, 600)[1]

    def press_enter(purpose):
        printed(f"(Press Enter to {purpose})")
        demo.stdin.write(b"\n")
        demo.stdin.flush()

    request.addfinalizer(cluster.down)
    with Process([sys.executable, "-m", "kmrtest.lab.demo", "--cockpit"],
                 workdir / "demo.log") as demo:
        password = printed(r"Password: +(\S+)\n")
        browser.driver.get(printed(r"Open: +(http://127\.0\.0\.1:\S+)"))
        browser.type("#login-user-input", printed(r"User name: (\S+)"))
        browser.type("#login-password-input", password + "\n")
        browser.click("button", "Limited access")
        browser.type("[role=dialog] [type=password]", password + "\n")
        browser.wait("button", "Administrative access")
        browser.enter("kemari")
        browser.wait("h1", "1 VM is protected")
        browser.wait("button", "Adopt a VM")

        press_enter("cut the power")
        lost = printed(r"lab vanish (node\d)")
        survivor = printed(r"The guest runs on (node\d)")
        browser.wait(f"[data-host={lost}]", "Offline")
        browser.wait(f"[data-vm=vm0] [data-lane={survivor}]", "Primary")
        press_enter("bring")
        browser.wait(f"[data-host={lost}]", "Online")
        browser.wait("h1", "1 VM is protected")
        browser.click("button", "Adopt a VM")
        browser.wait("#domain:enabled").send_keys("vm1")
        browser.wait("[role=dialog]", "The checks have passed")
        press_enter("end")
        assert demo.wait(300) == 0
        assert "nothing was lost" in demo.log.read_text()
    assert not cluster.is_up()
