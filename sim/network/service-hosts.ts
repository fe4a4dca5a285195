/** Finds the peers that run a service which is not meant for each host. Only those peers have clients and downtime. */
import { placementOf } from '../../src/schedule/placement.ts'
import { selectsPeer } from '../../src/schedule/selected-peers.ts'
import { peerName } from '../names.ts'
import { isUpgrade, type Scenario, schedulesOf, type UpgradeAction } from '../scenario.ts'
import { labelsOf } from './topology.ts'

const namesHosts = (action: UpgradeAction): boolean =>
  action.isRelease === true || schedulesOf(action).every((one) => placementOf(one) !== undefined)

/** Returns undefined if all peers count. That includes a schedule that selects none, about which the command warns. */
export function listServiceHosts(scenario: Scenario): number[] | undefined {
  const releases = scenario.actions.filter(isUpgrade).filter((one) => one.file && namesHosts(one))
  if (releases.length === 0) return undefined
  const hosts: number[] = []
  for (let node = 0; node < scenario.peers; node++) {
    const peer = { peer: peerName(node), labels: labelsOf(scenario, node) }
    if (releases.flatMap(schedulesOf).some(({ when }) => selectsPeer(when, peer))) hosts.push(node)
  }
  return hosts.length === 0 || hosts.length === scenario.peers ? undefined : hosts
}
