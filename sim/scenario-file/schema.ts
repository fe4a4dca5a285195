/**
 * The schema of a scenario file. Every top-level field is optional, and an empty file describes 30 peers without faults.
 * Each field needs its meaning in `scripts/src/docs/scenario-meanings.ts`, for the generated docs/reference/scenario.md.
 */
import { z } from 'zod'
import { didYouMean, nearest } from '../../src/did-you-mean.ts'
import { type FieldPath, show } from '../../src/field-issues.ts'
import { MAX_LOCK_MS } from '../../src/overlay/rollout/scheduling/upgrade-locks.ts'
import { dailyWindow, windowError } from '../../src/schedule/window.ts'
import { MAX_BUNDLE_BYTES } from '../../src/upgrade/manifest.ts'
import { scheduleOrName } from '../../src/upgrade/written-schedule.ts'
import { duration, range, rate, share, sharesOf, size } from './quantities.ts'
import {
  dailyOnlineMs,
  daysOfWeek,
  onceADay,
  onlineTimes,
  parseLocalTime,
  parseTimeOfDay,
  START_FORM,
  sessionLength,
  TIME_OF_DAY_FORM,
  timeOfDay,
  timeZone
} from './times-of-day.ts'

/** The name that results give the scenario if the command names none. */
export const UNNAMED = 'calm'

/** The maximum number of field names that an error lists. A longer list would not help. */
const MAX_LISTED = 12

/** Returns a schema for a map that allows only these fields. */
export function fields<Shape extends z.core.$ZodLooseShape>(shape: Shape) {
  const names = Object.keys(shape)
  return z.strictObject(shape, {
    error: (issue) =>
      issue.code === 'unrecognized_keys'
        ? `there is no field ${show(issue.keys[0])} here${meantAmong(issue.keys[0]!, names)}`
        : `${typeof issue.input === 'string' ? `${show(issue.input)} is not valid; ` : ''}expected a map of "name: value" fields${names.length > MAX_LISTED ? '' : `; the valid fields are ${names.join(', ')}`}`
  })
}

/** Returns the end of an error message about an unknown name: a suggestion if a name is similar, or else all valid names. */
export const meantAmong = (written: string, names: readonly string[]): string =>
  didYouMean(written, names) || `; expected one of ${names.join(', ')}`

/** Builds the error message for a union whose discriminating field is missing or invalid. */
const notOneOf = (what: string, example: string) => (issue: z.core.$ZodRawIssue) => {
  const { discriminator: field, options } = issue as { discriminator?: string; options?: string[] }
  if (field === undefined || options === undefined) return `expected ${example}`
  const written = (issue.input ?? {}) as Record<string, unknown>
  const kind = written[field]
  if (kind !== undefined) return `there is no ${what} ${show(kind)}${meantAmong(String(kind), options)}`
  const similar = Object.keys(written).find((key) => nearest(key, [field]) !== null)
  if (similar !== undefined) return `there is no field "${similar}" here; did you mean ${field}?`
  return `"${field}" is missing; set it to one of ${options.join(', ')}`
}

const label = z.string().min(1).max(64)
/** Label values are strings, but YAML parses 1 and true as a number and a boolean. */
const labelValue = z.union([label, z.union([z.number(), z.boolean()]).transform(String)])
const where = z.record(
  label,
  z
    .union([labelValue, z.array(labelValue).min(1)], 'expected a label value, or a list of values')
    .transform((one) => [one].flat())
)
const whole = z.int().min(0)
const version = z.int().min(1)
const shares = sharesOf(label)

/** A list of rules in which the first match applies. A rule after a catch-all rule is rejected, because it would never be used. */
const firstMatching = <Item extends z.ZodType<object>>(item: Item) =>
  z.array(item).check(({ value, issues }) => {
    const forAll = value.findIndex((one) => !('where' in one) || Object.keys(one.where as object).length === 0)
    if (forAll < 0 || forAll === value.length - 1) return
    const message =
      'this rule is never used, because the previous rule matches all peers; move the previous rule to the end'
    issues.push({ code: 'custom', input: value, path: [forAll + 1], message })
  })

