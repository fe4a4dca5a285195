/**
 * `scripts/hosts --on units`: upgrades of Redis, PostgreSQL and NATS, which stay under Debian's units, under clients that never retry.
 * At no time may two members of a cluster be down, and no acknowledged write may be lost.
 */
import { existsSync } from 'node:fs'
import { copyFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { findRecipe } from '../../../node/authoring/scaffold/unit-recipes.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { Machine } from './machine.ts'
import type { Order } from './site.ts'
import { SshHosts } from './ssh-hosts.ts'
import { type ClusterReport, ClusterWatch, NATS, POSTGRES, REDIS } from './unit-clients.ts'
import { NEWER_NATS, REDIS_PACKAGES } from './unit-image.ts'
import * as servers from './unit-servers.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['db-1', 'db-2', 'db-3']
const DESTINATIONS = HOSTS.map((host) => `root@${host}`).join(' ')
const EXAMPLE = join(import.meta.dirname, '../../../examples/nats')
const HANG_MS = 10_000
const DOWNTIME_TARGET = 1.2

const REDIS_HOOKS = { ...findRecipe('redis-server.service')!.hooks, minReady: '2s' }
const shortenMinReady = (recipe: string): string => recipe.replace('server: {', "$& minReady: '2s',")

const FAULTS: Readonly<Record<string, string>> = {
  'a kill of the peer': 'systemctl kill --signal KILL upstart-peer',
  'a kill of the agent': `systemctl kill --signal KILL 'upstart-agent@*'`,
  'a reboot': 'systemctl reboot --no-block'
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = (values.length - 1) / 2
  return Math.round((sorted[Math.floor(middle)]! + sorted[Math.ceil(middle)]!) / 2)
}

const pinned = (names: readonly string[], version: string) => Object.fromEntries(names.map((name) => [name, version]))

export class UnitRun {
  readonly #hosts: SshHosts
  readonly #archive: string
  readonly #say: (line: string) => void
  readonly #order: Order
  readonly #checks: Checks
  /** The newest version in the fleet. */
  #version = 0

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#archive = `--archive ${join(directory, 'fleet/upstart-peer.tar.gz')}`
    this.#say = say
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#hosts.boot()
    await this.#upgradeRedis()
    await this.#upgradeNats()
    await this.#interruptUpgrades()
    await this.#upgradePostgres()
    await this.#askForbidden()
    await this.#disturbPeers()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #upgradeRedis(): Promise<void> {
    const hosts = this.#hosts
    await servers.startRedis(hosts.machines)
    const [old, update] = await this.#versionsOf('redis-server')
    const watch = new ClusterWatch(REDIS, HOSTS)
    const pids = await this.#pidsOf('redis-server')
    await hosts.type('Put Redis under the fleet', [
      'upstart fleet new shop',
      `upstart host add ${DESTINATIONS} --group db --manage redis-server.service ${this.#archive} --for 10m`,
      'upstart init db --manage redis-server.service'
    ])
    await this.#editRecipe(1, shortenMinReady)
    await hosts.type('Deploy version 1', ['upstart deploy db', 'upstart init db --running'])
    this.#expectUndisturbed('Redis, version 1', watch.takeReport(), pids === (await this.#pidsOf('redis-server')))
    await this.#editRecipe(2, (text) => text.replaceAll(old, update))
    await hosts.type('Install the security update of Redis', ['upstart deploy db'])
    const upgrade = await this.#expectTurns(
      'Redis, security update, with the sixth command',
      watch,
      'redis-server',
      update
    )
    await hosts.type('Roll Redis back', ['upstart undo', 'upstart wait 3'])
    const rollback = await this.#expectTurns('Redis, rollback', watch, 'redis-server', old)
    this.#version = 3
    const byHand = [update, old].map((version) => servers.installRedis(version))
    await this.#compareDowntime('Redis, from packages', watch, [upgrade, rollback], byHand)
    await this.#expectNoLoss('Redis', watch)
  }

  /**
   * Runs each script on one host after another, and compares the outages with those of the roll-outs. The peers are stopped
   * meanwhile, because their reaction to an outage would prolong it. The ratio depends on the machine's load, so it is no check.
   */
  async #compareDowntime(
    title: string,
    watch: ClusterWatch,
    rollOuts: readonly ClusterReport[],
    scripts: readonly string[][]
  ): Promise<void> {
    const { machines } = this.#hosts
    for (const machine of machines) await machine.run('systemctl stop upstart-peer')
    for (const script of scripts) for (const machine of machines) await machine.run(...script)
    const managed = rollOuts.flatMap((one) => one.outagesMs)
    const byHand = watch.takeReport().outagesMs
    for (const machine of machines) await machine.run('systemctl start upstart-peer', 'upstart ready --for 10m')
    const compare = (of: (values: number[]) => number): string =>
      `${of(managed)} ms against ${of(byHand)} ms by hand, ratio ${(of(managed) / of(byHand)).toFixed(2)}`
    this.#checks.note(
      byHand.length === scripts.length * machines.length,
      `${title}: median downtime ${compare(median)} (target ${DOWNTIME_TARGET}); shortest ${compare((values) => Math.min(...values))}; outages by hand of ${byHand.join(', ')} ms`
    )
  }

  /** Each roll-out holds all members at one step, and each member suffers another fault there. */
  async #interruptUpgrades(): Promise<void> {
    const { machines } = this.#hosts
    for (const machine of machines) await servers.installGates(machine)
    const watch = new ClusterWatch(REDIS, HOSTS)
    const faults = Object.entries(FAULTS)
    for (const [round, step] of servers.STEPS.entries()) {
      const installed = await this.#installedOn(machines[0]!, 'redis-server')
      const target = (await this.#versionsOf('redis-server')).find((one) => one !== installed)!
      for (const { disk } of machines) await writeFile(join(disk, servers.GATES, step), '')
      const server = { unit: 'redis-server.service', packages: pinned(REDIS_PACKAGES, target), ...REDIS_HOOKS }
      const version = await this.#writeVersion('Redis', { server })
      // `deploy` would exit when the peer that it watches is killed.
      await this.#hosts.type(`Faults during the ${step}`, ['upstart deploy db --for 1s || [ $? -eq 6 ]'])
      await Promise.all(machines.map((machine, at) => this.#strike(machine, faults[(at + round) % faults.length]!)))
      await this.#hosts.type('Wait for the upgrade', [`upstart wait ${version}`])
      await this.#expectTurns(
        `Redis, ${Object.keys(FAULTS).join(', ')} during the ${step}`,
        watch,
        'redis-server',
        target
      )
    }
    await this.#expectNoLoss('Redis, with faults', watch)
  }

  async #strike(machine: Machine, [name, command]: [string, string]): Promise<void> {
    const reached = join(machine.disk, servers.GATES, 'reached')
    await servers.waitFor(`the turn of ${machine.name}`, () => existsSync(reached))
    this.#say(`${machine.name}: ${name}`)
    const rebooted = name === 'a reboot' ? machine.reboot() : machine.run(command)
    // A reboot waits for the unit that is stopping, so the gate opens while the host shuts down.
    await Promise.all([rebooted, delay(3_000).then(() => rm(reached))])
  }

  async #upgradePostgres(): Promise<void> {
    const hosts = this.#hosts
    await servers.startPostgres(hosts.machines)
    const [old, update] = await this.#versionsOf('postgresql-15')
    const watch = new ClusterWatch(POSTGRES, HOSTS)
    const unit = servers.POSTGRES_UNIT
    const pids = await this.#pidsOf(unit)
    await hosts.type('Put PostgreSQL under the fleet', [
      `upstart host add ${DESTINATIONS} --manage ${unit} --hook-user postgres`,
      `upstart init db --manage ${unit}`,
      'upstart deploy db'
    ])
    this.#version += 1
    this.#expectUndisturbed('PostgreSQL, first version', watch.takeReport(), pids === (await this.#pidsOf(unit)))
    await hosts.type('Write the next version', ['upstart init db --running --latest --service Postgresql'])
    this.#version += 1
    await this.#editRecipe(this.#version, shortenMinReady)
    await hosts.type('Install the security update of PostgreSQL', ['upstart deploy db'])
    await this.#expectTurns('PostgreSQL, security update', watch, 'postgresql-15', update)
    this.#version += 1
    await hosts.type('Roll PostgreSQL back', ['upstart undo', `upstart wait ${this.#version}`])
    await this.#expectTurns('PostgreSQL, rollback', watch, 'postgresql-15', old)
    await this.#expectNoLoss('PostgreSQL', watch)
  }

  /** Deploys the recipes of `examples/nats`, with a shorter minimum ready time. */
  async #upgradeNats(): Promise<void> {
    const hosts = this.#hosts
    await servers.startNats(hosts.machines)
    const watch = new ClusterWatch(NATS, HOSTS)
    const pids = await this.#pidsOf('nats-server')
    const { nats } = (await import(join(EXAMPLE, 'recipe.ts'))) as { nats: object }
    const packages = { 'nats-server': await this.#installedOn(hosts.machines[0]!, 'nats-server') }
    await this.#writeVersion('Nats', { new: true, server: { ...nats, packages } })
    await hosts.type('Put NATS under the fleet', [
      `upstart host add ${DESTINATIONS} --manage nats-server.service`,
      'upstart deploy db'
    ])
    this.#expectUndisturbed('NATS, first version', watch.takeReport(), pids === (await this.#pidsOf('nats-server')))
    const command = ['./nats-server', '-c', '/etc/nats-server.conf']
    const server = { ...nats, directory: './service', command, check: [...command, '-t'], minReady: '2s' }
    await this.#deployNats('Upgrade NATS to the program in a bundle', { server, undo: 'never' })
    const varz = await Promise.all(hosts.machines.map((one) => one.run('curl -s http://127.0.0.1:8222/varz')))
    const releases = varz.map((text) => (JSON.parse(text) as { version: string }).version)
    const isNewer = releases.every((one) => !packages['nats-server'].startsWith(one))
    this.#judgeTurns(`NATS, from ${packages['nats-server']} to ${releases[0]}`, watch.takeReport(), isNewer)
    const runsFrom = () => Promise.all(hosts.machines.map((one) => one.run(servers.FIND_NATS)))
    const before = await runsFrom()
    await this.#deployNats('Upgrade NATS to another directory', { server })
    const upgrade = watch.takeReport()
    const hasMoved = (await runsFrom()).every((path) => !before.includes(path))
    this.#judgeTurns('NATS, another directory', upgrade, hasMoved)
    this.#version += 1
    await hosts.type('Roll NATS back', ['upstart undo', `upstart wait ${this.#version}`])
    const rollback = watch.takeReport()
    this.#judgeTurns('NATS, rollback', rollback, (await runsFrom()).join() === before.join())
    await this.#compareDowntime('NATS, from a directory', watch, [upgrade, rollback], servers.SWITCH_NATS)
    // Debian's unit has no restart policy, so it stays in the failed state.
    await hosts.type('Restart a failed unit', [
      'ssh root@db-2 systemctl kill --signal KILL nats-server',
      'upstart restart Nats'
    ])
    this.#judgeTurns('NATS, restart after a crash', watch.takeReport(), (await runsFrom()).join() === before.join())
    await this.#expectNoLoss('NATS', watch)
  }

  /** Each version has a file of its own next to the program, and therefore a directory of its own. */
  async #deployNats(title: string, definition: object): Promise<void> {
    const hosts = this.#hosts
    const service = join(hosts.home, `db/v${await this.#writeVersion('Nats', definition)}/service`)
    await mkdir(service)
    await copyFile(join(hosts.machines[0]!.disk, NEWER_NATS), join(service, 'nats-server'))
    await writeFile(join(service, 'title'), title)
    await hosts.type(title, ['upstart deploy db'])
  }

  async #askForbidden(): Promise<void> {
    const machine = this.#hosts.machines[0]!
    let refused = 0
    for (const { before = [], request } of servers.FORBIDDEN) {
      const lines = [...before, request].map((one, id) => JSON.stringify({ id, ...one })).join('\n')
      const response = await machine.run(
        quoteWords(['runuser', '-u', 'upstart-peer', '--', 'python3', '-c', servers.ASK_AGENT, lines])
      )
      this.#say(response)
      if ('error' in JSON.parse(response)) refused += 1
    }
    const isClean = !existsSync(join(machine.disk, 'etc/planted'))
    this.#checks.note(
      isClean && refused === servers.FORBIDDEN.length,
      `The agent refused ${refused} of ${servers.FORBIDDEN.length} forbidden requests`
    )
  }

  /** The first host is the primary of every cluster, and gets all writes. */
  async #disturbPeers(): Promise<void> {
    const hosts = this.#hosts
    const watches = [REDIS, POSTGRES, NATS].map((client) => new ClusterWatch(client, HOSTS))
    const units = `redis-server ${servers.POSTGRES_UNIT} nats-server`
    const pids = await this.#pidsOf(units)
    const signal = (name: string): string => `ssh root@db-1 systemctl kill --signal ${name} upstart-peer`
    const ready = 'ssh root@db-1 upstart ready --for 10m'
    const disturbances = {
      'kill -9 of a peer': [signal('KILL'), ready],
      'A hang of a peer': [signal('STOP'), `sleep ${HANG_MS / 1000}`, signal('CONT'), ready],
      // Without its checksum, the installed release counts as another one.
      'host update': [
        ...HOSTS.map((host) => `ssh root@${host} rm /opt/upstart-peer/current/archive.sha256`),
        `upstart host update ${this.#archive}`
      ],
      'Removal of a peer': ['upstart host remove db-1', 'ssh root@db-1 sh /opt/upstart-peer/install --remove']
    }
    for (const [title, commands] of Object.entries(disturbances)) {
      await hosts.type(title, commands)
      const reports = watches.map((watch) => watch.takeReport())
      const sum = (field: 'acknowledged' | 'failed'): number => reports.reduce((total, one) => total + one[field], 0)
      const outagesMs = reports.flatMap((one) => one.outagesMs)
      const total = { acknowledged: sum('acknowledged'), failed: sum('failed'), outagesMs }
      this.#expectUndisturbed(title, total, pids === (await this.#pidsOf(units)))
    }
    for (const [at, name] of ['Redis', 'PostgreSQL', 'NATS'].entries()) await this.#expectNoLoss(name, watches[at]!)
  }

  #versionsOf(name: string): Promise<[string, string]> {
    return servers.listVersions(this.#hosts.machines[0]!, name)
  }

  #installedOn(machine: Machine, name: string): Promise<string> {
    return machine.run(`dpkg --status ${name} | grep -A99 -x 'Status: install ok installed' | sed -n 's/^Version: //p'`)
  }

  async #pidsOf(units: string): Promise<string> {
    const pids = this.#hosts.machines.map((one) => one.run(`systemctl show --value --property MainPID ${units}`))
    return (await Promise.all(pids)).join()
  }

  async #editRecipe(version: number, edit: (text: string) => string): Promise<void> {
    const path = join(this.#hosts.home, `db/v${version}/upgrade.ts`)
    await writeFile(path, edit(await readFile(path, 'utf8')))
  }

  async #writeVersion(name: string, definition: object): Promise<number> {
    this.#version += 1
    const version = this.#version
    const directory = join(this.#hosts.home, `db/v${version}`)
    const upgrade = JSON.stringify({ version, description: name, classes: { [name]: definition } })
    await mkdir(directory)
    await writeFile(
      join(directory, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'\n\nexport default defineUpgrade(${upgrade})\n`
    )
    return version
  }

  #expectUndisturbed(
    title: string,
    { acknowledged, failed, outagesMs }: Pick<ClusterReport, 'acknowledged' | 'failed' | 'outagesMs'>,
    hasSamePids: boolean
  ): void {
    const pids = hasSamePids ? 'every server kept its process id' : 'a server has a new process id'
    this.#checks.note(
      hasSamePids && failed === 0 && acknowledged > 0 && outagesMs.length === 0,
      `${title}: ${pids}; ${failed} of ${acknowledged + failed} writes failed`
    )
  }

  async #expectTurns(title: string, watch: ClusterWatch, name: string, version: string): Promise<ClusterReport> {
    const installed = await Promise.all(this.#hosts.machines.map((one) => this.#installedOn(one, name)))
    const report = watch.takeReport()
    this.#judgeTurns(
      `${title} (${version})`,
      report,
      installed.every((one) => one === version)
    )
    return report
  }

  #judgeTurns(title: string, { acknowledged, failed, outagesMs, mostDown }: ClusterReport, isInstalled: boolean): void {
    const text = `${title}: ${isInstalled ? 'installed' : 'NOT installed'} on all hosts; outages of ${outagesMs.join(', ')} ms, at most ${mostDown} at a time; ${failed} of ${acknowledged + failed} writes failed`
    this.#checks.note(isInstalled && outagesMs.length >= HOSTS.length && mostDown === 1 && acknowledged > 0, text)
  }

  async #expectNoLoss(title: string, watch: ClusterWatch): Promise<void> {
    const { acknowledged, lost } = await watch.finish()
    this.#checks.note(
      lost === 0 && acknowledged > 0,
      `${title}: ${lost} of ${acknowledged} acknowledged writes were lost`
    )
  }
}
