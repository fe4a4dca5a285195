/** The options of a host. The process host uses all of them, and the inline host ignores the options that do not apply to it. */

export interface HostOptions {
  /** The host's private directory, which holds the records and working directories of its processes. */
  directory: string
  /**
   * Directories of verified code that sandboxed processes may read. Running objects load future simulation objects from there.
   * @default []
   */
  codeDirectories?: string[]
  /**
   * The compile cache, which is read-only for sandboxed processes.
   * @default 'hosted' in `NODE_COMPILE_CACHE` if that is set, otherwise 'compiled' in `directory`
   */
  compiledDirectory?: string
  /** The loopback port for the Node inspector, when a single object is hosted. For development only. @default none */
  inspector?: number
  /**
   * The directory with the objects' state. It is used to find leftover processes of an earlier daemon that are still writing
   * there.
   * @default unknown
   */
  stateDirectory?: string
  /** The directory in which each object's output is stored for `upstart logs`. By default the output is not stored. */
  outputDirectory?: string
  /** Whether failed calls are logged with their argument values rather than only with their types and sizes. @default false */
  logArguments?: boolean
  /** How hosted processes are sandboxed. `auto` uses bubblewrap if it works on this host. @default 'auto' */
  sandbox?: 'none' | 'bwrap' | 'auto'
  /** The extra access that sandboxed code is granted if its upgrade declares the need: `network`, or absolute paths. @default [] */
  allowed?: readonly string[]
  /**
   * The maximum size of a message to or from a hosted process, in bytes. It limits the arguments and the result of a call.
   * @default 8 MiB
   */
  maxFrameBytes?: number
  /** How many bytes of calls may be queued for a process that is not reading. Further calls fail with `Unavailable`. @default 32 MiB */
  maxQueuedBytes?: number
  /**
   * A process is killed if its resident memory exceeds this many bytes. The limit must be larger than the object's working set.
   * @default 1 GiB
   */
  maxResidentBytes?: number
  /** The memory limit for a server and its migration. A database usually manages its own memory. @default no limit */
  maxServerResidentBytes?: number
  /**
   * The average number of CPU cores that a process may use, at least 0.1. A process that exceeds it is paused temporarily.
   * Linux only.
   * @default no limit
   */
  maxProcessors?: number
  /** The timeout for starting a process and importing its code. @default 60 000 */
  warmTimeoutMs?: number
  /** The timeout for opening the state and starting all links. @default 60 000 */
  startTimeoutMs?: number
  /** The timeout for one health probe. @default 5 000 */
  healthTimeoutMs?: number
  /** The timeout for importing and running a custom schedule. @default 10 000 */
  askTimeoutMs?: number
  /** The time allowed for closing the state, in addition to the timeout passed to `stop`. @default 5 000 */
  stopGraceMs?: number
  /** The disk space that must remain free when a transform begins, in bytes. @default 64 MiB */
  reserveBytes?: number
}

const MIB = 1024 * 1024

export const HOST_DEFAULTS: Required<
  Omit<HostOptions, 'directory' | 'compiledDirectory' | 'inspector' | 'stateDirectory' | 'outputDirectory'>
> = {
  codeDirectories: [],
  logArguments: false,
  sandbox: 'auto',
  allowed: [],
  maxFrameBytes: 8 * MIB,
  maxQueuedBytes: 32 * MIB,
  maxResidentBytes: 1024 * MIB,
  maxServerResidentBytes: Number.POSITIVE_INFINITY,
  maxProcessors: Number.POSITIVE_INFINITY,
  warmTimeoutMs: 60_000,
  startTimeoutMs: 60_000,
  healthTimeoutMs: 5_000,
  askTimeoutMs: 10_000,
  stopGraceMs: 5_000,
  reserveBytes: 64 * MIB
}
