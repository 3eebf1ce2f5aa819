/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves the events, and exchanges them with other nodes. See history.h. */
#include "daemon/history.h"

#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/job.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "state/history_line.h"
#include "state/history_store.h"

/* The votes of a takeover need the same disk, so a save awaits its end. */
#define QUIET_MS 500u
#define DELAY_MAX_MS 2000u
/* The last stamp dates a power cut. A vote-only node spares its flash. */
#define STAMP_MS 1000u
#define STAMP_SLOW_MS 10000u
#define COMPARE_MS 60000u
#define STOP_WAIT_MS 2000u
#define SETTLE_MS 3000u
/* This rate leaves corosync to the other messages. */
#define CHUNK_BYTES (32u * 1024)
#define CHUNK_MS 20u
#define RECEIVED_MAX (8u << 20) /* The next comparison gets the rest. */
/* A clock that is further ahead is wrong, and is not followed. */
#define SKEW_MAX_US (60 * (uint64_t)G_USEC_PER_SEC)

/* One run of the thread. */
struct work {
    struct kmr_history_store *store;
    struct kmr_history_stamp stamp, previous;
    GArray *entries; /* to be saved, like `lines` */
    GString *lines;
    bool surveys;
    char *wanted; /* a line of the survey, whose file is read */
    bool done;
    int err;
    char *survey;
    GString *file;
};

struct kmr_history {
    struct kmr_job *job;
    void (*changed)(struct kmr_daemon *daemon);
    struct kmr_timer work_timer, send_timer;
    uint64_t started_us;
    uint64_t latest_us; /* the time of the newest event */
    /* The newest entries of the event log are unsaved, and the rest saving. */
    unsigned unsaved, saving;
    uint64_t unsaved_ms; /* when the oldest unsaved one came */
    int err;             /* of the last save */
    bool stamped;
    GString *received; /* lines from the files of other nodes */
    bool merging;      /* The thread has such lines. */
    uint64_t settled_ms;
    char *survey;                      /* of this node's files */
    uint64_t survey_ms;                /* when it is sent next */
    char *peer_surveys[KMR_GROUP_MAX]; /* not yet compared */
    char *will, *peer_wills[KMR_GROUP_MAX];
    GQueue owed;   /* lines of the survey */
    char *sending; /* the line of `file` */
    GString *file;
    size_t sent;
};

static void start_work(void *data);

static void work_within(struct kmr_daemon *daemon, uint64_t ms)
{
    struct kmr_timer *timer = &daemon->history->work_timer;

    if (timer->due_ms == 0 || timer->due_ms > kmr_now_ms() + ms) {
        kmr_timer_start(timer, ms, start_work, daemon);
    }
}

static void free_string(GString *text)
{
    g_string_free(text, true);
}

/* ---- New events ---- */

static void remember(struct kmr_daemon *daemon,
                     const struct kmr_transition *entry)
{
    struct kmr_history *history = daemon->history;
    uint64_t now_ms = kmr_now_ms();

    kmr_eventlog_add(daemon->events, entry);
    if (entry->time_us < kmr_wall_us() + SKEW_MAX_US) {
        history->latest_us = MAX(history->latest_us, entry->time_us);
    }
    history->unsaved = MIN(history->unsaved + 1, KMR_EVENTLOG_MAX);
    history->unsaved_ms = history->unsaved_ms ? history->unsaved_ms : now_ms;
    kmr_timer_start_at(&history->work_timer,
                       MIN(now_ms + QUIET_MS,
                           history->unsaved_ms + DELAY_MAX_MS),
                       0, start_work, daemon);
    if (!kmr_history_line_is_detail(entry->from, entry->to) &&
        strcmp(entry->from, "notify") != 0) {
        history->changed(daemon);
    }
}

void kmr_history_send(struct kmr_daemon *daemon, const char *word,
                      const char *body, size_t len)
{
    struct kmr_msg msg = { .type = KMR_MSG_TASK_REPLY,
                           .id = KMR_HISTORY_TASK_ID };
    g_autoptr(GString) text = g_string_new(word);

    g_string_append_len(g_string_append_c(text, '\n'), body, (gssize)len);
    msg.blob = text->str;
    msg.blob_len = (uint32_t)text->len;
    if (daemon->group.joined) {
        kmr_broadcast_message(daemon, &msg);
    }
}

