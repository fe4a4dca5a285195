/** Implements `remove --host`, which ends a service on one peer and keeps its data there (SPEC S67). It cannot be withdrawn. */

import { Refusal } from '../../../src/errors.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { offerDiscard } from '../../peer/status/remedies/peer-remedies.ts'
import { isMisplacedOn, nameIn, runsInPlace } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type Answer, EXIT_CODES, type Terminal } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { pollOutcome, type Reading } from '../monitoring/wait.ts'
import { findPeer } from '../named-peer.ts'
import { findObject, type RemoveOptions } from './remove.ts'
import { makeStatement } from './statement.ts'

const runs = ({ objects }: PeerStatus, object: string): boolean => (objects[object]?.version ?? 0) > 0

/** @throws Refusal if the host is not known, or if its copy of the service is still needed */
export function checkHostRemoval(status: Status, object: string, peer: string, isForced: boolean): void {
  const host = status.peers.find((one) => one.peer === peer)
  const name = nameIn(status, peer)
  if (host === undefined) throw new Refusal('Usage', `the peer ${name} is not known`, { fix: 'correct --host' })
  if (!runs(host, object)) return
  if (isForced) return
  const force = option('force', 'to take it off all the same', step('pass --force'))
  if (!isMisplacedOn(host, object))
    throw new Refusal('StillNeeded', `${object} belongs on ${name}`, {
      fix: [option('repair', null, step('change the labels of the host, or the "hosts" of the service, first')), force]
    })
  // A mistake in a label misplaces every host, and a removal cannot be withdrawn.
  if (!runsInPlace(status, object))
    throw new Refusal('StillNeeded', `${object} runs on no host on which it belongs`, {
      fix: [option('repair', null, step('give its label to a host, or correct its "hosts", first')), force]
    })
}

function readHostRemoval(status: Status, object: string, peer: string): Reading {
  const host = status.peers.find((one) => one.peer === peer)
  const name = nameIn(status, peer)
  const hasEnded = host !== undefined && !runs(host, object) && host.removing?.includes(object) !== true
  if (hasEnded) return { outcome: 'done', text: `${object} has ended on ${name}`, done: 1, of: 1 }
  const text = host?.missed
    ? `${name} cannot be reached, and will end ${object} on returning`
    : `${object} has yet to end on ${name}`
  return { outcome: undefined, text, done: 0, of: 1 }
}

export async function removeFromHost(
  connect: Connect,
  name: string,
  host: string,
  options: RemoveOptions,
  terminal: Terminal
): Promise<Answer> {
  let object = name
  let peer = host
  let discard: Remedy = []
  const answer = await makeStatement(connect, options, async (ask) => {
    object = findObject(await ask(), name)
    peer = await findPeer(host, ask)
    checkHostRemoval(await ask(), object, peer, options.force === true)
    discard = [offerDiscard(await ask(), [peer], object, 'all')]
    return { what: 'remove-from', role: 'operator', object, peer }
  })
  const json = { ...answer.json, object }
  if (options.out !== undefined || answer.code !== undefined) return { ...answer, json }
  const { outcome, text } = await pollOutcome(connect, options, terminal, (status) =>
    readHostRemoval(status, object, peer)
  )
  const isDone = outcome === 'done'
  const remedy = isDone
    ? discard
    : advise('wait', 'the removal goes on; to wait for it again, run', upstart`remove ${object} --host ${host}`)
  return {
    json: { ...json, outcome, pending: isDone ? [] : [peer], remedy },
    next: [formatRemedy(remedy)],
    text: `${answer.text}\n${isDone ? text : `${outcome}: ${text}`}`,
    code: EXIT_CODES[outcome]
  }
}
