/**
 * The state of a failed attempt that clients may have seen (SPEC L22). An object with network access can accept connections of its own while
 * it proves its health, and can acknowledge writes that the old version does not have. Such a state is moved aside instead of being deleted.
 *
 * A marker next to the attempt's directory is written before the object starts, so the rule also holds after a crash. The peer keeps one
 * state for each object, the newest, until an operator deletes it.
 */
import { existsSync, lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Problem } from '../config/setting-problems.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { syncOne } from '../files/file-sync.ts'
import { emptyDirectory, removeFile } from '../files/removed-trees.ts'
import { filesOf, STORE_CHANGED } from '../sqlite/object-state.ts'

const MARKER = '.exposed'
/** The `source` of the problems that `status` shows for kept states. */
export const KEPT_STATE = 'kept state'
/** A directory is stamped by the same rename that completes an installation, but perhaps one tick of the clock later, ns. */
const TICK_NS = 10_000_000n

export class KeptStates {
  readonly #directory: string
  readonly #onKept: (object: string, text: string) => void

  /** @param directory has the kept states, as `⟨object⟩/version-⟨number⟩-attempt-⟨number⟩` */
  constructor(directory: string, onKept: (object: string, text: string) => void) {
    this.#directory = directory
    this.#onKept = onKept
  }

  /** The object of this attempt is about to run with network access. The marker exists on return, and is durable when the promise resolves. */
  mark(attemptDirectory: string, version: number): Promise<unknown> {
    const marker = `${attemptDirectory}${MARKER}`
    writeFileSync(marker, String(version))
    return Promise.all([syncOne(marker), syncOne(dirname(marker))])
  }

  /**
   * Sets the state of an attempt aside if the attempt was marked and its object has changed the state. No process of it may be running.
   * @param isNeeded whether the caller goes on to use the files, so that they have to be copied
   */
  async keepIfChanged(object: string, attemptDirectory: string, attempt: number, isNeeded = false): Promise<void> {
    const marker = `${attemptDirectory}${MARKER}`
    if (!existsSync(marker)) return
    if (await hasChanged(attemptDirectory, lstatSync(marker, { bigint: true }).ctimeNs)) {
      const parent = join(this.#directory, object)
      const name = `version-${Number(readFileSync(marker, 'utf8'))}-attempt-${attempt}`
      makeDirectories(parent)
      if (isNeeded) {
        // Few peers need the copier, so it is loaded only here.
        const { mirror } = await import('../files/mirror.ts')
        await mirror([{ from: attemptDirectory, to: join(parent, name) }], { owner: 'original' })
      } else move(attemptDirectory, join(parent, name))
      for (const directory of [parent, this.#directory, dirname(this.#directory)]) await syncOne(directory)
      await emptyDirectory(parent, (other) => other === name)
      const { cause, fix } = describeKept(object, join(parent, name))
      this.#onKept(object, `${cause}; ${fix}`)
    }
    removeFile(marker)
  }

  /** The kept states that an operator has not deleted yet. */
  *problems(): Iterable<Problem> {
    const namesIn = (path: string): string[] =>
      lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true ? readdirSync(path) : []
    for (const object of namesIn(this.#directory))
      for (const name of namesIn(join(this.#directory, object)))
        yield {
          source: KEPT_STATE,
          value: `of ${object}`,
          grade: 'poor',
          ...describeKept(object, join(this.#directory, object, name))
        }
  }
}

function describeKept(object: string, path: string): Pick<Problem, 'cause' | 'fix'> {
  const quoted = /^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", `'\\''`)}'`
  return {
    cause: `a failed version of ${object} ran with network access and changed its state, so it may have acknowledged writes that the running version lacks. That state is kept in ${path}`,
    fix: `recover those writes if clients connect to ${object} directly, then delete the state: rm -r ${quoted}`
  }
}

/** Whether the object has written to its store or its files since the marker. Installing the files of its version does not count. */
async function hasChanged(attemptDirectory: string, markedNs: bigint): Promise<boolean> {
  if (existsSync(join(attemptDirectory, STORE_CHANGED))) return true
  const files = filesOf(attemptDirectory, 'object')
  if (!existsSync(files)) return false
  const { RECORD, installedLinks } = await import('../library/program/installation.ts')
  const installedNs = lstatSync(join(files, RECORD), { bigint: true, throwIfNoEntry: false })?.ctimeNs ?? 0n
  const since = installedNs > markedNs ? installedNs : markedNs
  // Where times have whole seconds, a write in the same second cannot be told from an earlier one, and the state is kept.
  const after = since % 1_000_000_000n === 0n ? since - 1n : since
  // Every start links the packages again.
  const relinked = new Set(installedLinks(files).flatMap((path) => [join(files, path), dirname(join(files, path))]))
  const isChanged = (path: string, isTop: boolean): boolean => {
    const status = lstatSync(path, { bigint: true })
    if (!status.isDirectory()) return status.ctimeNs > after && !relinked.has(path)
    const names = readdirSync(path)
    // The peer makes the top directory of a first installation after the marker.
    const isNew = isTop && names.length === 0 && status.birthtimeNs >= markedNs
    if (status.ctimeNs > after + TICK_NS && !relinked.has(path) && !isNew) return true
    return names.some((name) => isChanged(join(path, name), false))
  }
  try {
    return isChanged(files, true)
  } catch {
    // What cannot be read may have changed.
    return true
  }
}
