/**
 * `scripts/hosts --on patches` and `--on virtual`: `host patch` on a Redis cluster under Debian's unit, with a client that records
 * acknowledged writes. Containers have no kernel of their own and cannot lose their power, so only virtual machines test those.
 * `--on migration` uses the same virtual machines, in a run of its own because each of the two takes long.
 */
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { quoteWords } from '../../../src/shell-words.ts'
import { type Machine, shell } from './machine.ts'
import { addClass, migrateWithPowerCut } from './migration-cut.ts'
import { INDEX, OLDER, REPOSITORY } from './patch-image.ts'
import { commandsUnder, type Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { ClusterWatch, REDIS } from './unit-clients.ts'
import { startRedis, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'
import { VirtualMachine } from './virtual-machine.ts'

/** The first host runs the primary. */
const HOSTS = ['db-1', 'db-2', 'db-3']
const GATE = '/run/gate'

/** Installs version 1 of a package, and builds version 2. If the gate is a pipe, dpkg waits there while that version is half installed. */
const GATED_PACKAGE = `mkdir -p gated/DEBIAN /srv/later
printf '#!/bin/sh\\n[ ! -p ${GATE} ] || { echo >${GATE}; read go <${GATE}-open; }\\n' >gated/DEBIAN/preinst; chmod 755 gated/DEBIAN/preinst
for version in 1 2; do
  printf 'Package: gated\\nVersion: %s\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' $version >gated/DEBIAN/control
  dpkg-deb --build gated /srv/later/gated.deb
  [ $version = 2 ] || dpkg --install /srv/later/gated.deb
done
cd /srv/later; ${INDEX}`

export class PatchRun {
  readonly #directory: string
  readonly #order: Order
  readonly #say: (line: string) => void
  readonly #hosts: SshHosts
  readonly #virtual: VirtualMachine[] = []
  readonly #checks: Checks

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#say = say
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#setUp()
    if (this.#order.on === 'migration')
      await this.#underLoad(() => migrateWithPowerCut(this.#directory, this.#hosts, this.#virtual[0]!, this.#checks))
    else {
      await this.#underLoad((watch) => this.#patchKernel(watch))
      await this.#underLoad((watch) => this.#patchLibrary(watch))
    }
    return this.#checks.conclude(this.#order)
  }

  /** Each part counts its own writes, so that a failure in a later part does not cost its result. */
  async #underLoad(part: (watch: ClusterWatch) => Promise<void>): Promise<void> {
    const watch = new ClusterWatch(REDIS, HOSTS)
    await part(watch)
    const { acknowledged, lost } = await watch.finish()
    this.#checks.note(acknowledged > 0 && lost === 0, `Redis has lost ${lost} of ${acknowledged} acknowledged writes`)
  }

  async logs(): Promise<string> {
    const read = 'journalctl --no-pager --lines 30 --unit upstart-peer; tail /var/lib/upstart-patch/log || true'
    const journals = HOSTS.map(async (host) => `${host}:\n${await this.#on(host, read).catch(String)}\n`)
    const consoles = this.#virtual.length === 0 ? '' : await shell(`tail -n 20 ${this.#directory}/*/console.log`)
    return `${(await Promise.all(journals)).join('')}${consoles}\n`
  }

  async #setUp(): Promise<void> {
    const hosts = this.#hosts
    const { on } = this.#order
    await hosts.boot()
    await startRedis(hosts.machines)
    for (const machine of hosts.machines) {
      await machine.run(GATED_PACKAGE)
      if (on === 'patches') await machine.run('touch /run/reboot-required', `rm ${REPOSITORY}/linux-image-*`)
      // The peer keeps the installed packages for a rollback.
      await machine.run(`cd ${REPOSITORY}`, `cp ${OLDER}/redis* .`, INDEX, 'apt-get update')
      if (on === 'virtual') await this.#unpackArchive(machine)
    }
    if (on === 'virtual') await this.#emulate()
    const destinations = HOSTS.map((host) => `root@${host}`).join(' ')
    const settings = `--archive ${this.#directory}/fleet/upstart-peer.tar.gz --set http=0.0.0.0:7070`
    await hosts.type('Put Redis under the fleet', [
      'upstart fleet new shop',
      `upstart host add ${destinations} --group db --manage redis-server.service ${settings}`,
      'upstart init db --manage redis-server.service',
      'upstart deploy db'
    ])
    if (on !== 'migration') return
    // `virtual` tests the setup under emulation, where it takes a quarter of an hour.
    await addClass(hosts)
    await this.#emulate()
  }

  /** Unpacking the archive would take minutes under emulation. */
  async #unpackArchive(machine: Machine): Promise<void> {
    for (const name of ['install', 'upstart-peer.tar.gz'])
      await copyFile(join(this.#directory, 'fleet', name), join(machine.disk, 'root', name))
    await machine.run(
      'sh install upstart-peer.tar.gz',
      'sha256sum upstart-peer.tar.gz >/opt/upstart-peer/current/archive.sha256'
    )
  }

  async #emulate(): Promise<void> {
    for (const machine of this.#hosts.machines) {
      this.#say(`${machine.name} becomes a virtual machine`)
      this.#virtual.push(await VirtualMachine.replace(machine))
    }
    for (const host of HOSTS)
      await waitFor(
        `the boot of ${host}`,
        async () => (await this.#on(host, 'redis-cli ping').catch(String)) === 'PONG'
      )
  }

  async #patchKernel(watch: ClusterWatch): Promise<void> {
    const read = async () =>
      (await this.#onAll(`uname -r; dpkg-query --show --showformat='\${Version}\\n' libssl3 redis-server`)).map(
        (text) => text.split('\n')
      )
    const [kernel, library, redis] = (await read())[0]!
    if (this.#virtual.length === 0) await this.#hosts.type('See the need', [prints('upstart status', 'need a reboot')])
    await this.#hosts.type('Patch all hosts', commandsUnder('Patch hosts'))
    this.#expectOutages('host patch with a reboot', watch, HOSTS.length)
    const after = await read()
    this.#checks.note(
      after.every((now) => (now[0] !== kernel || this.#virtual.length === 0) && now[1] !== library && now[2] === redis),
      `the kernel, libssl3 and Redis went from ${kernel}, ${library}, ${redis} to ${[...new Set(after.map((now) => now.join(', ')))].join(' and ')}`
    )
    const readRuns = async (): Promise<string> =>
      (
        await this.#onAll('cat /var/lib/upstart-patch/id; systemctl show -p InvocationID redis-server upstart-peer')
      ).join()
    const before = await readRuns()
    await this.#hosts.type('Patch them again', [prints('upstart host patch', 'left to their recipe: redis-server')])
    const isSame = before === (await readRuns())
    this.#checks.note(
      isSame,
      `the same command again ${isSame ? 'took no turn and restarted nothing' : 'took a turn or restarted a unit'}`
    )
    this.#expectOutages('the same command again', watch, 0)
  }

  /** One host loses its ssh connections while dpkg runs. The primary's host, which goes last, loses its power or its dpkg. */
  async #patchLibrary(watch: ClusterWatch): Promise<void> {
    const [primary, second] = HOSTS as [string, string]
    const source = `echo 'deb [trusted=yes] copy:/srv/later ./' >>/etc/apt/sources.list`
    for (const host of [primary, second])
      await this.#on(host, `dpkg --install ${OLDER}/libssl3_*.deb && ${source} && mkfifo ${GATE} ${GATE}-open && sync`)
    const doctor = `ssh root@${second} upstart doctor || true`
    await this.#hosts.type('Replace a library by hand', [
      prints(doctor, 'redis-server.service still uses the replaced')
    ])
    const strike = async (): Promise<void> => {
      const cut = `systemctl kill --signal KILL ssh; sleep 5; systemctl restart ssh; echo >${GATE}-open`
      await this.#on(second, `cat ${GATE} && systemd-run --quiet sh -c 'sleep 5; ${cut}'`)
      await this.#on(primary, `cat ${GATE} && rm ${GATE}`)
      this.#expectOutages('host patch with a restart and a lost connection', watch, 1)
      await (this.#virtual[0]?.cutPower() ?? this.#on(primary, 'systemctl kill --signal KILL upstart-patch'))
    }
    const states = `partly patched: ${primary}; patched: ${second}; nothing to do: db-3`
    await Promise.all([strike(), this.#hosts.type('Interrupt dpkg', [prints('! upstart host patch 2>&1', states)])])
    await this.#hosts.type('Continue', [prints('upstart host patch 2>&1', 'an interrupted installation')])
    const left = await this.#on(primary, 'dpkg --audit; dpkg-query --show gated')
    this.#checks.note(
      left === 'gated\t2',
      `after dpkg was interrupted and the command was run again, dpkg reports: ${left}`
    )
  }

  #expectOutages(title: string, watch: ClusterWatch, count: number): void {
    const { outagesMs, mostDown } = watch.takeReport()
    const seconds = outagesMs.map((ms) => `${(ms / 1000).toFixed(1)} s`).join(', ')
    this.#checks.note(
      outagesMs.length === count && mostDown <= 1,
      `${title}: ${seconds || 'no'} downtime, with at most ${mostDown} down at a time`
    )
  }

  #on(host: string, script: string): Promise<string> {
    return shell(quoteWords([join(this.#directory, 'bin/ssh'), '-n', `root@${host}`, script]))
  }

  #onAll(script: string): Promise<string[]> {
    return Promise.all(HOSTS.map((host) => this.#on(host, script)))
  }
}
