/** Implements `remove`, which ends a service on all peers (SPEC L30). A removal cannot be withdrawn, so it is checked first. */

import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { offerDiscard } from '../../peer/status/remedies/peer-remedies.ts'
import { listRestoredClasses } from '../../peer/status/remedies/removed-callees.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { findNewestOf } from '../../peer/status/remedies/version-remedies.ts'
import { isGone, namesIn } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { endOf, findSuccessor } from '../../peer/status/rollout/upgrade-end.ts'
import { type Answer, EXIT_CODES, type Terminal } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { pollOutcome, type Reading, type WaitOptions } from '../monitoring/wait.ts'
import { makeStatement, type StatementOptions } from './statement.ts'

export interface RemoveOptions extends StatementOptions, WaitOptions {
  force?: boolean
  host?: string
}

/** Something that a removal would disrupt, and what the operator can do about it first. */
interface Need {
  text: string
  fix: string
}

const listPresent = ({ peers }: Status): PeerStatus[] => peers.filter((one) => !isGone(one))
const idsOf = (peers: readonly PeerStatus[]): string[] => peers.map(({ peer }) => peer)

/** Returns all names that the class of an object has had. */
const listNames = ({ log }: Status, object: string): string[] =>
  log.flatMap(({ classes }) => classes.flatMap((one) => (one.object === object ? one.name : [])))

/** @throws Refusal UnknownClass */
export function findObject({ log }: Status, name: string): string {
  const classes = log.flatMap((one) => one.classes)
  const found = classes.findLast((one) => one.name === name)
  if (found !== undefined) return found.object
  const known = [...new Set(classes.flatMap((one) => (one.removed ? [] : one.name)))]
  throw new Refusal('UnknownClass', `the fleet has no service ${name}`, {
    fix:
      known.length === 0
        ? 'check that --peer names the right fleet'
        : `name one of ${known.join(', ')}${didYouMean(name, known)}`
  })
}

/** Whether some peer runs a version of an object, or may yet install it. */
function isCurrent(status: Status, upgrade: LoggedUpgrade, object: string): boolean {
  const running = listPresent(status).flatMap(({ objects }) => objects[object]?.version || [])
  if (running.includes(upgrade.version)) return true
  const isAhead = upgrade === findNewestOf(status, object) || upgrade.version > Math.min(...running)
  return isAhead && findSuccessor(status, upgrade.hash) === undefined
}

function listCallers(status: Status, object: string): Need[] {
  const names = listNames(status, object)
  const direct = status.log.flatMap((upgrade) =>
    upgrade.classes
      .filter((one) => !one.removed && isCurrent(status, upgrade, one.object))
      .filter(({ calls }) => names.some((name) => name in calls))
      .map(({ name }) => name)
  )
  // The evidence also covers the calls that adapters make.
  const adapting = findNewestOf(status, object)?.evidence?.callers.filter(({ calls }) => names.includes(calls)) ?? []
  const callers = new Set([...direct, ...adapting.map((one) => one.class)].filter((name) => !names.includes(name)))
  const adviseOn = (name: string): string => {
    const own = adapting.filter((one) => one.class === name)
    const isOnlyAdapter = !direct.includes(name) && own.every(({ serves }) => serves !== undefined)
    if (isOnlyAdapter) return `retire version ${Math.max(...own.map(({ serves }) => serves!))} first`
    return `remove ${name}, or deploy a version of it without these calls`
  }
  return [...callers].map((name) => ({ text: `the service ${name} calls it`, fix: adviseOn(name) }))
}

function listClients(status: Status, object: string): Need[] {
  const names = listNames(status, object)
  const used = listPresent(status).filter(
    ({ listeners = [], ports = [] }) =>
      listeners.some((one) => one.inUse && names.includes(one.class)) ||
      ports.some((one) => one.inUse && one.object === object)
  )
  if (used.length === 0) return []
  const text = `it has had clients on ${namesIn(status, idsOf(used))} within the last day`
  return [{ text, fix: 'move these clients elsewhere, and wait for a day' }]
}

/** An abort stops all later versions, but only for as long as the aborted version has a service. */
function listStopped(status: Status, object: string): Need[] {
  const isEnded = ({ classes }: LoggedUpgrade): boolean => classes.every((one) => one.removed || one.object === object)
  const after = { log: status.log.map((one) => (isEnded(one) ? { ...one, aborted: false } : one)) }
  const freed = status.log.filter((one) => !isEnded(one) && endOf(status, one)?.by === 'abort' && !endOf(after, one))
  return freed.map(({ version }) => ({
    text: `only its aborted version keeps version ${version} from rolling out`,
    fix: `abort version ${version} too if it must not roll out`
  }))
}