static void publish(struct kmr_daemon *daemon, struct kmr_transition *entry)
{
    g_autoptr(GString) line = g_string_new(NULL);

    kmr_text_set(entry->node, sizeof(entry->node), daemon->config.node_name);
    remember(daemon, entry);
    kmr_history_line_append(line, entry);
    kmr_history_send(daemon, "event", line->str, line->len);
}

/*
 * The history is ordered by time. So that an effect follows its cause, also on
 * a node whose clock is behind, no event is older than one that the node knows.
 */
void kmr_history_add_entry(struct kmr_daemon *daemon,
                           struct kmr_transition *entry)
{
    uint64_t now_us = kmr_wall_us(), latest_us = daemon->history->latest_us;

    entry->time_us = latest_us >= now_us && latest_us < now_us + SKEW_MAX_US
                         ? latest_us + 1
                         : now_us;
    entry->mono_us = kmr_now_us();
    publish(daemon, entry);
}

/* A text that is cut must end with a whole character. */
static void set_text(char *field, size_t size, const char *text)
{
    g_autofree char *valid = g_utf8_make_valid(text, -1);
    const char *end;

    kmr_text_set(field, size, valid);
    g_utf8_validate(field, -1, &end);
    field[end - field] = '\0';
}

void kmr_history_fill(struct kmr_transition *entry, const char *vm,
                      const char *from, const char *to, const char *object,
                      const char *reason)
{
    set_text(entry->vm, sizeof(entry->vm), vm);
    set_text(entry->from, sizeof(entry->from), from);
    set_text(entry->to, sizeof(entry->to), to);
    set_text(entry->object, sizeof(entry->object), object);
    set_text(entry->reason, sizeof(entry->reason), reason);
}

void kmr_history_add(struct kmr_daemon *daemon, const char *vm,
                     const char *from, const char *to, const char *object,
                     const char *reason)
{
    struct kmr_transition entry = { 0 };

    kmr_history_fill(&entry, vm, from, to, object, reason);
    kmr_history_add_entry(daemon, &entry);
}

/* Adds the events of a message or of a will. */
static void remember_lines(struct kmr_daemon *daemon, const char *text,
                           size_t len)
{
    const char *end = text + len;
    char buffer[KMR_HISTORY_LINE_MAX];
    struct kmr_history_event event;
    struct kmr_history_line line;
    struct kmr_transition entry;

    while (kmr_history_line_next(&text, end, &line) &&
           kmr_history_line_check(&line) == KMR_HISTORY_LINE_VALID) {
        kmr_history_line_split(&line, buffer, &event);
        entry = (struct kmr_transition){ .time_us = event.time_us,
                                         .mono_us = event.mono_us,
                                         .silent_ms = event.silent_ms,
                                         .reason_code = event.reason_code };
        set_text(entry.node, sizeof(entry.node), event.node);
        kmr_history_fill(&entry, event.vm, event.from, event.to, event.object,
                         event.reason);
        remember(daemon, &entry);
    }
}

static void send_will(struct kmr_daemon *daemon)
{
    const char *will = daemon->history->will;

    kmr_history_send(daemon, "will", will, strlen(will));
}

void kmr_history_set_will(struct kmr_daemon *daemon, char *lines)
{
    g_free(daemon->history->will);
    daemon->history->will = lines;
    send_will(daemon);
    work_within(daemon, QUIET_MS);
}

void kmr_history_execute_will(struct kmr_daemon *daemon,
                              const struct kmr_member *member)
{
    g_autofree char *will = g_steal_pointer(
        &daemon->history->peer_wills[member - daemon->group.members]);

    if (will) {
        remember_lines(daemon, will, strlen(will));
    }
}

