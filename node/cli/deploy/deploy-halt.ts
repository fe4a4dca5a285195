/** Describes a roll-out that has halted: first the cause and the program's last output, and then the verdict and the options. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatCommand, upstart, usualOptions } from '../../../src/remedy.ts'
import { excerptCause, hasError, toMessageKey } from '../../base/os/cause-lines.ts'
import type { OutputLine } from '../../peer/processes/output-log.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { isAcceptable } from '../../peer/status/report/peer-status.ts'
import { listHalting, type PeerRehearsal } from '../../peer/status/report/rehearsal-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { describeShare } from '../../peer/status/rollout/forecast.ts'
import type { WaitResult } from '../../peer/status/rollout/outcome.ts'
import type { RehearsalDetails } from '../../platform/rehearsal/daemon/results.ts'
import { describeFirstFailure, type FirstFailure } from '../../platform/rehearsal/report.ts'
import { peerOfHost } from '../context/context-file.ts'
import type { Steps } from '../fleet/steps.ts'
import { readLastLines } from '../monitoring/logs.ts'
import { remedyLines } from '../remedy-text.ts'
import { describeHalts } from './rehearsal-verdict.ts'

const SHOWN_LINES = 10
const GUTTER = '  | '
/** The previous version may have printed a lot since it took over again. */
const SEARCHED_LINES = 20_000
/** A shorter line, such as a bracket, may occur in a cause by chance. */
const SHORTEST_QUOTE = 8

interface Output {
  /** The error with which a step of a rehearsal has failed, and a label that says whose error it is. */
  error?: { label: string; reason: string } | undefined
  firstFailure?: FirstFailure
  lines: string[]
  /** Whether the version has served requests, and is halted because of its responses. @default false */
  isAboutRequests?: boolean
}

/** The parts of a rehearsal, as its details name them, in the order in which their failures explain a halt. */
const LABELS = {
  'the upgrade': 'error',
  'the rollback': 'error of the rollback',
  'the rehearsal itself': 'error',
  'the comparison itself': 'error',
  'the old version': 'error of the old version'
}
const NO_ERROR = '  the service printed no error; to see errors here, make it log them to stdout or stderr'

/** Whether the version has failed or is halted, and is the suspect, so that `--undo-on-failure` rolls it back. */
export function isBlamed({ outcome, halt, suspect }: WaitResult): boolean {
  const isHalted = outcome === 'waits for you' && halt !== null
  return suspect === 'version' && (isHalted || outcome === 'rolled back')
}

