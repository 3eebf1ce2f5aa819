# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
#
# Process 1 of each VM of the lab sources this to mount its file systems.
# $LAB_SHARE and $LAB_HERE are the host's directories that the VM needs.
# $LAB_KERNEL is the output of vm/build.

# Shared directories wait on /mnt while a tmpfs covers their parent.
mount -n -t tmpfs -o mode=755 aside /mnt
shares=()
i=0
for dir in $LAB_SHARE $LAB_HERE; do
    case $dir in
    /tmp/* | /var/tmp/* | /run/*)
        mkdir "/mnt/$i"
        mount -n --rbind "$dir" "/mnt/$i"
        shares[i]=$dir
        i=$((i + 1))
        ;;
    esac
done
mount -n -t tmpfs -o mode=755,size=64m run /run
mount -n -t tmpfs -o mode=1777,size=64m tmp /tmp
mount -n -t tmpfs -o mode=1777,size=64m tmp /var/tmp
for i in "${!shares[@]}"; do
    mkdir -p "${shares[i]}"
    mount -n --move "/mnt/$i" "${shares[i]}"
done
umount -n /mnt
mkdir -p /dev/shm /dev/pts
mount -n -t tmpfs -o mode=1777,size=512m shm /dev/shm
mount -n -t devpts -o ptmxmode=0666,mode=620 devpts /dev/pts
mount -n -t debugfs debugfs /sys/kernel/debug
mount -n -t tracefs tracefs /sys/kernel/tracing
ln -sfn /proc/self/fd /dev/fd
ln -sfn fd/0 /dev/stdin
ln -sfn fd/1 /dev/stdout
ln -sfn fd/2 /dev/stderr

# kmod is not installed, so busybox provides its commands.
for name in modprobe modinfo insmod rmmod lsmod reboot poweroff halt; do
    [ -e "/usr/sbin/$name" ] || ln -s /bin/busybox "/usr/sbin/$name"
done
mkdir -p /usr/lib/modules
mount -n --bind "$LAB_KERNEL/lib/modules" /usr/lib/modules
