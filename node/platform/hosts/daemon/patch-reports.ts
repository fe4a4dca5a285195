/**
 * Judges how the last patch of this host has ended, and publishes the result (SPEC C65). Root's record says what the patch did,
 * but only the peer sees whether the services return. These rules hold:
 *
 * - A patch has succeeded only when its turn is over and the services that were serving before it are serving again.
 * - A lasting failure is remembered until the next patch. A repair by hand does not clear it, because the other hosts would then
 *   install the same update.
 * - Only what happens after a repair counts against it.
 * - A patch that has not restarted a service remains the suspect for its next start, even if an attempt at a repair follows.
 */
import { existsSync } from 'node:fs'
import { formatSome } from '../../../../src/format.ts'
import {
  MAX_PATCH_NAME,
  MAX_PATCH_NAMES,
  type PatchReport,
  type PatchRun,
  SUSPECTED_MS,
  type UntriedPatch
} from '../../../../src/overlay/protocol/annex-reports.ts'
import { reportsTrouble } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { listClosedWindows } from '../../../../src/schedule/weekly-window.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { findRebootNeed } from '../../../base/os/reboot-need.ts'
import { repeat } from '../../../base/os/repeating.ts'
import type { Monitors } from '../../../peer/daemon/monitors.ts'
import type { ObjectsAndCalls } from '../../../peer/daemon/objects-and-calls.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import type { OwnProblem } from '../../../peer/status/problems/kinds.ts'
import { type PatchFailure, revertibleSchema } from '../../../peer/status/problems/patch-kinds.ts'
import { isDown, readableObjects } from '../../../peer/status/report/peer-status.ts'
import type { Servers } from '../../servers/daemon/servers.ts'
import { withoutArchitecture } from '../patching/apt-updates.ts'
import {
  type InstalledTimer,
  isAlive,
  isUnfinished,
  type PatchCheck,
  PatchFiles,
  type PatchRecord
} from '../patching/patch-files.ts'
import { PEER_UNIT } from '../patching/replaced-files.ts'

/** A store key. */
const PATCH_VERDICT = 'patch-verdict'
/** The timers of other hosts wait for this report, so it is published sooner than the others. */
const POLL_MS = 1_000
/** After a boot, a service may crash for a while until what it depends on has started. */
const LASTING_MS = 60_000
const MISSED_WINDOWS = 2
/** A host with many services would otherwise fill its annex. */
const MAX_UNTRIED = 4

export interface PatchVerdict {
  /** The record that was judged. */
  id?: string
  outcome?: 'patched' | 'not ready' | undefined
  /** The objects that were down before the patch, and are therefore not expected to return. */
  excused: string[]
  /** The objects that have had a fault under a failed patch, since the last successful one. */
  harmed?: string[]
  /** When the last successful patch began, in Unix milliseconds. */
  patchedAt?: number | undefined
  untried?: Record<string, UntriedPatch>
}

/** What the peer sees of its services. */
export interface Services {
  /** `working` means that a command is at work on the host, or that a reboot is due. */
  turn: 'none' | 'handing over' | 'working' | 'recovering' | 'stalled'
  /** The installed objects that are not serving, and those that have a fault. */
  down: string[]
  faulty: string[]
  /** The systemd unit of each object that has one. */
  units: Record<string, string>
  /** The version of each installed object. */
  versions: Record<string, number>
}

export interface PatchWatchInit {
  files: PatchFiles
  stored: PatchVerdict | undefined
  store(verdict: PatchVerdict): void
  /** Called when the work of a repair is over, with the objects whose earlier faults no longer count. */
  onRepaired(objects: readonly string[]): void
  observe(): Services
  findRebootNeed(): string | undefined
  now(): number
}

type Ending = { state: 'working' | 'patched' } | { state: 'failed'; cause: PatchFailure; detail?: string | undefined }

const NOT_READY = { state: 'failed', cause: 'not ready' } as const

const toSeconds = (ms: number): number => Math.floor(ms / 1000)
const firstNames = (names: readonly string[]): string[] =>
  names.slice(0, MAX_PATCH_NAMES).map((name) => name.slice(0, MAX_PATCH_NAME))

export class PatchWatch {
  report: PatchReport = {}
  problems: OwnProblem[] = []
  untried: Record<string, UntriedPatch> | undefined
  readonly #init: PatchWatchInit
  #verdict: PatchVerdict
  /** The objects that had a fault when no patch and no other work was under way. */
  #faultyBefore: string[] | undefined
  #faultySince: number | undefined
  /** The record whose repairs have been announced. A new process announces them again, because the last one may not have stored them. */
  #announced: string | undefined

