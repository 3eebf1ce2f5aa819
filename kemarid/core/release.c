/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Chooses among the releases of QEMU that the nodes have installed. */
#include "core/release.h"

/* Reads a number from 0 to 255, and advances `*text`. Returns -1 for none. */
static int parse_byte(const char **text)
{
    const char *start = *text;
    int number = 0;

    while (**text >= '0' && **text <= '9' && number <= UINT8_MAX) {
        number = number * 10 + *(*text)++ - '0';
    }
    return *text == start || number > UINT8_MAX ? -1 : number;
}

uint16_t kmr_release_parse(const char *text, const char **ret_rest)
{
    int major = parse_byte(&text);
    int minor = major > 0 && *text++ == '.' ? parse_byte(&text) : -1;

    if (minor < 0) {
        return 0;
    }
    if (ret_rest) {
        *ret_rest = text;
    }
    return KMR_RELEASE(major, minor);
}

uint16_t kmr_release_at_least(const struct kmr_releases *releases,
                              uint16_t wanted)
{
    uint16_t oldest = 0;

    for (unsigned i = 0; i < releases->count; i++) {
        uint16_t release = releases->list[i];

        if (release >= wanted && (oldest == 0 || release < oldest)) {
            oldest = release;
        }
    }
    return oldest;
}

static bool is_common(const struct kmr_releases *nodes, unsigned count,
                      uint16_t release)
{
    for (unsigned i = 0; i < count; i++) {
        if (!nodes[i].known ||
            (nodes[i].count != 0 &&
             kmr_release_at_least(&nodes[i], release) != release)) {
            return false;
        }
    }
    return true;
}

uint16_t kmr_release_newest_common(const struct kmr_releases *nodes,
                                   unsigned count)
{
    uint16_t newest = 0;

    for (unsigned i = 0; i < count; i++) {
        for (unsigned k = 0; k < nodes[i].count; k++) {
            if (nodes[i].list[k] > newest &&
                is_common(nodes, count, nodes[i].list[k])) {
                newest = nodes[i].list[k];
            }
        }
    }
    return newest;
}

/*
 * The failures may have another cause, and the previous build may be broken,
 * too. So each third attempt uses the current build. With a period of two, two
 * nodes that take turns would each get the same build every time.
 */
bool kmr_release_falls_back(const struct kmr_binary *primary, unsigned failures)
{
    return primary->replaced && failures % 3 != 0;
}
