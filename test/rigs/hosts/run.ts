/** Inside the namespaces of `scripts/hosts`: peers start by the page's commands, form a fleet and upgrade. */

import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Member } from '../../harness/audit.ts'
import { Audit, runs } from '../../harness/audit.ts'
import { Worker } from '../../harness/worker.ts'
import type { LoadReport } from '../demo/clients.ts'
import { Operator } from '../demo/operator.ts'
import { sentence } from '../demo/sentence.ts'
import { AdoptionRun } from './adoption-run.ts'
import { ApplicationRun } from './application-run.ts'
import { ClusterRun } from './cluster-run.ts'
import { Containers } from './containers.ts'
import { DatabaseRun } from './database-run.ts'
import { GuideRun } from './guide-run.ts'
import { Hosts } from './hosts.ts'
import { IncidentRun } from './incident-run.ts'
import { LiveUpdateRun } from './live-update-run.ts'
import { shell } from './machine.ts'
import { MaintenanceRun } from './maintenance-run.ts'
import { ManualRun } from './manual-run.ts'
import { OldFleetRun } from './old-fleet-run.ts'
import { PackageRun } from './package-run.ts'
import { PatchRun } from './patch-run.ts'
import { PatroniRun } from './patroni-run.ts'
import { Pods } from './pods.ts'
import { ProductionRun } from './production-run.ts'
import { RecipeRun } from './recipe-run.ts'
import { RedmineRun } from './redmine-run.ts'
import { SimulatorRun } from './simulator-run.ts'
import { BARE_PLACES, BRIDGE, GROUP, OPERATOR, type Order, type Site } from './site.ts'
import { SystemdRun } from './systemd-run.ts'
import { TimerRun } from './timer-run.ts'
import { UnitRun } from './unit-run.ts'
import { UpdateRun } from './update-run.ts'
import { verdictOf } from './verdict.ts'
import { VolumeRun } from './volume-run.ts'

const SITES = { hosts: Hosts, containers: Containers, pods: Pods }
/** The load goes on for a while before and after the roll-out. */
const CALM_MS = 2_000
const LOOK_MS = 50

const say = (line: string): void => void process.stdout.write(`${line}\n`)

async function makeNetwork(): Promise<void> {
  await shell(
    'mount -t tmpfs tmpfs /run && mkdir /run/netns',
    // Where containers' addresses are written down.
    'mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni',
    'ip link set lo up',
    `ip link add ${BRIDGE} type bridge`,
    `ip address add ${OPERATOR}/24 dev ${BRIDGE}`,
    `ip link set ${BRIDGE} up`
  )
}

class UpgradeRun {
  readonly #order: Order
  readonly #site: Site
  readonly #operator: Operator

  constructor(directory: string, order: Order, on: keyof typeof SITES, operator: Operator) {
    this.#order = order
    this.#operator = operator
    const { peers, image } = order
    this.#site = new SITES[on]({ peers, image, directory, root: this.#operator.root, say })
  }

