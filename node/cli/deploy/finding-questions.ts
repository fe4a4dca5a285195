/** Lets the operator of `deploy` accept the findings of a rehearsal on the spot, if there is a terminal to ask in (SPEC Q40). */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatRemedy } from '../../../src/remedy.ts'
import { offerHasten } from '../../peer/status/remedies/remedies.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import {
  countUnlisted,
  describeLostRollback,
  isAboutRollback,
  listHalting,
  listOpenFindings,
  mayHang,
  OUTAGE_WARNING,
  warnOfOldCode
} from '../../peer/status/report/rehearsal-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { sanitized, type Terminal } from '../command-output.ts'
import { POLL_MS, type Steps } from '../fleet/steps.ts'
import { accept, awaitConfirmation } from '../rollout/accept.ts'
import { STATEMENT_DEFAULTS } from '../rollout/statement.ts'
import { quoteRehearsal } from './deploy-halt.ts'
import { condenseFindings } from './rehearsal-verdict.ts'

/** A habitual "yes" must not delete anything. */
const LOSE_DATA = 'lose data'

/**
 * Returns the ids of all findings that halt a version if the operator accepts them all, and otherwise no id. An acceptance cannot be
 * withdrawn, and a part of the findings would not let the roll-out continue.
 * @param quoted the error that the version has printed
 * @param acceptedIds the findings that the operator has accepted already, although a peer may still report them
 */
export async function askAboutFindings(
  terminal: Terminal,
  status: Status,
  version: number,
  quoted: readonly string[] = [],
  acceptedIds: ReadonlySet<string> = new Set()
): Promise<string[]> {
  const halting = listHalting(status, version)
  // Nobody can accept a finding that they have not seen.
  if (halting.some((one) => countUnlisted(one) > 0)) return []
  const open = listOpenFindings(halting).filter(({ id }) => !acceptedIds.has(id))
  const { lost = [], others = [] } = Object.groupBy(open, ({ rank }) => (rank === 'data' ? 'lost' : 'others'))
  const ask = async (title: string, texts: readonly string[], question: string): Promise<string> => {
    const lines = [title, ...texts.map((text) => `  ${text}`), question]
    terminal.progress?.('')
    return (await terminal.ask?.(sanitized(lines.join('\n')), 'no'))?.toLowerCase() ?? 'no'
  }
  if (lost.length > 0) {
    const question = `To install it and lose this data, type "${LOSE_DATA}"`
    // No loss is merely counted, so an id stands in for a text that the status has no room for.
    const losses = lost.map(({ id, text = id }) => text)
    if ((await ask(`version ${version} would lose data:`, losses, question)) !== LOSE_DATA) return []
  }
  if (others.length > 0) {
    const { causes, rest } = condenseFindings(status, version, others)
    const warning = others.some(isAboutRollback)
      ? [`if you install it, ${describeLostRollback(findLogged(status, version))}`]
      : []
    if (others.some(mayHang)) warning.push(`if you install it, ${OUTAGE_WARNING}`)
    const oldCode = warnOfOldCode(status, version)
    if (oldCode !== undefined) warning.push(`if you install it, ${oldCode}`, formatRemedy(offerHasten(version)))
    const answer = await ask(
      `the rehearsal has halted version ${version}:`,
      [...causes, ...rest, ...quoted, ...warning],
      'Install it anyway? Type "yes" or "no"'
    )
    if (answer !== 'yes' && answer !== 'y') return []
  }
  return open.map(({ id }) => id)
}

/**
 * Returns whether findings have been accepted, so that the roll-out may continue.
 * @param acceptedIds the findings that this command has accepted so far, to which the function adds
 */
export async function offerToAccept(
  steps: Steps,
  version: number,
  forMs: number,
  acceptedIds: Set<string>
): Promise<boolean> {
  const { root, peer, sign, signWith, as } = steps.options
  const status = await steps.statusAt(peer ?? [])
  if (status instanceof Refusal) return false
  const halting = listHalting(status, version)
  const [first] = halting
  if (first === undefined) return false
  const open = listOpenFindings(halting)
  if (open.length > 0 && open.every(({ id }) => acceptedIds.has(id))) {
    steps.say(`the findings are accepted, but ${nameOf(first.peer)} has not confirmed that yet`)
    return false
  }
  const isWatched = steps.terminal.screen?.() !== undefined
  const quoted = isWatched ? await quoteRehearsal(steps, status, first) : []
  const only = await askAboutFindings(steps.terminal, status, version, quoted, acceptedIds)
  if (only.length === 0) return false
  // The keys that `deploy` takes from the context file are those of the release role.
  const listed = steps.context?.keysOf('operator') ?? []
  const signing = listed.length > 0 ? { sign: listed } : { sign, signWith, as }
  const options = { ...STATEMENT_DEFAULTS, ...signing, root, peer, only, for: forMs, interval: POLL_MS }
  const accepted = await accept(steps.connect, String(version), options, steps.terminal).catch(toRefusal)
  if (accepted instanceof Refusal) steps.say(`the findings were not accepted: ${accepted.message}`)
  if (accepted instanceof Refusal || accepted.json['injected'] !== true) return false
  for (const id of only) acceptedIds.add(id)
  await awaitConfirmation(steps.connect, { version, ids: only }, options, steps.terminal)
  return true
}
