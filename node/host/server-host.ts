/** What a host offers for servers, in addition to `Host`. Only the host with processes does (SPEC X2). */
import type { Needs } from '../../src/upgrade/permissions.ts'
import type { Value } from '../../src/versions/author-api.ts'
import type { Host } from '../host-protocol/host.ts'
import type { Handlers } from '../host-protocol/ipc.ts'
import type { HostedProcess } from './hosted-process.ts'

/** A hosted process that runs a server or its hooks (`node/server`). */
export interface ServerLaunch {
  object: string
  /** Its name in the output of the object. */
  title: string
  /** The argument of its first request, `load`. */
  plan: { version: number; module: string; attemptDirectory: string }
  /** False: it can only read the directory of the attempt. */
  isWriting: boolean
  needs: Needs | undefined
  log(message: string, fields: Record<string, Value>): void
  handlers: Handlers
}

export interface ServerHost extends Host {
  /** Starts the process, and returns it with its response to `load`. Absent in hosts without processes. */
  startServer?(launch: ServerLaunch): Promise<[HostedProcess, unknown]>
}
