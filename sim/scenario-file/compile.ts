/** Compiles a validated scenario file into the `Scenario` for one run. The result depends only on the files and the seed. */

import { FieldError, type FieldPath } from '../../src/field-issues.ts'
import { MAX_GROUP_MEMBERS } from '../../src/names.ts'
import type { PeerLimits } from '../../src/overlay/protocol/peer-defaults.ts'
import { deadline, defaultSchedule } from '../../src/schedule/dsl.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { placementOf, splitPlacement, withPlacement } from '../../src/schedule/placement.ts'
import { type Constraint, conditionsOf, type Schedule } from '../../src/schedule/schedule.ts'
import { withWaveGuard } from '../../src/schedule/wave-guards.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import { pieceLengthFor } from '../../src/upgrade/piece-table.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { bare, takesArguments, type WrittenSchedule } from '../../src/upgrade/written-schedule.ts'
import {
  calmHost,
  calmNetwork,
  freeProcessors,
  type HostOptions,
  type NetworkOptions,
  type Places,
  type Range,
  type TimeZones,
  type Where
} from '../environment.ts'
import { groupCount } from '../inventory.ts'
import { listReachable } from '../network/relays.ts'
import { listServiceHosts } from '../network/service-hosts.ts'
import {
  type CallOptions,
  type Curve,
  type Effort,
  EPOCH_MS,
  firstRosters,
  immediateSchedule,
  quantile,
  type Scenario,
  scenario,
  schedulesOf,
  type UpgradeAction
} from '../scenario.ts'
import type { Enclosed, RealRehearsal } from './attachments.ts'
import { loadSchedule } from './confined-schedule.ts'
import { expandFaults } from './faults.ts'
import type { PeerList } from './inventory.ts'
import { buildInventory, listsRegions } from './inventory-fleet.ts'
import { checkApprovals, describeVersions, nameVersion, operatorActions } from './operator.ts'
import { PackedUpgrades } from './packed-upgrades.ts'
import { type Document, type DocumentUpgrade, requestsSchema, upgradesWithPaths } from './schema.ts'
import { serverOf, serversOf } from './servers.ts'
import { parseLocalTime, parseTimeOfDay } from './times-of-day.ts'

/** The default period over which the peers' start times are spread in a fleet that starts empty. */
const STARTS_WITHIN_MS = 1000
const INSTALL_MS = 1500
const FIRST_UPGRADE_MS = 20_000
/** The time that a fleet is given to install version 1 before the first upgrade. */
const INSTALLED_MS = 18_000
const BETWEEN_UPGRADES_MS = 60_000
/** The name of the schedule that an upgrade gets if it specifies none. */
const DEFAULT = 'default'
/** Larger fleets run without event histories and defensive copies, which would dominate their cost. */
const STRICT_PEERS = 300

