/**
 * Works out what the peers would do with a packed version, for `deploy --dry-run`. It reads the bundles with the
 * functions that peers use, and never runs their code. What depends on a host or on the moment is listed as unknown.
 */

import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { formatSome } from '../../../src/format.ts'
import { formatStep, stepsOf } from '../../../src/schedule/schedule-steps.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import { findWay, listStops } from '../../../src/upgrade/application/skipping.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeMigration } from '../../../src/upgrade/module-names.ts'
import { declaresDatabase, decodeMarkers, decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { type LineageVersion, Schema } from '../../../src/upgrade/version-schema.ts'
import { toLogEntry } from '../../authoring/pack/parent-files.ts'
import { recipeIn } from '../../peer/bundles/packed-program.ts'
import { isGone, isPlacedElsewhere, nameOf, namer } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { readRehearsalSettings } from '../../platform/rehearsal/settings.ts'
import {
  type ComparedVersion,
  compareVersions,
  readContents,
  type TriedHook
} from '../../platform/servers/daemon/version-change.ts'
import { listPeersWithoutRollback, NO_PACKAGES } from '../rollout/server-summary.ts'

/** What happens on the peers that take the version from the same earlier version. */
export interface MemberPlan {
  peers: { peer: string; name: string | null }[]
  /** The version from which they upgrade, or null for a first installation. */
  from: number | null
  changes: string[]
  /** Null if that cannot be determined. */
  restarts: boolean | null
  reasons: string[]
  triedHooks: TriedHook[]
  /** Whether a failed trial of these hooks only causes a warning. */
  isTrialAdvisory: boolean
}

export interface ServicePlan {
  class: string
  kind: 'class' | 'program' | 'server'
  members: MemberPlan[]
  /** The steps of the schedule. */
  order: string[]
  rehearsal: 'canaries' | 'all' | 'none'
  /** It is present if `migrateOnce` is rehearsed on a copy of the database, on the host that runs it. */
  rehearsesDatabase?: true
  rollback: 'yes' | 'no' | 'while-mixed' | 'until-finish'
  /** The peers on which there is no rollback, although the version has one. If that is all of them, `rollback` is `no`. */
  noRollbackOn: MemberPlan['peers']
  unknown: string[]
}

export interface PlanInput {
  status: Pick<Status, 'peers' | 'log' | 'fleetProblems'>
  /** The versions on which the new version builds, oldest first, followed by the new version. */
  chain: readonly Envelope<Manifest>[]
  /** The versions on the other branches of a fork. */
  rivals: readonly Envelope<Manifest>[]
  hasRollback: boolean
  /** Returns the directory of an entry's unpacked bundle, or undefined if its upgrade file is not available. */
  unpack(hash: string): Promise<string | undefined>
}

type Version = Pick<LineageVersion, 'version' | 'upgrade' | 'entry'>
type Verdict = Omit<MemberPlan, 'peers' | 'from'>

const UNTRIED = { triedHooks: [], isTrialAdvisory: false }
const unreadable = (version: number): Verdict => ({
  changes: [],
  restarts: null,
  reasons: [`version ${version} cannot be fetched`],
  ...UNTRIED
})

export async function planDeployment(input: PlanInput): Promise<ServicePlan[]> {
  const schema = input.chain.reduce((before, one) => before.after(toLogEntry(one)), new Schema())
  const { classes, version } = input.chain.at(-1)!.content
  const plans: ServicePlan[] = []
  for (const { to } of classes) plans.push(await new ServicePlanner(input, schema, schema.find(to, version)!).plan())
  return plans
}

/** Plans the upgrade of one service, and collects what it could not determine on the way. */
class ServicePlanner {
  readonly #input: PlanInput
  readonly #schema: Schema
  readonly #target: LineageVersion & { object: string }
  readonly #unknown = new Set<string>()

  constructor(input: PlanInput, schema: Schema, target: LineageVersion & { object: string }) {
    this.#input = input
    this.#schema = schema
    this.#target = target
  }

  async plan(): Promise<ServicePlan> {
    const { hasRollback, unpack } = this.#input
    const { upgrade, entry, object } = this.#target
    const { server, firstHosts } = decodeVersion(upgrade)
    const members = await this.#planMembers()
    const stops = members.some(({ restarts }) => restarts !== false)
    const constraints = upgrade.schedule.constraints.filter(({ kind }) => kind !== 'recipe' && kind !== 'unit')
    const names = this.#schema.versions(object).map(({ className }) => className)
    const steps = stepsOf({ ...upgrade.schedule, constraints }, names)
    const drawn = firstHosts === undefined ? 'go first' : 'follow the named hosts'
    if (steps.some(({ kind }) => kind === 'canary' || kind === 'waves'))
      this.#unknown.add(`which peers ${drawn}, because they are drawn from the hash of the final upgrade file`)
    if (stops && constraints.some(({ kind }) => kind === 'rolling'))
      this.#unknown.add(`the order in which members get the permit${server?.leader ? ', and which of them leads' : ''}`)
    const { peers: rehearsal = 'none' } = await readRehearsalSettings((await unpack(entry.hash))!, upgrade.to)
    if (rehearsal !== 'none' || declaresDatabase(entry)) this.#unknown.add('what the rehearsal will find')
    const limit = server?.undo === 'while-mixed' ? 'while-mixed' : server?.finish === true ? 'until-finish' : 'yes'
    const lacking = listPeersWithoutRollback(upgrade, this.#input.status)
    const upgraded = members.flatMap(({ from, peers }) => (from === null ? [] : peers))
    const noRollbackOn = hasRollback ? upgraded.filter(({ peer }) => lacking.includes(peer)) : []
    const isNowhere = noRollbackOn.length > 0 && noRollbackOn.length === upgraded.length
    return {
      class: upgrade.to,
      kind: server !== undefined ? 'server' : decodeVersion(upgrade).isProgram ? 'program' : 'class',
      members,
      order: steps.map((step) => namer(this.#input.status.peers)(formatStep(step))),
      rehearsal,
      ...(declaresDatabase(entry) && { rehearsesDatabase: true }),
      rollback: hasRollback && upgrade.from !== null && !isNowhere ? limit : 'no',
      noRollbackOn,
      unknown: [...this.#unknown]
    }
  }

  async #planMembers(): Promise<MemberPlan[]> {
    const { object } = this.#target
    const isElsewhere = ({ objects: { [object]: own } }: PeerStatus): boolean =>
      own !== undefined && isPlacedElsewhere(own)
    const peers = this.#input.status.peers.filter((peer) => !isGone(peer) && !isElsewhere(peer))
    const missed = peers.filter((peer) => peer.missed).map(nameOf)
    if (missed.length > 0) this.#unknown.add(`the present state of ${formatSome(missed)}, which cannot be reached`)
    const plans: MemberPlan[] = []
    for (const alike of Map.groupBy(peers, (one) => one.objects[object]?.entry).values()) {
      const old = this.#findPredecessor(alike[0]!)
      const from = old?.version ?? (alike[0]!.objects[object]?.version || null)
      const verdict = old === undefined && from !== null ? unreadable(from) : await this.#judge(old)
      if (verdict.triedHooks.length > 0) this.#unknown.add('whether the hooks pass their trial')
      plans.push({ peers: alike.map(({ peer, name }) => ({ peer, name })), from, ...verdict })
    }
    return plans
  }

  /** Returns the version from which a peer takes the new one. A peer that lags behind may take other versions first. */
  #findPredecessor({ objects }: PeerStatus): Version | undefined {
    const { object, upgrade, version } = this.#target
    const own = objects[object]
    if (own === undefined || own.version === 0) return undefined
    const rivals = this.#input.rivals.map(toLogEntry).flatMap((entry) => {
      const same = entry.manifest.classes.filter(({ from, to }) => from === upgrade.from || to === upgrade.from)
      return same.map((one) => ({ version: entry.version, upgrade: one, entry }))
    })
    const held = [...this.#schema.versions(object), ...rivals].find(({ entry }) => entry.hash.startsWith(own.entry))
    const stops = listStops(this.#schema, object, { version: own.version, entry: held?.entry.hash ?? own.entry })
    return stops.findLast((one) => one.version < version) ?? held
  }

  async #judge(old: Version | undefined): Promise<Verdict> {
    const target = this.#target
    const isServer = decodeVersion(target.upgrade).server !== undefined
    if (old === undefined) {
      const { triedHooks, isTrialAdvisory } = isServer
        ? await compareVersions(undefined, (await this.#read(target))!, false)
        : UNTRIED
      const changes = ['it is installed wherever the schedule selects the peer']
      return { changes, restarts: false, reasons: ['a first version stops nothing'], triedHooks, isTrialAdvisory }
    }
    const { transform } =
      findWay(this.#schema, target.object, target, { version: old.version, entry: old.entry.hash }) ?? {}
    const migrates = transform !== null
    // The transform function of an application installs its code, and only its own tool knows whether it will change data.
    if (decodeMigration(target.upgrade.to, transform ?? null) === 'install') {
      this.#unknown.add('whether a "migrate" command will change the data')
      const changes = ['the code is replaced', ...listSignedChanges(old.upgrade, target.upgrade, false)]
      return { changes, restarts: true, reasons: [], ...UNTRIED }
    }
    const changes = listSignedChanges(old.upgrade, target.upgrade, migrates)
    if (!isServer || decodeVersion(old.upgrade).server === undefined)
      return { changes: ['the code is replaced', ...changes], restarts: true, reasons: [], ...UNTRIED }
    const verdict = await this.#judgeServer(old, migrates)
    return { ...verdict, changes: [...changes, ...verdict.changes] }
  }

  async #judgeServer(old: Version, migrates: boolean): Promise<Verdict> {
    const before = await this.#read(old)
    const next = (await this.#read(this.#target))!
    if (before === undefined) return unreadable(old.version)
    const {
      fields,
      files,
      restartReasons: reasons,
      triedHooks,
      isTrialAdvisory
    } = await compareVersions(before, next, migrates)
    const trial = { triedHooks, isTrialAdvisory }
    const changes = [...fields.filter((field) => field !== 'packages').map((field) => `"${field}"`), ...files]
    if (reasons.length > 0) return { changes, restarts: true, reasons, ...trial }
    const { unit } = decodeMarkers(next.upgrade.schedule)
    const installed = decodeMarkers(old.upgrade.schedule).unit?.packages ?? {}
    const others = Object.entries(unit?.packages ?? {}).filter(([name, version]) => installed[name] !== version)
    if (others.length > 0) {
      this.#unknown.add('whether a host already runs these packages, in which case it does not restart')
      const restarts = others.some(([name]) => name in installed) || null
      return { changes, restarts, reasons: ['"packages" changes'], ...trial }
    }
    const what = unit === undefined ? 'programs, needed files or environment file' : 'packages'
    this.#unknown.add(
      `whether a server is stopped or drained, or its ${what} have changed on the host since it started; it then restarts in its turn`
    )
    return { changes, restarts: false, reasons: ['the process does not change'], ...trial }
  }

  async #read({ upgrade, entry }: Version): Promise<ComparedVersion | undefined> {
    const directory = await this.#input.unpack(entry.hash)
    if (directory === undefined) return undefined
    const module = join(directory, upgrade.object)
    const { bundle, recipe, packed } = recipeIn(module)
    return { ...(await readContents(module, recipe, packed, bundle)), upgrade, replaces: entry.manifest.replaces }
  }
}

/** Lists the differences that the manifests show. */
function listSignedChanges(old: ClassUpgrade, next: ClassUpgrade, migrates: boolean): string[] {
  const [before = {}, after = {}] = [old, next].map((one) => decodeVersion(one).unit?.packages)
  const onlyIn = (one: ClassUpgrade, other: ClassUpgrade): string[] =>
    decodeVersion(one).isProgram
      ? []
      : Object.keys(one.interface.methods).filter((name) => !(name in other.interface.methods))
  return [
    ...(old.to === next.to ? [] : [`${old.to} is renamed`]),
    ...(migrates ? ['the data is migrated'] : []),
    ...onlyIn(next, old).map((name) => `${name}() is added`),
    ...onlyIn(old, next).map((name) => `${name}() is removed`),
    ...(['needs', 'access'] as const).flatMap((key) => (isDeepStrictEqual(old[key], next[key]) ? [] : `"${key}"`)),
    ...Object.keys({ ...before, ...after })
      .filter((name) => before[name] !== after[name])
      .map((name) => `package ${name} ${before[name] ?? '(not named)'} → ${after[name] ?? '(not named)'}`)
  ]
}

const REHEARSALS = { canaries: 'on the peers that go first', all: 'on every peer', none: 'no' }
const ROLLBACKS = {
  ...{ yes: 'yes', no: 'no', 'until-finish': 'until the version is finished' },
  'while-mixed': 'only while a member runs the previous version'
}
const MAX_CHANGES = 12

export function describePlan(plan: ServicePlan): string {
  const { class: name, kind, members, order, rehearsal, rollback, noRollbackOn, unknown } = plan
  const rehearsals = [
    ...(plan.rehearsesDatabase && rehearsal === 'none' ? [] : [REHEARSALS[rehearsal]]),
    ...(plan.rehearsesDatabase ? ['on a copy of the database'] : [])
  ]
  const where = `${rollback === 'no' ? '' : ', with exceptions'}, because ${NO_PACKAGES} on ${formatSome(noRollbackOn.map(nameOf))}`
  return [
    `${name} (${kind})`,
    ...members.flatMap(describeMembers),
    members.some(({ restarts, from }) => restarts === false && from !== null)
      ? '  order (only members that restart take turns):'
      : '  order:',
    ...order.map((text, at) => `    ${at + 1}. ${text}`),
    `  rehearsal: ${rehearsals.join(', and ')}`,
    `  rollback: ${ROLLBACKS[rollback]}${noRollbackOn.length === 0 ? '' : where}`,
    ...unknown.map((text) => `  not known: ${text}`)
  ].join('\n')
}

function describeMembers({
  peers,
  from,
  changes,
  restarts,
  reasons,
  triedHooks,
  isTrialAdvisory
}: MemberPlan): string[] {
  const more = changes.length > MAX_CHANGES ? `, and ${changes.length - MAX_CHANGES} more` : ''
  const why = reasons.length === 0 ? '' : `, because ${reasons.join(', and ')}`
  const effect = isTrialAdvisory ? 'only warns' : 'changes nothing'
  const trial = `    tried against the running server: ${triedHooks.join(', ')} (a failure ${effect})`
  return [
    `  on ${formatSome(peers.map(nameOf).sort())}${from === null ? '' : `, from version ${from}`}:`,
    `    changes: ${changes.slice(0, MAX_CHANGES).join(', ') || 'none found'}${more}`,
    `    restart: ${restarts === null ? 'not known' : restarts ? 'yes' : 'no'}${why}`,
    ...(triedHooks.length === 0 ? [] : [trial])
  ]
}
