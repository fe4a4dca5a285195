/** Describes a roll-out that has halted: first the cause and the program's last output, and then the verdict and the options. */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { usualOptions } from '../../../src/remedy.ts'
import { peerOfHost } from '../../fleet/context-file.ts'
import { peerArgument } from '../../operator/peer-remedies.ts'
import { listHalting } from '../../operator/rehearsal-status.ts'
import type { Status } from '../../operator/status.ts'
import { remedyLines } from '../remedy-text.ts'
import { readLastLines } from '../watching/logs.ts'
import type { WaitResult } from '../watching/wait.ts'
import { describeHalts } from './rehearsal-verdict.ts'
import type { Steps } from './steps.ts'

const SHOWN_LINES = 8
const GUTTER = '  | '
/** The previous version may have printed a lot since it took over again. */
const SEARCHED_LINES = 500
/** A shorter line, such as a bracket, may occur in a cause by chance. */
const SHORTEST_QUOTE = 8

interface Output {
  /** The error with which a step of a rehearsal has failed. */
  error?: string | undefined
  lines: string[]
}

/** Whether the version itself is at fault, so that `--undo-on-failure` rolls it back. */
export const isBlamed = ({ outcome, halt }: WaitResult): boolean =>
  outcome === 'rolled back' || (outcome === 'waits for you' && halt?.blamesVersion === true)

export async function describeHalt(steps: Steps, status: Status, waited: WaitResult): Promise<string> {
  const { outcome, forecast } = waited
  const { text, cause, remedy, version } = forecast
  const [rehearsal] = listHalting(status, version!)
  const causes = rehearsal !== undefined ? describeHalts(status, version!) : cause === null ? [] : [`cause: ${cause}`]
  const peer = rehearsal?.peer.peer ?? forecast.peers[0]
  const isFault = rehearsal !== undefined || isBlamed(waited) || hasCrashed(status, waited)
  const read = async (id: string): Promise<Output> =>
    rehearsal === undefined
      ? { lines: await readServiceOutput(steps, status, id, version!) }
      : await readRehearsalOutput(steps, id, version!)
  const output = peer === undefined || !isFault ? { lines: [] } : await read(peer).catch(toRefusal)
  const { error, lines: printed }: Output = output instanceof Refusal ? { lines: [] } : output
  const stated = error === undefined ? causes : causes.toSpliced(-1, 0, `  error: ${error}`)
  const lines = omitQuoted(printed, stated).slice(-SHOWN_LINES)
  if (output instanceof Refusal) steps.detail(`the program's output could not be read: ${output.problem}`)
  // If the output is shown, the operator no longer has to be sent to it first.
  const decisions = remedy.filter(({ action }) => action !== 'inspect')
  const isShown = error !== undefined || printed.length > 0
  const isDecided = steps.options.undoOnFailure === true && isBlamed(waited)
  const options = isDecided ? [] : usualOptions(isShown && decisions.length > 0 ? decisions : remedy)
  const columns = steps.terminal.columns?.() || Number.POSITIVE_INFINITY
  // On a terminal, the share of upgraded peers gets a line of its own.
  const verdict = Number.isFinite(columns) ? text.replace('; ', '\n  ') : text
  return [
    ...stated.map((one) => steps.fit(one)),
    ...(lines.length === 0 ? [] : [`  last output on ${peerArgument(status, peer!)}:`]),
    ...lines.flatMap((one) => splitLine(one, columns - GUTTER.length)).map((one) => GUTTER + one),
    steps.fit(`${outcome === 'rolled back' ? 'failed' : outcome}: ${verdict}`),
    ...remedyLines(options, columns, '  fix: ')
  ].join('\n')
}

/** A cause quotes the program's last words, and so does the stack of the error that the peer logs after them. */
export function omitQuoted(output: readonly string[], causes: readonly string[]): string[] {
  const isQuoted = (line: string): boolean => {
    const text = line
      .replace(/^\s*\w*Error: |…$/g, '')
      .replaceAll(/\s+/g, ' ')
      .trim()
    return text.length >= SHORTEST_QUOTE && causes.some((one) => one.includes(text))
  }
  return output.flatMap((one) => one.trimEnd().split('\n')).filter((line) => !isQuoted(line))
}

const splitLine = (line: string, width: number): string[] =>
  line.length <= width || width < 1 ? [line] : [line.slice(0, width), ...splitLine(line.slice(width), width)]

const hasCrashed = ({ fleetProblems = [] }: Status, { forecast }: WaitResult): boolean =>
  fleetProblems.some(({ key, kind }) => kind === 'unhealthy' && forecast.keys.includes(key))

/** The output of a rehearsal may contain users' data, so a peer shows it only to a holder of the operator key. */
async function readRehearsalOutput(steps: Steps, peer: string, version: number): Promise<Output> {
  const { readRemoteFindings } = await import('../watching/remote-findings.ts')
  const { root, peer: addresses, sign: given } = steps.options
  const listed = steps.context?.keysOf('operator') ?? []
  const all = await readRemoteFindings(steps.connect, peer, {
    root,
    peer: addresses,
    sign: listed.length > 0 ? listed : given
  })
  const [failure] = all.filter((one) => one.version === version).flatMap(({ failures }) => failures)
  return { error: failure?.reason, lines: failure?.output ?? [] }
}

/** Reads what the code of a version has printed, as `upstart logs --host` does. */
async function readServiceOutput(steps: Steps, { log }: Status, peer: string, version: number): Promise<string[]> {
  const { context } = steps
  const host = context?.hosts.find((one) => peerOfHost(one) === peer)?.name
  if (host === undefined) return []
  const output: string[] = []
  for (const { object } of log.find((one) => one.version === version)?.classes ?? []) {
    const lines = await readLastLines({ host, context: context!.file, last: SEARCHED_LINES }, object)
    output.push(...lines.filter(({ by }) => by.endsWith(`@${version}`)).map(({ text }) => text))
  }
  return output
}
