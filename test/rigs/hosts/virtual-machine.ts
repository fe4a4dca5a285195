/**
 * A Debian host under QEMU's software emulation, with its own kernel, clock and page cache. Its disk is prepared in a container,
 * where the same work takes a fraction of the time.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { type Machine, shell } from './machine.ts'
import { BRIDGE } from './site.ts'

export interface Emulation {
  name: string
  address: string
  /** It contains the files `kernel` and `initrd`, and gets the log of the console. */
  directory: string
}

export async function connectTap(name: string): Promise<void> {
  await shell(
    `ip tuntap add ${name} mode tap`,
    `ip link set ${name} master ${BRIDGE} up`,
    `ip neighbour flush dev ${BRIDGE}`
  )
}

/** The emulator exits when its machine reboots. */
export function emulate(
  program: string,
  { name, address, directory }: Emulation,
  args: readonly string[]
): ChildProcess {
  const mac = `52:54:00:00:00:${address.split('.')[3]!.padStart(2, '0')}`
  const options = [
    '-accel tcg -nodefaults -display none -no-reboot -kernel kernel -initrd initrd -device virtio-rng-pci',
    '-chardev file,id=console,path=console.log,append=on -serial chardev:console',
    `-netdev tap,id=net,ifname=${name},script=no,downscript=no -device virtio-net-pci,netdev=net,romfile=,mac=${mac}`
  ]
  return spawn(program, [...options.join(' ').split(' '), ...args], { cwd: directory, stdio: ['ignore', 2, 2] })
}

export class VirtualMachine {
  readonly #emulation: Emulation
  #emulator: ChildProcess | undefined

  private constructor(emulation: Emulation) {
    this.#emulation = emulation
  }

  /** Shuts the container down, and starts to boot a copy of its disk at the same address. */
  static async replace(container: Machine): Promise<VirtualMachine> {
    const { name, address, disk } = container
    await container.run(
      `printf '[Match]\\nName=e*\\n[Network]\\nAddress=${address}/24\\nLinkLocalAddressing=no\\n' >/etc/systemd/network/lab.network`,
      'systemctl enable --quiet systemd-networkd'
    )
    await container.powerOff()
    const directory = join(disk, '..')
    await shell(`mke2fs -q -t ext4 -E lazy_itable_init=0 -d ${disk} ${directory}/disk.img 4G`, `ip link delete ${name}`)
    await connectTap(name)
    const machine = new VirtualMachine({ name, address, directory })
    await machine.#bootNewest()
    return machine
  }

  /** Whatever the machine has not written to its disk is lost. It then boots the same kernel again. */
  async cutPower(): Promise<void> {
    const exit = once(this.#emulator!, 'exit')
    this.#emulator!.kill('SIGKILL')
    await exit
    this.#boot()
  }

  /** Does the job of a boot loader. */
  async #bootNewest(): Promise<void> {
    await shell(
      `cd ${this.#emulation.directory}`,
      `newest=$(debugfs -R 'ls -p /boot' disk.img | cut -d/ -f6 | sed -n 's/^vmlinuz-//p' | sort -V | tail -n 1)`,
      'debugfs -R "dump /boot/vmlinuz-$newest kernel" disk.img',
      'debugfs -R "dump /boot/initrd.img-$newest initrd" disk.img'
    )
    this.#boot()
  }

  #boot(): void {
    const hardware = ['-cpu', 'Nehalem', '-m', '1536', '-drive', 'file=disk.img,format=raw,if=virtio']
    const kernel =
      'root=/dev/vda rootfstype=ext4 rootwait rw console=ttyS0 quiet mitigations=off no_timer_check tsc=reliable'
    this.#emulator = emulate('qemu-system-x86_64', this.#emulation, [...hardware, '-append', kernel])
    this.#emulator.once('exit', async (code) => {
      if (code === 0) await this.#bootNewest()
      else if (code !== null) throw new Error(`the emulator of ${this.#emulation.name} exited with code ${code}`)
    })
  }
}
