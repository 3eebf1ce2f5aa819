# SPDX-License-Identifier: GPL-2.0-or-later
"""Changes resources with Pacemaker's own tools, which are faster than pcs."""

from kmrtest.lab import pair


def _run(*words):
    return pair.on(pair.powered_nodes()[0], *words)


def settle(timeout=120):
    """Waits until Pacemaker has no action left to run."""
    _run("crm_resource", "--wait", f"--timeout={timeout}s")


def wait_promoted(node, resource="vm0-clone"):
    """Waits until Pacemaker has followed the guest to `node`.

    A fault during that promotion would cause a further handover.
    """
    pair.wait_for_output(node, f"crm_resource --locate -r {resource}",
                         f"{node} Promoted")
    settle()


def disable(resource="vm0-clone"):
    """Stops the resource, and waits for that."""
    _run("crm_resource", "-r", resource, "--meta", "-p", "target-role",
         "-v", "Stopped")
    settle()


def enable(resource="vm0-clone"):
    _run("crm_resource", "-r", resource, "--meta", "-d", "target-role")


def ban(resource, node, promoted=False):
    """Keeps the resource, or only its promoted role, off a node."""
    _run("crm_resource", "-r", resource, "--ban", "-N", node,
         *(["--promoted"] if promoted else []))


def clear(resource):
    """Removes the constraints of ban()."""
    _run("crm_resource", "-r", resource, "--clear")


def delete(resource):
    """Deletes a clone with its constraints, and does not wait for its stop."""
    _run("cibadmin", "--delete-all", "--force", "--xpath",
         f"//clone[@id='{resource}'] | "
         f"//constraints/*[(@rsc|@with-rsc|@first|@then)='{resource}']")


def confirm_fenced(node):
    """Tells Pacemaker that a node is off, as `pcs stonith confirm` does."""
    _run("stonith_admin", "--confirm", node)
