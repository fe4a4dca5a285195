/** Finds the workers that keep exiting with 0 right after their start, which halts nothing but may leave jobs undone (SPEC Y39). */
import { isGone, listWorkers } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

export const EARLY_EXIT_FIX = 'make the worker stay in the foreground and wait for jobs, or raise its limit of jobs'

export function listEarlyExits({ peers }: Pick<Status, 'peers'>): { peer: PeerStatus; object: string; name: string }[] {
  const listOf = (peer: PeerStatus, object: string) =>
    listWorkers(peer, object).flatMap(({ name, exitsAtOnce }) => (exitsAtOnce === true ? [{ peer, object, name }] : []))
  return peers
    .filter((peer) => !isGone(peer))
    .flatMap((peer) => Object.keys(peer.workers ?? {}).flatMap((object) => listOf(peer, object)))
}

/** Returns a warning for each such worker of an object. */
export function describeEarlyExits(status: Pick<Status, 'peers'>, object: string): string[] {
  const names = new Set(listEarlyExits(status).flatMap((one) => (one.object === object ? [one.name] : [])))
  return [...names].map(
    (name) =>
      `the worker ${name} of ${object} keeps exiting with 0 right after its start; see "upstart logs ${object}", and ${EARLY_EXIT_FIX}`
  )
}
