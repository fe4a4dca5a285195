/** What the life of an application needs to know about that application. Everything else is the same for all of them. */
import type { Http } from './http.ts'
import type { Project } from './project.ts'
import type { ServiceFile } from './service-file.ts'

/** A client of the running application. Each method throws if a request fails. */
export interface Session {
  /** Stores a key, which has the form `key-NUMBER`. */
  write(key: string): Promise<void>
  /** Returns a string that contains every key that is stored completely. */
  dump(): Promise<string>
  /** Returns a string that tells the releases apart. */
  readRelease(): Promise<string>
  /** Returns the key of each attempt at a job, if each write enqueues one. */
  readJobs?(): Promise<{ finished: string[]; unfinished: string[] }>
}

/** Changes the project for a release. @returns what `readRelease` returns once that release runs */
export type Change = (project: Project) => Promise<string>

export type Obstacle = 'halted' | 'dead'

/** The commands that the operator runs with `upstart run`. */
export interface Tasks {
  /** `store` returns a line that stores a key, and then prints "stored KEY in a terminal" if its output is one. */
  console: { command: readonly string[]; prompt: RegExp; store(key: string): string }
  /** It prints "ready". It then stores each line of its input as a key, and prints "stored KEY". */
  writer: readonly string[]
  /** The release that comes while the writer runs. */
  change: Change
}

/** A planted mistake. */
export interface Fault {
  /** What the application prints because of the mistake. */
  cause: string
  addFault(project: Project): void
  removeFault(project: Project): void
}

/** The driver's own fault keeps the application from starting. */
export interface Driver extends Fault {
  /** The name on the command line and in the table. */
  name: string
  /** The most edits that the generated service file may need. There is no limit if `init --app` does not know the framework. */
  editLimit?: number
  /** Matches the command lines of the application's own processes. */
  processes: RegExp
  /** Matches the command lines of its worker, if it has one. */
  workerProcesses?: RegExp
  /** The paths that a browser would load. The client requests them in turn. */
  pages: readonly string[]
  /** Whether the old code cannot run on the migrated data. The operator then accepts that halt, and `undo` restores the data. */
  isIrreversible?: true

  /** Installs what is missing in the cache, and writes the first release. */
  create: Change
  changeCode: Change
  /** More ordinary releases. */
  furtherChanges?: readonly Change[]
  /** A mistake with which the application starts, but fails to store a write. */
  brokenWrite?: Fault
  addMigration: Change
  tasks?: Tasks

  /** Adds what a user sees to be missing when reading the generated file. */
  complete(file: ServiceFile, project: Project): void
  /** The edits with which a user would get past a wrong halt, and those that would revive a dead application. */
  workarounds: { [Kind in Obstacle]?: (file: ServiceFile) => void }

  connect(http: Http): Promise<Session>
}
