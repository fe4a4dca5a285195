/**
 * Implements `upstart check` (SPEC Q11, Q39), which tests the code of an upgrade, and `upstart dev` (SPEC C34), which runs that
 * code locally.
 */
import { dirname } from 'node:path'
import type { Command } from 'commander'
import { Refusal } from '../../src/errors.ts'
import type { Effort } from '../../src/spec/check.ts'
import type { ChainEffort, ChainReport } from '../authoring/check/chain-check.ts'
import type { CheckPlan } from '../authoring/check/check-input.ts'
import type { ClassReport } from '../authoring/check/report.ts'
import { type Answer, Exit, jsonLine, printable, type Terminal, withAction } from './command-output.ts'
import { collect, wholeNumber, writeWhole } from './options.ts'

interface CheckOptions {
  parent?: string[]
  effort: string
  steps?: number
  seed: string
  suggest?: boolean
  html?: string
  replay?: string
  strict?: boolean
  retired?: number | undefined
}

export const STRICT_OPTION = [
  '--strict',
  'also fail if callers can notice a change that upgrade.ts does not list under "changes"'
] as const
export const RETIRED_OPTION = [
  '--retired <version>',
  'the fleet has retired this version and all older ones, so they are not called'
] as const

/** The number of histories per effort level for the check that needs no specification. Each history runs on three or four peers. */
const CHAIN_HISTORIES: Readonly<Record<string, number>> = { short: 50, normal: 500, long: 10_000 }

export const chainEffort = (effort: string, seed: number): ChainEffort => ({
  histories: CHAIN_HISTORIES[effort]!,
  seed
})

/**
 * The limits per effort level (see docs/check.md). `calls` limits the exhaustive search. `histories` is the number of random
 * histories, and `steps` is their maximum length. `killed` is the number of random histories during which the process is
 * killed.
 */
const EFFORTS: Readonly<Record<string, Omit<Effort, 'seed'>>> = {
  short: { calls: 16_000, histories: 1_000, steps: 60, killed: 0 },
  normal: { calls: 120_000, histories: 5_000, steps: 300, killed: 2, isTimed: true },
  long: { calls: 2_000_000, histories: 50_000, steps: 1_000, killed: 100, isTimed: true }
}

export interface Checked {
  plan: CheckPlan
  reports: ClassReport[]
  /** Maps each class that failed to the ID of the failing history. */
  kept: ReadonlyMap<string, string>
}

export async function checkSource(
  source: string,
  { parent = [], effort, steps, seed, suggest = false, retired }: CheckOptions,
  progress: (text: string, share: number) => void
): Promise<Checked> {
  const found = EFFORTS[effort]
  if (found === undefined) throw new Refusal('Usage', `--effort ${effort}: write ${Object.keys(EFFORTS).join(', ')}`)
  if (!/^\d{1,9}$/.test(seed)) throw new Refusal('Usage', `--seed ${seed}: write a number from 0 to 999999999`)
  if (steps !== undefined && !(steps >= 1 && steps <= MAX_STEPS))
    throw new Refusal('Usage', `--steps ${steps}: write a number from 1 to ${MAX_STEPS}`)
  const { withPlan, runChecks, keptBeside } = await loadChecks()
  const histories = await keptBeside(source)
  const known = await histories.all()
  return await withPlan(
    source,
    parent,
    async (plan) => {
      const work = {
        ...plan,
        effort: { ...found, ...(steps === undefined ? {} : { steps }), seed: Number(seed) },
        suggest,
        known
      }
      const reports = await runChecks(work, progress)
      return { plan, reports, kept: await histories.update(reports, known) }
    },
    retired
  )
}

const MAX_STEPS = 100_000

/** Loads the checker on demand. It imports the object runtime, which other commands do not need. */
async function loadChecks() {
  const [{ withPlan }, { runChecks, replay }, { KeptHistories }, { findUpgrade }] = await Promise.all([
    import('../authoring/check/check-input.ts'),
    import('../authoring/check/check-process.ts'),
    import('../authoring/check/kept-histories.ts'),
    import('../authoring/pack/pack.ts')
  ])
  const keptBeside = async (source: string) => new KeptHistories(dirname(await findUpgrade(source)))
  return { withPlan, runChecks, replay, keptBeside }
}

/** Returns whether callers would see a failure: either a history violates the specification, or a simulation object lacks a method. */
export const isFailing = ({ matrix, check }: ClassReport): boolean =>
  check?.passes.some((pass) => pass.violation !== null) === true ||
  matrix.some((row) => row.before === 'missing' || row.after === 'missing')

const isWrong = (report: ClassReport): boolean => report.check?.ok === false || isFailing(report)