  async run(): Promise<boolean> {
    const members = await this.#site.start()
    await this.#operator.rosters(members)
    const failed = Promise.withResolvers<never>()
    const watch = new Audit({
      ...{ members, root: this.#operator.root, object: 'KV', kills: true },
      onChange: (seen) => say(sentence(seen))
    })
    await watch.start(failed.reject)
    return await Promise.race([this.#upgrade(members, watch), failed.promise])
  }

  logs(): Promise<string> {
    return this.#site.logs()
  }

  async #upgrade(members: readonly Member[], watch: Audit): Promise<boolean> {
    await this.#operator.release(1, members[0]!.addresses[0]!)
    await watch.until(runs(1))
    const peers = members.flatMap(({ addresses }) => addresses)
    const { keys } = this.#order
    const clients = new Worker<typeof import('../demo/clients.ts')>(new URL('../demo/clients.ts', import.meta.url))
    const { call } = clients
    await call.open({ root: this.#operator.root, peers, groups: [GROUP], keys, patient: true })
    await call.fill()
    await call.start([1])
    await delay(CALM_MS)
    watch.countFromNow()
    const begun = performance.now()
    const address = members.at(-1)!.addresses[0]!
    // The example wants its future SOs started while all members are up: they start by the first calls at version 2.
    await this.#operator.state(address, 'pause')
    await this.#operator.release(2, address)
    await call.start([1, 2])
    await watch.until(({ object }) => object !== undefined && object.highest === 2)
    await delay(CALM_MS)
    await this.#operator.state(address, 'resume')
    const restartMs = await this.#restartOne(watch)
    await watch.until(runs(2))
    const rollOutMs = performance.now() - begun
    await delay(CALM_MS)
    await call.stop()
    const report = await call.check()
    await this.#site.check?.()
    const held = this.#report(report, restartMs, rollOutMs)
    await Promise.all([watch.end(), clients.end()])
    return held
  }

  /** As soon as one runs version 2, one that does not is ended and started again. @returns how long that took */
  async #restartOne(watch: Audit): Promise<number> {
    while (!watch.seen.some(runs(2))) await delay(LOOK_MS)
    const at = watch.seen.findLastIndex((seen) => !runs(2)(seen))
    if (at < 0) throw new Error('all peers upgraded before any of them could be restarted')
    const { name } = watch.seen[at]!.member
    say(`restarting ${name}`)
    const begun = performance.now()
    await this.#site.restart(at)
    const tookMs = performance.now() - begun
    say(`${name} is back after ${seconds(tookMs)}`)
    return tookMs
  }

  #report(load: LoadReport, restartMs: number, rollOutMs: number): boolean {
    const { verdict, text } = verdictOf(load)
    const { peers, on, json } = this.#order
    say(text)
    say(
      `${peers} ${on} run version 2; the roll-out took ${seconds(rollOutMs)}, and the restarted peer was down for ${seconds(restartMs)}`
    )
    const times = { rollOutMs: Math.round(rollOutMs), restartMs: Math.round(restartMs) }
    if (json) say(JSON.stringify({ ...verdict, on, peers, ...times }))
    return verdict.held
  }
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`

const [directory = ''] = process.argv.slice(2)
const order = JSON.parse(await readFile(join(directory, 'order.json'), 'utf8')) as Order
const operator = new Operator(join(directory, 'operator'), (command) => say(`$ ${command}`))
function runOf({ on }: Order): { run(): Promise<boolean>; logs(): Promise<string> } {
  if (on === 'services') return new AdoptionRun(directory, order, operator, say)
  if (on === 'packages') return new PackageRun(directory, order, say)
  if (on === 'production') return new ProductionRun(directory, order, say)
  if (on === 'applications') return new ApplicationRun(directory, order, say)
  if (on === 'database') return new DatabaseRun(directory, order, say)
  if (on === 'volumes') return new VolumeRun(directory, order, say)
  if (on === 'redmine') return new RedmineRun(directory, order, say)
  if (on === 'maintenance') return new MaintenanceRun(directory, order, say)
  if (on === 'systemd') return new SystemdRun(directory, order, say)
  if (on === 'update') return new UpdateRun(directory, order, say)
  if (on === 'live-update') return new LiveUpdateRun(directory, order, say)
  if (on === 'old-fleets') return new OldFleetRun(directory, order, say)
  if (on === 'units') return new UnitRun(directory, order, say)
  if (on === 'recipes') return new RecipeRun(directory, order, say)
  if (on === 'galera' || on === 'zookeeper' || on === 'locked') return new ClusterRun(directory, order, say)
  if (on === 'patroni') return new PatroniRun(directory, order, say)
  if (on === 'incidents') return new IncidentRun(directory, order, operator, say)
  if (on === 'patches' || on === 'virtual' || on === 'migration') return new PatchRun(directory, order, say)
  if (on === 'timers') return new TimerRun(directory, order, say)
  if (on === 'guide') return new GuideRun(directory, order, say)
  if (on === 'manual') return new ManualRun(directory, order, say)
  if (on === 'simulator') return new SimulatorRun(directory, order, say)
  return new UpgradeRun(directory, order, on, operator)
}
const run = runOf(order)
try {
  await makeNetwork()
  if (!BARE_PLACES.includes(order.on)) await operator.found(order.on !== 'incidents')
  process.exitCode = (await run.run()) ? 0 : 1
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n${await run.logs()}`)
  process.exitCode = 1
}
if (order.keep) {
  say('the hosts keep running until you interrupt this script')
  await once(process, 'SIGINT')
}
// Clients and containers may be left of a run that failed; they end with the namespaces.
process.exit()