GArray *kmr_history_copy_recent(const struct kmr_daemon *daemon, bool all)
{
    const struct kmr_history *history = daemon->history;
    unsigned count = kmr_eventlog_count(daemon->events);
    unsigned wanted =
        all ? count : MIN(count, history->unsaved + history->saving);
    GArray *entries =
        g_array_sized_new(false, false, sizeof(struct kmr_transition), wanted);

    for (unsigned i = count - wanted; i < count; i++) {
        g_array_append_vals(entries, kmr_eventlog_at(daemon->events, i), 1);
    }
    return entries;
}

void kmr_history_format(GString *text, const GArray *entries)
{
    for (unsigned i = 0; i < entries->len; i++) {
        kmr_history_line_append(text, &g_array_index(entries,
                                                     struct kmr_transition, i));
    }
}

/* ---- Sending files ---- */

static void send_chunk(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_history *history = daemon->history;
    const char *start = history->file->str + history->sent;
    size_t left = history->file->len - history->sent;
    const char *end =
        left > CHUNK_BYTES ? memrchr(start, '\n', CHUNK_BYTES) : NULL;
    size_t len = end ? (size_t)(end + 1 - start) : MIN(left, CHUNK_BYTES);
    g_autofree char *word = g_strconcat("file ", history->sending, NULL);

    kmr_history_send(daemon, word, start, len);
    history->sent += len;
    if (len < left) {
        kmr_timer_start(&history->send_timer, CHUNK_MS, send_chunk, daemon);
        return;
    }
    g_clear_pointer(&history->sending, g_free);
    g_clear_pointer(&history->file, free_string);
    if (history->owed.length > 0) {
        work_within(daemon, 0);
    }
}

/* ---- The thread ---- */

static void clear_run(struct work *work)
{
    work->done = false;
    g_clear_pointer(&work->stamp.will, g_free);
    g_clear_pointer(&work->previous.will, g_free);
    g_clear_pointer(&work->entries, g_array_unref);
    g_clear_pointer(&work->lines, free_string);
    g_clear_pointer(&work->wanted, g_free);
    g_clear_pointer(&work->survey, g_free);
    g_clear_pointer(&work->file, free_string);
}

static void clear_work(void *data)
{
    struct work *work = data;

    clear_run(work);
    kmr_history_store_free(work->store);
}

static void do_work(void *data)
{
    struct work *work = data;

    setpriority(PRIO_PROCESS, (id_t)gettid(), KMR_CHILD_NICE);
    kmr_history_format(work->lines, work->entries);
    work->err = kmr_history_store_add(work->store, work->lines);
    if (work->wanted) {
        work->file = kmr_history_store_read(work->store, work->wanted);
    }
    if (work->stamp.boot) {
        kmr_history_store_stamp(work->store, &work->stamp, &work->previous);
    }
    if (work->surveys) {
        work->survey = kmr_history_store_survey(work->store);
    }
    work->done = true;
}

static bool has_peer_survey(const struct kmr_history *history)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (history->peer_surveys[i]) {
            return true;
        }
    }
    return false;
}

static void launch(struct kmr_daemon *daemon, struct work *work, bool last)
{
    struct kmr_history *history = daemon->history;
    bool has_news = history->unsaved > 0 || history->received->len > 0;

    clear_run(work);
    work->entries = kmr_history_copy_recent(daemon, false);
    history->saving = work->entries->len;
    history->unsaved = 0;
    history->unsaved_ms = 0;
    history->merging = history->received->len > 0;
    work->lines = history->received;
    history->received = g_string_new(NULL);
    work->surveys = !last && (has_news || has_peer_survey(history) ||
                              kmr_now_ms() >= history->survey_ms);
    if (!history->sending) {
        work->wanted = g_queue_pop_head(&history->owed);
    }
    work->stamp = (struct kmr_history_stamp){
        .boot = work->wanted && !has_news ? 0 : daemon->boot,
        .time_us = kmr_wall_us(),
        .stopped = last,
        .will = g_strdup(history->will),
    };
    kmr_job_start(history->job);
}

static void start_work(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_history *history = daemon->history;
    struct work *work = kmr_job_data(history->job);

    kmr_timer_start(&history->work_timer,
                    daemon->config.vote_only || history->err ? STAMP_SLOW_MS
                                                             : STAMP_MS,
                    start_work, daemon);
    /* A result waits for on_work_done(), unless the job has got no thread. */
    if (work && !work->done) {
        launch(daemon, work, false);
    }
}

