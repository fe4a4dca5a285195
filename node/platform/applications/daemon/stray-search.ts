/** Tells `deploy` which files of a running application the next release would drop (SPEC C68). */

import { extname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import type { Application } from '../../../../src/upgrade/application/application.ts'
import { findDescribedProgram } from '../../../../src/upgrade/application/application-description.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import type { StrayFiles, StrayRules } from '../../../peer/process-protocol/stray-files.ts'
import { currentLink } from '../../../peer/processes/chain-plan.ts'

const MODULE = join(import.meta.dirname, `../sandbox/lasting-strays${extname(import.meta.filename)}`)
const LIMIT_MS = 40_000

type Below = Pick<Resources, 'host'> &
  Pick<RunningCore, 'core' | 'loop'> & { directories: Pick<AttemptDirectories, 'pathOf'> }

const refuse = (why: string): Refusal => new Refusal('Unreachable', `the search for stray files ${why}`)

/** Runs at most one search for each object, because any client can ask for one. */
export class StraySearch {
  readonly #below: Below
  readonly #running = new Set<string>()

  constructor(below: Below) {
    this.#below = below
  }

  /** @throws Refusal if the search has no result */
  async find(object: string, rules: StrayRules): Promise<StrayFiles> {
    if (this.#running.has(object)) throw refuse('is already running')
    this.#running.add(object)
    try {
      return await this.#search(object, rules)
    } catch (error) {
      throw refuse(`has failed: ${errorMessage(error)}`)
    } finally {
      this.#running.delete(object)
    }
  }

  async #search(object: string, rules: StrayRules): Promise<StrayFiles> {
    const { host, core, loop, directories } = this.#below
    const current = core.objects.get(object)?.state.current
    if (current == null) return { files: [] }
    const schema = core.log.schemaOf(current.entry)
    // A first version may be an application, and the rollback of a hand-written version may restore one. The search itself returns
    // nothing for any other program.
    if (!decodeVersion(schema.at(object, current.version)!.upgrade).isProgram) return { files: [] }
    if (host.warmInspection === undefined) throw new Error('this host cannot inspect directories')
    const { module } = await currentLink(schema, object, current.version, (sha256) => loop.bundles.codeOf(sha256))
    const directory = directories.pathOf(object, current.attempt)
    const running = readRules(module!)
    const process = await host.warmInspection(MODULE, [], [directory])
    const late = () => new Error(`it took more than ${exactDuration(LIMIT_MS)}`)
    return (await within(process.run(directory, module!, rules, running), LIMIT_MS, late).finally(() =>
      process.kill()
    )) as StrayFiles
  }
}

/** Returns undefined if only the compiled copy has the rules of a version, as in the bundles of releases 0.5.0 and 0.6.0. */
function readRules(module: string): Application | undefined {
  const written = readDescription(module)
  return written && findDescribedProgram(written)?.application
}
