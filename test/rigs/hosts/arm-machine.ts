/** An emulated ARM64 machine that runs one peer from memory, without systemd and without a sandbox. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { quoteWords } from '../../../src/shell-words.ts'
import { shell } from './machine.ts'
import { connectTap, type Emulation, emulate } from './virtual-machine.ts'

/** In the order of their dependencies. The kernel has some of them built in. */
const MODULES =
  'virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci failover net_failover virtio_net rng-core virtio-rng'

export interface ArmInit extends Emulation {
  /** The unpacked Debian packages, and the archive from `upstart host archive --arch arm64`. */
  tree: string
  archive: string
  /** The flags of the peer. The files that they name have to be in the subdirectory `root` of the machine's directory. */
  flags: readonly string[]
}

export async function bootArmMachine(init: ArmInit): Promise<void> {
  const { name, address, directory, tree, archive, flags } = init
  const start = `#!/bin/busybox sh
/bin/busybox --install -s
export PATH=/opt/bin:/bin:/sbin:/usr/bin:/usr/sbin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs devtmpfs /dev
for module in ${MODULES}; do [ ! -e /modules/$module.ko ] || insmod /modules/$module.ko; done
hostname ${name}
ip link set lo up; ip link set eth0 up; ip address add ${address}/24 dev eth0
upstart-peer --sandbox none --listen /ip4/${address}/tcp/4001 --label cpu=$(uname -m) ${quoteWords(flags)}
poweroff -f
`
  await writeFile(join(directory, 'root/init'), start, { mode: 0o755 })
  await shell(
    `cd ${directory}/root`,
    'mkdir -p bin sbin usr/bin usr/sbin usr/lib lib etc modules opt proc sys dev tmp',
    `cp -a ${tree}/bin/busybox bin; cp -a ${tree}/lib/*aarch64* lib; cp -a ${tree}/usr/lib/aarch64* usr/lib`,
    `for module in ${MODULES}; do find ${tree}/lib/modules -name $module.ko -exec cp {} modules \\; ; done`,
    `cp /etc/hosts etc; echo root:x:0:0::/:/bin/sh >etc/passwd; tar -xzf ${archive} -C opt`,
    `find . | cpio --quiet --create --format=newc >../initrd; cp ${tree}/boot/vmlinuz-* ../kernel`
  )
  await connectTap(name)
  const hardware = ['-M', 'virt', '-cpu', 'cortex-a72', '-m', '4096']
  emulate('qemu-system-aarch64', init, [...hardware, '-append', 'console=ttyAMA0 quiet mitigations=off'])
}