/** @throws FieldError if fields contradict each other */
export function compile(document: Document, enclosed: Enclosed, seed: number): Scenario {
  const { peers, groups, late, disk } = document
  const start = startingOf(document)
  const files = new PackedUpgrades(document, enclosed)
  const times = timesOf(document)
  const made = times.map((atMs, index) => upgradeAction(document, enclosed, index, files, atMs))
  const inventory = enclosed.inventory === undefined ? undefined : buildInventory(enclosed.inventory, peers)
  const places = placesOf(document, enclosed)
  checkLabels(document, places, enclosed.inventory, new Set(inventory?.rows.map(({ name }) => name)))
  checkGroups(document, enclosed.inventory, made)
  if (document.lean === true && made.some(({ migrateOnce }) => migrateOnce !== undefined))
    throw new FieldError(['lean'], 'lean peers cannot run "migrateOnce"; remove this field')
  const strict = document.strict ?? peers <= STRICT_PEERS
  const bare = scenario({
    seed,
    startsAtMs: startOf(document),
    peers,
    ...(inventory === undefined ? {} : { inventory }),
    timezones: timezonesOf(document),
    online: document.online,
    groupSize: groups.size,
    ...groupsOf(document),
    unavailable: mostDown(made.slice(1)),
    lineages: files.lineages,
    ...(files.numbers && { versionNumbers: files.numbers }),
    labels: document.labels,
    places,
    topology: document.topology === 'scale-free' ? 'scale-free' : 'random',
    bandwidth: [document.bandwidth].flat().map((one) => ({
      where: 'where' in one ? one.where : {},
      upBytesPerMs: one.up,
      downBytesPerMs: one.down,
      ...(one.price === undefined ? {} : { price: one.price })
    })),
    ...(document.price === undefined ? {} : { price: document.price }),
    ...(document.sites === undefined ? {} : { sites: document.sites }),
    ...(document.uploadHours === undefined ? {} : { uploadHours: document.uploadHours }),
    limits: limitsOf(document),
    bootstrap: document.bootstrap,
    ...(start === 'formed' ? { start } : { startMs: start }),
    lateShare: late?.share ?? 0,
    lateMs: late?.at ?? 0,
    network: networkOf(document),
    unevenPieces: true,
    host: hostOf(document),
    ...serversOf(document),
    processors: processorsOf(document),
    disk: { syncMs: disk.sync, storeMs: disk.store },
    calls: callsOf(document, files),
    writesPerSecond: document.writes,
    ...requestsOf(document, made),
    idleMs: document.idle,
    strict,
    ...(document.lean === true && { isLean: true }),
    history: strict ? 24 : 0
  })
  checkNetwork(bare)
  checkApprovals(document, made, files.numbers)
  const stated = firstRosters(groupCount(bare))
  const actions = [
    ...withPlacedInstallation(made, bare),
    ...stated,
    ...operatorActions(document, bare, made.length, stated.length)
  ]
  const faults = expandFaults(document, bare, enclosed)
  return { ...bare, actions, faults, durationMs: document.duration ?? Number.POSITIVE_INFINITY }
}

/** A fleet starts with each class on the hosts that the first file places it on. */
function withPlacedInstallation([install, ...upgrades]: readonly UpgradeAction[], bare: Scenario): UpgradeAction[] {
  const first = upgrades.find(({ file }) => file !== undefined)
  if (first === undefined) return [install!, ...upgrades]
  const placed = { ...bare, actions: [first] }
  const schedules = bare.lineages.map((lineage) => {
    const placement = listServiceHosts(placed, lineage) && placementOf(first.schedules?.[lineage])
    return [lineage, withPlacement(install!.schedule, placement)]
  })
  return [{ ...install!, schedules: Object.fromEntries(schedules) }, ...upgrades]
}

/**
 * Adds request traffic if it is needed. Without requests, a slow version would not be detected, and `minimumCalls` would never
 * be reached.
 */
function requestsOf({ requests }: Document, made: readonly UpgradeAction[]): Pick<Scenario, 'requests'> {
  const schedules = made.flatMap(schedulesOf)
  const areNeeded =
    made.some(({ slowdown }) => slowdown !== undefined) ||
    schedules.some(({ when }) => [...conditionsOf(when)].some((one) => 'minimumCalls' in one))
  const given = requests ?? (areNeeded ? requestsSchema.parse({}) : undefined)
  if (given === undefined) return {}
  const { latency: latencyMs, outages, ...same } = given
  return {
    requests: {
      ...same,
      latencyMs,
      outages: outages.map(({ at: atMs, for: forMs, ...rest }) => ({ atMs, forMs, ...rest }))
    }
  }
}

/** Leftover peers join the last complete group if a group of their own would be down while they upgrade. */
function groupsOf({ peers, groups: { size, unavailable } }: Document): Pick<Scenario, 'groups'> {
  const rest = peers % size
  const isTooSmall = rest <= unavailable && unavailable < size
  return isTooSmall && peers > size && size + rest <= MAX_GROUP_MEMBERS ? { groups: Math.floor(peers / size) } : {}
}