/* Nobody may have seen the host fail, as in a power cut of the whole site. */
static void report_boot(struct kmr_daemon *daemon,
                        const struct kmr_history_stamp *previous)
{
    uint64_t started_us = daemon->history->started_us;
    struct kmr_transition entry = {
        .time_us = MIN(previous->time_us, started_us - 1),
        .from = "host",
        .to = "failed",
        .reason = "lost power or crashed",
    };

    if (previous->boot == 0 || previous->boot == daemon->boot) {
        return;
    }
    if (!previous->stopped) {
        publish(daemon, &entry);
    }
    remember_lines(daemon, previous->will, strlen(previous->will));
    entry = (struct kmr_transition){ .time_us = started_us,
                                     .from = "host",
                                     .to = "booted",
                                     .reason = "booted" };
    publish(daemon, &entry);
}

static void on_saved(struct kmr_daemon *daemon, const struct work *work)
{
    struct kmr_history *history = daemon->history;
    unsigned damaged = kmr_history_store_take_damage(work->store);

    if (work->err && !history->err) {
        qb_log(LOG_ERR, "cannot save events in " KMR_HISTORY_DIR ": %s",
               strerror(-work->err));
    } else if (!work->err && history->err) {
        history->survey_ms = 0;
    }
    if (damaged > 0 && !work->err) {
        qb_log(LOG_WARNING,
               "ignoring %u damaged lines in " KMR_HISTORY_DIR
               "; other nodes will replace them",
               damaged);
        history->survey_ms = 0;
    }
    history->err = work->err;
    if (work->err) {
        history->unsaved =
            MIN(history->unsaved + history->saving, KMR_EVENTLOG_MAX);
    }
    history->saving = 0;
    if (work->stamp.boot && !history->stamped) {
        history->stamped = true;
        report_boot(daemon, &work->previous);
    }
}

static void on_surveyed(struct kmr_daemon *daemon, char *survey)
{
    struct kmr_history *history = daemon->history;
    uint64_t now_ms = kmr_now_ms();

    /* The sender of the new lines may have stopped before the end. */
    if (history->merging && g_strcmp0(survey, history->survey) != 0) {
        history->survey_ms = now_ms + SETTLE_MS;
        history->changed(daemon);
    }
    g_free(history->survey);
    history->survey = survey;
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (history->peer_surveys[i]) {
            kmr_history_store_compare(survey, history->peer_surveys[i],
                                      &history->owed);
            g_clear_pointer(&history->peer_surveys[i], g_free);
        }
    }
    if (now_ms >= history->survey_ms) {
        history->survey_ms = now_ms + COMPARE_MS;
        /* A node that cannot save anything asks for nothing. */
        if (!history->err) {
            kmr_history_send(daemon, "survey", survey, strlen(survey));
        }
    }
}

static void on_work_done(void *owner, void *unused)
{
    struct kmr_daemon *daemon = owner;
    struct kmr_history *history = daemon->history;
    struct work *work = history ? kmr_job_data(history->job) : NULL;

    (void)unused;
    if (!work) {
        return;
    }
    on_saved(daemon, work);
    if (work->survey) {
        on_surveyed(daemon, g_steal_pointer(&work->survey));
    }
    history->merging = false;
    if (work->file) {
        history->sending = g_steal_pointer(&work->wanted);
        history->file = g_steal_pointer(&work->file);
        history->sent = 0;
        kmr_timer_start(&history->send_timer, CHUNK_MS, send_chunk, daemon);
    }
    clear_run(work);
    if (history->unsaved_ms || history->received->len > 0) {
        work_within(daemon, QUIET_MS);
    } else if (has_peer_survey(history) ||
               (history->owed.length > 0 && !history->sending)) {
        work_within(daemon, 0);
    }
    work_within(daemon,
                history->survey_ms - MIN(history->survey_ms, kmr_now_ms()));
}

/* ---- Messages ---- */

