/**
 * Implements `finish`. It gives up the ability to roll back a version of a server, after which every member runs its
 * `finish` hook.
 */

import { Refusal } from '../../../src/errors.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { finishTarget } from '../../../src/statements/statement.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { listUnseenMembers, nameOf } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { describeProblem, findOutage } from '../../peer/status/rollout/peer-obstacles.ts'
import { findSuccessor } from '../../peer/status/rollout/upgrade-end.ts'
import { type Answer, EXIT_CODES, type Terminal } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { pollOutcome, type Reading, type WaitOptions } from '../monitoring/wait.ts'
import { conflict } from '../options.ts'
import { type AskStatus, findEntryHash, makeStatement, type StatementOptions } from './statement.ts'

export interface FinishOptions extends StatementOptions, WaitOptions {
  wait?: boolean
}

/** A server object together with the peer that runs it. */
interface Member {
  peer: PeerStatus
  object: string
}

const listObjects = ({ servers }: LoggedUpgrade): string[] =>
  servers.filter(({ finish }) => finish).map(({ object }) => object)

const listMembers = (status: Status, upgrade: LoggedUpgrade): Member[] =>
  listObjects(upgrade).flatMap((object) => findMembers(status, object).map((peer) => ({ peer, object })))

const recordOf = ({ peer, object }: Member) => peer.objects[object]!

const namePeers = (peers: readonly Pick<PeerStatus, 'peer' | 'name'>[]): string =>
  formatSome([...new Set(peers.map(nameOf))])

/**
 * Selects the upgrade to finish. The default is the oldest unfinished version, because members do not upgrade past a version
 * until it is finished.
 */
async function chooseUpgrade(name: string | undefined, ask: AskStatus): Promise<LoggedUpgrade> {
  const status = await ask()
  const { log } = status
  if (name !== undefined) {
    const hash = await findEntryHash(name, ask)
    const named = log.find((one) => one.hash === hash)
    if (named !== undefined) return named
    throw new Refusal('Usage', `${name} is not in the peer's upgrade log`, {
      fix: advise('inspect', 'list the versions', upstart`history`)
    })
  }
  const standing = log.filter((one) => listObjects(one).length > 0 && !findSuccessor(status, one.hash))
  const isOpen = (one: LoggedUpgrade): boolean =>
    one.version > 1 &&
    !one.ordered.includes('finish') &&
    listMembers(status, one).some((member) => recordOf(member).version <= one.version)
  const chosen = standing.find(isOpen) ?? standing.at(-1) ?? log.at(-1)
  if (chosen === undefined) throw new Refusal('Usage', 'the fleet has no upgrade yet, so there is nothing to finish')
  return chosen
}

/** @throws Refusal unless the version has a `finish` hook, has not been replaced, and runs on all members. */
function checkFinishable(status: Status, upgrade: LoggedUpgrade): void {
  const { version, hash } = upgrade
  if (listObjects(upgrade).length === 0)
    throw new Refusal('Usage', `version ${version} has no server with a "finish" hook, so there is nothing to finish`, {
      fix: advise('wait', 'to wait for its roll-out, run', upstart`wait ${version}`)
    })
  const successor = findSuccessor(status, hash)
  if (successor !== undefined)
    throw new Refusal(
      'Usage',
      `version ${version} has been replaced by version ${successor.version}, so it cannot be finished`,
      {
        fix: advise('wait', 'follow that version with', upstart`wait ${successor.version}`)
      }
    )
  if (upgrade.ordered.includes('finish')) return
  const members = listMembers(status, upgrade)
  const groups = new Set(members.map(({ peer }) => peer.group))
  const unknown = listUnseenMembers({ ...status, rosters: status.rosters.filter(({ group }) => groups.has(group)) })
  const behind = members.filter((one) => recordOf(one).version < version).map(({ peer }) => peer)
  const missing = [...behind, ...unknown.map((peer) => ({ peer, name: null }))]
  if (members.length === 0 || missing.length > 0) {
    const who = members.length === 0 ? 'no known peer runs it' : `${namePeers(missing)} must upgrade first`
    throw new Refusal('Usage', `version ${version} is not running on all members yet: ${who}`, {
      fix: [
        option(
          'wait',
          null,
          step('wait for the roll-out', upstart`wait ${version}`),
          step('finish it', upstart`finish ${version}`)
        )
      ]
    })
  }
  if (members.every((one) => recordOf(one).version > version))
    throw new Refusal(
      'Usage',
      `all members run a version later than ${version}, so none of them would run the "finish" hook of version ${version}`,
      {
        fix: 'omit the version, or specify the version that the members run'
      }
    )
}

