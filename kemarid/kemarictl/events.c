/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "kemarictl/ctl.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/*
 * `kemarictl events` for people: of the transitions of all nodes, what
 * happened to a guest, one line each. The phases are those of core/pair.h; a
 * list may begin in the middle of a story, and end there.
 */

#include "core/reason.h"

#define STORIES_MAX 1024 /* more than there are transitions */
#define VMS_MAX 256

enum kind {
    BOOTED,
    SHUT_DOWN,
    LOST,       /* taken over by `taker`, or by nobody */
    MOVED,      /* to `taker` */
    NO_STANDBY, /* it was lost, the guest went on */
    ANOTHER,    /* got a standby */
    NEWS,       /* an own disk or the network has a new state */
    DECIDED     /* for a node's health */
};

struct story {
    enum kind kind;
    const char *vm, *node, *reason, *taker, *standby;
    const char *seen;              /* LOST: what the standby noticed */
    const char *failed;            /* why the last try for a standby did */
    double begun, runs, protected; /* s; 0: not yet */
    bool ended;                    /* nothing belongs to it any more */
};

struct guest {
    const char *vm, *owner;
    const char *standby, *lost_by, *seen; /* the last to say so */
    double lost;
    const char *handing; /* why it is being handed over */
    double handing_since;
    struct story *story; /* the last one */
};

struct telling {
    struct story stories[STORIES_MAX];
    unsigned count;
    struct guest guests[VMS_MAX];
};

/* One transition. */
struct event {
    const char *vm, *node, *from, *to, *reason, *reason_code;
    double when;
};

