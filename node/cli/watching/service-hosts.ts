/** Finds the host that a command for one host means if `--host` is not given. */
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../../fleet/context-file.ts'
import { findMembers } from '../../operator/remedies/server-rollback.ts'
import { hostsService, isGone, nameOf } from '../../operator/status/peer-status.ts'
import type { PeerStatus, Status } from '../../operator/status/status.ts'
import { type Connect, fetchStatus, toUnreachable } from '../connection.ts'

const CHOOSE = 'choose a host with --host NAME'

export async function readStatus(connect: Connect, context: FleetContext, service: string): Promise<Status> {
  const { ticket, identity } = context.credentials
  const credentials = ticket === undefined || identity === undefined ? undefined : { ticket, key: identity }
  const asOperator: Connect = (root, peers) => connect(root, peers, credentials)
  const status = await fetchStatus(asOperator, { root: context.root, peer: context.addresses }).catch(toUnreachable)
  if (!(status instanceof Refusal)) return status
  throw new Refusal('Unreachable', `no peer can say where ${service} runs: ${status.problem}`, { fix: CHOOSE })
}

/** Returns the peers that run a service. Until one does, it returns those that are trying to install it. */
export function listRunners(status: Status, service: string): PeerStatus[] {
  const classes = status.log.flatMap((one) => one.classes)
  const object = classes.findLast(({ name }) => name === service)?.object
  if (object === undefined) {
    const names = [...new Set(classes.map(({ name }) => name))]
    throw new Refusal('UnknownClass', `the fleet has no service ${service}${didYouMean(service, names)}`, {
      fix: `its services are ${names.join(', ') || 'none'}`
    })
  }
  const members = findMembers(status, object)
  return members.length > 0 ? members : status.peers.filter((one) => !isGone(one) && hostsService(one, object))
}

/**
 * Returns the only host that runs a service. A fleet with one host is not asked, because its peer may be down.
 * @throws Refusal unless exactly one host of the context file runs the service
 */
export async function findOnlyHost(connect: Connect, context: FleetContext, service: string): Promise<FleetHost> {
  const { hosts, addresses } = context
  if (hosts.length === 1 && addresses.length === 1) return hosts[0]!
  const runners = listRunners(await readStatus(connect, context, service), service)
  const listedAs = ({ peer }: PeerStatus) => hosts.find((host) => peerOfHost(host) === peer)
  const [only, another] = runners
  if (only === undefined) throw new UsageRefusal('NoHost', `no known host runs ${service}`, { fix: CHOOSE })
  if (another !== undefined) {
    const names = runners.map((one) => listedAs(one)?.name ?? nameOf(one))
    throw new UsageRefusal('SeveralHosts', `${service} runs on ${formatSome(names.sort())}`, { fix: CHOOSE })
  }
  const host = listedAs(only)
  if (host !== undefined) return host
  throw new UsageRefusal('NoHost', `${service} runs on ${nameOf(only)}, which is not a host in the context file`, {
    fix: 'run the command on that host'
  })
}
