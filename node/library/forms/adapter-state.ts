/**
 * What hand-written future SOs have stored for their callers (SPEC U13, U14). These are acknowledged writes. Whether there are any is
 * decided on each peer, from the state itself, since the code of an SO does not show it.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { KeyValueStore, LinkState, TransformContext, TransformFunction } from '../../../src/versions/author-api.ts'
import { KEEPS_STATE } from '../../../src/versions/kept-state.ts'
import { move } from '../../files/directories.ts'
import { removeTreeSync } from '../../files/removed-trees.ts'

/** In the own state of a derived future SO. With it hosts notice when the object was served without the SO, whose rows are then void. */
export const MARK = 'form'

/** A state in memory has no directory, and refuses to name one. */
export const hasDirectory = (link: LinkState): boolean => Object.keys(link).includes('directory')

export const filesIn = (link: LinkState): string[] =>
  hasDirectory(link) && existsSync(link.directory) ? readdirSync(link.directory) : []

/** @returns a description of one thing that the SO has stored; undefined if it has stored nothing */
function storedBy(future: LinkState | null): string | undefined {
  if (future === null) return undefined
  for (const [key, value] of future.state.entries({ limit: 2 }))
    if (key !== MARK || typeof value !== 'number') return `the entry ${JSON.stringify(key.slice(0, 60))}`
  const [file] = filesIn(future)
  return file === undefined ? undefined : `the file ${JSON.stringify(file.slice(0, 60))}`
}

class UnreadState extends Error {
  override name = 'UnreadState'
  /** Hosts then do not name the last entry that was read. */
  readonly entry = null
}

/** @throws UnreadState if a transform function that follows from a form would drop what a future SO has stored */
export function checkNothingStored({ to, future, skipped }: TransformContext): void {
  for (const one of [...skipped, { version: to, future }]) {
    const stored = storedBy(one.future)
    if (stored !== undefined)
      throw new UnreadState(
        `the future adapter of version ${one.version} has stored ${stored}, which the migration derived from the form would drop; write a "transform" that calls transformOf(…) and then reads the adapter's state`
      )
  }
}

/** The files of a transform's input are a private copy, so they are moved. That keeps links, holes and permissions, and takes no time. */
function moveState(from: LinkState, to: LinkState): void {
  for (const [key, value] of from.state.entries()) to.state.put(key, value)
  if (!hasDirectory(from) || !existsSync(from.directory)) return
  removeTreeSync(to.directory)
  move(from.directory, to.directory)
}

/** The migration for peers that skip a version that was rolled back. They keep their state, and what the adapter of that version has stored. */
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
 * For peers that skip a version with a form and a hand-written transform function. Only that function understands what the future SO has
 * stored. So if there is anything, the state is converted to that version and back, as on peers that ran it.
 *
 * @param direct converts a state whose future SO has stored nothing
 */
export function throughSkipped(
  direct: TransformFunction,
  there: TransformFunction,
  back: TransformFunction
): TransformFunction {
  return async (context) => {
    const { version, future, past: between } = context.skipped[0]!
    if (storedBy(future) === undefined) return await direct(context)
    // The past SO of that version is derived from the form and has no state, so its space is free.
    await there({ ...context, to: version, future, new: between, skipped: [] })
    const past = Object.create(between, { state: { value: DISCARDING } }) as LinkState
    await back({ ...context, from: version, old: between, past, skipped: [] })
    for (const [key] of between.state.entries()) between.state.delete(key)
    for (const name of filesIn(between)) removeTreeSync(join(between.directory, name))
  }
}
