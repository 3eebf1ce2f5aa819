/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks that this host has a domain's bridges and firmware, TUN and KVM.
 *
 * kmr_edit_manual() adds the advice that `kemarictl check` prints with a
 * problem.
 */
#include "kemarictl/check/parts.h"

#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <string.h>
#include <unistd.h>

/* A missing bridge is only a warning: a node that only votes needs none. */
static void check_bridges(struct kmr_check *check)
{
    KMR_XML_EACH(source, check->root,
                 "devices/interface[@type='bridge']/source[@bridge]") {
        const char *bridge = kmr_check_attr(source, "bridge", "");

        if (if_nametoindex(bridge) == 0) {
            kmr_check_warning(
                check, source, "host",
                "there is no bridge %s, so the VM cannot run on this node",
                bridge);
            kmr_edit_manual(check->fix,
                            "create the bridge, or use another one");
        }
    }
}

/* Each distribution has its own paths for OVMF. */
static void check_loader(struct kmr_check *check)
{
    const xmlNode *loader = kmr_xml_find(check->root, "os/loader");
    g_autofree char *path = kmr_xml_text(loader);

    if (path && path[0] == '/' && access(path, F_OK) != 0) {
        kmr_check_warning(check, loader, "host",
                          "cannot access the firmware %s: %s", path,
                          strerror(errno));
        kmr_edit_manual(check->fix,
                        "provide it on every node, or choose one that "
                        "`virsh domcapabilities` lists");
    }
}

/*
 * Returns 0 if `path` can be opened for writing, or -errno. EPERM comes from
 * the device policy of kemarid's unit, which does not apply to libvirt.
 */
static int try_open(const char *path)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);

    if (fd < 0) {
        return errno == EPERM ? 0 : -errno;
    }
    close(fd);
    return 0;
}

void kmr_check_host(struct kmr_check *check)
{
    bool has_tap =
        kmr_xml_find(check->root, "devices/interface[not(@type='user')]");

    check_bridges(check);
    check_loader(check);
    if (geteuid() != 0) {
        kmr_check_error(check, NULL, "host", "only root can check the host");
        kmr_edit_manual(check->fix, "run this command as root");
        return;
    }
    int err = has_tap ? try_open("/dev/net/tun") : 0;

    if (err < 0) {
        kmr_check_error(check, NULL, "host",
                        "cannot open /dev/net/tun for the guest's NICs: %s",
                        strerror(-err));
        kmr_edit_manual(check->fix, "load the kernel module tun");
    }
    err =
        kmr_xml_prop_is(check->root, "type", "kvm") ? try_open("/dev/kvm") : 0;
    if (err < 0) {
        kmr_check_error(check, NULL, "host", "cannot open /dev/kvm: %s",
                        strerror(-err));
        kmr_edit_manual(
            check->fix,
            "enable hardware virtualization, or set type='qemu' in <domain>");
    }
}
