/** The fields of a scenario file (SPEC M28). Every field has a default: the empty file is a fleet of 30 without faults. */
import { z } from 'zod'
import { didYouMean, nearest } from '../../src/did-you-mean.ts'
import { MAX_LOCK_MS } from '../../src/overlay/rollout/upgrade-locks.ts'
import { dailyWindow, windowError } from '../../src/schedule/window.ts'
import { MAX_BUNDLE_BYTES } from '../../src/upgrade/manifest.ts'
import { duration, range, rate, share, sharesOf, show, size } from './quantities.ts'
import { scheduleOrName } from './schedules.ts'
import {
  daysOfWeek,
  lengthOf,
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

/** More names do not tell which one is meant. */
const MAX_LISTED = 12

/** A map that may have these fields only. */
export function fields<Shape extends z.core.$ZodLooseShape>(shape: Shape) {
  const names = Object.keys(shape)
  return z.strictObject(shape, {
    error: (issue) =>
      issue.code === 'unrecognized_keys'
        ? `there is no field "${issue.keys[0]}" here${meantAmong(issue.keys[0]!, names)}`
        : `write fields here, each as "name: value"${names.length > MAX_LISTED ? '' : `; there are ${names.join(', ')}`}`
  })
}

/** The end of a message about an unknown name: the similar one, or all that there are. */
export const meantAmong = (written: string, names: readonly string[]): string =>
  didYouMean(written, names) || `; there are ${names.join(', ')}`

/** For maps that are told apart by one of their fields: what is wrong with it. */
const notOneOf = (what: string, example: string) => (issue: z.core.$ZodRawIssue) => {
  const { discriminator: field, options } = issue as { discriminator?: string; options?: string[] }
  if (field === undefined || options === undefined) return `write ${example}`
  const written = (issue.input ?? {}) as Record<string, unknown>
  const kind = written[field]
  if (kind !== undefined) return `there is no ${what} ${show(kind)}${meantAmong(String(kind), options)}`
  const similar = Object.keys(written).find((key) => nearest(key, [field]) !== null)
  if (similar !== undefined) return `there is no field "${similar}" here; did you mean ${field}?`
  return `"${field}" is missing: ${options.join(', ')}`
}

const label = z.string().min(1).max(64)
/** YAML takes 1 and true for more than texts, which all values of labels are. */
const labelValue = z.union([label, z.union([z.number(), z.boolean()]).transform(String)])
const where = z.record(
  label,
  z
    .union([labelValue, z.array(labelValue).min(1)], 'write a value of the label, or a list of some')
    .transform((one) => [one].flat())
)
const whole = z.int().min(0)
const version = z.int().min(1)
const shares = sharesOf(label)

/** Of these the first that matches a peer counts: what follows one for all peers would be ignored. */
const firstMatching = <Item extends z.ZodType<object>>(item: Item) =>
  z.array(item).check(({ value, issues }) => {
    const forAll = value.findIndex((one) => !('where' in one) || Object.keys(one.where as object).length === 0)
    if (forAll < 0 || forAll === value.length - 1) return
    const message = 'it is never used: the one before it is for all peers; write that one last'
    issues.push({ code: 'custom', input: value, path: [forAll + 1], message })
  })

/** Least and most; or quantiles: least, p50, p95, most; or a file with the output of `upstart rehearse --json`. */
const transform = z.union(
  [
    fields({ least: duration, p50: duration, p95: duration, most: duration }).refine(
      ({ least, p50, p95, most }) => least <= p50 && p50 <= p95 && p95 <= most,
      'least, p50, p95 and most ascend'
    ),
    fields({ rehearsal: z.string().min(1) }),
    range
  ],
  { error: 'write a duration, [least, most], { least, p50, p95, most }, or { rehearsal: FILE }' }
)

const fails = z.union(
  [
    share.transform((one) => [{ share: one, where: {} as Record<string, string[]> }]),
    firstMatching(fields({ share, where: where.default({}) })).min(1)
  ],
  'write a share like 5%, or those of labels: [{ share: 5%, where: { line: thin } }]'
)

export const upgradeSchema = fields({
  /** When the operator injects it. */
  at: duration.optional(),
  /** Where: at a peer with these labels, or at the one of this name in the inventory. @default anywhere */
  from: z.union([z.string().min(1), where], 'write labels like { region: eu }, or a name of the inventory').optional(),
  /** A file of `upstart pack`: classes, schedules, bundle and SOs are the real ones. */
  file: z.string().min(1).optional(),
  schedule: scheduleOrName.optional(),
  /** Its schedule's condition ends at the latest so long after a peer learned of it. */
  deadline: duration.optional(),
  bundle: size
    .refine((one) => one >= 1000 && one <= MAX_BUNDLE_BYTES, 'a bundle is 1 kB to 1 GiB; write its unit, like 40MiB')
    .optional(),
  future: z.boolean().optional(),
  past: z.boolean().optional(),
  transform: transform.optional(),
  /** Share of the peers where its objects do not prove their health. */
  fails: fails.optional(),
  /** Its objects prove their health on no peer. */
  broken: z.boolean().default(false),
  /** Share of the calls that its objects let fail. */
  errors: share.optional(),
  /** How many times longer its objects take for a request. */
  slowdown: z.number().positive().max(10_000).optional(),
  /** What an SO of it adds to a call, and the share of calls that it refuses. */
  simulation: fields({ cost: duration.default(0), disallows: share.default(0) }).optional(),
  /** The version that it replaces. */
  replaces: version.optional(),
  /** Needs `servers`. The data stays in place unless the upgrade has a `transform`. */
  server: fields({
    finish: z.boolean().default(false),
    undo: z.enum(['never', 'while-mixed']).optional(),
    downgrades: z.boolean().default(false),
    fault: z.enum(['unready', 'exits', 'quorum']).optional()
  }).optional()
}).refine(({ broken, fails }) => !broken || fails === undefined, {
  path: ['broken'],
  error: '"fails" says already where its objects fail; leave one of the two out'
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
    fields({ at, do: z.literal('resume') }),
    fields({ at, do: z.literal('release') }),
    fields({ at, do: z.literal('approve'), version }),
    fields({ at, do: z.literal('hasten'), version }),
    fields({ at, do: z.literal('abort'), version }),
    fields({ at, do: z.literal('finish'), version }),
    fields({ at, do: z.literal('retry'), version, node: whole.optional(), discardFuture: z.boolean().default(false) }),
    fields({ at, do: z.literal('forget'), version }),
    fields({ at, do: z.literal('retire'), version }),
    fields({ at, do: z.literal('rotate') }),
    fields({ at, do: z.literal('leave'), node: whole }),
    fields({ at, do: z.literal('exclude'), node: whole, roster: version }),
    fields({ at, do: z.literal('roster'), group: whole, number: version, members: z.array(whole).optional() })
  ],
  { error: notOneOf('action', '{ at: 10m, do: pause, for: 5m }') }
)

/** Selects peers: by index, number or share, among all or those with these labels. */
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
    fields({ ...struck, what: z.literal('depart') }),
    fields({ ...struck, what: z.literal('kill') }),
    fields({ ...struck, what: z.literal('flap'), links: share.default(1) }),
    fields({
      ...struck,
      what: z.literal('slow'),
      delay: duration.default(0),
      factor: z.number().min(1).default(1),
      for: duration.optional()
    }),
    fields({ ...struck, what: z.literal('skew'), by: z.string().or(z.number()) }),
    /** Their clients make so many calls a second, for a time. */
    fields({ ...struck, what: z.literal('load'), calls: z.number().min(0).max(1e6), for: duration }),
    /** A program on the machine takes an upgrade lock. */
    fields({
      ...struck,
      what: z.literal('lock'),
      for: duration.refine((one) => one <= MAX_LOCK_MS, 'a lock lasts 7d at most')
    }),
    fields({ ...struck, what: z.literal('forge') }),
    fields({ ...struck, what: z.literal('rot') }),
    /** An attacker has the peers for this time: they forge, replay, and offer pieces that they lack. */
    fields({ ...struck, what: z.literal('hostile'), for: duration }),
    /** Separates the selected peers from all others. */
    fields({ at, ...chosen, what: z.literal('partition'), for: duration }),
    fields({ at, what: z.literal('stop') })
  ],
  { error: notOneOf('fault', '{ at: 5m, what: crash, share: 5% }') }
)

