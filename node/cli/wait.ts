/**
 * `wait` (SPEC C35): ends when the outcome of an upgrade is certain, with one line and an exit code for each, so that
 * scripts need no loop over the status.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import { shortPeer } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { waitKindOf } from '../operator/earlier-releases.ts'
import { isAboutCalls, isCatchingUp, isDown, isGone, namer } from '../operator/peer-status.ts'
import type { Concern, LoggedUpgrade, PeerStatus, Status } from '../operator/status.ts'
import type { CanaryStatus, HaltStatus } from '../operator/traffic-status.ts'
import { unobservedIn } from '../operator/unobserved.ts'
import { endOf } from '../operator/upgrade-end.ts'
import type { Answer, Terminal } from './command-output.ts'
import { type Connect, type ConnectionOptions, connected } from './connection.ts'
import { readRoot } from './options.ts'
import { findUpgrade } from './statement.ts'

export interface WaitOptions extends ConnectionOptions {
  for: number
  interval: number
}

/** Exit codes; 1 and 2 are those of every command. */
const CODES = { done: 0, 'rolled back': 3, aborted: 4, 'waits for you': 5, 'time is over': 6 } as const
type Outcome = keyof typeof CODES

interface Reading {
  /** Undefined while the upgrade goes on by itself. */
  outcome: Outcome | undefined
  /** One line. */
  text: string
  version: number | null
  hash: string | null
  /** Known peers that run it, and that are to run it. */
  done: number
  of: number
  /** What the canaries of the version have served. */
  canaries: CanaryStatus[]
  /** Why a guard halts the version; null if none does. */
  halt: HaltStatus | null
}

type Progress = Omit<Reading, 'canaries' | 'halt'>

/**
 * An order that was given a moment ago (a retry, an approval, a resume) takes some seconds to reach the peer that it is for,
 * and that peer's answer some more. So what such an order would change counts only after it has lasted this long.
 */
const SETTLED_MS = 15_000

/** What an object waits for that only a person ends. */
const FOR_A_PERSON = new Set([
  ...['manual', 'pause', 'adoption', 'guard', 'never', 'where', 'unknown', 'label', 'allow'],
  ...['hook', 'unfinished', 'downgrade']
])

/** An object of a peer. */
interface Hosted {
  peer: PeerStatus
  object: string
  record: ObjectRecord
  /** The version that is waited for. */
  wanted: number
}

/** One status, read for one upgrade. */
export function readOutcome(status: Status, name: string): Reading {
  const reading = outcomeOf(status, name)
  const canaries = (status.canaries ?? []).filter(({ version }) => version === reading.version)
  const halt = status.halts?.find(({ version }) => version === reading.version) ?? null
  const text = [reading.text, ...canaries.map((one) => one.text)].join('; ')
  return { ...reading, text: namer(status.peers)(text), canaries, halt }
}

function outcomeOf(status: Status, name: string): Progress {
  const logged = status.log.find(({ version, hash }) => String(version) === name || hash === name)
  const reading = { version: logged?.version ?? null, hash: logged?.hash ?? null, done: 0, of: 0 }
  if (logged === undefined) {
    if (!status.fork.some(({ version, hash }) => String(version) === name || hash === name))
      return {
        ...reading,
        outcome: undefined,
        text: `version ${name} has not arrived at peer ${shortPeer(status.peer)}`
      }
    const text = `two upgrades dispute version ${name}, so no peer runs either; inject a version that replaces both: upstart init --running`
    return { ...reading, outcome: 'waits for you', text }
  }
  const { version } = logged
  const end = endOf(status, logged)
  if (end?.by === 'replacement') {
    const text = `version ${version} was replaced by version ${end.version}; wait for that: upstart wait ${end.version}`
    return { ...reading, outcome: 'aborted', text }
  }
  const progress = progressOf(status, logged)
  // Where an earlier version was aborted too late, every peer may run this one.
  if (end === undefined || (end.version !== version && progress.outcome === 'done')) return { ...reading, ...progress }
  const text = `version ${end.version} is aborted; to continue, inject a version that replaces it: upstart init --running`
  return { ...reading, outcome: 'aborted', text }
}

