/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses QMP events. See qmp_event.h. */
#include "hypervisor/qmp_event.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <jansson.h>

bool kmr_qmp_event_is_guest_shutdown(const char *json)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);

    return json_is_true(json_object_get(root, "guest"));
}

bool kmr_qmp_event_is_reset_or_panic(const char *json)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);
    const char *reason = json_string_value(json_object_get(root, "reason"));

    return reason && (strcmp(reason, "guest-reset") == 0 ||
                      strcmp(reason, "guest-panic") == 0);
}

/* Gets the device's id from a QOM path such as
 * /machine/peripheral/virtio-disk0/virtio-backend, or else the node name. */
static void get_disk_name(const json_t *data, char *ret_disk, size_t size)
{
    static const char parent[] = "/peripheral/";
    const char *path = json_string_value(json_object_get(data, "qom-path"));
    const char *id = path ? strstr(path, parent) : NULL;
    const char *node = json_string_value(json_object_get(data, "node-name"));

    if (id) {
        id += sizeof(parent) - 1;
        snprintf(ret_disk, size, "%.*s", (int)strcspn(id, "/"), id);
    } else {
        snprintf(ret_disk, size, "%s", node ? node : "a disk");
    }
}

int kmr_qmp_event_parse_io_error(const char *json, char *ret_disk, size_t size,
                                 bool *ret_stopped)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);
    const char *action = json_string_value(json_object_get(root, "action"));

    if (action) {
        *ret_stopped = strcmp(action, "stop") == 0;
        get_disk_name(root, ret_disk, size);
        return 0;
    }
    return -EBADMSG;
}

bool kmr_qmp_event_is_no_space(const char *json)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);

    return json_is_true(json_object_get(root, "nospace"));
}

int kmr_qmp_event_parse_bad_sector(const char *json,
                                   struct kmr_qmp_bad_sector *ret_bad)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);
    const char *disk;
    json_int_t offset;
    int write, stops;

    if (json_unpack(root, "{s:s, s:I, s:b, s:b}", "disk", &disk, "offset",
                    &offset, "write", &write, "stops", &stops) != 0 ||
        offset < 0) {
        return -EBADMSG;
    }
    *ret_bad = (struct kmr_qmp_bad_sector){ .sector = (uint64_t)offset / 512,
                                            .write = write,
                                            .stops = stops };
    snprintf(ret_bad->disk, sizeof(ret_bad->disk), "%s", disk);
    return 0;
}

int kmr_qmp_event_parse_memory_failure(const char *json, bool *ret_guest,
                                       char *ret_action, size_t action_size,
                                       char *ret_text, size_t text_size)
{
    json_auto_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);
    const json_t *flags = json_object_get(root, "flags");
    const char *recipient =
        json_string_value(json_object_get(root, "recipient"));
    const char *action = json_string_value(json_object_get(root, "action"));

    if (recipient && action && strlen(action) < action_size) {
        *ret_guest = strcmp(recipient, "guest") == 0;
        strcpy(ret_action, action);
        snprintf(ret_text, text_size, "%s %s%s%s", recipient, action,
                 json_is_true(json_object_get(flags, "action-required"))
                     ? " action-required"
                     : "",
                 json_is_true(json_object_get(flags, "recursive"))
                     ? " recursive"
                     : "");
        return 0;
    }
    return -EBADMSG;
}