/** Checks the rollback of an upgrade by treating it as the next upgrade (SPEC U12). Returns no reports if the upgrade has no rollback. */
export async function checkRollback(
  source: string,
  options: CheckOptions,
  progress: (text: string, share: number) => void
): Promise<ClassReport[]> {
  const { withRollback } = await import('../authoring/pack/pack-rollback.ts')
  const { parent = [] } = options
  const reports = await withRollback(
    source,
    parent,
    async (undo, upgrade) => {
      const checked = await checkSource(undo, { ...options, parent: [...parent, upgrade] }, progress)
      return checked.reports
    },
    options.retired
  )
  return reports ?? []
}

/**
 * Packs the upgrade and its rollback in a temporary directory, and tests that callers cannot notice either of them.
 * @returns The reports, or the refusal if `pack` rejects the upgrade.
 */
async function checkPacked(
  source: string,
  { parent = [], retired, effort, seed }: CheckOptions,
  progress: (text: string, share: number) => void
): Promise<ChainReport[] | Refusal> {
  const { checkChains } = await import('../authoring/check/chain-check.ts')
  const { withTrialPack } = await import('../authoring/check/trial-pack.ts')
  return await withTrialPack(source, parent, retired, (finished) =>
    checkChains({ ...finished, parents: parent, retired: retired ?? 0 }, chainEffort(effort, Number(seed)), progress)
  )
}

/** Summarizes the check of the packed upgrade. `verdict` is undefined if the checks against the specifications decide the result. */
async function chainOutcome(packed: ChainReport[] | Refusal, there: readonly ClassReport[], isStrict: boolean) {
  const { chainLines, failuresOf, verdictText } = await import('../authoring/check/chain-text.ts')
  const specified = (name: string) => there.some((one) => one.becomes === name && one.check !== null)
  if (packed instanceof Refusal) {
    const names = there.map((one) => one.becomes)
    const isSpecified = names.length > 0 && names.every(specified)
    return {
      chains: [],
      lines: [`not checked: the packed upgrade and its rollback, because "upstart pack" refuses it: ${packed.message}`],
      wrong: isStrict || packed.code === 'CheckFailed' ? names : [],
      verdict: isSpecified ? undefined : 'inconclusive: no responses were compared'
    }
  }
  const wrong = packed.filter((one) => failuresOf(one, isStrict).length > 0).map((one) => one.className)
  return { chains: packed, lines: packed.flatMap(chainLines), wrong, verdict: verdictText(packed, specified) }
}

async function checkCommand(source: string, options: CheckOptions, terminal: Terminal): Promise<Answer> {
  if (options.replay !== undefined) return await replayCommand(source, options, options.replay)
  const progress = (text: string, share: number) => terminal.progress?.(text, share)
  const { plan, reports: there, kept } = await checkSource(source, options, progress)
  const back = await checkRollback(source, options, progress)
  const reports = [...there, ...back]
  const retired = options.retired === undefined ? '' : ` --retired ${options.retired}`
  const parents = (options.parent ?? []).map((path) => ` --parent ${path}`).join('') + retired
  const again = `upstart check ${source}${parents} --effort ${options.effort} --seed ${options.seed}`
  // No `--replay` option is suggested for the history of a rollback, because a replay would require the packed upgrade that is
  // being rolled back.
  const replayOf = (one: ClassReport) =>
    there.includes(one) && kept.has(one.becomes) ? `${again} --replay ${kept.get(one.becomes)}` : again
  const packed = await chainOutcome(await checkPacked(source, options, progress), there, options.strict === true)
  const wrong = [...new Set([...reports.filter(isWrong).map((one) => one.becomes), ...packed.wrong])]
  const added = plan.added.map((name) => `${name} is new in version ${plan.version}: nothing to compare it with`)
  const [{ reportPage }, { reportText, extentText }] = await Promise.all([
    import('../authoring/check/html.ts'),
    import('../authoring/check/text.ts')
  ])
  const extent = extentText(reports)
  const verdict =
    wrong.length === 0
      ? (packed.verdict ?? `${extent === null ? '' : `${extent}: `}nothing wrong was found`)
      : `wrong: ${wrong.join(', ')}`
  if (options.html !== undefined) {
    const page = reportPage(reports, plan, again, { ok: wrong.length === 0, verdict, lines: packed.lines })
    await writeWhole(options.html, new TextEncoder().encode(page))
  }
  return {
    json: withJsonOnly({
      version: plan.version,
      ok: wrong.length === 0,
      classes: there,
      added: plan.added,
      undo: back,
      chains: packed.chains,
      verdict
    }),
    text: [...reports.map((one) => `${reportText(one, replayOf(one))}\n`), ...packed.lines, ...added, verdict].join(
      '\n'
    ),
    failed: wrong.length > 0
  }
}

