/** Finds the workers that run nowhere, because no host of their service has their label (SPEC Y39). */
import { advise, formatRemedy, type Remedy, upstart } from '../../../src/remedy.ts'
import { runsWorker } from '../../../src/upgrade/application/application.ts'
import { hostsService, isGone, listUnseenMembers, listWorkers, nameIn } from '../status/peer-status.ts'
import type { PeerStatus, Status } from '../status/status.ts'

type Fleet = Pick<Status, 'peers' | 'rosters' | 'tally'>

export interface UnplacedWorker {
  object: string
  name: string
  label: string
}

/** A host that is merely offline keeps its workers, and is a problem of its own. */
export function listUnplacedWorkers(fleet: Fleet): UnplacedWorker[] {
  const present = fleet.peers.filter((one) => !isGone(one))
  const objects = new Set(present.flatMap(({ workerLabels = {} }) => Object.keys(workerLabels)))
  if (objects.size === 0) return []
  // A host of which this peer has no record may have any label.
  if (fleet.tally.by !== 'records' || listUnseenMembers(fleet).length > 0) return []
  return [...objects].flatMap((object) => listUnplacedOf(object, present))
}

function listUnplacedOf(object: string, present: readonly PeerStatus[]): UnplacedWorker[] {
  const hosts = present.filter((one) => hostsService(one, object))
  const newest = Math.max(...hosts.map(({ objects }) => objects[object]!.version))
  const declared = hosts.map(({ workerLabels }) => workerLabels?.[object]).find((one) => one?.version === newest)
  // During a roll-out, an earlier version may still run the worker under another label.
  const running = hosts.flatMap((host) => listWorkers(host, object)).map(({ name }) => name)
  return Object.entries(declared?.labels ?? {})
    .map(([name, label]) => ({ object, name, label }))
    .filter((worker) => !running.includes(worker.name) && !hosts.some(({ labels }) => runsWorker(labels, worker)))
}

export const adviseOnLabel = (label: string): Remedy =>
  advise('repair', 'give the label to a host of the service', upstart`host add HOST --set label+=${label}`)

/** Returns a warning for each worker that would lose its last host with this peer. */
export function warnOfLastHost(fleet: Fleet, id: string): string[] {
  const leaving = fleet.peers.find(({ peer }) => peer === id)
  if (leaving === undefined) return []
  const peers = fleet.peers.map((one) => (one === leaving ? { ...one, gone: true } : one))
  return listUnplacedWorkers({ ...fleet, peers })
    .filter((worker) => runsWorker(leaving.labels, worker))
    .map(({ object, name, label }) => {
      const effect = `without ${nameIn(fleet, id)}, the worker ${name} of ${object} runs nowhere`
      return `${effect}; ${formatRemedy(adviseOnLabel(label))}`
    })
}
