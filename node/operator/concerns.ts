/**
 * What operators have to know first (SPEC C42): everything that needs somebody, the worst first, and the state of the fleet in one
 * sentence. Commands, the page and alert rules show the same list.
 */
import { splitReason } from '../../src/errors.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { endOfPause } from '../../src/statements/describe.ts'
import { SYMPTOMS } from './fleet-health.ts'
import { exclusionOf, isCatchingUp, isGone, nameOf } from './peer-status.ts'
import { fixForServer } from './remedies.ts'
import type { ObjectTally } from './rollout-timeline.ts'
import type {
  Concern,
  ConcernKind,
  Grade,
  Headline,
  LineageHealth,
  PeerStatus,
  Status,
  VersionHealth
} from './status.ts'
import { endOf } from './upgrade-end.ts'

const GRADES: readonly Grade[] = ['bad', 'poor', 'asks']
/** In the order in which concerns of one grade are listed. */
const KINDS: readonly ConcernKind[] = [
  ...['version', 'fork', 'isolated', 'peer', 'failed', 'root', 'ticket', 'disk', 'clock', 'setting', 'alarm', 'host'],
  ...['held', 'aborted', 'approval', 'adoption', 'pause']
] as ConcernKind[]

type Known = Omit<Status, 'concerns' | 'headline'> & { health: LineageHealth[] }
type Found = Omit<Concern, 'peers' | 'object' | 'version'> & Partial<Concern>

const MAX_PEERS = 8
const MAX_NAMED = 3
/** Alarms that nothing else here tells, and that an operator can do something about. They count for an hour. */
const REPORTED_ALARMS = new Set([
  'Equivocation',
  'SimulationFailed',
  'SimulationWithheld',
  'SimulationQuarantined',
  'StoreFailed',
  'NoSpace',
  'DiskFailure'
])
const ALARM_MS = 3_600_000
/** Phases in which an object is on its way, rather than waits. */
const MOVING = new Set(['fetching', 'warming', 'draining', 'transforming', 'proving', 'activating', 'returning'])

const concern = (found: Found): Concern => ({
  object: null,
  version: null,
  ...found,
  peers: (found.peers ?? []).slice(0, MAX_PEERS)
})

const peersText = (count: number): string => `${count.toLocaleString('en')} peer${count === 1 ? '' : 's'}`

function namesIn({ peers }: Pick<Status, 'peers'>, ids: readonly string[]): string {
  const names = ids.slice(0, MAX_NAMED).map((id) => nameOf(peers.find(({ peer }) => peer === id) ?? { peer: id }))
  const more = ids.length - names.length
  return more > 0 ? `${names.join(', ')} and ${more} more` : names.join(', ')
}

export function concernsOf(status: Known): Concern[] {
  const found = [
    ...status.health.flatMap((one) => one.versions.flatMap((version) => versionConcern(status, one, version))),
    ...forkOf(status),
    ...absencesOf(status),
    ...status.health.flatMap((one) => failureOf(status, one)),
    ...rootOf(status),
    ...ticketOf(status),
    ...settingsOf(status),
    ...hostsOf(status),
    ...alarmsOf(status),
    ...decisionsOf(status),
    ...findServerWaits(status)
  ].map(concern)
  const rank = ({ grade, kind }: Concern): number => GRADES.indexOf(grade) * KINDS.length + KINDS.indexOf(kind)
  return found.sort((a, b) => rank(a) - rank(b))
}

const REPLACE_IT = 'inject a version that replaces it: upstart init --running'

/** Peers that run a version and are not well: one concern for each version, with the worst symptom. */
function versionConcern(status: Known, { object, className }: LineageHealth, health: VersionHealth): Found[] {
  const [worst] = health.cases
  if (worst === undefined) return []
  const { version, run, well, cases } = health
  const sick = run - well
  const where =
    sick === run
      ? run === 1
        ? 'the one peer that runs it'
        : `all ${run} peers that run it`
      : `${sick} of the ${run} peers that run it`
  return [
    {
      kind: 'version',
      grade: SYMPTOMS.indexOf(worst.symptom) < SYMPTOMS.indexOf('failing') ? 'bad' : 'poor',
      text: `${className} ${version} has a fault on ${where}`,
      cause: `${namesIn(status, [worst.peer])} ${worst.reason}`,
      fix: fixForFaulty(version, status),
      peers: cases.map(({ peer }) => peer),
      object,
      version
    }
  ]
}

