/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Sends and receives messages in the kemarids' corosync group (CPG).
 *
 * Much of this file lets the administrator replace corosync's authkey while the
 * cluster runs. The "next" key has been read from the file, but signs only
 * announcements so far. The "second" key is accepted besides the current one:
 * first the next key, and after the switch the previous one.
 *
 * A client of corosync states its own pid, and corosync only checks that no
 * other member has it. Once a kemarid has left, a user in haclient can thus
 * join in its place and replay its messages. So the messages of a new member
 * are held until it has returned a random challenge under the HMAC.
 */
#include "cluster/cpg.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <corosync/cpg.h>
#include <gnutls/crypto.h>
#include <qb/qblog.h>

#include "cluster/cmap.h"
#include "cluster/hmac.h"
#include "common/clock.h"
#include "common/loop.h"

#define DISPATCH_MAX 256    /* messages dispatched per loop iteration */
#define HELD_MAX (4u << 20) /* bytes of one member's held messages */

/* These prefixes take the place of KMR_WIRE_MAGIC. */
#define CHALLENGE "KMRC" /* A nonce follows. */
#define RESPONSE "KMRR"  /* The same nonce follows. */
#define ENCRYPTED "KMRE" /* The result of kmr_hmac_encrypt() follows. */
#define PREFIX_BYTES 4u
#define NONCE_BYTES 16u

struct message {
    uint32_t nodeid, pid; /* the sender */
    size_t len;
    uint8_t data[];
};

struct members {
    unsigned count;
    uint32_t nodeids[KMR_CPG_NODES_MAX];
    struct process {
        uint32_t pid;
        bool verified; /* It has returned `nonce`. */
        uint8_t nonce[NONCE_BYTES];
        GQueue held; /* of struct message */
        size_t held_bytes;
    } processes[KMR_CPG_NODES_MAX];
};

struct kmr_cpg {
    struct kmr_cpg_ops ops;
    void *user;
    struct cpg_name group;
    cpg_handle_t handle;
    struct kmr_watch socket; /* active while connected */
    uint32_t nodeid;
    struct kmr_hmac_keys keys;
    struct kmr_hmac_keys next; /* a new key that is not in use yet */
    struct members members;
    bool has_next[KMR_CPG_NODES_MAX]; /* which members announced `next` */
    uint64_t old_key_until_ms;        /* when the previous key expires */
    uint64_t key_read_s; /* time of the last read for an invalid HMAC */
    struct kmr_timer retry, flush;
    GQueue unsent; /* of struct message */
};

static void try_connect(void *data);

static struct kmr_cpg *context(cpg_handle_t handle)
{
    void *cpg = NULL;

    return cpg_context_get(handle, &cpg) == CS_OK ? cpg : NULL;
}

static void set_second_key(struct kmr_cpg *cpg,
                           const struct kmr_hmac_keys *second)
{
    cpg->keys.has_second = second->present;
    memcpy(cpg->keys.second, second->key, sizeof(second->key));
}

/* Checks the key file for a new key. An unreadable file changes nothing. */
static void read_next_key(struct kmr_cpg *cpg)
{
    struct kmr_hmac_keys found;
    char path[512];

    kmr_cmap_key_file(path, sizeof(path));
    if (kmr_hmac_load_keys(&found, path) != 0 || !found.present) {
        return;
    }
    /*
     * The current key cancels a pending change, and an unknown one starts one.
     */
    if (memcmp(found.key, cpg->keys.key, sizeof(found.key)) == 0) {
        cpg->next.present = false;
    } else if (memcmp(&found, &cpg->next, sizeof(found)) != 0) {
        qb_log(LOG_NOTICE,
               "the cluster key %s has changed: waiting until all nodes "
               "have it",
               path);
        cpg->next = found;
        memset(cpg->has_next, 0, sizeof(cpg->has_next));
        set_second_key(cpg, &found);
    }
}

