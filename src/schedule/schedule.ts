/**
 * The data format of schedules: `{ when: condition, constraints: […] }` (SPEC S1). Authors build it with `dsl.ts`. Peers and
 * the simulator evaluate the same data with `conditions.ts` and `constraints.ts`.
 */
import { z } from 'zod'
import { nameSchema, pathSchema, versionSchema } from '../names.ts'
import { type Marker, markerSchemas } from './markers.ts'
import { windowError } from './window.ts'

/** The depth and the width of conditions are limited, so that a schedule is cheap to parse and to evaluate. */
const MAX_CONDITION_DEPTH = 8
const MAX_CONDITIONS = 64
export const MAX_CONSTRAINTS = 8
/** The maximum number of sets of other peers that one schedule may depend on. Each set takes up room in every peer's view. */
export const MAX_PANELS = 16
/** Fractions are stored as whole millionths, because canonical JSON allows only integers. */
export const MILLION = 1_000_000
/** The maximum delay, which is one year. */
export const MAX_DELAY_MS = 366 * 24 * 3600 * 1000
export const MAX_MINIMUM_CALLS = 1_000_000_000

export type Condition =
  | { kind: 'immediately' }
  | { kind: 'manual' }
  | { kind: 'after'; delayMs: number }
  | {
      kind: 'canary'
      share: { perMillion: number } | { count: number }
      soakMs: number
      success?: number
      minimumCalls?: number
    }
  | { kind: 'never' }
  | { kind: 'at'; timeMs: number }
  | { kind: 'gradual'; overMs: number; shape: 'even' | 'growing' }
  | { kind: 'window'; cron: string; timezone: string; durationMs: number }
  | { kind: 'where'; labels: Record<string, string[]> }
  | { kind: 'quiet'; loadBelow: number; forMs: number }
  | { kind: 'lock'; timeoutMs: number }
  | { kind: 'not'; of: Condition }
  | { kind: 'any'; of: Condition[] }
  | { kind: 'all'; of: Condition[] }
  | { kind: 'sequence'; of: Condition[] }
  | { kind: 'waves'; ends: number[]; everyMs: number; success: number; minimumCalls?: number }
  | { kind: 'domains'; by: string; order: string[][]; everyMs: number; success: number; minimumCalls?: number }
  | { kind: 'afterClass'; class: string; version: number; success: number }
  | { kind: 'signalled'; of: ReadinessScope; share: number }
  | { kind: 'random'; withinMs: number }
  | { kind: 'byClass'; classes: Record<string, Condition>; otherwise: Condition }
  /** The module's path is relative to upgrade.ts when the author writes it, and relative to the bundle once it is packed. */
  | { kind: 'custom'; module: string }
  | Unknown

export type ConditionOf<Kind extends Condition['kind']> = Extract<Condition, { kind: Kind }>

/** A condition or a constraint from a later release. `strategy` is its kind. If that kind is known, `because` names the unknown part. */
export type Unknown = {
  kind: 'unknown'
  strategy: string
  because: string
  /** If the kind is the marker `requires`, the features that this release lacks. */
  features?: string[]
}

/** Which peers are counted when readiness is checked: the peer's neighbours, the members of its group, or all peers that it knows. */
export type ReadinessScope = 'neighbours' | 'group' | 'sample'

/** A constraint that a peer evaluates (`constraints.ts`). */
export type RealConstraint =
  /** `minimumAlive` is the number of other members that must be known to be serving. */
  | { kind: 'rolling'; by: 'group'; unavailable: number; minimumAlive?: number }
  | { kind: 'notWhile'; condition: Condition }
  /** The limits at which the rollout halts. At least one must be given. */
  | { kind: 'guard'; failedPerMillion?: number; unhealthyPerMillion?: number; worse?: Worse; slower?: Slower }
  | Unknown

/** An element of the signed list of constraints, in which `pack` also stores the markers of a version. */
export type Constraint = RealConstraint | Marker

/** The failure rate counts as worse than before the upgrade if it exceeds both of these limits. */
export interface Worse {
  /** The limit as a percentage of the rate before the upgrade. */
  factorPercent: number
  /** The limit on the absolute increase of the rate. */
  differencePerMillion: number
  /** The number of calls that each side of the comparison needs. */
  calls: number
}

/** The p99 latency counts as worse than before the upgrade if it exceeds both of these limits. */
export interface Slower {
  factorPercent: number
  differenceMs: number
  /** The number of calls that each side of the comparison needs. */
  calls: number
}

export interface Schedule {
  when: Condition
  constraints: Constraint[]
}

/** A schedule without its markers. Peers evaluate nothing else. */
export interface RealSchedule {
  when: Condition
  constraints: RealConstraint[]
}

