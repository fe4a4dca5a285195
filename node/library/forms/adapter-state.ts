/**
 * Preserves the data that hand-written future simulation objects have stored for their callers (SPEC U14). That data
 * consists of acknowledged writes, so an upgrade must not drop it. Each peer inspects the state to find out whether such data
 * exists, because the code of a simulation object does not reveal it.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { KeyValueStore, LinkState, TransformContext, TransformFunction } from '../../../src/versions/author-api.ts'
import { isFormMark } from '../../../src/versions/form-methods.ts'
import { KEEPS_STATE } from '../../../src/versions/kept-state.ts'
import { move } from '../../base/files/directories.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'

/** Whether the state has a directory. An in-memory state has none, and throws if its `directory` is read. */
export const hasDirectory = (link: LinkState): boolean => Object.keys(link).includes('directory')

export const filesIn = (link: LinkState): string[] =>
  hasDirectory(link) && existsSync(link.directory) ? readdirSync(link.directory) : []

/** Describes one entry or file that the simulation object has stored. Returns undefined if it has stored nothing. */
function describeStored(future: LinkState | null): string | undefined {
  if (future === null) return undefined
  for (const entry of future.state.entries({ limit: 2 }))
    if (!isFormMark(entry)) return `the entry ${JSON.stringify(entry[0].slice(0, 60))}`
  const [file] = filesIn(future)
  return file === undefined ? undefined : `the file ${JSON.stringify(file.slice(0, 60))}`
}

class UnreadState extends Error {
  override name = 'UnreadState'
  /** Null prevents the host from attributing the error to the last entry that was read. */
  readonly entry = null
}

/** @throws UnreadState if a derived transform function would drop data that a future simulation object has stored */
export function checkNothingStored({ to, future, skipped }: TransformContext): void {
  for (const one of [...skipped, { version: to, future }]) {
    const stored = describeStored(one.future)
    if (stored !== undefined)
      throw new UnreadState(
        `the future adapter of version ${one.version} has stored ${stored}, which the migration derived from the form would drop; write a "transform" that calls transformOf(…) and then reads the adapter's state`
      )
  }
}

/**
 * Copies the entries and moves the files. Moving is safe because a transform function works on a private copy of the files. It
 * is also fast, and it preserves links, sparse files and permissions.
 */
export function moveState(from: LinkState, to: LinkState): void {
  for (const [key, value] of from.state.entries()) to.state.put(key, value)
  if (!hasDirectory(from) || !existsSync(from.directory)) return
  removeTreeSync(to.directory)
  move(from.directory, to.directory)
}

/**
 * Returns the migration for peers that skip a rolled-back version. These peers keep their own state, as well as any data that
 * the adapter of the skipped version has stored.
 */
export const handOver = (): TransformFunction =>
  Object.assign(
    ({ old, new: next, skipped }: TransformContext): void => {
      moveState(old, next)
      for (const { future, past } of skipped) if (future !== null) moveState(future, past)
    },
    { [KEEPS_STATE]: true }
  )

const DISCARDING: KeyValueStore = {
  get: () => undefined,
  put: () => undefined,
  delete: () => undefined,
  entries: () => []
}

/**
 * Builds the transform function for peers that skip a version that has both a form and a hand-written transform function. Only
 * the hand-written function understands the data stored by the future simulation object. So if there is any such data, the
 * state is converted to the skipped version and back, just as it was on the peers that ran that version.
 * @param direct converts the state when the future simulation object has stored nothing
 */
export function throughSkipped(
  direct: TransformFunction,
  there: TransformFunction,
  back: TransformFunction
): TransformFunction {
  return async (context) => {
    const { version, future, past: between } = context.skipped[0]!
    if (describeStored(future) === undefined) return await direct(context)
    // The skipped version's past simulation object is derived from the form and stores nothing, so its storage can hold the
    // intermediate state.
    await there({ ...context, to: version, future, new: between, skipped: [] })
    const past = Object.create(between, { state: { value: DISCARDING } }) as LinkState
    await back({ ...context, from: version, old: between, past, skipped: [] })
    clearState(between)
  }
}

export function clearState(link: LinkState): void {
  for (const [key] of link.state.entries()) link.state.delete(key)
  for (const name of filesIn(link)) removeTreeSync(join(link.directory, name))
}