/** The duration of a migration: a range, a set of quantiles, or a file with the output of `upstart rehearse --json`. */
const transform = z.union(
  [
    fields({ least: duration, p50: duration, p95: duration, most: duration }).refine(
      ({ least, p50, p95, most }) => least <= p50 && p50 <= p95 && p95 <= most,
      'least, p50, p95 and most must be in ascending order'
    ),
    fields({ rehearsal: z.string().min(1) }),
    range
  ],
  { error: 'expected a duration, [min, max], { least, p50, p95, most }, or { rehearsal: FILE }' }
)

const fails = z.union(
  [
    share.transform((one) => [{ share: one, where: {} as Record<string, string[]> }]),
    firstMatching(fields({ share, where: where.default({}) })).min(1)
  ],
  'expected a share such as 5%, or shares by label such as [{ share: 5%, where: { hardware: old } }]'
)

export const upgradeSchema = fields({
  at: duration.optional(),
  from: z
    .union([z.string().min(1), where], 'expected labels such as { region: eu }, or a peer name from the inventory')
    .optional(),
  file: z.string().min(1).optional(),
  schedule: scheduleOrName.optional(),
  deadline: duration.optional(),
  bundle: size
    .refine(
      (one) => one >= 1000 && one <= MAX_BUNDLE_BYTES,
      'the bundle size must be between 1 kB and 1 GiB; include the unit, as in 40MiB'
    )
    .optional(),
  future: z.boolean().optional(),
  past: z.boolean().optional(),
  transform: transform.optional(),
  fails: fails.optional(),
  broken: z.boolean().default(false),
  errors: share.optional(),
  slowdown: z.number().positive().max(10_000).optional(),
  simulation: fields({
    cost: duration.default(0),
    disallows: share.default(0),
    stateless: z.boolean().default(false)
  }).optional(),
  replaces: version.optional(),
  server: fields({
    finish: z.boolean().default(false),
    undo: z.enum(['never', 'while-mixed']).optional(),
    downgrades: z.boolean().default(false),
    minReady: z
      .union(
        [duration, fields({ first: duration.optional(), others: duration.optional() })],
        'expected a duration such as 30s, or { first: 5m, others: 30s }'
      )
      .optional(),
    fault: z.enum(['unready', 'exits', 'quorum']).optional(),
    crashesAfter: range.optional()
  }).optional()
}).refine(({ broken, fails }) => !broken || fails === undefined, {
  path: ['broken'],
  error: '"broken" and "fails" cannot be combined; remove one of the two fields'
})

const at = duration
const operatorSchema = z.discriminatedUnion(
  'do',
  [
    fields({ at, do: z.literal('pause'), version: version.nullable().default(null), for: duration }),
    fields({
      at,
      do: z.literal('hold'),
      node: whole.optional(),
      where: where.default({}),
      class: z.string().min(1).optional(),
      version: version.nullable().default(null),
      for: duration
    }),
    fields({ at, do: z.literal(['resume', 'unhold', 'release']) }),
    fields({ at, do: z.literal(['approve', 'hasten', 'abort', 'finish']), version }),
    fields({ at, do: z.literal('retry'), version, node: whole.optional(), discardFuture: z.boolean().default(false) }),
    fields({ at, do: z.literal(['forget', 'retire']), version }),
    fields({ at, do: z.literal('rotate') }),
    fields({ at, do: z.literal('leave'), node: whole }),
    fields({ at, do: z.literal('exclude'), node: whole, roster: version }),
    fields({ at, do: z.literal('roster'), group: whole, number: version, members: z.array(whole).optional() })
  ],
  { error: notOneOf('action', '{ at: 10m, do: pause, for: 5m }') }
)

