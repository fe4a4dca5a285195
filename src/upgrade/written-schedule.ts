/**
 * Parses the schedules in a scenario or a service file, which are the combinators of src/schedule written as YAML. For example,
 * `{ canary: { fraction: 0.05, soak: 1h } }` calls `canary({ fraction: 0.05, soak: '1h' })`. A list passes several arguments,
 * and a bare word passes none. The format that `upstart pack` stores (`kind: …`) is also accepted.
 */
import { z } from 'zod'
import { didYouMean } from '../did-you-mean.ts'
import { Refusal } from '../errors.ts'
import { describeIssue, FieldError, type FieldPath, show } from '../field-issues.ts'
import * as combinators from '../schedule/dsl.ts'
import { type Schedule, scheduleSchema } from '../schedule/schedule.ts'
import { conflictingOrders } from './schedule-checks.ts'

const { durationMs: _, defaultSchedule: __, ...known } = combinators
const functions = known as unknown as Readonly<Record<string, (...args: unknown[]) => object>>
const names = Object.keys(functions).sort()

/**
 * The kind of a combinator's argument: a condition, a map of conditions, or a plain value. In `FORMS`, the last kind listed for
 * a combinator also applies to all its remaining arguments. Combinators that are not listed take plain values.
 */
type Form = 'condition' | 'conditions' | 'plain'
const FORMS: Readonly<Record<string, readonly Form[]>> = {
  all: ['condition'],
  any: ['condition'],
  sequence: ['condition'],
  not: ['condition'],
  notWhile: ['condition'],
  deadline: ['condition', 'plain'],
  byLabel: ['plain', 'conditions', 'condition'],
  byClass: ['conditions', 'condition']
}

/** Examples for the error messages of combinators that take several arguments. */
const EXAMPLES: Readonly<Record<string, string>> = {
  deadline: '{ deadline: [{ gradual: { over: 7d } }, { after: 2d }] }',
  byLabel: '{ byLabel: [region, { eu: immediately, us: { after: { delay: 1d } } }] }',
  byClass: '{ byClass: [{ Store: immediately }, { after: { delay: 1h } }] }',
  waves: '{ waves: [[0.1, 0.5, 1], { every: 1h }] }'
}
/** The mutually exclusive options that select the canaries. */
const CANARIES = ['fraction', 'count', 'where']
/** The combinators that create constraints. They cannot be used as conditions. */
const CONSTRAINTS = ['rolling', 'notWhile', 'guard']

const isMap = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

function called(name: string, written: unknown, path: FieldPath): object {
  const args = written === undefined || written === null ? [] : [written].flat()
  const forms = FORMS[name] ?? ['plain']
  const [few, ...others] = name === 'canary' && isMap(written) ? CANARIES.filter((one) => one in written) : []
  if (others.length > 0)
    throw new FieldError([...path, others[0]!], `"${few}" already selects the canaries; remove one of the two fields`)
  const read = (one: unknown, index: number) => {
    const form = forms[Math.min(index, forms.length - 1)]!
    if (form === 'plain') return argumentOf(one, name === 'where')
    return READERS[form](one, Array.isArray(written) ? [...path, index] : path)
  }
  try {
    return functions[name]!(...args.map(read))
  } catch (error) {
    if (error instanceof FieldError) throw error
    // A combinator throws a Refusal for an invalid value. Any other error means that an argument has the wrong type.
    const text = error instanceof Refusal ? error.message : 'the arguments are not in the expected format'
    const fix = EXAMPLES[name] === undefined ? '' : `; write it like ${EXAMPLES[name]}`
    throw new FieldError(path, `${text.startsWith(name) ? text : `${name}: ${text}`}${fix}`)
  }
}

/**
 * Converts a YAML value into the argument that upgrade.ts would pass. YAML parses 1 and true as a number and a boolean, but
 * label values must be strings. Conversely, YAML parses 5% as a string, but the argument must be a number.
 * @param isLabel whether the value is a label value
 */
function argumentOf(value: unknown, isLabel: boolean): unknown {
  if (Array.isArray(value)) return value.map((one) => argumentOf(one, isLabel))
  if (isMap(value)) {
    const of = ([key, one]: [string, unknown]) => [key, argumentOf(one, isLabel || key === 'where' || key === 'order')]
    return Object.fromEntries(Object.entries(value).map(of))
  }
  if (isLabel) return typeof value === 'number' || typeof value === 'boolean' ? String(value) : value
  const [, percentage] = (typeof value === 'string' && /^\s*(\d+(?:\.\d+)?)\s*%\s*$/.exec(value)) || []
  return percentage === undefined ? value : Number(percentage) / 100
}

