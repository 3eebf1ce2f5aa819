/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the history in a file for each day. See history_store.h. */
#include "state/history_store.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "common/file.h"
#include "state/history_line.h"

#define DATE_LEN 10
#define NAME_BYTES 32
#define LINE_MIN 16 /* Each intact line is longer than its ID. */
#define DETAILS ".details"
#define FULL "full" /* replaces a digest, because two full files may differ */
#define READ_MAX (2 * (size_t)KMR_HISTORY_FILE_MAX)
#define SPACE_LEFT_BYTES (4u << 20)

struct kmr_history_store {
    char *directory;
    GHashTable *digests; /* struct digest by name, from the last survey */
    unsigned damaged;
};

struct digest {
    struct stat status; /* It is valid until the file changes. */
    uint64_t sum;
};

/* The intact lines of a file. */
struct content {
    GString *text;
    GHashTable *ids; /* The keys are in `id_space`. */
    uint64_t *id_space;
    uint64_t sum; /* of the IDs */
    bool needs_rewrite;
};

struct kmr_history_store *kmr_history_store_new(const char *directory)
{
    struct kmr_history_store *store = g_new0(struct kmr_history_store, 1);

    store->directory = g_strdup(directory);
    store->digests =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free);
    return store;
}

void kmr_history_store_free(struct kmr_history_store *store)
{
    g_hash_table_unref(store->digests);
    g_free(store->directory);
    g_free(store);
}

unsigned kmr_history_store_take_damage(struct kmr_history_store *store)
{
    unsigned count = store->damaged;

    store->damaged = 0;
    return count;
}

/* ---- Files ---- */

static void name_of(uint64_t time_us, bool details, char *ret_name)
{
    time_t seconds = (time_t)(time_us / G_USEC_PER_SEC);
    struct tm tm;

    gmtime_r(&seconds, &tm);
    if (!strftime(ret_name, NAME_BYTES, details ? "%F" DETAILS : "%F", &tm)) {
        ret_name[0] = '\0';
    }
}

static bool is_detail(const struct kmr_history_line *line)
{
    char buffer[KMR_HISTORY_LINE_MAX];
    struct kmr_history_event event;

    kmr_history_line_split(line, buffer, &event);
    return kmr_history_line_is_detail(event.from, event.to);
}

static bool is_name(const char *name)
{
    for (int i = 0; i < DATE_LEN; i++) {
        if (i == 4 || i == 7 ? name[i] != '-' : !g_ascii_isdigit(name[i])) {
            return false;
        }
    }
    return !name[DATE_LEN] || strcmp(name + DATE_LEN, DETAILS) == 0;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(*(char *const *)b, *(char *const *)a);
}

static GStrv list_files(const char *directory)
{
    GStrv names = kmr_file_list("%s", directory);
    size_t count = 0;

    for (char **name = names; *name; name++) {
        if (is_name(*name)) {
            names[count++] = *name;
        } else {
            g_free(*name);
        }
    }
    names[count] = NULL;
    qsort(names, count, sizeof(*names), newest_first);
    return names;
}

/* An unreadable block gives zeroes, and so costs only its own lines. */
static GString *read_file(const char *directory, const char *name)
{
    g_autofree char *path = g_build_filename(directory, name, NULL);
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    GString *text = g_string_new(NULL);
    struct stat status;

    if (fd < 0) {
        return text;
    }
    if (fstat(fd, &status) == 0 && S_ISREG(status.st_mode)) {
        g_string_set_size(text, MIN((size_t)status.st_size, READ_MAX));
    }
    for (size_t at = 0; at < text->len;) {
        ssize_t got = pread(fd, text->str + at, text->len - at, (off_t)at);

        if (got <= 0) {
            got = (ssize_t)MIN(text->len - at, 4096);
            memset(text->str + at, 0, (size_t)got);
        }
        at += (size_t)got;
    }
    close(fd);
    return text;
}

GString *kmr_history_store_read(const struct kmr_history_store *store,
                                const char *survey_line)
{
    g_autofree char *name = g_strndup(survey_line, strcspn(survey_line, " "));

    return read_file(store->directory, name);
}

