/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The test guest shuts down gracefully when its power button is pressed. */
#include "workload.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/input.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/reboot.h>
#include <unistd.h>

#define EVENTS_MAX 16

static struct pollfd buttons[EVENTS_MAX];
static unsigned button_count;

/* Opens each input device that has KEY_POWER, which may include a keyboard. */
static void find_buttons(void)
{
    for (unsigned n = 0; n < EVENTS_MAX; n++) {
        uint8_t keys[KEY_MAX / 8 + 1] = { 0 };
        char path[32];
        int fd;

        snprintf(path, sizeof(path), "/dev/input/event%u", n);
        fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd < 0) {
            continue;
        }
        if (ioctl(fd, EVIOCGBIT(EV_KEY, sizeof(keys)), keys) >= 0 &&
            (keys[KEY_POWER / 8] & (1u << (KEY_POWER % 8)))) {
            buttons[button_count++] =
                (struct pollfd){ .fd = fd, .events = POLLIN };
        } else {
            close(fd);
        }
    }
}

static bool was_pressed(struct pollfd *button)
{
    struct input_event event;
    ssize_t got;

    if (button->revents == 0) {
        return false;
    }
    got = read(button->fd, &event, sizeof(event));
    if (got != sizeof(event)) {
        button->fd = -1; /* The device was unplugged. */
        return false;
    }
    return event.type == EV_KEY && event.code == KEY_POWER && event.value == 1;
}

static void *watch_buttons(void *arg)
{
    bool pressed = false;

    (void)arg;
    while (!pressed) {
        if (poll(buttons, button_count, -1) <= 0) {
            continue;
        }
        for (unsigned i = 0; i < button_count; i++) {
            pressed |= was_pressed(&buttons[i]);
        }
    }
    /* Requests in progress are written and acknowledged first. */
    workload_stop_serving();
    workload_disk_check_table();
    workload_log("power button: off");
    sync();
    reboot(RB_POWER_OFF);
    workload_log("FAILED: power off");
    return NULL;
}

int workload_power_start(void)
{
    pthread_t thread;
    int err;

    find_buttons();
    if (button_count == 0) {
        return -ENODEV;
    }
    err = pthread_create(&thread, NULL, watch_buttons, NULL);
    if (err == 0) {
        pthread_detach(thread);
    }
    return -err;
}