const shareSchema = z.int().min(1).max(MILLION)
const labelSchema = z.string().max(64)
/**
 * The number of calls that the first peers must have served in total. Peers of earlier releases do not know this field, so they
 * do not upgrade if it is set.
 */
const minimumCallsSchema = z.int().min(1).max(MAX_MINIMUM_CALLS).optional()

const peerConditions = [
  z.strictObject({
    kind: z.literal('waves'),
    /** The cumulative fraction of the fleet at which each wave ends, in millionths. */
    ends: z
      .array(shareSchema)
      .min(1)
      .max(MAX_PANELS + 1)
      .refine(
        (ends) => ends.every((end, at) => at === 0 || end > ends[at - 1]!),
        'the fractions of the waves must be ascending'
      )
      .refine((ends) => ends.at(-1) === MILLION, 'the last fraction must be 1, which covers all peers'),
    everyMs: z.int().min(0).max(MAX_DELAY_MS),
    /** The fraction of each wave that must run the version, in millionths. */
    success: shareSchema,
    minimumCalls: minimumCallsSchema
  }),
  z.strictObject({
    kind: z.literal('domains'),
    by: labelSchema.min(1),
    /** The domains in order. Each consists of one or more values of the label. */
    order: z
      .array(z.array(labelSchema.min(1)).min(1).max(MAX_CONDITIONS))
      .min(1)
      .max(MAX_PANELS)
      .refine(
        (order) => new Set(order.flat()).size === order.flat().length,
        'each value may appear in only one domain, and only once'
      ),
    everyMs: z.int().min(0).max(MAX_DELAY_MS),
    success: shareSchema,
    minimumCalls: minimumCallsSchema
  }),
  z.strictObject({
    kind: z.literal('afterClass'),
    class: nameSchema,
    version: versionSchema,
    success: shareSchema
  }),
  z.strictObject({
    kind: z.literal('signalled'),
    of: z.enum(['neighbours', 'group', 'sample']),
    share: shareSchema
  })
] as const

const nodeConditions = [
  z.strictObject({
    kind: z.literal('quiet'),
    /** The threshold in calls per second. */
    loadBelow: z.int().min(1).max(1_000_000),
    forMs: z.int().min(0).max(MAX_DELAY_MS)
  }),
  z.strictObject({ kind: z.literal('lock'), timeoutMs: z.int().min(1000).max(MAX_DELAY_MS) })
] as const

const leaf = [
  ...peerConditions,
  ...nodeConditions,
  z.strictObject({ kind: z.literal('random'), withinMs: z.int().min(1).max(MAX_DELAY_MS) }),
  z.strictObject({ kind: z.literal('immediately') }),
  z.strictObject({
    kind: z.literal('custom'),
    module: z
      .string()
      .refine(
        (module) => pathSchema.safeParse(module.replace(/^\.\/|^(\.\.\/)+/, '')).success,
        'the module must be a path relative to upgrade.ts, like "./schedule.ts" or "../schedule.ts"'
      )
  }),
  z.strictObject({ kind: z.literal('manual') }),
  z.strictObject({ kind: z.literal('after'), delayMs: z.int().min(0).max(MAX_DELAY_MS) }),
  z.strictObject({
    kind: z.literal('canary'),
    /** A fraction of the fleet, or a number of peers. The number is at most 64, because no more peers are judged. */
    share: z.union([
      z.strictObject({ perMillion: z.int().min(1).max(999_999) }),
      z.strictObject({ count: z.int().min(1).max(64) })
    ]),
    soakMs: z.int().min(0).max(MAX_DELAY_MS),
    /** The fraction of the canaries that must run the version, in millionths. By default, all of them must. */
    success: shareSchema.optional(),
    minimumCalls: minimumCallsSchema
  }),
  z.strictObject({ kind: z.literal('never') }),
  z.strictObject({ kind: z.literal('at'), timeMs: z.int().min(0).max(8_640_000_000_000_000) }),
  z.strictObject({
    kind: z.literal('gradual'),
    overMs: z.int().min(1).max(MAX_DELAY_MS),
    shape: z.enum(['even', 'growing'])
  }),
  z
    .strictObject({
      kind: z.literal('window'),
      cron: z.string().max(100),
      timezone: z.string().max(64),
      durationMs: z.int().min(1000).max(MAX_DELAY_MS)
    })
    .superRefine((window, context) => {
      const message = windowError(window)
      if (message !== undefined) context.addIssue({ code: 'custom', message })
    }),
  z.strictObject({
    kind: z.literal('where'),
    labels: z
      .record(z.string().max(64), z.array(z.string().max(64)).min(1).max(MAX_CONDITIONS))
      .refine(
        (labels) => Object.keys(labels).length > 0 && Object.keys(labels).length <= 16,
        'there must be 1 to 16 labels'
      )
  })
] as const

