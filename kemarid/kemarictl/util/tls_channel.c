/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Connects the tasks of two nodes; see tls_channel.h. */
#include "kemarictl/util/tls_channel.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include "cluster/links.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/wait.h"

/* With a pre-shared key, GnuTLS would prefer ChaCha20 to the faster AES. */
#define PRIORITY \
    "NORMAL:-VERS-ALL:+VERS-TLS1.3:-KX-ALL:+ECDHE-PSK:-CHACHA20-POLY1305"
#define KEY_BYTES 32
#define TIMEOUT_S 20
#define ATTEMPT_S 3 /* for one address, or one handshake */
#define RETRY_MS 50

struct kmr_ctl_tls_channel {
    bool server;
    int fd;
    gnutls_datum_t key;
    gnutls_session_t session;
    gnutls_psk_server_credentials_t server_credentials;
    gnutls_psk_client_credentials_t client_credentials;
};

char *kmr_ctl_tls_channel_key(void)
{
    GString *text = g_string_new(NULL);
    uint8_t key[KEY_BYTES];

    if (gnutls_rnd(GNUTLS_RND_KEY, key, sizeof(key)) != 0) {
        g_error("there are no random numbers");
    }
    for (size_t i = 0; i < sizeof(key); i++) {
        g_string_append_printf(text, "%02x", key[i]);
    }
    return g_string_free(text, FALSE);
}

static void set_timeout(int fd, time_t seconds)
{
    const struct timeval time = { .tv_sec = seconds };

    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &time, sizeof(time));
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &time, sizeof(time));
}

/* Returns a listening or a connected socket, or -1. */
static int open_socket(bool server, const char *host, unsigned port)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    g_autofree char *service = g_strdup_printf("%u", port);
    g_autofree char *bare = g_strstrip(g_strdelimit(g_strdup(host), "[]", ' '));
    struct addrinfo *at;

    if (getaddrinfo(bare, service, &hints, &at) != 0) {
        return -1;
    }
    int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd >= 0) {
        set_timeout(fd, ATTEMPT_S);
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
        if (server ? bind(fd, at->ai_addr, at->ai_addrlen) || listen(fd, 1)
                   : connect(fd, at->ai_addr, at->ai_addrlen)) {
            kmr_ctl_fd_close(&fd);
        }
    }
    freeaddrinfo(at);
    return fd;
}

static int get_key(gnutls_session_t session, G_GNUC_UNUSED const char *user,
                   gnutls_datum_t *ret_key)
{
    return gnutls_hex_decode2(gnutls_session_get_ptr(session), ret_key);
}

static bool load_key(struct kmr_ctl_tls_channel *channel, const char *key)
{
    channel->key.data = (unsigned char *)g_strdup(key);
    channel->key.size = (unsigned)strlen(key);
    if (channel->key.size != 2 * KEY_BYTES ||
        gnutls_psk_allocate_server_credentials(&channel->server_credentials) ||
        gnutls_psk_allocate_client_credentials(&channel->client_credentials)) {
        return false;
    }
    gnutls_psk_set_server_credentials_function(channel->server_credentials,
                                               get_key);
    return gnutls_psk_set_client_credentials(channel->client_credentials,
                                             "kemari", &channel->key,
                                             GNUTLS_PSK_KEY_HEX) == 0;
}

/* Takes over `fd`, and returns true if its peer has the key. */
static bool shake_hands(struct kmr_ctl_tls_channel *channel, int fd)
{
    unsigned side = channel->server ? GNUTLS_SERVER : GNUTLS_CLIENT;
    void *credentials = channel->server ? (void *)channel->server_credentials
                                        : (void *)channel->client_credentials;

    g_clear_pointer(&channel->session, gnutls_deinit);
    kmr_ctl_fd_close(&channel->fd);
    channel->fd = fd;
    if (fd < 0 || gnutls_init(&channel->session, side | GNUTLS_NO_SIGNAL) ||
        gnutls_priority_set_direct(channel->session, PRIORITY, NULL) ||
        gnutls_credentials_set(channel->session, GNUTLS_CRD_PSK, credentials)) {
        return false;
    }
    set_timeout(fd, TIMEOUT_S);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
    gnutls_session_set_ptr(channel->session, &channel->key);
    gnutls_transport_set_int(channel->session, fd);
    gnutls_handshake_set_timeout(channel->session, ATTEMPT_S * 1000);
    return gnutls_handshake(channel->session) == 0;
}

static int accept_waiting(int listener)
{
    struct pollfd polled = { .fd = listener, .events = POLLIN };

    return poll(&polled, 1, 0) > 0 ? accept4(listener, NULL, NULL, SOCK_CLOEXEC)
                                   : -1;
}

static bool meet(struct kmr_ctl_tls_channel *channel, GStrv hosts,
                 unsigned port, unsigned meet_ms)
{
    struct kmr_ctl_wait wait = { .timeout_ms = meet_ms,
                                 .interval_ms = RETRY_MS };
    unsigned count = MIN(g_strv_length(hosts), KMR_LINKS_PER_NODE);
    int listeners[KMR_LINKS_PER_NODE];
    bool met = false;

    for (unsigned i = 0; i < count; i++) {
        listeners[i] = channel->server ? open_socket(true, hosts[i], port) : -1;
    }
    while (!met && kmr_ctl_wait_next(&wait)) {
        for (unsigned i = 0; !met && i < count; i++) {
            met =
                shake_hands(channel, channel->server
                                         ? accept_waiting(listeners[i])
                                         : open_socket(false, hosts[i], port));
        }
    }
    for (unsigned i = 0; i < count; i++) {
        kmr_ctl_fd_close(&listeners[i]);
    }
    return met;
}

kmr_err kmr_ctl_tls_channel_open(bool server, const char *addresses,
                                 unsigned port, const char *key,
                                 unsigned meet_ms,
                                 struct kmr_ctl_tls_channel **ret_channel)
{
    struct kmr_ctl_tls_channel *channel = g_new0(struct kmr_ctl_tls_channel, 1);
    g_auto(GStrv) hosts = kmr_links_split(addresses);

    channel->server = server;
    channel->fd = -1;
    if (!load_key(channel, key) || !meet(channel, hosts, port, meet_ms)) {
        kmr_ctl_tls_channel_free(channel);
        return kmr_ctl_fail(-ETIMEDOUT,
                            "no TLS connection on port %u of %s; check "
                            "the replication link and its firewall",
                            port, addresses);
    }
    *ret_channel = channel;
    return 0;
}

kmr_err kmr_ctl_tls_channel_pass(struct kmr_ctl_tls_channel *channel,
                                 bool sends, char *data, size_t bytes)
{
    while (bytes > 0) {
        ssize_t done = sends
                           ? gnutls_record_send(channel->session, data, bytes)
                           : gnutls_record_recv(channel->session, data, bytes);

        if (done <= 0) {
            return kmr_ctl_fail(-ECONNRESET, "the connection broke: %s",
                                gnutls_strerror((int)done));
        }
        data += done;
        bytes -= (size_t)done;
    }
    return 0;
}

void kmr_ctl_tls_channel_free(struct kmr_ctl_tls_channel *channel)
{
    if (channel) {
        g_clear_pointer(&channel->session, gnutls_deinit);
        g_clear_pointer(&channel->server_credentials,
                        gnutls_psk_free_server_credentials);
        g_clear_pointer(&channel->client_credentials,
                        gnutls_psk_free_client_credentials);
        kmr_ctl_fd_close(&channel->fd);
        g_free(channel->key.data);
        g_free(channel);
    }
}
