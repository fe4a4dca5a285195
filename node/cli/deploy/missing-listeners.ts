/** Finds the services of an upgrade that no client outside the fleet can reach, for the result of `deploy`. */

import { HTTP_METHOD } from '../../../src/http-method.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { isOwnHost, placeOf } from '../../peer/config/http-address.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { FleetContext } from '../context/context-file.ts'

export const FIRST_PORT = 8080

export interface ListenerAdvice {
  notes: string[]
  /** The commands that open the listeners. */
  next: string[]
}

/** How `host set` reaches the peers: over ssh, as the processes of a practice fleet, or not at all. */
export type HostKind = 'ssh' | 'practice' | 'unmanaged'

export function hostKindOf({ context }: { context: FleetContext | undefined }): HostKind {
  if (context?.isPractice === true) return 'practice'
  return context?.hosts.some(({ ssh }) => ssh !== undefined) === true ? 'ssh' : 'unmanaged'
}

/** Returns the name that a class has across all of its versions. */
export const objectOf = ({ log }: Pick<Status, 'log'>, name: string): string =>
  log.flatMap((one) => one.classes).findLast((one) => one.name === name)?.object ?? name

/** Returns the services of an upgrade that had no earlier version, or only versions that no peer could install. */
export function listNewServices(
  { classes }: Pick<Manifest, 'classes'>,
  before: Pick<Status, 'peers' | 'log'>
): string[] {
  const hasRun = (name: string): boolean =>
    before.peers.some(({ objects }) => (objects[objectOf(before, name)]?.version ?? 0) > 0)
  return classes.filter(({ from }) => from === null || !hasRun(from)).map(({ to }) => to)
}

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
  { flag, pinned, port, isLocal = false }: { flag: string; pinned: string; port: number; isLocal?: boolean },
  hosts: HostKind
): ListenerAdvice {
  const local = `${pinned}=127.0.0.1:${port}`
  if (hosts === 'unmanaged') return { notes: [`${reason}. Start a peer with --${flag} ${local}`], next: [] }
  // A gateway authenticates nobody and offers every method, so only its operator may choose to open it to other hosts.
  if (hosts === 'practice' || isLocal || flag === 'gateway')
    return { notes: [reason], next: [formatCommand(upstart`host set ${flag}+=${local}`)] }
  return {
    notes: [`${reason}. The next command opens port ${port} to everyone who can reach the hosts`],
    next: [formatCommand(upstart`host set ${flag}+=${pinned}=0.0.0.0:${port}`)]
  }
}

/** Returns the listener for the clients of a breaking change. A service without any listener gets the advice below instead. */
export function adviseOnNewClients(
  { version, classes }: Manifest,
  { peers }: Pick<Status, 'peers'>,
  hosts: HostKind
): ListenerAdvice {
  const name = classes[0]!.to
  const listeners = peers.flatMap((peer) => (isGone(peer) ? [] : (peer.listeners ?? [])))
  const own = listeners.filter((one) => one.class === name)
  if (!decodeVersion(classes[0]!).isTranslating || own.length === 0 || own.some((one) => one.version >= version))
    return { notes: [], next: [] }
  // A service behind a reverse proxy must not get a public port without TLS.
  const isLocal = own.map(({ address }) => placeOf(address)).every((place) => place != null && isOwnHost(place))
  const listener = { flag: 'proxy', pinned: `${name}@${version}`, port: takePort(listPorts(listeners)), isLocal }
  return adviseOpening(`the listeners of ${name} keep the old API, so new clients need their own`, listener, hosts)
}

/**
 * Returns the `SERVICE[@VERSION]` of a new listener. One without a version serves the first API, and only for as long as that
 * version is not retired.
 * @param earlier the versions that precede a release from a service file, whose users do not deal with version numbers
 */
export function pinListener(
  upgrade: ClassUpgrade,
  version: number,
  status: Pick<Status, 'log'>,
  earlier: readonly Pick<Manifest, 'classes'>[] | undefined
): string {
  const object = objectOf(status, upgrade.to)
  const lineage = earlier?.flatMap((one) => one.classes).filter(({ to }) => objectOf(status, to) === object)
  const hasFirstApi =
    lineage?.concat(upgrade).some((one) => decodeVersion(one).isTranslating) === false &&
    !status.log.some(({ retired }) => retired)
  return hasFirstApi ? upgrade.to : `${upgrade.to}@${version}`
}

/**
 * Gives no advice unless every peer has reported its listeners.
 * @param hosts without ssh, only HTTP services are mentioned, because such a fleet is usually called with `upstart call`
 * @param earlier the versions that precede a release from a service file
 */
export function adviseOnListeners(
  { version, classes }: Pick<Manifest, 'version' | 'classes'>,
  { peers, log, tally }: Pick<Status, 'peers' | 'log' | 'tally'>,
  hosts: HostKind,
  earlier?: readonly Pick<Manifest, 'classes'>[]
): ListenerAdvice {
  const advice: ListenerAdvice = { notes: [], next: [] }
  const present = peers.filter((peer) => !isGone(peer))
  if (tally.by !== 'records' || present.some(({ reportsAll }) => reportsAll !== true)) return advice
  const listeners = present.flatMap((peer) => peer.listeners ?? [])
  const logged = log.flatMap((one) => one.classes)
  const lineageOf = (name: string): string => objectOf({ log }, name)
  const newest = [...new Map(logged.map((one) => [one.object, one])).values()]
  const takenPorts = listPorts(listeners)
  for (const upgrade of classes) {
    const { to: name } = upgrade
    const object = lineageOf(name)
    const isHttp = Object.hasOwn(upgrade.interface.methods, HTTP_METHOD)
    const isReached =
      decodeVersion(upgrade).server !== undefined ||
      listeners.some((one) => lineageOf(one.class) === object) ||
      newest.some((one) => one.object !== object && Object.keys(one.calls).map(lineageOf).includes(object))
    if (isReached || (!isHttp && hosts !== 'ssh')) continue
    const effect = isHttp ? 'no client can reach it' : 'only "upstart call" and client libraries can call it'
    const pinned = pinListener(upgrade, version, { log }, earlier)
    const listener = { flag: isHttp ? 'proxy' : 'gateway', pinned, port: takePort(takenPorts) }
    const { notes, next } = adviseOpening(`${name} has no listener, so ${effect}`, listener, hosts)
    advice.notes.push(...notes)
    advice.next.push(...next)
  }
  return advice
}
