/**
 * Adds to a simulated core what the daemon adds to a real one: its own problems, its annex, its status and its rehearsals. All but
 * the rehearsals are the product's code, so an episode's operator reads the same problems and remedies as a real operator.
 */

import { pino } from 'pino'
import { OwnAnnex, RESTARTS } from '../../../node/peer/daemon/reports/own-annex.ts'
import { OwnProblems } from '../../../node/peer/daemon/reports/own-problems.ts'
import { findLostBundles, findPostponed } from '../../../node/peer/daemon/reports/own-reports.ts'
import { findUnreversed } from '../../../node/peer/daemon/reports/server-report.ts'
import { ServerTroubles } from '../../../node/peer/daemon/reports/server-troubles.ts'
import { groupProblems } from '../../../node/peer/daemon/reports/setting-checks.ts'
import { fromSetting } from '../../../node/peer/status/problems/setting-problems.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { type StatusInit, statusOf } from '../../../node/peer/status/report/status-report.ts'
import { RolloutProgress } from '../../../node/peer/status/rollout/rollout-progress.ts'
import { listCorrected } from '../../../node/platform/applications/daemon/corrected-releases.ts'
import { findUnitProblems } from '../../../node/platform/servers/units/unit-problems.ts'
import { type ForgottenMarks, RecordedPeer } from '../../../sim/checks/forgotten-marks.ts'
import { SIMULATED_RELEASE } from '../../../sim/fleet/simulator.ts'
import { EventKind } from '../../../sim/kernel/event-queue.ts'
import type { Machine } from '../../../sim/machine/machine.ts'
import { OBJECT, UNIT } from '../../../sim/swarm/toy-runner.ts'
import type { Authority, Effect, Event, EventOf, Persist } from '../../../src/overlay/protocol/events.ts'
import { type HaltingFinding, haltedBy } from '../../../src/upgrade/peer-rehearsal.ts'

const SILENT = pino({ enabled: false })
const REHEARSAL_MS = 5000
const COMPARISON_MS = 3000
/** A comparison skips what has not changed. */
const CLEAN_COMPARISON_MS = 50
const DATABASE_REHEARSAL_MS = 20_000

export const FINDING_IDS = { data: 'Store:lost:prefix:items', values: 'Store:response:get' } as const
/** A version that loses data also changes a response, so that the operator can accept the one without the other. */
const FINDINGS: readonly HaltingFinding[] = [
  { id: FINDING_IDS.data, rank: 'data', level: 'data', text: 'entries went missing' },
  { id: FINDING_IDS.values, rank: 'values', level: 'responses', text: 'calls got a different response' }
]

export interface DaemonHost {
  machine: Machine
  /** Records the peer's inputs, for the search for missed notifications. */
  marks?: ForgottenMarks | undefined
  recordIn?: StatusInit['recordIn']
  isUnitStopped(): boolean
  doHooksDisagree(): boolean
  losesData(version: number): boolean
  /** Copies the shared database, and returns what the migration will show there. @param number that of the core's request */
  rehearseDatabase?(version: number, number: number): readonly HaltingFinding[]
  /** Whether the host cannot rehearse its own files. @default false */
  lacksSandbox?: boolean
  /** Returns what a comparison of the real data finds, or what remains of that after a control. @default what a rehearsal finds there */
  compare?(object: string, version: number, step: 'compare' | 'control'): readonly HaltingFinding[]
  hasRollback(version: number): boolean
  onAlarm(name: string): void
  /** Called after each step. @param head the newest version that the peer had before it */
  onStep?(event: Event, effects: readonly Effect[], head: number): void
  /** Called when the peer has counted an exit as a crash, or has raised an alarm for it. */
  onCrash(): void
}

export class SimulatedDaemon extends RecordedPeer {
  readonly #host: DaemonHost
  readonly #problems: OwnProblems
  readonly #annex: OwnAnnex
  readonly #startedAtMs: number