/** Builds the error message for an unknown kind. */
const unknownKind = (what: string) => ({
  error: ({ input, options }: { input?: any; options?: unknown }): string | undefined =>
    Array.isArray(options)
      ? `there is no ${what} "${String(input?.kind).slice(0, 64)}"; the choices are ${options.join(', ')}`
      : undefined
})

const conditionAt = (depth: number): z.ZodType<Condition> => {
  if (depth === 0) return z.discriminatedUnion('kind', [...leaf], unknownKind('condition'))
  const child = z.lazy(() => conditionAt(depth - 1))
  const children = z.array(child).min(1).max(MAX_CONDITIONS)
  return z.discriminatedUnion(
    'kind',
    [
      ...leaf,
      z.strictObject({ kind: z.literal('not'), of: child }),
      z.strictObject({ kind: z.literal('any'), of: children }),
      z.strictObject({ kind: z.literal('all'), of: children }),
      z.strictObject({ kind: z.literal('sequence'), of: children }),
      z.strictObject({
        kind: z.literal('byClass'),
        classes: z
          .record(nameSchema, child)
          .refine((classes) => Object.keys(classes).length > 0, 'at least one class')
          .refine((classes) => Object.keys(classes).length <= MAX_CONDITIONS, `at most ${MAX_CONDITIONS} classes`),
        otherwise: child
      })
    ],
    unknownKind('condition')
  ) as z.ZodType<Condition>
}

export const conditionSchema: z.ZodType<Condition> = conditionAt(MAX_CONDITION_DEPTH)

const perMillion = z.int().min(0).max(1_000_000)

export const constraintSchema: z.ZodType<Constraint> = z.discriminatedUnion(
  'kind',
  [
    z.strictObject({
      kind: z.literal('rolling'),
      by: z.literal('group'),
      unavailable: z.int().min(1).max(64),
      minimumAlive: z.int().min(1).max(64).optional()
    }),
    z.strictObject({ kind: z.literal('notWhile'), condition: conditionSchema }),
    z
      .strictObject({
        kind: z.literal('guard'),
        failedPerMillion: perMillion.optional(),
        unhealthyPerMillion: perMillion.optional(),
        worse: z
          .strictObject({
            factorPercent: z.int().min(100).max(1_000_000),
            differencePerMillion: perMillion,
            calls: z.int().min(32).max(MILLION)
          })
          .optional(),
        slower: z
          .strictObject({
            factorPercent: z.int().min(100).max(1_000_000),
            differenceMs: z.int().min(0).max(MAX_DELAY_MS),
            calls: z.int().min(32).max(MILLION)
          })
          .optional()
      })
      .refine((guard) => Object.keys(guard).length > 1, 'a guard needs at least one limit'),
    ...markerSchemas
  ],
  unknownKind('constraint')
)

const TOO_MANY_PANELS = `the schedule depends on more than ${MAX_PANELS} sets of other peers (waves, domains, classes); use fewer of them`

export const whenSchema: z.ZodType<Condition> = conditionSchema.refine(
  (when) => panelsOf(when).length <= MAX_PANELS,
  TOO_MANY_PANELS
)

export const scheduleSchema: z.ZodType<Schedule> = z
  .strictObject({ when: whenSchema, constraints: z.array(constraintSchema).max(MAX_CONSTRAINTS) })
  .refine((schedule) => panelsOf(combinedCondition(schedule)).length <= MAX_PANELS, TOO_MANY_PANELS)

/** Returns the direct children of a condition. If `classes` gives the names of one class, `byClass` yields only that class's branch. */
export function childrenOf(condition: Condition, classes?: readonly string[]): readonly Condition[] {
  if (condition.kind === 'not') return [condition.of]
  if ('of' in condition && Array.isArray(condition.of)) return condition.of
  if (condition.kind !== 'byClass') return []
  return classes === undefined
    ? [...Object.values(condition.classes), condition.otherwise]
    : [branchOf(condition, classes)[1]]
}

/** Returns the branch of `byClass` for a class that has had these names. The returned name is empty for `otherwise`. */
export function branchOf(
  { classes: branches, otherwise }: Extract<Condition, { kind: 'byClass' }>,
  classes: readonly string[]
): [name: string, condition: Condition] {
  const name = classes.find((one) => Object.hasOwn(branches, one))
  return name === undefined ? ['', otherwise] : [name, branches[name]!]
}

/** Yields a condition and all its descendants. */
export function* conditionsOf(condition: Condition, classes?: readonly string[]): IterableIterator<Condition> {
  yield condition
  for (const part of childrenOf(condition, classes)) yield* conditionsOf(part, classes)
}