function progressOf(status: Status, { version, classes }: LoggedUpgrade): Omit<Progress, 'version' | 'hash'> {
  const objects = new Set(classes.map((one) => one.object))
  const present = status.peers.filter((peer) => !isGone(peer))
  // A peer that has not received a new class may still host it.
  const unaware = present.filter(
    (peer) => peer.head.version < version && ![...objects].some((one) => one in peer.objects)
  )
  const hosting = present
    .flatMap((peer) =>
      Object.entries(peer.objects).map(([object, record]): Hosted => ({ peer, object, record, wanted: version }))
    )
    .filter(({ object, record }) => objects.has(object) && !isElsewhere(record))
  const behind = hosting.filter(({ record }) => !isThrough(record, version))
  const of = new Set(hosting.map((one) => one.peer)).size + unaware.length
  // The last record of a dead host still says that it serves.
  const notRunning = [...behind, ...hosting.filter(({ peer }) => peer.missed)]
  const done = of - new Set(notRunning.map((one) => one.peer)).size - unaware.length
  const share = `version ${version} runs on ${done} of ${of} peer${of === 1 ? '' : 's'}`
  const answer = (outcome: Outcome | undefined, text: string) => ({ outcome, text, done, of })
  if (of === 0) return answer(undefined, `no known peer hosts ${classes.map(({ name }) => name).join(' or ')}`)
  if (behind.length === 0) {
    const [last] = unaware
    if (last !== undefined) {
      const state = last.missed ? unreachedText(last) : 'has yet to receive it'
      return answer(undefined, `${share}; ${shortPeer(last.peer)} ${state}`)
    }
    const others = countedBehind(status, objects, version)
    if (others !== undefined) return answer(undefined, `${share} that are known here; ${others}`)
    const harm = harmToClients(status, hosting)
    if (harm !== undefined) return answer('waits for you', `${share}, but ${concernText(harm)}`)
    return answer('done', [share, ...unobservedIn(status).map(({ text }) => text)].join('; '))
  }
  for (const one of behind) {
    const failure = failureOf(status, one, version)
    if (failure === undefined) continue
    const more = `see "upstart explain ${one.peer.peer.slice(-8)}"`
    return answer(
      'rolled back',
      `${share}; ${nameOf(one)} rolled back from version ${failure.version}: ${failure.reason}; ${more}`
    )
  }
  // A halt is known while the other peers still wait for the soak time, which may be hours.
  const halt = status.halts?.find((one) => objects.has(one.object) && one.version <= version && isAboutCalls(one))
  if (halt !== undefined) {
    const concern = status.concerns?.find(
      (one) => one.affectsClients && one.peers.some((peer) => halt.peers.includes(peer))
    )
    const fix = concern?.fix ?? 'see "upstart status"'
    return answer('waits for you', `${share}; the roll-out of version ${halt.version} is halted: ${halt.text}; ${fix}`)
  }
  const [first] = behind
  const isStuck = behind.every((one) => needsPerson(one, behind))
  const waiting = behind.find(isForPerson) ?? first!
  const fix = isStuck ? `; see "upstart explain ${waiting.peer.peer.slice(-8)}"` : ''
  const state = `${share}; ${nameOf(waiting)} ${stateOf(waiting)}${fix}`
  if (isStuck) return answer('waits for you', state)
  // Without a guard for this fault the roll-out would go on, but it could not end well.
  const fault = status.concerns?.find((one) => one.kind === 'version' && one.version === version)
  if (fault !== undefined) return answer('waits for you', `${share}, but ${concernText(fault)}`)
  const harm = harmToClients(status, hosting)
  return answer(undefined, harm === undefined ? state : `${state}; meanwhile ${harm.text}`)
}

/** The worst problem from which clients of these objects suffer. An upgrade is not done while there is one. */
function harmToClients({ concerns = [] }: Status, hosting: readonly Hosted[]): Concern | undefined {
  const isAbout = ({ object, peers }: Concern): boolean =>
    hosting.some((one) => (object === null ? peers.includes(one.peer.peer) : one.object === object))
  // Earlier releases do not say which concerns affect clients.
  const isHarm = ({ kind, affectsClients }: Concern): boolean =>
    affectsClients ?? (kind === 'version' || kind === 'peer')
  return concerns.find((one) => isHarm(one) && isAbout(one))
}

const concernText = ({ text, cause, fix }: Concern): string => `${text}${cause === null ? '' : `: ${cause}`}; ${fix}`

const unreachedText = ({ peer }: PeerStatus): string => `cannot be reached; see "upstart explain ${peer.slice(-8)}"`

const nameOf = ({ peer, object }: Hosted): string => `${object} of ${shortPeer(peer.peer)}`

function stateOf({ peer, record }: Hosted): string {
  const { phase, reason, crashes } = record
  if (peer.missed) return unreachedText(peer)
  if (crashes !== undefined) return `has crashed ${crashes} times in a row${reason === '' ? '' : `: ${reason}`}`
  if (isCatchingUp(record)) return reason
  if (isDown(record) && reason !== '') return `does not serve: ${reason}`
  return `${phase === 'idle' ? 'has yet to begin' : `is ${phase}`}${reason === '' ? '' : `: ${reason}`}`
}

/** Its schedule gives the class to other peers, by label: this one has no state of it, and never will. */
const isElsewhere = ({ version, why }: ObjectRecord): boolean =>
  version === 0 && (why?.kind === 'where' || why?.kind === 'never')