function callsOf({ calls, upgrades, groups }: Document, files: PackedUpgrades): CallOptions {
  const { deadline: deadlineMs, overDay, version, capacity, failover, ...same } = calls
  const hasGroups = groups.size > 0
  const hasAlternative = hasGroups || calls.from === 'clients'
  const isUnversioned = files.isApplication && version === undefined
  if (version !== undefined && version > upgrades.length + 1)
    throw new FieldError(['calls', 'version'], describeVersions(upgrades.length + 1, files.numbers))
  const times = Object.entries(overDay ?? {}).map(([time, factor]): [number, number] => {
    return [parseTimeOfDay(time)! * 60_000, factor]
  })
  return {
    ...same,
    deadlineMs,
    failover: failover ?? (hasAlternative && !files.hasOwnData(hasGroups)),
    ...(isUnversioned && { isUnversioned }),
    ...(overDay === undefined ? {} : { overDay: times.sort(([a], [b]) => a - b) }),
    ...(version === undefined ? {} : { version }),
    ...(capacity === undefined ? {} : { capacity })
  }
}

/** Returns the maximum number of group members that any schedule allows to be down at once, or Infinity if a schedule has no limit. */
function mostDown(made: readonly UpgradeAction[]): number {
  const schedules = made.flatMap(schedulesOf)
  const bounds = schedules.map(({ constraints }) =>
    Math.min(...constraints.map((one) => (one.kind === 'rolling' ? one.unavailable : Number.POSITIVE_INFINITY)))
  )
  return Math.max(1, ...bounds)
}

const mapValues = <A, B>(map: Record<string, A>, of: (value: A) => B): Record<string, B> =>
  Object.fromEntries(Object.entries(map).map(([key, value]) => [key, of(value)]))

