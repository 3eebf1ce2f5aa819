<!-- SPDX-License-Identifier: GPL-2.0-or-later -->
<domain type='kvm'>
  <name>billing</name>
  <genid>00000000-0000-4000-8000-000000000030</genid>
  <memory unit='MB'>4096</memory>
  <vcpu>10</vcpu>
  <cpu mode='host-model'>
    <topology sockets='5' cores='2' threads='1'/>
  </cpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.secboot.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'/>
  </os>
  <features>
    <acpi/>
    <apic/>
    <smm state='on'/>
  </features>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='vmdk'/>
      <source file='/srv/vm/billing.vmdk'/>
      <target dev='sda' bus='scsi'/>
      <vendor>VMware</vendor>
      <product>Virtual disk</product>
    </disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw'/>
      <source file='/srv/vm/billing-data.img'/>
      <target dev='sdb' bus='scsi'/>
      <wwn>5000c500000000aa</wwn>
    </disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw'/>
      <source file='/srv/vm/billing-log.img'/>
      <target dev='sdc' bus='sata'/>
    </disk>
    <disk type='file' device='cdrom'>
      <target dev='hda' bus='ide'/>
    </disk>
    <controller type='scsi' index='0' model='lsisas1068'/>
    <interface type='bridge'>
      <source bridge='br0'/>
      <model type='vmxnet3'/>
    </interface>
    <video>
      <model type='vmvga' vram='16384'/>
    </video>
    <graphics type='vnc' autoport='yes'/>
    <input type='tablet' bus='virtio'/>
    <sound model='es1370'/>
    <panic model='isa'/>
  </devices>
</domain>
