/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Measures and grows the images of a replica. See image_size.h. */
#include "kemarictl/disk/image_size.h"

#include <fcntl.h>
#include <inttypes.h>
#include <string.h>

#include <glib.h>

#include "common/safepath.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "state/replicajson.h"
#include "storage/imagewatch.h"

#define KEY ",%s:size="

/* Returns true if `path` leads to the regular file that `image` records. */
static bool is_recorded_file(const json_t *image, const char *path)
{
    struct kmr_imagestat status = kmr_imagewatch_stat(path);

    return !status.device && status.id == kmr_json_u64(image, "id");
}

/* Returns true if `image` is raw, and still the recorded logical volume. */
static bool is_recorded_volume(const json_t *image)
{
    const char *path = kmr_ctl_json_str(image, "path");

    return kmr_ctl_json_is(image, "format", "raw") &&
           kmr_ctl_lvm_is_volume(path) &&
           kmr_imagewatch_stat(path).id == kmr_json_u64(image, "id");
}

/* Returns the virtual size of a disk that can grow, and 0 for anything else. */
static uint64_t virtual_bytes(const json_t *image)
{
    const char *path = kmr_ctl_json_str(image, "path");
    struct kmr_image content = { 0 };
    char error[KMR_IMAGE_WHY_MAX];

    if (kmr_ctl_json_is(image, "kind", "disk") &&
        (is_recorded_file(image, path) || is_recorded_volume(image))) {
        kmr_image_inspect(path, kmr_ctl_json_str(image, "format"), 0, &content,
                          error);
    }
    return content.virtual_bytes;
}

char *kmr_ctl_image_size_measure(json_t *images)
{
    GString *sizes = g_string_new("");
    const char *name;
    json_t *image;

    json_object_foreach(images, name, image) {
        uint64_t bytes = virtual_bytes(image);

        if (bytes != 0) {
            g_string_append_printf(sizes, KEY "%" PRIu64, name, bytes);
        }
    }
    return g_string_free(sizes, false);
}

/* Returns NULL, or an error to g_free(). */
static char *resize(const json_t *image, uint64_t bytes)
{
    const char *path = kmr_ctl_json_str(image, "path");
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *file =
        kmr_ctl_chain_new(kmr_safepath_open(path, O_PATH), path,
                          kmr_ctl_json_str(image, "format"));
    char *error = NULL;

    if (!is_recorded_file(image, KMR_CTL_FD_PATH(file->fd))) {
        return g_strdup("the file was replaced");
    }
    CATCH(&error, kmr_ctl_image_tool_resize(file, bytes));
    return error;
}

int kmr_ctl_image_size_grow(json_t *images, const char *sizes,
                            char ret_why[KMR_IMAGE_WHY_MAX])
{
    const char *name;
    json_t *image;
    int count = 0;

    json_object_foreach(images, name, image) {
        g_autofree char *key = g_strdup_printf(KEY, name), *error = NULL;
        const char *entry = strstr(sizes, key);
        uint64_t wanted =
            entry ? g_ascii_strtoull(entry + strlen(key), NULL, 10) : 0;
        uint64_t bytes = wanted ? virtual_bytes(image) : 0;

        if (bytes == 0 || bytes >= wanted) {
            continue;
        }
        if (is_recorded_volume(image)) {
            CATCH(&error,
                  kmr_ctl_lvm_extend(kmr_ctl_json_str(image, "path"), wanted));
        } else {
            error = resize(image, wanted);
        }
        if (error) {
            snprintf(ret_why, KMR_IMAGE_WHY_MAX, "disk %s: cannot grow %s: %s",
                     name, kmr_ctl_json_str(image, "path"), error);
            return -1;
        }
        count++;
    }
    return count;
}
