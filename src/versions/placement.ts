/**
 * Decides where the simulation objects for a call run (SPEC G2, G5). If the callee serves the called version, they run on
 * the callee's node. Otherwise the caller's node runs the simulation objects between the called version and the closest version
 * that the callee serves.
 */
import { CallError, type CallErrorName, type ServedRange } from '../errors.ts'
import type { Entry, Interface, Simulation } from '../upgrade/manifest.ts'
import type { Needs } from '../upgrade/permissions.ts'
import type { LineageVersion } from '../upgrade/version-schema.ts'

/** A simulation object that the caller's node would run, together with the upgrade whose bundle contains its code. */
export interface PlacedLink {
  version: number
  className: string
  role: 'past' | 'future'
  simulation: Simulation | 'subtype'
  /** The interface that the simulation object implements. */
  interface: Interface
  entry: Entry
  needs: Needs | undefined
}

export type Placement =
  | { where: 'callee' }
  /** `links` starts with the link closest to the delegate and ends with the called version. */
  | { where: 'caller'; links: PlacedLink[]; delegate: LineageVersion }
  | { where: 'nowhere'; reason: string }

/** Whether callers may run the past simulation object of a version. Retiring the version can forbid that. */
export type MayHost = (version: number) => boolean

/**
 * The errors that come from the delegate's own code, which the simulation object may catch. Any other error from the delegate
 * fails the whole call (G7).
 */
export const APPLICATION_ERRORS: ReadonlySet<string> = new Set<CallErrorName>([
  'Disallowed',
  'ApplicationError',
  'NoSuchMethod'
])

interface Called {
  version: number
  method: string
}

/**
 * Chooses where a call's simulation objects run.
 * @param versions the object's versions in ascending order
 * @param serves the range of versions that the callee has said it serves
 */
export function place(
  versions: readonly LineageVersion[],
  called: Called,
  serves: ServedRange,
  mayHost: MayHost
): Placement {
  const [low, high] = serves
  if (low <= called.version && called.version <= high) return { where: 'callee' }
  const role = called.version > high ? 'future' : 'past'
  const edge = role === 'future' ? high : low
  const from = versions.findIndex((one) => one.version === edge)
  const to = versions.findIndex((one) => one.version === called.version)
  if (from < 0 || to < 0) return nowhere(`version ${from < 0 ? edge : called.version} is not known here`)
  const step = role === 'future' ? 1 : -1
  const links: PlacedLink[] = []
  for (let at = from + step; at !== to + step; at += step) {
    const link = linkAt(versions, at, role)
    if (link === undefined) return nowhere(`version ${versions[at]!.version} has no ${role} adapter`)
    if (role === 'past' && !mayHost(link.version))
      return nowhere(`version ${link.version} is retired, and callers may not run its adapter either`)
    links.push(link)
  }
  if (!claimsStateless(links.at(-1)!, called.method))
    return nowhere(`${called.method} of its ${role} adapter is not stateless`)
  return { where: 'caller', links, delegate: versions[from]! }
}

/** @throws CallError Misplaced if this chain serves a version that is closer to the simulated version than `delegate` is */
export function checkPlacement(
  links: readonly { version: number; earlier?: readonly number[]; fault: string | null }[],
  delegate: number,
  simulated: number
): void {
  const served = links
    .filter(({ fault }) => fault === null)
    .flatMap(({ version, earlier = [] }) => [...earlier, version])
  const low = Math.min(delegate, simulated)
  const high = Math.max(delegate, simulated)
  const better = served.find((version) => version !== delegate && low <= version && version <= high)
  if (better === undefined) return
  const serves = [Math.min(...served), Math.max(...served)] as const
  throw new CallError('Misplaced', `version ${better} is served here now; call it directly`, { serves })
}

/**
 * Whether a call could run on the caller's node at all. That requires a simulation object of the called version that declares
 * the method stateless.
 */
export function mayBePlaced(versions: readonly LineageVersion[], { version, method }: Called): boolean {
  const at = versions.findIndex((one) => one.version === version)
  if (at < 0) return false
  const links = [linkAt(versions, at, 'future'), linkAt(versions, at, 'past')]
  return links.some((link) => link !== undefined && claimsStateless(link, method))
}

/**
 * Returns a version's simulation object. The future simulation object is part of the upgrade to that version, and the past
 * simulation object is part of the next upgrade.
 */
function linkAt(versions: readonly LineageVersion[], at: number, role: 'past' | 'future'): PlacedLink | undefined {
  const { version, className, upgrade, entry } = versions[at]!
  const bringer = role === 'future' ? { upgrade, entry } : versions[at + 1]
  const simulation = role === 'future' ? upgrade.future : bringer?.upgrade.past
  if (simulation === undefined || simulation === null || bringer === undefined) return undefined
  return {
    version,
    className,
    role,
    simulation,
    interface: upgrade.interface,
    entry: bringer.entry,
    needs: bringer.upgrade.needs
  }
}

/** Whether the link declares the method stateless. A `subtype` link has no code, so all of its methods are stateless. */
function claimsStateless({ simulation, interface: type }: PlacedLink, method: string): boolean {
  if (simulation === 'subtype') return Object.hasOwn(type.methods, method)
  const { methods } = simulation.interface
  return Object.hasOwn(methods, method) && methods[method]!.stateless === true
}

const nowhere = (reason: string): Placement => ({ where: 'nowhere', reason })
