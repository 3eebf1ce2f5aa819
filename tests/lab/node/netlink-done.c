/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This library is preloaded into booth. Since Linux 6.9, the last datagram of a
 * netlink dump can include NLMSG_DONE. booth before 1.2 overlooks it there, and
 * waits forever. So it gets that message again, in a datagram of its own.
 */
#include <linux/netlink.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t recvmsg(int fd, struct msghdr *message, int flags)
{
    static struct nlmsghdr done;
    const struct sockaddr *sender = message->msg_name;
    struct nlmsghdr *first = message->msg_iov->iov_base;
    ssize_t length, left;

    if (done.nlmsg_type == NLMSG_DONE) {
        *first = done;
        memset(&done, 0, sizeof(done));
        return sizeof(done);
    }
    length = syscall(SYS_recvmsg, fd, message, flags);
    left = sender && sender->sa_family == AF_NETLINK ? length : 0;
    for (struct nlmsghdr *h = first; NLMSG_OK(h, left);
         h = NLMSG_NEXT(h, left)) {
        if (h != first && h->nlmsg_type == NLMSG_DONE) {
            done = *h;
        }
    }
    return length;
}
