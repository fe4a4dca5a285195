/** What the supervisor needs in order to run an object as a server (SPEC X). */
import type { CallError } from '../../../../src/errors.ts'
import type { Event, HookCommand } from '../../../../src/overlay/protocol/events.ts'
import type { Schema } from '../../../../src/upgrade/version-schema.ts'
import type { ObjectProcess } from '../../process-protocol/host.ts'
import type { Log } from '../../process-protocol/log-throttle.ts'
import type { BundlePath } from '../../processes/chain-plan.ts'
import type { ServerHost } from '../../processes/server-host.ts'
import type { Running } from '../calls/object-service.ts'
import type { Outcome } from './command-kinds.ts'
import type { Attempt, UpgradeAttempt } from './upgrade-attempt.ts'

export interface ServerInit {
  object: string
  host: ServerHost
  peer: string
  group: string | null
  schema(version: number): Schema
  bundlePath: BundlePath
  directoryOf(attempt: number): string
  /** Called once for each connection. @param error undefined unless the connection has failed or was abandoned */
  counted(error: CallError | undefined): void
  log: Log
  post(event: Extract<Event, { type: 'readiness' }>): void
}

export interface Server {
  /** The ports that the peer holds for the server across its versions. */
  readonly ports: { close(): Promise<void> }
  /** Undefined unless the server's own systemd unit runs it. */
  readonly unit: { restartDueUntil: number; close(): void } | undefined
  warm(version: number, attemptDirectory: string, isCommitted: boolean): Promise<ObjectProcess>
  beginAttempt(number: number, version: number, state: UpgradeAttempt | number): Attempt
  runHook(hook: HookCommand, running: Running | undefined, next: Attempt | undefined): Promise<Outcome>
}
