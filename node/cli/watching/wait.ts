/**
 * Implements `wait`, which blocks until the outcome of an upgrade is certain. Each outcome has a one-line message
 * and its own exit code, so scripts do not have to poll the status. Meanwhile, the command shows what each peer is doing.
 *
 * The outcome is `done` if every known peer that hosts a class of the upgrade serves that version or a later one, no server is
 * within its minimum ready time, and no problem affects its clients.
 * It is `rolled back` if a peer has failed to install the version, and `aborted` if the version was aborted or
 * replaced. It is `waits for you` if only an operator can make the roll-out continue. `Settling` decides when an outcome is final.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { formatCount, shortPeer } from '../../../src/format.ts'
import type { ObjectRecord } from '../../../src/overlay/protocol/record.ts'
import { advise, formatOption, type Remedy, type RemedyOption, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { propertiesOf } from '../../../src/wait-kinds.ts'
import { shortened } from '../../../src/waiting-times.ts'
import { countdown } from '../../host-protocol/deadlines.ts'
import { remedyOf, waitKindOf } from '../../operator/earlier-releases.ts'
import { seeExplanation } from '../../operator/peer-remedies.ts'
import {
  findKills,
  isAboutCalls,
  isCatchingUp,
  isDown,
  isGone,
  isPlacedElsewhere,
  isStayingReady,
  namer
} from '../../operator/peer-status.ts'
import { isHaltedByRehearsal, isOnlyIncomplete } from '../../operator/rehearsal-status.ts'
import { remedyForKill } from '../../operator/remedies.ts'
import type { Concern, LoggedUpgrade, PeerStatus, Status } from '../../operator/status.ts'
import type { CanaryStatus, HaltStatus } from '../../operator/traffic-status.ts'
import { unobservedIn } from '../../operator/unobserved.ts'
import { endOf } from '../../operator/upgrade-end.ts'
import { leaveVersion, replaceVersion } from '../../operator/version-remedies.ts'
import { wrapped } from '../../os/text-layout.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type ConnectionOptions, toUnreachable, withConnection } from '../connection.ts'
import { affectsClients } from '../earlier-releases.ts'
import { openPeerProgress, type ProgressFrame } from '../peer-progress.ts'
import { remedyLines } from '../remedy-text.ts'
import { findEntryHash } from '../rollout/statement.ts'
import { describeStage, listOtherProblems, listPeerLines } from './wait-progress.ts'

export interface WaitOptions extends ConnectionOptions {
  for: number
  interval: number
  /** The value of `--settle`. @default SETTLED_MS */
  settle?: number
  json?: boolean
}

type Outcome = keyof typeof EXIT_CODES

interface Reading {
  /** The outcome, or undefined while the upgrade is still making progress on its own. */
  outcome: Outcome | undefined
  /** A one-line description. */
  text: string
  /** The parts of that description. */
  parts: Description
  /** The problems of the fleet that the description does not cover. */
  others: Concern[]
  version: number | null
  hash: string | null
  /** `done` is the number of known peers that run the version, and `of` is the number that should run it. */
  done: number
  of: number
  /** The traffic that the canaries of this version have served. */
  canaries: CanaryStatus[]
  /** Why a guard has halted the version, or null if it is not halted. */
  halt: HaltStatus | null
  /** Whether a process of this version has exited recently. If so, the version may be serving now but about to crash again. */
  hasRestarted: boolean
}

interface Description {
  verdict: string
  cause?: string | undefined
  remedy?: Remedy | undefined
  notes?: string[]
}

type Progress = Description &
  Pick<Reading, 'outcome' | 'version' | 'hash' | 'done' | 'of'> & {
    /** The concern that the description already covers. */
    covered?: Concern | undefined
  }

/**
 * How long an outcome must persist before it is reported, if an operator command could still change it. A recent `retry`,
 * `approve` or `resume` command takes several seconds to reach the affected peer. The peer's new state then takes several more
 * seconds to reach the queried peer.
 */
const SETTLED_MS = 15_000

/** An object together with the peer that hosts it. */
interface Hosted {
  peer: PeerStatus
  object: string
  record: ObjectRecord
  /** The version that the command is waiting for. */
  wanted: number
}

