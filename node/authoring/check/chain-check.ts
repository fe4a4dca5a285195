/**
 * Runs the specification-free check on a packed upgrade: first on a group if its classes call each other (SPEC Q44), then on
 * each class alone (SPEC Q39), and then on the invariants (SPEC Q50). The check calls the author's code with generated arguments, so it runs in child processes that cannot
 * write outside their directories, start programs or use the network. The network is blocked only if the permission model of the
 * installed version of Node covers it.
 */

import { fork } from 'node:child_process'
import { mkdtemp, realpath } from 'node:fs/promises'
import { getCompileCacheDir } from 'node:module'
import { dirname, extname, join } from 'node:path'
import type { GroupEvidence, GroupReport } from '../../../src/spec/group/group-check.ts'
import type { InvariantEvidence, InvariantsReport } from '../../../src/spec/group/invariants.ts'
import type { Finding } from '../../../src/spec/invisibility/findings.ts'
import type { InvisibilityReport } from '../../../src/spec/invisibility/invisibility.ts'
import { TRYING_LARGE_VALUES } from '../../../src/spec/invisibility/large-values.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { LOADING } from '../../base/startup/loading.ts'
import { buildStandIn } from '../pack/modules/author-modules.ts'
import type { ChildOutcome, ChildWork, Subject } from './chain-child.ts'
import { type ChainInput, type ChainPlan, type GroupClass, planCheck } from './chain-input.ts'
import { awaitOutcome, type Progress } from './child-process.ts'
import { describePeerCalls, type PeerCalls } from './peer-calls.ts'
import { stuckIn, UNUSUAL_CALL } from './watchdog.ts'

export interface ChainReport extends InvisibilityReport, PeerCalls {
  className: string
  version: number
  /** The methods that `upgrade.ts` lists under `changes`. */
  changes: readonly string[]
  /** What the check of a group has covered. All classes of that group have the same value. */
  group?: GroupEvidence
  invariants?: InvariantEvidence
  /** Set if the class was compared with no other version, and has a report only because of its invariants. */
  isUncompared?: true
}

export interface ChainEffort {
  histories: number
  seed: number
}

/** `stuck` names the step that did not finish, if that is the cause. */
type Outcome<Report> = { report: Report } | { failed: string; stuck?: string }

type SharedWork = ChainEffort & Pick<ChildWork, 'standIn'>

type WithGaps = { gaps: string[] }

const CHILD = join(import.meta.dirname, `chain-child${extname(import.meta.filename)}`)
/** When a method loops, the check restarts without that method. This is the maximum number of such restarts. */
const MAX_EXCLUDED = 3
/** The report of a fatal error ends with a native stack trace of a few kilobytes. */
const MAX_LAST_WORDS = 16_384
const NOTHING = {
  histories: 0,
  compared: 0,
  comparedWithRollback: 0,
  methods: [],
  findings: [],
  intended: [],
  gaps: []
}

export async function checkChains(input: ChainInput, effort: ChainEffort, progress: Progress): Promise<ChainReport[]> {
  const mayHaveReport = (one: ClassUpgrade): boolean => one.from !== null || decodeVersion(one).isClass
  if (!input.upgrade.content.classes.some(mayHaveReport)) return []
  return await withScratchDirectory('chain', async (directory) => {
    const { chains, group: classes, invariants } = await planCheck(input, directory)
    const standIn = await buildStandIn(input.standIn, directory)
    const children = new Children(await realpath(directory), { ...effort, standIn }, progress)
    const group = classes.length === 0 ? undefined : await children.checkGroup<GroupReport>('group', classes)
    const reports: ChainReport[] = []
    for (const plan of chains) {
      const { className, version, changes } = plan
      const samples = group !== undefined && 'report' in group ? group.report.samples : new Map()
      const alone = plan.versions.length === 0 ? { report: NOTHING } : await children.checkClass(plan, samples)
      const found =
        'report' in alone ? alone.report : { ...NOTHING, findings: [describeCrash('the check', alone.failed)] }
      const gaps = [...plan.gaps, ...found.gaps]
      reports.push({ className, version, changes, ...found, ...describePeerCalls(plan), gaps })
    }
    if (group !== undefined) addGroupOutcome(reports, classes, group)
    if (invariants.length > 0) addInvariants(reports, invariants, await children.checkGroup('invariants', invariants))
    return reports
  })
}

