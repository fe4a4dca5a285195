/** Changes the members of a group for `roster`, `leave`, `host add` and `host remove`, in the steps that `planRosterStep` chooses (SPEC E1). */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { advise, formatCommand, option, type RemedyCommand, step, upstart } from '../../../src/remedy.ts'
import {
  countChanges,
  planRosterStep,
  type RosterObstacle,
  type RosterStep,
  select
} from '../../../src/statements/roster-steps.ts'
import { readVoters } from '../../peer/status/health/lost-majority.ts'
import { namesIn } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { Answer } from '../command-output.ts'
import { type Connect, type Connection, withConnection } from '../connection.ts'
import { type Content, makeStatement, type StatementOptions } from '../rollout/statement.ts'

const POLL_MS = 500
const STEP_LIMIT_MS = 120_000

export interface MemberChange {
  group: string
  members: string[]
  /** Whether the excluded peers among `members` stay excluded. @default they are readmitted */
  keepsExclusions?: boolean
  /** A member to exclude from the present roster, once it is certain that the first step will be signed. */
  failed?: string | undefined
  /** Whether the change has to fit into one roster. @default false */
  isSingle?: boolean
  /** Signs one roster, whatever that does to a replicated class. @default false */
  force?: boolean | undefined
  /** The command that forces the change. @default the same command with `--force` */
  forced?: RemedyCommand
  /** How long to wait for the group before each step. */
  limitMs?: number
  report?: ((progress: string) => void) | undefined
}

export interface ChangedMembers {
  /** The results of all statements. The last one is that of the newest roster, whose members are `listed`. */
  answers: Answer[]
  listed: string[]
  /** Why the wanted members have not been reached yet and how to continue, or undefined if they have. */
  unfinished?: string
  /** What the operator has to wait for before the next change, if the peers cannot tell. */
  caution?: string
}

/** Returns the replicated classes that a group runs. Such a class calls itself, so only the manifests of callers are fetched. */
async function findReplicated(connection: Connection, { peers, log }: Status, group: string): Promise<string[]> {
  // That module loads the whole library of replicated classes, which would slow the start of every command.
  const { isReplicated } = await import('../../authoring/scaffold/replicated-scaffold.ts')
  const members = peers.filter((one) => one.group === group)
  const found = new Set(members.flatMap(({ voting = {} }) => Object.keys(voting)))
  for (const { version, hash, classes } of log)
    for (const { name, object, calls } of classes) {
      const isRun = members.some(({ objects }) => objects[object]?.version === version)
      if (!isRun || found.has(object) || Object.keys(calls).length === 0) continue
      const { envelope } = await connection.upgrade(hash)
      if (envelope.content.classes.some((one) => one.to === name && isReplicated(one.interface))) found.add(object)
    }
  return [...found]
}

async function plan(connection: Connection, status: Status, { group, members, force }: MemberChange) {
  const roster = status.rosters.find((one) => one.group === group)
  const objects = roster === undefined || force === true ? [] : await findReplicated(connection, status, group)
  const classes = objects.map((object) => readVoters(status, group, object))
  return { status, roster, objects, next: planRosterStep(roster ?? { number: 0, members: [] }, members, classes) }
}

function describeObstacle(status: Status, { cause, className, peers }: RosterObstacle): string {
  const names = namesIn(status, peers)
  if (cause === 'catching-up') return `${className} has not caught up with the last roster on ${names}`
  return `${className} ${cause === 'no-voters' ? 'has' : 'would have'} no voting majority without ${names}`
}

/** @throws Refusal unless the step is possible now, and reaches the wanted members if it has to */
function requireStep(status: Status, change: MemberChange, next: RosterStep | RosterObstacle): RosterStep {
  const { group, isSingle, forced } = change
  const force = option(
    'force',
    'to risk an outage and the loss of writes',
    step(forced ? 'run' : 'pass --force', forced)
  )
  if ('cause' in next) {
    const retry = option('inspect', null, step('find the cause', upstart`status`), step('run this command again'))
    const problem = `the members of group ${group} were not changed, because ${describeObstacle(status, next)}`
    throw new Refusal('StillNeeded', problem, { fix: [retry, force] })
  }
  if (next.isLast || isSingle !== true) return next
  const first = upstart`roster --group ${group} --members ${next.members.join(',')} --out FILE`
  throw new Refusal('StillNeeded', `group ${group} has a replicated class, so a roster may change only one member`, {
    fix: [...advise('repair', 'begin with this roster', first), force]
  })
}

