/**
 * Audits a peer that runs the `Notes` class after a fault. The peer must have every acknowledged write, and no leftovers from
 * other upgrade attempts.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { STATE_FILE } from '../../../node/base/sqlite/object-state.ts'
import type { RunningPeer, Value } from '../../../node/index.ts'
import { until } from '../../harness/fleet.ts'

export const NOTES = 'Notes'
/** Versions 2 to 4 each create the new state differently: by a copy, by a hand-written transform function, and by a form. */
export const VERSIONS = [1, 2, 3, 4]
const BOUND_MS = 120_000

export const sourceOf = (version: number): string => join(import.meta.dirname, 'notes', `v${version}`)

export const callNotes = (peer: Pick<RunningPeer, 'call'>, version: number, method: string, ...args: Value[]) =>
  peer.call({ class: NOTES, version, method, args, timeoutMs: BOUND_MS })

/** Waits until the peer serves the newest version that it knows, which must be at least `least`. @returns that version */
export async function reachHead(peer: RunningPeer, least: number): Promise<number> {
  const isReached = (): boolean => {
    const { head, objects } = peer.status()
    const { version = 0, serving, phase, failed = [] } = objects[NOTES] ?? {}
    if (failed.length > 0) throw new Error(`version ${failed[0]!.version} has failed: ${failed[0]!.reason}`)
    return version >= least && version === head.version && serving === true && phase === 'idle'
  }
  await until(`version ${least} serves`, isReached, BOUND_MS, () => peer.status().objects)
  return peer.status().head.version
}

/** @param version the version that the object runs @throws Error that names the lost data or the leftover files */
export async function audit(peer: RunningPeer, data: string, version: number, acknowledged: readonly number[]) {
  const numbers = new Set((await callNotes(peer, version, 'numbers')) as number[])
  const lost = acknowledged.filter((number) => !numbers.has(number))
  if (lost.length > 0) throw new Error(`writes ${lost} are lost at version ${version}`)
  const files = (await callNotes(peer, version, 'lostFiles')) as number[]
  if (files.length > 0) throw new Error(`files ${files} are lost at version ${version}`)
  await until(
    'nothing is left of other attempts',
    () => leftIn(data).length === 0,
    BOUND_MS,
    () => leftIn(data)
  )
}

/** Returns the leftovers: all attempt directories if there are several, or else the files that are not part of the state. */
function leftIn(data: string): string[] {
  const object = join(data, 'objects', NOTES)
  const attempts = readdirSync(object)
  if (attempts.length !== 1) return attempts
  return readdirSync(join(object, attempts[0]!)).filter((name) => name !== 'files' && !name.startsWith(STATE_FILE))
}