function addGroupOutcome(reports: ChainReport[], classes: readonly GroupClass[], group: Outcome<GroupReport>): void {
  if (!classes.some(({ role }) => role === 'upgraded'))
    reports.push(...classes.filter(({ role }) => role === 'added').map(createAddedReport))
  const members = reports.filter((one) => classes.some(({ className }) => className === one.className))
  if ('failed' in group) members[0]!.findings.push(describeCrash('the check of calls between peers', group.failed))
  else for (const report of members) addGroup(report, group.report)
}

function addInvariants(
  reports: ChainReport[],
  classes: readonly GroupClass[],
  outcome: Outcome<InvariantsReport>
): void {
  const reportOf = (className: string): ChainReport => {
    const { version } = classes[0]!
    if (!reports.some((one) => one.className === className))
      reports.push({ ...NOTHING, className, version, changes: [], callsPeers: false, notes: [], isUncompared: true })
    return reports.find((one) => one.className === className)!
  }
  if ('failed' in outcome) {
    const report = reportOf(classes[0]!.className)
    report.findings = [...report.findings, describeCrash('the check of the invariants', outcome.failed)]
    return
  }
  for (const [at, { className, findings, notes, ...evidence }] of outcome.report.classes.entries()) {
    const report = reportOf(className)
    report.invariants = evidence
    report.findings = [...report.findings, ...findings]
    report.notes = [...report.notes, ...notes]
    report.gaps = [...report.gaps, ...(at === 0 ? outcome.report.gaps : [])]
    report.methods = report.methods.filter(({ method, gap }) => gap === null || !evidence.names.includes(method))
  }
}

/** An added class has no earlier version to be compared with alone, so only the group can exercise its methods. */
function createAddedReport(plan: GroupClass): ChainReport {
  const { className, version, changes, versions, target } = plan
  const gap = 'no generated call has succeeded in the group'
  const methods = Object.entries(versions[target]!.methods).map(([method, signature]) => {
    return { method, version, compared: 0, gap, isTyped: signature !== null }
  })
  return { ...NOTHING, className, version, changes, methods, ...describePeerCalls(plan) }
}

function describeCrash(what: string, cause: string): Finding {
  return {
    severity: 'unchecked',
    rule: 'crash',
    text: `${what} has stopped, because ${cause}`,
    history: [],
    declare: []
  }
}

/** Adds the findings of the group to the report of a class, and closes the gaps of the methods that the group has exercised. */
function addGroup(report: ChainReport, { findings, compared, intended, samples: _, ...evidence }: GroupReport): void {
  const { className } = report
  report.group = evidence
  // If the class does not start alone either, its own report says whether that is due to this machine.
  const own = findings.filter((one) => one.className === className && (one.rule !== 'start' || report.histories > 0))
  report.findings = [...report.findings, ...own]
  const declared = report.changes.filter((method) => intended.has(`${className}.${method}`))
  report.intended = [...new Set([...report.intended, ...declared])].sort()
  report.methods = report.methods.map((one) => {
    const count = compared.get(`${className}.${one.method}@${one.version}`) ?? 0
    if (one.gap === null || count === 0) return one
    report.compared += count
    return { method: one.method, version: one.version, compared: count, gap: null, isTyped: one.isTyped }
  })
}

/** Runs the child processes of one check. */
class Children {
  readonly #directory: string
  readonly #shared: SharedWork
  readonly #progress: Progress

  constructor(directory: string, shared: SharedWork, progress: Progress) {
    this.#directory = directory
    this.#shared = shared
    this.#progress = progress
  }

  /** A method that loops is left out in that version. The search then reports it unless the previous version loops too. */
  checkGroup<Report extends WithGaps>(
    check: 'group' | 'invariants',
    classes: readonly GroupClass[]
  ): Promise<Outcome<Report>> {
    const methods = classes.flatMap(({ className, versions }) =>
      versions.flatMap(({ version, methods }) => Object.keys(methods).map((name) => `${className}.${name}@${version}`))
    )
    return this.#runWithoutLoops({ check, classes }, methods, async () => true)
  }