static void use_next_key(struct kmr_cpg *cpg)
{
    struct kmr_hmac_keys old = cpg->keys;

    qb_log(LOG_NOTICE, "the cluster has a new key");
    cpg->keys = cpg->next;
    cpg->next.present = false;
    set_second_key(cpg, &old);
    cpg->old_key_until_ms = kmr_now_ms() + KMR_CPG_OLD_KEY_MS;
}

/* Notes that a node has the next key, and returns whether all have it. */
static bool count_next_key(struct kmr_cpg *cpg, uint32_t nodeid)
{
    bool all = true;

    for (unsigned i = 0; i < cpg->members.count; i++) {
        cpg->has_next[i] |= cpg->members.nodeids[i] == nodeid;
        all &= cpg->has_next[i];
    }
    return all;
}

static bool has_valid_hmac(const struct kmr_hmac_keys *keys,
                           const struct message *message)
{
    size_t len = message->len - KMR_HMAC_BYTES;

    return message->len >= KMR_HMAC_BYTES &&
           kmr_hmac_verify(keys, message->nodeid, message->pid, message->data,
                           len, message->data + len);
}

/* Verifies a message. The sender may have seen a new key first, so a failure
 * rereads the key file, at most once per second. */
static bool authenticate(struct kmr_cpg *cpg, const struct message *message)
{
    uint64_t now_s = kmr_now_ms() / 1000;

    if (has_valid_hmac(&cpg->keys, message)) {
        return true;
    }
    if (now_s == cpg->key_read_s) {
        return false;
    }
    cpg->key_read_s = now_s;
    read_next_key(cpg);
    return has_valid_hmac(&cpg->keys, message);
}

static struct message *new_message(uint32_t nodeid, uint32_t pid,
                                   const void *data, size_t len)
{
    struct message *message = g_malloc(sizeof(*message) + len);

    *message = (struct message){ nodeid, pid, len };
    memcpy(message->data, data, len);
    return message;
}

static struct process *find_process(struct members *members, uint32_t nodeid,
                                    uint32_t pid)
{
    for (unsigned i = 0; i < members->count; i++) {
        if (members->nodeids[i] == nodeid && members->processes[i].pid == pid) {
            return &members->processes[i];
        }
    }
    return NULL;
}

static void clear_members(struct members *members)
{
    while (members->count > 0) {
        g_queue_clear_full(&members->processes[--members->count].held, g_free);
    }
}

static void send_nonce(struct kmr_cpg *cpg, const char *prefix,
                       const uint8_t *nonce)
{
    uint8_t buf[PREFIX_BYTES + NONCE_BYTES];

    memcpy(mempcpy(buf, prefix, PREFIX_BYTES), nonce, NONCE_BYTES);
    kmr_cpg_send(cpg, buf, sizeof(buf));
}

/* Returns true if `prefix` and at least NONCE_BYTES begin the message. */
static bool has_prefix(const struct message *message, const char *prefix)
{
    return message->len >= PREFIX_BYTES + NONCE_BYTES &&
           memcmp(message->data, prefix, PREFIX_BYTES) == 0;
}

static void deliver(struct kmr_cpg *cpg, const struct message *message)
{
    size_t len = message->len - PREFIX_BYTES;
    g_autofree uint8_t *plain =
        has_prefix(message, ENCRYPTED) ? g_malloc(len) : NULL;

    if (!plain) {
        cpg->ops.message(message->nodeid, message->data, message->len,
                         cpg->user);
    } else if (kmr_hmac_decrypt(&cpg->keys, message->data + PREFIX_BYTES, len,
                                plain)) {
        cpg->ops.message(message->nodeid, plain, len - KMR_HMAC_AEAD_BYTES,
                         cpg->user);
    } else {
        cpg->ops.unauthenticated(message->nodeid, message->pid, cpg->user);
    }
}

static void hold(struct process *sender, const struct message *message)
{
    if (sender->held_bytes < HELD_MAX) {
        sender->held_bytes += message->len;
        g_queue_push_tail(&sender->held,
                          g_memdup2(message, sizeof(*message) + message->len));
    }
}