const withoutUndefined = <Fields extends object>(fields: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as Fields

/** Decides how the fleet starts. It starts empty if the scenario configures the installation or has servers, and formed otherwise. */
function startingOf({ start, install, servers }: Document): 'formed' | number {
  const isInstalled = Object.values(install).some((one) => one !== undefined && one !== false)
  return start ?? (isInstalled || servers !== undefined ? STARTS_WITHIN_MS : 'formed')
}

/** Returns the injection time of each version. Versions are numbered in the order of the file, so their times must be ascending. */
function timesOf(document: Document): number[] {
  const { install, upgrades } = document
  const times = [install.at ?? INSTALL_MS]
  for (const [index, { at }] of upgrades.entries()) {
    // In a formed fleet, version 1 was installed before the run.
    const before = index === 0 && startingOf(document) === 'formed' ? 0 : times[index]!
    if (at !== undefined && at < before) {
      const text = `version ${index + 2} cannot be injected at ${formatDuration(at)}, because version ${index + 1} is not injected until ${formatDuration(before)}; use a later time`
      throw new FieldError(['upgrades', index, 'at'], text)
    }
    times.push(at ?? Math.max(FIRST_UPGRADE_MS, before + (index === 0 ? INSTALLED_MS : BETWEEN_UPGRADES_MS)))
  }
  return times
}

/** @param index the zero-based index of the upgrade, where 0 is the installation of version 1 */
function upgradeAction(
  document: Document,
  enclosed: Enclosed,
  index: number,
  files: PackedUpgrades,
  atMs: number
): UpgradeAction {
  const [one, path] = upgradesWithPaths(document)[index]!
  const real = files.at(index)
  const classes = real?.classes.map(({ upgrade }) => upgrade)
  const { pieces, pieceBytes } = real ?? piecesOf(one.bundle ?? 1024 ** 2)
  if (one.replaces !== undefined && one.replaces > index)
    throw new FieldError(
      [...path, 'replaces'],
      `${nameVersion(index + 1, files.numbers)} can only replace versions 1 to ${index}`
    )
  const replaces = one.replaces === undefined ? files.findReplaced(index) : one.replaces - 1
  const defaults = defaultsOf(document, files.isApplication, replaces !== undefined)
  const written = scheduleOf(document, one.schedule, defaults, [...path, 'schedule'])
  const own = written && files.translateConditions(written)
  const packed = real && files.listSchedules(real)
  const usual = index === 0 ? immediateSchedule : defaults.schedule
  const ended = ({ when, constraints }: Schedule): Schedule =>
    one.deadline === undefined ? { when, constraints } : { when: deadline(when, { after: one.deadline }), constraints }
  // The scenario may change when the hosts of a class upgrade, but not which hosts those are.
  const retimed = ({ when, constraints }: Schedule): Schedule => {
    const { placement, timing } = splitPlacement(when)
    return withPlacement(ended(own ?? { when: timing, constraints }), placement)
  }
  const simulate = classes?.find((each) => each.simulate !== undefined)?.simulate
  const code = { ...real?.code, ...(own === undefined ? {} : enclosed.code) }
  const effort = effortOf(one, enclosed)
  const migratesHosts = real?.classes[0]?.description?.migrate !== undefined || 'rehearsal' in (one.transform ?? {})
  const migratesOnce = decodeVersion(classes?.[0])?.runHost !== undefined
  return {
    atMs,
    what: 'upgrade',
    schedule: retimed(packed?.[files.lineages[0]!] ?? usual),
    ...(packed && { schedules: mapValues(packed, retimed) }),
    ...(real && { file: files.translate(index) }),
    ...(files.isApplication && { isRelease: true }),
    ...(simulate === undefined ? {} : { simulate }),
    ...(Object.keys(code).length === 0 ? {} : { code: mapValues(code, loadSchedule) }),
    pieces,
    pieceBytes,
    future: one.future ?? classes?.some((each) => each.future !== null) ?? true,
    past: one.past ?? classes?.some((each) => each.past !== null) ?? true,
    ...(one.from === undefined ? {} : { from: one.from }),
    ...(replaces === undefined ? {} : { replaces }),
    ...(one.broken ? { broken: 1 } : {}),
    ...(one.errors === undefined ? {} : { errors: one.errors }),
    ...(one.slowdown === undefined ? {} : { slowdown: one.slowdown }),
    ...(migratesOnce ? planSharedMigration(document, effort, migratesHosts) : { effort }),
    ...serverOf(document, one, path)
  }
}

/** The duration of the migration belongs to the one run of `migrateOnce`, unless each host has a migration of its own. */
function planSharedMigration(
  document: Document,
  effort: Effort,
  migratesHosts: boolean
): Pick<UpgradeAction, 'effort' | 'migrateOnce'> {
  const usual = uniform(hostOf(document).durationsMs.transform)
  const { transform = usual, ...times } = effort.times ?? {}
  return {
    effort: migratesHosts ? effort : { ...effort, times },
    migrateOnce: { durationMs: quantile(migratesHosts ? usual : transform, 0.5), ending: 'succeeds', isRoutine: true }
  }
}

function piecesOf(bundleBytes: number): { pieces: number; pieceBytes: number } {
  const pieces = Math.ceil(bundleBytes / pieceLengthFor(Math.ceil(bundleBytes)))
  return { pieces, pieceBytes: Math.ceil(bundleBytes / pieces) }
}

/** What the product gives an upgrade without a schedule, and a schedule without constraints. */
interface ScheduleDefaults {
  schedule: Schedule
  constraints: Constraint[]
}

/** Returns the defaults from docs/reference/schedules.md, with the scenario's limit on unavailable group members. */
function defaultsOf({ groups, servers }: Document, isApplication: boolean, isRepair: boolean): ScheduleDefaults {
  if (isApplication) return { schedule: independentSchedule(), constraints: independentSchedule().constraints }
  const rolling: Constraint[] =
    groups.size === 0 ? [] : [{ kind: 'rolling', by: 'group', unavailable: groups.unavailable }]
  const { when, constraints } = defaultSchedule(isRepair || servers !== undefined)
  const others = constraints.filter(({ kind }) => kind !== 'rolling')
  return { schedule: { when, constraints: [...rolling, ...others] }, constraints: rolling }
}

function scheduleOf(
  document: Document,
  written: WrittenSchedule | string | undefined,
  defaults: ScheduleDefaults,
  path: FieldPath
): Schedule | undefined {
  if (written === undefined) return undefined
  if (written === DEFAULT && !(DEFAULT in document.schedules)) return defaults.schedule
  if (typeof written === 'string') {
    const names = Object.keys(document.schedules)
    const named = document.schedules[written] ?? written
    const read = typeof named === 'string' ? bare(named) : named
    if (read === undefined) {
      const there = names.length === 0 ? '' : `; the scenario defines ${names.join(', ')}`
      const text = takesArguments(written)
        ? `"${written}" takes arguments; write it like "gradual: { over: 1h }"`
        : `there is no schedule "${written}"${there}; use "default", a name under "schedules", or a condition such as "gradual: { over: 1h }"`
      throw new FieldError(path, text)
    }
    return scheduleOf(document, read, defaults, path)
  }
  const { when, constraints = defaults.constraints } = written
  // Add the guard for waves, as `upstart pack` does.
  return withWaveGuard({ when, constraints }, [])
}

const uniform = ([least, most]: Range): Curve => [
  [0, least],
  [1, most]
]

/** Varies a rehearsal's duration by ±25%, because machines and their data differ. */
const around = (ms: number): Curve => uniform([ms * 0.75, ms * 1.25])

function curveOf(written: NonNullable<DocumentUpgrade['transform']>, rehearsal: RealRehearsal | undefined): Curve {
  if (Array.isArray(written)) return uniform(written)
  if ('rehearsal' in written) return around(rehearsal!.transformMs)
  return [
    [0, written.least],
    [0.5, written.p50],
    [0.95, written.p95],
    [1, written.most]
  ]
}

function effortOf({ transform, fails, simulation }: DocumentUpgrade, { rehearsals }: Enclosed): Effort {
  const rehearsal = transform !== undefined && 'rehearsal' in transform ? rehearsals[transform.rehearsal] : undefined
  return {
    times: {
      ...(transform === undefined ? {} : { transform: curveOf(transform, rehearsal) }),
      ...(rehearsal === undefined ? {} : { prove: around(rehearsal.proveMs) })
    },
    ...(fails === undefined ? {} : { fails }),
    ...(simulation && {
      simulation: { costMs: simulation.cost, disallows: simulation.disallows, isStateless: simulation.stateless }
    })
  }
}

function startOf({ startsAt, timezone }: Document): number {
  if (startsAt === undefined) return EPOCH_MS
  return parseLocalTime(startsAt, typeof timezone === 'string' ? timezone : 'UTC')!
}

function timezonesOf({ timezone }: Document): TimeZones {
  if (typeof timezone === 'string') return { label: null, zones: {}, otherwise: timezone }
  const [label, zones] = Object.entries(timezone)[0]!
  return { label, zones, otherwise: 'UTC' }
}

/** Returns the number of peers in each region of an inventory. */
function listedRegions({ peers }: PeerList): Record<string, number> {
  const counts: Record<string, number> = {}
  for (const [index, { labels, name }] of peers.entries()) {
    const region = labels['region']
    if (region === undefined) {
      const text = `the inventory has no region for ${name ?? `peer ${index + 1}`}; fill in the "region" column for every peer`
      throw new FieldError(['topology'], text)
    }
    counts[region] = (counts[region] ?? 0) + 1
  }
  return counts
}

function sharesOf(
  written: Record<string, number> | undefined,
  { inventory, latencies }: Enclosed
): Record<string, number> {
  const isListed = listsRegions(inventory)
  if (isListed && written !== undefined)
    throw new FieldError(['topology', 'shares'], 'the inventory already has a "region" column; remove this field')
  if (isListed) return listedRegions(inventory!)
  if (written !== undefined) return written
  if (latencies !== undefined) return mapValues(latencies, () => 1)
  throw new FieldError(
    ['topology'],
    'the sizes of the regions are missing; add "shares", such as { eu: 60%, us: 40% }, or use an inventory with a "region" column'
  )
}

function placesOf({ topology, groups, network }: Document, enclosed: Enclosed): Places | null {
  if (typeof topology === 'string') return null
  const groupsTogether = topology.groups === 'together' && groups.size > 0
  if (topology.kind === 'clusters') {
    const { count, delay, within, link, local } = topology
    const row = (of: number) => Array.from({ length: count }, (_, other) => (other === of ? within : delay))
    const names = Array.from({ length: count }, (_, index) => `cluster-${index}`)
    return {
      names,
      shares: names.map(() => 1 / count),
      delaysMs: names.map((_, of) => row(of)),
      groupsTogether,
      linkBytesPerMs: link,
      localShare: local
    }
  }
  const written = sharesOf(topology.shares, enclosed)
  const names = Object.keys(written)
  const { latencies } = enclosed
  const delayMs = (a: string, b: string): number => {
    const given = topology.latency[a]?.[b] ?? topology.latency[b]?.[a]
    const found = given ?? latencies?.[a]?.[b] ?? latencies?.[b]?.[a]
    if (found !== undefined) return found
    if (latencies === undefined)
      throw new FieldError(['topology', 'latency', a], `the latency between ${a} and ${b} is missing`)
    // Many matrices leave their diagonal empty.
    if (a === b && a in latencies) return network.delay
    const advice =
      a in latencies && b in latencies
        ? 'add it to the file, or choose other regions with "topology.shares"'
        : `the file has the regions ${Object.keys(latencies).join(', ')}`
    throw new FieldError(['topology', 'roundTrips'], `the round trip between ${a} and ${b} is missing; ${advice}`)
  }
  const stranger = Object.entries(topology.latency)
    .flatMap(([a, row]) => [a, ...Object.keys(row)])
    .find((name) => !names.includes(name))
  if (stranger !== undefined)
    throw new FieldError(['topology', 'latency'], `${stranger} is not a region; the regions are ${names.join(', ')}`)
  const delaysMs = names.map((a) => names.map((b) => delayMs(a, b)))
  const shares = names.map((name) => written[name]!)
  return {
    names,
    shares,
    delaysMs,
    groupsTogether,
    linkBytesPerMs: Number.POSITIVE_INFINITY,
    localShare: topology.local
  }
}

function networkOf({ network }: Document): NetworkOptions {
  const { delay, jitter, loss, packetLoss, nat, raw, duplication, detection, dialTimeout, pass } = network
  return {
    delayMs: delay,
    jitterMs: jitter,
    loss,
    ...(packetLoss === undefined ? {} : { packetLoss }),
    ...(nat === undefined ? {} : { nat: nat.where }),
    raw,
    duplication,
    detectionMs: detection[0],
    detectionMaxMs: detection[1],
    dialTimeoutMs: dialTimeout,
    passMs: pass,
    gossip: calmNetwork.gossip
  }
}

function checkNetwork(bare: Scenario): void {
  const { nat, raw, packetLoss } = bare.network
  if (raw && packetLoss) throw new FieldError(['network', 'packetLoss'], 'a raw network has no TCP; use "loss" instead')
  if (nat !== undefined && listReachable(bare, nat).length === 0)
    throw new FieldError(['network', 'nat'], 'all peers are behind NAT; leave out at least one peer that can relay')
}

function processorsOf({ processors: written }: Document): Scenario['processors'] {
  if (written === undefined) return null
  const { count, steps, host, ...each } = written
  const costs = Object.fromEntries(Object.entries(each).map(([name, ms]) => [`${name}Ms`, ms]))
  return { ...freeProcessors, ...costs, count, steps, host: withoutUndefined(host) }
}

const hostOf = ({ host: { failures, ...durations } }: Document): HostOptions => ({
  durationsMs: { ...calmHost.durationsMs, ...withoutUndefined(durations) },
  failures
})

function limitsOf({ limits }: Document): Partial<PeerLimits> {
  const { round, roundMax, drain, keep, census, epoch, ...same } = limits
  return withoutUndefined({
    ...same,
    roundMs: round,
    roundMaxMs: roundMax,
    drainMs: drain,
    keepMs: keep,
    censusMs: census,
    epochMs: epoch
  })
}

/** Validates the groups, and rejects a setup in which a peer without a group would wait forever. @throws FieldError */
function checkGroups({ groups }: Document, inventory: PeerList | undefined, made: readonly UpgradeAction[]): void {
  const { size, unavailable } = groups
  if (unavailable > Math.max(1, size)) {
    const text = size === 0 ? 'there are no groups' : `a group has ${size} members`
    throw new FieldError(['groups', 'unavailable'], `${text}; use a value of at most ${Math.max(1, size)}`)
  }
  const alone = inventory?.peers.findIndex(({ group }) => group === null) ?? -1
  if (size === 0 || alone < 0) return
  for (const [index, upgrade] of made.entries()) {
    const all = schedulesOf(upgrade)
    if (index === 0 || !all.some(({ constraints }) => constraints.some(({ kind }) => kind === 'rolling'))) continue
    const name = inventory!.peers[alone]!.name ?? `peer ${alone + 1}`
    const text = `${name} has no group, so it would wait forever in the rolling upgrade to version ${index + 1}; give it a group of its own`
    throw new FieldError(['inventory'], text)
  }
}

/**
 * Rejects a selector if no peer has the label that it uses, since the label is probably misspelt. Faults are checked
 * separately.
 * @throws FieldError
 */
function checkLabels(
  document: Document,
  places: Places | null,
  inventory: PeerList | undefined,
  names: ReadonlySet<string | null>
): void {
  const values = new Map(Object.entries(document.labels).map(([label, shares]) => [label, Object.keys(shares)]))
  const listed = new Map<string, Set<string>>()
  for (const { labels } of inventory?.peers ?? [])
    for (const [label, value] of Object.entries(labels)) listed.set(label, (listed.get(label) ?? new Set()).add(value))
  for (const [label, found] of listed) {
    if (values.has(label))
      throw new FieldError(['labels', label], `the inventory already has a column named "${label}"; remove this field`)
    values.set(label, [...found])
  }
  if (places !== null) {
    if (document.labels['region'] !== undefined)
      throw new FieldError(['labels', 'region'], 'the topology already sets this label; remove this field')
    values.set('region', places.names)
  }
  const check = (where: Where, path: FieldPath, field = ['where']) => {
    for (const [label, wanted] of Object.entries(where)) {
      const known = values.get(label)
      const unknown = wanted.find((one) => known?.includes(one) !== true)
      if (unknown === undefined) continue
      const text = known === undefined ? `label "${label}"; known labels:` : `${label} "${unknown}"; known values:`
      const all = new Set([...values.keys(), ...(inventory?.labels ?? [])])
      const named = (known ?? [...all]).slice(0, 8).join(', ')
      throw new FieldError(
        [...path, ...field],
        `no peer has the ${text} ${named || 'none; see "labels" and "topology"'}`
      )
    }
  }
  for (const [index, one] of [document.bandwidth].flat().entries())
    if ('where' in one) check(one.where, ['bandwidth', index])
  check(document.network.nat?.where ?? {}, ['network', 'nat'])
  for (const [index, { where }] of document.online.entries()) check(where, ['online', index])
  if (typeof document.timezone !== 'string')
    check(
      mapValues(document.timezone, (zones) => Object.keys(zones)),
      ['timezone'],
      []
    )
  for (const [index, { from }] of document.upgrades.entries()) {
    if (typeof from === 'object') check(from, ['upgrades', index], ['from'])
    if (typeof from === 'string' && !names.has(from))
      throw new FieldError(
        ['upgrades', index, 'from'],
        `no peer in this run is named "${from}"; use a name from the inventory, or labels such as { region: eu }`
      )
  }
  const { sites } = document
  if (typeof sites === 'string' && sites !== 'group' && !values.has(sites))
    throw new FieldError(
      ['sites'],
      `no peer has the label "${sites}"; known labels: ${[...values.keys()].join(', ') || 'none'}`
    )
  for (const [{ fails = [] }, path] of upgradesWithPaths(document))
    for (const [place, { where }] of fails.entries()) check(where, [...path, 'fails', place])
  for (const [index, one] of document.operator.entries()) if (one.do === 'hold') check(one.where, ['operator', index])
}
