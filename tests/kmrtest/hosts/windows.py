# SPDX-License-Identifier: GPL-2.0-or-later
"""Creates virt-install's machine for Windows 11, with a Linux guest."""

import base64

from kmrtest.engine import testbed
from kmrtest.hosts import install, ssh

CD = install.IMAGES + "/boot.iso"
CONSOLE = "/var/log/libvirt/qemu/vm0-console.log"
# Secure Boot accepts only Debian's signed shim, GRUB and kernel.
MAKE_CD = f"""
mkdir -p EFI/BOOT cd/EFI/debian
cp /usr/lib/shim/shimx64.efi.signed EFI/BOOT/BOOTX64.EFI
cp /usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed EFI/BOOT/grubx64.efi
mformat -C -i cd/esp -T 12288 -h 64 -s 32
mcopy -i cd/esp -s EFI ::
mv vmlinuz initrd cd
cat >cd/EFI/debian/grub.cfg <<END
linux /vmlinuz console=ttyS0 loglevel=6 mitigations=off cryptomgr.notests \
    no_timer_check workload.ip={install.GUEST_ADDRESS}/24 workload.port=7000 \
    workload.default_tcp=1 workload.extra_drivers=1 workload.ata=1 \
    workload.disk=/dev/sda
initrd /initrd
boot
END
xorriso -as mkisofs -quiet -R -e esp -no-emul-boot -o {CD} cd
"""
# An emulated host has one CPU, and copies memory slowly.
VIRT_INSTALL = f"""
qemu-img create -f qcow2 {install.REPLICA} {install.REPLICA_SIZE}
virt-install --name vm0 --osinfo win11 --memory 256 --vcpus 1 --import \
    --disk {CD},device=cdrom,boot.order=1 --disk {install.REPLICA} \
    --network bridge=br0 --serial pty,log.file={CONSOLE},log.append=on \
    --video vga --noautoconsole
"""


def create(host):
    guest = testbed.generic_guest()
    ssh.copy(host, [guest / "vmlinuz", guest / "initrd"], "/root")
    ssh.run(host, "sh -e", MAKE_CD + VIRT_INSTALL)


def secure_boots(host):
    """Counts the boots on a host in which the guest saw Secure Boot."""
    return ssh.run(host, f"grep -a Secure {CONSOLE} || :").count(
        "locked down from EFI Secure Boot")


def endorsement_key(host):
    """Returns the key's part of its certificate, from libvirt's TPM state."""
    tpm_state = base64.b64decode(ssh.run(
        host, "base64 /var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall"))
    return tpm_state[tpm_state.index(b"swtpm-localca"):][:400].hex()
