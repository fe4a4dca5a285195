/** Decides whether a restarting peer serves its objects before it loads its network, and for how long it waits for them. */
import { accessSync, constants } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { hasCode, isSystemError } from '../../../src/error-codes.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { endedObjects, keptBytes, keptObjects } from '../../../src/overlay/protocol/snapshot.ts'
import { isAwayIn } from '../../../src/overlay/rollout/permits/departure.ts'
import { parseStatement } from '../../../src/trust/signed-metadata.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { type Place, pinnedOf, placeOf } from '../config/http-address.ts'
import type { ObjectsAndCalls } from './objects-and-calls.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

/** The longest time for which each step of the start waits for the objects. A slow object must not keep its peer out of the fleet. */
const WAIT_MS = 400
/** Loading the network blocks the event loop, so the calls that have queued up during the restart get this much time first. */
const QUEUED_CALLS_MS = 50

const installedIn = ({ snapshot }: Pick<Resources, 'snapshot'>): string[] =>
  [...keptObjects(snapshot).values()].flatMap(({ object, current }) =>
    current === null || endedObjects(snapshot).includes(object) ? [] : [object]
  )

/**
 * Returns true if the peer has objects, and nothing that it opens later is expected to fail. A peer that cannot open one of its
 * ports must exit before any object starts, so in case of doubt it opens them first, as a new peer does.
 */
export async function startsObjectsFirst(resources: Resources): Promise<boolean> {
  const { options, snapshot, listening } = resources
  if (options.booting === undefined || options.recordRequests !== null) return false
  if (isAwayIn(snapshot) || wasToldToLeave(resources) || installedIn(resources).length === 0) return false
  const pinned = [...options.gateway, ...options.proxy].map((text) => pinnedOf(text)?.place)
  const own = [...listening.addresses.map(placeOfMultiaddr), placeOf(options.http)]
  const ports = [...own, ...pinned].flatMap((place) =>
    place != null && 'port' in place && place.port > 0 ? [place.port] : []
  )
  if (new Set(ports).size < ports.length) return false
  // A listener for clients waits for a port that is in use, so that is no reason to exit.
  const probes = [...own.map((place) => canListen(place)), ...pinned.map((place) => canListen(place, 'EADDRINUSE'))]
  return (await Promise.all(probes)).every(Boolean)
}

/** A peer that continues its departure says farewell for only a moment, so it needs its network from the start. */
function wasToldToLeave({ snapshot, key }: Resources): boolean {
  return keptBytes(snapshot, 'statement/').some((bytes) => {
    const content = attempt(() => parseStatement(bytes).content)
    return !(content instanceof Refusal) && content.what === 'leave' && content.peer === key.peer
  })
}

function placeOfMultiaddr(address: string): Place | undefined {
  const [, host, port] = /^\/ip[46]\/([^/]+)\/tcp\/(\d+)$/.exec(address) ?? []
  return host === undefined ? undefined : { host, port: Number(port) }
}

/** @param place null if the listener is turned off, or undefined if its address is not understood here */
async function canListen(place: Place | null | undefined, ...tolerated: string[]): Promise<boolean> {
  if (place == null) return place === null
  if ('port' in place) {
    const found = await probePort(place.port, place.host)
    return typeof found === 'number' || hasCode(found, ...tolerated)
  }
  try {
    accessSync(dirname(place.path), constants.W_OK | constants.X_OK)
    return true
  } catch (error) {
    if (isSystemError(error)) return false
    throw error
  }
}

/** Resolves when the first hosted process is loading its code. The event loop is then idle for a while. */
export async function untilLoading({ host }: Pick<Resources, 'host'>): Promise<void> {
  await Promise.race([host.firstLoading, delay(WAIT_MS)])
}

/** Resolves when the objects serve their local clients, or when they need the network for that. */
export async function untilServing(parts: Resources & RunningCore & ObjectsAndCalls): Promise<void> {
  const { options, network, objects, upcalls } = parts
  // Without a listener, all calls arrive over the network.
  if (options.gateway.length + options.proxy.length === 0) return
  const names = installedIn(parts)
  const serving = Promise.withResolvers<void>()
  const check = (): void => {
    if (names.every((name) => objects.serving(name) !== undefined)) serving.resolve()
  }
  upcalls.on('settled', check)
  check()
  await Promise.race([serving.promise.then(() => delay(QUEUED_CALLS_MS)), network.needed, delay(WAIT_MS)])
  upcalls.off('settled', check)
}