/** What to do about a faulty version that has served: only a later version ends it. */
function fixForFaulty(version: number, { log }: Known): string {
  const faulty = log.find((one) => one.version === version)
  const successor = log.findLast(({ aborted, replaces }) => !aborted && replaces.includes(faulty?.hash ?? ''))
  if (successor !== undefined)
    return `version ${successor.version} replaces it, and is on its way: upstart wait ${successor.version}`
  if (version === 1 || log.at(-1)?.version !== version) return REPLACE_IT
  if (faulty?.rollback === true) return 'roll back: upstart undo'
  const stop = faulty?.aborted === true ? '' : `upstart abort ${version}, then `
  if (faulty?.rollback === false) return `${stop}${REPLACE_IT}`
  return `roll back: upstart undo; if it was packed without a rollback: ${stop}${REPLACE_IT}`
}

function forkOf({ fork }: Known): Found[] {
  const [branch] = fork
  if (branch === undefined) return []
  const text = `two upgrades were signed as version ${branch.version}, so no peer begins either`
  return [
    {
      kind: 'fork',
      grade: 'bad',
      text,
      cause: null,
      fix: 'replace both: upstart pack … --rival FILE',
      version: branch.version
    }
  ]
}

/** Peers that cannot be reached, as far as the peer that was asked can tell. */
function absencesOf(status: Known): Found[] {
  const others = status.peers.filter((one) => !one.self && !isGone(one))
  if (status.peers.length === 1) return lonelinessOf(status)
  const missed = others.filter((one) => one.missed)
  if (missed.length === 0) return []
  const [first] = missed as [PeerStatus]
  const cause = first.unreached?.text ?? null
  const peers = missed.map(({ peer }) => peer)
  if (missed.length > 1 && missed.length === others.length) {
    const text = `the peer that was asked reaches none of the ${others.length} others`
    return [{ kind: 'isolated', grade: 'bad', text, cause, fix: 'see what keeps it from them: upstart doctor', peers }]
  }
  const text = `${namesIn(status, peers)} cannot be reached`
  const gone = missed.length === 1 ? `; if it does not come back: ${exclusionOf(first.peer, status.rosters)}` : ''
  const fix = `start ${missed.length === 1 ? 'it' : 'them'} again, or see why: upstart explain ${first.peer.slice(-8)}${gone}`
  return [{ kind: 'peer', grade: 'bad', text, cause, fix, peers }]
}

/** A peer that starts connects with others within this time, ms. */
const JOINING_MS = 60_000

/** The peer that was asked knows no other, though its group has more members: what it says of the fleet is only of itself. */
function lonelinessOf({ peers, rosters, peer, upMs }: Known): Found[] {
  const group = peers[0]?.group
  const others = rosters.find((one) => one.group === group)?.members.filter((member) => member !== peer) ?? []
  if (others.length === 0 || upMs < JOINING_MS) return []
  const text = `the peer that was asked knows no other peer, and its group has ${others.length} more`
  const fix = `start it with the address of one: upstart-peer --bootstrap ADDRESS; if they do not come back: upstart roster --group ${group} --members ${peer}`
  return [{ kind: 'isolated', grade: 'bad', text, cause: null, fix, peers: others }]
}

/** Peers that went back from the newest version that is still to be installed. */
function failureOf(status: Known, { object, className, versions }: LineageHealth): Found[] {
  // In a large fleet the census counts those, too, whose records are not known here.
  const tally = status.tally.objects.find((one) => one.object === object)?.versions ?? []
  return versions.flatMap(({ version, failed: known }): Found[] => {
    const failed = Math.max(known, tally.find((one) => one.version === version)?.failed ?? 0)
    const entry = status.log.find((one) => one.version === version)
    if (failed === 0 || entry === undefined || entry.aborted) return []
    const told = status.peers
      .filter((peer) => !isGone(peer))
      .flatMap(({ peer, objects }) => {
        const record = objects[object]
        const failure =
          record === undefined || record.version >= version
            ? undefined
            : record.failed.find((one) => one.version === version)
        return failure === undefined ? [] : [{ peer, reason: failure.reason }]
      })
    const [first] = told
    const fix = `if the version is faulty: upstart abort ${version}; if the cause is fixed: upstart retry ${version}`
    const text = `${peersText(failed)} rolled back from ${className} ${version}`
    const cause = first === undefined ? null : `${namesIn(status, [first.peer])}: ${first.reason}`
    return [{ kind: 'failed', grade: 'bad', text, cause, fix, peers: told.map(({ peer }) => peer), object, version }]
  })
}

