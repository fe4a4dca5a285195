/**
 * Converts the values that earlier releases have stored, so that the rest of the peer knows only their present form (SPEC J3).
 *
 * Each conversion recognizes an old value by its shape, and leaves a present one as it is. The store therefore needs no mark, and
 * neither a restored backup nor a downgrade can outdate one. The previous release reads every converted value.
 */
import { isDeepStrictEqual } from 'node:util'
import { estimateRequests } from '../../../src/overlay/protocol/host-evidence.ts'
import { emptyObject, type ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import { CORRECTED } from '../../../src/overlay/protocol/release-facts.ts'
import { entriesUnder, isExpendable, RELEASE_FACTS, TRAFFIC_KEYS } from '../../../src/overlay/protocol/snapshot.ts'
import { OLD_CODE_VERDICTS, type StoredVerdict } from '../../../src/overlay/rollout/applications/old-code-requests.ts'
import type { StoredMemory } from '../../../src/overlay/rollout/applications/release-memory.ts'
import {
  BLANK,
  continueOutage,
  OUTAGE,
  type OutageRecord,
  type StoredOutage
} from '../../../src/overlay/rollout/outages/outage-record.ts'
import type { PermitState } from '../../../src/overlay/rollout/permits/permits.ts'
import type { FailedRoutes } from '../../../src/overlay/rollout/traffic/failed-routes.ts'
import { RouteIds } from '../../../src/overlay/rollout/traffic/route-names.ts'
import type { RouteTable } from '../../../src/overlay/rollout/traffic/route-table.ts'
import type { TrafficHistory } from '../../../src/overlay/rollout/traffic/traffic-history.ts'
import type { Store } from './store.ts'

type Values = Map<string, unknown>

/** The key that records whether the peer has joined its fleet. */
export const JOINED = 'joined'

/** Returns the values of a store in their present form. @param time the Unix time in milliseconds */
export function convertValues(stored: ReadonlyMap<string, unknown>, time: number): Values {
  const values = new Map(stored)
  convertObjects(values)
  convertOutage(values, time)
  convertReleaseFacts(values)
  convertVerdicts(values)
  for (const [key, history] of entriesUnder(values, TRAFFIC_KEYS))
    values.set(key, convertTraffic(history as EarlierHistory, new RouteIds(hash53)))
  // The first releases did not record the joining, but an upgrade can have come only from the fleet.
  if (!values.has(JOINED) && entriesUnder(values, 'entry/').length > 0) values.set(JOINED, true)
  return values
}

/** Converts a store in one commit, and returns its values. */
export function migrateStore(store: Pick<Store, 'read' | 'commit'>, time: number): Values {
  const stored = store.read()
  const values = convertValues(stored, time)
  // Statistics wait for their next regular write, so that a peer with a full disk still starts.
  const put = [...values].filter(([key, value]) => !isExpendable(key) && !isDeepStrictEqual(value, stored.get(key)))
  if (put.length > 0) store.commit({ put, delete: [] })
  return values
}

function convertObjects(values: Values): void {
  for (const [key, value] of entriesUnder(values, 'object/')) {
    const stored = value as ObjectState
    const state = { ...emptyObject(stored.object), ...stored }
    const { before, baseline } = state
    // Releases up to 0.2.0 wrote only `before`, also if they found a `baseline` after a downgrade.
    const isOutdated = baseline?.calls !== before?.calls || baseline?.failed !== before?.failed
    values.set(key, isOutdated ? { ...state, baseline: before ?? null } : state)
  }
}

/** Releases up to 0.3.0 kept the permit of an upgrade with these flags. */
type EarlierState = ObjectState & { awaitsReady?: true; isUnproven?: true; minReady?: 'pending' | 'crashed' }

/** Release 0.3.0 stored only turns, without `work`. */
function convertTurn(turn: OutageRecord): OutageRecord {
  const record = { ...BLANK, ...turn, work: turn.purpose }
  return (turn.stage as string) === 'stopping' ? { ...record, stage: 'reversing', outcome: 'interrupted' } : record
}

/** Moves what releases up to 0.3.0 stored about a planned stop into one record. */
function convertOutage(values: Values, time: number): void {
  const stored = (values.get(OUTAGE) ?? { results: [] }) as StoredOutage
  const turn = stored.held?.work === undefined ? stored.held : undefined
  // That release stored a turn only after its hooks had agreed.
  const hasAgreed = turn?.basis === 'permit' || turn?.basis === 'alone'
  const permitState = values.get('permit') as PermitState | undefined
  const permit = permitState?.holding === true ? permitState.asking : 0
  let held = turn === undefined ? stored.held : convertTurn(turn)
  for (const [key, value] of entriesUnder(values, 'object/')) {
    const { awaitsReady, isUnproven, minReady, ...state } = value as EarlierState
    const { object, current, handedOver } = state
    const isDrained = handedOver !== undefined && handedOver.isReported !== true
    values.set(key, isDrained && hasAgreed ? { ...state, handedOver: { ...handedOver, hasAgreed } } : state)
    if (current === null || (awaitsReady ?? minReady) === undefined) continue
    held = continueOutage(held, object, permit, Math.floor(time / 1000))
    const trial = { hasBeenReady: isUnproven !== true, hasCrashed: minReady === 'crashed' }
    if ((minReady ?? isUnproven) !== undefined) held = { ...held, trials: { ...held.trials, [object]: trial } }
  }
  if (held !== undefined) values.set(OUTAGE, { ...stored, held })
}

/** Releases up to 0.9.0 stored only the facts. */
function convertReleaseFacts(values: Values): void {
  const memory = values.get(RELEASE_FACTS) as StoredMemory | undefined
  if (memory === undefined || Object.hasOwn(memory, 'served')) return
  const served = Object.entries(memory.facts).map(([object, facts]) => {
    const releases = facts
      .filter(([, , stage]) => stage !== CORRECTED)
      .map(([version, hash]) => [version, hash] as const)
    return [object, releases.sort(([a], [b]) => b - a)]
  })
  values.set(RELEASE_FACTS, { ...memory, served: Object.fromEntries(served) })
}

/** Releases up to 0.8.0 stored failed routes in this form, and named them by other rules. */
interface EarlierRoutes {
  readonly failed: FailedRoutes
}

const convertRoutes = (routes: EarlierRoutes | undefined): FailedRoutes =>
  routes?.failed.map((one) => ({ ...one, isLegacy: true })) ?? []

function convertVerdicts(values: Values): void {
  const verdicts = values.get(OLD_CODE_VERDICTS) as
    | Record<string, StoredVerdict & { routes?: EarlierRoutes }>
    | undefined
  if (verdicts === undefined) return
  const converted = Object.entries(verdicts).map(([object, one]) => [
    object,
    { ...one, failedRoutes: one.failedRoutes ?? convertRoutes(one.routes) }
  ])
  values.set(OLD_CODE_VERDICTS, Object.fromEntries(converted))
}

/** Releases up to 0.8.0 lack `requests`, and have their routes in two other fields. Up to 0.11.0, an empty `fault` means none. */
interface EarlierHistory extends Omit<TrafficHistory, 'requests'> {
  readonly requests?: TrafficHistory['requests']
  readonly routeWatch?: Omit<RouteTable, 'slugs'>
  readonly routes?: EarlierRoutes
}

export function convertTraffic({ routeWatch, routes, ...stored }: EarlierHistory, ids: RouteIds): TrafficHistory {
  const { usual, level, chunk, served, probes = 0 } = stored
  const recent = { calls: level.calls + chunk.calls, failed: level.failed + chunk.failed }
  const { requests = estimateRequests({ served: served - probes, recent, usual }) } = stored
  return {
    ...stored,
    requests,
    fault: stored.fault || undefined,
    ...(routeWatch && { routeTable: convertRouteTable(routeWatch, ids) }),
    ...(routes && { failedRoutes: convertRoutes(routes) })
  }
}

const convertRouteTable = ({ routes, waived, ended }: Omit<RouteTable, 'slugs'>, ids: RouteIds): RouteTable => ({
  routes: routes.map((one) => ({ ...one, isLegacy: true })),
  slugs: [],
  waived: waived && ids.fromLegacy(waived),
  ended
})
