/**
 * The operator's commands in an episode. Each reads the status of one peer, and gives that peer what the real command would sign.
 * A command that the real one would refuse does nothing. `restart` follows the product's own plan.
 */
import { parseArgs } from 'node:util'
import { RestartPlan } from '../../../node/cli/rollout/restart-plan.ts'
import { predictLostMajority } from '../../../node/peer/status/health/lost-majority.ts'
import { findMembers } from '../../../node/peer/status/remedies/server-rollback.ts'
import { isGone } from '../../../node/peer/status/report/peer-status.ts'
import { listRehearsals } from '../../../node/peer/status/report/rehearsal-status.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { findOpenAbort } from '../../../node/peer/status/rollout/upgrade-end.ts'
import type { Said } from '../../../sim/fleet/operator.ts'
import type { Machine } from '../../../sim/machine/machine.ts'
import { groupName, indexOfPeer, peerName } from '../../../sim/names.ts'
import { type Code, KILLED_PIECES } from '../../../sim/swarm/episode.ts'
import { LINEAGE, OBJECT, UNIT } from '../../../sim/swarm/toy-runner.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { defaultSchedule } from '../../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../../src/schedule/rollback-schedule.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { NO_END } from '../../../src/statements/describe.ts'
import { encodeRestartOrder } from '../../../src/statements/restart-order.ts'
import { finishTarget } from '../../../src/statements/statement.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { acceptanceTarget } from '../../../src/upgrade/peer-rehearsal.ts'
import { FINDING_IDS, type SimulatedDaemon } from './daemon.ts'
import type { Site } from './site.ts'

const GROUP = groupName(0)
/** How often `restart` reads the status, and how long it runs at most. */
const POLL_MS = 4000
const RESTART_MS = 600_000
const MIN_READY = { firstMs: 60_000, othersMs: 10_000 }

const TEXT = { type: 'string' } as const
const FLAG = { type: 'boolean' } as const
const LIST = { type: 'string', multiple: true } as const
const OPTIONS = {
  only: LIST,
  host: TEXT,
  group: TEXT,
  members: TEXT,
  roster: TEXT,
  reload: FLAG,
  again: FLAG,
  force: FLAG
}
const parse = (args: string[]) => parseArgs({ args, options: OPTIONS, allowPositionals: true })
type Flags = ReturnType<typeof parse>['values']

/** Runs before a version is sent, with its bundle. */
type Interrupt = (bundle: string) => void

export class Commands {
  readonly #site: Site
  /** The versions whose command has exited before a second peer had the code. */
  readonly #unwatched = new Set<number>()
  #sequence = 0
  #restart: { plan: RestartPlan; untilMs: number; isForced: boolean } | undefined

  constructor(site: Site) {
    this.#site = site
    site.repeat(POLL_MS, () => this.#continueRestart())
  }

  get isBusy(): boolean {
    return this.#restart !== undefined
  }

  /** The peer that commands connect to, or undefined if no member's peer is running. */
  get contacted(): Machine | undefined {
    const { cluster, fleet, episode } = this.#site
    const running = cluster.listed.map(({ node }) => fleet.machines[node]!).filter(({ up }) => up)
    return running[episode.seed % running.length]
  }

  status(): Status | undefined {
    return (this.contacted?.peer as SimulatedDaemon | undefined)?.status()
  }

  /** Runs an `upstart` command. @throws Error if the simulator does not know the command or one of its options */
  run(...args: string[]): void {
    const { positionals, values: flags } = parse(args)
    const [name, argument] = positionals
    const status = this.status()
    if (status === undefined) return
    this.#site.journal.meet('law 5: a command runs')
    switch (name) {
      case 'undo':
        return this.#undo()
      case 'restart':
        return this.#beginRestart(status, flags)
      case 'pause':
        return this.#sign({ what: 'pause', target: null })
      case 'hold':
        return this.#sign({ what: 'pause', target: null, of: { peer: argument! } })
      case 'resume':
        for (const { hash } of status.pauses)
          if (hash.startsWith(argument ?? '')) this.#sign({ what: 'resume', lifts: hash })
        return
      case 'roster':
        return this.#signRoster(
          status,
          flags.members?.split(',') ?? status.peers.flatMap((one) => (isGone(one) ? [] : one.peer))
        )
      case 'leave':
      case 'exclude':
        return this.#remove(status, name, argument!)
      default:
        return this.#decide(status, name!, Number(argument ?? status.head.version), flags)
    }
  }