/** Selects the members of a panel: by a range of places in millionths, by the values of a label, or by a hosted class. */
export type Filter =
  | { by: 'place'; from: number; to: number }
  | { by: 'label'; label: string; values: readonly string[] }
  | { by: 'class'; class: string; version: number }

/** Returns the panels that a condition depends on, without duplicates. */
export function panelsOf(condition: Condition, classes?: readonly string[]): Filter[] {
  const found = new Map<string, Filter>()
  for (const one of conditionsOf(condition, classes))
    for (const filter of filtersOf(one)) found.set(filterKey(filter), filter)
  return [...found.values()]
}

export const filterKey = (filter: Filter): string => JSON.stringify(filter)

const LOWEST: Filter = { by: 'place', from: 0, to: MILLION }

/** Returns the panels of one condition, without those of its children. The last wave has no panel, because no peer waits for it. */
export function filtersOf(condition: Condition): Filter[] {
  switch (condition.kind) {
    case 'canary':
      return [LOWEST]
    case 'waves':
      // The first wave takes the known peers with the lowest places, however high those places are, so that it always has at
      // least one member.
      return condition.ends
        .slice(0, -1)
        .map((to, at) => (at === 0 ? LOWEST : { by: 'place', from: condition.ends[at - 1]!, to }))
    case 'domains':
      return condition.order.map((values) => ({ by: 'label', label: condition.by, values }))
    case 'afterClass':
      return [{ by: 'class', class: condition.class, version: condition.version }]
    default:
      return []
  }
}

/** A first wave consists of all peers with a place below `perMillion`, and at least the `count` peers with the lowest places. */
export interface FirstWave {
  readonly perMillion: number
  readonly count: number
}

/** Returns the largest first wave in a condition and its descendants. */
export function firstWaveIn(condition: Condition, classes?: readonly string[]): FirstWave {
  let perMillion = 0
  let count = 1
  for (const one of conditionsOf(condition, classes)) {
    if (one.kind === 'waves') perMillion = Math.max(perMillion, one.ends[0]!)
    if (one.kind !== 'canary') continue
    if ('count' in one.share) count = Math.max(count, one.share.count)
    else perMillion = Math.max(perMillion, one.share.perMillion)
  }
  return { perMillion, count }
}

/** Combines a schedule's own condition and the conditions inside its constraints into one condition. */
export function combinedCondition({ when, constraints }: Schedule): Condition {
  return { kind: 'all', of: [when, ...constraints.flatMap((one) => (one.kind === 'notWhile' ? [one.condition] : []))] }
}

/** Whether a condition depends on other peers, in which case a failure on one peer may stop the rollout by design. */
export function dependsOnPeers(condition: Condition): boolean {
  return [...conditionsOf(condition)].some((one) => one.kind === 'signalled' || filtersOf(one).length > 0)
}

const TIMES: ReadonlySet<Condition['kind']> = new Set(['after', 'gradual', 'random', 'sequence', 'all'])

/**
 * Whether there are two alternatives and the second is only a timer, as in `deadline`. In that case, the peer is waiting for
 * the first alternative.
 */
export const hasDeadline = ([, second, ...more]: readonly Condition[]): boolean =>
  second !== undefined && more.length === 0 && [...conditionsOf(second)].every(({ kind }) => TIMES.has(kind))

/** Reduces a condition to the part that selects peers, by removing canaries, delays and approvals. */
export function placesOf(condition: Condition): Condition {
  switch (condition.kind) {
    case 'where':
    case 'never':
      return condition
    case 'not':
      return [...conditionsOf(condition.of)].every(({ kind }) => PLACING.has(kind)) ? condition : ANYWHERE
    case 'any': {
      const of = condition.of.map(placesOf)
      return of.some(isAnywhere) ? ANYWHERE : { kind: 'any', of }
    }
    case 'all':
    case 'sequence': {
      const of = condition.of.map(placesOf).filter((one) => !isAnywhere(one))
      return of.length > 1 ? { kind: 'all', of } : (of[0] ?? ANYWHERE)
    }
    case 'byClass': {
      const classes = Object.fromEntries(Object.entries(condition.classes).map(([name, one]) => [name, placesOf(one)]))
      const otherwise = placesOf(condition.otherwise)
      return [...Object.values(classes), otherwise].every(isAnywhere) ? ANYWHERE : { ...condition, classes, otherwise }
    }
    default:
      return ANYWHERE
  }
}

const ANYWHERE: Condition = { kind: 'immediately' }
const isAnywhere = ({ kind }: Condition): boolean => kind === 'immediately'
/** The kinds of condition that only select peers. */
const PLACING: ReadonlySet<Condition['kind']> = new Set(['where', 'never', 'not', 'any', 'all'])