/**
 * Reports how many members have run the `finish` hook. A member on a later version counts as finished, because it could not
 * have upgraded without finishing. This inference does not apply if this version was replaced.
 */
export function readFinish(status: Status, upgrade: LoggedUpgrade): Reading & { remedy?: Remedy } {
  const { version, hash } = upgrade
  const members = listMembers(status, upgrade)
  const successor = findSuccessor(status, hash)
  const pending = members.filter((one) => {
    const said = one.peer.finish[one.object]
    const isDone = said?.version === version && said.step === 'done'
    return !isDone && (recordOf(one).version <= version || successor !== undefined)
  })
  const counts = { done: members.length - pending.length, of: members.length }
  const share = `version ${version} is finished on ${counts.done} of ${formatCount(counts.of, 'member')}`
  if (members.length === 0) return { ...counts, outcome: undefined, text: `no known peer runs version ${version}` }
  if (pending.length === 0) return { ...counts, outcome: 'done', text: share }
  if (successor !== undefined)
    return { ...counts, outcome: 'waits for you', text: `${share}, and was replaced by version ${successor.version}` }
  // A member that serves between its crashes may still run the hook, or may have recovered.
  const [outage] = members.flatMap((one) =>
    recordOf(one).serving ? [] : (findOutage(status, one.peer, one.object) ?? [])
  )
  const blocked = status.fleetProblems.find(
    ({ kind, subject, facts }) =>
      kind === 'blocked' &&
      facts['wait'] !== 'downgrade' &&
      pending.some(({ peer, object }) => peer.peer === subject.peer && object === subject.object)
  )
  const obstacle = outage ?? (blocked && describeProblem(status, blocked))
  if (obstacle !== undefined) {
    const { text, cause, remedy } = obstacle
    return { ...counts, outcome: 'waits for you', text: `${share}; ${text}${cause ? `: ${cause}` : ''}`, remedy }
  }
  const shown = pending.find(({ peer }) => peer.missed) ?? pending[0]!
  const reason = shown.peer.missed ? 'it cannot be reached' : recordOf(shown).reason || 'it has not run the hook yet'
  return { ...counts, outcome: undefined, text: `${share}; ${shown.object} of ${nameOf(shown.peer)}: ${reason}` }
}

export async function finish(
  connect: Connect,
  name: string | undefined,
  options: FinishOptions,
  terminal: Terminal
): Promise<Answer> {
  if (options.wait === true && options.out !== undefined)
    throw conflict('--wait has nothing to wait for, because --out only writes the statement to a file')
  let upgrade!: LoggedUpgrade
  const answer = await makeStatement(connect, options, async (ask, { note, follows }) => {
    upgrade = await chooseUpgrade(name, ask)
    const status = await ask()
    checkFinishable(status, upgrade)
    const members = listMembers(status, upgrade)
    const count = formatCount(members.length, 'member runs', 'members run')
    follows(`${count} the "finish" hook, and "upstart undo" is refused from now on`)
    // Members that will not become ready by themselves are reported as obstacles.
    const down = members.filter(
      (one) => !one.peer.missed && !recordOf(one).serving && findOutage(status, one.peer, one.object) === undefined
    )
    if (down.length > 0)
      note(`the hook runs only when all members are ready, so it waits for ${namePeers(down.map(({ peer }) => peer))}`)
    return { what: 'approve', target: finishTarget(upgrade.hash) }
  })
  const json = { ...answer.json, version: upgrade.version }
  if (options.wait !== true) return { ...answer, json }
  const { outcome, text, done, of, remedy } = await pollOutcome(connect, options, terminal, (status) =>
    readFinish(status, upgrade)
  )
  return {
    json: { ...json, outcome, done, of, reason: text, ...(remedy && { remedy }) },
    next: remedy === undefined ? [] : [formatRemedy(remedy)],
    text: `${answer.text}\n${outcome === 'done' ? text : `${outcome}: ${text}`}`,
    code: EXIT_CODES[outcome]
  }
}
