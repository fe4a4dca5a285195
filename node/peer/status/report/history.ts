/** Builds the history that a peer reports as JSON: log entries, statements, trust roots and its own upgrades. */

import type { UpgradeNote } from '../../../../src/overlay/gossip/peer-history.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { DirectiveBody, Statement, StatementBody } from '../../../../src/statements/statement.ts'
import { finishTarget } from '../../../../src/statements/statement.ts'
import { signedKindOf } from '../../../../src/trust/trust.ts'
import type { VersionFault } from '../../../../src/upgrade/standing/evidence.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import { findApplicationRole } from '../../../../src/upgrade/version-facts.ts'
import type { SignedItem } from '../../network/operator-protocol.ts'

/**
 * Only this many of the newest statements are reported. Older rosters are reported as well, because clients need them to find
 * the member that owns a key (SPEC N27).
 */
const MAX_STATEMENTS = 256
/** The size limit for older rosters, which helps to keep the response below its limit of 8 MiB. */
const MAX_OLDER_ROSTERS_BYTES = 2 * 1024 * 1024

export type HistoryItem = {
  /** When this peer first received the item or finished the upgrade, or null if it no longer remembers. */
  at: string | null
} & (
  | {
      kind: 'entry'
      version: number
      hash: string
      description: string
      keys: string[]
      /** This field and `fault` are added from the status for display. A peer sends neither. */
      standing?: Standing
      fault?: VersionFault
    }
  | {
      kind: 'statement'
      hash: string
      keys: string[]
      statement: StatementBody
      /** If this is the `approve` statement that `upstart finish` signs, the version that it finishes. */
      finishes?: number
    }
  | { kind: 'root'; version: number; hash: string; keys: string[] }
  | ({ kind: 'upgrade' } & UpgradeNote)
)

/**
 * Something that this peer has seen happen anywhere in the fleet. It holds no output of a service, no error text and
 * no keys of entries.
 */
export interface FleetEvent {
  /** When this peer noticed it, or when the turn began. */
  at: string
  /**
   * A problem `began`, `worsened` or `ended`. A process `crashed`. A roll-out was `completed`, `aborted` or `replaced`. A peer
   * took a `turn`, ran a `task`, or was `restarted`, `rebooted` or `updated`. An earlier state was `deleted`.
   */
  event:
    | 'began'
    | 'worsened'
    | 'ended'
    | 'crashed'
    | 'completed'
    | 'aborted'
    | 'replaced'
    | 'turn'
    | 'task'
    | 'restarted'
    | 'rebooted'
    | 'updated'
    | 'deleted'
  /** Identifies the problem or the roll-out. It is the same at every peer. */
  id: string
  /** The kind of the problem, the purpose of the turn, or `crash`, `rollout`, `task`, `state` or `peer`. */
  kind: string
  /** The worst severity that the problem has had so far, or null if the event is not about a problem. */
  severity: 'bad' | 'poor' | 'asks' | null
  peer?: string
  object?: string
  version?: number
  /** The whole event as one line. */
  text: string
  /** How long a problem or a task that has ended has lasted. */
  lastedMs?: number
  /** The exit code of a task. It is omitted if the task's peer died first. */
  exitCode?: number
}

/** The findings that an operator has accepted with `upstart accept --only`. */
export interface AcceptedFindings {
  kind: 'acceptance'
  /** When this peer received the acceptance, or null if it no longer remembers. */
  at: string | null
  hash: string
  keys: string[]
  /** The hash of the upgrade. */
  entry: string
  ids: string[]
  note: string
}

/** A directive, such as the removal of a service. Its kind may be one that only a later release knows. */
export interface ReceivedDirective {
  kind: 'directive'
  /** When this peer received the directive, or null if it no longer remembers. */
  at: string | null
  hash: string
  keys: string[]
  directive: DirectiveBody
}

export interface History {
  peer: string
  /** The items, oldest first. */
  items: HistoryItem[]
  /** How many older upgrades `items` leaves out. Only the stream of the dashboard leaves out any. */
  omittedVersions?: number
  /**
   * The problems, crashes, turns and ends of roll-outs, oldest first. They are not among the items.
   */
  events?: FleetEvent[]
  /** The acceptances of single findings, oldest first. The field is omitted if there are none. */
  acceptances?: AcceptedFindings[]
  /** The directives, oldest first. The field is omitted if there are none. */
  directives?: ReceivedDirective[]
}