/* Handles a message whose HMAC has been checked and removed. */
static void receive(struct kmr_cpg *cpg, const struct message *message)
{
    struct process *sender =
        find_process(&cpg->members, message->nodeid, message->pid);
    struct message *held;

    if (!sender) {
        return;
    }
    if (has_prefix(message, CHALLENGE)) {
        send_nonce(cpg, RESPONSE, message->data + PREFIX_BYTES);
    } else if (has_prefix(message, RESPONSE)) {
        sender->verified |= memcmp(message->data + PREFIX_BYTES, sender->nonce,
                                   NONCE_BYTES) == 0;
        /* A callback may call kmr_cpg_stop(), which empties the queue. */
        g_rc_box_acquire(cpg);
        while (sender->verified && (held = g_queue_pop_head(&sender->held))) {
            deliver(cpg, held);
            g_free(held);
        }
        g_rc_box_release(cpg);
    } else if (sender->verified) {
        deliver(cpg, message);
    } else {
        hold(sender, message);
        cpg->ops.unverified(message->nodeid, message->data, message->len,
                            cpg->user);
    }
}

/* Checks a message. An empty one only announces the key that signed it. */
static void handle_message(void *owner, void *payload)
{
    struct kmr_cpg *cpg = owner;
    struct message *message = payload;
    bool announcement = message->len == KMR_HMAC_BYTES;

    if (!authenticate(cpg, message)) {
        cpg->ops.unauthenticated(message->nodeid, message->pid, cpg->user);
        return;
    }
    /*
     * Switch to the next key once all members have announced it. A real message
     * with that key shows that its sender has already switched.
     */
    if (cpg->next.present && has_valid_hmac(&cpg->next, message) &&
        (!announcement || count_next_key(cpg, message->nodeid))) {
        use_next_key(cpg);
    }
    if (!announcement) {
        message->len -= KMR_HMAC_BYTES;
        receive(cpg, message);
    }
}

/* Queues a copy, so that its handler runs outside cpg_dispatch(). */
static void on_deliver(cpg_handle_t handle, const struct cpg_name *group,
                       uint32_t nodeid, uint32_t pid, void *msg, size_t len)
{
    (void)group;
    kmr_loop_post(context(handle), handle_message,
                  new_message(nodeid, pid, msg, len));
}

static void handle_members(void *owner, void *payload)
{
    struct kmr_cpg *cpg = owner;
    struct members *members = payload;
    uint8_t nonce[NONCE_BYTES];
    bool joined = false;

    if (gnutls_rnd(GNUTLS_RND_RANDOM, nonce, sizeof(nonce)) != 0) {
        g_error("GnuTLS has no random numbers");
    }
    for (unsigned i = 0; i < members->count; i++) {
        struct process *process = &members->processes[i];
        struct process *known =
            find_process(&cpg->members, members->nodeids[i], process->pid);

        if (known) {
            *process = *known;
            g_queue_init(&known->held);
        } else {
            memcpy(process->nonce, nonce, sizeof(nonce));
            process->verified = members->nodeids[i] == cpg->nodeid &&
                                process->pid == (uint32_t)getpid();
            joined |= !process->verified;
        }
    }
    if (joined) {
        send_nonce(cpg, CHALLENGE, nonce);
    }
    clear_members(&cpg->members);
    cpg->members = *members;
    memset(cpg->has_next, 0, sizeof(cpg->has_next));
    cpg->ops.members(members->nodeids, members->count, cpg->user);
}

static void on_confchg(cpg_handle_t handle, const struct cpg_name *group,
                       const struct cpg_address *list, size_t count,
                       const struct cpg_address *left, size_t left_count,
                       const struct cpg_address *joined, size_t joined_count)
{
    struct members *members = g_new0(struct members, 1);

    (void)group;
    (void)left;
    (void)left_count;
    (void)joined;
    (void)joined_count;
    for (size_t i = 0; i < MIN(count, KMR_CPG_NODES_MAX); i++) {
        members->processes[i].pid = list[i].pid;
        members->nodeids[members->count++] = list[i].nodeid;
    }
    kmr_loop_post(context(handle), handle_members, members);
}

