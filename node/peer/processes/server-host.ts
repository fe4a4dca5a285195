/** The extension of `Host` that runs servers (SPEC X2) and inspects sandboxes. Only the process host implements it. */
import type { Needs } from '../../../src/upgrade/permissions.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import type { Host } from '../process-protocol/host.ts'
import type { Handlers } from '../process-protocol/ipc.ts'
import type { Log } from '../process-protocol/log-throttle.ts'
import type { HostedProcess } from './hosted-process.ts'
import type { VolatileFiles } from './volatile-files.ts'

/** Describes a hosted process that runs a server or its hooks (see `node/platform/servers/daemon`). */
export interface ServerLaunch {
  object: string
  /** The name under which the process appears in the object's log. */
  title: string
  /** The argument of `load`, which is the first request to the process. */
  plan: { version: number; module: string; attemptDirectory: string; isOfUnit?: boolean }
  /** Whether the process may write to the attempt's directory. Otherwise it can only read it. */
  isWriting: boolean
  /** The version of the running server whose temporary directories the process shares, in order to reach its Unix socket. */
  runningVersion?: number | undefined
  needs: Needs | undefined
  log(message: string, fields: Record<string, Value>): void
  handlers: Handlers
}

export interface ServerHost extends Host {
  /** Starts the process and returns it together with its response to `load`. Hosts that do not use processes omit this method. */
  startServer?(launch: ServerLaunch): Promise<[HostedProcess, unknown]>
  /** Returns a function that writes to an object's log, for output that comes from no hosted process. */
  openLog?(object: string, title: string, log: Log): Log
  /** Returns the files that running objects will lose when they exit (SPEC H9). Hosts without a sandbox omit this method. */
  volatileFiles?(): VolatileFiles[]
  /** Whether a sandbox has needed a host name of its own, and could not get one (SPEC Y45). */
  readonly lacksHostNames?: boolean
}
