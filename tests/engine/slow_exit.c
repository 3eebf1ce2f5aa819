/* SPDX-License-Identifier: GPL-2.0-or-later */
/* test_exit.py preloads this, so that QEMU's threads outlive its cleanup. */
#include <stdlib.h>
#include <unistd.h>

static void linger(int status, void *user)
{
    (void)status;
    (void)user;
    usleep(50000);
}

/* A handler that is registered this early follows all destructors. */
static void __attribute__((constructor)) install(void)
{
    on_exit(linger, NULL);
}
