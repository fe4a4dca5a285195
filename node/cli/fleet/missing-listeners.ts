/** Finds the services of an upgrade that no client outside the fleet can reach, for the result of `deploy`. */

import { HTTP_METHOD } from '../../../src/http-method.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { isGone } from '../../operator/peer-status.ts'
import type { Status } from '../../operator/status.ts'
import type { Steps } from './steps.ts'

const FIRST_PORT = 8080

export interface ListenerAdvice {
  notes: string[]
  /** The commands that open the listeners. */
  next: string[]
}

/** Whether the fleet's hosts are managed over ssh. */
export const hasHosts = ({ context }: Steps): boolean => context?.hosts.some(({ ssh }) => ssh !== undefined) === true

const changesApi = ({ past }: ClassUpgrade): boolean => past !== null && past !== 'subtype'

const listPorts = (listeners: readonly { address: string }[]): Set<number> =>
  new Set(listeners.map(({ address }) => Number(address.split(':').at(-1))))

function takePort(taken: Set<number>): number {
  let port = FIRST_PORT
  while (taken.has(port)) port += 1
  taken.add(port)
  return port
}

function adviseOpening(
  reason: string,
  { flag, pinned, port }: { flag: string; pinned: string; port: number },
  hasHosts: boolean
): ListenerAdvice {
  if (!hasHosts) return { notes: [`${reason}. Start a peer with --${flag} ${pinned}=127.0.0.1:${port}`], next: [] }
  return {
    notes: [`${reason}. The next command opens port ${port} to everyone who can reach the hosts`],
    next: [formatCommand(upstart`host add --set ${flag}+=${pinned}=0.0.0.0:${port}`)]
  }
}

/** Returns the listener for the clients of a breaking change. A service without any listener gets the advice below instead. */
export function adviseOnNewClients(
  { version, classes }: Manifest,
  { peers }: Pick<Status, 'peers'>,
  hasHosts: boolean
): ListenerAdvice {
  const name = classes[0]!.to
  const listeners = peers.flatMap((peer) => (isGone(peer) ? [] : (peer.listeners ?? [])))
  const own = listeners.filter((one) => one.class === name)
  if (!changesApi(classes[0]!) || own.length === 0 || own.some((one) => one.version >= version))
    return { notes: [], next: [] }
  const listener = { flag: 'proxy', pinned: `${name}@${version}`, port: takePort(listPorts(listeners)) }
  return adviseOpening(`the listeners of ${name} keep the old API, so new clients need their own`, listener, hasHosts)
}

/**
 * Gives no advice unless every peer has reported its listeners.
 * @param hasHosts if false, only HTTP services are mentioned, because a practice fleet is called with `upstart call`
 * @param earlier the versions that precede a release from a service file, whose users do not deal with version numbers
 */
export function adviseOnListeners(
  { version, classes }: Pick<Manifest, 'version' | 'classes'>,
  { peers, log, tally }: Pick<Status, 'peers' | 'log' | 'tally'>,
  hasHosts: boolean,
  earlier?: readonly Pick<Manifest, 'classes'>[]
): ListenerAdvice {
  const advice: ListenerAdvice = { notes: [], next: [] }
  const present = peers.filter((peer) => !isGone(peer))
  if (tally.by !== 'records' || present.some(({ reportsAll }) => reportsAll !== true)) return advice
  const listeners = present.flatMap((peer) => peer.listeners ?? [])
  const logged = log.flatMap((one) => one.classes)
  const objectOf = (name: string): string => logged.findLast((one) => one.name === name)?.object ?? name
  const newest = [...new Map(logged.map((one) => [one.object, one])).values()]
  const takenPorts = listPorts(listeners)
  for (const upgrade of classes) {
    const { to: name } = upgrade
    const object = objectOf(name)
    const isHttp = Object.hasOwn(upgrade.interface.methods, HTTP_METHOD)
    const isReached =
      findServer(upgrade) !== undefined ||
      listeners.some((one) => objectOf(one.class) === object) ||
      newest.some((one) => one.object !== object && Object.keys(one.calls).map(objectOf).includes(object))
    if (isReached || (!isHttp && !hasHosts)) continue
    const effect = isHttp ? 'no client can reach it' : 'only "upstart call" and client libraries can call it'
    // A listener without a version serves the first API, and only for as long as that version is not retired.
    const lineage = earlier?.flatMap((one) => one.classes).filter(({ to }) => objectOf(to) === object)
    const hasFirstApi = lineage?.concat(upgrade).some(changesApi) === false && !log.some(({ retired }) => retired)
    const pinned = hasFirstApi ? name : `${name}@${version}`
    const listener = { flag: isHttp ? 'proxy' : 'gateway', pinned, port: takePort(takenPorts) }
    const { notes, next } = adviseOpening(`${name} has no listener, so ${effect}`, listener, hasHosts)
    advice.notes.push(...notes)
    advice.next.push(...next)
  }
  return advice
}
