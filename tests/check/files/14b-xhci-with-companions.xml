<!-- SPDX-License-Identifier: GPL-2.0-or-later -->
<domain type='kvm'>
  <name>db1</name>
  <memory unit='MiB'>1024</memory>
  <vcpu>2</vcpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source dev='/dev/drbd/by-res/db1/0'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <interface type='bridge'>
      <source bridge='br0'/>
      <model type='virtio'/>
      <driver name='qemu'/>
    </interface>
    <controller type='usb' index='0' model='qemu-xhci'/>
    <controller type='usb' index='0' model='qemu-xhci'><master startport='0'/></controller>
    <controller type='usb' index='0' model='qemu-xhci'><master startport='2'/></controller>
    <controller type='usb' index='0' model='qemu-xhci'><master startport='4'/></controller>
  </devices>
</domain>
