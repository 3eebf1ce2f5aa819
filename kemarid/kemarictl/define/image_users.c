/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Searches this node for the users of a VM's images. It first notes the images'
 * identities. Then it follows the backing chains of the files that other
 * domains use, and last those of all files in the likely directories.
 */
#include "kemarictl/define/image_users.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"
#include "common/info_type.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/neighbors.h"
#include "kemarictl/vm/obstacles.h"
#include "storage/image.h"

#define POOL_DIR "/run/libvirt/storage"
#define USED_FILES \
    ".//source/@file | .//source/@dev | os/kernel | os/initrd | os/loader"

/* `seen` and `directories` are sets, of which only the keys matter. */
struct search {
    const struct kmr_domxml *dom;
    json_t *ours;        /* the paths of the images, by identity */
    json_t *seen;        /* the identities of the other files so far */
    json_t *directories; /* in which overlays are likely */
    const char **obstacles;
};

/* A file is one of the VM's images, or else it may be an overlay of one. */
enum owner { OURS, OTHER };

/* A file that cannot be read is an obstacle, unless `err` shows no image. */
static void note_failure(struct search *search, enum owner owner,
                         const char *path, int err)
{
    /* The name of a base on the network may be too long for a path. */
    bool is_no_file = err == -ENOENT || err == -ENOTDIR || err == -ELOOP ||
                      err == -ENAMETOOLONG;

    if (!is_no_file && err != -ENOMEDIUM && err != -EBADMSG) {
        kmr_ctl_obstacles_add(&search->obstacles,
                              owner == OURS
                                  ? "cannot inspect %s: %s"
                                  : "cannot search %s for an overlay: %s",
                              path, strerror(-err));
    }
}

/* Returns what is equal for all names of an image, or NULL for other files. */
static const char *identity(struct search *search, enum owner owner,
                            const char *path)
{
    struct stat status;

    if (stat(path, &status) != 0) {
        note_failure(search, owner, path, -errno);
        return NULL;
    }
    if (S_ISREG(status.st_mode)) {
        return kmr_ctl_text("%ju:%ju", (uintmax_t)status.st_dev,
                            (uintmax_t)status.st_ino);
    }
    return S_ISBLK(status.st_mode)
               ? kmr_ctl_text("%ju", (uintmax_t)status.st_rdev)
               : NULL;
}

/* Returns the backing image that the header of `path` names, or NULL. */
static const char *backing_of(struct search *search, const char *path)
{
    g_autofree char *directory = g_path_get_dirname(path);
    /* Whoever owns a link, the overlay behind it needs its base. */
    g_autofree char *target = realpath(path, NULL);
    struct kmr_qcow2 header = {};
    int err = target ? kmr_image_qcow2_header(target, &header) : -errno;

    if (!err && header.has_backing && !header.backing[0]) {
        err = -EIO; /* The base's name could not be read. */
    }
    if (err) {
        note_failure(search, OTHER, path, err);
    }
    if (err || !header.has_backing) {
        return NULL;
    }
    if (g_path_is_absolute(header.backing)) {
        return kmr_ctl_text("%s", header.backing);
    }
    return kmr_ctl_keep(g_build_filename(directory, header.backing, NULL),
                        g_free);
}

/*
 * Adds an obstacle if `path` or one of its bases is among the VM's images. A
 * domain's XML need not list the bases, so the headers are read. `user` is NULL
 * for a file that was merely found in a directory, which may be such an image
 * itself.
 */
static void search_chain(struct search *search, const char *path,
                         const char *user)
{
    while (path) {
        const char *id = identity(search, OTHER, path);

        if (!id) {
            return;
        }
        const char *ours = json_string_value(json_object_get(search->ours, id));

        if (ours && user) {
            kmr_ctl_obstacles_add(&search->obstacles, "%s is used by %s", ours,
                                  user);
        }
        if (ours || json_object_get(search->seen, id)) {
            return;
        }
        json_object_set_new(search->seen, id, json_true());
        user = kmr_ctl_text("the overlay %s", path);
        path = backing_of(search, path);
    }
}

