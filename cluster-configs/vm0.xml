<!-- SPDX-License-Identifier: GPL-2.0-or-later -->
<!-- This domain can be protected. Install it as /etc/kemari/vm0.xml on every
     node. Use "kemarictl check FILE" to check a domain of your own. -->
<domain type='kvm'>
  <name>vm0</name>
  <memory unit='MiB'>1024</memory>
  <vcpu>2</vcpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
  </os>
  <features>
    <acpi/>
    <apic/>
  </features>
  <!-- Every node must support this model. -->
  <cpu mode='custom' match='exact'>
    <model>qemu64</model>
  </cpu>
  <devices>
    <!-- This is the emulator that qemu-patches/build has built. -->
    <emulator>/var/cache/kemari/qemu/current/bin/qemu-system-x86_64</emulator>
    <!-- A shared disk has the same name on every node. -->
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw'/>
      <source protocol='nbd' name='vm0'>
        <host name='10.77.3.100' port='10809'/>
      </source>
      <target dev='vda' bus='virtio'/>
    </disk>
    <interface type='bridge'>
      <mac address='52:54:00:4b:6d:01'/>
      <source bridge='br-guest'/>
      <model type='virtio'/>
    </interface>
    <!-- Serial output is not buffered, so a takeover may repeat some text. -->
    <serial type='pty'/>
    <console type='pty'/>
    <memballoon model='none'/>
  </devices>
</domain>