/** The fields that select the affected peers by index, count or fraction. `where` restricts the choice to peers with certain labels. */
const chosen = {
  nodes: z.array(whole).min(1).optional(),
  count: z.int().min(1).optional(),
  share: share.optional(),
  where: where.default({})
}
const struck = { at, over: duration.default(0), ...chosen }
const faultSchema = z.discriminatedUnion(
  'what',
  [
    fields({ ...struck, what: z.literal('crash'), down: range.default([5000, 5000]) }),
    fields({ ...struck, what: z.literal(['depart', 'kill']) }),
    fields({ ...struck, what: z.literal('flap'), links: share.default(1) }),
    fields({
      ...struck,
      what: z.literal('slow'),
      delay: duration.default(0),
      factor: z.number().min(1).default(1),
      for: duration.optional()
    }),
    fields({ ...struck, what: z.literal('skew'), by: z.string().or(z.number()) }),
    fields({ ...struck, what: z.literal('load'), calls: z.number().min(0).max(1e6), for: duration }),
    fields({
      ...struck,
      what: z.literal('lock'),
      for: duration.refine((one) => one <= MAX_LOCK_MS, 'a lock can last at most 7d')
    }),
    fields({ ...struck, what: z.literal(['forge', 'rot']) }),
    fields({ ...struck, what: z.literal('hostile'), for: duration }),
    fields({ at, ...chosen, what: z.literal('partition'), for: duration }),
    fields({ at, what: z.literal('stop') })
  ],
  { error: notOneOf('fault', '{ at: 5m, what: crash, share: 5% }') }
)

const regions = fields({
  kind: z.literal('regions'),
  shares: shares.optional(),
  latency: z.record(label, z.record(label, duration)).default({}),
  roundTrips: z.string().min(1).optional(),
  local: share.default(0.7),
  groups: z.enum(['spread', 'together']).default('spread')
})
const clusters = fields({
  kind: z.literal('clusters'),
  count: z.int().min(2).max(10_000),
  link: rate.default(Number.POSITIVE_INFINITY),
  delay: duration.default(20),
  within: duration.default(1),
  local: share.default(0.8),
  groups: z.enum(['spread', 'together']).default('together')
})
const TOPOLOGIES = 'random, scale-free, { kind: regions, … } or { kind: clusters, … }'
const topologySchema = z.union(
  [
    z.literal('random'),
    z.literal('scale-free'),
    z.discriminatedUnion('kind', [regions, clusters], { error: notOneOf('topology', TOPOLOGIES) })
  ],
  { error: `the topology must be ${TOPOLOGIES}` }
)

const networkSchema = fields({
  delay: duration.default(5),
  jitter: duration.default(3),
  loss: share.default(0),
  packetLoss: share.refine((one) => one <= 0.1, 'the packet loss can be at most 10%').optional(),
  nat: fields({ where }).optional(),
  raw: z.boolean().default(false),
  duplication: share.default(0),
  detection: range.default([100, 5000]),
  dialTimeout: duration.default(3000),
  pass: duration.default(1)
})

const HOST_COMMANDS = [
  'start',
  'copy',
  'warm',
  'drain',
  'transform',
  'prove',
  'serve',
  'abandon',
  'simulate',
  'remove',
  'clean'
] as const
const FALLIBLE_COMMANDS = ['start', 'copy', 'warm', 'transform', 'prove', 'serve', 'simulate'] as const

/** Returns the shape of a map in which all these fields are optional and have the same schema. */
const allOptional = <Name extends string, Value extends z.ZodType>(names: readonly Name[], value: Value) =>
  Object.fromEntries(names.map((name) => [name, value.optional()])) as Record<Name, z.ZodOptional<Value>>

const hostSchema = fields({
  ...allOptional(HOST_COMMANDS, range),
  failures: fields(allOptional(FALLIBLE_COMMANDS, share)).default({})
})

/** The CPUs that the peers share, and the CPU time of each operation. */
const processorsSchema = fields({
  count: z.int().min(1).max(1_000_000),
  send: duration.default(0),
  receive: duration.default(0),
  sendKib: duration.default(0),
  receiveKib: duration.default(0),
  copy: duration.default(0),
  open: duration.default(0),
  step: duration.default(0),
  steps: z.record(label, duration).default({}),
  commit: duration.default(0),
  storeKib: duration.default(0),
  unpackKib: duration.default(0),
  rest: duration.default(0),
  host: fields(allOptional(HOST_COMMANDS, duration)).default({})
})

const limitsSchema = fields({
  degree: z.int().min(1).optional(),
  degreeMax: z.int().min(1).optional(),
  passive: z.int().min(1).optional(),
  view: z.int().min(1).optional(),
  strangers: z.int().min(1).optional(),
  round: duration.optional(),
  roundMax: duration.optional(),
  drain: duration.optional(),
  piecesInFlight: z.int().min(1).optional(),
  keep: duration.optional(),
  census: duration.optional(),
  epoch: duration.optional()
})

