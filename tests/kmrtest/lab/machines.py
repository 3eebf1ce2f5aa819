# SPDX-License-Identifier: GPL-2.0-or-later
"""Presses the buttons of Debian 12's cockpit-machines on the lab's nodes."""

from selenium.webdriver.support.select import Select

from kmrtest.lab import cockpit, disks, pair
from kmrtest.wait import wait_for

DIALOG = "[role=dialog]"
ERROR = "[class*=-c-alert].pf-m-danger"
DENIED = "Rejected send message"  # The D-Bus policy has refused.
OWNED = "belongs to the VM vm0"  # libvirt's hook has refused.
# Without polkit, only the socket's mode admits libvirt-dbus. The session bus
# would start another libvirtd.
PREPARE = f"""
chmod 777 /run/libvirt/libvirt-sock
rm /usr/share/dbus-1/services/org.libvirt.service
virsh pool-define-as default dir --target {disks.IMAGE_DIR}
virsh pool-start default --build
"""


def _serve(node):
    server = cockpit.Cockpit(node, "cockpit-machines")
    pair.shell(node, PREPARE)
    pair.wait_for_output(node, "cat /var/lib/kemari-dbus/*", "storagevol")
    return server


class Machines:
    """An `id` is that of an element, without the prefix for the VM."""

    def __init__(self, lab, browser):
        self.lab, self.browser = lab, browser
        self.prefix = None

    def server(self, node):
        return self.lab.once(_serve, node)

    def _open(self, node, location):
        server, driver = self.server(node), self.browser.driver
        if not driver.current_url.startswith(f"{server.url}/"):
            driver.get(f"{server.url}/ping")
            # The page would otherwise complain of a machine without KVM.
            driver.execute_script(
                "localStorage.setItem('virtualization-disabled-ignored', true)")
            self.browser.log_in(server, "machines")
        elif self.browser.find_all(DIALOG):
            driver.refresh()
            self.browser.enter("machines")
        driver.execute_script("location.hash = arguments[0]", f"/{location}")

    def open_vm(self, node, name="vm0"):
        self._open(node, f"vm?name={name}&connection=system")
        self.prefix = f"vm-{name}"
        self.browser.wait(f"#{self.prefix}-disks-vda-device")

    def open_pool(self, node, pool="default"):
        tab = "a, button", "Storage volumes"

        def expand():
            # The button toggles, and a page that is loading can lose a click.
            if self.browser.find_all(*tab):
                return True
            self.browser.click(
                f"[data-row-id=pool-{pool}-system] [aria-label=Details]")
            return False

        self._open(node, "storages")
        wait_for("the pool's details", expand, self.browser.timeout_s, 1)
        self.browser.click(*tab)

    def assert_volume_stays(self, node, pool, volume):
        self.open_pool(node, pool)
        self.browser.click(
            f"tr:has(>*>[id='pool-{pool}-system-volume-{volume}-name']) input")
        self.browser.click("#storage-volumes-delete")
        self.browser.wait(ERROR, "could not be deleted")

    def press(self, *ids):
        for each in ids:
            self.browser.click(f"#{self.prefix}-{each}")

    def select(self, field, value):
        Select(self.browser.wait(f"#{self.prefix}-{field}")).select_by_value(
            value)

    def choose(self, action):
        """Clicks an entry of the VM's menu."""
        self.press("system-action-kebab > button", f"system-{action}")

    def confirm(self, label):
        self.browser.click(f"{DIALOG} footer button", label)

    def wait_state(self, text):
        self.browser.wait(f"#{self.prefix}-system-state", text)

    def assert_failed(self, reason):
        """Reads the error that an action has left beside the VM's state."""
        self.browser.click("button", "view more")
        self.browser.wait(DIALOG, reason)

    def assert_refused(self, reason):
        """Reads the error in the open dialog, and closes that."""
        error = self.browser.wait(f"{DIALOG} {ERROR}").text
        assert reason in error, error
        self.confirm("Cancel")

    def is_disabled(self, selector):
        element = self.browser.wait(selector)
        return (not element.is_enabled()
                or element.get_attribute("aria-disabled") == "true")
