/** Implements `accept`, which lets a roll-out continue after a rehearsal has halted it (SPEC L24). */

import { Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { advise, formatCommand, type Remedy, upstart } from '../../../src/remedy.ts'
import { acceptanceTarget, findingIdSchema, type RankedFinding } from '../../../src/upgrade/peer-rehearsal.ts'
import { countdown } from '../../peer/process-protocol/deadlines.ts'
import { listBlankings } from '../../peer/status/problems/blanking-kinds.ts'
import { offerAcceptance, offerHasten } from '../../peer/status/remedies/remedies.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import {
  countUnlisted,
  formatCounts,
  listHalting,
  listOpenFindings,
  listRehearsals,
  RANK_NAMES,
  sortFindings,
  warnOfOldCode
} from '../../peer/status/report/rehearsal-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type Answer, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { type Connect, fetchStatus, toUnreachable } from '../connection.ts'
import { describeHalts } from '../deploy/rehearsal-verdict.ts'
import { pollOutcome, type WaitOptions, waitForExpected } from '../monitoring/wait.ts'
import { conflict } from '../options.ts'
import { nameSet, remedyLines } from '../remedy-text.ts'
import { settledAnswer } from './command-effect.ts'
import {
  type Content,
  findEntryHash,
  type Making,
  makeStatement,
  type Settled,
  type StatementOptions
} from './statement.ts'

export interface AcceptOptions extends StatementOptions, WaitOptions {
  only?: string[]
  wait?: boolean
}

/** The upgrade whose findings are accepted. Its version is 0 if the peer does not know it. */
interface Subject {
  status: Status
  hash: string
  version: number
}

const describeFinding = ({ id, rank, text = id }: RankedFinding): string => `  ${RANK_NAMES[rank]}: ${text}`

export function acceptAll(subject: Subject, making: Making): Content | Settled {
  const { status, hash, version } = subject
  const halting = listHalting(status, version)
  const ids = listOpenFindings(halting).map(({ id }) => id)
  const blanked = listBlankings(status, version).ids
  if (blanked.length > 0) return acceptSome(subject, [...new Set([...ids, ...blanked])], making)
  // Another host may lose other data, and the rehearsal of a shared database may be yet to come. Neither must be accepted unseen.
  const isOfData = halting.some(({ result }) => result.level === 'data')
  const hasDatabase = status.log.some((one) => one.hash === hash && one.rehearsesDatabase)
  if ((isOfData || hasDatabase) && ids.length > 0) return acceptSome(subject, ids, making)
  const command = { what: 'approve', target: acceptanceTarget(hash, 'responses') } as const
  if (isOfData) {
    const none = `the status lists none of the findings about version ${version}`
    return { settled: settledAnswer(command, { none, remedy: offerAcceptance(status, version) })! }
  }
  if (halting.length === 0) {
    const effect = listRehearsals(status, version).some(({ result }) => result.findings.length > 0)
      ? { already: `the findings about version ${version} no longer halt it` }
      : { none: `no known peer has a finding about version ${version || shortHash(hash)}` }
    return { settled: settledAnswer(command, effect)! }
  }
  const unlisted = halting.flatMap((one) => {
    const { totals, counts, findings } = one.result
    if (totals === undefined || counts === undefined) return findings.map((text) => `  ${nameOf(one.peer)}: ${text}`)
    const more = countUnlisted(one)
    return more > 0 ? [`  and ${more} more on ${nameOf(one.peer)}, which counts ${formatCounts(counts)}`] : []
  })
  const title = `the findings of ${formatCount(halting.length, 'rehearsal')} of version ${version} are accepted; peers no longer compare its responses, but lost data still halts it`
  making.describe([title, ...listOpenFindings(halting).map(describeFinding), ...unlisted].join('\n'))
  return command
}

const SET_NAME = /^(\d+)-findings?@\w*$/

const isSetName = (argument: string): boolean => SET_NAME.test(argument)