  /** A method that loops is left out, unless it loops only since the upgrade. */
  checkClass(plan: ChainPlan, samples: GroupReport['samples']): Promise<Outcome<InvisibilityReport>> {
    const methods = plan.versions.flatMap(({ methods }) => Object.keys(methods))
    const isExcused = async (method: string, stuck: string, excluded: ReadonlySet<string>): Promise<boolean> => {
      if (stuck.includes(UNUSUAL_CALL) || !Object.hasOwn(plan.versions[plan.target - 1]!.methods, method)) return true
      return 'failed' in (await this.#run({ check: 'released', plan, samples }, excluded))
    }
    return this.#runWithoutLoops({ check: 'class', plan, samples }, methods, isExcused)
  }

  async #runWithoutLoops<Report extends WithGaps>(
    subject: Subject,
    methods: readonly string[],
    isExcused: (method: string, stuck: string, excluded: ReadonlySet<string>) => Promise<boolean>
  ): Promise<Outcome<Report>> {
    const excluded = new Set<string>()
    const most = 'classes' in subject ? 2 * MAX_EXCLUDED : MAX_EXCLUDED
    for (;;) {
      const outcome = await this.#run<Report>(subject, excluded)
      if ('report' in outcome || outcome.stuck === undefined || excluded.size === most) return outcome
      const { stuck } = outcome
      const method = methods.find((one) => stuck.startsWith(`${one}@`) || stuck.startsWith(`${one} `))
      if (method === undefined) return outcome
      if (!(await isExcused(method, stuck, excluded))) return { failed: `${stuck}, unlike in the previous version` }
      excluded.add(method)
    }
  }

  /** Correct code may be too slow for a large value, so a process that fails on those runs again without them. */
  async #run<Report extends WithGaps>(subject: Subject, excluded: ReadonlySet<string>): Promise<Outcome<Report>> {
    let isLarge = false
    const outcome = await this.#runChild<Report>({ ...subject, excluded, hasLargeValues: true }, (text, share) => {
      isLarge = text === TRYING_LARGE_VALUES
      this.#progress(text, share)
    })
    if ('report' in outcome || !isLarge) return outcome
    const again = await this.#runChild<Report>({ ...subject, excluded, hasLargeValues: false }, this.#progress)
    if ('report' in again) again.report.gaps.push(`large values, because ${outcome.failed}`)
    return again
  }

  async #runChild<Report>(
    given: Subject & Pick<ChildWork, 'excluded' | 'hasLargeValues'>,
    progress: Progress
  ): Promise<Outcome<Report>> {
    const directory = await mkdtemp(join(this.#directory, 'child-'))
    const confinement = ['--permission', '--allow-fs-read=*', `--allow-fs-write=${directory}`, '--allow-worker']
    // Node uses its compile cache only if it has write access to the cache. Caching saves about half a second of CPU time.
    const cache = getCompileCacheDir()
    if (cache !== undefined) confinement.push(`--allow-fs-write=${dirname(cache)}`)
    const child = fork(CHILD, [], {
      execArgv: [...confinement, ...LOADING],
      // Like a hosted process, the child does not inherit the environment variables, which may hold credentials.
      env: cache === undefined ? {} : { NODE_COMPILE_CACHE: dirname(cache) },
      cwd: directory,
      // The output is not shown, because the check makes thousands of calls and each one may print a line.
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      serialization: 'advanced'
    })
    // The end of stderr is kept only to explain an unexpected exit, which fails the check in any case.
    let lastWords = ''
    child.stderr!.setEncoding('utf8').on('data', (text: string) => {
      lastWords = (lastWords + text).slice(-MAX_LAST_WORDS)
    })
    const work: ChildWork = { ...given, ...this.#shared, directory }
    const outcome = await awaitOutcome<ChildOutcome<Report>>(child, work, progress)
    if (!('exit' in outcome)) return outcome
    const stuck = stuckIn(directory)
    if (stuck !== null) return { failed: stuck, stuck }
    if (lastWords.includes('out of memory')) return { failed: 'its process ran out of memory' }
    return {
      failed: `its process ${outcome.exit.startsWith('SIG') ? 'was killed by' : 'exited with code'} ${outcome.exit}`
    }
  }
}