export async function describeHalt(steps: Steps, status: Status, waited: WaitResult): Promise<string> {
  const { outcome, forecast } = waited
  const { text, cause, remedy, version } = forecast
  const [rehearsal] = listHalting(status, version!)
  const causes = rehearsal !== undefined ? describeHalts(status, version!) : cause === null ? [] : [`cause: ${cause}`]
  const peer = rehearsal?.peer.peer ?? forecast.peers[0]
  const isFault =
    rehearsal !== undefined || outcome === 'rolled back' || isBlamed(waited) || isExplainedByOutput(status, waited)
  const read = async (id: string): Promise<Output> =>
    rehearsal === undefined
      ? await readServiceOutput(steps, status, id, waited)
      : await readRehearsalOutput(steps, status, rehearsal)
  const output = peer === undefined || !isFault ? { lines: [] } : await read(peer).catch(toRefusal)
  const {
    error,
    firstFailure,
    lines: printed,
    isAboutRequests
  }: Output = output instanceof Refusal ? { lines: [] } : output
  // A finding about stray files already quotes its error.
  const isNews = error !== undefined && !causes.includes(`cause: ${error.reason}`)
  const stated = isNews ? causes.toSpliced(-1, 0, `  ${error.label}: ${error.reason}`) : causes
  const ownError = firstFailure?.output ?? []
  const lastLines = ownError.length > 0 ? [] : omitQuoted(excerptCause(printed, SHOWN_LINES), stated)
  const lines = [...ownError, ...lastLines]
  const expectsError = isAboutRequests === true || firstFailure?.after === 'upgrade'
  const isSilent = expectsError && ownError.length === 0 && !hasError(printed)
  if (output instanceof Refusal) steps.detail(`the program's output could not be read: ${output.problem}`)
  // If the output is shown, the operator no longer has to be sent to it first.
  const decisions = remedy.filter(({ action }) => action !== 'inspect')
  const isShown = error !== undefined || printed.length + ownError.length > 0
  const isDecided = steps.options.undoOnFailure === true && isBlamed(waited)
  const options = isDecided ? [] : usualOptions(isShown && decisions.length > 0 ? decisions : remedy)
  // A version that this command is about to roll back does not wait for the operator.
  const label = isDecided || outcome === 'rolled back' ? 'failed' : outcome
  const columns = steps.terminal.columns?.() || Number.POSITIVE_INFINITY
  // The share of upgraded peers gets a line of its own on a terminal. After a rollback, it would no longer be true.
  const share = describeShare(forecast)
  const separator = Number.isFinite(columns) ? '\n  ' : '; '
  const verdict = text.replace(`${share}; `, isDecided ? '' : share + separator)
  return [
    ...stated.map((one) => steps.fit(one)),
    ...(firstFailure === undefined ? [] : [steps.fit(`  ${describeFirstFailure(firstFailure)}`)]),
    ...(lastLines.length === 0 ? [] : [`  last output of the service on ${peerArgument(status, peer!)}:`]),
    ...lines.flatMap((one) => splitLine(one, columns - GUTTER.length)).map((one) => GUTTER + one),
    ...(isSilent ? [NO_ERROR] : []),
    steps.fit(`${label}: ${verdict}`),
    ...remedyLines(options, columns, '  fix: ')
  ].join('\n')
}

/** A cause quotes the program's last words, and so does the stack of the error that the peer logs after them. */
export function omitQuoted(output: readonly string[], causes: readonly string[]): string[] {
  const isQuoted = (line: string): boolean => {
    const text = toMessageKey(line)
      .replace(/^\s*\w*Error: |\u2026$/g, '')
      .trim()
    return text.length >= SHORTEST_QUOTE && causes.some((one) => toMessageKey(one).includes(text))
  }
  return output.flatMap((one) => one.trimEnd().split('\n')).filter((line) => !isQuoted(line))
}

const splitLine = (line: string, width: number): string[] =>
  line.length <= width || width < 1 ? [line] : [line.slice(0, width), ...splitLine(line.slice(width), width)]

const isExplainedByOutput = ({ fleetProblems }: Status, { forecast, halt }: WaitResult): boolean =>
  isAcceptable(halt ?? undefined) ||
  fleetProblems.some(({ key, kind }) => ['unhealthy', 'migration-failed'].includes(kind) && forecast.keys.includes(key))

/** The output of a rehearsal may contain users' data, so a peer shows it only to a holder of the operator key. */
async function readRehearsalOutput(
  steps: Steps,
  status: Status,
  { peer: { peer }, result }: PeerRehearsal
): Promise<Output> {
  const { version, hasDatabase } = result
  const { readRemoteFindings } = await import('../monitoring/remote-findings.ts')
  const { root, peer: addresses, sign: given } = steps.options
  const listed = steps.context?.keysOf('operator') ?? []
  const all = await readRemoteFindings(steps.connect, peer, {
    root,
    peer: addresses,
    sign: listed.length > 0 ? listed : given
  })
  const halting = all.filter((one) => one.version === version && one.findings.some(({ halts }) => halts))
  const explain = (one: RehearsalDetails): Output => explainWithoutRows(one, peerArgument(status, peer))
  const explained = halting.map(hasDatabase ? explain : explainRehearsal)
  return explained.find((one) => one.error ?? one.firstFailure ?? one.isAboutRequests) ?? { lines: [] }
}