  /** Ships a version. Like `init --running`, it replaces an aborted version and everything after it. */
  deploy(code: Code, interrupt?: Interrupt): void {
    const { log = [] } = this.status() ?? {}
    const { entries } = this.#site.fleet.world
    if (this.contacted === undefined || log.length < entries.length) return this.resend()
    const aborted = findOpenAbort({ log }, { classes: [{ object: OBJECT }] })
    const schedule: Schedule =
      this.#site.newest === 0
        ? { when: { kind: 'immediately' }, constraints: [] }
        : defaultSchedule(aborted !== undefined)
    this.#ship(code, schedule, aborted === undefined ? [] : entries.slice(aborted.version - 1), interrupt)
  }

  /** Ships the next version of the service that only some hosts run. */
  deploySide(): void {
    this.#site.side!.ship()
    this.resend()
    // The command exits only after its peer has unpacked the bundle and accepted the version.
    this.#site.wait(POLL_MS)
  }

  /** Injects the versions whose entry or code the contacted peer lacks, as `deploy` does. */
  resend(): void {
    this.#unwatched.clear()
    this.repeatInterrupted()
  }

  /** Repeats a `deploy` that has failed. A command that has seen its version accepted gives the operator no reason for that. */
  repeatInterrupted(): void {
    const { contacted } = this
    if (contacted === undefined) return
    for (const { manifest, bytes, version } of this.#site.fleet.world.entries) {
      const { sha256, pieces } = manifest.bundle
      const isSettled = contacted.disk.isUnpacked(sha256) || this.#unwatched.has(version)
      if (contacted.knownVersion >= version && isSettled) continue
      for (const index of pieces.keys()) contacted.storePiece(sha256, index)
      contacted.step({ type: 'inject', request: -1, topic: 'entry', bytes })
    }
  }

