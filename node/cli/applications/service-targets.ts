/** Lists the hosts of a service file, with the way to their files, for `secrets` and for the check in `deploy` (SPEC C68). */
import { Refusal } from '../../../src/errors.ts'
import { chooseHosts } from '../../authoring/application/release-hosts.ts'
import type { ServiceFile } from '../../authoring/application/service-file.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../context/context-file.ts'
import { openSecretsHost, type SecretsHost } from './secrets/secrets-host.ts'

export interface Target {
  name: string
  /** It is undefined if the queried peer does not know this one. */
  peer: PeerStatus | undefined
  /** The host, or why this machine has no way to it. */
  host: SecretsHost | Refusal
}

/** Returns the peer that runs a service for one host if no label chooses one. The peers of a practice fleet are alike. */
export const findDefaultPeer = (context: FleetContext | undefined): string | undefined =>
  context?.isPractice === true ? peerOfHost(context.hosts[0]!) : undefined

/** Returns the name that a service has across all of its versions. */
export const objectOfService = ({ log }: Status, name: string): string =>
  log.flatMap(({ classes }) => classes).findLast((one) => one.name === name)?.object ?? name

export function toTarget(context: FleetContext, { peers }: Status, listed: FleetHost): Target {
  const peer = peers.find((one) => one.peer === peerOfHost(listed))
  const host = openSecretsHost(context, listed) ?? new Refusal('Unreachable', 'the context file has no ssh destination')
  return { name: listed.name, peer, host }
}

/** Lists the hosts that run a service, or will run its next release. @throws Refusal if the service file does not fit the fleet */
export function listTargets(context: FleetContext | undefined, status: Status, service: ServiceFile): Target[] {
  const { name, hosts, schedule } = service.settings
  const object = objectOfService(status, name)
  const chosen = chooseHosts(service, status.peers, object, findDefaultPeer(context)).peers
  const peers = new Set([...chosen, ...findMembers(status, object)])
  const listed = context?.hosts.map((one) => toTarget(context, status, one)) ?? []
  const unlisted = [...peers]
    .filter((peer) => !listed.some((one) => one.peer === peer))
    .map((peer) => ({ name: nameOf(peer), peer, host: new Refusal('Unreachable', 'not a host in the context file') }))
  // In a large fleet, no peer knows all others. Only the labels of such a host are unknown.
  const isOnAll = hosts === 'each' && schedule === undefined
  return [...listed.filter(({ peer }) => (peer === undefined ? isOnAll : peers.has(peer))), ...unlisted]
}
