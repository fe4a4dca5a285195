/** Finds the workers that run nowhere, because no host of their service has their label (SPEC Y39). */
import { advise, formatRemedy, type Remedy, upstart } from '../../../../src/remedy.ts'
import { runsWorker } from '../../../../src/upgrade/application/application.ts'
import { hostsService, isGone, listUnseenMembers, listWorkers, nameIn } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

type Fleet = Pick<Status, 'peers' | 'rosters' | 'tally'>

export interface UnplacedWorker {
  object: string
  name: string
  label: string
}

/** A host of which the queried peer has no record may have any label. */
const knowsAllHosts = (fleet: Fleet): boolean => fleet.tally.by === 'records' && listUnseenMembers(fleet).length === 0

export function listUnplacedWorkers(fleet: Fleet): UnplacedWorker[] {
  const unplaced = listUnplacedAmong(fleet.peers)
  return unplaced.length > 0 && knowsAllHosts(fleet) ? unplaced : []
}

/** A host that is merely offline keeps its workers, and is a problem of its own. */
function listUnplacedAmong(peers: readonly PeerStatus[]): UnplacedWorker[] {
  const present = peers.filter((one) => !isGone(one))
  const objects = new Set(present.flatMap(({ workerLabels = {} }) => Object.keys(workerLabels)))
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

/** A label has one value on each host, and the present value may select something else. */
export function adviseOnLabel({ peers }: Pick<Fleet, 'peers'>, label: string): Remedy {
  const [name, value] = label.split('=') as [string, string]
  const isInUse = peers.some(({ labels }) => Object.hasOwn(labels, name) && labels[name] !== value)
  const text = `give the label to a host of the service${isInUse ? `, in place of its value for ${name}` : ''}`
  return advise('repair', text, upstart`host set HOST label+=${label}`)
}

/** Returns a warning for each worker that would lose its last host with this peer. */
export function warnOfLastHost(fleet: Fleet, id: string): string[] {
  const leaving = fleet.peers.find(({ peer }) => peer === id)
  if (leaving === undefined) return []
  const place = knowsAllHosts(fleet) ? 'nowhere' : 'on no known host'
  return listUnplacedAmong(fleet.peers.filter((one) => one !== leaving))
    .filter((worker) => runsWorker(leaving.labels, worker))
    .map(({ object, name, label }) => {
      const effect = `without ${nameIn(fleet, id)}, the worker ${name} of ${object} runs ${place}`
      return `${effect}; ${formatRemedy(adviseOnLabel(fleet, label))}`
    })
}