const isThrough = ({ version, serving, crashes }: ObjectRecord, wanted: number): boolean =>
  version >= wanted && serving && crashes === undefined

/** The failure that keeps an object from the version. One that a replacement has made good, or that is tried again, does not. */
function failureOf({ log }: Status, { record }: Hosted, wanted: number): ObjectRecord['failed'][number] | undefined {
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
 * Code that dies again and again after its commit can only be replaced, as one of an older version is about to be. A permit for which
 * no member is waited for needs a group, or a roster of it.
 */
function isForPerson({ record, wanted }: Hosted): boolean {
  const { version, why, crashes, reason } = record
  if (version >= wanted && (crashes !== undefined || (isDown(record) && reason !== ''))) return true
  return FOR_A_PERSON.has(waitKindOf(record) ?? '') || (why?.kind === 'permit' && why.peers.length === 0)
}

/** Whether it waits for a person, or only for peers that do. */
function needsPerson(one: Hosted, behind: readonly Hosted[], asked: ReadonlySet<Hosted> = new Set()): boolean {
  if (isForPerson(one)) return true
  const awaited = one.record.why?.peers ?? []
  if (awaited.length === 0 || asked.has(one)) return false
  const before = new Set([...asked, one])
  return awaited.every((peer) => behind.some((other) => other.peer.peer === peer && needsPerson(other, behind, before)))
}

/** In a fleet larger than one peer knows: how many of the rest are behind, by the census. Undefined: none. */
function countedBehind({ tally }: Status, objects: ReadonlySet<string>, wanted: number): string | undefined {
  if (tally.by === 'records') return undefined
  if (tally.by === 'sample') return 'the census of the whole fleet has not arrived yet'
  const older = tally.objects
    .filter(({ object }) => objects.has(object))
    .flatMap(({ versions }) => versions.filter(({ version }) => version < wanted))
  const run = older.reduce((sum, one) => sum + one.run, 0)
  return run === 0 ? undefined : `about ${run} others run older versions`
}

/** Holds outcomes back that an order on its way may still change. */
export class Settling {
  #outcome: Outcome | undefined
  #since = 0

  /** @param at time of the status, ms */
  isFinal({ outcome }: Pick<Reading, 'outcome'>, at: number): boolean {
    if (outcome !== this.#outcome) this.#since = at
    this.#outcome = outcome
    if (outcome === undefined) return false
    return outcome === 'done' || outcome === 'aborted' || at - this.#since >= SETTLED_MS
  }
}

const answerOf = (outcome: Outcome, { text, version, hash, done, of, canaries, halt }: Reading): Answer => ({
  json: { outcome, version, hash, done, of, reason: text, canaries, halt },
  text: outcome === 'done' ? text : `${outcome}: ${text}`,
  code: CODES[outcome]
})

/** After the first answer a peer may be unreachable for a while: it may only be restarting. */
export async function wait(
  connect: Connect,
  upgrade: string | undefined,
  options: WaitOptions,
  terminal: Terminal
): Promise<Answer> {
  const end = performance.now() + options.for
  return await connected(connect, await readRoot(options.root), options.peer, async (connection) => {
    const first = await connection.status()
    // A number may be that of an upgrade that is still on its way to this peer.
    const isNumber = upgrade !== undefined && /^[1-9]\d{0,6}$/.test(upgrade)
    const name = isNumber ? upgrade : await nameOfUpgrade(upgrade, first)
    const settling = new Settling()
    for (let status: Status = first, unreachable = ''; ; ) {
      const reading = readOutcome(status, name)
      if (unreachable === '' && settling.isFinal(reading, Date.parse(status.at)))
        return answerOf(reading.outcome!, reading)
      if (performance.now() >= end) {
        const text = `after ${formatDuration(options.for)} ${reading.text}${unreachable}`
        return answerOf('time is over', { ...reading, text })
      }
      terminal.progress?.(reading.text, reading.of === 0 ? 0 : reading.done / reading.of)
      await delay(Math.min(options.interval, Math.max(0, end - performance.now())))
      unreachable = ''
      status = await connection.status().catch((error: unknown) => {
        if (!(error instanceof Refusal) || error.code !== 'Unreachable') throw error
        unreachable = `; since ${status.at.slice(11, 19)}Z no peer answers: ${error.message}`
        return status
      })
    }
  })
}

async function nameOfUpgrade(upgrade: string | undefined, status: Status): Promise<string> {
  if (upgrade !== undefined) return await findUpgrade(upgrade, async () => status)
  if (status.head.version > 0) return status.head.hash
  throw new Refusal('Usage', 'the fleet has no upgrade yet', {
    fix: 'inject one, or name the version that is on its way'
  })
}
