/**
 * The interface of a transform function that changes the object's files in place (SPEC Y31). The host treats the state as if
 * there were no transform function, and then lets this code work on the private copy. The code is compiled into bundles, so this
 * interface is a released format.
 */
import type { Value } from '../upgrade/plain-value.ts'

/** The property of a transform function that holds a `MakeInPlace`. */
export const IN_PLACE = Symbol.for('upstart-peer.in-place')

export interface InPlaceContext {
  peer: string
  group: string | null
  from: number
  to: number
  /** The old object's own directory, which is read-only. The old version may still be serving from it. */
  original: string
  /** The new object's directory. It holds the complete copy when `run` is called, and does not exist before. */
  directory: string
  /** A path on the same file system for work in progress. The host deletes what is left there once the new version serves. */
  spare: string
  /** The newest version before `to` that has the code of `from`. */
  reached?: number
  /** Whether the host skips a release. */
  isSkipping?: boolean
  /** For a rollback, whether other hosts have shown that the undone releases have no migration. */
  isRevertNeedless?: boolean | undefined
  /** Whether the old version may still be serving when `run` is called (SPEC Y38). */
  mayOverlap?: boolean
  /** The patterns of the scratch files that the new version takes over. */
  caches?: readonly string[] | undefined
  log(message: string, fields?: Record<string, Value>): void
}

export interface InPlaceOutcome {
  /** Whether the application's own command has changed any data. */
  isDataChanged: boolean
  /** The rewritten shipped files that were replaced. Only the code that release 0.5.0 compiled into bundles lists any. */
  replaced: string[]
}

/**
 * The result of trying `migrate` on a copy. If the command had nothing to do, `columns` is a hash of the columns of the copy's
 * databases, and `directories` lists those that it has created, parents first. Otherwise `doubt` says why the command has to run, as a
 * clause about "it".
 */
export type MigrateTrial = { columns: string; directories?: TrialDirectory[] | undefined } | { doubt: string }

export type TrialDirectory = [path: string, mode: number]

export const MAX_TRIAL_DIRECTORIES = 4096

export interface InPlaceTransform {
  /** Whether the host has to copy an entry. @param path relative to the object's directory */
  isCopied(path: string): boolean
  /** Does the work that needs no downtime. It is called before each round of the early copy, if there is one. */
  prepare(): Promise<void>
  /** Is called before the host asks `isCopied` for the last round of the copy. */
  beforeLastCopy?(): void
  /** Completes `directory` after the old version has stopped, and syncs whatever it has changed inside that directory. */
  run(trial?: MigrateTrial): Promise<InPlaceOutcome>
  /** Is called instead of `run` if `directory` will be discarded. The old version is still serving. Only a release has this method. */
  tryMigrate?(): Promise<MigrateTrial>
}

/** @throws Error if the transform certainly cannot run on this host */
export type MakeInPlace = (context: InPlaceContext) => InPlaceTransform

/** Creates a transform function that works in place. The host calls only its property `IN_PLACE`. */
export function inPlace(make: MakeInPlace): () => never {
  const refuse = (): never => {
    throw new Error('this migration works only in place')
  }
  return Object.assign(refuse, { [IN_PLACE]: make })
}
