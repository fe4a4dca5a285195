/** Defines and formats the findings that the check reports when it tests an upgrade without a specification. */
import { exactDuration } from '../../schedule/duration.ts'
import { answerKeyOf, argumentText } from '../model/deep-equality.ts'
import type { ChainCall, ChainSetup, PairedHistory, Response } from './paired-histories.ts'

/**
 * How serious a finding is.
 * - `broken`: the upgrade is certainly wrong, and `pack` rejects it.
 * - `different`: callers can notice the upgrade. That may be intended, so it fails only with `--strict`.
 * - `warning`: the code failed on generated input that real callers may never send.
 * - `unchecked`: the check could not run. That blames nothing, but it fails with `--strict`.
 */
export type Severity = 'broken' | 'different' | 'warning' | 'unchecked'

export interface Finding {
  severity: Severity
  /**
   * The kind of finding. `response` means that two peers responded differently. `type` means that a response does not match its
   * declared type. For `stored`, see `missed-writes.ts`. The last three are found in a group.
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
export const MAX_CELL = 70
export const clipped = (text: string, most = MAX_TEXT): string =>
  text.length > most ? `${text.slice(0, most)}…` : text

export const callText = ({ versions }: ChainSetup, { method, args, level }: ChainCall): string =>
  `${method.name}(${clipped(args.map(argumentText).join(', '), MAX_CELL)})@${versions[level]!.version}`

export function responseText(response: Response | undefined): string {
  if (response === undefined) return ''
  if (response.kind === 'value') return clipped(answerKeyOf(response.value))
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
