/** The public types of `upstart-peer/libp2p`. */

import type { TypedEventTarget } from '@libp2p/interface'
import type { CallRequest, CallTarget, Declared, ProvidedFunctions, Value } from '../../src/versions/author-api.ts'
import type { Address, WithPeerId } from '../base/encoding/libp2p-values.ts'
import type { Configuration } from '../peer/config/settings.ts'
import type { Status } from '../peer/status/report/status.ts'

/** The settings of `upstart-peer` for which the configuration of the libp2p node applies instead. */
export const NODE_SETTINGS = ['listen', 'announce', 'mdns', 'relay', 'relayLimitKib', 'libp2pMetrics'] as const

export interface UpstartInit
  extends Partial<Omit<Configuration, 'data' | 'root' | 'bootstrap' | (typeof NODE_SETTINGS)[number]>> {
  /** The data directory, which must not be shared with another peer. Relative paths are resolved when `upstart` is called. */
  data: string
  /** The contents or the path of the fleet's root.json. */
  root: Uint8Array | string
  /** The addresses of peers of the fleet, each ending in /p2p/PEER. @default the peer relies on the node's discovery */
  bootstrap?: readonly Address[]
  /** The address of the peer's dashboard, as for `upstart-peer --http`. @default 'off' */
  http?: string
  /**
   * Lets an open fleet use connections to other hosts. Anybody who can connect to the node can then call the fleet's services.
   * @default false
   */
  allowAnyCaller?: boolean
  /** The functions that the classes on this peer may call, as `context.provided`. @default none */
  provide?: ProvidedFunctions
  /**
   * Receives each line of the peer's log from `logLevel` on, including whatever its services print.
   * @default only the node's logger gets the lines, which `DEBUG='upstart*'` shows
   */
  onLog?(line: LogLine): void
}

/** A line of the peer's log. Its other properties depend on the message. */
export interface LogLine {
  level: 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'fatal'
  message: string
  /** The service that has printed the line, or that the line is about. */
  object?: string
  [property: string]: unknown
}

/** One service in the version vector of a peer. */
export interface ServedVersions {
  /** The version that the peer runs, or 0 before the first installation. */
  version: number
  /** The range of versions that it serves, through adapters if necessary. */
  lowest: number
  highest: number
  /** It is false while the service is stopped, as during a migration. */
  serving: boolean
}

export interface UpstartEvents {
  /** This peer has learned of a signed upgrade. */
  'version:new': CustomEvent<{ version: number; services: string[] }>
  /** A service on this peer has begun to serve another version. A restart does not emit this. */
  'version:installed': CustomEvent<{ service: string; version: number }>
  /**
   * The versions that a service on this peer serves have changed, as when one is added, retired or undone. `versions` lists them in
   * ascending order, without the aborted ones. It is empty once the service has been removed.
   */
  'version:served': CustomEvent<{ service: string; versions: number[] }>
  /**
   * The roll-out of a service's newest version cannot continue until an operator acts, as after a failed canary or a pause. It is
   * emitted when `upstart wait` would give up, which takes at least 15 s, but not because a peer is offline.
   */
  'version:halted': CustomEvent<{ service: string; version: number; reason: string }>
  /**
   * The peer has failed or has left its fleet, and its services have stopped. The node keeps running. `node.stop()` does not emit this.
   * A peer that has left emits it after each start, until you run `upstart return`.
   */
  stopped: CustomEvent<{ reason: 'left' } | { reason: 'failed'; error: Error }>
}

export interface Upstart extends TypedEventTarget<UpstartEvents> {
  /**
   * Returns a typed proxy whose methods use `call`. Pass the class as the type argument, such as `typeof Mailbox`.
   * @param version the version that this program was written for
   */
  object<Class = any>(service: string, version: number, target?: WithPeerId<CallTarget>): Declared<Class>
  /** Calls a method on this peer or on another one. Rejects with CallError, which is `Unavailable` if this peer is not running. */
  call(request: WithPeerId<CallRequest>): Promise<Value>
  /**
   * Provides further functions, or replaces those of the same names. They stay provided if the node is stopped and started again.
   * @throws Refusal Usage
   */
  provide(functions: ProvidedFunctions): void
  /**
   * Injects a signed upgrade file, operator command or root, and resolves with a confirmation once this peer has stored it durably.
   * @param file its path or its contents
   * @throws Refusal
   */
  inject(file: string | Uint8Array): Promise<string>
  /** Returns the versions of each service, by the id of each known peer. @throws Refusal if this peer is not running */
  versionVectors(): Record<string, Record<string, ServedVersions>>
  /** Returns what `upstart status --json` prints. @throws Refusal if this peer is not running */
  status(): Status
}
