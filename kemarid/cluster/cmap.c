/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads corosync's configuration: nodes, addresses, the key's path. */
#include "cluster/cmap.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <corosync/cfg.h>
#include <corosync/cmap.h>
#include <corosync/corotypes.h>
#include <glib.h>

#define LINKS_MAX 8                      /* corosync's limit */
#define KEY_FILE "/etc/corosync/authkey" /* corosync's own default */
#define ADDRESS_FORMAT "%63[0-9a-fA-F.:]"

struct kmr_cmap_links {
    cmap_handle_t cmap;
    corosync_cfg_handle_t cfg;
};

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

static uint32_t local_nodeid(cmap_handle_t cmap)
{
    uint32_t nodeid = 0;

    cmap_get_uint32(cmap, "runtime.votequorum.this_node_id", &nodeid);
    return nodeid;
}

static bool get_local_option(cmap_handle_t cmap, const char *option,
                             char *ret_text, size_t size)
{
    return get_option(cmap, find_node(cmap, local_nodeid(cmap)), option,
                      ret_text, size);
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

/* Returns a node of the list other than `self`, or else `self`. */
static uint32_t any_peer(cmap_handle_t cmap, uint32_t self)
{
    uint32_t nodeid = self;

    cmap_get_uint32(cmap, "nodelist.node.0.nodeid", &nodeid);
    if (nodeid == self) {
        cmap_get_uint32(cmap, "nodelist.node.1.nodeid", &nodeid);
    }
    return nodeid;
}

/*
 * Gets the addresses that knet uses now, and returns their number or -EIO.
 * This node's are the near ends of its links to any peer.
 */
static int knet_addresses(const struct kmr_cmap_links *links, uint32_t nodeid,
                          char (*ret_addresses)[64], unsigned max)
{
    struct corosync_cfg_node_status_v1 status;
    uint32_t self = local_nodeid(links->cmap);
    uint32_t peer = nodeid == self ? any_peer(links->cmap, self) : nodeid;
    unsigned count = 0;

    if (peer == self) {
        return 0;
    }
    if (corosync_cfg_node_status_get(links->cfg, peer, CFG_NODE_STATUS_V1,
                                     &status) != CS_OK) {
        return -EIO;
    }
    for (int i = 0; i < CFG_MAX_LINKS && count < max; i++) {
        const struct corosync_knet_link_status_v1 *link =
            &status.link_status[i];

        /* The other transports report no destination. */
        if (link->enabled && link->dst_ipaddr[0]) {
            count +=
                sscanf(nodeid == self ? link->src_ipaddr : link->dst_ipaddr,
                       ADDRESS_FORMAT, ret_addresses[count]) == 1;
        }
    }
    return (int)count;
}

/*
 * corosync's value has the form "r(0) ip(10.0.0.1) r(1) ip(10.0.1.1)". It is
 * not updated when a link is added or removed, which only knet allows.
 */
static unsigned initial_addresses(cmap_handle_t cmap, uint32_t nodeid,
                                  char (*ret_addresses)[64], unsigned max)
{
    char key[64], text[512] = "";
    const char *at = text;
    unsigned count = 0;

    snprintf(key, sizeof(key), "runtime.members.%u.ip", nodeid);
    get_text(cmap, key, text, sizeof(text));
    while (count < max && (at = strstr(at, "ip("))) {
        at += strlen("ip(");
        count += sscanf(at, ADDRESS_FORMAT, ret_addresses[count]) == 1;
    }
    return count;
}

struct kmr_cmap_links *kmr_cmap_links_open(void)
{
    struct kmr_cmap_links links;

    if (cmap_initialize(&links.cmap) != CS_OK) {
        return NULL;
    }
    if (corosync_cfg_initialize(&links.cfg, NULL) != CS_OK) {
        cmap_finalize(links.cmap);
        return NULL;
    }
    return g_memdup2(&links, sizeof(links));
}

void kmr_cmap_links_close(struct kmr_cmap_links *links)
{
    if (links) {
        corosync_cfg_finalize(links->cfg);
        cmap_finalize(links->cmap);
        g_free(links);
    }
}

unsigned kmr_cmap_links_addresses(const struct kmr_cmap_links *links,
                                  uint32_t nodeid, char (*ret_addresses)[64],
                                  unsigned max)
{
    int count =
        links ? knet_addresses(links, nodeid, ret_addresses, max) : -ENOTCONN;

    if (count == 0) {
        return initial_addresses(links->cmap, nodeid, ret_addresses, max);
    }
    return count < 0 ? 0 : (unsigned)count;
}

int kmr_cmap_node_addresses(bool numeric, char *ret_list, size_t size)
{
    struct kmr_cmap_links *links = kmr_cmap_links_open();
    char in_use[LINKS_MAX][64];
    unsigned count = 0;
    size_t used = 0;

    if (!links) {
        return -ENOTCONN;
    }
    if (numeric) {
        count = kmr_cmap_links_addresses(links, local_nodeid(links->cmap),
                                         in_use, LINKS_MAX);
    }
    for (unsigned link = 0; link < (count ? count : LINKS_MAX); link++) {
        char key[16], configured[256] = "";
        const char *address = count ? in_use[link] : configured;

        snprintf(key, sizeof(key), "ring%u_addr", link);
        get_local_option(links->cmap, key, configured, sizeof(configured));
        if (address[0] && used + strlen(address) + 1 < size) {
            used += (size_t)sprintf(ret_list + used, "%s%s", used ? " " : "",
                                    address);
        }
    }
    kmr_cmap_links_close(links);
    return used ? 0 : -ENOENT;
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