static bool is(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

/* Old event logs and older nodes have `old_name` for the phase `name`. */
static bool is_phase(const char *phase, const char *name, const char *old_name)
{
    return is(phase, name) || is(phase, old_name);
}

double kmr_ctl_seconds(const char *stamp)
{
    struct tm tm = { 0 };
    double second = 0;

    if (sscanf(stamp, "%d-%d-%dT%d:%d:%lf", &tm.tm_year, &tm.tm_mon,
               &tm.tm_mday, &tm.tm_hour, &tm.tm_min, &second) != 6) {
        return 0;
    }
    tm.tm_year -= 1900;
    tm.tm_mon--;
    return (double)timegm(&tm) + second;
}

static void local_time(double seconds, char *ret_text, size_t size)
{
    time_t when = (time_t)seconds, now = time(NULL);
    struct tm tm, today;

    localtime_r(&when, &tm);
    localtime_r(&now, &today);
    strftime(ret_text, size,
             tm.tm_year == today.tm_year && tm.tm_yday == today.tm_yday
                 ? "%H:%M:%S"
                 : "%Y-%m-%d %H:%M:%S",
             &tm);
}

void kmr_ctl_local_time(const char *stamp, char *ret_text, size_t size)
{
    local_time(kmr_ctl_seconds(stamp), ret_text, size);
}

/* ---- who did what ---- */

static struct guest *guest_of(struct telling *t, const char *vm)
{
    for (unsigned i = 0; i < VMS_MAX; i++) {
        if (!t->guests[i].vm) {
            t->guests[i].vm = vm;
        }
        if (is(t->guests[i].vm, vm)) {
            return &t->guests[i];
        }
    }
    return NULL;
}

static struct story *begin(struct telling *t, struct guest *guest,
                           enum kind kind, const struct event *e)
{
    struct story *story = &t->stories[t->count];

    if (t->count + 1 < STORIES_MAX) {
        t->count++; /* the last one is overwritten */
    }
    memset(story, 0, sizeof(*story));
    story->kind = kind;
    story->vm = e->vm;
    story->node = e->node;
    story->reason = e->reason;
    story->begun = e->when;
    if (guest->story) {
        guest->story->ended = true;
    }
    guest->story = story;
    return story;
}

/* The last story, if it is of that kind and goes on. */
static struct story *open_story(const struct guest *guest, enum kind kind)
{
    return guest->story && !guest->story->ended && guest->story->kind == kind
               ? guest->story
               : NULL;
}

static void claimed(struct telling *t, struct guest *guest,
                    const struct event *e)
{
    struct story *story = open_story(guest, LOST);

    if (!story) {
        story = open_story(guest, NO_STANDBY); /* it was the primary */
    }
    if (!story || story->taker || story->runs != 0) {
        story = begin(t, guest, LOST, e);
        story->reason = NULL;
    } else if (story->kind == NO_STANDBY) {
        story->reason = NULL;
    }
    story->kind = LOST;
    story->node = guest->owner;
    story->taker = e->node;
    if (is(guest->lost_by, e->node)) {
        story->begun = guest->lost;
        story->seen = guest->seen;
    }
    if (guest->handing) {
        story->kind = MOVED;
        story->reason = guest->handing;
        story->begun = guest->handing_since;
    }
    guest->handing = NULL;
    guest->owner = e->node;
}

/* A QEMU ended, or is ended. */
static void ended(struct telling *t, struct guest *guest, const struct event *e)
{
    struct story *story = guest->story;

    if (is(e->from, "KILLING") || is(e->from, "HANDED_OVER") ||
        is(e->reason_code, kmr_reason_code_text(KMR_REASON_SUPERSEDED))) {
        return; /* told already */
    }
    if (is(e->from, "STOPPED") || is(e->from, "IDLE")) {
        return; /* that node had no QEMU */
    }
    if (!is(guest->owner, e->node)) {
        /* The one that was lost: now it is known why. */
        if (story && is(story->node, e->node) && !is(e->to, "KILLING") &&
            (story->kind == LOST || story->kind == NO_STANDBY)) {
            story->reason = e->reason;
        }
    } else if (is(e->to, "KILLING")) {
        if (!open_story(guest, SHUT_DOWN)) {
            begin(t, guest, SHUT_DOWN, e);
        }
        guest->story->ended = true;
    } else {
        story = open_story(guest, NO_STANDBY);
        if (!story) {
            story = begin(t, guest, LOST, e);
        }
        story->kind = LOST;
        story->node = e->node;
        story->reason = e->reason;
    }
}

/* Not a phase: a decision for a node's health, or other news. */
static void aside(struct telling *t, const struct event *e)
{
    struct guest nobody = { 0 };
    bool news = is(e->from, "disk") || is(e->from, "network");

    begin(t, &nobody, news ? NEWS : DECIDED, e)->taker = e->to;
}

static void protected_again(struct telling *t, struct guest *guest,
                            const struct event *e)
{
    struct story *story = guest->story;

    if (is(e->from, "HANDING_OVER")) {
        guest->handing = NULL; /* it failed */
        return;
    }
    if (!is_phase(e->from, "IN_SYNC", "IN_STEP")) {
        return;
    }
    if (!story || story->ended) {
        story = begin(t, guest, ANOTHER, e);
    }
    story->protected = e->when;
    story->standby = guest->standby;
    story->ended = true;
}

static void tell(struct telling *t, struct guest *guest, const struct event *e)
{
    struct story *story = guest->story;

    if (is(e->from, "ADOPTING") || is(e->to, "ADOPTING")) {
        if (!guest->owner && is(e->to, "PROTECTED")) {
            guest->owner = e->node;
        }
    } else if (is_phase(e->to, "SYNCHRONIZED", "SYNCHRONISED")) {
        guest->standby = e->node;
    } else if (is(e->to, "PRIMARY_LOST")) {
        guest->lost = e->when;
        guest->lost_by = e->node;
        guest->seen = e->reason;
    } else if (is(e->to, "CLAIMED")) {
        claimed(t, guest, e);
    } else if (is(e->to, "BOOTING")) {
        guest->owner = e->node;
        /* Without `promotable` there is no standby to wait for. */
        begin(t, guest, BOOTED, e)->ended =
            is(e->reason_code,
               kmr_reason_code_text(KMR_REASON_NONPROMOTABLE_START));
    } else if (is(e->from, "BOOTING") && is(e->to, "KILLING")) {
        story = story ? story : begin(t, guest, BOOTED, e);
        story->failed = e->reason;
        story->ended = true;
    } else if (is(e->from, "BOOTING") || is(e->from, "TAKING_OVER")) {
        if (is_phase(e->to, "DEGRADED", "SOLO") && story) {
            story->runs = e->when;
            guest->owner = e->node;
        }
    } else if (is(e->to, "HANDING_OVER")) {
        guest->handing = e->reason;
        guest->handing_since = e->when;
        guest->owner = e->node;
    } else if (is(e->to, "SHUTTING_DOWN")) {
        guest->owner = e->node;
        begin(t, guest, SHUT_DOWN, e);
    } else if (is(e->to, "HOLDING")) {
        guest->handing = NULL;
        guest->owner = e->node;
        if (is(e->from, "PROTECTED") || is(e->from, "HANDING_OVER")) {
            begin(t, guest, NO_STANDBY, e)->node = guest->standby;
        }
    } else if (is(e->to, "PROTECTED")) {
        guest->owner = e->node;
        protected_again(t, guest, e);
    } else if ((is(e->from, "INVITING") || is(e->from, "SYNCING")) &&
               is_phase(e->to, "DEGRADED", "SOLO")) {
        if (story && !story->ended) {
            story->failed = e->reason;
        }
    } else if (is(e->to, "KILLING") || is(e->to, "IDLE") ||
               is(e->to, "STOPPED")) {
        ended(t, guest, e);
    }
}

/* ---- the line ---- */

static void print_after(const char *what, const char *who, double begun,
                        double then)
{
    printf("%s%s", what, who ? who : "another node");
    if (then > begun) {
        printf(" after %.*f s", then - begun < 9.95 ? 1 : 0, then - begun);
    }
}

static void print_reason(const char *reason)
{
    if (reason && *reason) {
        printf(" (%s)", reason);
    }
}

static void print_standby(const struct story *s)
{
    if (s->protected != 0) {
        print_after(s->kind == BOOTED ? ", protected by "
                                      : ", protected again by ",
                    s->standby, s->begun, s->protected);
    } else if (!s->ended) {
        fputs(", not protected yet", stdout);
        print_reason(s->failed);
    }
}

static void print_story(const struct story *s)
{
    const char *node = s->node ? s->node : "its node";
    char when[32];

    local_time(s->begun, when, sizeof(when));
    if (s->vm[0] == '\0') {
        printf("%s %s: health is %s", when, node, s->taker);
        print_reason(s->reason);
        putchar('\n');
        return;
    }
    printf("%s %s: ", when, s->vm);
    switch (s->kind) {
    case BOOTED:
        if (s->runs == 0 && s->failed) {
            printf("did not boot on %s", node);
            print_reason(s->failed);
        } else {
            printf("booted on %s", node);
            print_standby(s);
        }
        break;
    case SHUT_DOWN:
        printf("shut down on %s", node);
        print_reason(s->reason);
        break;
    case LOST:
        if (s->reason) {
            printf("%s on %s", s->reason, node); /* "QEMU (pid 7) died" */
        } else {
            printf("%s was lost", node);
            print_reason(s->seen);
        }
        if (s->runs != 0) {
            print_after("; taken over by ", s->taker, s->begun, s->runs);
            print_standby(s);
        } else if (s->taker) {
            printf("; %s waits to take over", s->taker);
        } else {
            fputs("; nobody took over", stdout);
        }
        break;
    case MOVED:
        printf("moved from %s to %s", node, s->taker);
        print_reason(s->reason);
        print_standby(s);
        break;
    case NO_STANDBY:
        printf("its standby on %s was lost", node);
        print_reason(s->reason);
        print_standby(s);
        break;
    case ANOTHER:
        printf("protected by %s", s->standby ? s->standby : "another node");
        break;
    case NEWS:
        fputs(s->reason, stdout);
        break;
    case DECIDED:
        printf("%s, for the health of %s", s->taker, node);
        print_reason(s->reason);
        break;
    }
    putchar('\n');
}

void kmr_ctl_tell_events(const json_t *root)
{
    struct telling *t = calloc(1, sizeof(*t));
    const json_t *item;
    size_t i;

    if (!t) {
        return;
    }
    json_array_foreach(root, i, item) {
        struct event e = { kmr_ctl_text(item, "vm"),
                           kmr_ctl_text(item, "node"),
                           kmr_ctl_text(item, "from"),
                           kmr_ctl_text(item, "to"),
                           kmr_ctl_text(item, "reason"),
                           kmr_ctl_text(item, "reason_code"),
                           kmr_ctl_seconds(kmr_ctl_text(item, "time")) };
        struct guest *guest;

        if (e.vm[0] == '\0' || islower((unsigned char)e.to[0])) {
            aside(t, &e);
        } else if ((guest = guest_of(t, e.vm))) {
            tell(t, guest, &e);
        }
    }
    if (t->count == 0) {
        puts("nothing yet (each transition: --verbose)");
    }
    for (unsigned j = 0; j < t->count; j++) {
        print_story(&t->stories[j]);
    }
    free(t);
}
