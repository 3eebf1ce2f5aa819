# SPDX-License-Identifier: GPL-2.0-or-later
"""A takeover does not wait for what a dead host holds on Debian's NFS server.

The L1 host is used for its kernel, which has the server and the client.
"""

import signal

import pytest

from kmrtest.component import run, unpacked_packages
from kmrtest.engine import image, qtest


def packages():
    return unpacked_packages("nfs-kernel-server", "nfs-common", "rpcbind",
                             "libnfsidmap1")


pytestmark = pytest.mark.nested_kvm(prepare=packages)

# The lease is far longer than the test waits. The primary is a client of its
# own with version 4, where a cut link also hides it from a recall.
SERVER = """
PATH=$PATH:$0/sbin:$0/usr/sbin
export LD_LIBRARY_PATH=$0/usr/lib/x86_64-linux-gnu
printf '%s:x:%s:65534::/:/bin/false\\n' _rpc 990 statd 991 >>/etc/passwd
modprobe lockd nlm_grace_period=1
modprobe -a nfsd nfsv3 nfsv4 veth
mkdir -p /var/lib/nfs/{sm,sm.bak} /run/rpcbind /srv/{export,{old,new}{3,4}}
touch /var/lib/nfs/{etab,rmtab}
mount -t tmpfs none /srv/export
mount -t nfsd none /proc/fs/nfsd
ip netns add old
ip link add cable up type veth peer name cable netns old
ip address add 10.9.0.1/24 dev cable
ip -n old address add 10.9.0.2/24 dev cable
ip -n old link set cable up
exportfs -i -o rw,no_root_squash,no_subtree_check,fsid=0 '*:/srv/export'
{
    rpcbind
    rpc.statd --no-notify
    rpc.mountd
} &>/dev/null
rpc.nfsd --grace-time 10 --lease-time 3000 4
for client in old3 new3; do
    mount.nfs -o vers=3,nosharecache 10.9.0.1:/srv/export /srv/$client
done
mount.nfs -o vers=4.2 10.9.0.1:/ /srv/new4
nsenter --net=/run/netns/old unshare --uts sh -c \\
    'hostname old; mount.nfs -o vers=4.2 10.9.0.1:/ /srv/old4'
"""


@pytest.fixture(scope="module", autouse=True)
def server():
    run("bash", "-exc", SERVER, packages())


@pytest.mark.parametrize("version", [3, 4])
def test_takeover_from_a_dead_host(qemu, version, record_property):
    def start(client, *more):
        return qemu.start(
            *qtest.QTEST, "-m", "8", "-device", "virtio-blk,drive=disk,id=d",
            "-blockdev", "qcow2,node-name=disk,cache.direct=on,file.driver="
            f"file,file.auto-read-only=on,file.filename=/srv/{client}{version}/"
            + name, *more)

    def access(machine, command):
        machine.hmp(f'qemu-io -d d/virtio-backend "{command}"')

    name = f"disk{version}"
    image.run("qemu-img", "create", "-qf", "qcow2", f"/srv/export/{name}", "8M")
    primary, standby = start("old"), start("new", *qtest.INCOMING)
    access(primary, "write -f -P 1 0 1M")  # The file grows.
    qtest.synchronize(qemu, primary, standby, timeout_ms=10000)
    primary.command("x-kemari-confirm", instance=primary.instance, generation=2)

    # A killed QEMU would release its locks.
    primary.process.send_signal(signal.SIGSTOP)
    run("ip", "-n", "old", "link", "set", "cable", "down")
    try:
        standby.wait_state("primary-lost", timeout=qtest.TIMEOUT_S)
        standby.command("x-kemari-takeover", instance=standby.instance,
                        generation=3)
        record_property("takeover",
                        standby.wait_state("running", timeout=30)["reason"])
        access(standby, "write -f -P 2 1M 1M")
        image.run("qemu-io", "-rU", "-c", "read -P 1 0 1M",
                  "-c", "read -P 2 1M 1M", f"/srv/export/{name}")
    finally:
        run("ip", "-n", "old", "link", "set", "cable", "up")
    primary.kill()
    assert "lock" in run("qemu-io", "-c", "quit", f"/srv/export/{name}",
                         status=1)
