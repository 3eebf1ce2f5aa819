/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads corosync's configuration: nodes, addresses, the key's path. */
#include "cluster/cmap.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <corosync/cmap.h>
#include <corosync/corotypes.h>

#define LINKS_MAX 8                      /* corosync's limit */
#define KEY_FILE "/etc/corosync/authkey" /* corosync's own default */

unsigned kmr_cmap_count_nodes(void)
{
    char key[CMAP_KEYNAME_MAXLEN + 1];
    cmap_iter_handle_t iter;
    cmap_handle_t cmap;
    unsigned count = 0;

    if (cmap_initialize(&cmap) != CS_OK) {
        return 0;
    }
    if (cmap_iter_init(cmap, "nodelist.node.", &iter) == CS_OK) {
        while (cmap_iter_next(cmap, iter, key, NULL, NULL) == CS_OK) {
            const char *dot = strrchr(key, '.');

            count += strcmp(dot, ".nodeid") == 0;
        }
        cmap_iter_finalize(cmap, iter);
    }
    cmap_finalize(cmap);
    return count;
}

static bool get_text(cmap_handle_t cmap, const char *key, char *ret_text,
                     size_t size)
{
    char *text = NULL;

    if (cmap_get_string(cmap, key, &text) != CS_OK) {
        return false;
    }
    snprintf(ret_text, size, "%s", text);
    free(text);
    return true;
}

static bool is_address(const char *text)
{
    unsigned char buf[sizeof(struct in6_addr)];

    return inet_pton(AF_INET, text, buf) == 1 ||
           inet_pton(AF_INET6, text, buf) == 1;
}

/* Returns the position of the node `wanted` in the node list, or -1. */
static int find_node(cmap_handle_t cmap, uint32_t wanted)
{
    char key[CMAP_KEYNAME_MAXLEN + 1];
    uint32_t nodeid;

    for (int i = 0; wanted != 0; i++) {
        snprintf(key, sizeof(key), "nodelist.node.%d.nodeid", i);
        if (cmap_get_uint32(cmap, key, &nodeid) != CS_OK) {
            break;
        }
        if (nodeid == wanted) {
            return i;
        }
    }
    return -1;
}

static bool get_option(cmap_handle_t cmap, int position, const char *option,
                       char *ret_text, size_t size)
{
    char key[CMAP_KEYNAME_MAXLEN + 1];

    snprintf(key, sizeof(key), "nodelist.node.%d.%s", position, option);
    return position >= 0 && get_text(cmap, key, ret_text, size);
}

static bool get_local_option(cmap_handle_t cmap, const char *option,
                             char *ret_text, size_t size)
{
    uint32_t nodeid = 0;

    cmap_get_uint32(cmap, "runtime.votequorum.this_node_id", &nodeid);
    return get_option(cmap, find_node(cmap, nodeid), option, ret_text, size);
}

void kmr_cmap_member_name(uint32_t nodeid, char *ret_name, size_t size)
{
    cmap_handle_t cmap;

    snprintf(ret_name, size, "node %u", nodeid);
    if (cmap_initialize(&cmap) == CS_OK) {
        get_option(cmap, find_node(cmap, nodeid), "name", ret_name, size);
        cmap_finalize(cmap);
    }
}

int kmr_cmap_node_name(char *ret_name, size_t size)
{
    cmap_handle_t cmap;

    ret_name[0] = '\0';
    if (cmap_initialize(&cmap) != CS_OK) {
        return -ENOTCONN;
    }
    /* Without a "name", ring0_addr is the name, unless it is an IP address. */
    if (!get_local_option(cmap, "name", ret_name, size) &&
        get_local_option(cmap, "ring0_addr", ret_name, size) &&
        is_address(ret_name)) {
        ret_name[0] = '\0';
    }
    cmap_finalize(cmap);
    return 0;
}

int kmr_cmap_node_addresses(char *ret_list, size_t size)
{
    cmap_handle_t cmap;
    size_t used = 0;

    if (cmap_initialize(&cmap) != CS_OK) {
        return -ENOTCONN;
    }
    for (int link = 0; link < LINKS_MAX; link++) {
        char key[16], address[256];

        snprintf(key, sizeof(key), "ring%d_addr", link);
        if (get_local_option(cmap, key, address, sizeof(address)) &&
            used + strlen(address) + 1 < size) {
            used += (size_t)sprintf(ret_list + used, "%s%s", used ? " " : "",
                                    address);
        }
    }
    cmap_finalize(cmap);
    return used ? 0 : -ENOENT;
}

/* Returns 0 if one of the addresses is a name, because DNS could block. */
static unsigned listed_addresses(cmap_handle_t cmap, uint32_t nodeid,
                                 char (*ret_addresses)[64], unsigned max)
{
    int position = find_node(cmap, nodeid);
    unsigned count = 0;

    for (int link = 0; link < LINKS_MAX && count < max; link++) {
        char key[32];

        snprintf(key, sizeof(key), "ring%d_addr", link);
        if (get_option(cmap, position, key, ret_addresses[count],
                       sizeof(*ret_addresses)) &&
            !is_address(ret_addresses[count++])) {
            return 0;
        }
    }
    return count;
}

/*
 * corosync's value has the form "r(0) ip(10.0.0.1) r(1) ip(10.0.1.1)". It is
 * not updated when a link is added or removed.
 */
static unsigned resolved_addresses(cmap_handle_t cmap, uint32_t nodeid,
                                   char (*ret_addresses)[64], unsigned max)
{
    char key[64], text[512] = "";
    const char *at = text;
    unsigned count = 0;

    snprintf(key, sizeof(key), "runtime.members.%u.ip", nodeid);
    get_text(cmap, key, text, sizeof(text));
    while (count < max && (at = strstr(at, "ip("))) {
        at += strlen("ip(");
        count += sscanf(at, "%63[0-9a-fA-F.:]", ret_addresses[count]) == 1;
    }
    return count;
}

unsigned kmr_cmap_member_addresses(uint32_t nodeid, char (*ret_addresses)[64],
                                   unsigned max)
{
    cmap_handle_t cmap;
    unsigned count;

    if (cmap_initialize(&cmap) != CS_OK) {
        return 0;
    }
    count = listed_addresses(cmap, nodeid, ret_addresses, max);
    if (count == 0) {
        count = resolved_addresses(cmap, nodeid, ret_addresses, max);
    }
    cmap_finalize(cmap);
    return count;
}

void kmr_cmap_key_file(char *ret_path, size_t size)
{
    cmap_handle_t cmap;

    snprintf(ret_path, size, "%s", KEY_FILE);
    if (cmap_initialize(&cmap) == CS_OK) {
        get_text(cmap, "totem.keyfile", ret_path, size);
        cmap_finalize(cmap);
    }
}
