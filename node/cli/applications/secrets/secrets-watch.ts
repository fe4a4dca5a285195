/** Observes a service on one host, before and after its restart with new secrets (SPEC C68). */

import { conditionsOf, type Schedule, type Worse } from '../../../../src/schedule/schedule.ts'
import { DEFAULT_WORSE, exceedsLimits } from '../../../../src/schedule/traffic-comparison.ts'
import { isUnmetNeed } from '../../../../src/wait-kinds.ts'
import { isSwitching, listWorkers } from '../../../peer/status/report/peer-status.ts'
import type { SecretsState } from './secrets-host.ts'
import type { RestartEnding } from './secrets-restart.ts'
import {
  addRequests,
  type Comparison,
  conclude,
  countReal,
  ENOUGH_REQUESTS,
  FLAWLESS,
  findNewFault,
  findWorsening,
  isHarmless,
  NO_REQUESTS,
  PROCESS,
  type Reading,
  type Requests,
  type Verdict
} from './secrets-verdict.ts'

/** The soak of the default schedule. A longer one does not apply, because the old secret may be about to expire. */
const LONGEST_MS = 60_000
/** After this long without a real request, no more are expected. */
const SILENCE_MS = 15_000

/** `soak` is for the canary, `requests` for a host that no other one has vouched for, and `glance` for the rest. */
export type Depth = 'soak' | 'requests' | 'glance'

export interface WatchInit {
  object: string
  schedule: Schedule
  /** Returns undefined if the host cannot be observed at the moment. */
  read(): Promise<Reading | undefined>
  /** Shows what is awaited, and waits until the next reading is due. */
  pause(activity: string): Promise<void>
  /** A monotonic clock in milliseconds. */
  now(): number
}

function countSince(first: Reading, { peer, totals }: Reading): Requests | undefined {
  if (first.totals === undefined || totals === undefined) return undefined
  // A peer that has restarted counts from zero.
  return peer.incarnation === first.peer.incarnation ? addRequests(totals, first.totals, -1) : totals
}

export class HostWatch {
  readonly #init: WatchInit
  readonly #soakMs: number
  readonly #limits: Worse

  constructor(init: WatchInit) {
    const { when, constraints } = init.schedule
    const soaks = [...conditionsOf(when)].map((one) => ('soakMs' in one ? one.soakMs : 0))
    const limits = constraints.flatMap((one) => (one.kind === 'guard' ? (one.worse ?? []) : []))
    this.#init = init
    this.#soakMs = Math.max(...soaks)
    this.#limits = limits[0] ?? DEFAULT_WORSE
  }