const READERS: Readonly<Record<Exclude<Form, 'plain'>, (value: unknown, path: FieldPath) => unknown>> = {
  condition: conditionOf,
  conditions: (value, path) => {
    if (!isMap(value)) throw new FieldError(path, `${show(value)} is not a map of conditions, like { eu: immediately }`)
    return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, conditionOf(one, [...path, key])]))
  }
}

function conditionIn(value: unknown, path: FieldPath): object | undefined {
  if (typeof value === 'string') return value in functions ? called(value, undefined, path) : undefined
  if (!isMap(value)) return undefined
  if (typeof value['kind'] === 'string') return value
  const [name, ...more] = Object.keys(value)
  return name !== undefined && more.length === 0 && name in functions
    ? called(name, value[name], [...path, name])
    : undefined
}

function conditionOf(value: unknown, path: FieldPath): object {
  const condition = limitOrConditionOf(value, path)
  const { kind } = condition as { kind: string }
  if (!CONSTRAINTS.includes(kind)) return condition
  const fix = `write { when: immediately, constraints: [{ ${kind}: … }] }`
  throw new FieldError(path, `"${kind}" is a constraint, not a condition; ${fix}`)
}

function limitOrConditionOf(value: unknown, path: FieldPath): object {
  const condition = conditionIn(value, path)
  if (condition !== undefined) return condition
  const [name, ...more] = isMap(value) ? Object.keys(value) : [value]
  if (more.length > 0 && [name, ...more].every((one) => typeof one === 'string' && one in functions)) {
    const list = [name, ...more].map((one) => `{ ${one}: … }`).join(', ')
    throw new FieldError(
      path,
      `found ${more.length + 1} conditions where one is expected; combine them with { all: [${list}] } or with "sequence"`
    )
  }
  const meant = more.length === 0 && typeof name === 'string' ? didYouMean(name, names) : ''
  throw new FieldError(
    path,
    meant === ''
      ? `${show(value)} is not a condition; the conditions are ${names.join(', ')}`
      : `there is no condition "${name}"${meant}`
  )
}

/** A parsed schedule. If `constraints` is undefined, the file's default constraints apply. */
export interface WrittenSchedule {
  when: Schedule['when']
  constraints: Schedule['constraints'] | undefined
}

/** Returns the schedule for a bare word, or undefined if the word is not a combinator without arguments. */
export function bare(word: string): WrittenSchedule | undefined {
  if (!(word in functions) || functions[word]!.length > 0) return undefined
  return { when: functions[word]!() as Schedule['when'], constraints: undefined }
}

export const takesArguments = (word: string): boolean => word in functions && functions[word]!.length > 0

/** Reads a condition, or `{ when, constraints }`. */
function readSchedule(value: unknown, context: z.core.$RefinementCtx): WrittenSchedule {
  try {
    const whole = isMap(value) && ('when' in value || 'constraints' in value) ? value : { when: value }
    const inWhen = whole === value ? ['when'] : []
    const unknown = Object.keys(whole).find((name) => name !== 'when' && name !== 'constraints')
    if (unknown !== undefined)
      throw new FieldError(
        [unknown],
        `there is no field "${unknown}" here; the valid fields are "when" and "constraints"`
      )
    const list = whole['constraints']
    if (list !== undefined && !Array.isArray(list))
      throw new FieldError(
        ['constraints'],
        'constraints must be a list, such as [{ rolling: { by: group, unavailable: 1 } }]'
      )
    const when = conditionOf(whole['when'], inWhen)
    const constraints = list?.map((one, index) => limitOrConditionOf(one, ['constraints', index]))
    const parsed = scheduleSchema.parse({ when, constraints: constraints ?? [] }, { error: describeIssue })
    const orders = conflictingOrders(parsed.when)
    if (orders !== undefined)
      throw new FieldError(
        inWhen,
        `peers would reject this schedule, because ${orders.join(' and ')} order the same peers differently; keep only one of the two`
      )
    return { when: parsed.when, constraints: constraints === undefined ? undefined : parsed.constraints }
  } catch (error) {
    const path = error instanceof FieldError ? error.path : []
    const [issue] = error instanceof z.ZodError ? error.issues : []
    const message = issue === undefined ? (error as Error).message : `${issue.path.join('.')}: ${issue.message}`
    context.issues.push({ code: 'custom', input: value, path, message })
    return z.NEVER
  }
}

export const writtenScheduleSchema = z.unknown().transform(readSchedule)

/** A bare word is returned as it is, because a named schedule takes precedence over a combinator. */
export const scheduleOrName = z
  .unknown()
  .transform((value, context) => (typeof value === 'string' ? value : readSchedule(value, context)))
