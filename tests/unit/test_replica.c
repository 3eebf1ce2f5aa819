/* SPDX-License-Identifier: GPL-2.0-or-later */
/* R9: which replica may be overwritten. See docs/design/disks.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/replica.h"

enum { VM = 1, OTHER_VM };
enum { PARENT = 1, CURRENT, OTHER }; /* These are timelines. */

/* The source left its parent timeline at epoch 5. */
static const struct kmr_metadata source = {
    .vm = VM, .history = { { CURRENT, 3 }, { PARENT, 5 } }
};

static struct kmr_replica at(uint64_t timeline, uint64_t epoch)
{
    return (struct kmr_replica){
        .meta = { .vm = VM, .history = { { timeline, epoch } } },
        .images = KMR_IMAGES_INTACT,
        .defined_vm = VM,
    };
}

static enum kmr_relation compare(struct kmr_replica target)
{
    return kmr_replica_compare(&source, &target);
}

#define assert_relation(target, name, may_copy)                             \
    do {                                                                    \
        assert_string_equal(kmr_relation_text(compare(target)),             \
                            kmr_relation_text(KMR_RELATION_##name));        \
        assert_true(kmr_relation_allows_copy(compare(target)) == may_copy); \
    } while (0)
#define assert_overwritten(target, name) assert_relation(target, name, true)
#define assert_kept(target, name) assert_relation(target, name, false)

static void earlier_replica_is_overwritten(void **state)
{
    (void)state;
    assert_overwritten(at(CURRENT, 2), EARLIER);
    assert_overwritten(at(CURRENT, 3), EARLIER);
    assert_overwritten(at(PARENT, 5), EARLIER);
}

static void newer_replica_is_kept(void **state)
{
    struct kmr_replica sibling = at(OTHER, 0);

    (void)state;
    assert_kept(at(CURRENT, 4), DIVERGED);
    assert_kept(at(PARENT, 6), DIVERGED);
    sibling.meta.history[1] = source.history[1];
    assert_kept(sibling, DIVERGED);
}

static void crashed_replica_of_an_old_timeline_is_kept(void **state)
{
    struct kmr_replica old = at(PARENT, 5), current = at(CURRENT, 2);

    (void)state;
    old.meta.crashed = current.meta.crashed = true;
    assert_kept(old, DIVERGED);
    assert_overwritten(current, EARLIER);
}

static void foreign_replica_is_kept_unless_empty(void **state)
{
    struct kmr_replica target = at(CURRENT, 2);

    (void)state;
    assert_kept(at(0, 0), UNKNOWN);
    assert_kept(at(OTHER, 1), UNRELATED);
    target.meta.vm = OTHER_VM;
    assert_kept(target, OTHER_VM);
    target.empty = true;
    assert_overwritten(target, EMPTY);
    target.images = KMR_IMAGES_UNINSPECTED;
    assert_kept(target, UNUSABLE);
}

static void changed_replica_is_kept(void **state)
{
    struct kmr_replica target = at(CURRENT, 2);

    (void)state;
    target.images = KMR_IMAGES_CHANGED;
    assert_kept(target, CHANGED);
    target.images = KMR_IMAGES_EXTENDED;
    assert_kept(target, CHANGED);
    target.images = KMR_IMAGES_INTACT;
    target.meta.tainted = true;
    assert_kept(target, CHANGED);
}

static void discard_lapses_with_the_next_write(void **state)
{
    struct kmr_replica target = at(PARENT, 6);

    (void)state;
    target.meta.discarded = kmr_replica_fingerprint(&target);
    assert_overwritten(target, DISCARDED);
    target.stamp++;
    assert_kept(target, DIVERGED);
}

static struct kmr_replica stopped_in_sync(void)
{
    struct kmr_replica replica = at(OTHER, 7);

    replica.meta.copy = 10;
    replica.meta.in_sync = true;
    return replica;
}

static uint64_t copy_after_restore(struct kmr_replica target)
{
    const struct kmr_metadata restored = {
        .vm = VM, .replaces = { kmr_replica_fingerprint(&target) }
    };

    return kmr_replica_rollback_copy(&restored, &target);
}

#define assert_no_rollback_copy(member, value)            \
    do {                                                  \
        struct kmr_replica changed = stopped_in_sync();   \
                                                          \
        changed.member = value;                           \
        assert_int_equal(copy_after_restore(changed), 0); \
    } while (0)

static void rollback_copy_names_one_state_of_one_replica(void **state)
{
    struct kmr_replica target = stopped_in_sync(), peer = stopped_in_sync();
    struct kmr_metadata restored = { .vm = VM };
    uint64_t id = copy_after_restore(target);

    (void)state;
    peer.meta.copy = 11;
    assert_int_not_equal(id, 0);
    assert_int_not_equal(id, target.meta.copy);
    assert_int_equal(id, kmr_replica_stop_id(&peer.meta, target.meta.copy));
    assert_int_not_equal(id, copy_after_restore(peer));
    target.meta.history[0].epoch--;
    assert_int_not_equal(id, copy_after_restore(target));

    assert_no_rollback_copy(images, KMR_IMAGES_CHANGED);
    assert_no_rollback_copy(has_device, true);
    assert_no_rollback_copy(meta.in_sync, false);
    assert_no_rollback_copy(meta.crashed, true);
    assert_no_rollback_copy(meta.outdated, true);
    assert_no_rollback_copy(meta.tainted, true);

    /* The target was not given up, or the source has had a peer since. */
    assert_int_equal(kmr_replica_rollback_copy(&restored, &target), 0);
    restored.replaces[0] = kmr_replica_fingerprint(&target);
    restored.peer_copy = id;
    assert_int_equal(kmr_replica_rollback_copy(&restored, &target), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(earlier_replica_is_overwritten),
        cmocka_unit_test(newer_replica_is_kept),
        cmocka_unit_test(crashed_replica_of_an_old_timeline_is_kept),
        cmocka_unit_test(foreign_replica_is_kept_unless_empty),
        cmocka_unit_test(changed_replica_is_kept),
        cmocka_unit_test(discard_lapses_with_the_next_write),
        cmocka_unit_test(rollback_copy_names_one_state_of_one_replica),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