/** Returns the lines that an operator has to see before accepting the findings of a peer's rehearsal. */
export async function quoteRehearsal(steps: Steps, status: Status, rehearsal: PeerRehearsal): Promise<string[]> {
  const output = await readRehearsalOutput(steps, status, rehearsal).catch(toRefusal)
  if (output instanceof Refusal) return [`the program's output could not be read: ${output.problem}`]
  const { error, firstFailure } = output
  if (error !== undefined) return [`${error.label}: ${error.reason}`]
  return firstFailure ? [describeFirstFailure(firstFailure), ...firstFailure.output.map((one) => `| ${one}`)] : []
}

/** Chooses the failure that has halted a version. A failure that the rehearsal has excused would send the operator astray. */
export function explainRehearsal({ findings, failures, output, firstFailure }: RehearsalDetails): Output {
  // A result that 0.3.0 has stored has no ranks.
  const ranks = new Set(findings.filter(({ halts }) => halts).map(({ rank = 'failures' }) => rank))
  const hasFailures = ranks.has('failures')
  if (!hasFailures && !ranks.has('unknown')) return { lines: [], ...(firstFailure && { firstFailure }) }
  for (const [part, label] of Object.entries(LABELS)) {
    // The released format of the details names the part only at the start of `step`.
    const failure = failures.find(({ step }) => step.startsWith(part))
    if (failure === undefined || (part === 'the old version' && hasFailures)) continue
    // The new version's own failure matters more than that of its rollback.
    if (part === 'the rollback' && firstFailure?.after === 'upgrade') break
    return { error: { label, reason: failure.reason }, lines: failure.output }
  }
  return { lines: output ?? [], isAboutRequests: output !== undefined, ...(firstFailure && { firstFailure }) }
}

/**
 * Explains the rehearsal of a database. The output of `deploy` often ends up in the log of a CI job, and whatever a program prints
 * after it has connected to the copy may quote a row. Only the errors that the peer has vouched for take its place (SPEC Q42).
 */
export function explainWithoutRows(details: RehearsalDetails, host: string): Output {
  const explained = explainRehearsal(details)
  const { errors = [], isOutputSafe = false } = details.publicErrors ?? {}
  if (isOutputSafe) return explained
  const { error, firstFailure, lines } = explained
  const hint = `the output may quote rows, so only "${formatCommand(upstart`findings ${host}`)}" shows it`
  if (error === undefined && firstFailure !== undefined)
    return { lines: [], firstFailure: { ...firstFailure, output: [...errors, hint] } }
  if (error === undefined && lines.length === 0) return { lines: [] }
  return { lines: [], error: { label: 'error', reason: [...errors, hint].join('; ') } }
}

/** Reads what the code of a version has printed, as `upstart logs --host` does. */
async function readServiceOutput(steps: Steps, status: Status, peer: string, waited: WaitResult): Promise<Output> {
  const { context } = steps
  const { version } = waited.forecast
  const host = context?.hosts.find((one) => peerOfHost(one) === peer)?.name
  if (host === undefined) return { lines: [] }
  const output: string[] = []
  const { classes = [], smokeTest } = status.log.find((one) => one.version === version) ?? {}
  for (const { object } of classes) {
    const lines = await readLastLines({ host, context: context!.file, last: SEARCHED_LINES }, object)
    output.push(...lines.filter(({ by }) => by.endsWith(`@${version}`)).flatMap(withStack))
  }
  // The cause quotes the test's own output, and the ordinary log of the service does not explain why the test has failed.
  if (smokeTest?.state === 'failed' && !hasError(output)) return { lines: [] }
  return { lines: output, isAboutRequests: waited.halt?.cause === 'errors' || waited.halt?.cause === 'route' }
}

/** The peer logs an error of a class with a text such as "start failed". The error itself is in a field. */
const withStack = ({ text, fields: { stack } = {} }: OutputLine): string[] =>
  typeof stack === 'string' ? [text, stack] : [text]