/* Returns false if the content has the line already. */
static bool add_id(struct content *content, const struct kmr_history_line *line)
{
    uint64_t *id = &content->id_space[g_hash_table_size(content->ids)];

    if (g_hash_table_contains(content->ids, &line->id)) {
        return false;
    }
    *id = line->id;
    content->sum += line->id;
    return g_hash_table_add(content->ids, id);
}

/*
 * Reads a file that may get `added` lines. A day can be long, so its text is
 * not copied, and no line gets a block of its own that the heap would keep.
 */
static void load(struct kmr_history_store *store, const char *name,
                 size_t added, struct content *ret_content)
{
    GString *text = read_file(store->directory, name);
    size_t len = 0, file_len = text->len;
    /* This makes room for a newline that the last line lacks. */
    const char *cursor = g_string_append_c(text, '\0')->str;
    struct kmr_history_line line;

    *ret_content = (struct content){
        .text = text,
        .ids = g_hash_table_new(g_int64_hash, g_int64_equal),
        .id_space = g_new(uint64_t, file_len / LINE_MIN + added + 1),
        .needs_rewrite = file_len == 0,
    };
    while (kmr_history_line_next(&cursor, text->str + file_len, &line)) {
        if (kmr_history_line_check(&line) == KMR_HISTORY_LINE_DAMAGED) {
            store->damaged++;
        } else if (add_id(ret_content, &line)) {
            ret_content->needs_rewrite |= line.text[line.len] != '\n';
            memmove(text->str + len, line.text, line.len);
            len += line.len;
            text->str[len++] = '\n';
        }
    }
    ret_content->needs_rewrite |= len != file_len;
    g_string_set_size(text, len);
}

static void clear_content(struct content *content)
{
    g_string_free(content->text, true);
    g_hash_table_unref(content->ids);
    g_free(content->id_space);
}

/* Writes the content, of which the file had the first `old_len` bytes. */
static int save(const struct kmr_history_store *store, const char *name,
                const struct content *content, size_t old_len)
{
    g_autofree char *path = g_build_filename(store->directory, name, NULL);
    size_t len = content->text->len - old_len;
    struct statvfs fs;
    int fd, err = 0;

    if (len == 0 && !content->needs_rewrite) {
        return 0;
    }
    if (statvfs(store->directory, &fs) == 0 && fs.f_blocks != 0 &&
        fs.f_bfree * fs.f_frsize < SPACE_LEFT_BYTES + content->text->len) {
        return -ENOSPC;
    }
    if (content->needs_rewrite) {
        return kmr_file_replace_secret(store->directory, name,
                                       content->text->str);
    }
    if ((fd = open(path, O_WRONLY | O_APPEND | O_CLOEXEC)) < 0) {
        return -errno;
    }
    errno = ENOSPC; /* A short write sets none. */
    if (write(fd, content->text->str + old_len, len) != (ssize_t)len ||
        fdatasync(fd) != 0) {
        err = -errno;
    }
    close(fd);
    return err;
}

static void make_directory(const struct kmr_history_store *store)
{
    g_autofree char *parent = g_path_get_dirname(store->directory);

    if (mkdir(store->directory, 0700) == 0) {
        kmr_file_sync(parent);
    }
}

/* ---- Adding ---- */

static int add_to_file(struct kmr_history_store *store, const char *name,
                       const GArray *lines)
{
    struct content content;
    size_t old_len;
    int err;

    load(store, name, lines->len, &content);
    old_len = content.text->len;
    for (unsigned i = 0;
         i < lines->len && content.text->len < KMR_HISTORY_FILE_MAX; i++) {
        const struct kmr_history_line *line =
            &g_array_index(lines, struct kmr_history_line, i);

        if (add_id(&content, line)) {
            g_string_append_len(content.text, line->text, (gssize)line->len);
            g_string_append_c(content.text, '\n');
        }
    }
    err = save(store, name, &content, old_len);
    clear_content(&content);
    return err;
}

