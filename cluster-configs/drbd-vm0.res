# SPDX-License-Identifier: GPL-2.0-or-later
# /etc/drbd.d/vm0.res on node1 and node2: the disk of vm0, /dev/drbd0.
# Change the disk and the addresses. See docs/storage.md.
resource vm0 {
    device /dev/drbd0;
    disk /dev/vdb;
    meta-disk internal;

    net {
        # A write is done when both nodes have it. The standby relies on that.
        protocol C;
        # The standby's QEMU has the disk open. Only one QEMU writes.
        allow-two-primaries yes;
    }
    disk {
        # A node that loses its peer writes nothing until the handler has made
        # sure that the peer's disk is not used.
        fencing resource-and-stonith;
    }
    handlers {
        fence-peer "/usr/lib/drbd/crm-fence-peer.sh";
        after-resync-target "/usr/lib/drbd/crm-unfence-peer.sh";
    }

    on node1 {
        address 10.77.3.11:7788;
    }
    on node2 {
        address 10.77.3.12:7788;
    }
}
