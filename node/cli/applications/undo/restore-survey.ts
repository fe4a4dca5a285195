/** Asks the hosts of a service what a return to their kept data would give up, and describes that (SPEC L31). */
import { Refusal, toRefusal } from '../../../../src/errors.ts'
import { formatCount } from '../../../../src/format.ts'
import { formatTime } from '../../../../src/schedule/duration.ts'
import type { KeptData } from '../../../peer/status/applications/kept-copies.ts'
import { nameOf } from '../../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../../peer/status/report/status.ts'
import { type Connect, type Connection, connected, dialAddresses } from '../../connection.ts'

export type CoveredHost = KeptData & { name: string }

export interface UncoveredHost {
  peer: string
  name: string
  reason: string
}

export interface HostSurvey {
  covered: CoveredHost[]
  /** The hosts that keep their data and wait. */
  uncovered: UncoveredHost[]
  /** The hosts that keep their data too, but do not wait, because they already run the old code. */
  settled?: UncoveredHost[]
  /** The hosts that this run cannot cover, but to which a directive of an earlier run may apply. */
  ordered?: UncoveredHost[]
}

/** Runs `use` on a connection to this very peer. */
export type AskHost = <Result>(host: PeerStatus, use: (connection: Connection) => Promise<Result>) => Promise<Result>

const MAX_CONCURRENT = 8
const MAX_SHOWN = 12

/** @param given the addresses of `--peer`, which may be the only ones that this machine can reach */
export function askingHosts(connect: Connect, root: Uint8Array, given: readonly string[]): AskHost {
  return async (host, use) => {
    const own = given.filter((address) => address.endsWith(`/p2p/${host.peer}`))
    const addresses = [...new Set([...own, ...dialAddresses(host)])]
    if (addresses.length === 0) throw new Refusal('Unreachable', 'it has no known address')
    return await connected(connect, root, addresses, use)
  }
}

/** Returns the host's kept data, or the reason why the host cannot be covered. */
async function askOne(ask: AskHost, host: PeerStatus, object: string, version: number): Promise<KeptData | string> {
  const kept = await ask(host, (connection) => connection.keptData(object, version)).catch(toRefusal)
  if (kept instanceof Refusal) return kept.code === 'Unreachable' ? 'it cannot be reached' : kept.problem
  if (kept === null) return 'it has no copy of the earlier data'
  return kept.peer === host.peer ? kept : 'another peer has responded in its place'
}

/** @param version the version whose data is wanted */
export async function surveyHosts(
  ask: AskHost,
  hosts: readonly PeerStatus[],
  object: string,
  version: number
): Promise<HostSurvey> {
  const results = new Map<PeerStatus, KeptData | string>()
  const queue = hosts.values()
  const work = async (): Promise<void> => {
    for (const host of queue) results.set(host, await askOne(ask, host, object, version))
  }
  await Promise.all(Array.from({ length: MAX_CONCURRENT }, work))
  const survey: HostSurvey = { covered: [], uncovered: [] }
  for (const host of hosts) {
    const result = results.get(host)!
    const name = nameOf(host)
    if (typeof result === 'string') survey.uncovered.push({ peer: host.peer, name, reason: result })
    else survey.covered.push({ ...result, name })
  }
  return survey
}

/** A directive cannot be withdrawn. */
export const mayBeOrdered = (
  { directives = [] }: Pick<Status, 'directives'>,
  rollback: string,
  peer: string
): boolean =>
  directives
    .filter(({ what, isLapsed }) => what === 'restore' && !isLapsed)
    .some(({ covers }) => covers?.target === rollback && covers.peers.includes(peer))

function describeChange({ name, unit, written, returning }: NonNullable<KeptData['changes']>[number]): string {
  const place = unit === 'row' ? `table ${name}` : name
  if (written === null || returning === null) return `${place}: could not be compared`
  const parts = [
    ...(written > 0 ? [`gives up ${formatCount(written, `new or changed ${unit}`)}`] : []),
    ...(returning > 0 ? [`gets back ${formatCount(returning, `earlier ${unit}`)}`] : [])
  ]
  return `${place}: ${parts.join(', and ')}`
}

function describeChanges({ changes, unlisted }: KeptData): string[] {
  if (changes === null) return ['the data could not be compared, so it is unknown which writes those are']
  if (changes.length === 0) return ['no row and no file differs']
  const more = Math.max(0, changes.length - MAX_SHOWN) + unlisted
  const shown = changes.slice(0, MAX_SHOWN).map(describeChange)
  return more === 0
    ? shown
    : [...shown, `and ${formatCount(more, 'more table or directory', 'more tables or directories')}`]
}

export const describeUncovered = ({ name, reason }: UncoveredHost): string =>
  `${name} keeps its data and waits, because ${reason}`

export const describeOrdered = ({ name, reason }: UncoveredHost): string =>
  `${name} may give up its writes because of an earlier run of this command; they are not shown, because ${reason}`

export function describeSurvey({ covered, uncovered, settled = [], ordered = [] }: HostSurvey): string[] {
  const describeHost = (host: CoveredHost): string[] => [
    `${host.name} returns to the data of version ${host.version}, and gives up every write from ${formatTime(Date.parse(host.since))} until it stops. So far:`,
    ...describeChanges(host).map((line) => `  ${line}`)
  ]
  return [
    ...covered.flatMap(describeHost),
    ...ordered.map(describeOrdered),
    ...uncovered.map(describeUncovered),
    ...settled.map(({ name, reason }) => `${name} keeps running the old code on its current data, because ${reason}`)
  ]
}