int kmr_history_store_add(struct kmr_history_store *store, const GString *lines)
{
    g_autoptr(GHashTable) files =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free,
                              (GDestroyNotify)g_array_unref);
    const char *cursor = lines->str;
    struct kmr_history_line line;
    GHashTableIter iter;
    void *key, *list;
    int err = 0;

    make_directory(store);
    while (kmr_history_line_next(&cursor, lines->str + lines->len, &line)) {
        char name[NAME_BYTES];

        if (kmr_history_line_check(&line) != KMR_HISTORY_LINE_VALID) {
            continue;
        }
        name_of(line.time_us, is_detail(&line), name);
        if (!(list = g_hash_table_lookup(files, name))) {
            list = g_array_new(false, false, sizeof(line));
            g_hash_table_insert(files, g_strdup(name), list);
        }
        g_array_append_val(list, line);
    }
    g_hash_table_iter_init(&iter, files);
    while (g_hash_table_iter_next(&iter, &key, &list)) {
        int result = add_to_file(store, key, list);

        err = err ? err : result;
    }
    return err;
}

/* ---- Comparing with other nodes ---- */

static bool is_unchanged(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_ctim.tv_sec == b->st_ctim.tv_sec &&
           a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

/* Gets a file's digest and size, and repairs it. Fails if it is gone. */
static bool examine(struct kmr_history_store *store, const char *name,
                    const char *path, struct digest *ret_digest)
{
    const struct digest *old = g_hash_table_lookup(store->digests, name);
    struct content content;

    if (stat(path, &ret_digest->status) != 0) {
        return false;
    }
    if (old && is_unchanged(&old->status, &ret_digest->status)) {
        ret_digest->sum = old->sum;
        return true;
    }
    load(store, name, 0, &content);
    /* A file that cannot even be opened may be readable again later. */
    if (ret_digest->status.st_size > 0 && access(path, R_OK) == 0) {
        save(store, name, &content, content.text->len);
    }
    ret_digest->sum = content.sum;
    ret_digest->status.st_size = (off_t)content.text->len;
    clear_content(&content);
    return true;
}

char *kmr_history_store_survey(struct kmr_history_store *store)
{
    static const size_t days_max[] = { KMR_HISTORY_DAYS_MAX,
                                       KMR_HISTORY_DETAIL_DAYS_MAX };
    static const size_t bytes_max[] = { KMR_HISTORY_BYTES_MAX,
                                        KMR_HISTORY_DETAIL_BYTES_MAX };
    g_auto(GStrv) names = list_files(store->directory);
    GString *survey = g_string_new(NULL);
    size_t days[2] = { 0 }, bytes[2] = { 0 };

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_build_filename(store->directory, *name, NULL);
        bool details = (*name)[DATE_LEN] != '\0';
        struct digest digest;

        if (!examine(store, *name, path, &digest)) {
            continue;
        }
        bytes[details] += (size_t)digest.status.st_size;
        if (++days[details] > days_max[details] ||
            bytes[details] > bytes_max[details]) {
            g_hash_table_remove(store->digests, *name);
            unlink(path);
            continue;
        }
        g_hash_table_insert(store->digests, g_strdup(*name),
                            g_memdup2(&digest, sizeof(digest)));
        if (digest.status.st_size >= KMR_HISTORY_FILE_MAX) {
            g_string_append_printf(survey, "%s " FULL "\n", *name);
        } else {
            g_string_append_printf(survey, "%s %016" PRIx64 "\n", *name,
                                   digest.sum);
        }
    }
    return g_string_free(survey, false);
}

void kmr_history_store_compare(const char *own, const char *peer, GQueue *owed)
{
    g_auto(GStrv) lines = g_strsplit(own, "\n", -1);
    g_auto(GStrv) peers = g_strsplit(peer, "\n", -1);
    g_autoptr(GHashTable) known = g_hash_table_new(g_str_hash, g_str_equal);

    for (char **line = peers; *line; line++) {
        g_hash_table_add(known, *line);
    }
    for (const GList *link = owed->head; link; link = link->next) {
        g_hash_table_add(known, link->data);
    }
    for (char **line = lines; *line && **line; line++) {
        g_autofree char *full =
            g_strdup_printf("%.*s " FULL, (int)strcspn(*line, " "), *line);

        if (!g_hash_table_contains(known, *line) &&
            !g_hash_table_contains(known, full)) {
            g_queue_push_tail(owed, g_strdup(*line));
        }
    }
}

