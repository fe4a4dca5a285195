/**
 * The sans-IO contract of a peer (SPEC O1): `Peer.step(event, now) → effects`. The daemon and the simulator are two
 * loops around it. `now` is in milliseconds, counts the time that passes and never goes backwards while a peer lives; it begins with what
 * the host's clock shows at the start, and goes on whatever becomes of that (S27).
 *
 * Duties of the driver that performs the effects, in the order given:
 *   E1  a `persist` is durable before any later effect of the same step is performed;
 *   E2  after a crash before it was durable, none of the step's effects has happened;
 *   E3  effects of one step are begun in order; those of later steps never overtake them;
 *   E4  every `run`, `send-piece`, `store-piece`, `reuse-pieces`, `unpack` and `ask-schedule` is answered by exactly one completion event, unless the process dies.
 */
import type { RefusalName } from '../../errors.ts'
import type { ScheduleFacts } from '../../schedule/custom-api.ts'
import type { Statement } from '../../statements/statement.ts'
import type { StatementIndex } from '../../statements/statement-index.ts'
import type { Ticket } from '../../trust/ticket.ts'
import type { Head, SharedLogs } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { AlarmName } from './alarms.ts'
import type { Annex, AnnexFields, SignedAnnex } from './annex.ts'
import type { Message } from './messages.ts'
import type { PeerRecord, SignedRecord } from './record.ts'

/** A root of trust, as far as the overlay reads it. */
export interface TrustedRoot extends Readonly<Head> {
  /** ms; Infinity if never. */
  readonly expires: number
  readonly bytes: Uint8Array
}

/**
 * What is trusted by the roots that are known (SPEC T13 to T16). Immutable: peers of one process that know the same roots
 * may share it. Synchronous, memoised by identity of the bytes; all throw Refusal.
 */
export interface Trusted {
  /** The newest one. */
  readonly root: TrustedRoot
  /** All, from version 1 on. */
  readonly roots: readonly TrustedRoot[]
  /** Trust with the next root; this one if the root is known. */
  withRoot(bytes: Uint8Array): Trusted
  /** Opens what any known root covers; `covers` tells whether it is still valid. */
  openEntry(bytes: Uint8Array): Entry
  openStatement(bytes: Uint8Array): Statement
  /** Whether peers need a ticket to take part (SPEC A1). */
  readonly isPrivate: boolean
  /** Opens a ticket that the newest root covers; it may have expired. */
  openTicket(text: string): Ticket
  /** Whether an entry or statement may be accepted and sent: the newest root covers it, or one vouches for it. */
  covers(topic: Topic, bytes: Uint8Array): boolean
  /** Whether an entry that is injected (not learned from the chain) is past its expiry. `now` in ms. */
  expired(bytes: Uint8Array, now: number): boolean
}

/** Signing, verification and hashing, passed in: synchronous, memoised by identity of the bytes. All throw Refusal. */
export interface Authority {
  /** The fleet's hash: parent of version 1. */
  readonly fleet: string
  /** Where many peers live in one process: what their logs share. */
  readonly logs?: SharedLogs
  /** There, too: the statements that any of them holds. */
  readonly statements?: StatementIndex
  /** By the roots that are known at the start. */
  readonly trust: Trusted
  openRecord(bytes: Uint8Array): SignedRecord
  sealRecord(record: PeerRecord): Uint8Array
  openAnnex(bytes: Uint8Array): SignedAnnex
  sealAnnex(annex: Annex): Uint8Array
  /**
   * Unix time at which the time that steps are given was 0, ms. Simulated peers count from there, since small integers cost less memory
   * and time. @default 0
   */
  readonly epochMs?: number
  /** A 53-bit hash of a string, for salted orders and shares. */
  hash53(text: string): number
}

/** For a server without a migration: the earlier attempt whose directory the new version keeps. Nothing is copied then (SPEC X3). */
interface InPlace {
  inPlace?: number
}

