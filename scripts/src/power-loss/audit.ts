/** What a peer with the class of `notes` must have after a fault: all that was acknowledged, and nothing of other attempts. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { RunningPeer, Value } from '../../../node/index.ts'
import { STATE_FILE } from '../../../node/sqlite/object-state.ts'
import { until } from '../../../test/harness/fleet.ts'

export const NOTES = 'Notes'
/** After the first, one for each way to a new state: a copy, a TF written by hand, a form. */
export const VERSIONS = [1, 2, 3, 4]
const BOUND_MS = 120_000

export const sourceOf = (version: number): string => join(import.meta.dirname, 'notes', `v${version}`)

export const callNotes = (peer: Pick<RunningPeer, 'call'>, version: number, method: string, ...args: Value[]) =>
  peer.call({ class: NOTES, version, method, args, timeoutMs: BOUND_MS })

/** Waits until the newest version that the peer knows serves, which must be `least` or a later one. @returns that version */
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

/** @param version that the object runs @throws Error with what is lost or left behind */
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

/** Attempts beside the only one, or what that has beside its state. */
function leftIn(data: string): string[] {
  const object = join(data, 'objects', NOTES)
  const attempts = readdirSync(object)
  if (attempts.length !== 1) return attempts
  return readdirSync(join(object, attempts[0]!)).filter((name) => name !== 'files' && !name.startsWith(STATE_FILE))
}