/** Returns the ids that a name stands for, or undefined if the peers do not report that set. They may have been accepted since. */
function expandSetName(status: Pick<Status, 'peers'>, version: number, name: string): string[] | undefined {
  const count = Number(SET_NAME.exec(name)?.[1])
  const rehearsals = listRehearsals(status, version)
  const ofPeers = rehearsals.map(({ result }) => result.ranked ?? [])
  const accepted = sortFindings(ofPeers.flat().filter((one) => one.accepted))
  for (const findings of [listOpenFindings(rehearsals), accepted, ...ofPeers])
    for (let at = 0; count > 0 && at + count <= findings.length; at++) {
      const ids = findings.slice(at, at + count).map(({ id }) => id)
      if (nameSet(ids) === name) return ids
    }
  return listBlankings(status, version).ofHosts.find((ids) => nameSet(ids) === name)
}

/** Replaces the name of a set with the ids of its findings. */
export function expandSetNames(status: Pick<Status, 'peers'>, version: number, ids: readonly string[]): string[] {
  const expanded = ids.flatMap((id) => (isSetName(id) ? (expandSetName(status, version, id) ?? id) : id))
  return [...new Set(expanded)]
}

/** An acceptance cannot be withdrawn, so nothing is sent if an id is certainly mistyped. */
function acceptSome({ status, hash, version }: Subject, ids: string[], making: Making): Content | Settled {
  const rehearsals = listRehearsals(status, version)
  const blanked = listBlankings(status, version)
  const known = [
    ...rehearsals.flatMap(({ result }) => result.ranked ?? []),
    ...blanked.ids.map((id): RankedFinding => ({ id, rank: 'data' }))
  ]
  const unknown = ids.filter((id) => !known.some((one) => one.id === id))
  const isCut =
    blanked.isCut ||
    rehearsals.some(
      ({ result: { totals, ranked = [] } }) => totals !== undefined && ranked.length < totals.open + totals.accepted
    )
  const command = { what: 'accept', target: hash, ids } as const
  if (isCut ? unknown.some(isSetName) : unknown.length > 0) {
    const offered = offerAcceptance(status, version)
    const none = `no known peer reports the finding ${unknown.join(' or ')} about version ${version || shortHash(hash)}`
    return { settled: settledAnswer(command, { none, ...(offered.length > 0 && { remedy: offered }) })! }
  }
  const fresh = ids.filter((id) => unknown.includes(id) || known.some((one) => one.id === id && one.accepted !== true))
  if (fresh.length === 0)
    return {
      settled: settledAnswer(command, { already: `these findings about version ${version} are already accepted` })!
    }
  const listed = listOpenFindings(rehearsals).filter(({ id }) => fresh.includes(id))
  const others = fresh.filter((id) => !listed.some((one) => one.id === id)).map((id) => `  ${id}`)
  const title = `accepted ${formatCount(fresh.length, 'finding')} about version ${version} for any number of rows and on every host, even one that skips this version; any other finding still halts it`
  making.describe([title, ...listed.map(describeFinding), ...others].join('\n'))
  if (unknown.length > 0)
    making.note(`the status omits some findings, so ${formatCount(unknown.length, 'id')} could not be checked`)
  return { ...command, ids: fresh }
}

function checkOptions({ only = [], out, wait: isWaiting }: AcceptOptions): void {
  const malformed = only.find((id) => !findingIdSchema.safeParse(id).success)
  if (malformed !== undefined)
    throw new Refusal('Usage', `--only ${JSON.stringify(malformed)}: this is not the id of a finding`, {
      fix: advise('inspect', 'see the ids', upstart`status`)
    })
  if (out !== undefined && isWaiting === true) throw conflict('--wait follows the roll-out, but --out sends nothing')
}

