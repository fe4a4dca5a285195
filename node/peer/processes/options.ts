/** The options of a host. The process host uses all of them, and the inline host ignores the options that do not apply to it. */

import type { SandboxSetting } from './sandbox.ts'
import type { VolumeSource } from './volumes/volume-source.ts'

const MIB = 1024 * 1024

export const HOST_DEFAULTS = {
  /**
   * Directories of verified code that sandboxed processes may read. Running objects load future simulation objects from
   * there.
   */
  codeDirectories: [] as string[],
  /** Whether failed calls are logged with their argument values rather than only with their types and sizes. */
  logArguments: false,
  /** How hosted processes are sandboxed. `auto` uses bubblewrap if it works on this host. */
  sandbox: 'auto' as SandboxSetting,
  /** The extra access that sandboxed code is granted if its upgrade declares the need: `network`, or absolute paths. */
  allowed: [] as readonly string[],
  /**
   * The maximum size of a message to or from a hosted process, in bytes. It limits the arguments and the result of a call.
   */
  maxFrameBytes: 8 * MIB,
  /** How many bytes of calls may be queued for a process that is not reading its input. Further calls fail with `Unavailable`. */
  maxQueuedBytes: 32 * MIB,
  /**
   * A process is killed if its resident memory exceeds this many bytes. The limit must be larger than the object's working
   * set.
   */
  maxResidentBytes: 1024 * MIB,
  /** The memory limit for a server and its migration. A database usually manages its own memory. */
  maxServerResidentBytes: Number.POSITIVE_INFINITY,
  /**
   * The average number of CPU cores that a process may use, at least 0.1. A process that exceeds it is paused temporarily.
   * Linux only.
   */
  maxProcessors: Number.POSITIVE_INFINITY,
  /** The timeout for starting a process and importing its code. */
  warmTimeoutMs: 60_000,
  /** The timeout for opening the state and starting all links. */
  startTimeoutMs: 60_000,
  /** The timeout for one health probe. */
  healthTimeoutMs: 5_000,
  /** The timeout for importing and running a custom schedule. */
  askTimeoutMs: 10_000,
  /** The time allowed for closing the state, in addition to the timeout passed to `stop`. */
  stopGraceMs: 5_000,
  /** The disk space that must remain free when a transform begins, in bytes. */
  reserveBytes: 64 * MIB
}

export interface HostOptions extends Partial<typeof HOST_DEFAULTS> {
  /** The host's private directory, which holds the records and working directories of its processes. */
  directory: string
  /**
   * The compile cache, which is read-only for sandboxed processes.
   * @default 'hosted' in `NODE_COMPILE_CACHE` if that is set, otherwise 'compiled' in `directory`
   */
  compiledDirectory?: string
  /** Whether another host keeps that cache up to date, so that this one only has to fill an empty cache. @default false */
  isCacheBorrowed?: boolean
  /** The host of a rehearsal uses these seals of the peer (`code-seals.ts`). @default the host keeps seals in `directory` */
  borrowedSeals?: string
  /** The loopback port for the Node inspector, when a single object is hosted. For development only. @default none */
  inspector?: number
  /** The niceness for the session of each process (see `setSessionNiceness`). @default the normal priority */
  sessionNiceness?: () => number
  /**
   * The directory with the objects' state. It is used to find leftover processes of an earlier daemon that are still writing
   * there.
   * @default unknown
   */
  stateDirectory?: string
  /** For some directories in `allowed`, the directory that sandboxed code sees in its place. @default none */
  substitutes?: ReadonlyMap<string, string>
  /** @default each state gets empty, disposable directories */
  volumes?: VolumeSource
  /** The directory in which each object's output is stored for `upstart logs`. By default the output is not stored. */
  outputDirectory?: string
  /** The directory in which each object has its /var/tmp, for all of its versions. @default that is lost with each process */
  varTmpDirectory?: string
}
