/** What a peer publishes in its annex about the calls of each object (SPEC S52). */
import { z } from 'zod'
import { countSchema as count, versionSchema } from '../../names.ts'
import {
  type BrokenRoute,
  type CallCounts,
  type Figures,
  failureRate,
  MANY_FAILED
} from '../../schedule/traffic-comparison.ts'
import { byObjectSchema, lenient } from './record.ts'

/** The calls of the same peer before its upgrade. A baseline that an earlier release stored has only the two counts. */
export interface Baseline extends Figures {
  readonly version?: number | undefined
  readonly perSecond?: number | undefined
  /** The rate without the requests for the health path, if there were any. */
  readonly visitsPerSecond?: number | undefined
  /** The HTTP responses, with those that had a 4xx status as `failed`. */
  readonly clientErrors?: CallCounts | undefined
}

export const MAX_LISTED_ROUTES = 8
export const MAX_WAIVED_ROUTES = 32
export const MAX_ROUTE_NAME = 200

/** What the host of an application has found out about single routes. Hosts compare routes by their ids. */
export interface RouteFindings {
  readonly broken?: BrokenRoute | undefined
  /** The routes that have just failed here, while a neighbour runs a newer version. */
  readonly failingIds?: readonly string[] | undefined
  /** The routes that no longer halt this version, because an operator has retried it. */
  readonly waivedIds?: readonly string[] | undefined
  /** The routes that have refused every write at this version. */
  readonly refusedIds?: readonly string[] | undefined
  /** The routes that a neighbour on a newer version refuses, and that still succeed here. */
  readonly acceptedIds?: readonly string[] | undefined
  /** How often `broken` has ended at this version. It tells a recovery from a loss of the host's data. */
  readonly ended?: number | undefined
}

export interface TrafficReport {
  /** The version that the object runs. */
  readonly version: number
  /** The number of calls since the peer started to run this version. It is published in steps, so other peers know only a lower bound. */
  readonly served: number
  /** The number of requests for the health path, which `served` leaves out. It is omitted if it is 0. */
  readonly probes?: number | undefined
  readonly perSecond: number
  /** The calls since the failure rate or the latency last changed. */
  readonly recent: Figures
  /** The usual figures of this version on the peer. They are present only while the recent calls are slower or fail more often. */
  readonly usual?: Figures | undefined
  readonly baseline?: Baseline | undefined
  /** The latest error, while the figures show failures. */
  readonly fault?: string | undefined
  /** The masked name of an application's route that has failed most, among those that have not worked again. */
  readonly route?: string | undefined
  /** Set if the error rate is normal again, and the figures are kept only for that route. */
  readonly awaitsOnlyRoute?: true | undefined
  /** Set if the failing routes had served well at this version. */
  readonly hadWorked?: true | undefined
  /** Set if an older host was serving well during the failures. Once the visitors have left, that host no longer shows it. */
  readonly hadWitness?: true | undefined
  /** Set just after the routes that failed have worked again. */
  readonly hasRecovered?: true | undefined
  /**
   * The requests that show whether the version has ever worked here (SPEC L52). They are present while calls fail, except in
   * reports that were stored before 0.9.0.
   */
  readonly requests?: CallCounts | undefined
  /** Set if the failures behind an alarm are requests that their clients have abandoned. */
  readonly onlyAbandoned?: true | undefined
  /** Set if an application had served requests before its alarm, and the failures are not yet known to last. */
  readonly mayPass?: true | undefined
  readonly routeFindings?: RouteFindings | undefined
}

/** This many successful requests show that a version can serve requests. */
export const WITNESS_SUCCESSES = 10

/** Whether a host shows that requests can succeed at present, so that nothing which all hosts use is down. */
export function isWitness({ served, perSecond, recent }: TrafficReport): boolean {
  if (perSecond === 0 || failureRate(recent) >= MANY_FAILED) return false
  return served - recent.failed >= WITNESS_SUCCESSES
}

const amount = z.number().min(0).max(1e12)
const isPossible = ({ calls, failed }: Figures): boolean => failed <= calls

const figuresSchema = z.object({
  calls: count,
  failed: count,
  p50Ms: amount.optional(),
  p99Ms: amount.optional(),
  p99FloorMs: amount.optional()
})

const routeSchema = z.string().max(MAX_ROUTE_NAME)
const faultSchema = lenient(z.string().max(300))
const idSchema = z.string().max(16)
const idListSchema = z.array(idSchema).max(MAX_WAIVED_ROUTES).readonly().optional()

const routeFindingsSchema = z.object({
  broken: z
    .object({
      route: routeSchema,
      id: idSchema.optional(),
      now: figuresSchema,
      before: figuresSchema,
      others: count,
      isSoleCause: z.boolean(),
      fault: faultSchema
    })
    .optional(),
  failingIds: idListSchema,
  waivedIds: idListSchema,
  refusedIds: idListSchema,
  acceptedIds: idListSchema,
  ended: count.optional()
})

const reportSchema = z.object({
  version: versionSchema,
  served: count,
  probes: count.optional(),
  perSecond: amount,
  recent: figuresSchema.refine(isPossible),
  usual: figuresSchema.refine(isPossible).optional(),
  baseline: figuresSchema
    .extend({ version: versionSchema.optional(), perSecond: amount.optional() })
    .refine(isPossible)
    .optional(),
  fault: faultSchema,
  route: lenient(routeSchema),
  awaitsOnlyRoute: lenient(z.literal(true)),
  hadWorked: lenient(z.literal(true)),
  hadWitness: lenient(z.literal(true)),
  hasRecovered: lenient(z.literal(true)),
  requests: lenient(figuresSchema),
  onlyAbandoned: lenient(z.literal(true)),
  mayPass: lenient(z.literal(true)),
  routeFindings: lenient(routeFindingsSchema)
})

export const trafficSchema = byObjectSchema(reportSchema)

export interface TrafficFields {
  readonly traffic?: Readonly<Record<string, TrafficReport>> | undefined
  /**
   * The peer increments this number when other peers' schedules are waiting for a change in `traffic`. An annex with a higher
   * number is forwarded immediately.
   */
  readonly trafficRevision?: number | undefined
  /** If true, an object that is missing from `traffic` has had no calls. Earlier releases lack this field. */
  readonly countsTraffic?: boolean | undefined
}

/** Returns the report for an object that runs `version`, or undefined if the peer does not publish one. */
export function trafficAt(
  annex: TrafficFields | undefined,
  object: string,
  version: number
): TrafficReport | undefined {
  const report =
    annex?.traffic !== undefined && Object.hasOwn(annex.traffic, object) ? annex.traffic[object] : undefined
  if (report !== undefined) return report.version === version ? report : undefined
  const isIdle = annex?.countsTraffic === true && version > 0
  return isIdle ? { version, served: 0, perSecond: 0, recent: { calls: 0, failed: 0 } } : undefined
}

/** Omits the reports that do not fit. The reports of the oldest versions are omitted first, because no rollout waits for them. */
export function fitTraffic<Fields extends TrafficFields>(fields: Fields, maxBytes: number): Fields {
  const fits = (one: Fields): boolean => new TextEncoder().encode(JSON.stringify(one)).byteLength <= maxBytes
  if (fields.traffic === undefined || fits(fields)) return fields
  const kept = Object.entries(fields.traffic).sort(([, a], [, b]) => b.version - a.version)
  for (;;) {
    kept.pop()
    const cut = { ...fields, traffic: kept.length === 0 ? undefined : Object.fromEntries(kept), countsTraffic: false }
    if (kept.length === 0 || fits(cut)) return cut
  }
}
