# SPDX-License-Identifier: GPL-2.0-or-later
"""Drives Cockpit in a headless Chromium. Selectors are those of CSS."""

import os
import shutil

import pytest
from selenium import webdriver
from selenium.common import exceptions
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.keys import Keys

from kmrtest.lab.cockpit import ADMIN
from kmrtest.wait import wait_for

FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
         "--disable-background-networking", "--disable-component-update",
         "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
         "--force-prefers-reduced-motion", "--window-size=1440,1100"]
FIND = """return [...document.querySelectorAll(arguments[0])].filter(
    each => each.checkVisibility() && each.textContent.includes(arguments[1]))
"""
# The driver clicks at coordinates, which a new message can shift meanwhile.
AIM = """const wanted = arguments[0];
window.missed = false;
document.addEventListener("click", event => {
    window.missed = !wanted.contains(event.target);
}, {capture: true, once: true});
"""


class Browser:
    """`driver` is Selenium's WebDriver."""

    timeout_s = 120

    def __init__(self):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        for flag in FLAGS:
            options.add_argument(flag)
        if os.geteuid() == 0:
            options.add_argument("--no-sandbox")
        self.driver = webdriver.Chrome(
            service=Service(shutil.which("chromedriver")), options=options)

    def find_all(self, selector, text=""):
        """Returns the visible elements that contain `text`."""
        return self.driver.execute_script(FIND, selector, text)

    def wait(self, selector, text="", timeout=None):
        """Returns the first of find_all(), once there is one."""
        __tracebackhide__ = True
        return wait_for(f"{selector} with {text!r}",
                        lambda: self.find_all(selector, text),
                        timeout or self.timeout_s, 0.3)[0]

    def wait_gone(self, selector, text=""):
        __tracebackhide__ = True
        wait_for(f"{selector} with {text!r} to go",
                 lambda: not self.find_all(selector, text), self.timeout_s, 0.3)

    def click(self, selector, text=""):
        """Clicks as soon as the element is enabled, and nothing covers it."""
        def clicked():
            try:
                element = self.wait(f":is({selector}):not(:disabled, "
                                    "[aria-disabled=true])", text)
                self.driver.execute_script(AIM, element)
                element.click()
            except (exceptions.ElementClickInterceptedException,
                    exceptions.StaleElementReferenceException):
                return False
            return not self.driver.execute_script("return window.missed")

        wait_for(f"a click on {selector}", clicked, self.timeout_s, 0.3)

    def type(self, selector, text):
        """Replaces the content of an input field."""
        field = self.wait(selector)
        field.send_keys(Keys.CONTROL, "a")
        field.send_keys(text)

    def forget_sessions(self):
        self.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})

    def log_in(self, cockpit, page, user=ADMIN):
        """Enters a page, such as "machines", in a new session.

        Cockpit turns on administrative access if the user may have it.
        """
        self.driver.get("about:blank")
        self.forget_sessions()
        self.driver.get(f"{cockpit.url}/{page}")
        # Cockpit remembers there what the user has chosen the last time.
        self.driver.execute_script("localStorage.setItem(arguments[0], 'any')",
                                   f"superuser:{user}")
        self.type("#login-user-input", user)
        self.type("#login-password-input", cockpit.password)
        self.click("#login-button")
        self.enter(page)

    def enter(self, page):
        """Directs all further commands to the frame of a page."""
        self.driver.switch_to.default_content()
        self.driver.switch_to.frame(
            self.wait(f"iframe[name$='/{page}'][data-loaded]"))

    def resize(self, width, height):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": width, "height": height, "deviceScaleFactor": 1,
            "mobile": False})

    def console(self):
        """Returns the console's errors since the last call."""
        return [entry["message"] for entry in self.driver.get_log("browser")]

    def keep_evidence(self, logs):
        self.driver.save_screenshot(f"{logs}/browser.png")
        return "\n".join([self.wait("body").text, *self.console()])


@pytest.fixture(scope="module")
def _browser():
    browser = Browser()
    yield browser
    browser.driver.quit()


@pytest.fixture
def browser(_browser, on_failure):
    """A Browser that the tests of a file share. A failure leaves a picture."""
    on_failure(_browser.keep_evidence)
    return _browser
