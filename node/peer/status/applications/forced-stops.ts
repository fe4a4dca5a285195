/** Describes the stops that have killed an application or its workers, or have cut off requests, for the command that has caused them (SPEC Y36). */
import { formatCount, formatSome } from '../../../../src/format.ts'
import type { ForcedStop } from '../../../../src/overlay/protocol/annex-reports.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import { nameOf } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

type PeerStop = ForcedStop & { peer: PeerStatus }

/** Returns a warning for each kind of forced stop of the object that has happened since `before`. */
export function describeForcedStops(
  before: Pick<Status, 'peers'>,
  after: Pick<Status, 'peers'>,
  object: string
): string[] {
  const known = new Map(before.peers.map(({ peer, forcedStops }) => [peer, forcedStops?.[object]?.at]))
  const stops = after.peers.flatMap((peer): PeerStop[] => {
    const stop = peer.forcedStops?.[object]
    return stop === undefined || stop.at === known.get(peer.peer) ? [] : [{ ...stop, peer }]
  })
  const kills = stops.filter(({ killedAfterMs }) => killedAfterMs !== undefined)
  const cuts = stops.filter(({ cut }) => cut !== undefined)
  const waits = stops.filter(({ cameFirst }) => cameFirst)
  return [
    ...(waits.length > 0 ? [describeWaits(object, waits)] : []),
    ...(kills.length > 0 ? [describeKills(`version ${kills[0]!.version} of ${object}`, kills)] : []),
    ...(cuts.length > 0 ? [describeCuts(object, cuts)] : []),
    ...describeWorkerKills(before, after, object)
  ]
}

function describeWorkerKills(before: Pick<Status, 'peers'>, after: Pick<Status, 'peers'>, object: string): string[] {
  const known = new Map(before.peers.map(({ peer, workerKills }) => [peer, workerKills?.[object]?.at]))
  const kills = after.peers.flatMap((peer) => {
    const kill = peer.workerKills?.[object]
    return kill === undefined || kill.at === known.get(peer.peer)
      ? []
      : kill.names.map((name) => ({ ...kill, name, peer }))
  })
  return [...Map.groupBy(kills, ({ name }) => name)].map(([name, some]) =>
    describeKills(`the worker ${name} of ${object}`, some)
  )
}

const hostsOf = (stops: readonly Pick<PeerStop, 'peer'>[]): string =>
  formatSome(stops.map(({ peer }) => nameOf(peer)).sort())

function describeKills(killed: string, kills: readonly Pick<PeerStop, 'peer' | 'killedAfterMs'>[]): string {
  const { killedAfterMs } = kills[0]!
  const what = `${killed} was killed on ${hostsOf(kills)}`
  const why = `because it was still running ${exactDuration(killedAfterMs!)} after its stop signal`
  return `${what}, ${why}; let it exit sooner, or raise "stopsWithin" in upstart-service.yaml`
}

const describeWaits = (object: string, waits: readonly PeerStop[]): string =>
  `version ${waits[0]!.version} of ${object} stopped first on ${hostsOf(waits)} despite "overlap", so requests waited; "upstart logs ${object}" says why`

function describeCuts(object: string, cuts: readonly PeerStop[]): string {
  const count = cuts.reduce((sum, { cut = 0 }) => sum + cut, 0)
  const what = `${formatCount(count, 'request')} to ${object} ${count === 1 ? 'was' : 'were'} cut off on ${hostsOf(cuts)}`
  const limit = `requests get ${exactDuration(cuts[0]!.drainMs)} to finish, which the peer's setting "drain" can raise`
  const route = cuts.find((one) => one.route !== undefined)?.route
  if (route === undefined) return `${what} when it stopped; ${limit}`
  const advice = `If ${route} waits for news, list it in "longPolls" in upstart-service.yaml, which helps once such a release runs`
  return `${what} when it stopped; ${limit}. ${advice}`
}