  constructor(host: DaemonHost, authority: Authority) {
    const { machine } = host
    super(machine.init, authority, machine.disk, host.marks)
    this.#host = host
    this.#startedAtMs = machine.kernel.now
    const now = (): number => machine.clockMs
    const since = new Date(now()).toISOString()
    const findSettings = () => [
      ...findUnreversed(this.queries),
      ...groupProblems(this.queries, '--group', machine.init.group)
    ]
    const listSettings = () => findSettings().map((one) => fromSetting({ ...one, since }))
    this.#problems = new OwnProblems(now, listSettings, (object) => this.queries.removed.has(object))
    this.#problems.add(() => findPostponed(this.queries))
    this.#problems.add(() => findLostBundles(this.queries))
    this.#problems.add(() => {
      const unit = { name: UNIT, troubles: { isStopped: host.isUnitStopped() } }
      return findUnitProblems(OBJECT, unit, this.queries.turn?.held !== undefined, now())
    })
    const withheldRestart = { canProbe: false, isReady: true, reason: 'the "alive" hook fails' }
    const processOf = () => (host.doHooksDisagree() ? { withheldRestart } : undefined)
    const troubles = new ServerTroubles({ core: this.queries, processOf, stored: {}, store: () => undefined, now })
    this.#problems.add(() => troubles.problems())
    const commit = ({ put }: Persist): void => {
      for (const [key, value] of put) machine.disk.set(key, value)
    }
    this.#annex = new OwnAnnex({
      ...{ core: this.queries, store: { commit }, snapshot: machine.disk, log: SILENT, now },
      post: (event) => this.#post(0, event),
      faults: () => this.#problems.faults()
    })
  }

  override step(event: Event, now: number): Effect[] {
    const { disk } = this.#host.machine
    const counted = disk.get(RESTARTS)
    if (event.type === 'died') this.#annex.onDied(event)
    const head = this.queries.log.head.version
    const effects = super.step(event, now)
    this.#host.onStep?.(event, effects, head)
    if (event.type === 'unpacked' || this.queries.log.head.version !== head) this.#postCorrected()
    const isAlarmed = effects.some((effect) => effect.type === 'alarm' && effect.name === 'ObjectFailing')
    if (isAlarmed || disk.get(RESTARTS) !== counted) this.#host.onCrash()
    for (const effect of effects) if (effect.type === 'rehearsal') this.#rehearse(effect)
    for (const effect of effects) if (effect.type === 'alarm') this.#host.onAlarm(effect.name)
    // The episode decides how a smoke test or a rehearsal ends, so the machine must not perform them too.
    return effects.filter(({ type }) => type !== 'smoke-test' && type !== 'rehearsal')
  }

  publishReports(): void {
    this.#annex.publishChanges()
    this.#postCorrected()
  }

  #postCorrected(): void {
    for (const event of listCorrected(this.queries, (manifest) => this.#host.recordIn?.(manifest))) this.#post(0, event)
  }

  status(): Status {
    const { machine, hasRollback, recordIn } = this.#host
    // A status signs the pending record, and the replay for M76 has to do that at the same moment.
    this.sign()
    return statusOf({
      peer: this.queries,
      now: machine.clockMs,
      upMs: machine.kernel.now - this.#startedAtMs,
      tally: new RolloutProgress((peer) => this.queries.neighbours.isUnreachable(peer)).of(this.queries),
      problems: this.#problems.current(),
      rollbackIn: ({ content }) => (hasRollback(content.version) ? '' : null),
      ...(recordIn && { recordIn }),
      ...{ release: SIMULATED_RELEASE, http: null, sandbox: { bwrap: 'bwrap' }, joined: true, relaying: undefined },
      ...{ alarms: [], sent: {}, calls: [], answered: [], guests: [] },
      bundles: { usedBytes: 0, quotaBytes: 1, sentBytes: 0 },
      failure: () => undefined,
      unavailable: () => ({ unavailableMs: [], unavailableAt: [], cutCalls: 0 }),
      progress: () => 0
    })
  }

  #rehearse({ object, entry, number, request }: Extract<Effect, { type: 'rehearsal' }>): void {
    const event = { type: 'rehearsal', object, number } as const
    if (request.step === 'read')
      this.#post(10, { ...event, wish: { peers: 'canaries', limitMs: 60_000, hasForm: false } })
    if (request.step === 'read' || request.step === 'cancel') return
    const { version } = this.queries.log.chain.find(({ hash }) => hash === entry)!
    if (request.step !== 'run') return this.#compare(event, version, request.step)
    const hasSandbox = this.#host.lacksSandbox !== true
    // Every other release changes the data.
    const needsRollback = hasSandbox && request.lacksRollback && version % 2 === 0
    if (needsRollback) return this.#post(REHEARSAL_MS, { ...event, needsRollback })
    const { database } = request
    const inDatabase = database === undefined ? [] : this.#host.rehearseDatabase!(version, number)
    const inFiles = hasSandbox && database !== 'alone' && this.#host.losesData(version) ? FINDINGS : []
    const findings = [...inDatabase, ...inFiles]
    if (findings.length > 0) this.#host.machine.onFailed(version)
    const result = {
      version,
      ...(hasSandbox ? { scope: request.scope, compared: 'its data' } : { scope: 'conversions' as const }),
      ...(database && { hasDatabase: true as const }),
      notes: [],
      skipped: [],
      ...haltedBy(findings)
    }
    const durationMs = database === undefined ? REHEARSAL_MS : DATABASE_REHEARSAL_MS
    this.#post(durationMs, { ...event, result, lists: { findings, notCompared: [] } })
  }

  #compare(event: EventOf<'rehearsal'>, version: number, step: 'compare' | 'control'): void {
    const { compare, losesData, machine } = this.#host
    const findings = compare?.(event.object, version, step) ?? (losesData(version) ? FINDINGS.slice(0, 1) : [])
    if (findings.length > 0) machine.onFailed(version)
    const kind = { scope: 'conversions', comparison: 'done', compared: 'its data' } as const
    const result = { ...kind, version, notes: [], skipped: [], ...haltedBy(findings) }
    const durationMs = findings.length > 0 ? COMPARISON_MS : CLEAN_COMPARISON_MS
    this.#post(durationMs, { ...event, result, lists: { findings, notCompared: [] } })
  }

  #post(delayMs: number, event: Event): void {
    const { kernel, index, process } = this.#host.machine
    kernel.after(delayMs, EventKind.completion, index, process, event)
  }
}
