/**
 * Implements `upstart check` (SPEC Q39). It tests the code of an upgrade and of its rollback against their specifications, and
 * then tests that callers do not notice the packed upgrade.
 */

import { dirname } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { Effort } from '../../../src/spec/check.ts'
import { type ChainReport, checkChains } from '../../authoring/check/chain-check.ts'
import { blames, chainLines, failuresOf, verdictText } from '../../authoring/check/chain-text.ts'
import { withPlan } from '../../authoring/check/check-input.ts'
import { replay, runChecks } from '../../authoring/check/check-process.ts'
import { reportPage } from '../../authoring/check/html.ts'
import { KeptHistories } from '../../authoring/check/kept-histories.ts'
import type { ClassReport } from '../../authoring/check/report.ts'
import { extentText, replayText, reportText } from '../../authoring/check/text.ts'
import { withTrialPack } from '../../authoring/check/trial-pack.ts'
import { findUpgrade } from '../../authoring/pack/modules/author-modules.ts'
import type { FinishedUpgrade } from '../../authoring/pack/pack.ts'
import { withRollback } from '../../authoring/pack/rollback/pack-rollback.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import type { Answer, Terminal } from '../command-output.ts'

export interface CheckOptions {
  parent?: string[]
  effort: string
  steps?: number
  seed: string
  suggest?: boolean
  html?: string
  replay?: string
  /** @default true */
  strict?: boolean
  retired?: number | undefined
}

/**
 * The limits per effort level (see docs/reference/check.md). `calls` limits the exhaustive search. `histories` is the number of random
 * histories, and `steps` is their maximum length. `killed` is the number of random histories during which the process is
 * killed. `chains` is the number of histories in the check without a specification, each of which runs on three or four peers.
 */
const EFFORTS: Readonly<Record<string, Omit<Effort, 'seed'> & { chains: number }>> = {
  short: { calls: 16_000, histories: 1_000, steps: 60, killed: 0, chains: 50 },
  normal: { calls: 120_000, histories: 5_000, steps: 300, killed: 2, isTimed: true, chains: 500 },
  long: { calls: 2_000_000, histories: 50_000, steps: 1_000, killed: 100, isTimed: true, chains: 10_000 }
}

/** Returns the limits of an effort level. @throws Refusal Usage if there is no such level */
export function checkEffort(effort: string): (typeof EFFORTS)[string] {
  if (Object.hasOwn(EFFORTS, effort)) return EFFORTS[effort]!
  throw new Refusal('Usage', `--effort ${effort}: write ${Object.keys(EFFORTS).join(', ')}`)
}

/** In the result, `kept` maps each class that failed to the ID of the failing history. */
export async function checkSource(
  source: string,
  { parent = [], effort, steps, seed, suggest = false, retired }: CheckOptions,
  progress: (text: string, share: number) => void
) {
  const { chains: _, ...found } = checkEffort(effort)
  if (!/^\d{1,9}$/.test(seed)) throw new Refusal('Usage', `--seed ${seed}: use a number from 0 to 999999999`)
  if (steps !== undefined && !(steps >= 1 && steps <= MAX_STEPS))
    throw new Refusal('Usage', `--steps ${steps}: use a number from 1 to ${MAX_STEPS}`)
  const histories = await openKeptHistories(source)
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

const openKeptHistories = async (source: string) => new KeptHistories(dirname(await findUpgrade(source)))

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

/** Tests that callers can notice neither a packed upgrade nor its rollback (SPEC Q39). */
export function checkPacked(
  finished: FinishedUpgrade,
  { parent = [], retired = 0, effort, seed }: CheckOptions,
  terminal: Terminal
): Promise<ChainReport[]> {
  const limits = { histories: checkEffort(effort).chains, seed: Number(seed) }
  return checkChains({ ...finished, parents: parent, retired }, limits, (text, share) =>
    terminal.progress?.(text, share)
  )
}

const COULD_NOT_RUN = 'the check could not run; to go on without it, pass --no-strict'

/** Summarizes the check of the packed upgrade. `verdict` is undefined if the checks against the specifications decide the result. */
async function chainOutcome(packed: ChainReport[] | Refusal, there: readonly ClassReport[], isStrict: boolean) {
  const specified = (name: string) => there.some((one) => one.becomes === name && one.check !== null)
  if (packed instanceof Refusal) {
    const names = there.map((one) => one.becomes)
    const isSpecified = names.length > 0 && names.every(specified)
    return {
      chains: [],
      lines: [
        `not checked: the packed upgrade and its rollback, because "upstart pack" refuses the upgrade: ${packed.message}`
      ],
      isBlocked: false,
      wrong: isStrict || packed.code === 'CheckFailed' ? names : [],
      verdict: isSpecified ? undefined : 'inconclusive: no responses were compared'
    }
  }
  const wrong = packed.filter((one) => failuresOf(one, isStrict).some(blames)).map((one) => one.className)
  const isBlocked = packed.some((one) => failuresOf(one, isStrict).length > 0)
  const verdict = isBlocked ? COULD_NOT_RUN : verdictText(packed, specified)
  return { chains: packed, lines: chainLines(packed, specified), wrong, isBlocked, verdict }
}

export async function checkCommand(source: string, options: CheckOptions, terminal: Terminal): Promise<Answer> {
  if (options.replay !== undefined) return await replayCommand(source, options, options.replay)
  const progress = (text: string, share: number) => terminal.progress?.(text, share)
  const { plan, reports: there, kept } = await checkSource(source, options, progress)
  const back = await checkRollback(source, options, progress)
  const reports = [...there, ...back]
  const retired = options.retired === undefined ? [] : ['--retired', options.retired]
  const parents = (options.parent ?? []).flatMap((path) => ['--parent', path])
  const again = formatCommand(
    upstart`check ${source} ${parents} ${retired} --effort ${options.effort} --seed ${options.seed}`
  )
  // `--replay` is not suggested for a rollback's history, because replaying it would require the packed upgrade that is being
  // rolled back.
  const replayOf = (one: ClassReport) =>
    there.includes(one) && kept.has(one.becomes) ? `${again} --replay ${kept.get(one.becomes)}` : again
  const chains = await withTrialPack(source, options.parent ?? [], options.retired, (finished) =>
    checkPacked(finished, options, terminal)
  )
  const packed = await chainOutcome(chains, there, options.strict !== false)
  const wrong = [...new Set([...reports.filter(isWrong).map((one) => one.becomes), ...packed.wrong])]
  const added = plan.added.map((name) => `${name} is new in version ${plan.version}: nothing to compare it with`)
  const ok = wrong.length === 0 && !packed.isBlocked
  const extent = extentText(reports)
  const verdict =
    wrong.length === 0
      ? (packed.verdict ?? `${extent === null ? '' : `${extent}: `}nothing wrong was found`)
      : `wrong: ${wrong.join(', ')}`
  if (options.html !== undefined) {
    const page = reportPage(reports, plan, again, { ok, verdict, lines: packed.lines })
    await writeWhole(options.html, new TextEncoder().encode(page))
  }
  return {
    json: withJsonOnly({
      version: plan.version,
      ok,
      classes: there,
      added: plan.added,
      undo: back,
      chains: packed.chains,
      verdict
    }),
    text: [...reports.map((one) => `${reportText(one, replayOf(one))}\n`), ...packed.lines, ...added, verdict].join(
      '\n'
    ),
    failed: !ok
  }
}

async function replayCommand(source: string, { parent = [], retired }: CheckOptions, id: string): Promise<Answer> {
  const kept = await (await openKeptHistories(source)).one(id)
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
