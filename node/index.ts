/** The API for programs that embed a peer, or that call a fleet without being a peer. It loads both only after the check of Node.js. */

import './base/startup/node-release.ts'
import { type Logger, pino } from 'pino'
import type { ProvidedFunctions } from '../src/versions/author-api.ts'
import type { Address } from './base/encoding/libp2p-values.ts'
import type { Client, ClientInit } from './client.ts'
import { parseOptions } from './peer/config/options.ts'
import type { Configuration } from './peer/config/settings.ts'
import { FunctionRegistry } from './peer/daemon/calls/function-registry.ts'
import type { RunningPeer } from './peer/daemon/daemon.ts'

export { CallError, type CallErrorName, Refusal, type RefusalName } from '../src/errors.ts'
export type { Remedy, RemedyAction, RemedyCommand, RemedyOption, RemedyPlace, RemedyStep } from '../src/remedy.ts'
export type { CallRequest, CallTarget, Declared, ProvidedFunctions, Value } from '../src/versions/author-api.ts'
export { mutator, observer } from '../src/versions/provided-kinds.ts'
export type { Client, ClientInit, Credentials, UpgradeParts } from './client.ts'
export type { SettingProblem } from './peer/config/setting-problems.ts'
export type { RunningPeer } from './peer/daemon/daemon.ts'
export type { DescribedProblem } from './peer/status/problems/problem.ts'
export type { History, HistoryItem } from './peer/status/report/history.ts'
export type {
  Case,
  Concern,
  ConcernKind,
  Grade,
  Headline,
  LineageHealth,
  LoggedUpgrade,
  ObjectStatus,
  PauseStatus,
  PeerStatus,
  RootStatus,
  Status,
  StatusRequest,
  Symptom,
  Unreached,
  VersionHealth
} from './peer/status/report/status.ts'
export type { ObjectTally, Tally, VersionTally } from './peer/status/rollout/rollout-timeline.ts'

type AddressLists = {
  listen?: readonly Address[] | null
  announce?: readonly Address[]
  bootstrap?: readonly Address[]
}

export interface CreatePeerOptions
  extends Partial<Omit<Configuration, 'data' | 'root' | keyof AddressLists>>,
    AddressLists {
  /** The data directory, which must not be shared with another peer. */
  data: string
  /** The contents or the path of the fleet's root.json. */
  root: Uint8Array | string
  /** The logger for the peer. @default no logging */
  log?: Logger
  /** The address of the peer's dashboard, as for `upstart-peer --http`. @default 'off' */
  http?: string
  /** The functions that classes on this peer may call. The peer's method `provide` adds more. @default none */
  provide?: ProvidedFunctions
}

/** Creates a client, which connects on first use. @throws Refusal `Usage` if an address is invalid */
export async function createClient(init: ClientInit): Promise<Client> {
  return await (await import('./client.ts')).createClient(init)
}

/**
 * Starts a peer in this process. Its objects run in child processes, as they do with `upstart-peer`. If `joinTimeoutMs` is set,
 * the promise resolves only after the peer has joined its fleet.
 * @throws Refusal Usage, WrongFleet, Locked, DamagedStore, NotJoined, …
 */
export async function createPeer(options: CreatePeerOptions): Promise<RunningPeer> {
  const { log, provide, ...settings } = options
  const { root } = settings
  const configuration = parseOptions('createPeer', settings)
  const functions = new FunctionRegistry(provide)
  const { readRoot, startPeer } = await import('./platform/daemon.ts')
  const rootBytes = typeof root === 'string' ? await readRoot(root) : root
  const peer = await startPeer({ ...configuration, rootBytes, functions, log: log ?? pino({ level: 'silent' }) })
  if (configuration.joinTimeoutMs === null) return peer
  try {
    await peer.joined
    return peer
  } catch (error) {
    await peer.close()
    throw error
  }
}
