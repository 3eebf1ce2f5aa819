/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps listeners for the other hosts' port probes. See probe_ports.h. */
#include "daemon/probe_ports.h"

#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/loop.h"
#include "hypervisor/stream_address.h"

#define PORTS_MAX 8U
#define RANGE_PER_PORT 8U
#define RANGE_MIN 4U /* A smaller range has no port to spare. */
#define BACKLOG 128
#define TICK_MS 1000U
#define YIELD_MS 60000U

struct listener {
    unsigned port; /* 0 if it is closed */
    int fd;
};

struct kmr_probe_ports {
    struct kmr_timer timer;
    uint64_t yield_until_ms;
    struct listener list[PORTS_MAX];
};

/* Returns the port for the listener `index`, or 0 for none. */
static unsigned port_for(const struct kmr_config *config, unsigned index)
{
    unsigned range = config->port_last - config->port_first + 1;
    unsigned count = CLAMP(range / RANGE_PER_PORT, 2, PORTS_MAX);

    if (config->vote_only || range < RANGE_MIN || index >= count) {
        return 0;
    }
    return config->port_first + index * (range - 1) / (count - 1);
}

static void close_listener(struct listener *listener)
{
    if (listener->port != 0) {
        close(listener->fd);
        listener->port = 0;
    }
}

/* The loop does not watch the socket, so a flood cannot keep it busy. */
static void drop_connections(const struct listener *listener)
{
    for (int i = 0; listener->port != 0 && i < BACKLOG; i++) {
        int fd = accept4(listener->fd, NULL, NULL, SOCK_CLOEXEC);

        if (fd < 0) {
            return;
        }
        close(fd);
    }
}

/* A port that is in use is tried again at the next tick. */
static void update_listener(struct listener *listener, unsigned port)
{
    if (listener->port != port) {
        close_listener(listener);
    }
    if (listener->port == 0 && port != 0) {
        listener->fd = kmr_stream_address_listen((uint16_t)port, BACKLOG);
        listener->port = listener->fd >= 0 ? port : 0;
    }
    drop_connections(listener);
}

static void on_tick(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_probe_ports *ports = daemon->probe_ports;

    kmr_timer_start(&ports->timer, TICK_MS, on_tick, daemon);
    if (kmr_now_ms() < ports->yield_until_ms) {
        return;
    }
    for (unsigned i = 0; i < PORTS_MAX; i++) {
        update_listener(&ports->list[i], port_for(&daemon->config, i));
    }
}

void kmr_probe_ports_start(struct kmr_daemon *daemon)
{
    daemon->probe_ports = g_new0(struct kmr_probe_ports, 1);
    on_tick(daemon);
}

bool kmr_probe_ports_yield(struct kmr_daemon *daemon)
{
    struct kmr_probe_ports *ports = daemon->probe_ports;
    bool any = false;

    ports->yield_until_ms = kmr_now_ms() + YIELD_MS;
    for (unsigned i = 0; i < PORTS_MAX; i++) {
        any |= ports->list[i].port != 0;
        close_listener(&ports->list[i]);
    }
    return any;
}

void kmr_probe_ports_stop(struct kmr_daemon *daemon)
{
    if (daemon->probe_ports) {
        kmr_timer_stop(&daemon->probe_ports->timer);
        kmr_probe_ports_yield(daemon);
        g_free(g_steal_pointer(&daemon->probe_ports));
    }
}

json_t *kmr_probe_ports_json(const struct kmr_daemon *daemon)
{
    json_t *numbers = json_array();

    for (unsigned i = 0; i < PORTS_MAX; i++) {
        unsigned port = daemon->probe_ports->list[i].port;

        if (port != 0) {
            json_array_append_new(numbers, json_integer(port));
        }
    }
    return numbers;
}
