/**
 * Compares the standing that each peer gives a release with the one that follows from the injected faults and from what that peer has
 * been told. A wrong standing is thus found even if no host happens to act on it.
 */

import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import { peerName } from '../../../../sim/names.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import { showsCleared } from '../../../../src/overlay/protocol/release-facts.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import { type Chronicle, OBJECT, type ShippedRelease, soakMsOf } from './chronicle.ts'
import { findCondemningHalt, isGood, listHalts, type Observations } from './observations.ts'
import { findFailedTest, judgeTestedClearing } from './smoke-law.ts'
import { judgeVerdict } from './verdict-law.ts'

/** Standings are compared at this interval. A difference has to show twice in a row, because news may be on its way. */
export const COMPARE_MS = 5000
/** Peers forget what has become of older releases. */
const JUDGED_RELEASES = 3
/** Peers repeat the faults of this many releases (SPEC L52). */
const REPEATED_VERDICTS = 8

interface Expectation {
  readonly law: number
  readonly allowed: readonly Standing[]
  readonly because: string
}

const HALTED: readonly Standing[] = ['faulty', 'withdrawn']
const NOT_FAULTY: readonly Standing[] = ['on trial', 'good', 'withdrawn']

const askStanding = ({ peer }: Machine, release: ShippedRelease): Standing =>
  (peer as Peer).queries.standings.judge(OBJECT, release).standing

/** Returns the differences. @param earlier those of the previous comparison */
export function judgeStandings(seen: Observations, earlier: ReadonlySet<string>): Set<string> {
  const differences = new Set<string>()
  for (const machine of seen.running) {
    const known = seen.chronicle.releases.filter(({ version }) => version <= machine.knownVersion)
    for (const release of known.slice(-JUDGED_RELEASES)) {
      const standing = askStanding(machine, release)
      judgeVerdict(seen, machine, release, standing)
      const expected = expectStanding(seen, machine, release)
      if (expected === undefined || expected.allowed.includes(standing)) continue
      const text = `${machine.id} calls version ${release.version} ${standing}, although ${expected.because}`
      differences.add(text)
      if (earlier.has(text)) seen.journal.report(`law ${expected.law}`, text)
    }
  }
  return differences
}

/** Returns undefined if the standing depends on a race that the laws cannot see. */
function expectStanding(seen: Observations, machine: Machine, release: ShippedRelease): Expectation | undefined {
  const { chronicle, journal } = seen
  const told = seen.told[machine.index]!
  const successor = chronicle.get(release.withdrawnBy ?? 0)
  if (successor !== undefined && successor.version <= machine.knownVersion) {
    // Only its bundle may say what a release corrects.
    if (!told.seesServing(machine, successor.version)) return undefined
    journal.meet('law 9: a release must be withdrawn')
    return { law: 9, allowed: ['withdrawn'], because: 'it has been undone or corrected' }
  }
  const aborts = chronicle.listAborts(release)
  if (aborts.length > 0) {
    const isTold = aborts.some((one) => told.statements.has(one))
    return isTold ? { law: 9, allowed: HALTED, because: 'an abort has stopped it' } : undefined
  }
  if (findFailedTest(seen, machine, release) !== undefined) {
    journal.meet('law 14: a peer knows of a failed smoke test')
    return { law: 14, allowed: HALTED, because: 'its smoke test has failed' }
  }
  if (!isGood(seen, machine, release)) return expectHalt(seen, machine, release) ?? expectNoHalt(seen, machine, release)
  journal.meet('law 9: a release must be good')
  return { law: 9, allowed: ['good'], because: 'it is cleared and has no fault of its own' }
}

function expectHalt(seen: Observations, machine: Machine, release: ShippedRelease): Expectation | undefined {
  const { chronicle, journal, running } = seen
  const halt = findCondemningHalt(seen, machine, release)
  if (halt === undefined) return undefined
  journal.meet('law 9: a release must be faulty')
  if (soakMsOf(release) > 0 && release.servedMs > soakMsOf(release) && !release.wasCleared)
    journal.meet('law 8: a halted release has been served for its whole soak')
  if (chronicle.isRemoved(halt.reporter)) journal.meet('law 2: the reporter of a halt is removed')
  if (release.leftAtMs.has(halt.reporter) && chronicle.isStanding(release))
    journal.meet('law 2: the reporter of a halt has moved on')
  if (halt.process === machine.process) return { law: 2, allowed: HALTED, because: 'nothing has ended its halt' }
  if (running.every(({ index }) => index !== halt.reporter))
    journal.meet('law 1: a peer has restarted since it knew of a halt, whose reporter is down')
  return { law: 1, allowed: HALTED, because: 'it knew of its halt before its restart' }
}

function expectNoHalt(seen: Observations, machine: Machine, release: ShippedRelease): Expectation | undefined {
  const told = seen.told[machine.index]!
  const isServed = seen.running.some((host) => told.seesServing(host, release.version))
  // The absence of its host can keep a run from beginning, or hide its success.
  if (release.migrateOnce !== undefined && !isServed) return undefined
  if (release.forgivenBy !== undefined && told.statements.has(release.forgivenBy))
    return { law: 2, allowed: NOT_FAULTY, because: 'it has not failed since it was retried' }
  // No recovery ends the failure of a smoke test.
  if (release.tests.some(({ outcome }) => outcome === 'failed')) return undefined
  // A cleared release stays faulty for as long as a host has failed most of its requests, unless it has served requests elsewhere.
  const hasFailedMost = [...release.requests.values()].some(({ successes, failures }) => failures >= successes)
  const mayNeverHaveWorked = release.wasCleared && hasFailedMost && !told.answered.has(release)
  const hasRecovered = [...release.triedBy].every((host) => told.seesRecovered(host, release))
  if (hasRecovered && isServed && !mayNeverHaveWorked && !release.hasUnconfirmedRoutes)
    return { law: 2, allowed: NOT_FAULTY, because: 'it works on every host that has tried it' }
  if (release.fault !== undefined || release.wasTroubled) return undefined
  return { law: 9, allowed: NOT_FAULTY, because: 'it has never failed' }
}

