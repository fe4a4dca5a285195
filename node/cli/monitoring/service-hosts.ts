/** Finds the hosts that a command means if `--host` is not given. */
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { hostsService, isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type Connect, fetchStatus, toUnreachable } from '../connection.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../context/context-file.ts'

const CHOOSE = 'choose a host with --host NAME'
/** Each log takes a connection over ssh for as long as it is followed. */
const MAX_LOGS = 16

export async function readStatus(connect: Connect, context: FleetContext, service: string): Promise<Status> {
  const { ticket, identity } = context.credentials
  const credentials = ticket === undefined || identity === undefined ? undefined : { ticket, key: identity }
  const asOperator: Connect = (root, peers) => connect(root, peers, credentials)
  const status = await fetchStatus(asOperator, { root: context.root, peer: context.addresses }).catch(toUnreachable)
  if (!(status instanceof Refusal)) return status
  throw new Refusal('Unreachable', `no peer can say where ${service} runs: ${status.problem}`, { fix: CHOOSE })
}

/** Returns the peers that run a service. Until one does, it returns those that are trying to install it. */
function listRunners(status: Status, service: string): PeerStatus[] {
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

export interface ServiceHost {
  name: string
  peer: PeerStatus
  /** Its entry in the context file, if it has one. */
  host: FleetHost | undefined
  /** Why a command for all hosts leaves it out. */
  obstacle: string | undefined
}

/** Returns the hosts that run a service, sorted by name. */
export function listServiceHosts({ hosts }: FleetContext, status: Status, service: string): ServiceHost[] {
  const all = listRunners(status, service).map((peer): ServiceHost => {
    const host = hosts.find((one) => peerOfHost(one) === peer.peer)
    if (host === undefined) return { name: nameOf(peer), peer, host, obstacle: 'it is not a host in the context file' }
    return { name: host.name, peer, host, obstacle: peer.missed ? 'its peer is offline' : undefined }
  })
  return all.sort((a, b) => a.name.localeCompare(b.name))
}

/**
 * Returns the names of the hosts whose logs are read, and of those that are left out. A fleet with one host is not asked, because its
 * peer may be down.
 * @throws Refusal if no host of the context file runs the service
 */
export async function chooseLogs(
  connect: Connect,
  context: FleetContext,
  service: string
): Promise<{ chosen: string[]; omitted: string[] }> {
  const { hosts, addresses } = context
  if (hosts.length === 1 && addresses.length === 1) return { chosen: [hosts[0]!.name], omitted: [] }
  const runners = listServiceHosts(context, await readStatus(connect, context, service), service)
  const names = runners.map(({ name }) => name)
  if (runners.length === 0) throw new UsageRefusal('NoHost', `no known host runs ${service}`, { fix: CHOOSE })
  const listed = runners.filter(({ host }) => host !== undefined)
  if (listed.length === 0)
    throw new UsageRefusal('NoHost', `${service} runs on ${formatSome(names)}, which the context file does not list`, {
      fix: 'run the command there'
    })
  const online = listed.filter(({ obstacle }) => obstacle === undefined)
  const chosen = (online.length > 0 ? online : listed).slice(0, MAX_LOGS).map(({ name }) => name)
  return { chosen, omitted: names.filter((name) => !chosen.includes(name)) }
}