  #decide(status: Status, name: string, version: number, { host, only }: Flags): void {
    const upgrade = status.log[version - 1]
    if (upgrade === undefined) return
    const { hash: target, aborted, servers = [] } = upgrade
    const { announcedLosses } = this.#site.cluster
    const isRunBy = (least: number): boolean =>
      findMembers(status, OBJECT).every(({ objects }) => objects[OBJECT]!.version >= least)
    switch (name) {
      case 'abort':
        return this.#sign({ what: 'abort', target })
      case 'retry':
        return aborted ? undefined : this.#sign({ what: 'retry', target, peer: host ?? null })
      case 'hasten':
        announcedLosses.add(version)
        return this.#sign({ what: 'hasten', target })
      case 'accept':
        if (listRehearsals(status, version).every(({ result }) => result.level === undefined)) return
        if (only?.includes(FINDING_IDS.data) !== false) announcedLosses.add(version)
        if (only === undefined) return this.#sign({ what: 'approve', target: acceptanceTarget(target, 'data') })
        return this.#acceptOnly(target, only)
      case 'finish':
        if (servers.some(({ finish }) => finish) && isRunBy(version))
          this.#sign({ what: 'approve', target: finishTarget(target) })
        return
      case 'retire':
        return isRunBy(version + 1) ? this.#sign({ what: 'retire', target, callers: false }) : undefined
      default:
        throw new Error(`the simulated operator does not know the command "${name}"`)
    }
  }

  /** Returns the code that `undo` would bring back and the versions that it would replace, or undefined if it would refuse. */
  findRollback(): { code: Code; replaces: Entry[] } | undefined {
    const { fleet, cluster } = this.#site
    const { entries } = fleet.world
    const { log = [] } = this.status() ?? {}
    const newest = log.at(-1)
    if (newest?.rollback !== true || log.length < entries.length) return undefined
    const own = log.filter(({ version }) => cluster.codes.has(version))
    const kept = own.findLast((one) => one !== newest && !log.some(({ replaces }) => replaces.includes(one.hash)))
    const { losesData: _, ...code } = cluster.codes.get(kept?.version ?? newest.version - 1)!
    return { code, replaces: entries.slice(kept?.version ?? own[0]!.version - 1) }
  }

  #undo(): void {
    const rollback = this.findRollback()
    if (rollback === undefined) return
    this.#site.rollbacks.add(this.#site.fleet.world.entries.length + 1)
    this.#ship(rollback.code, rollbackSchedule(defaultSchedule(true), undefined), rollback.replaces)
  }

  #ship(code: Code, { when, constraints }: Schedule, replaces: Entry[], interrupt?: Interrupt): void {
    const { fleet, cluster, episode, rollbacks, journal } = this.#site
    const version = fleet.world.entries.length + 1
    const downgrades = rollbacks.has(version)
    const hooks = Object.fromEntries(episode.quirks.hooks.map((hook) => [hook, hook !== 'finish' || !downgrades]))
    const isClass = episode.service === 'class'
    const kept = code.changesOnlyHooks && cluster.assessing.length > 0 ? cluster.codes.get(version - 1) : undefined
    const { defect: own, changesOnlyHooks: _, ...hooksAndFaults } = code
    const [defect, build] = kept === undefined ? [own, code.build ?? version] : [kept.defect, kept.build!]
    cluster.codes.set(version, { ...hooksAndFaults, ...(defect && { defect }), build })
    if (code.isBroken) fleet.world.broken.set(version, 1)
    fleet.world.makeEntry({
      ...{ lineages: [LINEAGE], pieces: interrupt === undefined ? 1 : KILLED_PIECES, future: isClass, past: isClass },
      schedule: {
        when,
        constraints: episode.service === 'unit' ? [...constraints, { kind: 'unit', name: UNIT }] : constraints
      },
      ...(replaces.length > 0 && { replaces }),
      ...(!isClass && { server: { ...hooks, downgrades, minReady: MIN_READY } })
    })
    journal.note(`version ${version} is ${JSON.stringify(code)}, and replaces [${replaces.map((one) => one.version)}]`)
    interrupt?.(fleet.world.entries.at(-1)!.manifest.bundle.sha256)
    this.resend()
    if (interrupt !== undefined) this.#unwatched.add(version)
  }

  #signRoster({ rosters }: Status, members: string[]): void {
    const { cluster, leavers, fleet } = this.#site
    // The operator reads the list, and signs none that brings a destroyed member back or drops a member that still exists.
    const mayJoin = (node: number): boolean => !fleet.machines[node]!.departed && !leavers.has(node)
    const nodes = members.map(indexOfPeer).filter((node) => cluster.members[node]!.isListed || mayJoin(node))
    const dropped = cluster.listed.filter(({ node }) => !nodes.includes(node))
    if (dropped.some(({ node }) => !fleet.machines[node]!.departed)) return
    // The command sends the roster to the peer whose status it has read, and new members change which peer is contacted.
    const number = (rosters[0]?.number ?? 0) + 1
    this.#sign({ what: 'roster', group: GROUP, number, members: nodes.map((node) => fleet.machines[node]!.id).sort() })
    for (const { node } of dropped) cluster.remove(node)
    for (const node of nodes) if (!cluster.members[node]!.isListed) cluster.add(node)
    cluster.isGroupOfOne = nodes.length === 1
  }

  #remove(status: Status, what: 'leave' | 'exclude', peer: string): void {
    const [roster] = status.rosters
    if (roster === undefined) return
    const { number, members, excluded = [] } = roster
    const { cluster, fleet } = this.#site
    if (what === 'leave' && predictLostMajority(status, GROUP, { leaving: peer }) !== undefined) return
    // The operator connects only to members that stay, and a command that reaches no peer removes nobody.
    if (!cluster.listed.some(({ node }) => node !== indexOfPeer(peer) && fleet.machines[node]!.up)) return
    cluster.remove(indexOfPeer(peer))
    if (what === 'exclude') return this.#sign({ what, group: GROUP, peer, roster: number })
    this.#site.leavers.add(indexOfPeer(peer))
    if (members.includes(peer)) {
      for (const other of excluded)
        if (other !== peer) this.#sign({ what: 'exclude', group: GROUP, peer: other, roster: number + 1 })
      this.#sign({ what: 'roster', group: GROUP, number: number + 1, members: members.filter((one) => one !== peer) })
    }
    this.#sign({ what, peer })
  }

  #beginRestart(status: Status, { reload = false, again = false, force = false, host }: Flags): void {
    const wish = {
      name: OBJECT,
      isReload: reload,
      isAgain: again,
      isForced: force,
      only: host && peerName(indexOfPeer(host))
    }
    const plan = attempt(() => new RestartPlan(status, wish))
    if (plan instanceof Refusal) return this.#site.journal.note(`restart refuses: ${plan.message}`)
    this.#restart = { plan, untilMs: this.#site.now + RESTART_MS, isForced: force }
    this.#continueRestart()
  }

  #continueRestart(): void {
    if (this.#restart === undefined) return
    const { plan, untilMs, isForced } = this.#restart
    const { journal, runner, now } = this.#site
    const status = this.status()
    const { orders = [], end } = (status && plan.step(status, this.#sequence)) ?? {}
    // A member that has declined a forced order is no longer exempt from law 2.
    if (isForced) for (const peer of plan.done) runner.forced.delete(indexOfPeer(peer))
    for (const order of orders) {
      if (isForced) runner.forced.set(indexOfPeer(order.peer), now + RESTART_MS)
      this.#sequence = order.sequence - 1
      const { peer, incarnation, sequence, run } = order
      const member = this.#site.fleet.machines[indexOfPeer(peer)]!
      if (order.isForced && member.up)
        member.step({
          type: 'forced-restart',
          incarnation,
          note: '',
          order: { object: OBJECT, sequence, run, isReload: false, isLast: true }
        })
      if (!order.isForced) this.#sign({ what: 'retry', target: encodeRestartOrder(OBJECT, order), peer: order.peer })
    }
    if (end === undefined && now < untilMs) return
    journal.note(`restart ends: ${end?.outcome ?? 'time is over'} ${end?.reason ?? ''}`)
    this.#restart = undefined
  }

  /** Returns whether a peer knows the service, so that the removal could be sent. */
  removeService(): boolean {
    const { world } = this.#site.fleet
    if (!this.status()?.log.length) return false
    const common = { format: 1, fleet: world.fleet, sequence: ++this.#sequence, note: '' } as const
    const bytes = world.makeDocument({ ...common, what: 'remove', role: 'operator', object: OBJECT })
    this.contacted!.step({ type: 'inject', request: -1, topic: 'directive', bytes })
    return true
  }

  #acceptOnly(target: string, ids: string[]): void {
    const { world } = this.#site.fleet
    const common = { format: 1, fleet: world.fleet, sequence: ++this.#sequence, note: '' } as const
    const bytes = world.makeDocument({ ...common, what: 'accept', target, ids })
    this.contacted?.step({ type: 'inject', request: -1, topic: 'acceptance', bytes })
  }

  #sign(said: Said): void {
    const { world } = this.#site.fleet
    const body = { format: 1, fleet: world.fleet, sequence: ++this.#sequence, note: '', ...said } as const
    const { bytes } = world.makeStatement(body, Date.parse(NO_END))
    this.contacted?.step({ type: 'inject', request: -1, topic: 'statement', bytes })
  }
}