export async function accept(
  connect: Connect,
  upgrade: string,
  options: AcceptOptions,
  terminal: Terminal
): Promise<Answer> {
  checkOptions(options)
  let ids: string[] | undefined
  let subject!: Subject
  const made = await makeStatement(connect, options, async (ask, making) => {
    const hash = await findEntryHash(upgrade, ask)
    const status = await ask()
    subject = { status, hash, version: status.log.find((one) => one.hash === hash)?.version ?? 0 }
    ids = options.only && expandSetNames(status, subject.version, options.only)
    return ids === undefined ? acceptAll(subject, making) : acceptSome(subject, ids, making)
  })
  const isSent = made.json['injected'] === true
  if (!isSent && made.json['already'] !== true) return made
  const { status, version } = subject
  const open = listOpenFindings(listHalting(status, version)).map(({ id }) => id)
  const accepted = ids ?? [...new Set([...open, ...listBlankings(status, version).ids])]
  const oldCode = warnOfOldCode(status, version)
  const columns = terminal.columns?.() || Number.POSITIVE_INFINITY
  const warning =
    oldCode === undefined ? [] : [`warning: ${oldCode}`, ...remedyLines(offerHasten(version), columns, '  ')]
  const answer = { ...made, text: [made.text, ...warning].join('\n'), json: { ...made.json, accepted } }
  if (options.wait === true) return await follow(connect, { version, ids: accepted }, options, terminal, answer)
  const coversAll = ids === undefined && listHalting(status, version).every(({ result }) => result.level !== 'data')
  const rest: Remedy = coversAll ? [] : offerAcceptance(status, version, accepted)
  if (rest.length > 0) {
    const lines = [answer.text, `other findings still halt version ${version}:`, ...remedyLines(rest, columns, '  ')]
    return { json: { ...answer.json, remedy: rest }, text: lines.join('\n') }
  }
  if (!isSent) return answer
  const command = upstart`wait ${upgrade}`
  const json = { ...answer.json, remedy: advise('wait', 'follow the roll-out', command) }
  return { ...answer, json, next: [formatCommand(command)] }
}

/** The findings that a command has accepted. */
interface Accepted {
  version: number
  ids: readonly string[]
}

/** A peer that has not confirmed an acceptance within this time is reported as it is. */
const CONFIRMATION_MS = 60_000

/** Waits until no reachable peer reports these findings as open, so that its outdated report is not taken for a new halt. */
export async function awaitConfirmation(
  connect: Connect,
  { version, ids }: Accepted,
  options: WaitOptions,
  terminal: Terminal
): Promise<void> {
  await pollOutcome(connect, { ...options, for: Math.min(options.for, CONFIRMATION_MS) }, terminal, (status) => {
    const reachable = listHalting(status, version).filter(({ peer }) => !peer.missed)
    const open = [...listOpenFindings(reachable).map(({ id }) => id), ...listBlankings(status, version).ids]
    const isOpen = open.some((id) => ids.includes(id))
    return {
      outcome: isOpen ? undefined : 'done',
      text: 'waiting for the peers to confirm the acceptance',
      done: 0,
      of: 0
    }
  })
  terminal.progress?.('')
}

/** Waits for the roll-out, and shows the findings if a rehearsal halts it again. */
async function follow(
  connect: Connect,
  { version, ids }: Accepted,
  options: AcceptOptions,
  terminal: Terminal,
  accepted: Answer
): Promise<Answer> {
  if (options.json !== true) printMessage(terminal, accepted.text)
  const timeLeft = countdown(options.for)
  await awaitConfirmation(connect, { version, ids }, options, terminal)
  const waited = await waitForExpected(connect, String(version), { ...options, timeLeft }, terminal)
  const answer = { ...waited, json: { ...accepted.json, wait: waited.json, remedy: waited.json['remedy'] } }
  if (waited.code === 0) return answer
  const status = await fetchStatus(connect, options).catch(toUnreachable)
  if (status instanceof Refusal) return withNotes(answer, [`the rehearsals were not checked: ${status.problem}`])
  return { ...answer, text: [...describeHalts(status, version), answer.text].join('\n') }
}
