/** Describes operators' statements in words, for the command line and the dashboard. */

import { shortPeer } from '../format.ts'
import { formatCommand, type RemedyCommand, upstart } from '../remedy.ts'
import { singlesOutHosts } from './pause-scope.ts'
import { decodeRestartOrder } from './restart-target.ts'
import type { StatementBody } from './statement.ts'

/** A statement may also select peers by name, and a name is shown in full. */
const nameOrShortId = (peer: string): string => (/^\w{40,}$/.test(peer) ? shortPeer(peer) : peer)

/**
 * @param versionOf Returns the version number of an upgrade. If it returns undefined, the upgrade is named by its hash.
 * @param finishes The version to finish, if the statement is an approval created by `upstart finish`.
 */
export function describeStatement(
  body: StatementBody,
  versionOf: (hash: string) => number | undefined = () => undefined,
  finishes?: number
): string {
  const short = (hash: string): string => `${versionOf(hash) ?? `${hash.slice(0, 16)}…`}`
  switch (body.what) {
    case 'roster':
      return `roster ${body.number} of ${body.group}: ${body.members.length} member${body.members.length === 1 ? '' : 's'}`
    case 'pause':
      return `${body.target === null ? 'every upgrade' : `upgrade ${short(body.target)}`} is ${isHold(body) ? 'on hold' : 'paused'}${describePauseScope(body.of)}`
    case 'hasten':
      return `upgrade ${short(body.target)} ignores the conditions of its schedule; constraints and pauses still apply`
    case 'resume':
      return `pause ${short(body.lifts)} is lifted`
    case 'abort':
      return `upgrade ${short(body.target)} is aborted`
    case 'forget':
      return `peers may delete the bundle of upgrade ${short(body.target)}`
    case 'approve':
      if (finishes !== undefined) return `upgrade ${finishes} will be finished`
      return `upgrade ${short(body.target)} is approved`
    case 'retry': {
      const order = decodeRestartOrder(body.target)
      if (order !== undefined)
        return `${nameOrShortId(body.peer ?? '')} is told to ${order.isReload ? 'reload' : 'restart'} a service`
      return `upgrade ${short(body.target)} may be tried again by ${body.peer === null ? 'every peer on which it failed' : nameOrShortId(body.peer)}`
    }
    case 'retire':
      return `upgrade ${short(body.target)} and older versions are retired`
    case 'revoke':
      return `tickets of ${nameOrShortId(body.peer)} up to number ${body.upTo} are revoked`
    case 'leave':
      return `${nameOrShortId(body.peer)} leaves the fleet`
    case 'exclude':
      return `${nameOrShortId(body.peer)} is excluded from group ${body.group} up to roster ${body.roster}`
  }
}

type Pause = Pick<Extract<StatementBody, { what: 'pause' }>, 'note'> & {
  readonly of?: Extract<StatementBody, { what: 'pause' }>['of'] | null
}

const HOLD = 'on hold'

/** Marks a pause as made by `upstart hold`. The mark is part of the note, where signed statements already have it. */
export const noteOfHold = (note: string): string => (note === '' ? HOLD : `${HOLD}: ${note}`)

/** Whether `upstart hold` made the pause. If so, `upstart unhold` lifts the pause, and `upstart resume` does not. */
export const isHold = ({ of, note }: Pause): boolean =>
  singlesOutHosts(of) && (note === HOLD || note.startsWith(`${HOLD}: `))

/** Returns the command that lifts a pause. */
export function commandToLift(pause: Pause & { readonly hash: string }): RemedyCommand {
  const { of } = pause
  const [label] = Object.entries(of?.labels ?? {})
  if (!isHold(pause)) return upstart`resume ${pause.hash.slice(0, 16)}`
  return upstart`unhold ${label === undefined ? of!.peer!.slice(-8) : label.join('=')}`
}

export const endOfPause = (pause: Parameters<typeof commandToLift>[0]): string => formatCommand(commandToLift(pause))

/** Every signed document has an expiry time. This one stands for a pause without an end, and peers of all releases obey it. */
export const NO_END = '9999-01-01T00:00:00Z'

/** @param expires the expiry time of a pause in ISO 8601 */
export const describePauseEnd = (expires: string, format = (time: string) => time.replace(/\.\d+Z$/, 'Z')): string =>
  `until ${Date.parse(expires) >= Date.parse(NO_END) ? 'it is lifted' : format(expires)}`

/** Describes the peers and classes that a pause applies to. The result is empty if it applies to all of them. */
export function describePauseScope(of: Extract<StatementBody, { what: 'pause' }>['of']): string {
  const labels = Object.entries(of?.labels ?? {}).map(([label, value]) => `${label}=${value}`)
  const parts = [
    ...(of?.peer === undefined ? [] : [`on ${nameOrShortId(of.peer)}`]),
    ...(labels.length === 0 ? [] : [`where ${labels.join(', ')}`]),
    ...(of?.class === undefined ? [] : [`for service ${of.class}`])
  ]
  return parts.length === 0 ? '' : ` ${parts.join(' ')}`
}

/** A directive of an unknown kind is described by its kind alone. */
export const describeDirective = ({ what, object }: { what: string; object?: unknown }): string => {
  if (what === 'restore') return `the return to the kept data${object === undefined ? '' : ` of ${object}`}`
  if (what === 'remove-from') return `the removal of ${object ?? 'a service'} from one host`
  if (what === 'recover') return `the recovery of earlier data of ${object ?? 'a service'} on one host`
  if (what === 'download') return `the download of an earlier state of ${object ?? 'a service'}`
  if (what === 'migrate-again') return 'a further run of "migrateOnce"'
  if (what === 'stop-migration') return 'the end of a run of "migrateOnce"'
  return what === 'remove' ? `the removal of ${object}` : `the directive "${what}"`
}
