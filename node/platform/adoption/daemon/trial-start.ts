/**
 * Starts a class on the copied data while the service to be adopted is still running. This detects a program that
 * does not work under the peer before anything is stopped. The trial writes only to the copy, which `upstart adopt` later
 * compares with the original data again.
 */

import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { moveDirectory } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { openFilesBelow } from '../../../base/os/open-files.ts'
import { AttemptDriver } from '../../../peer/attempts/attempt-driver.ts'
import { reuseTriedCode } from '../../../peer/daemon/objects/tried-code.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import { processesOf } from '../../../peer/processes/orphans.ts'
import { markOfHost } from '../../../peer/processes/process-mark.ts'
import { findRecreated } from '../../../peer/processes/volatile-files.ts'
import { locateDisposable } from '../../../peer/processes/volumes/volume-source.ts'
import { copyOf, trialCopyOf, trialOf } from '../../../peer/store/adoption-directory.ts'
import { ServerProcess } from '../../servers/daemon/server-process.ts'
import type { Trial } from '../peer-requests.ts'
import { keepTriedCode } from './keep-tried-code.ts'
import { findOldPath } from './old-path-search.ts'

export interface TrialInit {
  /** The data directory of the peer. */
  data: string
  name: string
  /** The paths of the service's data. */
  paths: readonly string[]
  /** The entries of `data`, if the class is an application. */
  applicationData?: readonly string[] | undefined
  /** Returns the module of a server and the host paths that it needs. */
  describeServer?(): Promise<{ module: string; granted: readonly string[] }>
  /** Starts a process of the class with its state in this directory. */
  warm(directory: string): Promise<ObjectProcess>
}

export class TrialStart implements Trial {
  state: Trial['state'] = 'running'
  failure = ''
  startMs: number | undefined
  readonly #init: TrialInit

  constructor(init: TrialInit) {
    this.#init = init
    this.#run().then(
      () => {
        this.state = 'passed'
      },
      (error: unknown) => {
        this.state = 'failed'
        this.failure = errorMessage(error)
      }
    )
  }

  async #run(): Promise<void> {
    const { data, name, applicationData, warm } = this.#init
    const copy = copyOf(data, name)
    const files = trialCopyOf(data, name)
    const directory = trialOf(data, name)
    // Recover the copy in case an earlier daemon exited in the middle of a trial.
    if (!moveDirectory(files, copy)) await removeTree(directory)
    if (!moveDirectory(copy, files)) throw new Error(`${copy} is missing; run the command again`)
    const driver = new AttemptDriver()
    const warmInDirectory = () => warm(directory)
    try {
      const hosted = await driver.warmProcess(warmInDirectory)
      reuseTriedCode(copy, files)
      // The time covers exactly the steps that the adoption takes after the service has stopped.
      await hosted.unpack?.()
      const begun = performance.now()
      await this.#checkSettings(hosted, files)
      await driver.prove(warmInDirectory)
      this.startMs = performance.now() - begun
      await this.#checkFiles()
    } finally {
      await driver.end('its trial is over')
      if (moveDirectory(files, copy) && applicationData !== undefined) await keepTriedCode(copy, applicationData)
      await removeTree(directory)
      await removeTree(locateDisposable(directory))
    }
  }

  /** Fails if the command or the settings of a server refer to the old location of the data. */
  async #checkSettings(hosted: ObjectProcess, files: string): Promise<void> {
    const { describeServer, paths } = this.#init
    if (describeServer === undefined || !(hosted instanceof ServerProcess)) return
    const [{ module, granted }, { unpacked }] = await Promise.all([describeServer(), hosted.prepare()])
    const { serverIn } = await import('../../../peer/bundles/packed-program.ts')
    const directories = [...(unpacked === null ? [] : [unpacked]), files]
    const found = await findOldPath({ recipe: serverIn(module).recipe, paths, directories, granted })
    if (found === undefined) return
    throw new Error(
      `${found}, where the old service keeps its data; use a path relative to the server's directory instead, or add --trial none if the server ignores that setting`
    )
  }

  /**
   * Fails if the program uses the old location of the data. Without a sandbox it would keep writing to the service's original
   * files after the adoption. In a sandbox it would start with no data, and lose its writes at every restart.
   */
  async #checkFiles(): Promise<void> {
    const { data, paths } = this.#init
    const recreated = await findRecreated(join(data, 'host'), paths)
    if (recreated !== undefined)
      throw new Error(
        `the program has created ${recreated} in its sandbox instead of using its copy of the data; change the program to locate its data through UPSTART_STATE`
      )
    const own = new Set(await processesOf(markOfHost(join(data, 'host'))))
    const opened = openFilesBelow(paths, true).find(({ pid }) => own.has(pid))
    if (opened === undefined) return
    throw new Error(
      `the program writes to ${opened.file}, a file of the running service, instead of its own copy; change the program to locate its data through UPSTART_STATE`
    )
  }
}
