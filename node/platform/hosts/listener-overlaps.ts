/**
 * Finds the listeners of one peer that cannot be open at the same time, such as `0.0.0.0:8080` and `127.0.0.1:8080`, and the
 * settings that would work. The peer would find out only after its restart, and could not tell itself from another program.
 */
import { isIPv6, SocketAddress } from 'node:net'
import { normalize } from 'node:path'
import { covers } from '../../base/os/listening-ports.ts'
import { type Place, pinnedOf, placeOf } from '../../peer/config/http-address.ts'
import type { Configuration } from '../../peer/config/settings.ts'

/** The settings that make a peer listen. Each has the same name as its flag. */
export const LISTENER_FLAGS = ['listen', 'http', 'proxy', 'gateway'] as const
export type ListenerFlag = (typeof LISTENER_FLAGS)[number]
type ListenerSettings = { [Flag in ListenerFlag]?: Configuration[Flag] | undefined }
/** The complete new values of some settings. */
export type ListenerValues = Map<ListenerFlag, string[]>

const MAX_PORT = 65_535

interface Listener {
  flag: ListenerFlag
  text: string
  place: Place
  service: string | undefined
}

export interface Overlap {
  /** The two settings, each as `FLAG=VALUE`. */
  present: string
  added: string
  /** The values in which the new listeners take the place of the others. It is undefined if that would cut off another service. */
  replacing: ListenerValues | undefined
  /** The new listeners that need another port, each with its corrected value. It is undefined if one of them is a Unix socket. */
  moved: Map<string, string> | undefined
}

export const valuesOf = (settings: ListenerSettings, flag: ListenerFlag): string[] => [settings[flag] ?? []].flat()

function locate(flag: ListenerFlag, text: string): Place | null | undefined {
  if (flag === 'http') return placeOf(text)
  if (flag !== 'listen') return pinnedOf(text)?.place
  const [, host, port] = /^\/(?:ip|dns)[46]?\/([^/]+)\/tcp\/(\d+)/.exec(text) ?? []
  return host === undefined ? undefined : { host, port: Number(port) }
}

/** Leaves out the listeners whose port the system chooses. */
function listListeners(settings: ListenerSettings): Listener[] {
  return LISTENER_FLAGS.flatMap((flag) =>
    valuesOf(settings, flag).flatMap((text) => {
      const place = locate(flag, text)
      if (place == null || portOf(place) === 0) return []
      return [{ flag, text, place, service: pinnedOf(text)?.class }]
    })
  )
}

const portOf = (place: Place): number | undefined => ('port' in place ? place.port : undefined)

/** Gives each address one spelling. */
function canonical(host: string): string {
  if (!isIPv6(host)) return host.toLowerCase()
  return new SocketAddress({ family: 'ipv6', address: host }).address.replace(/^::ffff:(?=\d+\.)/, '')
}

function accepts(flag: ListenerFlag, host: string, other: string): boolean {
  // A name can be resolved only on the host, and nearly always has an IPv4 address.
  const isOtherIPv4 = !isIPv6(other)
  // libp2p opens an IPv6 socket only for IPv6.
  if (flag === 'listen' && host === '::') return !isOtherIPv4
  return covers(host, other) || (host === '0.0.0.0' && isOtherIPv4)
}

function overlaps(one: Listener, other: Listener): boolean {
  if ('path' in one.place) return 'path' in other.place && normalize(one.place.path) === normalize(other.place.path)
  if ('path' in other.place || one.place.port !== other.place.port) return false
  const first = canonical(one.place.host)
  const second = canonical(other.place.host)
  return accepts(one.flag, first, second) || accepts(other.flag, second, first)
}

function moveToFreePorts(added: readonly Listener[], all: readonly Listener[]): Map<string, string> | undefined {
  const taken = new Set(all.map(({ place }) => portOf(place)))
  const moved = new Map<string, string>()
  for (const { flag, text, place } of added) {
    let port = portOf(place)
    if (port === undefined) return undefined
    while (taken.has(port)) port += 1
    if (port > MAX_PORT) return undefined
    taken.add(port)
    moved.set(`${flag}=${text}`, text.replace(flag === 'listen' ? /(?<=\/tcp\/)\d+/ : /\d+$/, String(port)))
  }
  return moved
}

function leaveOut(replaced: readonly Listener[], settings: ListenerSettings): ListenerValues {
  const values: ListenerValues = new Map()
  for (const { flag, text } of new Set(replaced)) {
    const remaining = values.get(flag) ?? valuesOf(settings, flag)
    values.set(flag, remaining.toSpliced(remaining.indexOf(text), 1))
  }
  return values
}

/**
 * An overlap between listeners that the command does not mention is ignored, so that it blocks no other repair.
 * @param settings the host's settings after the change
 * @param given the values that the command sets or adds
 */
export function findOverlap(settings: ListenerSettings, given: ListenerSettings): Overlap | undefined {
  const isGiven = ({ flag, text }: Listener): boolean => valuesOf(given, flag).includes(text)
  const all = listListeners(settings).toSorted((a, b) => Number(isGiven(a)) - Number(isGiven(b)))
  const pairs = all.flatMap((added, at) => {
    const earlier = isGiven(added) ? all.slice(0, at) : []
    return earlier.filter((present) => overlaps(present, added)).map((present) => ({ present, added }))
  })
  if (pairs.length === 0) return undefined
  const isMove = pairs.every(({ present, added }) => present.flag === added.flag && present.service === added.service)
  const replaced = pairs.map(({ present }) => present)
  const { present, added } = pairs[0]!
  return {
    present: `${present.flag}=${present.text}`,
    added: `${added.flag}=${added.text}`,
    replacing: isMove ? leaveOut(replaced, settings) : undefined,
    moved: moveToFreePorts([...new Set(pairs.map((one) => one.added))], all)
  }
}
