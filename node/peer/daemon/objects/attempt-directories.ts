/** Locates the directories of the objects' attempts, moves adopted data into and out of them, and removes those that are not needed. */

import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { advise, formatRemedy, ITS_HOST, upstart } from '../../../../src/remedy.ts'
import { spaceOf } from '../../../../src/versions/state-store.ts'
import { makeDirectories, moveDirectory } from '../../../base/files/directories.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import { INPUT } from '../../../base/files/state-files.ts'
import { filesOf, STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { LENT_CODE } from '../../process-protocol/code-seals.ts'
import type { Outward } from '../../process-protocol/host.ts'
import type { ReusedCode } from './extension.ts'
import type { KeptStates } from './kept-states.ts'
import { readMark } from './replaced-states.ts'
import type { StateRetention } from './state-retention.ts'

export interface AttemptDirectoriesInit {
  /** The root directory for object state, which is laid out as `<directory>/<object>/<attempt>`. */
  directory: string
  /** Preserves the states of failed attempts that clients may have seen. @default the states are deleted */
  kept?: KeptStates
  /** Keeps the states that switches have replaced. @default they are deleted */
  previous?: StateRetention
  /** Returns the spare directory for an object's code. @default no directory is reused */
  spareCode?(object: string): ReusedCode
  outward(object: string): Pick<Outward, 'log'>
}

interface Cleaning {
  /** The current attempt. */
  keep: number
  /** Whether another attempt is still in use, so that its directory and its markers stay. */
  isUsed(attempt: number): boolean
  /** Whether something is waiting for the removal. */
  isUrgent(): boolean
}

export class AttemptDirectories {
  readonly #init: AttemptDirectoriesInit

  constructor(init: AttemptDirectoriesInit) {
    this.#init = init
  }

  pathOf(object: string, attempt: number): string {
    return join(this.#init.directory, object, String(attempt))
  }

  /** Returns the directory that holds the files of an attempt, including the data of an adopted service. */
  filesOf(object: string, attempt: number): string {
    return filesOf(this.pathOf(object, attempt), spaceOf('current', 0))
  }

  /** Throws if the state file is missing, because starting the object would silently create an empty state. */
  checkState(object: string, attempt: number): void {
    const file = join(this.pathOf(object, attempt), STATE_FILE)
    if (existsSync(file)) return
    throw new Refusal('DamagedStore', `${file} is missing`, {
      fix: 'restore the file from a backup. If other members of the group have the state, you can instead move the data directory aside and start a new peer'
    })
  }

  /** Moves the data that was copied from a service into the object's directory (SPEC Z3). */
  async adopt(object: string, attempt: number): Promise<void> {
    const copy = await this.#findAdopted(object)
    if (moveDirectory(copy, this.filesOf(object, attempt))) return
    const remedy = advise('repair', 'adopt the service again', upstart`adopt ${object}`, ITS_HOST)
    throw new Error(`${copy} is missing; ${formatRemedy(remedy)}`)
  }

  /** Gives the code of an adoption's trial to the attempt that is about to unpack it (SPEC Z17). */
  async reuseTriedCode(object: string, attempt: number): Promise<void> {
    const { reuseTriedCode } = await import('./tried-code.ts')
    reuseTriedCode(await this.#findAdopted(object), this.filesOf(object, attempt))
  }

  /** Moves the adopted data back, so that the next attempt can use it. */
  async returnAdopted(object: string, attempt: number): Promise<void> {
    moveDirectory(this.filesOf(object, attempt), await this.#findAdopted(object))
  }

  /** Returns the directory of the data that was copied from a service. Few peers adopt a service, so the module is loaded on demand. */
  async #findAdopted(object: string): Promise<string> {
    const { copyOf } = await import('../../store/adoption-directory.ts')
    return copyOf(dirname(this.#init.directory), object)
  }

  /** Takes the code of a large application from a directory whose processes have exited, before that directory is removed or kept. */
  async reclaimCode(object: string, directory: string, isKept = false): Promise<void> {
    const { spareCode, outward } = this.#init
    const spare = spareCode?.(object)
    try {
      await spare?.reclaim(directory)
    } catch (error) {
      if (isKept && spare?.isHalfParked(directory) === true) throw error
      outward(object).log(`the code in ${directory} could not be kept for reuse`, { reason: errorMessage(error) })
    }
  }

  /** Removes the other attempts of an object, or moves them to where they are kept. */
  async clean(object: string, { keep, isUsed, isUrgent }: Cleaning): Promise<void> {
    const { kept, previous, spareCode } = this.#init
    const directory = join(this.#init.directory, object)
    makeDirectories(directory)
    // Look for attempts that the peer could not abandon because it was killed. Committed attempts no longer have a marker, so
    // they are skipped.
    const attempts = (await readdir(directory)).map(Number).filter(Number.isInteger)
    for (const attempt of attempts.sort((a, b) => a - b))
      if (attempt !== keep && !isUsed(attempt)) await kept?.keepIfChanged(object, this.pathOf(object, attempt), attempt)
    // Free this copy first, because older states make way if the disk lacks room.
    for (const name of [INPUT, LENT_CODE]) await removeGradually(join(directory, String(keep), name), { isUrgent })
    const staying = new Set<number>()
    for (const attempt of attempts.filter((one) => one !== keep && !isUsed(one))) {
      const path = this.pathOf(object, attempt)
      const mark = attempt < keep ? readMark(path) : undefined
      // A state that was given up is the only copy of some writes, so it stays as it is.
      if (mark?.kind !== 'given up') await this.reclaimCode(object, path, mark !== undefined)
      if (mark !== undefined && (await previous?.keep(object, path, mark)) === 'stays') staying.add(attempt)
    }
    const spare = spareCode?.(object)
    if (spare?.measure(this.pathOf(object, keep)) === undefined) await spare?.discard()
    const names = await readdir(directory)
    const stays = (attempt: number): boolean => isUsed(attempt) || staying.has(attempt)
    const old = names.filter((name) => name !== String(keep) && !stays(Number.parseInt(name, 10)))
    for (const name of old) await removeGradually(join(directory, name), { isUrgent })
    // A sweep may read gigabytes, and the object's next command must not wait for that.
    void previous?.sweep()
  }
}