const ROOT_MS = 14 * 24 * 3_600_000

function rootOf({ root, at, log }: Known): Found[] {
  const leftMs = Date.parse(root.expires) - Date.parse(at)
  const found: Found[] = []
  const fix = 'make the next one: upstart root rotate'
  if (leftMs <= 0)
    found.push({
      kind: 'root',
      grade: 'bad',
      text: 'the root has expired, so no new upgrade can be injected',
      cause: null,
      fix
    })
  else if (leftMs < ROOT_MS)
    found.push({ kind: 'root', grade: 'poor', text: `the root expires in ${formatDuration(leftMs)}`, cause: null, fix })
  if (root.lapsed.length > 0 && log.length > 0) {
    const text = `${root.lapsed.length} entries or statements have lapsed, so other peers do not accept them`
    found.push({
      kind: 'root',
      grade: 'poor',
      text,
      cause: null,
      fix: `make a root that vouches for them: upstart root rotate; or one that leaves them out for good: upstart root rotate --lapse ${root.lapsed[0]!.slice(0, 16)}`
    })
  }
  const [holder, ...others] = root.replaced ?? []
  if (holder !== undefined) {
    const keys =
      others.length === 0 ? 'a key that was replaced' : `each of ${others.length + 1} keys that were replaced`
    const text = `${keys} may have a ticket, with which its holder still reads the status and calls objects`
    const next = others.length === 0 ? '' : '; then the next one'
    found.push({ kind: 'ticket', grade: 'asks', text, cause: null, fix: `end it: upstart revoke ${holder}${next}` })
  }
  return found
}

/** Admission ends with the ticket: only before that can the peer itself tell it. */
const TICKET_MS = 7 * 24 * 3_600_000

function ticketOf({ ticket, at, peer }: Known): Found[] {
  const leftMs = ticket === null ? Number.POSITIVE_INFINITY : Date.parse(ticket.expires) - Date.parse(at)
  // One that is not good any more is among the settings.
  if (ticket?.isGood !== true || leftMs <= 0 || leftMs >= TICKET_MS) return []
  const text = `the ticket of the peer that was asked expires in ${formatDuration(leftMs)}`
  const fix = `write a new one to its path: upstart admit ${peer}`
  return [{ kind: 'ticket', grade: 'poor', text, cause: null, fix, peers: [peer] }]
}

/** What is configured at the peer that was asked and does not work. */
const settingsOf = ({ problems = [], peer }: Known): Found[] =>
  problems.map(({ source, value, cause, fix, grade }) => ({
    kind: source === '--ticket' ? 'ticket' : 'setting',
    grade,
    text: `${source} ${value}`.trim(),
    cause,
    fix,
    peers: [peer]
  }))

/** What other peers say of their hosts. */
function hostsOf(status: Known): Found[] {
  const told = status.peers
    .filter((one) => !isGone(one))
    .flatMap(({ peer, self, faults }) => (faults ?? []).map((fault) => ({ peer, self, fault })))
  // The settings of the peer that was asked are listed with all their values.
  const others = told.filter(({ self, fault }) => !self || (fault.kind !== 'setting' && fault.kind !== 'kept'))
  // One cause may be on every host, such as an address that all of them are given.
  const alike = Map.groupBy(others, ({ fault: { kind, grade, text } }) => `${kind} ${grade} ${text}`)
  return [...alike.values()].map((some) => {
    const { kind, grade, text, fix } = some[0]!.fault
    const peers = some.map(({ peer }) => peer)
    return {
      kind: kind === 'disk' || kind === 'clock' || kind === 'setting' ? kind : 'host',
      grade,
      text: `${namesIn(status, peers)}: ${text}`,
      cause: null,
      fix,
      peers
    }
  })
}