/** @param maxEntries how many of the newest upgrades are listed */
export function historyOf(peer: PeerQueries, maxEntries = Number.POSITIVE_INFINITY): History {
  const { id, log, statements, acceptances, directives, roots, history } = peer
  const listed = [...log.entries()].slice(-maxEntries)
  const receivedAt = (hash: string): string | null => timeOf(history.receivedAt(hash))
  const entries = listed.map(
    ({ version, hash, manifest, bytes }): HistoryItem => ({
      kind: 'entry',
      at: receivedAt(hash),
      version,
      hash,
      description: manifest.description,
      keys: signersOf(bytes)
    })
  )
  const finishable = [...log.entries()].filter(({ manifest }) => findApplicationRole(manifest.classes) === undefined)
  const finished = new Map(finishable.map(({ hash, version }) => [finishTarget(hash), version]))
  const stated = reported([...statements.all()].sort((a, b) => a.body.sequence - b.body.sequence)).map(
    ({ hash, keys, body }): HistoryItem => ({
      kind: 'statement',
      at: receivedAt(hash),
      hash,
      keys: [...keys],
      statement: body,
      ...(body.what === 'approve' && finished.has(body.target) ? { finishes: finished.get(body.target)! } : {})
    })
  )
  const upgrades = history.upgrades.map((one): HistoryItem => ({ kind: 'upgrade', at: timeOf(one.endedAt), ...one }))
  const rotations = roots.trust.roots.slice(1).map(
    ({ version, hash, bytes }): HistoryItem => ({
      kind: 'root',
      at: receivedAt(hash),
      version,
      hash,
      keys: signersOf(bytes)
    })
  )
  const items = [...rotations, ...entries, ...stated, ...upgrades].sort((a, b) =>
    (a.at ?? '').localeCompare(b.at ?? '')
  )
  const accepted = acceptances.map(
    ({ hash, keys, body: { target: entry, ids, note } }): AcceptedFindings => ({
      kind: 'acceptance',
      at: receivedAt(hash),
      hash,
      keys: [...keys],
      entry,
      ids,
      note
    })
  )
  const directed = directives.map(
    ({ hash, keys, body }): ReceivedDirective => ({
      kind: 'directive',
      at: receivedAt(hash),
      hash,
      keys: [...keys],
      // Any client may read the history, and the items of a recovery may be users' data.
      directive: body.what === 'recover' ? { ...body, only: [], renamed: undefined } : body
    })
  )
  return {
    peer: id,
    items,
    ...(listed.length < log.size && { omittedVersions: log.size - listed.length }),
    ...(accepted.length > 0 && { acceptances: accepted }),
    ...(directed.length > 0 && { directives: directed })
  }
}

/** Selects the statements to report. @param sorted all statements, oldest first */
function reported(sorted: readonly Statement[]): Statement[] {
  const older = sorted.slice(0, -MAX_STATEMENTS).filter(({ body }) => body.what === 'roster')
  let free = MAX_OLDER_ROSTERS_BYTES
  let first = older.length
  while (first > 0 && free >= older[first - 1]!.bytes.length) {
    first -= 1
    free -= older[first]!.bytes.length
  }
  return [...older.slice(first), ...sorted.slice(-MAX_STATEMENTS)]
}

/** Returns all stored entries, and then the operators' commands by sequence. The order is stable, for pagination. */
export function signedIn({ log, statements, acceptances, directives }: PeerQueries): SignedItem[] {
  const entries = [...log.entries()].map(({ hash, bytes }) => ({
    what: 'upgrade' as const,
    hash,
    keys: signersOf(bytes)
  }))
  const stated = [...statements.all(), ...acceptances, ...directives].sort(
    (a, b) => a.body.sequence - b.body.sequence || (a.hash < b.hash ? -1 : 1)
  )
  return [...entries, ...stated.map(({ hash, keys, body }) => ({ what: signedKindOf(body), hash, keys: [...keys] }))]
}

const timeOf = (ms: number | undefined): string | null => (ms === undefined ? null : new Date(ms).toISOString())

/** Returns the ids of the signing keys without verifying the signatures, which was done when the item was received. */
function signersOf(bytes: Uint8Array): string[] {
  const { signatures } = JSON.parse(new TextDecoder().decode(bytes)) as { signatures: { keyid: string }[] }
  return signatures.map((one) => one.keyid)
}

/** Returns the highest ticket number that each revocation in a history covers for a peer or an operator. */
export const listRevocations = ({ items }: History, holder: string): number[] =>
  items.flatMap((item) =>
    item.kind === 'statement' && item.statement.what === 'revoke' && item.statement.peer === holder
      ? item.statement.upTo
      : []
  )