/* ---- Queries ---- */

struct search {
    const struct kmr_history_query *query;
    GArray *found;       /* of struct kmr_history_line */
    GStringChunk *texts; /* of the lines from files */
    const char *file;    /* that is being read, or NULL */
    GHashTable *states;  /* by VM, the newest file that gives its state */
    bool needs_file;     /* It has an earlier event of a VM. */
};

/* A VM needs its events from the day that gives its state, and the hosts'. */
static bool leads_to_state(struct search *search,
                           const struct kmr_history_event *event)
{
    if (!event->vm[0]) {
        return strcmp(event->from, "host") == 0 ||
               strcmp(event->from, "quorate") == 0;
    }
    if (search->file && kmr_history_line_gives_state(event->from, event->to)) {
        g_hash_table_insert(search->states, g_strdup(event->vm),
                            (void *)(uintptr_t)search->file);
    }
    search->needs_file = true;
    return true;
}

static bool is_wanted(struct search *search, struct kmr_history_line *line)
{
    const struct kmr_history_query *query = search->query;
    char vm[KMR_VM_MAX], buffer[KMR_HISTORY_LINE_MAX];
    struct kmr_history_event event;
    const char *state_file;

    /* Most lines of a long search fail here, before their costly check. */
    kmr_history_line_get_vm(line, vm);
    state_file = g_hash_table_lookup(search->states, vm);
    if ((state_file && state_file != search->file) ||
        (query->vm[0] &&
         (vm[0] ? strcmp(vm, query->vm) != 0 : !query->nodes)) ||
        kmr_history_line_check(line) != KMR_HISTORY_LINE_VALID) {
        return false;
    }
    kmr_history_line_split(line, buffer, &event);
    /* Only the unsaved lines are of both classes. */
    if ((query->old_subjects && kmr_history_line_is_new_subject(event.from)) ||
        (!search->file && !(kmr_history_line_is_detail(event.from, event.to)
                                ? query->details
                                : query->lasting))) {
        return false;
    }
    return (event.time_us >= query->since_us ||
            (query->states && leads_to_state(search, &event))) &&
           event.time_us < query->before_us;
}

/* Keeps only what can get onto the page, and one line that tells of more. */
static void find_lines(struct search *search, const GString *text)
{
    g_autoptr(GArray) lines =
        g_array_new(false, false, sizeof(struct kmr_history_line));
    const char *cursor = text->str;
    struct kmr_history_line line;

    while (kmr_history_line_next(&cursor, text->str + text->len, &line)) {
        if (is_wanted(search, &line)) {
            g_array_append_val(lines, line);
        }
    }
    if (lines->len > search->query->limit + 1) {
        g_array_sort(lines, kmr_history_line_compare);
        g_array_remove_range(lines, 0, lines->len - search->query->limit - 1);
    }
    for (unsigned i = 0; i < lines->len; i++) {
        line = g_array_index(lines, struct kmr_history_line, i);
        line.text = g_string_chunk_insert_len(search->texts, line.text,
                                              (gssize)line.len);
        g_array_append_val(search->found, line);
    }
}