  constructor(init: PatchWatchInit) {
    this.#init = init
    this.#verdict = init.stored ?? { excused: [] }
  }

  poll(): void {
    const { files, observe } = this.#init
    // A timer ends its run after the record has been written, so this order never pairs a finished run with an older record.
    const run = files.read('run')
    const isRunAlive = run !== undefined && !(run instanceof Error) && isAlive(run.process)
    const record = files.read('record')
    const services = observe()
    const ending = record && this.#judge(record, services)
    if (ending?.state === 'failed') this.#noteHarm(services)
    const isFine = ending === undefined || ending.state === 'patched'
    // A hand-over may make a server unready, and that server is still expected to return.
    if (isFine && services.turn !== 'working' && services.turn !== 'handing over') this.#faultyBefore = services.faulty
    const check = files.read('check')
    const timer = files.read('timer')
    const known = record instanceof Error ? undefined : record
    if (known !== undefined && ending?.state === 'patched') this.#forgetTried(known, services)
    this.untried = selectUntried(this.#verdict, services, this.#init.now())
    const { currentAt = 0, failure } = check instanceof Error ? {} : (check ?? {})
    const patchedAt = Math.max(this.#verdict.patchedAt ?? 0, isFine ? currentAt : 0)
    const usable = timer instanceof Error ? undefined : timer
    const { since: _, ...settings } = usable ?? {}
    this.report = {
      ...(ending && { last: summarize(known, ending) }),
      ...(patchedAt > 0 && { patchedAt: toSeconds(patchedAt) }),
      ...(usable && { timer: settings as InstalledTimer }),
      ...(usable && run && !(run instanceof Error) && { run: describeRun(run, isRunAlive, known) })
    }
    // Until its repair has taken effect, the failed patch remains the cause, and the version is not blamed.
    const isHarmed = services.faulty.some((one) => this.#verdict.harmed?.includes(one))
    if (ending?.state === 'failed') this.problems = [this.#describeFailure(known, ending, services)]
    else if (ending?.state === 'working' && isHarmed)
      this.problems = [this.#describeFailure(known, NOT_READY, services)]
    else if (timer instanceof Error) this.problems = [describeSkipped(timer.message)]
    else this.problems = timer === undefined ? [] : this.#findTimerProblems(timer, failure, patchedAt, known)
  }

  #judge(record: PatchRecord | Error, services: Services): Ending {
    if (record instanceof Error) return { state: 'failed', cause: 'unreadable', detail: record.message }
    if (record.id !== this.#verdict.id) {
      const excused = this.#faultyBefore ?? (this.#verdict.outcome === 'patched' ? [] : this.#verdict.excused)
      this.#remember({ id: record.id, outcome: undefined, excused })
      this.#faultySince = undefined
    }
    const { stage, failure: detail } = record
    if (detail !== undefined)
      return { state: 'failed', cause: stage === 'installing' ? 'installation' : 'restart', detail }
    if (!isUnfinished(record)) return this.#judgeServices(record, services)
    // The process may have stored its result and exited since the record was read.
    const isAtWork =
      isAlive(record.process) || JSON.stringify(this.#init.files.read('record')) !== JSON.stringify(record)
    return isAtWork ? { state: 'working' } : { state: 'failed', cause: 'interrupted' }
  }

  #judgeServices(record: PatchRecord, services: Services): Ending {
    const { turn, down, faulty } = services
    const now = this.#init.now()
    const { outcome, excused } = this.#verdict
    if (outcome !== undefined) return outcome === 'patched' ? { state: outcome } : NOT_READY
    // An object that was down before keeps the turn from ending.
    const awaitsTurn = turn !== 'none' && !down.some((one) => excused.includes(one))
    const hasFault = faulty.some((one) => !excused.includes(one)) || (awaitsTurn && turn === 'stalled')
    if (turn === 'working' && this.#faultySince === undefined) return { state: 'working' }
    if (turn !== 'working' && this.#announceRepairs(record, services)) return { state: 'working' }
    // Further work on a host that has shown a fault is a repair by hand.
    if (turn === 'working' || hasFault) {
      this.#faultySince ??= now
      if (turn === 'working' || now - this.#faultySince >= shortened(LASTING_MS))
        this.#remember({ outcome: 'not ready' })
      return NOT_READY
    }
    const detail = record.stage === 'rebooting' ? this.#init.findRebootNeed() : undefined
    if (detail !== undefined) return { state: 'failed', cause: 'reboot', detail }
    if (awaitsTurn || down.some((one) => !excused.includes(one)))
      return this.#faultySince === undefined ? { state: 'working' } : NOT_READY
    this.#remember({
      outcome: 'patched',
      patchedAt: record.at,
      harmed: [],
      untried: this.#addUntried(record, services)
    })
    return { state: 'patched' }
  }

  /** A patch cannot be the cause if it has installed nothing, or if the object was down before it. */
  #addUntried(record: PatchRecord, { versions }: Services): Record<string, UntriedPatch> {
    const { untried = {}, excused } = this.#verdict
    const { at, installed, packages } = summarize(record, { state: 'patched' })
    if (installed === 0) return untried
    const exposed = Object.entries(versions).filter(([object]) => !excused.includes(object))
    const added = exposed.map(([object, version]) => [object, { at, installed, packages, version }] as const)
    return { ...untried, ...Object.fromEntries(added) }
  }

  /** A restart clears the suspicion only once the object serves, because systemd also starts a unit that then crashes. */
  #forgetTried({ stage, restarted }: PatchRecord, { down, faulty, units, versions }: Services): void {
    // If an object had a fault before the patch and has recovered since, the peer or systemd has presumably restarted it.
    const isRestarted = (object: string): boolean =>
      stage === 'rebooting' || restarted.includes(units[object] ?? PEER_UNIT) || this.#verdict.excused.includes(object)
    const isWell = (object: string): boolean => object in versions && ![...down, ...faulty].includes(object)
    const all = Object.entries(this.#verdict.untried ?? {})
    const left = all.filter(([object]) => !(isRestarted(object) && isWell(object)))
    if (left.length < all.length) this.#remember({ untried: Object.fromEntries(left) })
  }

  /** Returns whether there was anything to announce, in which case what the peer has just seen is out of date. */
  #announceRepairs({ id, restarted }: PatchRecord, { units }: Services): boolean {
    if (this.#announced === id) return false
    this.#announced = id
    const { harmed = [], excused } = this.#verdict
    const started = excused.filter((one) => restarted.includes(units[one] ?? ''))
    const repaired = [...harmed, ...started]
    if (repaired.length > 0) this.#init.onRepaired(repaired)
    return repaired.length > 0
  }

  #noteHarm({ faulty }: Services): void {
    const { harmed = [], excused } = this.#verdict
    const added = faulty.filter((one) => !harmed.includes(one) && !excused.includes(one))
    if (added.length > 0) this.#remember({ harmed: [...harmed, ...added] })
  }

  #remember(change: Partial<PatchVerdict>): void {
    this.#verdict = { ...this.#verdict, ...change }
    this.#init.store(this.#verdict)
  }

  #describeFailure(
    record: PatchRecord | undefined,
    ending: Extract<Ending, { state: 'failed' }>,
    services: Services
  ): OwnProblem {
    const { cause, detail } = ending
    const { updates = [], suspects = [], isUnattended = false } = record ?? {}
    const names = suspects.length > 0 ? suspects : updates.map(({ name }) => withoutArchitecture(name))
    const only = names.length === 1 ? updates.find(({ name }) => withoutArchitecture(name) === names[0]) : undefined
    const isDown = services.faulty.some((one) => !this.#verdict.excused.includes(one))
    const facts = {
      cause,
      isUnattended,
      hasStopped: isDown || cause === 'restart' || cause === 'not ready',
      packages: formatSome(names),
      ...revertibleSchema.safeParse({ package: names[0], from: only?.from }).data
    }
    // The text of a failed installation already names its packages.
    const isRedundant = cause === 'installation' && suspects.length > 0
    return {
      kind: 'patch-failed',
      subject: {},
      severity: 'bad',
      facts,
      ...(detail !== undefined && !isRedundant && { detail })
    }
  }

  #findTimerProblems(
    timer: InstalledTimer,
    failure: PatchCheck['failure'],
    patchedAt: number,
    record: PatchRecord | undefined
  ): OwnProblem[] {
    if (failure !== undefined && failure.at > Math.max(timer.since, record?.at ?? 0))
      return [describeSkipped(failure.text)]
    const missed = listClosedWindows(timer, Math.max(timer.since, patchedAt), this.#init.now())
    if (missed.length < MISSED_WINDOWS) return []
    const { run } = this.report
    const hasRun = run !== undefined && 1000 * run.window >= missed.at(-1)!
    const detail = hasRun ? run.reason : 'its timer did not run in the last window'
    return [{ kind: 'patch-missed', subject: {}, severity: 'poor', facts: {}, ...(detail !== undefined && { detail }) }]
  }
}

/** Returns the suspects that are published. Those of objects that have a fault come first. */
function selectUntried(
  { untried = {} }: PatchVerdict,
  { faulty, versions }: Services,
  now: number
): PatchWatch['untried'] {
  const selected = Object.entries(untried)
    .filter(([object, { version, at }]) => version === versions[object] && now - 1000 * at <= SUSPECTED_MS)
    .toSorted(([a], [b]) => Number(faulty.includes(b)) - Number(faulty.includes(a)))
    .slice(0, MAX_UNTRIED)
  return selected.length === 0 ? undefined : Object.fromEntries(selected)
}

const describeSkipped = (detail: string): OwnProblem => ({
  kind: 'patch-skipped',
  subject: {},
  severity: 'poor',
  facts: {},
  detail
})

const summarize = (record: PatchRecord | undefined, { state }: Ending): NonNullable<PatchReport['last']> => ({
  at: toSeconds(record?.at ?? 0),
  state,
  installed: record?.updates.length ?? 0,
  packages: firstNames(record?.updates.map(({ name }) => name) ?? []),
  restarted: firstNames(record?.restarted ?? []),
  rebooted: record?.stage === 'rebooting',
  ...(record?.settings && { settings: record.settings })
})

/** A reboot or a crash ends a run before it can store its result. */
function describeRun(
  { window, state, reason }: PatchRun,
  isRunAlive: boolean,
  record: PatchRecord | undefined
): PatchRun {
  if (isRunAlive || state === 'done' || state === 'skipped') return { window, state, ...(reason && { reason }) }
  const hasBegun = record !== undefined && toSeconds(record.at) >= window
  return hasBegun ? { window, state: 'done' } : { window, state: 'skipped', reason: 'its timer was interrupted' }
}

function observe({ core, servers }: Pick<Below, 'core' | 'servers'>): Services {
  const { turn } = core.annexOf(core.id)
  const installed = Object.entries(readableObjects(core.versionVector)).filter(([, { version }]) => version > 0)
  const after = turn?.hasFailed === true ? 'stalled' : 'recovering'
  const held = core.outage?.stage === 'handing over' ? 'handing over' : after
  return {
    turn: core.turn?.held?.stage === 'working' ? 'working' : core.outage === undefined ? 'none' : held,
    down: installed.filter(([, { serving }]) => !serving).map(([name]) => name),
    faulty: installed
      .filter(([, one]) => (isDown(one) && reportsTrouble(one)) || one.crashes !== undefined)
      .map(([name]) => name),
    versions: Object.fromEntries(installed.map(([name, { version }]) => [name, version])),
    units: Object.fromEntries(
      installed.flatMap(([name]) => {
        const unit = servers.unitOf(name)
        return unit === undefined ? [] : [[name, unit.name]]
      })
    )
  }
}

type Below = Pick<Resources, 'snapshot'> &
  Pick<RunningCore, 'core' | 'now' | 'post'> &
  Pick<Monitors, 'annex' | 'problems'> &
  Pick<ObjectsAndCalls, 'objects'> & { servers: Pick<Servers, 'unitOf'> }

export function publishPatches({ snapshot, core, now, post, objects, servers, annex, problems }: Below): void {
  const files = new PatchFiles()
  const watch = new PatchWatch({
    files,
    stored: snapshot.get(PATCH_VERDICT) as PatchVerdict | undefined,
    store: (verdict) => annex.remember(PATCH_VERDICT, JSON.parse(JSON.stringify(verdict)), null),
    onRepaired: (repaired) => {
      annex.forgetRestarts(repaired)
      for (const object of repaired) {
        objects.onRepaired(object)
        post({ type: 'repaired', object })
      }
    },
    observe: () => observe({ core, servers }),
    // A directory that cannot be read does not show that the reboot has worked.
    findRebootNeed: () => {
      try {
        return findRebootNeed()
      } catch (error) {
        return `the kernel cannot be checked (${(error as Error).message})`
      }
    },
    now
  })
  let endPolls: (() => void) | undefined
  const summary = (): string => JSON.stringify([watch.report, watch.problems, watch.untried])
  const publishNews = (): void => {
    const before = summary()
    watch.poll()
    if (summary() !== before) annex.publishChanges()
  }
  problems.add(() => watch.problems)
  annex.addFields(() => {
    // Most hosts are never patched, and their peers should not wake up for it.
    if (endPolls === undefined) {
      watch.poll()
      if (existsSync(files.directory)) endPolls = repeat(POLL_MS, publishNews)
    }
    return { patch: watch.report, untriedPatches: watch.untried }
  })
  annex.onClose(() => endPolls?.())
}