static int compare_lines(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* `name` is the line of the sender's survey. */
static void on_file(struct kmr_daemon *daemon, const char *name,
                    const char *body, const char *end)
{
    struct kmr_history *history = daemon->history;
    GList *owed = g_queue_find_custom(&history->owed, name, compare_lines);

    if (owed) {
        /* All nodes get this copy, so they need no second one. */
        g_free(owed->data);
        g_queue_delete_link(&history->owed, owed);
    }
    if (!(history->survey && strstr(history->survey, name)) && !history->err &&
        history->received->len < RECEIVED_MAX) {
        g_string_append_len(history->received, body, end - body);
        history->settled_ms = kmr_now_ms() + SETTLE_MS;
        work_within(daemon, QUIET_MS);
    }
}

void kmr_history_on_message(struct kmr_daemon *daemon,
                            const struct kmr_member *node,
                            const struct kmr_msg *msg)
{
    struct kmr_history *history = daemon->history;
    char **survey = &history->peer_surveys[node - daemon->group.members];
    char **will = &history->peer_wills[node - daemon->group.members];
    g_autofree char *word = NULL;
    const char *body, *end;

    if (node->nodeid == daemon->group.nodeid) {
        return;
    }
    if (!msg->blob_len || !(body = memchr(msg->blob, '\n', msg->blob_len))) {
        return;
    }
    word = g_strndup(msg->blob, (size_t)(body++ - msg->blob));
    end = msg->blob + msg->blob_len;
    if (strcmp(word, "event") == 0) {
        remember_lines(daemon, body, (size_t)(end - body));
    } else if (strcmp(word, "will") == 0) {
        g_free(*will);
        *will = g_strndup(body, (size_t)(end - body));
    } else if (g_str_has_prefix(word, "file ")) {
        on_file(daemon, word + strlen("file "), body, end);
    } else if (strcmp(word, "survey") == 0) {
        g_free(*survey);
        *survey = g_strndup(body, (size_t)(end - body));
        work_within(daemon, QUIET_MS);
    }
}

void kmr_history_on_members(struct kmr_daemon *daemon)
{
    send_will(daemon);
    daemon->history->survey_ms = 0;
    daemon->history->settled_ms = kmr_now_ms() + SETTLE_MS;
    work_within(daemon, QUIET_MS);
}

bool kmr_history_is_settled(const struct kmr_daemon *daemon)
{
    return kmr_now_ms() >= daemon->history->settled_ms;
}

/* ---- Start and stop ---- */

void kmr_history_start(struct kmr_daemon *daemon,
                       void (*changed)(struct kmr_daemon *daemon))
{
    static const struct kmr_job_ops ops = { do_work, clear_work, on_work_done };
    struct kmr_history *history = g_new0(struct kmr_history, 1);
    struct work *work;

    daemon->events = kmr_eventlog_new(KMR_RUN_DIR "/events");
    daemon->history = history;
    history->job = kmr_job_new(&ops, sizeof(*work), daemon);
    work = kmr_job_data(history->job);
    work->store = kmr_history_store_new(KMR_HISTORY_DIR);
    history->changed = changed;
    history->started_us = kmr_wall_us();
    history->received = g_string_new(NULL);
    history->will = g_strdup("");
    history->settled_ms = kmr_now_ms() + SETTLE_MS;
    /* The previous kemarid may have crashed, or had no history. */
    history->unsaved = kmr_eventlog_count(daemon->events);
    work_within(daemon, 0);
}

void kmr_history_stop(struct kmr_daemon *daemon)
{
    struct kmr_history *history = daemon->history;

    if (kmr_job_wait(history->job, STOP_WAIT_MS)) {
        launch(daemon, kmr_job_data(history->job), true);
        kmr_job_wait(history->job, STOP_WAIT_MS);
    }
    kmr_timer_stop(&history->work_timer);
    kmr_timer_stop(&history->send_timer);
    kmr_job_free(history->job);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        g_free(history->peer_surveys[i]);
        g_free(history->peer_wills[i]);
    }
    g_queue_clear_full(&history->owed, g_free);
    g_clear_pointer(&history->file, free_string);
    free_string(history->received);
    g_free(history->will);
    g_free(history->sending);
    g_free(history->survey);
    g_clear_pointer(&daemon->history, g_free);
    kmr_eventlog_free(daemon->events);
}