/** A command to the host of one object. `attempt` names a state directory; it increases and is never reused. */
export type HostCommand =
  /** Open the state of `attempt` and serve it with the links named (boot, return, restart after a crash). */
  | { command: 'start'; object: string; attempt: number; version: number; past: readonly number[]; future: number[] }
  /**
   * Copy the state of the object that serves into `attempt`, and convert it if the TF can do that in parts. Done when little is left; from
   * then on the copy follows the object, until a later command names or abandons the attempt. Other commands do not wait for it.
   */
  | ({ command: 'copy'; object: string; attempt: number; version: number; future: number[] } & InPlace)
  /**
   * Start the new child and the TF's child and import their code, and copy the state if that was not ordered before; the old object goes on
   * serving. `past`: the new one's past SOs; `future`: the old one's future SOs, of which those above `version` go on above the new one.
   */
  | ({
      command: 'warm'
      object: string
      attempt: number
      version: number
      past: readonly number[]
      future: number[]
    } & InPlace)
  /** Run the `leader` hook of the server that `attempt` prepares, while the old version serves. Other commands do not wait for it. */
  | { command: 'leader'; object: string; attempt: number; version: number }
  /** The same for its `beforeStop` hook. */
  | { command: 'hand-over'; object: string; attempt: number; version: number }
  /** Run the `finish` hook of the server that runs. Other commands do not wait for it. */
  | { command: 'finish'; object: string; attempt: number; version: number }
  /** Stop taking calls (they wait), let running ones end within the bound, then stop the old object and close its state. */
  | { command: 'drain'; object: string; boundMs: number }
  /** Copy the state of `from`, run the TF into `attempt`, fsync all. With `from` null: an empty state. */
  | ({
      command: 'transform'
      object: string
      attempt: number
      version: number
      from: { attempt: number; version: number; future: number[] } | null
      /** It begins with the data of a service, which was copied beside the objects. */
      adopted?: true
    } & InPlace)
  /**
   * Start the new object, its past SOs and the future SOs that go on, on `attempt`, without serving, and probe their health. A server is not
   * started: only its `check` runs, unless that has run in this attempt already.
   */
  | ({
      command: 'prove'
      object: string
      attempt: number
      version: number
      past: readonly number[]
      future: number[]
    } & InPlace)
  /** The commit is durable: let the proven object serve, and answer calls that waited. A server is installed and started now. */
  | { command: 'serve'; object: string; attempt: number; version: number }
  /** End what belongs to `attempt` and delete its directory. The current object is not touched. */
  | { command: 'abandon'; object: string; attempt: number; adopted?: true }
  /** Probe, then start the future SO of `version` on the current object. */
  | { command: 'simulate'; object: string; version: number }
  /** Take SOs out of the running object, with their state: retired past ones, or discarded future ones. */
  | { command: 'remove'; object: string; versions: number[] }
  /** Delete the state directories of all attempts but `keep`. */
  | { command: 'clean'; object: string; keep: number }
export type HostCommandName = HostCommand['command']

