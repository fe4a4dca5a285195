/** Implements `discard`, which deletes the earlier states of a service, and all data of a removed service (SPEC L25, L30). */

import { existsSync, readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { moveDirectory } from '../../base/files/directories.ts'
import { canReach, takeRightsOf } from '../../base/files/owner-rights.ts'
import { emptyDirectory, removeTree } from '../../base/files/removed-trees.ts'
import { unreadable, unwritable } from '../../base/os/system-errors.ts'
import {
  discardState,
  type EarlierState,
  listEarlierStates,
  namesIn,
  removeDiscarded
} from '../../peer/daemon/objects/earlier-states.ts'
import { readMark } from '../../peer/daemon/objects/replaced-states.ts'
import { readStoredPeer, type StoredPeer } from '../../peer/store/stored-peer.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { checkDirectory } from './rehearsal-commands.ts'

interface Deleted {
  object: string
  version: number
  path: string
}

/** The directories that may have a subdirectory for an object. */
const PLACES = ['objects', 'kept', 'previous', 'var-tmp']

/** @throws Refusal if a process of the service may still be using the data */
function checkEnded({ ended, installed, takenOff, peer }: StoredPeer, object: string): void {
  if (ended.includes(object) || !installed.some((one) => one.object === object)) return
  const host = takenOff.includes(object) ? ['--host', peer] : []
  throw new Refusal('StillNeeded', `${object} has been removed, but this peer has not ended it yet`, {
    fix: [
      option('wait', 'if the peer is running', step('wait for it', upstart`remove ${object} ${host}`)),
      ...advise('repair', 'otherwise, start the peer')
    ]
  })
}

/** Empties a directory, which may be a symlink to another disk. A state loses its name first, so that a part of it never looks complete. */
async function empty(directory: string): Promise<void> {
  for (const name of readdirSync(directory).filter((one) => /^\d+$/.test(one)))
    moveDirectory(join(directory, name), join(directory, `discarded-${name}`))
  await emptyDirectory(directory)
}

async function deleteData(data: string, { objects }: StoredPeer, object: string): Promise<Deleted[]> {
  const version = objects.find((one) => one.object === object)?.current?.version ?? 0
  const paths = PLACES.map((place) => join(data, place, object)).filter((path) => existsSync(path))
  const owner = statSync(data)
  // Root must not follow a symlink that the account of the peer has made.
  const isReached = canReach(owner, data)
  using _rights = isReached ? takeRightsOf(owner) : undefined
  for (const path of paths) {
    if (isReached) await empty(path).catch(unwritable(path))
    // A mount point stays.
    await removeTree(path).catch((error: unknown) => (hasCode(error, 'EBUSY') ? undefined : unwritable(path)(error)))
  }
  return paths.map((path) => ({ object, version, path }))
}

type Kind = EarlierState['kind']

/** These kinds may be the only copies of some writes, so the operator has to ask for their deletion by name (SPEC L22, L31). */
const SOLE_COPIES = {
  'given up': { flag: '--given-up', what: 'that "undo --restore-data" has given up' },
  seen: { flag: '--seen', what: 'that clients of a failed or replaced version may have seen' }
} as const

async function deleteStates(data: string, object: string, kinds: readonly Kind[], otherwise: string): Promise<Answer> {
  const states = listEarlierStates(resolve(data), object).filter(({ kind }) => kinds.includes(kind))
  for (const state of states) discardState(state)
  // An earlier run may have been interrupted after the states had lost their names.
  await removeDiscarded(resolve(data), () => true, object)
  const deleted = states.map(({ version, path }): Deleted => ({ object, version, path }))
  const lines = deleted.map(({ version, path }) => `deleted the state of ${object} at version ${version}: ${path}`)
  return { json: { deleted }, text: lines.join('\n') || otherwise }
}

/** Only the peer may take a replaced state from its place, because only the peer knows whether a process still uses it. */
function describeUnmoved(data: string, { objects }: StoredPeer, object: string): string[] {
  const current = objects.find((one) => one.object === object)?.current?.attempt ?? 0
  const directory = resolve(data, 'objects', object)
  return namesIn(directory)
    .filter((name) => Number(name) < current && readMark(join(directory, name)) !== undefined)
    .map(
      (name) =>
        `${join(directory, name)} stays, because the peer has yet to move it among the earlier states; run this command again once the running peer has done that`
    )
}

export async function discardSoleCopies(
  data: string,
  object: string,
  kinds: readonly (keyof typeof SOLE_COPIES)[]
): Promise<Answer> {
  await checkDirectory(data)
  const what = kinds.map((kind) => SOLE_COPIES[kind].what).join(', or ')
  return await deleteStates(data, object, kinds, `this peer keeps no data of ${object} ${what}`)
}

export async function discard(data: string, object: string): Promise<Answer> {
  await checkDirectory(data)
  const stored = await readStoredPeer(data)
    .catch(unreadable(data, 'run the command as the account of the peer'))
    .catch(toRefusal)
  if (!(stored instanceof Refusal) && stored.removed.includes(object)) {
    checkEnded(stored, object)
    const deleted = await deleteData(resolve(data), stored, object)
    const lines = deleted.map(({ path }) => `deleted the data of the removed service ${object}: ${path}`)
    return { json: { deleted }, text: lines.join('\n') || `this peer has no data of the removed service ${object}` }
  }
  const answer = await deleteStates(data, object, ['replaced'], `this peer keeps no earlier state of ${object}`)
  const kinds = listEarlierStates(resolve(data), object).map(({ kind }) => kind)
  const staying = Object.entries(SOLE_COPIES).filter(([kind]) => kinds.includes(kind as Kind))
  return withNotes(answer, [
    ...staying.map(
      ([, { flag, what }]) =>
        `the data ${what} stays; to delete it too, run: ${formatCommand(upstart`discard ${object} ${[flag]} --data ${data}`)}`
    ),
    ...(stored instanceof Refusal
      ? [`it is unknown whether ${object} has been removed, because ${stored.problem}`]
      : describeUnmoved(data, stored, object))
  ])
}