const ONLINE_FORM = 'expected { from: "08:00", to: "18:00", days: mon-fri }, or "20 minutes a day"'
/** When peers are online. A rule without `where` applies to all peers. */
const onlineSchema = z.union(
  [
    onceADay.transform((times) => ({ where: {} as Record<string, string[]>, times })),
    fields({
      where: where.default({}),
      from: timeOfDay.optional(),
      to: timeOfDay.optional(),
      days: daysOfWeek.optional(),
      for: sessionLength.optional(),
      spread: duration.optional()
    })
      .refine(({ from, to }) => (from === undefined) === (to === undefined), 'set both "from" and "to", or neither')
      .transform(({ where, from, to, days, for: session, spread }) => ({
        where,
        times: onlineTimes(from, to, days, session, spread)
      }))
      .refine(({ times }) => (times.sessionMs ?? 0) <= dailyOnlineMs(times), {
        path: ['for'],
        error:
          'the session is longer than the time between "from" and "to"; omit "for" if peers are online for the whole period'
      })
  ],
  ONLINE_FORM
)

/** One time zone for all peers, or a time zone for each value of a label. */
const timezoneSchema = z.union(
  [
    timeZone,
    z
      .record(label, z.record(label, timeZone))
      .refine(
        (all) => Object.keys(all).length === 1,
        'time zones can depend on only one label, as in { region: { eu: Europe/Berlin } }'
      )
  ],
  {
    error:
      'expected a time zone such as Europe/Berlin, or time zones by label such as { region: { eu: Europe/Berlin, us: America/New_York } }'
  }
)

const notAStart = (input: unknown): string =>
  `${show(input)} is not a duration; use a number with the unit ms, s, m, h or d (such as 90s), or "formed"`

/** Prices are per gigabyte. Clouds charge only for outgoing traffic, while mobile networks charge for both directions. */
const PRICE_FORM =
  'expected the price per gigabyte sent, or prices for both directions such as { sent: 5, received: 5 }'
const amount = z.number(PRICE_FORM).min(0, PRICE_FORM)
const price = z.union(
  [
    amount.transform((sent) => ({ sent, received: 0 })),
    fields({ sent: amount.default(0), received: amount.default(0) })
  ],
  PRICE_FORM
)
const line = {
  up: rate.default(Number.POSITIVE_INFINITY),
  down: rate.default(Number.POSITIVE_INFINITY),
  price: price.optional()
}

const factor = z.number('expected a multiplier for "perSecond", such as 0.5').min(0).max(1000)

const callsSchema = fields({
  perSecond: z.number().min(0).max(1e6).default(20),
  deadline: duration.default(5000),
  from: z.enum(['clients', 'fleet'], 'expected "clients" (external callers) or "fleet"').default('clients'),
  failover: z
    .boolean('expected true if another peer can serve a call, or false if each client stays with its host')
    .optional(),
  idempotent: z.boolean().optional(),
  version: version.optional(),
  overDay: z
    .record(
      z.string().refine((time) => parseTimeOfDay(time) !== undefined),
      factor,
      `expected load factors such as { "08:00": 0.5, "12:00": 2 }, where each key is ${TIME_OF_DAY_FORM}`
    )
    .refine((all) => Object.keys(all).length > 0, 'list at least one time, such as { "12:00": 2 }')
    .optional(),
  capacity: z.number().positive('the capacity must be a positive number of calls per second').max(1e6).optional()
})

export const requestsSchema = fields({
  perSecond: z.number().min(0).max(1000).default(5),
  latency: duration.default(20),
  noise: z.number().min(0).max(3).default(0),
  outages: z
    .array(
      fields({
        at: duration,
        for: duration,
        errors: share.default(0),
        slowdown: z.number().min(1).max(10_000).default(1)
      })
    )
    .max(64)
    .default([])
})