/**
 * Returns what the removal disrupts, which is nothing unless it is forced.
 * @throws Refusal if the service is still needed
 */
export function checkRemoval(status: Status, object: string, isForced: boolean): string[] {
  const names = listNames(status, object)
  if (names.length === 0) findObject(status, object)
  const needs = [...listCallers(status, object), ...listClients(status, object), ...listStopped(status, object)]
  if (needs.length === 0 || isForced) return needs.map(({ text }) => text)
  throw new Refusal('StillNeeded', `${object} is still needed: ${needs.map(({ text }) => text).join(', and ')}`, {
    fix: [
      option('repair', null, ...needs.map(({ fix }) => step(fix))),
      option('force', 'to remove it all the same', step('pass --force'))
    ]
  })
}

/** Names the rollbacks that would restore a caller, and that `undo` therefore refuses after the removal. */
export function listLostRollbacks(status: Status, object: string): string[] {
  const names = listNames(status, object)
  return status.log.flatMap((upgrade) =>
    listRestoredClasses(status, upgrade)
      .filter((one) => one.object !== object && findNewestOf(status, one.object) === upgrade)
      .filter(({ calls }) => names.some((name) => name in calls))
      .map(
        ({ name }) =>
          `version ${upgrade.version} can no longer be undone, because the earlier code of ${name} calls ${object}`
      )
  )
}

/** Lists what the checks cannot see, and what stays behind. */
function listCaveats(status: Status, object: string): string[] {
  const running = listPresent(status).map(({ objects }) => objects[object]?.version)
  const servers = status.log
    .filter(({ version }) => running.includes(version))
    .flatMap(({ servers }) => servers.filter((one) => one.object === object))
  const units = [...new Set(servers.flatMap(({ unit }) => unit ?? []))]
  const closesPorts = servers.some(({ unit, ports }) => unit !== undefined && ports.length > 0)
  return [
    ...units.map((unit) => `${unit} keeps running, but the peers no longer manage it`),
    ...(closesPorts ? ['the ports that the peers hold for it are closed'] : []),
    ...(servers.some(({ unit }) => unit === undefined)
      ? [`the peers cannot see the clients that connect to ${object} directly`]
      : []),
    ...status.unobserved.map(({ text }) => text)
  ]
}

/** The removal is done once every peer that responds has ended the service. */
export function readRemoval(status: Status, object: string): Reading & { pending: string[] } {
  const present = listPresent(status)
  const removal = status.directives?.findLast((one) => one.object === object)
  const pending = removal === undefined ? idsOf(present) : [...removal.pending, ...removal.cannotObey]
  const absent = idsOf(present.filter(({ peer, missed }) => missed && pending.includes(peer)))
  const awaited = pending.filter((peer) => !absent.includes(peer))
  const done = present.length - pending.length
  const parts = [
    `${object} has ended on ${done} of ${formatCount(present.length, 'peer')}`,
    ...(awaited.length === 0 ? [] : [`it has yet to end on ${namesIn(status, awaited)}`]),
    ...(absent.length === 0 ? [] : [`${namesIn(status, absent)} cannot be reached, and will end it on returning`])
  ]
  return {
    outcome: awaited.length === 0 ? 'done' : undefined,
    text: parts.join('; '),
    done,
    of: present.length,
    pending
  }
}

export async function remove(
  connect: Connect,
  name: string,
  options: RemoveOptions,
  terminal: Terminal
): Promise<Answer> {
  let object = name
  let discard: Remedy = []
  const answer = await makeStatement(connect, options, async (ask, { note }) => {
    const status = await ask()
    object = findObject(status, name)
    // Once a service is removed, the status no longer says which peers had it.
    const hosts = findMembers(status, object)
    discard = [offerDiscard(status, idsOf(hosts.length > 0 ? hosts : listPresent(status)), object, 'all')]
    if (status.directives?.some((one) => one.object === object) !== true) {
      for (const text of checkRemoval(status, object, options.force === true))
        note(`the removal is forced, although ${text}`)
      for (const text of [...listLostRollbacks(status, object), ...listCaveats(status, object)]) note(text)
    }
    return { what: 'remove', role: 'operator', object }
  })
  const json = { ...answer.json, object }
  if (options.out !== undefined) return { ...answer, json }
  const { outcome, text, pending } = await pollOutcome(connect, options, terminal, (status) =>
    readRemoval(status, object)
  )
  const remedy =
    outcome === 'done'
      ? discard
      : advise('wait', 'the removal goes on; to wait for it again, run', upstart`remove ${object}`)
  return {
    json: { ...json, outcome, pending, remedy },
    next: [formatRemedy(remedy)],
    text: `${answer.text}\n${outcome === 'done' ? text : `${outcome}: ${text}`}`,
    code: EXIT_CODES[outcome]
  }
}