/** Determines the outcome of one upgrade from a single status. */
export function readOutcome(status: Status, name: string): Reading {
  const { verdict, cause, remedy = [], notes = [], covered, ...reading } = determineOutcome(status, name)
  const canaries = (status.canaries ?? []).filter(({ version }) => version === reading.version)
  const guard = status.halts?.find(({ version }) => version === reading.version) ?? null
  // Guards count an incomplete rehearsal as a failed attempt, but it is no reason to roll the version back.
  const isUntested =
    guard?.cause === 'rolled-back' && reading.outcome === 'waits for you' && isOnlyIncomplete(status, guard.version)
  const halt = isUntested ? { ...guard, blamesVersion: false } : guard
  const named = namer(status.peers)
  const parts: Description = {
    verdict: named(verdict),
    cause: cause && named(cause),
    remedy,
    notes: [...notes, ...canaries.map((one) => one.text)].map(named)
  }
  const hasRestarted = status.peers
    .flatMap(({ health = {} }) => Object.values(health))
    .some(({ version, restarts = 0, recovered }) => version === reading.version && restarts > 0 && recovered !== true)
  const others = (status.concerns ?? []).filter((one) => one !== covered)
  return { ...reading, text: formatLine(parts), parts, others, canaries, halt, hasRestarted }
}

const formatLine = ({ verdict, cause, remedy = [], notes = [] }: Description): string =>
  [cause ? `${verdict}: ${cause}` : verdict, ...remedy.map(formatOption), ...notes].join('; ')

/** Gives each part its own line. */
function formatForTerminal({ verdict, cause, remedy = [], notes = [] }: Description, columns: number): string {
  const details = [...(cause ? [`cause: ${cause}`] : []), ...notes].map((line) => `  ${line}`)
  return [wrapped([verdict, ...details].join('\n'), columns), ...remedyLines(remedy, columns, '  fix: ')].join('\n')
}

function determineOutcome(status: Status, name: string): Progress {
  const logged = status.log.find(({ version, hash }) => String(version) === name || hash === name)
  const reading = { version: logged?.version ?? null, hash: logged?.hash ?? null, done: 0, of: 0 }
  if (logged === undefined) {
    if (!status.fork.some(({ version, hash }) => String(version) === name || hash === name))
      return {
        ...reading,
        outcome: undefined,
        verdict: `version ${name} has not arrived at peer ${shortPeer(status.peer)}`
      }
    const verdict = `two conflicting upgrades claim version ${name}, so no peer runs either`
    const remedy = [replaceVersion(status, status.fork[0]!.version, 'to replace both')]
    return { ...reading, outcome: 'waits for you', verdict, remedy, covered: findConcern(status, 'fork') }
  }
  const { version } = logged
  const end = endOf(status, logged)
  if (end?.by === 'replacement') {
    const verdict = `version ${version} was replaced by version ${end.version}`
    const remedy = leaveVersion(status, version, null)
    return { ...reading, outcome: 'aborted', verdict, remedy }
  }
  const progress = measureProgress(status, logged)
  // If an earlier version was aborted too late to stop the roll-out, every peer may already run this version. The outcome is
  // then `done`.
  if (end === undefined || (end.version !== version && progress.outcome === 'done')) return { ...reading, ...progress }
  const covered = findConcern(status, 'aborted', end.version)
  const remedy = leaveVersion(status, end.version, 'to continue')
  return { ...reading, outcome: 'aborted', verdict: `version ${end.version} is aborted`, remedy, covered }
}

const findConcern = ({ concerns = [] }: Status, kind: Concern['kind'], version?: number): Concern | undefined =>
  concerns.find((one) => one.kind === kind && (version === undefined || one.version === version))

