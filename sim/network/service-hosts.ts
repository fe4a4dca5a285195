/** Finds the peers that run an application which is not meant for each host. Only those peers have clients and downtime. */
import { selectsPeer } from '../../src/schedule/selected-peers.ts'
import { peerName } from '../names.ts'
import { isUpgrade, type Scenario } from '../scenario.ts'
import { labelsOf } from './topology.ts'

/** Returns undefined if all peers count. That includes a schedule that selects none, about which the command warns. */
export function listServiceHosts(scenario: Scenario): number[] | undefined {
  const releases = scenario.actions.filter(isUpgrade).filter(({ file, isRelease }) => file && isRelease)
  if (releases.length === 0) return undefined
  const hosts: number[] = []
  for (let node = 0; node < scenario.peers; node++) {
    const peer = { peer: peerName(node), labels: labelsOf(scenario, node) }
    if (releases.some(({ schedule }) => selectsPeer(schedule.when, peer))) hosts.push(node)
  }
  return hosts.length === 0 || hosts.length === scenario.peers ? undefined : hosts
}
