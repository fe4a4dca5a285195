/** Writes and reads the replicas of a block. Each version supplies the call that it makes to one member. */
import type { CallTarget, GroupMember } from 'upstart-peer'
import { listSuccessors, REPLICAS } from './ring.ts'

/** After this time, the next member stands in for one that is upgrading or has just failed. */
const TIMEOUT_MS = 2_000
const ROUNDS = 5

interface Ring {
  members(): GroupMember[]
}

/**
 * Calls the reachable successors of a key in order, until their responses suffice. A member that fails is tried again in the next round.
 * @throws AggregateError with the failures, if too few members have responded
 */
async function askSuccessors<Response>(
  ring: Ring,
  key: string,
  call: (target: CallTarget) => Promise<Response>,
  isEnough: (responses: Response[]) => boolean
): Promise<Response[]> {
  const responses = new Map<string, Response>()
  const failures: unknown[] = []
  for (let round = 0; round < ROUNDS; round++)
    for (const { peer, reachable } of listSuccessors(ring.members(), key)) {
      // Reachability is only a hint, so the later rounds try every member.
      const isPostponed = round === 0 && !reachable
      if (isPostponed || responses.has(peer)) continue
      try {
        responses.set(peer, await call({ to: { peer }, timeoutMs: TIMEOUT_MS }))
      } catch (error) {
        failures.push(error)
      }
      if (isEnough([...responses.values()])) return [...responses.values()]
    }
  throw new AggregateError(failures, `only ${responses.size} members have responded for block ${key}`)
}

/** Resolves when three members have the block on their disks. */
export async function writeReplicas(
  ring: Ring,
  key: string,
  store: (target: CallTarget) => Promise<void>
): Promise<void> {
  await askSuccessors(ring, key, store, (responses) => responses.length === REPLICAS)
}

/** Returns null only if so many members lack the block that three others cannot have it. */
export async function readReplica<Block>(
  ring: Ring,
  key: string,
  fetch: (target: CallTarget) => Promise<Block | null>
): Promise<Block | null> {
  const isEnough = (responses: (Block | null)[]): boolean =>
    responses.some((block) => block !== null) || ring.members().length - responses.length < REPLICAS
  return (await askSuccessors(ring, key, fetch, isEnough)).at(-1) ?? null
}