const regions = fields({
  kind: z.literal('regions'),
  /** @default those of the column "region" of the inventory */
  shares: shares.optional(),
  /** One way, of each pair of regions: eu: { eu: 5ms, us: 45ms }; one direction is enough. */
  latency: z.record(label, z.record(label, duration)),
  local: share.default(0.7),
  groups: z.enum(['spread', 'together']).default('spread')
})
const clusters = fields({
  kind: z.literal('clusters'),
  count: z.int().min(2).max(10_000),
  /** What each cluster sends to, and receives from, all others together. */
  link: rate,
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
  { error: `a topology is ${TOPOLOGIES}` }
)

const networkSchema = fields({
  delay: duration.default(5),
  jitter: duration.default(3),
  loss: share.default(0),
  /** Single messages are lost, doubled and overtake each other; otherwise a loss breaks the connection, as with TCP. */
  raw: z.boolean().default(false),
  duplication: share.default(0),
  detection: range.default([100, 5000]),
  dialTimeout: duration.default(3000),
  /** For so long a peer opens a broadcast before it passes it on. */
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
const hostSchema = fields({
  ...(Object.fromEntries(HOST_COMMANDS.map((name) => [name, range.optional()])) as Record<
    (typeof HOST_COMMANDS)[number],
    z.ZodOptional<typeof range>
  >),
  failures: fields({
    start: share.optional(),
    copy: share.optional(),
    warm: share.optional(),
    transform: share.optional(),
    prove: share.optional(),
    serve: share.optional(),
    simulate: share.optional()
  }).default({})
})

/** Processors that peers share, and what each operation takes of one. */
const processorsSchema = fields({
  count: z.int().min(1).max(1_000_000),
  send: duration.default(0),
  receive: duration.default(0),
  sendKib: duration.default(0),
  receiveKib: duration.default(0),
  copy: duration.default(0),
  open: duration.default(0),
  step: duration.default(0),
  /** By event; of a message as "message piece". */
  steps: z.record(label, duration).default({}),
  commit: duration.default(0),
  storeKib: duration.default(0),
  unpackKib: duration.default(0),
  /** Of each second, for each peer. */
  rest: duration.default(0),
  host: fields(
    Object.fromEntries(HOST_COMMANDS.map((name) => [name, duration.optional()])) as Record<
      (typeof HOST_COMMANDS)[number],
      z.ZodOptional<typeof duration>
    >
  ).default({})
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

const ONLINE_FORM = 'write { from: "08:00", to: "18:00", days: mon-fri }, or "20 minutes a day"'
/** When peers are on; without a label all of them. */
const onlineSchema = z.union(
  [
    onceADay.transform((times) => ({ where: {} as Record<string, string[]>, times })),
    fields({
      where: where.default({}),
      from: timeOfDay.optional(),
      to: timeOfDay.optional(),
      days: daysOfWeek.optional(),
      /** So long a day, at a random moment within these times. */
      for: sessionLength.optional(),
      /** Each peer comes and goes up to so much later. */
      spread: duration.optional()
    })
      .refine(({ from, to }) => (from === undefined) === (to === undefined), 'write both "from" and "to", or neither')
      .transform(({ where, from, to, days, for: session, spread }) => ({
        where,
        times: onlineTimes(from, to, days, session, spread)
      }))
      .refine(({ times }) => (times.sessionMs ?? 0) <= lengthOf(times), {
        path: ['for'],
        error: 'it is longer than the time between "from" and "to"; leave it out if peers are on throughout'
      })
  ],
  ONLINE_FORM
)

/** Of all peers, or by the values of a label. */
const timezoneSchema = z.union(
  [
    timeZone,
    z
      .record(label, z.record(label, timeZone))
      .refine(
        (all) => Object.keys(all).length === 1,
        'time zones go by one label, like { region: { eu: Europe/Berlin } }'
      )
  ],
  {
    error:
      'write a time zone like Europe/Berlin, or those of a label: { region: { eu: Europe/Berlin, us: America/New_York } }'
  }
)

const notAStart = (input: unknown): string =>
  `${show(input)} is not a duration: write a number and ms, s, m, h or d (like 90s); or "formed"`

/** Of a gigabyte: clouds charge for what is sent, mobile networks for both ways. */
const PRICE_FORM = 'a price is a number, of a gigabyte that is sent; or { sent: 5, received: 5 }'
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

const factor = z.number('write a factor of "perSecond", like 0.5').min(0).max(1000)

const callsSchema = fields({
  /** Over the whole fleet. */
  perSecond: z.number().min(0).max(1e6).default(20),
  deadline: duration.default(5000),
  /** Programs outside of the fleet, which always call; or peers of the fleet, while they serve. */
  from: z.enum(['clients', 'fleet'], 'calls come from: clients (outside of the fleet) or fleet').default('clients'),
  /** At which clients call. @default they move on as the peers do */
  version: version.optional(),
  /** Factors of `perSecond` by the time of the day; between two times the load changes evenly. */
  overDay: z
    .record(
      z.string().refine((time) => parseTimeOfDay(time) !== undefined),
      factor,
      `write the load as { "08:00": 0.5, "12:00": 2 }: a factor for ${TIME_OF_DAY_FORM}`
    )
    .refine((all) => Object.keys(all).length > 0, 'name at least one time, like { "12:00": 2 }')
    .optional(),
  /** Calls a second that one peer can answer. */
  capacity: z.number().positive('a capacity is a number of calls a second, above 0').max(1e6).optional()
})

export const requestsSchema = fields({
  /** On each peer. */
  perSecond: z.number().min(0).max(1000).default(5),
  /** The median. */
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

const UPLOAD_HOURS_FORM = 'write hours like 22:00-06:00, or with a time zone 22:00-06:00 Europe/Berlin'
const uploadHours = z.string(UPLOAD_HOURS_FORM).transform((text, context) => {
  const [hours = '', zone = 'UTC'] = text.trim().split(/\s+/)
  const window = dailyWindow(hours, zone)
  if (window !== undefined && windowError(window) === undefined) return window
  context.issues.push({ code: 'custom', input: text, message: UPLOAD_HOURS_FORM })
  return z.NEVER
})

export const documentSchema = fields({
  description: z.string().max(2000).default(''),
  /** When virtual time begins, by the clocks of `timezone` if that is one for all, else in UTC. */
  startsAt: z
    .string()
    .refine((text) => parseLocalTime(text, 'UTC') !== undefined, {
      error: ({ input }) => `${show(input)} is not ${START_FORM}`
    })
    .optional(),
  /** @default 30, or all of the inventory */
  peers: z.int().min(1).max(10_000_000).default(30),
  /** A file that lists the peers: a table, or the output of `upstart status --json`. */
  inventory: z.string().min(1).optional(),
  timezone: timezoneSchema.default('UTC'),
  /** The first whose labels match says when a peer is on. @default always */
  online: z.union([firstMatching(onlineSchema), onlineSchema.transform((one) => [one])], ONLINE_FORM).default([]),
  groups: fields({ size: z.int().min(0).max(64).default(3), unavailable: z.int().min(1).max(64).default(1) }).prefault(
    {}
  ),
  classes: z
    .array(z.string().regex(/^[A-Za-z]\w{0,30}$/, 'a class is a letter, then letters and digits'))
    .min(1)
    .max(8)
    .refine((names) => new Set(names).size === names.length, 'a class is there twice; name each once')
    .optional(),
  labels: z.record(label, shares).default({}),
  topology: topologySchema.default('random'),
  network: networkSchema.prefault({}),
  /** The first whose labels match bounds a peer's line. */
  bandwidth: z
    .union(
      [firstMatching(fields({ where: where.default({}), ...line })), fields(line)],
      'write { up: 10Mbit/s, down: 50Mbit/s }, or a list of such lines with "where"'
    )
    .default([]),
  /** Peers that share one line, which `bandwidth` or the inventory describes: by `group`, by a label, or so many each. */
  sites: z.union([z.int().min(1), label], 'write group, a label, or how many peers a site has').optional(),
  /** The setting `uploadHours` of all peers: they send bundles of upgrades in these hours only. */
  uploadHours: uploadHours.optional(),
  /** Of a gigabyte on lines without a price of their own. */
  price: price.optional(),
  disk: fields({ sync: range.default([0.5, 3]), store: range.default([2, 10]) }).prefault({}),
  host: hostSchema.prefault({}),
  /** Makes every version a server with the hooks `leader` and `beforeStop`, and every group a cluster. */
  servers: fields({
    catchUp: range.default([1000, 5000]),
    leaderMoves: duration.refine((ms) => ms >= 100, 'write at least 100ms').optional(),
    notYet: share.default(0)
  }).optional(),
  /** Without them computing costs no time. */
  processors: processorsSchema.optional(),
  limits: limitsSchema.default({}),
  bootstrap: z.int().min(1).max(32).default(3),
  /**
   * Peers start spread over this time; `formed`: they know each other and run version 1 before the run.
   * @default formed; 1s where `install` says how version 1 comes
   */
  start: z.union([z.literal('formed'), duration], { error: ({ input }) => notAStart(input) }).optional(),
  late: fields({ share, at: duration }).optional(),
  /** How long peers stay (mean, exponential), for how long they are away, and the share that never comes back. */
  churn: fields({
    stay: duration.refine((ms) => ms > 0, 'peers stay for more than 0 ms'),
    away: duration.default(60_000),
    forever: share.default(0),
    from: duration.default(0),
    until: duration
  }).optional(),
  /** Version 1, installed from nothing. */
  install: upgradeSchema.prefault({}),
  /** Version 2 and so on. */
  upgrades: z.array(upgradeSchema).max(32).prefault([{}]),
  operator: z.array(operatorSchema).max(10_000).default([]),
  faults: z.array(faultSchema).max(10_000).default([]),
  /** Named, for upgrades and for --compare. */
  schedules: z.record(label, scheduleOrName).default({}),
  calls: callsSchema.prefault({}),
  /** The traffic that guards judge. @default none, unless an upgrade has `slowdown` or a schedule has `minimumCalls` */
  requests: requestsSchema.optional(),
  /** Of clients, a second, over the whole fleet. */
  writes: z.number().min(0).max(1e6).default(20),
  /** Time after which a run that has not converged is given up. @default once no peer gets any further */
  duration: duration.refine((ms) => ms >= 1000, 'a run lasts at least 1s; write its unit, like 2h').optional(),
  /** Watched after everything converged. */
  idle: duration.default(0),
  /** Checks more, and records the last events of each peer. @default in small fleets */
  strict: z.boolean().optional()
})

export type Document = z.infer<typeof documentSchema>
export type DocumentUpgrade = Document['upgrades'][number]
export type DocumentFault = Document['faults'][number]
