/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * test_kvm.py preloads this. Once the file $INTERRUPT_RESET exists, the next
 * KVM_RESET_DIRTY_RINGS reports only a part of its work, as Linux 6.17 does
 * with a pending signal. The following call reports the rest.
 */
#include <linux/kvm.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

int ioctl(int fd, unsigned long request, ...)
{
    static int unreported;
    va_list args;
    int ret;

    va_start(args, request);
    ret = (int)syscall(SYS_ioctl, fd, request, va_arg(args, void *));
    va_end(args);
    if (request != KVM_RESET_DIRTY_RINGS || ret < 0) {
        return ret;
    }
    ret += unreported;
    unreported = ret > 1 && unlink(getenv("INTERRUPT_RESET")) == 0;
    return ret - unreported;
}
