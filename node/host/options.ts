/** Options of a host. The host with processes uses all of them, the inline host those that apply to it. */

export interface HostOptions {
  /** A directory of the host's own: records of its processes and their working directories. */
  directory: string
  /** Directories of verified code, which confined processes may read: objects load future SOs from there while they run. @default [] */
  codeDirectories?: string[]
  /** Where compiled code is kept; confined processes only read it. @default 'hosted' in `NODE_COMPILE_CACHE` if that is set, else 'compiled' in `directory` */
  compiledDirectory?: string
  /** Port on the loopback where node's inspector of the one hosted object listens; for development only. @default none */
  inspector?: number
  /** Where the objects have their state, which nothing of an earlier daemon may go on writing to. @default unknown */
  stateDirectory?: string
  /** Where the output of each object is kept, for `upstart logs`. @default it is not kept */
  outputDirectory?: string
  /** Whether errors of calls are logged with the values of the arguments. @default false: with their types and sizes */
  logArguments?: boolean
  /** Confinement of hosted processes; `auto` uses bubblewrap where it works. @default 'auto' */
  sandbox?: 'none' | 'bwrap' | 'auto'
  /** Rights beyond the state that confined code may have if its entry declares them: `network`, absolute paths. @default [] */
  allowed?: readonly string[]
  /** Largest message to or from a hosted process, bytes: arguments and result of one call. @default 8 MiB */
  maxFrameBytes?: number
  /** Bytes of calls that may wait for a process which does not read; further calls fail with `Unavailable`. @default 32 MiB */
  maxQueuedBytes?: number
  /** Resident memory at which a process is killed, bytes; it must hold an object's working set. @default 1 GiB */
  maxResidentBytes?: number
  /** The same for a server and its migration. A database usually sizes its own memory. @default no limit */
  maxServerResidentBytes?: number
  /** Processors that a process may use on average, 0.1 or more; beyond it, it is stopped for a while. Linux only. @default no limit */
  maxProcessors?: number
  /** Bound on starting a process and importing its code. @default 30 000 */
  warmTimeoutMs?: number
  /** Bound on opening state and starting every link. @default 60 000 */
  startTimeoutMs?: number
  /** Bound on one health probe. @default 5 000 */
  healthTimeoutMs?: number
  /** Bound on a custom schedule, from the import of its code to its answer. @default 10 000 */
  askTimeoutMs?: number
  /** Time to close the state, in addition to the bound given to `stop`. @default 5 000 */
  stopGraceMs?: number
  /** Free space that must remain when a transform begins, bytes. @default 64 MiB */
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
