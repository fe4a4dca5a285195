/** Where a host gets the directories for the volumes of an application (SPEC Y60). */
import { hash } from 'node:crypto'
import { join } from 'node:path'
import type { Volumes } from '../../../../src/upgrade/application/volumes.ts'
import { makeDirectories } from '../../../base/files/directories.ts'

export interface OpenVolumes {
  /** The directory for each path in the application's directory. */
  directories: Volumes
  /**
   * Called when a process has got them.
   * @param isMounted whether a sandbox keeps those very directories. Otherwise the process keeps only their paths.
   */
  usedUntil?(ended: Promise<unknown>, isMounted: boolean): void
}

export interface VolumeUser {
  object: string
  version: number
  attemptDirectory: string
}

export interface VolumeSource {
  /** @throws NotStarted if a volume cannot be used now */
  open(volumes: Volumes, user: VolumeUser): Promise<OpenVolumes>
}

/** Returns where a test run keeps the volumes of a state. It is next to the state, in the directory that the test run deletes. */
export const locateDisposable = (attemptDirectory: string): string => `${attemptDirectory}.volumes`

/** Every host has this source unless it is given another one, so that no rehearsal, check or trial can reach a real volume. */
export const DISPOSABLE_VOLUMES: VolumeSource = {
  async open(volumes, { attemptDirectory }) {
    const entries = Object.entries(volumes).map(
      ([path, directory]) => [path, join(locateDisposable(attemptDirectory), hash('sha256', directory))] as const
    )
    for (const [, directory] of entries) makeDirectories(directory)
    return { directories: Object.fromEntries(entries) }
  }
}