/** Judges the first peer that calls a release cleared. The others take its word. */
export function judgeClearing(seen: Observations, machine: Machine): void {
  const { chronicle, journal } = seen
  const { releases: facts } = (machine.peer as Peer).queries.annexOf(machine.id)
  for (const release of chronicle.releases) {
    if (release.wasCleared || !showsCleared(facts, release.entry)) continue
    const report = (text: string): void =>
      journal.report('law 8', `${machine.id} clears version ${release.version} ${text}`)
    const soaks = soakMsOf(release) > 0
    if (soaks && listHalts(seen, machine, release).length > 0) report('during its halt')
    judgeTestedClearing(seen, machine, release)
    release.wasCleared = true
    journal.note(`${machine.id} clears version ${release.version}`)
    if (!release.wasStarted) report('before any host has started it')
    if (chronicle.isOrdered('hasten', release) || chronicle.isOrdered('approve', release)) continue
    if (soaks) journal.meet('law 8: a release is cleared after a soak')
    if (soaks && release.servedMs < soakMsOf(release)) report('before the end of its soak')
  }
}

/**
 * A halt has to precede its release in the same step (SPEC S58). In these small fleets, the reporter's record usually fits into the
 * same message as the release, so the receiver alone would not show that a halt was left out.
 */
export function judgeSending(seen: Observations, machine: Machine, effects: readonly Effect[]): void {
  for (const [at, effect] of effects.entries()) {
    if (effect.type !== 'send' || effect.message.kind !== 'delta') continue
    const release = seen.chronicle.releases.at(-1)
    if (release === undefined || !effect.message.entries.includes(release.entry.bytes)) continue
    const halt = findCondemningHalt(seen, machine, release)
    if (halt === undefined || [machine.id, effect.to].includes(peerName(halt.reporter))) continue
    const sent = effects.slice(0, at).filter((one) => one.type === 'send')
    if (sent.some(({ to, message }) => to === effect.to && message.kind === 'halt')) continue
    seen.journal.report('law 2', `${machine.id} sends version ${release.version} to ${effect.to} without its halt`)
  }
}

/** Evidence is bounded. No host starts a release that is older than the current one, so the verdicts on later ones may displace it. */
function isDisplaced(chronicle: Chronicle, { version }: ShippedRelease): boolean {
  const later = chronicle.releases.filter((one) => one.version > version && one.wasServed && chronicle.isStanding(one))
  return later.length >= REPEATED_VERDICTS && later.some(({ wasCleared }) => wasCleared)
}

/** Judges a peer right after the step in which another one has sent it a release, because the next message may never arrive. */
export function judgeReceipt(seen: Observations, machine: Machine, sender: Machine, release: ShippedRelease): void {
  const halt = findCondemningHalt(seen, sender, release)
  if (halt === undefined || !seen.chronicle.isStanding(release) || isDisplaced(seen.chronicle, release)) return
  seen.journal.meet('law 2: a peer receives a halted release')
  seen.told[machine.index]!.inherit(halt)
  if (!HALTED.includes(askStanding(machine, release)))
    seen.journal.report('law 2', `${machine.id} receives version ${release.version} from ${sender.id} without its halt`)
}

/** A remedy may abort a good release that is the suspect, or whose guard holds back hosts that the next migration would wait for. */
function mayAbort({ chronicle, running }: Observations, { health = [] }: Status, release: ShippedRelease): boolean {
  if (!release.wasTroubled) return false
  const hasHostsBehind = [...chronicle.installed.values()].some((version) => version < release.version)
  // The next migration is that of the next release, or one that is queued.
  const isQueued = (one: ShippedRelease): boolean =>
    one.migrateOnce !== undefined && !one.wasServed && chronicle.isStanding(one)
  const migrates = chronicle.lastDeployed!.migrateOnce !== undefined || chronicle.releases.some(isQueued)
  if (hasHostsBehind && migrates) return true
  const hasWorkedOn = ({ index }: Machine): boolean => (release.requests.get(index)?.successes ?? 0) > 0
  // An outage of what has worked on every host is no reason to suspect the code.
  if (!release.hasUnclearTrouble && !hasHostsBehind && running.every(hasWorkedOn)) return false
  return health.some(({ versions }) =>
    versions.some((one) => one.version === release.version && one.origin === 'version')
  )
}

export function judgeRemedies(seen: Observations, machine: Machine, status: Status): void {
  const { fleetProblems = [] } = status
  const good = seen.chronicle.releases.slice(-JUDGED_RELEASES).filter((one) => isGood(seen, machine, one))
  for (const { kind, remedy = [] } of fleetProblems) {
    if (good.some(({ wasTroubled }) => wasTroubled))
      seen.journal.meet('law 10: the status has a problem while a good release has failed on a host')
    for (const { command } of remedy.flatMap(({ steps }) => steps)) {
      const [, name, argument] = command?.argv ?? []
      const aborted = name === 'abort' ? good.find(({ version }) => `${version}` === argument) : undefined
      if (aborted !== undefined && !mayAbort(seen, status, aborted))
        seen.journal.report('law 10', `the remedy for "${kind}" aborts the good version ${argument}`)
    }
  }
}