static void disconnect(struct kmr_cpg *cpg)
{
    if (cpg->socket.on) {
        kmr_watch_stop(&cpg->socket);
        cpg_finalize(cpg->handle);
    }
    g_queue_clear_full(&cpg->unsent, g_free);
}

static void on_disconnected(void *data)
{
    struct kmr_cpg *cpg = data;

    clear_members(&cpg->members);
    kmr_timer_start(&cpg->retry, KMR_CPG_RETRY_MS, try_connect, cpg);
    cpg->ops.connected(false, 0, cpg->user);
}

static void dispatch(void *data)
{
    struct kmr_cpg *cpg = data;
    cs_error_t err = cpg->socket.broken ? CS_ERR_LIBRARY : CS_OK;

    for (int i = 0; i < DISPATCH_MAX && err == CS_OK; i++) {
        err = cpg_dispatch(cpg->handle, CS_DISPATCH_ONE_NONBLOCKING);
    }
    if (err != CS_OK && err != CS_ERR_TRY_AGAIN) {
        disconnect(cpg);
        kmr_timer_start(&cpg->retry, 0, on_disconnected, cpg);
    }
}

static void read_key(struct kmr_cpg *cpg)
{
    char path[512];
    int err;

    kmr_cmap_key_file(path, sizeof(path));
    cpg->next.present = false;
    err = kmr_hmac_load_keys(&cpg->keys, path);
    if (err) {
        qb_log(LOG_ERR, "cannot read the cluster key %s: %s", path,
               strerror(-err));
    } else if (!cpg->keys.present) {
        qb_log(LOG_WARNING,
               "the cluster has no key (%s): any member of the group "
               "haclient can forge kemarid's messages, and tls = auto "
               "allows no standby; run corosync-keygen and copy the "
               "key to all nodes",
               path);
    }
}

static void try_connect(void *data)
{
    struct kmr_cpg *cpg = data;
    cpg_model_v1_data_t model = {
        .cpg_deliver_fn = on_deliver,
        .cpg_confchg_fn = on_confchg,
    };
    int fd;

    /* Each failure below leaves this retry scheduled. */
    kmr_timer_start(&cpg->retry, KMR_CPG_RETRY_MS, try_connect, cpg);
    if (cpg_model_initialize(&cpg->handle, CPG_MODEL_V1,
                             (cpg_model_data_t *)&model, cpg) != CS_OK) {
        return;
    }
    if (cpg_join(cpg->handle, &cpg->group) != CS_OK ||
        cpg_local_get(cpg->handle, &cpg->nodeid) != CS_OK ||
        cpg_fd_get(cpg->handle, &fd) != CS_OK) {
        cpg_finalize(cpg->handle);
        return;
    }
    read_key(cpg);
    kmr_watch_start(&cpg->socket, fd, dispatch, cpg);
    kmr_timer_stop(&cpg->retry);
    cpg->ops.connected(true, cpg->nodeid, cpg->user);
}

void kmr_cpg_start(const char *group, const struct kmr_cpg_ops *ops, void *user,
                   struct kmr_cpg **ret_cpg)
{
    struct kmr_cpg *cpg = g_rc_box_new0(struct kmr_cpg);

    cpg->ops = *ops;
    cpg->user = user;
    cpg->group.length =
        (uint32_t)g_strlcpy(cpg->group.value, group, sizeof(cpg->group.value));
    *ret_cpg = cpg;
    try_connect(cpg);
}

void kmr_cpg_stop(struct kmr_cpg *cpg)
{
    if (cpg) {
        kmr_timer_stop(&cpg->retry);
        kmr_timer_stop(&cpg->flush);
        kmr_loop_cancel(cpg);
        disconnect(cpg);
        clear_members(&cpg->members);
        g_rc_box_release(cpg);
    }
}

