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
/** The previous version may have printed a lot since it took over again. */
const SEARCHED_LINES = 500

export async function describeHalt(steps: Steps, status: Status, waited: WaitResult): Promise<string> {
  const { outcome, forecast, halt } = waited
  const { text, cause, remedy, version } = forecast
  const [rehearsal] = listHalting(status, version!)
  const causes = rehearsal !== undefined ? describeHalts(status, version!) : cause === null ? [] : [`cause: ${cause}`]
  const peer = rehearsal?.peer.peer ?? forecast.peers[0]
  const isFault =
    rehearsal !== undefined || outcome === 'rolled back' || halt?.blamesVersion === true || hasCrashed(status, waited)
  const read = (id: string): Promise<string[]> =>
    rehearsal === undefined ? readServiceOutput(steps, status, id, version!) : readRehearsalOutput(steps, id, version!)
  const output = peer === undefined || !isFault ? [] : await read(peer).catch(toRefusal)
  const lines = output instanceof Refusal ? [] : output.flatMap((one) => one.trimEnd().split('\n')).slice(-SHOWN_LINES)
  if (output instanceof Refusal) steps.detail(`the program's output could not be read: ${output.problem}`)
  // If the output is shown, the operator no longer has to be sent to it first.
  const decisions = remedy.filter(({ action }) => action !== 'inspect')
  const options = usualOptions(lines.length > 0 && decisions.length > 0 ? decisions : remedy)
  return [
    ...causes.map((one) => steps.fit(one)),
    ...(lines.length === 0 ? [] : [`  last output on ${peerArgument(status, peer!)}:`]),
    ...lines.map((one) => `  | ${one}`),
    steps.fit(`${outcome === 'rolled back' ? 'failed' : outcome}: ${text}`),
    ...remedyLines(options, steps.terminal.columns?.() || Number.POSITIVE_INFINITY, '  fix: ')
  ].join('\n')
}

const hasCrashed = ({ fleetProblems = [] }: Status, { forecast }: WaitResult): boolean =>
  fleetProblems.some(({ key, kind }) => kind === 'unhealthy' && forecast.keys.includes(key))

/** The output of a rehearsal may contain users' data, so a peer shows it only to a holder of the operator key. */
async function readRehearsalOutput(steps: Steps, peer: string, version: number): Promise<string[]> {
  const { readRemoteFindings } = await import('../watching/remote-findings.ts')
  const { root, peer: addresses, sign: given } = steps.options
  const listed = steps.context?.keysOf('operator') ?? []
  const all = await readRemoteFindings(steps.connect, peer, {
    root,
    peer: addresses,
    sign: listed.length > 0 ? listed : given
  })
  const [failure] = all.filter((one) => one.version === version).flatMap(({ failures }) => failures)
  return failure === undefined ? [] : failure.output.length > 0 ? failure.output : [failure.reason]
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