  /** Returns what the host is compared with. The failures that an earlier faulty file has caused must not excuse the next one. */
  async readBaseline({
    isOnTrial,
    isRestored
  }: Pick<SecretsState, 'isOnTrial' | 'isRestored'>): Promise<Reading | undefined> {
    const reading = await this.#init.read()
    if (reading === undefined) return undefined
    const { usual = FLAWLESS } = reading.peer.traffic[this.#init.object] ?? {}
    if (isOnTrial) return { ...reading, faults: new Map(), recent: usual, isOnTrial }
    if (!isRestored || !exceedsLimits(reading.recent, usual)) return reading
    const sample = await this.#sample(reading)
    const stillFails = sample.failed > 0
    return { ...reading, recent: stillFails ? sample : usual }
  }

  /** Whether a working service runs with the file that its host has. An interrupted command may have left that file without a verdict. */
  async provesPresentFile(
    before: Reading,
    { isOnTrial, isOrdered }: Pick<SecretsState, 'isOnTrial' | 'isOrdered'>
  ): Promise<boolean> {
    if (!isOnTrial) return true
    if (!isOrdered || before.peer.turn !== undefined) return false
    return isHarmless(await this.judge(before, 'requests'))
  }

  async #sample(first: Reading): Promise<Requests> {
    const { now, pause } = this.#init
    let sample = NO_REQUESTS
    for (const end = now() + SILENCE_MS; now() < end && countReal(sample) < ENOUGH_REQUESTS;) {
      await pause('counting its failures before the change')
      sample = countSince(first, (await this.#init.read()) ?? first) ?? sample
    }
    return sample
  }

  /** A restart may also fail for the lack of a permit, which says nothing about the file. */
  async judgeFailedRestart(before: Reading, { run, isLate, reason }: RestartEnding): Promise<Verdict | undefined> {
    if (run === undefined || isLate === true) return undefined
    const now = await this.#awaitReading()
    if (now === undefined || before.faults.has(PROCESS)) return undefined
    const hasFailed = now.peer.restarts?.some((one) => one.run === run && one.outcome === 'failed')
    const fault = findNewFault(before, now) ?? (hasFailed === true ? reason : undefined)
    return fault === undefined ? undefined : { kind: 'worse', reason: fault }
  }

  /** A single lost response must not leave the host with a faulty file. */
  async #awaitReading(): Promise<Reading | undefined> {
    const { now, pause, read } = this.#init
    for (const end = now() + LONGEST_MS; ; await pause('waiting for its peer')) {
      const reading = await read()
      if (reading !== undefined || now() >= end) return reading
    }
  }

  /** Watches a service that has just restarted. @param baseline undefined if it was not observed before, which excuses no failure */
  async judge(baseline: Reading | undefined, depth: Depth): Promise<Verdict> {
    const { object, now: clock, pause } = this.#init
    const began = clock()
    let first: Reading | undefined
    let seenAt = began
    let heard = { real: 0, at: began }
    for (; ; await pause(`watching it for up to a minute (${heard.real} real requests so far)`)) {
      const now = await this.#init.read()
      const watchedMs = clock() - began
      if (now === undefined) {
        if (clock() - seenAt < LONGEST_MS) continue
        return { kind: 'unobserved', reason: 'its peer cannot be reached any more' }
      }
      first ??= now
      seenAt = clock()
      const before = baseline ?? { ...first, faults: new Map(), recent: NO_REQUESTS }
      const record = now.peer.objects[object]!
      if (isSwitching(record) || record.version !== first.peer.objects[object]!.version)
        return this.#judgeUpgrade(baseline)
      const comparison = {
        before,
        now: this.#addCrashes(first, now),
        requests: countSince(first, now),
        limits: this.#limits
      }
      const real = countReal(comparison.requests ?? NO_REQUESTS)
      if (real !== heard.real) heard = { real, at: clock() }
      if (watchedMs >= LONGEST_MS || findWorsening(comparison) !== undefined) return this.#conclude(comparison, depth)
      if (depth === 'soak' && this.#isSoaking(now, watchedMs)) continue
      if (depth === 'glance' || !this.#awaitsRequests(comparison, clock() - heard.at))
        return this.#conclude(comparison, depth)
    }
  }

  /** A release that has waited for the file is expected to go on, and its own roll-out judges it. */
  #judgeUpgrade(baseline: Reading | undefined): Verdict {
    const { why, target } = baseline?.peer.objects[this.#init.object] ?? {}
    if (isUnmetNeed(why?.kind)) return { kind: 'untested', reason: `it goes on to version ${target}, which has waited` }
    return { kind: 'unobserved', reason: 'it took another version while it was watched' }
  }

  /** Some workers exit with 0 if they cannot log in. So does one with a backlog and a limit of jobs, so this counts only after a soak. */
  #conclude(comparison: Comparison, depth: Depth): Verdict {
    const verdict = conclude(comparison)
    const { before, now } = comparison
    const hasHadTime = depth === 'soak' || before.isOnTrial === true
    if (!hasHadTime || !isHarmless(verdict) || before.faults.size > 0) return verdict
    const listExiting = ({ peer }: Reading): string[] =>
      listWorkers(peer, this.#init.object).flatMap(({ name, exitsAtOnce }) => (exitsAtOnce ? name : []))
    const excused = before.isOnTrial ? [] : listExiting(before)
    const name = listExiting(now).find((one) => !excused.includes(one))
    return name === undefined
      ? verdict
      : { kind: 'worse', reason: `the worker ${name} now exits right after each start` }
  }

  /** A process that keeps crashing may be up at each reading. */
  #addCrashes(first: Reading, now: Reading): Reading {
    const countOf = ({ peer }: Reading): number => peer.objects[this.#init.object]!.crashes ?? 0
    // The count includes the crashes of a worker.
    if (now.faults.size > 0 || countOf(now) <= countOf(first)) return now
    return { ...now, faults: new Map([[PROCESS, `it crashed ${countOf(now)} times in a row`]]) }
  }

  /** Waiting shows nothing about a service that has neither clients nor workers. */
  #isSoaking({ peer, totals = NO_REQUESTS }: Reading, watchedMs: number): boolean {
    const { object } = this.#init
    const served = countReal(totals) + (peer.traffic[object]?.served ?? 0)
    const isInUse = served > 0 || listWorkers(peer, object).length > 0
    return isInUse && watchedMs < this.#soakMs
  }

  #awaitsRequests({ before, now, requests = NO_REQUESTS, limits }: Comparison, silentMs: number): boolean {
    if (silentMs >= SILENCE_MS) return false
    const hasClients = ({ peer }: Reading): boolean => (peer.traffic[this.#init.object]?.perSecond ?? 0) > 0
    // The rate lags by some seconds.
    const sinceBaseline = countReal(countSince(before, now) ?? NO_REQUESTS)
    if (sinceBaseline === 0 && ![before, now].some(hasClients)) return false
    // A few failures may be chance, so it takes more requests to tell.
    return countReal(requests) < (exceedsLimits(requests, before.recent, limits) ? limits.calls : ENOUGH_REQUESTS)
  }
}
