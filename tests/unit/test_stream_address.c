/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the address at which a standby listens, with IPv4 and IPv6. */
#include <errno.h>
#include <netinet/in.h>
#include <unistd.h>

#include "hypervisor/stream_address.h"
#include "loop_help.h"

static void assert_uri(const char *host, const char *expected)
{
    char uri[64];

    assert_int_equal(kmr_stream_address_uri(host, 7, uri, sizeof(uri)), 0);
    assert_string_equal(uri, expected);
    assert_int_equal(kmr_stream_address_uri(host, 7, uri, 8), -ENAMETOOLONG);
}

static void test_uri(void **state)
{
    (void)state;
    assert_uri("node1", "tcp:node1:7");
    assert_uri("192.0.2.1", "tcp:192.0.2.1:7");
    assert_uri("2001:db8::1", "tcp:[2001:db8::1]:7");
    assert_uri("[2001:db8::1]", "tcp:[2001:db8::1]:7");
}

/* Listens on `address`, in which the kernel fills in `*port`. */
static void check_probe(const char *host, struct sockaddr *address,
                        socklen_t size, const in_port_t *port)
{
    int fd = socket(address->sa_family, SOCK_STREAM, 0);

    if (fd < 0 || bind(fd, address, size) != 0) {
        skip(); /* This host has no such loopback address. */
    }
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, address, &size), 0);
    assert_int_equal(kmr_stream_address_probe(host, ntohs(*port)), -EADDRINUSE);
    close(fd);
    /* Another process may take that port now, but port 0 is always free. */
    assert_int_equal(kmr_stream_address_probe(host, 0), 0);
}

static void test_probe_ipv4(void **state)
{
    struct sockaddr_in at = { .sin_family = AF_INET,
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };

    (void)state;
    check_probe("127.0.0.1", (void *)&at, sizeof(at), &at.sin_port);
}

static void test_probe_ipv6(void **state)
{
    struct sockaddr_in6 at = { .sin6_family = AF_INET6,
                               .sin6_addr = in6addr_loopback };

    (void)state;
    check_probe("::1", (void *)&at, sizeof(at), &at.sin6_port);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_uri),
        cmocka_unit_test(test_probe_ipv4),
        cmocka_unit_test(test_probe_ipv6),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
