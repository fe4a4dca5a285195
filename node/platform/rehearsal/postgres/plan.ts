/** The input of the rehearsal of a database. The peer supplies the code from bundles, and runs it in sandboxes. */
import type { DatabaseSettings } from '../../../../src/upgrade/application/database.ts'
import type { Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { CommandExit } from '../../../peer/process-protocol/command.ts'
import type { DatabaseCopy } from '../../../peer/process-protocol/database-copy.ts'
import type { Target } from '../replay/player.ts'
import type { RehearsalReport } from '../report.ts'
import type { Access } from './programs.ts'

export type Code = 'old' | 'next'

export interface StartedMigration {
  ended: Promise<Pick<CommandExit, 'code' | 'reason' | 'isInterrupted'>>
  /** Kills the command if it is still running, and cleans up after it. */
  end(): Promise<void>
}

export interface RehearsedCode {
  /** Lets all later processes reach the copy. @param socketDirectory is mounted at `COPY_DIRECTORY` */
  redirect(copy: DatabaseCopy, socketDirectory: string): Promise<void> | void
  /** Whether there is an old version, and it has `migrateOnce` too. */
  readonly hasOldMigration: boolean
  /** Starts the `migrateOnce` of a version. */
  migrate(code: Code, onLine: (line: string) => void): Promise<StartedMigration>
  /** Starts a version, calls `use` while it serves, and stops it. It rejects if the version does not start or exits. */
  serve(code: Code, onLine: (line: string) => void, use: (target: Target) => Promise<void>): Promise<void>
}

export interface Traffic {
  reads: readonly Sample[]
  /** It is called once the copy exists, and resolves with the writes that the live service gets in the next seconds. */
  collectWrites(): Promise<readonly Sample[]>
  /** Why a failure of the new code may be due to the rehearsal. @default no reason is known */
  excuse?: string | undefined
}

/** The part of the rehearsal that concerns the service's own data. */
export interface FileRehearsal {
  /** Whether the release waits if the old code does not start. */
  mustStart: boolean
  /** @param prepare has to be called before each run of a version */
  run(prepare: (code: Code) => Promise<void>, interim: (report: RehearsalReport) => void): Promise<RehearsalReport>
}

export interface DatabasePlan {
  settings: DatabaseSettings
  scratchTables: readonly string[]
  /** The variables and the secrets of the service. */
  variables: Readonly<Record<string, string>>
  /** What the host grants to the service. Only the dump and the query of the catalog get it. */
  grants: Pick<Access, 'network' | 'readable'>
  bwrap: string
  /** The directories with the programs of PostgreSQL. */
  installations: readonly string[]
  /** A private directory for the copies. The caller deletes it. */
  directory: string
  code: RehearsedCode
  /** The directories with the code of the versions. A word that may be users' data is published only if it occurs there. */
  codeDirectories: readonly string[]
  /** The requests to replay, or the reason why no version is started. */
  traffic: Traffic | string
  /** It runs only once there is a migrated copy. @default the service has no data to rehearse */
  files?: FileRehearsal | undefined
  /** The only port on which the code finds the copy. @default those of the live addresses */
  port?: number
  /** The tables beyond this total size are left empty at first. @default 16 MiB */
  smallBytes?: number
  /** Stops the rehearsal, which then reports what it has found. */
  signal: AbortSignal
  /** The time from the start of the rehearsal until `signal` aborts. */
  limitMs: number
  interim?(report: RehearsalReport): void
  activity?(text: string): void
}
