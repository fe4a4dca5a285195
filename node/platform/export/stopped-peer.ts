/** Takes a stopped peer out of its fleet by writing directly to its store (SPEC Z12). The peer then starts no objects until it rejoins. */

import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import type { Persist } from '../../../src/overlay/protocol/events.ts'
import { AWAY } from '../../../src/overlay/rollout/permits/departure.ts'
import { canReach } from '../../base/files/owner-rights.ts'
import { asPeer } from '../../peer/store/adoption-directory.ts'
import { openStore, type Store } from '../../peer/store/store.ts'
import { StoredPeer } from '../../peer/store/stored-peer.ts'

/**
 * Opens a stopped peer's store with the permissions of the peer's user, and commits the change that `decide` returns, if any.
 * @returns false if the peer is running and therefore holds the lock on its store
 * @throws Refusal
 */
export function changeStopped(data: string, decide: (stored: StoredPeer) => Persist | undefined): boolean {
  return asPeer(data, (at) => {
    // SQLite opens files by absolute path, and only root can traverse the parents of some container volumes.
    if (!canReach(statSync(at), resolve(at)))
      throw new Refusal(
        'Usage',
        `the account that the peer runs as cannot access the parent directories of ${resolve(at)}`,
        {
          fix: 'run the command where the peer runs, such as in a container with this volume'
        }
      )
    let store: Store | undefined
    try {
      store = openStore(at)
      const change = decide(new StoredPeer(store.read()))
      if (change !== undefined) store.commit(change)
      return true
    } catch (error) {
      if (hasCode(error, 'Locked')) return false
      throw error
    } finally {
      store?.close()
    }
  })
}

/** Takes a stopped peer out of its fleet, as if it had left. Returns false if the peer is running. */
export const takeOut = (data: string): boolean =>
  changeStopped(data, ({ isAway, incarnation }) => (isAway ? undefined : { put: [[AWAY, incarnation]], delete: [] }))

export const isRunning = (data: string): boolean => !changeStopped(data, () => undefined)
