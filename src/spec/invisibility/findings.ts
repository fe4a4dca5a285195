/** Defines and formats the findings that the check reports when it tests an upgrade without a specification. */

import { exactDuration } from '../../schedule/duration.ts'
import { answerKeyOf, argumentText } from '../model/deep-equality.ts'
import type { ChainCall, ChainSetup, PairedHistory, Response } from './paired-histories.ts'
import { isRecord } from './value-types.ts'

/**
 * How serious a finding is.
 * - `broken`: the upgrade is certainly wrong, and `pack` rejects it.
 * - `different`: callers can notice the upgrade. That may be intended, so `--no-strict` lets it pass.
 * - `warning`: the code failed on generated input that real callers may never send.
 * - `unchecked`: the check could not run. That blames nothing, but it fails unless `--no-strict` is set.
 */
export type Severity = 'broken' | 'different' | 'warning' | 'unchecked'

export interface Finding {
  severity: Severity
  /**
   * The kind of finding. `response` means that two peers responded differently. `type` means that a response does not match its
   * declared type. For `stored`, see `missed-writes.ts` and `cross-reads.ts`. The last four are found in a group.
   */
  rule:
    | 'crash'
    | 'example'
    | 'start'
    | 'conversion'
    | 'response'
    | 'type'
    | 'stored'
    | 'peer call'
    | 'group state'
    | 'lost field'
    | 'invariant'
  text: string
  /** The shortest failing history that was found, with the outcome of each step on one or two peers. */
  history: { step: string; responses: string[] }[]
  /** Set if the history is that of a group. A step then has a second response only if peers of one version respond otherwise. */
  isOfGroup?: true
  /** What to do if the behaviour is not intended. */
  fix?: string
  /** The methods to list in `changes` if the behaviour is intended. */
  declare: string[]
}

const MAX_TEXT = 160
const MAX_ITEMS = 32
export const MAX_CELL = 70
export const clipped = (text: string, most = MAX_TEXT): string =>
  text.length > most ? `${text.slice(0, most)}…` : text

/** Lets a reader tell two large values of one size apart (FNV-1a). */
function checksumText(value: unknown): string {
  const text = answerKeyOf(value)
  let sum = 0x811c9dc5
  for (let at = 0; at < text.length; at++) sum = Math.imul(sum ^ text.charCodeAt(at), 0x01000193)
  return `checksum ${(sum >>> 0).toString(16)}`
}

/** Describes a large value by its size, which a clipped text would not show. */
function abridged(value: unknown): unknown {
  if (typeof value === 'string' && value.length > MAX_TEXT) return `${value.length} characters, ${checksumText(value)}`
  if (value instanceof Uint8Array && value.length > MAX_ITEMS) return `${value.length} bytes, ${checksumText(value)}`
  if (Array.isArray(value))
    return value.length > MAX_ITEMS
      ? [`${value.length} items, ${checksumText(value)}`, ...value.slice(0, MAX_ITEMS).map(abridged)]
      : value.map(abridged)
  return isRecord(value) ? Object.fromEntries(Object.entries(value).map(([name, one]) => [name, abridged(one)])) : value
}

export const valueText = (value: unknown): string => answerKeyOf(abridged(value))
export const argumentsText = (args: readonly unknown[]): string =>
  clipped(args.map((one) => argumentText(abridged(one))).join(', '), MAX_CELL)

export function describeBrokenLaw(law: string): Finding {
  const text = `its form breaks a law on a value that generated calls have stored: ${law}`
  const fix = 'Correct "from" or "to". If the class should never store such a value, make it reject the call.'
  return { severity: 'different', rule: 'conversion', text, history: [], fix, declare: [] }
}

export const callText = ({ versions }: ChainSetup, { method, args, level }: ChainCall): string =>
  `${method.name}(${argumentsText(args)})@${versions[level]!.version}`

export function responseText(response: Response | undefined): string {
  if (response === undefined) return ''
  if (response.kind === 'value') return clipped(valueText(response.value))
  return `${response.kind === 'error' ? 'throws' : 'fails:'} ${clipped(response.text)}`
}

/** Formats a history as table rows. @param runs the responses of the first peer, or of both peers */
export function historyRows(
  setup: ChainSetup,
  { first, steps }: PairedHistory,
  runs: readonly (readonly Response[])[]
): Finding['history'] {
  const levels = [first, first]
  return steps.map((step, at) => {
    if (step.do === 'elapse') return { step: `*${exactDuration(step.ms)} pass*`, responses: runs.map(() => '') }
    if (step.do === 'call') {
      const isVoid = (one?: Response) => at < steps.length - 1 && one?.kind === 'value' && one.value == null
      const responses = runs.map((run) => (isVoid(run[at]) ? '' : clipped(responseText(run[at]), MAX_CELL)))
      return { step: callText(setup, step), responses }
    }
    const responses = runs.map((_, side) => {
      const from = levels[side]!
      const to = step.levels[side]!
      levels[side] = to
      if (to === from) return 'restarts'
      if (to <= setup.target) return `upgrades to version ${setup.versions[to]!.version}`
      return from === setup.target ? 'rolls back' : 'skips the new version and applies the rollback'
    })
    return { step: '*the peer*', responses }
  })
}
