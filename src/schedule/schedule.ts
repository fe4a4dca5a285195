/**
 * The data format of schedules: `{ when: condition, constraints: […] }` (SPEC S1). Authors build it with `dsl.ts`. Peers and
 * the simulator evaluate the same data with `conditions.ts` and `constraints.ts`. The conditions that contain no other condition
 * are declared in `leaf-conditions.ts`.
 */
import { z } from 'zod'
import { nameSchema } from '../names.ts'
import { MAX_CONDITION_DEPTH, MAX_CONDITIONS, MAX_CONSTRAINTS, MAX_DELAY_MS, MAX_PANELS, MILLION } from './bounds.ts'
import { isLeaf, kindsWith, LEAF_SCHEMAS, type LeafCondition, rulesOf } from './leaf-conditions.ts'
import { type Marker, markerSchemas } from './markers.ts'
import type { Filter } from './peer-sample.ts'

export { MAX_CONSTRAINTS, MAX_DELAY_MS, MAX_PANELS, MILLION } from './bounds.ts'

export type Condition =
  | LeafCondition
  | { kind: 'not'; of: Condition }
  | { kind: 'any'; of: Condition[] }
  | { kind: 'all'; of: Condition[] }
  | { kind: 'sequence'; of: Condition[] }
  | { kind: 'byClass'; classes: Record<string, Condition>; otherwise: Condition }
  | Unknown

export type ConditionOf<Kind extends Condition['kind']> = Extract<Condition, { kind: Kind }>

/** A condition or a constraint from a later release. `strategy` is its kind. If that kind is known, `because` names the unknown part. */
export type Unknown = {
  kind: 'unknown'
  strategy: string
  because: string
  /** If the kind is the marker `requires`, the features that this release lacks. */
  features?: string[]
  /** If the entry requires a field that this release lacks, the sentence that says so (SPEC U5). */
  problem?: string
}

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

/** Builds the error message for an unknown kind. */
const unknownKind = (what: string) => ({
  error: ({ input, options }: { input?: any; options?: unknown }): string | undefined =>
    Array.isArray(options)
      ? `there is no ${what} "${String(input?.kind).slice(0, 64)}"; the choices are ${options.join(', ')}`
      : undefined
})

const conditionAt = (depth: number): z.ZodType<Condition> => {
  if (depth === 0) return z.discriminatedUnion('kind', LEAF_SCHEMAS, unknownKind('condition'))
  const child = z.lazy(() => conditionAt(depth - 1))
  const children = z.array(child).min(1).max(MAX_CONDITIONS)
  return z.discriminatedUnion(
    'kind',
    [
      ...LEAF_SCHEMAS,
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

/** Returns the panels that a condition depends on, without duplicates. */
export function panelsOf(condition: Condition, classes?: readonly string[]): Filter[] {
  const found = new Map<string, Filter>()
  for (const one of conditionsOf(condition, classes))
    for (const filter of filtersOf(one)) found.set(filterKey(filter), filter)
  return [...found.values()]
}

export const filterKey = (filter: Filter): string => JSON.stringify(filter)

/** Returns the panels of one condition, without those of its children. */
export function filtersOf(condition: Condition): Filter[] {
  if (!isLeaf(condition)) return []
  return rulesOf(condition).filters?.(condition) ?? []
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

const COUNTING: ReadonlySet<Condition['kind']> = new Set(kindsWith('countsReadyPeers'))

/** Whether a condition depends on other peers, in which case a failure on one peer may stop the rollout by design. */
export function dependsOnPeers(condition: Condition): boolean {
  return [...conditionsOf(condition)].some((one) => COUNTING.has(one.kind) || filtersOf(one).length > 0)
}

const TIMES: ReadonlySet<Condition['kind']> = new Set([...kindsWith('isTimer'), 'sequence', 'all'])

/**
 * Whether there are two alternatives and the second is only a timer, as in `deadline`. In that case, the peer is waiting for
 * the first alternative.
 */
export const hasDeadline = (alternatives: readonly Condition[]): boolean =>
  alternatives.length === 2 && isOnlyTimer(alternatives[1]!)

const isOnlyTimer = (condition: Condition): boolean =>
  TIMES.has(condition.kind) && childrenOf(condition).every(isOnlyTimer)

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