/** Describes the failure that keeps an object from the wanted version, or returns undefined if there is none. */
function describeFailure(
  status: Status,
  behind: readonly Hosted[],
  wanted: number
): (Description & Pick<Progress, 'outcome' | 'covered'>) | undefined {
  const failures = behind.flatMap((one) => {
    const failure = findBlockingFailure(status, one, wanted)
    return failure ? [{ ...failure, one, isRehearsal: isHaltedByRehearsal(one.peer, one.object, failure.version) }] : []
  })
  if (failures.length === 0) return undefined
  const covered = findConcern(status, 'failed', failures[0]!.version)
  const described = failures.find(
    ({ one, isRehearsal }) => isRehearsal && one.peer.peer === covered?.peers[0] && one.object === covered.object
  )
  const { one, version, reason, isRehearsal } = described ?? failures[0]!
  const isUntested = failures.every((each) => each.isRehearsal && isOnlyIncomplete(status, each.version))
  return {
    outcome: isUntested ? 'waits for you' : 'rolled back',
    verdict: `${describeObject(one)} ${isRehearsal ? 'did not install' : 'failed to install'} version ${version}`,
    // The reason in the record also names the findings that have been accepted since.
    cause: described === undefined ? reason : `rehearsal on ${covered!.cause}`,
    remedy: [...(covered === undefined ? [] : remedyOf(covered)), seeExplain(one.peer)],
    covered
  }
}

function measureProgress(status: Status, { version, classes }: LoggedUpgrade): Omit<Progress, 'version' | 'hash'> {
  const objects = new Set(classes.map((one) => one.object))
  const present = status.peers.filter((peer) => !isGone(peer))
  // A peer that has not received the upgrade yet may turn out to host the new class, so it is counted as pending.
  const unaware = present.filter(
    (peer) => peer.head.version < version && ![...objects].some((one) => one in peer.objects)
  )
  const hosting = present
    .flatMap((peer) =>
      Object.entries(peer.objects).map(([object, record]): Hosted => ({ peer, object, record, wanted: version }))
    )
    .filter(({ object, record }) => objects.has(object) && !isPlacedElsewhere(record))
  const behind = hosting.filter(({ record }) => !hasUpgraded(record, version))
  const of = new Set(hosting.map((one) => one.peer)).size + unaware.length
  // When a host goes down, its last record still says that it is serving.
  const notRunning = [...behind, ...hosting.filter(({ peer }) => peer.missed)]
  const done = of - new Set(notRunning.map((one) => one.peer)).size - unaware.length
  const share = `version ${version} runs on ${done} of ${formatCount(of, 'peer')}`
  const answer = (outcome: Outcome | undefined, verdict: string, more?: Partial<Progress>) =>
    Object.assign({ outcome, verdict, done, of }, more)
  const despite = (covered: Concern) =>
    answer('waits for you', `${share}, but ${covered.text}`, {
      cause: covered.cause ?? undefined,
      remedy: remedyOf(covered),
      covered
    })
  if (of === 0) return answer(undefined, `no known peer hosts ${classes.map(({ name }) => name).join(' or ')}`)
  const kill = findKills(status).find((one) => objects.has(one.object) && one.version === version)
  if (kill !== undefined) {
    const halt = `the roll-out is halted, because of ${kill.object} of ${shortPeer(kill.peer)}`
    return answer('waits for you', `${share}; ${halt}`, {
      cause: kill.reason,
      remedy: remedyForKill(status, version),
      covered: findConcern(status, 'halt', version)
    })
  }
  if (behind.length === 0) {
    const [last] = unaware
    if (last !== undefined) {
      const state = last.missed ? unreachedText(last) : 'has yet to receive it'
      return answer(undefined, `${share}; ${shortPeer(last.peer)} ${state}`)
    }
    const others = countedBehind(status, objects, version)
    if (others !== undefined) return answer(undefined, `${share} that are known here; ${others}`)
    const harm = harmToClients(status, hosting)
    if (harm !== undefined) return despite(harm)
    return answer('done', share, { notes: unobservedIn(status).map(({ text }) => text) })
  }
  const failed = describeFailure(status, behind, version)
  if (failed !== undefined) return { ...failed, verdict: `${share}; ${failed.verdict}`, done, of }
  const stuck = findStuckStop(status, objects, behind)
  if (stuck !== undefined) return despite(stuck)
  // A halt is reported immediately, because the other peers may otherwise wait for hours until the soak time is over.
  const halt = status.halts?.find((one) => objects.has(one.object) && one.version <= version && isAboutCalls(one))
  if (halt !== undefined) {
    const concern = status.concerns?.find(
      (one) => one.affectsClients && one.peers.some((peer) => halt.peers.includes(peer))
    )
    const remedy = concern === undefined ? advise('inspect', 'see the details', upstart`status`) : remedyOf(concern)
    return answer('waits for you', `${share}; the roll-out of version ${halt.version} is halted`, {
      cause: halt.text,
      remedy,
      covered: concern
    })
  }
  const isStuck = behind.every((one) => needsOperator(one, behind))
  const waiting =
    behind.find(needsOperatorDirectly) ?? behind.find(({ record }) => isStayingReady(record)) ?? behind[0]!
  const state = `${share}; ${describeObject(waiting)} ${describeState(waiting)}`
  if (isStuck) return answer('waits for you', state, { remedy: [seeExplain(waiting.peer)] })
  // If no guard covers this fault, the roll-out will continue even though it cannot succeed.
  const fault = status.concerns?.find((one) => one.kind === 'version' && one.version === version)
  if (fault !== undefined) return despite(fault)
  const harm = harmToClients(status, hosting)
  return answer(undefined, state, { notes: harm === undefined ? [] : [`meanwhile ${harm.text}`] })
}

