/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the speed of replication links, with a fake /sys/class/net. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/links.h"

/* Each device has the speed that Linux reports for it. */
static const char devices[] =
    "dev() { d=$1; mkdir $d; echo $2 >$d/speed; shift 2;"
    "        for l; do ln -s ../$l $d/lower_$l; done; };"
    "nic() { dev $1 $2; mkdir $1/device; };"
    "port() { nic $1 $2; mkdir $1/bonding_slave;"
    "         echo $3 >$1/bonding_slave/state; };"
    "nic slow 1000; nic fast 25000; nic unplugged -1;"
    "dev tap 10000; dev old-tap 10; dev veth 10000;"
    "port a 1000 active; port b 1000 active;"
    "port c 10000 active; port d 1000 backup;"
    "dev slow-bridge 10000 slow tap;"
    "dev fast-bridge 25000 fast unplugged old-tap veth;"
    "dev mixed-bridge 25000 fast slow;"
    "dev host-only 10000 tap;"
    "dev lacp 2000 a b; dev failover 10000 c d;"
    "dev lacp.7 2000 lacp; dev stack 10000 lacp.7 tap";

static char *net_dir;

static int run_script(const char *script)
{
    const char *argv[] = { "/bin/sh", "-ec", script, net_dir, NULL };
    int status = -1;

    g_spawn_sync(net_dir, (char **)argv, NULL, G_SPAWN_DEFAULT, NULL, NULL,
                 NULL, NULL, &status, NULL);
    return status;
}

static int setup(void **state)
{
    (void)state;
    net_dir = g_dir_make_tmp("kemari-test-links.XXXXXX", NULL);
    return net_dir ? run_script(devices) : -1;
}

static int teardown(void **state)
{
    int status = run_script("rm -r \"$0\"");

    (void)state;
    g_free(net_dir);
    return status;
}

static unsigned mbit(const char *interface)
{
    return kmr_links_interface_mbit(net_dir, interface);
}

static void test_plain_devices(void **state)
{
    (void)state;
    assert_int_equal(mbit("slow"), 1000);
    assert_int_equal(mbit("slow:1"), 1000);
    assert_int_equal(mbit("veth"), 10000);
    assert_int_equal(mbit("unplugged"), 0);
    assert_int_equal(mbit("missing"), 0);
}

static void test_bridges(void **state)
{
    (void)state;
    assert_int_equal(mbit("slow-bridge"), 1000);
    assert_int_equal(mbit("fast-bridge"), 25000);
    assert_int_equal(mbit("mixed-bridge"), 1000);
    assert_int_equal(mbit("host-only"), 0);
}

static void test_bonds_and_vlans(void **state)
{
    (void)state;
    assert_int_equal(mbit("lacp"), 1000);
    assert_int_equal(mbit("failover"), 10000);
    assert_int_equal(mbit("lacp.7"), 1000);
    assert_int_equal(mbit("stack"), 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plain_devices),
        cmocka_unit_test(test_bridges),
        cmocka_unit_test(test_bonds_and_vlans),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
