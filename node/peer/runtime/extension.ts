/** What a hosted process leaves to the platform. `node/platform/hosted-process.ts` implements these interfaces. */

import type { Socket } from 'node:net'
import type { TransformFunction } from '../../../src/versions/author-api.ts'
import type { ObjectState } from '../../base/sqlite/object-state.ts'
import type { CommandControls, CommandExit, CommandPlan, StreamSetting } from '../process-protocol/command.ts'
import type { ApplicationSetting } from '../process-protocol/host.ts'
import type { IpcChannel } from '../process-protocol/ipc.ts'

/** The steps of objects and migrations that only applications take. */
export interface ApplicationSteps {
  holdsData(attemptDirectory: string, state: ObjectState): Promise<boolean>
  /** Returns the step that follows a first installation. It is loaded before the installation begins. */
  loadCleanUp(): Promise<(directory: string, log: (message: string) => void) => Promise<void>>
  /** Returns the files that a copy of the state may leave out, and the record that lists them. */
  findCode(directory: string): Promise<{ code: ReadonlySet<string>; record: string } | undefined>
  /** Returns the migration with which a version returns to kept data. */
  restoreOf(Restored: object, undone: string, isRollback?: boolean): Promise<TransformFunction | null>
}

export interface ProcessExtension {
  readonly applications: ApplicationSteps
  /** Called before the modules of an object, a migration or a command are imported. */
  beforeImport(setting: ApplicationSetting, daemon: IpcChannel, onKilled: () => void): Promise<void>
  startCommand(request: CommandRequest, daemon: IpcChannel): Promise<RunningCommand>
  /** Imports all modules that are loaded on demand, so that they get into the compile cache. */
  compile(): Promise<unknown>
}

export interface CommandRequest extends CommandPlan, ApplicationSetting {
  /** If this is undefined, the command has no input, and its output goes to the log. */
  streams?: StreamSetting | undefined
}

/** The daemon calls these methods by name. */
export interface RunningCommand extends Partial<CommandControls> {
  accept?: (() => Promise<Socket>) | undefined
  wait(): Promise<CommandExit>
  stop(graceMs: number, signal: NodeJS.Signals): Promise<{ isKilled: boolean }>
}