static cs_error_t mcast(struct kmr_cpg *cpg, const struct kmr_hmac_keys *keys,
                        const uint8_t *buf, size_t len)
{
    uint8_t mac[KMR_HMAC_BYTES];
    struct iovec iov[] = { { (void *)(uintptr_t)buf, len },
                           { mac, sizeof(mac) } };

    kmr_hmac_sign(keys, cpg->nodeid, (uint32_t)getpid(), buf, len, mac);
    return cpg_mcast_joined(cpg->handle, CPG_TYPE_AGREED, iov, 2);
}

/* Sends the queued messages in order, until corosync is busy again. */
static void flush(void *data)
{
    struct kmr_cpg *cpg = data;
    struct message *next;

    while ((next = g_queue_peek_head(&cpg->unsent))) {
        if (mcast(cpg, &cpg->keys, next->data, next->len) == CS_ERR_TRY_AGAIN) {
            kmr_timer_start(&cpg->flush, KMR_CPG_FLUSH_MS, flush, cpg);
            return;
        }
        g_free(g_queue_pop_head(&cpg->unsent));
    }
}

int kmr_cpg_send(struct kmr_cpg *cpg, const uint8_t *buf, size_t len)
{
    if (!cpg->socket.on) {
        return -ENOTCONN;
    }
    if (cpg->unsent.length == 0) {
        cs_error_t err = mcast(cpg, &cpg->keys, buf, len);

        if (err != CS_ERR_TRY_AGAIN) {
            return err == CS_OK ? 0 : -ENOTCONN;
        }
        kmr_timer_start(&cpg->flush, KMR_CPG_FLUSH_MS, flush, cpg);
    }
    if (cpg->unsent.length >= KMR_CPG_QUEUE_MAX) {
        return -ENOBUFS;
    }
    /* The sender is left as 0, because mcast() supplies it. */
    g_queue_push_tail(&cpg->unsent, new_message(0, 0, buf, len));
    return 0;
}

int kmr_cpg_send_encrypted(struct kmr_cpg *cpg, const uint8_t *buf, size_t len)
{
    size_t total = PREFIX_BYTES + len + KMR_HMAC_AEAD_BYTES;
    g_autofree uint8_t *out = g_malloc(total);

    memcpy(out, ENCRYPTED, PREFIX_BYTES);
    return kmr_hmac_encrypt(&cpg->keys, buf, len, out + PREFIX_BYTES)
               ? kmr_cpg_send(cpg, out, total)
               : -ENOKEY;
}

void kmr_cpg_check_key(struct kmr_cpg *cpg, uint64_t now_ms)
{
    if (!cpg->socket.on) {
        return;
    }
    /* A member that had another key has missed its challenge. */
    for (unsigned i = 0; i < cpg->members.count; i++) {
        if (cpg->members.processes[i].held.length > 0) {
            send_nonce(cpg, CHALLENGE, cpg->members.processes[i].nonce);
        }
    }
    read_next_key(cpg);
    /*
     * An announcement that can't be sent is repeated by the next call. A new
     * key is announced before the switch, and afterwards for as long as the old
     * key is accepted.
     */
    if (cpg->next.present) {
        mcast(cpg, &cpg->next, (const uint8_t *)"", 0);
    } else if (cpg->keys.has_second && now_ms < cpg->old_key_until_ms) {
        mcast(cpg, &cpg->keys, (const uint8_t *)"", 0);
    } else if (cpg->keys.has_second) {
        qb_log(LOG_NOTICE, "the replaced cluster key is no longer accepted");
        cpg->keys.has_second = false;
    }
}

const struct kmr_hmac_keys *kmr_cpg_keys(const struct kmr_cpg *cpg)
{
    return &cpg->keys;
}

bool kmr_cpg_awaits_key(const struct kmr_cpg *cpg)
{
    return cpg->next.present;
}

bool kmr_cpg_stream_key(const struct kmr_cpg *cpg, const char *instance,
                        uint8_t ret_key[KMR_HMAC_KEY_BYTES])
{
    return kmr_hmac_stream_key(&cpg->keys, instance, ret_key);
}