/** Returns a repair or a group that cannot get a permit, or a planned stop that holds up everything else. */
function findStuckStop(
  { fleetProblems = [], concerns = [], continuesByItself }: Status,
  objects: ReadonlySet<string>,
  behind: readonly Hosted[]
): Concern | undefined {
  const kinds = ['repair-blocked', ...(continuesByItself === false ? ['stalled-stop', 'unreversed'] : [])]
  const awaitsPermit = (id: string): boolean =>
    behind.some(({ peer, record }) => peer.peer === id && record.why?.kind === 'permit')
  const problem = fleetProblems.find(({ kind, subject }) =>
    kind === 'no-majority' ? awaitsPermit(subject.peer!) : kinds.includes(kind) && objects.has(subject.object!)
  )
  return problem && concerns.find(({ fix }) => fix === problem.fix)
}

/** Returns the worst problem that affects the clients of these objects. An upgrade does not count as done while such a problem exists. */
function harmToClients({ concerns = [] }: Status, hosting: readonly Hosted[]): Concern | undefined {
  const isAbout = ({ object, peers }: Concern): boolean =>
    hosting.some((one) => (object === null ? peers.includes(one.peer.peer) : one.object === object))
  return concerns.find((one) => affectsClients(one) && isAbout(one))
}

const seeExplain = ({ peer }: PeerStatus): RemedyOption => seeExplanation(peer, 'see the details')

const unreachedText = (peer: PeerStatus): string => `cannot be reached; ${formatOption(seeExplain(peer))}`

const describeObject = ({ peer, object }: Hosted): string => `${object} of ${shortPeer(peer.peer)}`

function describeState({ peer, record }: Hosted): string {
  const { phase, reason, crashes } = record
  if (peer.missed) return unreachedText(peer)
  if (crashes !== undefined) return `has crashed ${crashes} times in a row${reason === '' ? '' : `: ${reason}`}`
  if (isCatchingUp(record) || isStayingReady(record)) return reason
  if (isDown(record) && reason !== '') return `does not serve: ${reason}`
  return `${phase === 'idle' ? 'has yet to begin' : `is ${phase}`}${reason === '' ? '' : `: ${reason}`}`
}

function hasUpgraded(record: ObjectRecord, wanted: number): boolean {
  const { version, serving, crashes } = record
  return version >= wanted && serving && crashes === undefined && !(version === wanted && isStayingReady(record))
}

/**
 * Returns the failure that prevents an object from reaching the wanted version. Failures of replaced versions and failures that
 * are being retried are ignored.
 */
function findBlockingFailure(
  { log }: Status,
  { record }: Hosted,
  wanted: number
): ObjectRecord['failed'][number] | undefined {
  const replaced = new Set(log.flatMap((one) => one.replaces))
  if (record.target > 0) return undefined
  return record.failed.find(
    ({ version }) =>
      version > record.version &&
      (version === wanted ||
        (version < wanted && log.some((one) => one.version === version && !replaced.has(one.hash))))
  )
}

