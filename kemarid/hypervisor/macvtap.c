/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads and sets the link state of macvtap devices. See macvtap.h. */
#include "hypervisor/macvtap.h"

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "common/file.h"
#include "common/loop.h"

#define THREADS_MAX 256 /* They pile up while the RTNL lock is held. */

static int thread_count; /* atomic */

bool kmr_macvtap_read(const char *net_dir, const char *name,
                      struct kmr_macvtap *ret_device)
{
    g_autofree char *path = g_strdup_printf("%s/%s/macvtap", net_dir, name);
    g_auto(GStrv) files = NULL;
    struct kmr_macvtap device = { .uplink_up = true };
    char text[32];

    if (access(path, F_OK) != 0) {
        return false;
    }
    g_strlcpy(device.name, name, IFNAMSIZ);
    kmr_file_line(text, sizeof(text), "%s/%s/flags", net_dir, name);
    device.up = strtol(text, NULL, 0) & IFF_UP;
    files = kmr_file_list("%s/%s", net_dir, name);
    for (char **file = files; *file; file++) {
        if (g_str_has_prefix(*file, "lower_")) {
            g_strlcpy(device.uplink, *file + strlen("lower_"), IFNAMSIZ);
            kmr_file_line(text, sizeof(text), "%s/%s/operstate", net_dir,
                          device.uplink);
            /* The state may also be "lowerlayerdown". */
            device.uplink_up = !g_str_has_suffix(text, "down");
        }
    }
    *ret_device = device;
    return true;
}

static void set_link(const char name[IFNAMSIZ], bool up)
{
    struct ifreq request = { 0 };
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    if (fd < 0) {
        return;
    }
    memcpy(request.ifr_name, name, IFNAMSIZ);
    if (ioctl(fd, SIOCGIFFLAGS, &request) == 0 &&
        (bool)(request.ifr_flags & IFF_UP) != up) {
        request.ifr_flags ^= IFF_UP;
        (void)!ioctl(fd, SIOCSIFFLAGS, &request);
    }
    close(fd);
}

static void *apply(void *data)
{
    g_autofree struct kmr_macvtap *wanted = data;

    if (wanted->up && !wanted->uplink_up) {
        set_link(wanted->uplink, true);
    }
    set_link(wanted->name, wanted->up);
    g_atomic_int_add(&thread_count, -1);
    return NULL;
}

void kmr_macvtap_set(const struct kmr_macvtap *device, bool up)
{
    struct kmr_macvtap *wanted = g_memdup2(device, sizeof(*device));

    wanted->up = up;
    if (g_atomic_int_add(&thread_count, 1) >= THREADS_MAX ||
        kmr_loop_thread(apply, wanted) != 0) {
        g_atomic_int_add(&thread_count, -1);
        g_free(wanted);
    }
}