function alarmsOf({ alarms, at, peer }: Known): Found[] {
  const recent = alarms.filter((one) => REPORTED_ALARMS.has(one.name) && Date.parse(at) - Date.parse(one.at) < ALARM_MS)
  return [...new Map(recent.map((one) => [one.name, one])).values()].map(({ name, text }) => {
    const { problem, fix = 'see the log of the peer that was asked, and "upstart doctor"' } = splitReason(text)
    return { kind: 'alarm', grade: 'poor', text: `alarm ${name}`, cause: problem, fix, peers: [peer] }
  })
}

/** Whether an object waits for what no other peer and no time brings: it names no peer, and what to do. */
function isHeld(
  { why, reason, group }: Pick<ObjectRecord, 'why' | 'reason'> & Pick<PeerStatus, 'group'>,
  { rosters }: Known
): boolean {
  if (why?.kind === 'label' || why?.kind === 'unknown' || isNotAllowed(reason)) return true
  if (why?.kind !== 'permit' || why.peers.length > 0) return false
  // A peer that was started under another group names the number of its former roster, and no way on.
  return splitReason(reason).fix !== undefined || !hasRoster(rosters, group)
}

/** H11: in the words of all releases. */
const isNotAllowed = (reason: string): boolean => reason.includes(', which this peer does not allow')

const hasRoster = (rosters: Status['rosters'], group: string | null): boolean =>
  rosters.some((one) => one.group === group)

/** The end of such a wait in the words of this release: operators run what they read, and the reason is what some peer says. */
function endOfHold(
  { why, reason }: Pick<ObjectRecord, 'why' | 'reason'>,
  group: string | null,
  { rosters }: Known
): string {
  if (why?.kind === 'label') return 'give it to the peers that upgrade first (upstart-peer --label)'
  if (why?.kind === 'unknown') return 'install a newer release of upstart-peer there'
  if (isNotAllowed(reason))
    return 'to allow it there, add it to "allow" in its configuration file, which the peer reads again, or restart it with --allow'
  if (group === null) return 'start it with --group'
  if (reason.includes(' is disputed: '))
    return `sign the next roster, which ends the dispute once all members have it: upstart roster --group ${group}`
  const sign = `sign a roster that names its members: upstart roster --group ${group}`
  return hasRoster(rosters, group) ? sign : `if its --group is wrong, start it with the right one; else ${sign}`
}

/** What goes on only when an operator says so. */
function decisionsOf(status: Known): Found[] {
  const { log, pauses, peers } = status
  const found: Found[] = []
  const newest = log.at(-1)
  const end = newest === undefined ? undefined : endOf(status, newest)
  if (end?.by === 'abort') {
    const { version } = end
    const also = version === newest?.version ? '' : ', and with it every later one that does not replace it'
    const text = `version ${version} is aborted${also}`
    const back = version === newest?.version && newest.rollback === true ? 'roll back: upstart undo; or ' : ''
    found.push({ kind: 'aborted', grade: 'asks', text, cause: null, fix: `to continue, ${back}${REPLACE_IT}`, version })
  }
  const waits = peers
    .filter((peer) => !isGone(peer))
    .flatMap(({ peer, group, objects }) =>
      Object.entries(objects).map(([object, { why, target, reason }]) => ({
        peer,
        group,
        object,
        why,
        kind: why?.kind,
        target,
        reason
      }))
    )
  for (const [version, some] of Map.groupBy(
    waits.filter(({ kind }) => kind === 'manual'),
    ({ target }) => target
  )) {
    const text = `version ${version} waits for approval at ${peersText(new Set(some.map(({ peer }) => peer)).size)}`
    found.push({
      kind: 'approval',
      grade: 'asks',
      text,
      cause: null,
      fix: `upstart approve ${version}`,
      peers: some.map(({ peer }) => peer),
      version
    })
  }
  for (const [reason, some] of Map.groupBy(
    waits.filter((one) => isHeld(one, status)),
    (one) => one.reason
  )) {
    const { target: version, group } = some[0]!
    found.push({
      kind: 'held',
      grade: 'asks',
      text: `version ${version} is held at ${peersText(new Set(some.map(({ peer }) => peer)).size)}`,
      cause: splitReason(reason).problem,
      fix: [endOfHold(some[0]!, group, status), `if its schedule is wrong: upstart abort ${version}`, REPLACE_IT].join(
        '; '
      ),
      peers: some.map(({ peer }) => peer),
      version
    })
  }
  for (const { peer, object, reason } of waits.filter(({ kind }) => kind === 'adoption'))
    found.push({
      kind: 'adoption',
      grade: 'asks',
      text: `${namesIn(status, [peer])}: ${reason}`,
      cause: null,
      fix: `on its host: upstart adopt ${object}`,
      peers: [peer],
      object
    })
  for (const pause of pauses.filter((one) => one.holds > 0)) {
    const { note, holds } = pause
    const text = `a pause holds ${peersText(holds)}`
    found.push({
      kind: 'pause',
      grade: 'asks',
      text,
      cause: note === '' ? null : note,
      fix: endOfPause(pause)
    })
  }
  return found
}