/**
 * Returns whether an object needs an operator. Code that keeps crashing after its commit can only be fixed by a new version.
 * Crashes at an older version are ignored, because the older code is about to be replaced. If a peer needs a permit but is not
 * waiting for any member, it lacks a group or a roster.
 */
function needsOperatorDirectly({ record, wanted }: Hosted): boolean {
  const { version, why, crashes, reason } = record
  if (version >= wanted && (crashes !== undefined || (isDown(record) && reason !== ''))) return true
  const { endedBy } = propertiesOf({ kind: waitKindOf(record) ?? '' })
  return endedBy === 'operator' || (why?.kind === 'permit' && why.peers.length === 0)
}

/** Returns whether an object needs an operator, either directly or because every peer that it waits for needs an operator. */
function needsOperator(one: Hosted, behind: readonly Hosted[], asked: ReadonlySet<Hosted> = new Set()): boolean {
  if (needsOperatorDirectly(one)) return true
  const awaited = one.record.why?.peers ?? []
  if (awaited.length === 0 || asked.has(one)) return false
  const before = new Set([...asked, one])
  return awaited.every((peer) =>
    behind.some((other) => other.peer.peer === peer && needsOperator(other, behind, before))
  )
}

/**
 * Describes how many other peers are behind according to the census. This applies if the fleet is larger than one peer's view.
 * Returns undefined if no other peers are behind.
 */
function countedBehind({ tally }: Status, objects: ReadonlySet<string>, wanted: number): string | undefined {
  if (tally.by === 'records') return undefined
  if (tally.by === 'sample') return 'the census of the whole fleet has not arrived yet'
  const older = tally.objects
    .filter(({ object }) => objects.has(object))
    .flatMap(({ versions }) => versions.filter(({ version }) => version < wanted))
  const run = older.reduce((sum, one) => sum + one.run, 0)
  return run === 0 ? undefined : `about ${run} others run older versions`
}

/**
 * Delays outcomes that an operator command in transit could still change. `done` and `aborted` are final immediately. Any other
 * outcome is final once it has stayed the same for the settling time.
 */
export class Settling {
  readonly #settledMs: number
  #outcome: Outcome | undefined
  #since = 0

  constructor(settledMs = shortened(SETTLED_MS)) {
    this.#settledMs = settledMs
  }