/** Returns what the operator has to check, if a class keeps replicas but its members do not report on them. */
function findCaution(status: Status, group: string, objects: readonly string[], listed: string[]): string | undefined {
  const silent = objects.find((object) => select(readVoters(status, group, object), listed, ['unreported']).length > 0)
  if (silent !== undefined) {
    const logs = formatCommand(upstart`logs ${silent} --host MEMBER`)
    return `some members do not report whether they vote, so the next change has to wait until the log of each member shows "the next roster may come" (${logs})`
  }
  const before = status.rosters.find((one) => one.group === group)?.members ?? listed
  const own = status.log.flatMap(({ classes }) => classes).find((one) => one.name in one.calls)
  if (own === undefined || objects.length > 0 || countChanges(before, listed) < 2) return undefined
  return `warning: this roster changes several members at once; if ${own.name} replicates its data, sign a separate roster for each change (--members)`
}

/** Checks a roster that was signed elsewhere. @throws Refusal `StillNeeded` if it would endanger a replicated class */
export async function checkRoster(
  connection: Connection,
  status: Status,
  content: Extract<Content, { what: 'roster' }>
): Promise<void> {
  const change = { ...content, isSingle: true }
  const { roster, next } = await plan(connection, status, change)
  if (roster?.number === content.number - 1) requireStep(status, change, next)
}

/** @throws Refusal `StillNeeded` if not even the first step is possible */
export async function changeMembers(
  connect: Connect,
  options: StatementOptions,
  change: MemberChange
): Promise<ChangedMembers> {
  const { group, members, keepsExclusions, limitMs = STEP_LIMIT_MS } = change
  const answers: Answer[] = []
  const send = async (content: Content) => answers.push(await makeStatement(connect, options, async () => content))
  let signed: { number: number; members: string[] } | undefined
  for (let end = performance.now() + limitMs; ; await delay(POLL_MS)) {
    const { status, roster, objects, next } = await withConnection(connect, options, async (connection) =>
      plan(connection, await connection.status(), change)
    )
    const stop = (why: string): ChangedMembers => ({
      answers,
      listed: signed!.members,
      unfinished: `the change is not complete, because ${why}; to continue, run this command again`
    })
    const mayWait = performance.now() < end
    // Another peer may have responded. A roster that was planned from its status would dispute the one that was just signed.
    if (signed !== undefined && roster?.number !== signed.number) {
      if (mayWait && (roster?.number ?? 0) < signed.number) continue
      return stop(`roster ${signed.number} is not the newest one that the queried peer knows`)
    }
    if ('cause' in next && next.mayPass && mayWait) {
      change.report?.(`waiting, because ${describeObstacle(status, next)}`)
      continue
    }
    if ('cause' in next && signed !== undefined) return stop(describeObstacle(status, next))
    const { members: listed, isLast, isUnconfirmed } = requireStep(status, change, next)
    const caution = findCaution(status, group, objects, listed)
    if (isUnconfirmed && signed !== undefined) return stop(findCaution(status, group, objects, signed.members)!)
    if (change.failed !== undefined && signed === undefined && roster !== undefined)
      await send({ what: 'exclude', group, peer: change.failed, roster: roster.number })
    signed = { number: (roster?.number ?? 0) + 1, members: listed }
    // A new roster readmits the excluded members that it lists (SPEC P10).
    for (const peer of roster?.excluded ?? [])
      if (listed.includes(peer) && (keepsExclusions === true || !members.includes(peer)))
        await send({ what: 'exclude', group, peer, roster: signed.number })
    await send({ what: 'roster', group, ...signed })
    if (isLast) return { answers, listed, ...(caution && { caution }) }
    end = performance.now() + limitMs
  }
}
