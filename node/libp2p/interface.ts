/** The public types of `upstart-peer/libp2p`. */

import type { TypedEventTarget } from '@libp2p/interface'
import type { CallRequest, CallTarget, Declared, Value } from '../../src/versions/author-api.ts'
import type { Configuration } from '../peer/config/settings.ts'
import type { Status } from '../peer/status/report/status.ts'

/** The settings of `upstart-peer` for which the configuration of the libp2p node applies instead. */
export const NODE_SETTINGS = ['listen', 'announce', 'mdns', 'relay', 'relayLimitKib', 'libp2pMetrics'] as const

export interface UpstartInit extends Partial<Omit<Configuration, 'data' | 'root' | (typeof NODE_SETTINGS)[number]>> {
  /** The data directory, which must not be shared with another peer. */
  data: string
  /** The contents or the path of the fleet's root.json. */
  root: Uint8Array | string
  /** The address of the peer's dashboard, as for `upstart-peer --http`. @default 'off' */
  http?: string
  /**
   * Lets an open fleet use connections to other hosts. Anybody who can connect to the node can then call the fleet's services.
   * @default false
   */
  allowAnyCaller?: boolean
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
  /** A service on this peer has begun to serve another version. */
  'version:installed': CustomEvent<{ service: string; version: number }>
  /** The roll-out of a service's newest version cannot continue until an operator acts, as after a failed canary or a pause. */
  'version:halted': CustomEvent<{ service: string; version: number; reason: string }>
  /** The peer has failed or has left its fleet, and its services have stopped. The node keeps running. `node.stop()` does not emit this. */
  stopped: CustomEvent<{ reason: 'left' } | { reason: 'failed'; error: Error }>
}

export interface Upstart extends TypedEventTarget<UpstartEvents> {
  /**
   * Returns a typed proxy whose methods use `call`. Pass the class as the type argument, such as `typeof Mailbox`.
   * @param version the version that this program was written for
   */
  object<Class = any>(service: string, version: number, target?: CallTarget): Declared<Class>
  /** Calls a method on this peer or on another one. Rejects with CallError, which is `Unavailable` if this peer is not running. */
  call(request: CallRequest): Promise<Value>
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