  /** Records an observed outcome and returns whether it is final. @param at The time of the status, in milliseconds. */
  isFinal({ outcome, hasRestarted = false }: Pick<Reading, 'outcome'> & Partial<Reading>, at: number): boolean {
    if (outcome !== this.#outcome) this.#since = at
    this.#outcome = outcome
    if (outcome === undefined) return false
    return (outcome === 'done' && !hasRestarted) || outcome === 'aborted' || at - this.#since >= this.#settledMs
  }
}

/** What one poll has found. */
export interface Poll<Read> {
  status: Status
  reading: Read
  /** Why the status is out of date, or undefined if a peer has just sent it. */
  silence: string | undefined
  /** Whether the outcome is final, so that no further poll follows. */
  isFinal: boolean
}

/**
 * Polls the status until the outcome is final or the time runs out. After the first response, an unreachable peer is tolerated,
 * because it may only be restarting.
 * @param read Determines the outcome from one status.
 * @param show Displays each poll. By default, a terminal shows the reading's text next to a progress bar.
 */
export async function pollOutcome<Read extends Pick<Reading, 'outcome' | 'text' | 'done' | 'of'>>(
  connect: Connect,
  options: WaitOptions,
  terminal: Terminal,
  read: (status: Status) => Read | Promise<Read>,
  show = ({ reading: { text, done, of } }: Poll<Read>): void => terminal.progress?.(text, of === 0 ? 0 : done / of)
): Promise<Read & { outcome: Outcome }> {
  const timeLeft = countdown(options.for)
  return await withConnection(connect, options, async (connection) => {
    const settling = new Settling(options.settle)
    let silence: string | undefined
    for (let status = await connection.status(); ; ) {
      const reading = await read(status)
      const isFinal = silence === undefined && settling.isFinal(reading, Date.parse(status.at))
      show({ status, reading, silence, isFinal })
      if (isFinal) return { ...reading, outcome: reading.outcome! }
      if (timeLeft() <= 0) {
        const text = `after ${formatDuration(options.for)} ${reading.text}${silence === undefined ? '' : `; ${silence}`}`
        return { ...reading, outcome: 'time is over', text }
      }
      await delay(Math.min(options.interval, Math.max(0, timeLeft())))
      const next = await connection.status().catch(toUnreachable)
      silence =
        next instanceof Refusal ? `no peer has responded since ${status.at.slice(11, 19)}Z: ${next.message}` : undefined
      if (!(next instanceof Refusal)) status = next
    }
  })
}

function frameOf({ status, reading, silence, isFinal }: Poll<Reading>): ProgressFrame {
  const logged = status.log.find(({ hash }) => hash === reading.hash)
  const lines = logged === undefined ? [] : listPeerLines(status, logged)
  if (logged === undefined || lines.length === 0)
    return { title: 'waiting', lines, note: silence ?? reading.parts.verdict }
  const title = [`version ${logged.version}: ${reading.done} of ${formatCount(reading.of, 'peer')}`]
  if (reading.outcome === undefined) title.push(...describeStage(status, logged))
  const isSettling = reading.outcome !== undefined && !isFinal
  // In a large fleet, the known peers can all be done while the census still counts others.
  const isHidden = !isFinal && lines.every(({ state }) => state === 'done')
  const wait = isSettling ? 'waiting to see whether this state lasts' : 'waiting for peers that are not known here'
  return { title: title.join(' · '), lines, note: silence ?? (isSettling || isHidden ? wait : undefined) }
}

export async function wait(
  connect: Connect,
  upgrade: string | undefined,
  options: WaitOptions,
  terminal: Terminal
): Promise<Answer> {
  // A version number is not validated, because the upgrade may not have reached this peer yet.
  let name = /^[1-9]\d{0,6}$/.test(upgrade ?? '') ? upgrade : undefined
  const read = async (status: Status): Promise<Reading> => {
    name ??= await nameOfUpgrade(upgrade, status)
    return readOutcome(status, name)
  }
  // A script that runs `wait --json` may read stdout and stderr together.
  const isQuiet = options.json === true && terminal.onAnswer === undefined && terminal.screen?.() === undefined
  const progress = await openPeerProgress(terminal)
  let hasWaited = false
  const show = (poll: Poll<Reading>): void => {
    hasWaited ||= !poll.isFinal
    if (hasWaited && !isQuiet) progress.show(frameOf(poll))
  }
  const reading = await pollOutcome(connect, options, terminal, read, show).finally(() => progress.close())
  const { outcome, text, parts, others, version, hash, done, of, canaries, halt } = reading
  // The outcome comes last, where scripts and people look for it.
  if (!isQuiet) for (const line of listOtherProblems(others)) printMessage(terminal, line)
  // The released name of the outcome `rolled back` would suggest that the version had been installed.
  const prefix = outcome === 'done' ? '' : `${outcome === 'rolled back' ? 'failed' : outcome}: `
  const columns = terminal.columns?.() || undefined
  const isOneLine = columns === undefined || outcome === 'time is over'
  return {
    json: {
      outcome,
      version,
      hash,
      done,
      of,
      reason: text,
      remedy: parts.remedy,
      canaries,
      halt,
      otherConcerns: others
    },
    text: isOneLine ? prefix + text : formatForTerminal({ ...parts, verdict: prefix + parts.verdict }, columns),
    code: EXIT_CODES[outcome]
  }
}

async function nameOfUpgrade(upgrade: string | undefined, status: Status): Promise<string> {
  if (upgrade !== undefined) return await findEntryHash(upgrade, async () => status)
  if (status.head.version > 0) return status.head.hash
  throw new Refusal('Usage', 'the fleet has no upgrade yet', {
    fix: 'inject an upgrade, or specify the number of the version that you expect'
  })
}
