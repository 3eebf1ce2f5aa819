/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Converts replica metadata to JSON and back. */
#include "state/replicajson.h"

#include <inttypes.h>
#include <stdlib.h>

void kmr_json_set_u64(json_t *object, const char *key, uint64_t value)
{
    json_object_set_new(object, key, json_sprintf("%" PRIx64, value));
}

const char *kmr_json_string(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));

    return text ? text : "";
}

uint64_t kmr_json_u64(const json_t *object, const char *key)
{
    return strtoull(kmr_json_string(object, key), NULL, 16);
}

/* The KMR_*_FIELDS lists apply these macros to each scalar member. */
#define PUT_NUMBER(name) kmr_json_set_u64(json, #name, from->name);
#define PUT_FLAG(name) \
    json_object_set_new(json, #name, json_boolean(from->name));
#define GET_NUMBER(name) to.name = kmr_json_u64(json, #name);
#define GET_FLAG(name) to.name = json_is_true(json_object_get(json, #name));

json_t *kmr_metadata_to_json(const struct kmr_metadata *from)
{
    json_t *history = json_array(), *replaces = json_array();
    json_t *json =
        json_pack("{s:o, s:o}", "history", history, "replaces", replaces);

    KMR_METADATA_FIELDS(PUT_NUMBER, PUT_FLAG)
    PUT_FLAG(spare)
    for (unsigned i = 0; i < KMR_HISTORY_MAX && from->history[i].id; i++) {
        json_t *item = json_object();

        kmr_json_set_u64(item, "timeline", from->history[i].id);
        kmr_json_set_u64(item, "epoch", from->history[i].epoch);
        json_array_append_new(history, item);
    }
    for (unsigned i = 0; i < KMR_REPLACES_MAX && from->replaces[i]; i++) {
        json_t *item = json_object();

        kmr_json_set_u64(item, "fingerprint", from->replaces[i]);
        json_array_append_new(replaces, item);
    }
    return json;
}

struct kmr_metadata kmr_metadata_from_json(const json_t *json)
{
    struct kmr_metadata to = { 0 };

    KMR_METADATA_FIELDS(GET_NUMBER, GET_FLAG)
    GET_FLAG(spare)
    for (unsigned i = 0; i < KMR_HISTORY_MAX; i++) {
        const json_t *item =
            json_array_get(json_object_get(json, "history"), i);

        to.history[i].id = kmr_json_u64(item, "timeline");
        to.history[i].epoch = kmr_json_u64(item, "epoch");
    }
    for (unsigned i = 0; i < KMR_REPLACES_MAX; i++) {
        to.replaces[i] =
            kmr_json_u64(json_array_get(json_object_get(json, "replaces"), i),
                         "fingerprint");
    }
    return to;
}

json_t *kmr_replica_to_json(const struct kmr_replica *from)
{
    json_t *json =
        json_pack("{s:o, s:i, s:i}", "meta", kmr_metadata_to_json(&from->meta),
                  "images", (int)from->images, "change", (int)from->change);

    KMR_REPLICA_FIELDS(PUT_NUMBER, PUT_FLAG)
    return json;
}

struct kmr_replica kmr_replica_from_json(const json_t *json)
{
    json_int_t images = json_integer_value(json_object_get(json, "images"));
    json_int_t change = json_integer_value(json_object_get(json, "change"));
    struct kmr_replica to = {
        .meta = kmr_metadata_from_json(json_object_get(json, "meta")),
        .images = images >= 0 && images < KMR_IMAGES_COUNT
                      ? (uint8_t)images
                      : KMR_IMAGES_UNUSABLE,
        .change = change >= 0 && change < KMR_REPLICA_CHANGE_COUNT
                      ? (uint8_t)change
                      : KMR_REPLICA_UNEXPLAINED,
    };

    KMR_REPLICA_FIELDS(GET_NUMBER, GET_FLAG)
    return to;
}