static void search_neighbor(struct search *search,
                            const struct kmr_ctl_neighbor *neighbor)
{
    const struct kmr_ctl_domain *domain = neighbor->domain;

    if (g_strcmp0(neighbor->vm, kmr_domxml_name(search->dom)) == 0) {
        return;
    }
    if (!domain) {
        kmr_ctl_obstacles_add(&search->obstacles, "%s", neighbor->doubt);
        return;
    }
    /* The UUID leads to the TPM's state. */
    if (strcmp(domain->uuid, kmr_domxml_uuid(search->dom)) == 0) {
        kmr_ctl_obstacles_add(&search->obstacles, "%s has the VM's UUID",
                              neighbor->title);
    }
    search_chain(search, domain->nvram, neighbor->title);
    KMR_XML_EACH(file, domain->root, USED_FILES) {
        search_chain(search, kmr_ctl_xml_str(file, "."), neighbor->title);
    }
}

/* ---- Overlays that no domain uses now, such as templates ---- */

/* Adds the directories of libvirt's active storage pools. */
static void add_pools(struct search *search)
{
    g_auto(GStrv) pools = kmr_file_list(POOL_DIR);

    for (char **pool = pools; *pool; pool++) {
        g_autoptr(xmlDoc) doc =
            g_str_has_suffix(*pool, ".xml")
                ? kmr_xml_read_file(kmr_ctl_text(POOL_DIR "/%s", *pool))
                : NULL;
        const char *directory =
            kmr_ctl_xml_str(xmlDocGetRootElement(doc),
                            "pool[@type='dir' or @type='fs' or @type='netfs']"
                            "/target/path");

        if (*directory) {
            json_object_set_new(search->directories, directory, json_true());
        }
    }
}

static void search_directories(struct search *search)
{
    const char *directory;
    json_t *unused;

    add_pools(search);
    json_object_foreach(search->directories, directory, unused) {
        g_auto(GStrv) names = kmr_file_list("%s", directory);

        /* A directory that cannot be read has an empty list, too. */
        if (!names[0] && access(directory, R_OK) != 0) {
            note_failure(search, OTHER, directory, -errno);
        }
        for (char **name = names; *name; name++) {
            g_autofree char *path = g_build_filename(directory, *name, NULL);

            search_chain(search, path, NULL);
        }
    }
}

/* ---- The images themselves ---- */

static bool has_entry(const char *directory, const char *name)
{
    return access(kmr_ctl_text("%s/%s", directory, name), F_OK) == 0;
}

/* Notes an image of the VM, and checks for a backup or a process using it. */
static void add_image(struct search *search, const char *path)
{
    const char *id = identity(search, OURS, path);
    g_autofree char *parent = g_path_get_dirname(path);
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image image;

    if (!id) {
        return;
    }
    json_object_set_new(search->ours, id, json_string(path));
    if (!g_str_has_prefix(path, "/dev/")) {
        json_object_set_new(search->directories, parent, json_true());
    }
    if (has_entry(parent, "SHA256SUMS") &&
        has_entry(parent, KMR_CTL_BACKUP_DOMAIN)) {
        kmr_ctl_obstacles_add(&search->obstacles, "%s is part of a backup",
                              path);
    }
    if (kmr_image_inspect(path, "raw", 0, &image, why) == 0 && image.in_use) {
        kmr_ctl_obstacles_add(&search->obstacles, "%s is used by a process",
                              path);
    }
}

const char **kmr_ctl_image_users_find(const xmlNode *config,
                                      const struct kmr_domxml *dom,
                                      json_t *files)
{
    json_auto_t *ours = json_object(), *seen = json_object(),
                *directories = json_object();
    struct search search = { dom, ours, seen, directories, .obstacles = NULL };
    struct kmr_ctl_neighbor **neighbors = NULL;
    const char *path;
    json_t *unused;

    json_object_foreach(files, path, unused) {
        add_image(&search, path);
    }
    kmr_ctl_neighbors_of_cluster(config, &neighbors);
    /* A running domain may have other disks than at its next boot. */
    kmr_ctl_neighbors_of_libvirt(false, &neighbors);
    kmr_ctl_neighbors_of_libvirt(true, &neighbors);
    KMR_INFO_EACH(neighbor, neighbors) {
        search_neighbor(&search, neighbor);
    }
    search_directories(&search);
    return search.obstacles;
}