/** Members of clusters that wait for an operator: a hook fails, a rollback is refused, or an upgrade is not finished. */
function findServerWaits(status: Known): Found[] {
  const waits = status.peers
    .filter((peer) => !isGone(peer))
    .flatMap(({ peer, objects }) => Object.entries(objects).map(([object, record]) => ({ peer, object, record })))
    .filter(({ record }) => fixForServer(record) !== undefined)
  return [...Map.groupBy(waits, ({ object, record }) => `${object} ${record.why?.kind}`).values()].map((some) => {
    const { object, record } = some[0]!
    const peers = some.map(({ peer }) => peer)
    return {
      kind: 'held',
      grade: record.why?.kind === 'unfinished' ? 'asks' : 'poor',
      text: `the upgrade of ${object} does not go on at ${namesIn(status, peers)}`,
      cause: record.reason,
      fix: fixForServer(record)![0],
      peers,
      object,
      version: record.target || record.version
    }
  })
}

export function headlineOf(status: Omit<Known, 'health'>, [worst]: readonly Concern[]): Headline {
  if (worst !== undefined) {
    const { grade: state, text, cause, fix } = worst
    return { state, text, cause, fix, leftMs: null }
  }
  const calm = { cause: null, fix: null, leftMs: null }
  const { tally, peers } = status
  // A class may have no object yet, and a peer may name a version that was never signed.
  const signed = new Set(status.log.map(({ version }) => version))
  const hosted = tally.objects
    .filter((one) => one.peers > 0)
    .map((one) => ({ ...one, versions: one.versions.filter(({ version }) => signed.has(version)) }))
  const [behind] = hosted.sort((a, b) => shareOf(a) - shareOf(b))
  const newest = behind?.versions[0]
  if (behind === undefined || newest === undefined) {
    const text = status.log.length === 0 ? 'no upgrade yet' : 'no known peer hosts a class of the upgrades'
    return { ...calm, state: 'done', text }
  }
  const name = tally.objects.length > 1 ? `${behind.className} ${newest.version}` : `version ${newest.version}`
  const unready = peers.filter((peer) => !isGone(peer) && Object.values(peer.objects).some(isCatchingUp))
  if (newest.run >= behind.peers && unready.length > 0) {
    const cause = Object.values(unready[0]!.objects).find(isCatchingUp)!.reason
    const names = namesIn(
      status,
      unready.map(({ peer }) => peer)
    )
    return { ...calm, state: 'moving', text: `${name} is installed everywhere, but not ready yet at ${names}`, cause }
  }
  if (newest.run >= behind.peers)
    return {
      ...calm,
      state: 'done',
      text: behind.peers === 1 ? `the one peer runs ${name}` : `all ${peersText(behind.peers)} run ${name}`
    }
  const text = `${newest.run.toLocaleString('en')} of ${peersText(behind.peers)} run ${name}`
  const records = peers.filter((peer) => !isGone(peer)).flatMap(({ objects }) => objects[behind.object] ?? [])
  if (records.some((record) => MOVING.has(record.phase) || isCatchingUp(record)))
    return { ...calm, state: 'moving', text, leftMs: behind.leftMs }
  const waiting = records.find(({ phase, reason }) => phase === 'waiting' && reason !== '')
  return { ...calm, state: 'waiting', text, cause: waiting?.reason ?? null }
}

const shareOf = ({ versions, peers }: ObjectTally): number => (versions[0]?.run ?? 0) / Math.max(1, peers)
