/** Tells an operator what a return to kept data would give up (SPEC L31). A sandboxed process reads the states, because hosted code has written them. */
import { extname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import type { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import { findStateBefore, listEarlierStates, nameInOrder } from '../../../peer/daemon/objects/earlier-states.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import { type KeptData, MAX_CHANGE_NAME, MAX_CHANGES } from '../../../peer/status/applications/kept-copies.ts'
import type { LaterWrites } from '../../rehearsal/applications/later-writes.ts'

const MODULE = join(import.meta.dirname, `../../rehearsal/state/inspection${extname(import.meta.filename)}`)
/** This is well below the time for which an operator's command waits for a response. */
const LIMIT_MS = 40_000

type Below = Pick<Resources, 'options' | 'host'> &
  Pick<RunningCore, 'core' | 'logs'> & { directories: Pick<AttemptDirectories, 'pathOf'> }

/** Runs at most one comparison for each object. Requests that arrive meanwhile share its result. */
export class KeptCopyReader {
  readonly #below: Below
  readonly #running = new Map<string, { path: string; changes: Promise<LaterWrites[] | null> }>()

  constructor(below: Below) {
    this.#below = below
  }

  async describe(object: string, version: number): Promise<KeptData | null> {
    const { options, core } = this.#below
    const current = core.objects.get(object)?.state.current
    const state = findStateBefore(listEarlierStates(options.data, object), version)
    if (state === undefined || current == null || current.version <= version) return null
    const found = await this.#compareOnce(object, state.path, current.attempt)
    const changes = found?.slice(0, MAX_CHANGES).map((one) => ({ ...one, name: toPrintable(one.name) })) ?? null
    return {
      peer: core.id,
      copy: nameInOrder(state),
      version: state.version,
      since: new Date(state.stoppedAt).toISOString(),
      changes,
      unlisted: (found?.length ?? 0) - (changes?.length ?? 0)
    }
  }

  async #compareOnce(object: string, path: string, attempt: number): Promise<LaterWrites[] | null> {
    const running = this.#running.get(object)
    if (running !== undefined) return running.path === path ? await running.changes : null
    const changes = this.#compare(object, path, attempt)
      .catch((error) => {
        this.#below.logs.objects.warn({ object, reason: errorMessage(error) }, 'the kept data could not be compared')
        return null
      })
      .finally(() => this.#running.delete(object))
    this.#running.set(object, { path, changes })
    return await changes
  }

  async #compare(object: string, kept: string, attempt: number): Promise<LaterWrites[]> {
    const { host, directories } = this.#below
    if (host.warmInspection === undefined) throw new Error('this host cannot inspect states')
    const current = directories.pathOf(object, attempt)
    // After a crash, the peer deletes whatever it does not know in the object's directory.
    const work = join(current, '../comparison')
    makeDirectories(work, 0o700)
    try {
      const process = await host.warmInspection(MODULE, [work], [kept, current])
      const late = () => new Error(`the comparison took more than ${exactDuration(LIMIT_MS)}`)
      const comparing = within(process.run('listLaterWrites', kept, current, work), LIMIT_MS, late)
      return (await comparing.finally(() => process.kill())) as LaterWrites[]
    } finally {
      await removeTree(work)
    }
  }
}

const toPrintable = (name: string): string => name.replaceAll(/\p{C}/gu, '?').slice(0, MAX_CHANGE_NAME).toWellFormed()
