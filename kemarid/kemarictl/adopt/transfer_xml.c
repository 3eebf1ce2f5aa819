/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Edits a saved state in place; see transfer_xml.h. libvirt 9.0 to 11.3 have
 * the same header. It is private to libvirt, so no other one is rewritten.
 */
#include "kemarictl/adopt/transfer_xml.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/local_domain.h"

#define MAGIC "LibvirtQemudSave"
#define HEAD_VERSION 2

/* The file begins like this, in the host's byte order. */
struct head {
    char magic[16];
    uint32_t version, data_bytes, was_running, format, cookie_offset;
    uint32_t reserved[14];
    /* The XML and the optional cookie each end with a NUL. Padding follows. */
    char data[KMR_DOMXML_TEXT_MAX];
};

/* An edit returns true if it has changed the saved <domain> `root`. */
typedef bool (*edit_fn)(xmlNode *root, const xmlNode *operand);

static int write_xml(int fd, struct head *head, xmlDoc *doc)
{
    size_t room = MIN(head->data_bytes, sizeof(head->data) - 1);
    size_t bytes = offsetof(struct head, data) + room;
    g_autofree char *xml = kmr_xml_dump(doc, "UTF-8"), *cookie = NULL;
    struct stat status;

    if (!xml || head->cookie_offset >= room) {
        return -EBADMSG;
    }
    cookie =
        g_strdup(head->cookie_offset ? head->data + head->cookie_offset : "");
    if (strlen(xml) + strlen(cookie) + 2 > room) {
        return -E2BIG;
    }
    memset(head->data, 0, room);
    strcpy(stpcpy(head->data, xml) + 1, cookie);
    head->cookie_offset = cookie[0] ? (uint32_t)strlen(xml) + 1 : 0;
    errno = EIO;
    if (fstat(fd, &status) != 0 ||
        pwrite(fd, head, bytes, 0) != (ssize_t)bytes) {
        return -errno;
    }
    /* transfer_save.c takes the mtime for the time of the save. */
    futimens(fd, (struct timespec[]){ status.st_atim, status.st_mtim });
    return fsync(fd) == 0 ? 0 : -errno;
}

/* The cookie makes libvirt restore exactly the CPU features of the guest. */
static kmr_err write_cookie(const char *vm, struct head *head)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    xmlNodeSetName(domain->root, BAD_CAST "cookie");
    kmr_xml_drop_all(domain->root, "@* | *[not(self::cpu[@check='full'])]");
    head->cookie_offset = 1;
    g_strlcpy(head->data + 1, kmr_ctl_domain_dump(domain),
              sizeof(head->data) - 1);
    return 0;
}

kmr_err kmr_ctl_transfer_xml_write_head(const char *vm, xmlDoc *live, FILE *out)
{
    g_autofree struct head *head = g_new0(struct head, 1);
    int err = 0;

    TRY(write_cookie(vm, head));
    memcpy(head->magic, MAGIC, sizeof(head->magic));
    head->version = HEAD_VERSION;
    head->data_bytes = sizeof(*head) - offsetof(struct head, data);
    head->was_running = 1;
    err = fseek(out, sizeof(*head), SEEK_SET) == 0
              ? write_xml(fileno(out), head, live)
              : -errno;
    if (err) {
        return kmr_ctl_fail(err,
                            "cannot save %s in " KMR_SAVED_STATE_DIR ": %s", vm,
                            strerror(-err));
    }
    return 0;
}

int kmr_ctl_transfer_xml_copy_head(FILE *in, FILE *out)
{
    g_autofree struct head *head = g_new(struct head, 1);

    errno = ENODATA;
    if (fread(head, sizeof(*head), 1, in) != 1 ||
        fwrite(head, sizeof(*head), 1, out) != 1) {
        return -errno;
    }
    return 0;
}

/*
 * A state that goes `to_libvirt` may have any header if it needs no change, so
 * that a refused adoption can be undone.
 */
static kmr_err edit(const char *vm, edit_fn apply, const xmlNode *operand,
                    bool to_libvirt)
{
    g_autofree char *file = kmr_saved_state_path(vm);
    g_autofree struct head *head = g_new0(struct head, 1);
    KMR_CTL_FD_AUTO int fd = open(file, O_RDWR | O_CLOEXEC);

    if (fd < 0 || read(fd, head, sizeof(*head) - 1) < 0) {
        return kmr_ctl_fail(-EIO, "cannot edit %s: %s", file, strerror(errno));
    }
    struct kmr_ctl_domain *domain = kmr_ctl_domain_try(head->data);
    bool changed = domain && apply(domain->root, operand);
    bool known = domain && head->version == HEAD_VERSION &&
                 memcmp(head->magic, MAGIC, sizeof(head->magic)) == 0;

    if (!known && (changed || !to_libvirt)) {
        return kmr_ctl_fail(-ENOTSUP,
                            "libvirt has saved %s in an unknown format; "
                            "to boot from the disks instead, delete %s",
                            vm, file);
    }
    int err = changed ? write_xml(fd, head, domain->root->doc) : 0;

    return err ? kmr_ctl_fail(-EIO, "cannot edit %s: %s", file, strerror(-err))
               : 0;
}

/* Each NIC that may use vhost gets an empty <driver>, which changes nothing. */
static bool add_drivers(xmlNode *root, const xmlNode *)
{
    bool added = false;

    KMR_XML_EACH(nic, root,
                 "devices/interface[@type!='user'][not(driver)]"
                 "[starts-with(model/@type, 'virtio')]") {
        xmlNewChild(nic, NULL, BAD_CAST "driver", NULL);
        added = true;
    }
    return added;
}

kmr_err kmr_ctl_transfer_xml_allow_vhost_off(const char *vm)
{
    return edit(vm, add_drivers, NULL, false);
}

static bool set_tpm_image(xmlNode *root, const xmlNode *domain)
{
    bool removed = kmr_domxml_tpm_remove_image(root);

    return domain ? kmr_domxml_tpm_add_image(root, domain, false) : removed;
}

kmr_err kmr_ctl_transfer_xml_set_tpm_image(const char *vm,
                                           const xmlNode *domain)
{
    return edit(vm, set_tpm_image, domain, !domain);
}
