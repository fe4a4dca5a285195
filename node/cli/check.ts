/** `upstart check` (SPEC Q11) tests the code of an upgrade against its specification, `upstart dev` (SPEC C34) runs it. */
import { dirname } from 'node:path'
import type { Command } from 'commander'
import { Refusal } from '../../src/errors.ts'
import type { Effort } from '../../src/spec/check.ts'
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
}

/**
 * Calls in exhaustive histories, random histories and the steps of the longest of them, and random histories in processes that are
 * killed (docs/check.md).
 */
const EFFORTS: Readonly<Record<string, Omit<Effort, 'seed'>>> = {
  short: { calls: 16_000, histories: 1_000, steps: 60, killed: 0 },
  normal: { calls: 120_000, histories: 5_000, steps: 300, killed: 2, isTimed: true },
  long: { calls: 2_000_000, histories: 50_000, steps: 1_000, killed: 100, isTimed: true }
}

export interface Checked {
  plan: CheckPlan
  reports: ClassReport[]
  /** Class → id of the history by which it failed. */
  kept: ReadonlyMap<string, string>
}

export async function checkSource(
  source: string,
  { parent = [], effort, steps, seed, suggest = false }: CheckOptions,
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
  return await withPlan(source, parent, async (plan) => {
    const work = {
      ...plan,
      effort: { ...found, ...(steps === undefined ? {} : { steps }), seed: Number(seed) },
      suggest,
      known
    }
    const reports = await runChecks(work, progress)
    return { plan, reports, kept: await histories.update(reports, known) }
  })
}

const MAX_STEPS = 100_000

/** Loads the host of objects, which other commands do without. */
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

/** Whether something fails that callers would see: a history, or a method that an SO lacks. */
export const isFailing = ({ matrix, check }: ClassReport): boolean =>
  check?.passes.some((pass) => pass.violation !== null) === true ||
  matrix.some((row) => row.before === 'missing' || row.after === 'missing')

const isWrong = (report: ClassReport): boolean => report.check?.ok === false || isFailing(report)

/** Checks the way back of an upgrade like any other one, as the step after it (SPEC U12). Without one there is no report. */
export async function checkWayBack(
  source: string,
  options: CheckOptions,
  progress: (text: string, share: number) => void
): Promise<ClassReport[]> {
  const { withWayBack } = await import('../authoring/pack/way-back.ts')
  const { parent = [] } = options
  const reports = await withWayBack(source, parent, async (undo, upgrade) => {
    const checked = await checkSource(undo, { ...options, parent: [...parent, upgrade] }, progress)
    return checked.reports
  })
  return reports ?? []
}

async function checkCommand(source: string, options: CheckOptions, terminal: Terminal): Promise<Answer> {
  if (options.replay !== undefined) return await replayCommand(source, options, options.replay)
  const progress = (text: string, share: number) => terminal.progress?.(text, share)
  const { plan, reports: there, kept } = await checkSource(source, options, progress)
  const back = await checkWayBack(source, options, progress)
  const reports = [...there, ...back]
  const parents = (options.parent ?? []).map((path) => ` --parent ${path}`).join('')
  const again = `upstart check ${source}${parents} --effort ${options.effort} --seed ${options.seed}`
  // Of the way back a history can be played only beside the upgrade file that it leads back from.
  const replayOf = (one: ClassReport) =>
    there.includes(one) && kept.has(one.becomes) ? `${again} --replay ${kept.get(one.becomes)}` : again
  const wrong = reports.filter(isWrong)
  const added = plan.added.map((name) => `${name} is new in version ${plan.version}: nothing to compare it with`)
  const [{ reportPage }, { reportText, extentText }] = await Promise.all([
    import('../authoring/check/html.ts'),
    import('../authoring/check/text.ts')
  ])
  if (options.html !== undefined)
    await writeWhole(options.html, new TextEncoder().encode(reportPage(reports, plan, again)))
  const extent = extentText(reports)
  const verdict =
    wrong.length === 0
      ? `${extent === null ? '' : `${extent}: `}nothing wrong was found`
      : `wrong: ${wrong.map((one) => one.becomes).join(', ')}`
  return {
    json: withJsonOnly({
      version: plan.version,
      ok: wrong.length === 0,
      classes: there,
      added: plan.added,
      undo: back
    }),
    text: [...reports.map((one) => `${reportText(one, replayOf(one))}\n`), ...added, verdict].join('\n'),
    failed: wrong.length > 0
  }
}

async function replayCommand(source: string, { parent = [] }: CheckOptions, id: string): Promise<Answer> {
  const { withPlan, replay, keptBeside } = await loadChecks()
  const { replayText } = await import('../authoring/check/text.ts')
  const kept = await (await keptBeside(source)).one(id)
  return await withPlan(source, parent, async (plan) => {
    const played = await replay({ ...plan, replay: kept })
    const versions = plan.classes.find((one) => one.new.className === kept.className)!
    const failed = played.violates !== null
    return { json: withJsonOnly(played), text: replayText(played, versions), failed }
  })
}

/** Arguments may be values that JSON does not have: these become texts. */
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
  // Loads the host of objects, which other commands do without.
  const { dev } = await import('../authoring/dev/dev.ts')
  const say = (line: string) => terminal.error(printable(terminal, `${line}\n`))
  await dev({
    source,
    data: options.data,
    state: options.state === undefined ? undefined : { directory: options.state, parents: options.parent ?? [] },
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
  // With --json there was an answer for each class.
  throw new Exit(0)
}

export function checkCommands(program: Command, terminal: Terminal): void {
  withAction<DevOptions>(
    program
      .command('dev')
      .description('run the classes of a directory on this host without a fleet, and restart them after each change')
      .argument('<source>', 'directory of upgrade.ts, or the file itself')
      .option('--data <dir>', 'keep the state of the objects there (default: until the end)')
      .option(
        '--state <dir>',
        'begin with a copy of this data of a stopped peer, or of a backup, upgraded to this version'
      )
      .option('--parent <file>', 'with --state: upgrade file of an earlier version (repeatable)', collect)
      .option('--port <n>', 'port of the first class; the next ones follow (default: 4400, or free ones)', wholeNumber)
      .option(
        '--inspector <n>',
        'open a debugger for the first class at this port, mostly 9229; the next ones follow. Every user of this host reaches it (default: none)',
        wholeNumber
      ),
    terminal,
    (options, [source]) => devCommand(source!, options, terminal)
  )
  withAction<CheckOptions>(
    program
      .command('check')
      .description('test the code of an upgrade against its specification, with calls at both versions in every order')
      .argument('<source>', 'directory of upgrade.ts, or the file itself')
      .option('--parent <file>', 'upgrade file of an earlier version, which has the old code (repeatable)', collect)
      .option('--effort <effort>', 'short (3 s), normal (10 s) or long (minutes)', 'normal')
      .option(
        '--steps <n>',
        'steps of the longest random histories (default: 60, 300 or 1000, by the effort)',
        wholeNumber
      )
      .option('--seed <n>', 'seed of the random histories', '1')
      .option('--suggest', 'for each violation, search for the smallest refusal or interceptor that prevents it')
      .option('--replay <id>', 'replay one history that failed, and show each step')
      .option('--html <file>', 'also write a report as a web page'),
    terminal,
    (options, [source]) => checkCommand(source!, options, terminal)
  )
}