const UPLOAD_HOURS_FORM = 'expected hours such as "22:00-06:00" or "22:00-06:00 Europe/Berlin"'
const uploadHours = z.string(UPLOAD_HOURS_FORM).transform((text, context) => {
  const [hours = '', zone = 'UTC'] = text.trim().split(/\s+/)
  const window = dailyWindow(hours, zone)
  if (window !== undefined && windowError(window) === undefined) return window
  context.issues.push({ code: 'custom', input: text, message: UPLOAD_HOURS_FORM })
  return z.NEVER
})

export const documentSchema = fields({
  description: z.string().max(2000).default(''),
  startsAt: z
    .string()
    .refine((text) => parseLocalTime(text, 'UTC') !== undefined, {
      error: ({ input }) => `${show(input)} is not ${START_FORM}`
    })
    .optional(),
  peers: z.int().min(1).max(10_000_000).default(30),
  inventory: z.string().min(1).optional(),
  timezone: timezoneSchema.default('UTC'),
  online: z.union([firstMatching(onlineSchema), onlineSchema.transform((one) => [one])], ONLINE_FORM).default([]),
  groups: fields({ size: z.int().min(0).max(64).default(3), unavailable: z.int().min(1).max(64).default(1) }).prefault(
    {}
  ),
  classes: z
    .array(z.string().regex(/^[A-Za-z]\w{0,30}$/, 'a class name must be a letter followed by letters or digits'))
    .min(1)
    .max(8)
    .refine((names) => new Set(names).size === names.length, 'a class is listed twice; remove the duplicate')
    .optional(),
  labels: z.record(label, shares).default({}),
  topology: topologySchema.default('random'),
  network: networkSchema.prefault({}),
  bandwidth: z
    .union(
      [firstMatching(fields({ where: where.default({}), ...line })), fields(line)],
      'expected { up: 10Mbit/s, down: 50Mbit/s }, or a list of such rules with "where"'
    )
    .default([]),
  sites: z.union([z.int().min(1), label], 'expected "group", a label name, or the number of peers per site').optional(),
  uploadHours: uploadHours.optional(),
  price: price.optional(),
  disk: fields({ sync: range.default([0.5, 3]), store: range.default([2, 10]) }).prefault({}),
  host: hostSchema.prefault({}),
  servers: fields({
    catchUp: range.default([1000, 5000]),
    leaderMoves: duration.refine((ms) => ms >= 100, 'the interval must be at least 100ms').optional(),
    notYet: share.default(0)
  }).optional(),
  processors: processorsSchema.optional(),
  limits: limitsSchema.default({}),
  bootstrap: z.int().min(1).max(32).default(3),
  start: z.union([z.literal('formed'), duration], { error: ({ input }) => notAStart(input) }).optional(),
  late: fields({ share, at: duration }).optional(),
  churn: fields({
    stay: duration.refine((ms) => ms > 0, 'the online time must be greater than 0'),
    away: duration.default(60_000),
    forever: share.default(0),
    from: duration.default(0),
    until: duration
  }).optional(),
  outages: fields({ file: z.string().min(1), until: duration.optional() }).optional(),
  install: upgradeSchema.prefault({}),
  upgrades: z.array(upgradeSchema).max(32).prefault([{}]),
  operator: z.array(operatorSchema).max(10_000).default([]),
  faults: z.array(faultSchema).max(10_000).default([]),
  schedules: z.record(label, scheduleOrName).default({}),
  calls: callsSchema.prefault({}),
  requests: requestsSchema.optional(),
  writes: z.number().min(0).max(1e6).default(20),
  duration: duration
    .refine((ms) => ms >= 1000, 'the duration must be at least 1s; include the unit, as in 2h')
    .optional(),
  idle: duration.default(0),
  strict: z.boolean().optional(),
  lean: z.boolean().optional()
})

export type Document = z.infer<typeof documentSchema>
export type DocumentUpgrade = Document['upgrades'][number]
export type DocumentFault = Document['faults'][number]

/** Returns the installation and the upgrades in the order of their versions, each with the path of its field. */
export const upgradesWithPaths = ({ install, upgrades }: Document): [DocumentUpgrade, FieldPath][] =>
  [install, ...upgrades].map((one, index) => [one, index === 0 ? ['install'] : ['upgrades', index - 1]])