export type Event =
  /** First event after construction or restart: what the disk holds of bundles. */
  | { type: 'boot'; bundles: { bundle: string; pieces: Uint8Array; unpacked: boolean }[] }
  /** The time asked for by the last `wake` has come. */
  | { type: 'wake' }
  | { type: 'message'; from: string; message: Message }
  /** A connection with an authenticated peer is usable, or is gone; `connect-failed` answers a `connect`. */
  | { type: 'connected'; peer: string }
  | { type: 'disconnected'; peer: string }
  | { type: 'connect-failed'; peer: string; reason: string }
  /** A call could not reach a peer. */
  | { type: 'unreached'; peer: string }
  /** A peer of this fleet announced itself on the local network: an address to dial, nothing more. */
  | { type: 'found'; peer: string; addresses: string[] }
  /** Epidemic broadcast; an entry or a statement. */
  | { type: 'published'; from: string; topic: Topic; bytes: Uint8Array }
  /** An operator's entry, statement or root; answered by an `answer` with the same request number. */
  | { type: 'inject'; request: number; topic: Topic | 'root'; bytes: Uint8Array }
  /** A call or reply carried a log head or a digest of statements that may be newer than ours. */
  | { type: 'head-seen'; from: string; head: Head; statements: string }
  /** A call at a version above what the object's chain serves has come. */
  | { type: 'wanted'; object: string; version: number }
  /** A call at this version was answered; sent once an hour and version. */
  | { type: 'called'; object: string; version: number }
  /** A piece has left this node's line, or could not be sent: there is room for the next one. */
  | { type: 'piece-sent'; to: string; bundle: string; index: number }
  /** `wrong`: not what its hash says, the sender's fault; `failed`: our disk's, or (`full`) bundles may take no more room (B8). */
  | {
      type: 'piece-stored'
      bundle: string
      index: number
      from: string
      outcome: 'stored' | 'wrong' | 'failed'
      full?: boolean
    }
  /**
   * Not ok: `wrong` if the pieces do not give what the table names, or the unpacked code was damaged later and they do
   * not repair it; `pieces` are those that are still right. Else the disk failed, or (`full`) bundles may take no more room, and it
   * is tried again.
   */
  | {
      type: 'unpacked'
      bundle: string
      ok: boolean
      wrong?: boolean
      pieces?: Uint8Array
      full?: boolean
      reason: string
    }
  /** What other bundles here had in common with it is its own, too: all pieces that are held now, as a bit field. */
  | { type: 'pieces-reused'; bundle: string; pieces: Uint8Array }
  /** A piece that was held does not match its hash any more: the disk damaged it, and it was removed. */
  | { type: 'piece-lost'; bundle: string; index: number }
  /** Completion of a HostCommand. */
  | {
      type: 'done'
      command: HostCommandName
      object: string
      attempt: number
      version: number
      ok: boolean
      /** Not ok, and not the version's fault (a full disk, say): it may be tried again by itself. */
      again?: boolean
      /** Not ok, since a process was killed from outside (L20). */
      interrupted?: boolean
      /** Not ok, because a hook has answered "not the leader" or "not yet". */
      declined?: boolean
      reason: string
      /** Of `start`: versions whose future SO missed calls and still has state. */
      stale?: number[]
    }
  /** What the code of a custom schedule returned, as it came; or why there is nothing. */
  | { type: 'schedule-answer'; question: number; value?: unknown; failure?: string }
  /** A future SO of the running object is served no more (V10). */
  | { type: 'quarantined'; object: string; version: number; reason: string }
  /** The object's process ended without a command; `interrupted`: it was killed from outside; `again`: its disk was full. */
  | { type: 'died'; object: string; attempt: number; interrupted?: boolean; again?: boolean; reason: string }
  /** The result of a server's `ready` hook has changed. `overdue`: it has failed for longer than expected, which is a fault. */
  | { type: 'readiness'; object: string; version: number; ready: boolean; overdue: boolean; reason: string }
  /** The copy of the state in `attempt` follows the object no more, since one of their processes ended, or it could not keep up. */
  | { type: 'copy-lost'; object: string; attempt: number }
  /** The calls that an attempt's process has answered since the last such event, as a `CallSample` (SPEC S24). `fault`: how the last failed call failed. */
  | {
      type: 'measured'
      object: string
      attempt: number
      calls: number
      failed: number
      durations?: readonly number[]
      fault?: string
    }
  /** A program on this host holds upgrades up, or does no more; answered by an `answer` with the same request number. */
  | { type: 'lock'; request: number; name: string; reason: string; forMs: number }
  | { type: 'unlock'; request: number; name: string }
  /** `upstart adopt` orders the next step of a class of this name; answered by an `answer` with the same request number. */
  | { type: 'adopt'; request: number; name: string; order: AdoptionOrder; discardFuture?: boolean }
  /** The node's load has gone below a threshold that is watched (`watch-load`), or is not below it any more. */
  | { type: 'load'; below: number; quiet: boolean }
  /** The host's clock was set, or the host slept: it shows a time so far ahead of `now`, ms. At the start that is 0. */
  | { type: 'clock'; aheadMs: number }
  /** The operator allows this to confined code from now on (SPEC H11). */
  | { type: 'allow'; allowed: string[] }
  /** This peer has been given a new ticket. */
  | { type: 'ticket'; ticket: string }
  /** Addresses at which this peer can be dialled have changed. */
  | { type: 'addresses'; addresses: string[] }
  /** These fields of the own annex have changed; undefined removes one (SPEC O29). */
  | { type: 'annex'; fields: AnnexFields }

