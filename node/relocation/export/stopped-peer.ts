/** A stopped peer leaves its fleet by its own store (SPEC Z12): no object starts until it is returned. */

import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { AWAY, isAwayIn } from '../../../src/overlay/rollout/departure.ts'
import { openStore, type Store } from '../../store/store.ts'
import { asPeer } from '../adoption/adoption-directory.ts'

/** Takes a stopped peer out of its fleet, as if it had left. Returns false if a process owns the store. */
export function takeOut(data: string): boolean {
  return asPeer(data, (at) => {
    const store = openStopped(at)
    if (store === undefined) return false
    try {
      const snapshot = store.read()
      const { incarnation } = snapshot.get('peer') as { incarnation: number }
      if (!isAwayIn(snapshot)) store.commit({ put: [[AWAY, incarnation]], delete: [] })
      return true
    } finally {
      store.close()
    }
  })
}

/** Whether a process of the peer runs. */
export const isRunning = (data: string): boolean =>
  asPeer(data, (at) => {
    const store = openStopped(at)
    store?.close()
    return store === undefined
  })

/** Undefined if a daemon owns the store. @throws Refusal */
export function openStopped(data: string): Store | undefined {
  checkReached(resolve(data))
  try {
    return openStore(data)
  } catch (error) {
    if (error instanceof Refusal && error.code === 'Locked') return undefined
    throw error
  }
}

/** SQLite opens a store by its whole path, and above some volumes of containers only root can go through. */
function checkReached(data: string): void {
  try {
    statSync(data)
  } catch (cause) {
    if (!hasCode(cause, 'EACCES')) throw cause
    throw new Refusal('Usage', `the user of the peer cannot go through the directories above ${data}`, {
      fix: 'run the command where the peer runs, such as in a container with this volume',
      cause
    })
  }
}
