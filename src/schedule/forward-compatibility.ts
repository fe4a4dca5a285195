/**
 * Parses the schedules in signed entries leniently (SPEC S45). An entry must be accepted into the upgrade log even if it uses a
 * kind of condition or constraint that only a later release knows. Otherwise peers of different releases would have different
 * upgrade logs. The unrecognized kind is read as `unknown`, and the peer does not upgrade.
 */
import { z } from 'zod'
import { isPlain } from '../unknown-fields.ts'
import { listCustomModules } from './custom-condition.ts'
import {
  type Condition,
  type Constraint,
  constraintSchema,
  MAX_CONSTRAINTS,
  type Schedule,
  type Unknown,
  whenSchema
} from './schedule.ts'

/** Unknown parts are only stored. Their depth is limited, and they may not contain fractions, which canonical JSON does not allow. */
const MAX_UNKNOWN_DEPTH = 32
const MAX_KIND_LENGTH = 64

/** Wraps a schema so that a value of an unknown kind or form is parsed as `Unknown` instead of being rejected. */
const tolerant = <Known>(schema: z.ZodType<Known>): z.ZodType<Known | Unknown> =>
  z.unknown().transform((value, context): Known | Unknown => {
    const parsed = schema.safeParse(value)
    if (parsed.success) return parsed.data
    const unknown = findUnknown(value, parsed.error)
    if (unknown !== undefined && isPlain(value, MAX_UNKNOWN_DEPTH)) return unknown
    const [issue] = parsed.error.issues
    context.addIssue({ code: 'custom', path: issue!.path, message: issue!.message })
    return z.NEVER
  })

const OUTSIDE = 'a module must be inside the bundle'

/** Only an author may name a module in a parent directory. `pack` moves it into the bundle. */
const staysInBundle = (condition: Condition): boolean =>
  !listCustomModules(condition).some((module) => module.startsWith('../'))

const signedConstraintSchema = constraintSchema.refine(
  (one) => one.kind !== 'notWhile' || staysInBundle(one.condition),
  OUTSIDE
)

export const readConditionSchema: z.ZodType<Condition> = tolerant(whenSchema.refine(staysInBundle, OUTSIDE))

export const readScheduleSchema: z.ZodType<Schedule> = z.strictObject({
  when: readConditionSchema,
  constraints: z.array(tolerant<Constraint>(signedConstraintSchema)).max(MAX_CONSTRAINTS)
})

/** Describes the innermost kind that contains the first validation error. `because` is empty if the kind itself is unknown. */
function findUnknown(value: unknown, error: z.ZodError): Unknown | undefined {
  const issue = error.issues.find((one) => one.path.at(-1) === 'kind') ?? error.issues[0]!
  let strategy: string | undefined
  let at: any = value
  for (const key of [...issue.path, '']) {
    if (typeof at?.kind === 'string') strategy = at.kind.slice(0, MAX_KIND_LENGTH)
    at = at?.[key]
  }
  if (strategy === undefined) return undefined
  const because = issue.path.at(-1) === 'kind' ? '' : `${issue.path.join('.')}: ${issue.message}`.slice(0, 200)
  return { kind: 'unknown', strategy, because }
}

/** Describes the first part of a schedule that this release does not know, with the fix. Returns undefined if it knows all parts. */
export function describeUnknown(parts: readonly (Condition | Constraint | undefined)[]): string | undefined {
  const found = parts.find((one): one is Unknown => one?.kind === 'unknown')
  if (found === undefined) return undefined
  if (found.problem !== undefined) return `${found.problem}; install a newer release`
  if (found.features !== undefined)
    return `this release of upstart-peer does not support ${found.features.join(', ')}, which the version needs; install a newer release`
  const form = found.because === '' ? '' : `, or not in this form (${found.because})`
  return `this release of upstart-peer does not know the schedule "${found.strategy}"${form}; install a newer release`
}