/* Reads whole days, from the newest on, until they have more than a page. */
static void search_files(struct search *search, const char *directory)
{
    const struct kmr_history_query *query = search->query;
    g_auto(GStrv) names = list_files(directory);
    char first[NAME_BYTES], last[NAME_BYTES];
    unsigned needed = search->found->len, enough = needed + query->limit;

    name_of(query->since_us, false, first);
    /* Each page has to come to the same states. */
    name_of(MAX(query->before_us, query->since_us), true, last);
    for (char **name = names; *name; name++) {
        bool is_earlier = strcmp(*name, first) < 0;
        g_autoptr(GString) text = NULL;

        if ((is_earlier && !query->states) ||
            (needed > enough && strncmp(*name, name[-1], DATE_LEN) != 0)) {
            break;
        }
        if (strcmp(*name, last) > 0 ||
            !((*name)[DATE_LEN] ? query->details : query->lasting)) {
            continue;
        }
        text = read_file(directory, *name);
        search->file = *name;
        search->needs_file = !is_earlier;
        find_lines(search, text);
        needed = search->needs_file ? search->found->len : needed;
    }
    /* No VM's state depends on the hosts of still earlier days. */
    g_array_set_size(search->found, needed);
}

char *kmr_history_store_query(const char *directory, const GString *unsaved,
                              const struct kmr_history_query *query)
{
    g_autoptr(GArray) found =
        g_array_new(false, false, sizeof(struct kmr_history_line));
    g_autoptr(GStringChunk) texts = g_string_chunk_new(1u << 15);
    g_autoptr(GHashTable) states =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    struct search search = {
        .query = query, .found = found, .texts = texts, .states = states
    };
    GString *page = g_string_new(NULL);
    const struct kmr_history_line *lines;
    size_t bytes = 0;
    unsigned first;

    find_lines(&search, unsaved);
    if (directory) {
        search_files(&search, directory);
    }
    g_array_sort(found, kmr_history_line_compare);
    lines = (const void *)found->data;
    for (first = found->len;
         first > 0 && found->len - first < query->limit &&
         (bytes += lines[first - 1].len + 1) <= KMR_HISTORY_PAGE_BYTES_MAX;) {
        first--;
    }
    /* The next page begins at a time, so events of the same one go together. */
    for (unsigned i = first; first > 0 && i < found->len; i++) {
        if (lines[i].time_us != lines[first - 1].time_us) {
            first = i;
            break;
        }
    }
    g_string_printf(page, "%" PRIu64 "\n", first ? lines[first].time_us : 0);
    for (unsigned i = first; i < found->len; i++) {
        if (i + 1 == found->len ||
            !kmr_history_line_repeats(&lines[i], &lines[i + 1])) {
            g_string_append_len(page, lines[i].text, (gssize)lines[i].len);
            g_string_append_c(page, '\n');
        }
    }
    return g_string_free(page, false);
}

/* ---- The sign of life ---- */

/*
 * The stamp is a line, too, and the will follows it. The file is overwritten,
 * which needs no free space.
 */
void kmr_history_store_stamp(const struct kmr_history_store *store,
                             const struct kmr_history_stamp *stamp,
                             struct kmr_history_stamp *ret_previous)
{
    g_autofree char *path = g_build_filename(store->directory, "alive", NULL);
    g_autoptr(GString) text = read_file(store->directory, "alive");
    const char *cursor = text->str;
    struct kmr_history_event event;
    struct kmr_history_line line;
    size_t old_len = text->len;
    int fd;

    *ret_previous = (struct kmr_history_stamp){ 0 };
    if (kmr_history_line_next(&cursor, text->str + text->len, &line) &&
        kmr_history_line_check(&line) == KMR_HISTORY_LINE_VALID) {
        kmr_history_line_split(&line, text->str, &event);
        *ret_previous =
            (struct kmr_history_stamp){ event.mono_us, event.time_us,
                                        event.reason_code != 0,
                                        g_strdup(cursor) };
    }
    kmr_history_line_append(g_string_truncate(text, 0),
                            &(struct kmr_transition){ .time_us = stamp->time_us,
                                                      .mono_us = stamp->boot,
                                                      .reason_code =
                                                          stamp->stopped });
    g_string_append(text, stamp->will ? stamp->will : "");
    make_directory(store);
    fd = open(path, O_WRONLY | O_CREAT | O_NONBLOCK | O_CLOEXEC, 0600);
    if (fd >= 0) {
        if (write(fd, text->str, text->len) > 0 &&
            (text->len >= old_len || ftruncate(fd, (off_t)text->len) == 0)) {
            fdatasync(fd);
        }
        close(fd);
    }
}