export type Topic = 'entry' | 'statement'

/**
 * - `prepare`: the service is about to stop, so the object's code is imported;
 * - `install`: the data of the service is copied, and the service has stopped;
 * - `cancel`: the service starts again, so nothing is to be installed;
 * - `begin-empty`: there is no service;
 * - `stop`: the data is to go back, so the object stops for good; `start`: it does not go back after all;
 * - `release`: the data is copied back, and belongs to the service.
 */
export type AdoptionOrder = 'prepare' | 'install' | 'cancel' | 'begin-empty' | 'stop' | 'start' | 'release'

/** Keys and plain values of the durable snapshot; the format is versioned (SPEC D1). */
export type Persist = { put: [key: string, value: unknown][]; delete: string[] }

export type Effect =
  | ({ type: 'persist' } & Persist)
  | { type: 'send'; to: string; message: Message }
  /** Send a piece that is on disk as a `piece` message (or `lack` if it cannot be read). */
  | { type: 'send-piece'; to: string; bundle: string; index: number }
  | { type: 'publish'; topic: Topic; bytes: Uint8Array }
  | { type: 'connect'; peer: string; addresses: readonly string[] }
  /** Other peers cannot dial this one, and are connected with `relay`: reserve a place there, if it relays (N24). */
  | { type: 'reserve'; relay: string }
  /** Close the session with a peer: it is not needed any more, or (`blame`) it broke a rule. */
  | { type: 'disconnect'; peer: string; reason: string; blame: boolean }
  /** Verify a piece against `sha256` off the event loop and store it durably. */
  | { type: 'store-piece'; bundle: string; index: number; from: string; bytes: Uint8Array; sha256: string }
  /** Take the pieces that other bundles here have in common with it; answered by `pieces-reused`, whatever comes of it. */
  | { type: 'reuse-pieces'; bundle: string }
  /** All pieces are there: verify the whole, unpack it durably. */
  | { type: 'unpack'; bundle: string; version: number }
  /** Delete all that is stored of a bundle; what is stored of it later stays. No event answers. */
  | { type: 'remove-bundle'; bundle: string }
  | { type: 'run'; command: HostCommand }
  /** Run this module of a bundle in a process of its own, within bounds of time and memory (S62). */
  | { type: 'ask-schedule'; question: number; bundle: string; module: string; facts: ScheduleFacts }
  /** What an operator is answered: as text, since it goes to another process. */
  | { type: 'answer'; request: number; ok: boolean; refusal?: RefusalName; text: string }
  | { type: 'alarm'; name: AlarmName; text: string }
  /**
   * Measure the load, in calls a second that this node answers, and report by `load` events on which side of each threshold
   * it is: at first, and when that changes. Replaces the last one; with none nothing is measured.
   */
  | { type: 'watch-load'; thresholds: number[] }
  /** Another process signs records with this peer's key, and names these addresses in them (SPEC I7). */
  | { type: 'contested'; addresses: readonly string[] }
  /** This peer has left the fleet and sent its last record: end the process cleanly, keep all data. */
  | { type: 'left' }
  /** When to send `wake`, absolute; replaces the last one. */
  | { type: 'wake'; at: number }