async function replayCommand(source: string, { parent = [], retired }: CheckOptions, id: string): Promise<Answer> {
  const { withPlan, replay, keptBeside } = await loadChecks()
  const { replayText } = await import('../authoring/check/text.ts')
  const kept = await (await keptBeside(source)).one(id)
  return await withPlan(
    source,
    parent,
    async (plan) => {
      const played = await replay({ ...plan, replay: kept })
      const versions = plan.classes.find((one) => one.new.className === kept.className)!
      const failed = played.violates !== null
      return { json: withJsonOnly(played), text: replayText(played, versions), failed }
    },
    retired
  )
}

/** Converts values that JSON cannot represent, such as bigints and NaN in arguments, to strings. */
const withJsonOnly = (answer: object): Record<string, unknown> => jsonOnly(answer) as Record<string, unknown>

function jsonOnly(value: unknown): unknown {
  if (typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value))) return String(value)
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  if (Array.isArray(value)) return value.map(jsonOnly)
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, jsonOnly(one)]))
}

interface DevOptions {
  data?: string
  state?: string
  parent?: string[]
  port?: number
  inspector?: number
}

async function devCommand(
  source: string,
  { json, ...options }: DevOptions & { json?: boolean },
  terminal: Terminal
): Promise<never> {
  // This is loaded on demand. It imports the object runtime, which other commands do not need.
  const { dev } = await import('../authoring/dev/dev.ts')
  const say = (line: string) => terminal.error(printable(terminal, `${line}\n`))
  await dev({
    source,
    data: options.data,
    state: options.state,
    parents: options.parent ?? [],
    port: options.port,
    inspector: options.inspector,
    say,
    ready: (listener) => {
      if (json === true) return terminal.out(jsonLine(listener))
      const { class: className, version, url, methods, inspector } = listener
      terminal.out(
        printable(
          terminal,
          [
            `${className} ${version}: ${methods.length === 0 ? url : methods.join(', ')}`,
            ...methods
              .slice(0, 1)
              .map((name) => `  call it: curl -d '[]' ${url}/call/${className}/${name}    (arguments as a JSON array)`),
            ...(inspector === null
              ? []
              : [`  debug it: 127.0.0.1:${inspector} (chrome://inspect, or "attach" in an editor)`]),
            ''
          ].join('\n')
        )
      )
    }
  })
  // With `--json`, one line per class has already been printed, so there is no final result.
  throw new Exit(0)
}

export function checkCommands(program: Command, terminal: Terminal): void {
  withAction<DevOptions>(
    program
      .command('dev')
      .description('run the classes of a directory on this host without a fleet, and restart them after each change')
      .argument('<source>', 'directory of upgrade.ts, or the file itself')
      .option('--data <dir>', 'keep the state of the objects in this directory (default: discard it on exit)')
      .option(
        '--state <dir>',
        "start from a copy of a stopped peer's data directory or of a backup, upgraded to this version"
      )
      .option(
        '--parent <file>',
        'upgrade file of an earlier version, which is then served on its own port; required by --state (repeatable)',
        collect
      )
      .option(
        '--port <n>',
        'port of the first class; further classes use the following ports (default: 4400, or free ones)',
        wholeNumber
      )
      .option(
        '--inspector <n>',
        'debugger port of the first class, usually 9229; further classes use the following ports. Any user on this host can connect (default: none)',
        wholeNumber
      ),
    terminal,
    (options, [source]) => devCommand(source!, options, terminal)
  )
  withAction<CheckOptions>(
    program
      .command('check')
      .description(
        'test that callers do not notice an upgrade or its rollback, and test the code against its specification if it has one'
      )
      .argument('<source>', 'directory of upgrade.ts, or the file itself')
      .option('--parent <file>', 'upgrade file of an earlier version, which has the old code (repeatable)', collect)
      .option('--effort <effort>', 'short (3 s), normal (10 s) or long (minutes)', 'normal')
      .option(
        '--steps <n>',
        'maximum number of steps in a random history (default: 60, 300 or 1000, depending on --effort)',
        wholeNumber
      )
      .option('--seed <n>', 'seed of the random histories', '1')
      .option(...STRICT_OPTION)
      .option(...RETIRED_OPTION, wholeNumber)
      .option('--suggest', 'for each violation, search for the smallest refusal or interceptor that prevents it')
      .option('--replay <id>', 'replay one history that failed, and show each step')
      .option('--html <file>', 'also write a report as a web page'),
    terminal,
    (options, [source]) => checkCommand(source!, options, terminal)
  )
}
