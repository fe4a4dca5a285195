/**
 * Schedules as authors write them (SPEC S). Each function returns plain data, so that what is signed is what peers and the
 * simulator evaluate.
 */
import { Refusal } from '../errors.ts'
import { DURATION_FORM, parseDuration, parseTime, TIME_FORM } from './duration.ts'
import { MAX_JUDGED } from './peer-sample.ts'
import {
  type Condition,
  type Constraint,
  conditionSchema,
  MAX_DELAY_MS,
  MAX_MINIMUM_CALLS,
  MILLION,
  type ReadinessScope,
  type Schedule,
  type Slower,
  type Worse
} from './schedule.ts'
import { DEFAULT_SLOWER, DEFAULT_WORSE, MOST_WEIGHT } from './traffic-comparison.ts'
import { windowError } from './window.ts'

type Unit = 'ms' | 's' | 'm' | 'min' | 'h' | 'd' | 'w'

/** A number of milliseconds, or a text with units: '500ms', '90s', '10m', '1h30m', '2d', '1w'. */
export type Duration = number | `${number}${Unit}` | `${number}${Unit}${number}${Unit}`

/**
 * Milliseconds of a duration.
 * @param of the option that it is the value of, for the message
 * @throws Refusal Malformed for other text, for fractions of a millisecond, and for more than 366 days
 */
export function durationMs(duration: Duration, of?: string): number {
  const ms = typeof duration === 'string' ? parseDuration(duration) : duration
  if (typeof ms !== 'number' || !Number.isInteger(ms) || ms < 0 || ms > MAX_DELAY_MS) {
    throw new Refusal(
      'Malformed',
      `${of === undefined ? '' : `${of}: `}"${duration}" is no duration: write ${DURATION_FORM}, at most 366d`
    )
  }
  return ms
}

/** As soon as the node knows the upgrade and has its bundle. */
export function immediately(): Condition {
  return { kind: 'immediately' }
}

/** Once an operator has approved the upgrade (`upstart approve`). */
export function manual(): Condition {
  return { kind: 'manual' }
}

/** A share of peers, per million. */
function millionths(share: number, what: string): number {
  const perMillion = Math.round(share * MILLION)
  if (!(perMillion >= 1 && perMillion <= MILLION))
    throw new Refusal('Malformed', `${what} is a share above 0 and at most 1 (like 0.05), not ${share}`)
  return perMillion
}

/** Refuses options that do not exist: types are not checked when an upgrade is packed, so a typo would go unnoticed. */
function checkOptions<T extends object>(options: T, what: string, ...names: string[]): T {
  if (typeof options !== 'object' || options === null)
    throw new Refusal('Malformed', `${what} takes an object with ${names.join(', ')}`)
  const unknown = Object.keys(options).find((name) => !names.includes(name))
  if (unknown === undefined) return options
  throw new Refusal('Malformed', `${what}: there is no "${unknown}"; there are ${names.join(', ')}`)
}

/** Applies the rules for signed schedules already where one is written. */
function checked(condition: Condition, what: string): Condition {
  const parsed = conditionSchema.safeParse(condition)
  if (parsed.success) return condition
  const [issue] = parsed.error.issues
  throw new Refusal(
    'Malformed',
    `${what}: ${issue!.path.join('.')}${issue!.path.length > 0 ? ': ' : ''}${issue!.message}`
  )
}

/**
 * Once `delay` has passed since the node learned of the upgrade (in a sequence: since the step before was met). Or, to
 * upgrade servers before clients: once a `fraction` of the peers that host a class (default: all) run this version of it, or
 * a later one.
 */
export function after(what: { delay: Duration } | { class: string; version: number; fraction?: number }): Condition {
  checkOptions(what, 'after', ...('class' in Object(what) ? ['class', 'version', 'fraction'] : ['delay']))
  if ('delay' in what) return { kind: 'after', delayMs: durationMs(what.delay, 'after: delay') }
  const success = millionths(what.fraction ?? 1, 'after: fraction')
  return checked({ kind: 'afterClass', class: what.class, version: what.version, success }, 'after')
}

/**
 * A few peers first: a fraction of the fleet (0.05), a number of peers (at most 64), or those with a label. The others
 * upgrade once these have run the version in good health for `soak`. The roll-out stops if more than 1 − `success` of the
 * canaries fail (default: if any fails). With `minimumCalls` the others also wait until the canaries together have served that many calls.
 */
export function canary(
  few: ({ fraction: number } | { count: number } | { where: Record<string, string | string[]> }) & {
    soak: Duration
    success?: number
    minimumCalls?: number
  }
): Condition {
  checkOptions(few, 'canary', 'fraction', 'count', 'where', 'soak', 'success', 'minimumCalls')
  const soakMs = durationMs(few.soak, 'canary: soak')
  const minimum = minimumOf(few, 'canary')
  if ('where' in few) return labelledFirst(few.where, few.soak, few.success, minimum)
  const success = few.success === undefined ? {} : { success: millionths(few.success, 'canary: success') }
  if ('count' in few) {
    if (!Number.isInteger(few.count) || few.count < 1 || few.count > MAX_JUDGED)
      throw new Refusal('Malformed', `canary: count is a whole number from 1 to ${MAX_JUDGED}, not ${few.count}`)
    return { kind: 'canary', share: { count: few.count }, soakMs, ...success, ...minimum }
  }
  if (typeof few.fraction !== 'number')
    throw new Refusal(
      'Malformed',
      'canary: name the peers: { fraction: 0.05 }, { count: 3 } or { where: { ring: "early" } }'
    )
  const perMillion = Math.round(few.fraction * MILLION)
  if (!(perMillion >= 1 && perMillion < MILLION))
    throw new Refusal('Malformed', `canary: a fraction lies between 0 and 1 (like 0.05), not ${few.fraction}`)
  return { kind: 'canary', share: { perMillion }, soakMs, ...success, ...minimum }
}

type Minimum = { minimumCalls?: number }

function minimumOf({ minimumCalls }: Minimum, what: string): Minimum {
  if (minimumCalls === undefined) return {}
  if (!Number.isInteger(minimumCalls) || minimumCalls < 1 || minimumCalls > MAX_MINIMUM_CALLS)
    throw new Refusal(
      'Malformed',
      `${what}: minimumCalls must be a whole number from 1 to ${MAX_MINIMUM_CALLS}, not ${minimumCalls}`
    )
  return { minimumCalls }
}

/** Canaries that a label names are the first of two domains. */
function labelledFirst(
  labels: Record<string, string | string[]>,
  every: Duration,
  success: number | undefined,
  minimum: Minimum
): Condition {
  const [first, ...more] = Object.entries(labels)
  if (first === undefined || more.length > 0)
    throw new Refusal('Malformed', 'canary: where names one label, like { ring: "early" }')
  const [by, values] = first
  return domains({ by, order: [[values].flat()], every, ...(success === undefined ? {} : { success }), ...minimum })
}

/**
 * The fleet in growing shares, each wave once the one before has run the version in good health for `every`:
 * waves([0.01, 0.1, 0.5, 1], { every: '1h' }). The roll-out stops if more than 1 − `success` of a wave fail. With `minimumCalls`
 * each wave must also have served that many calls.
 */
export function waves(
  shares: readonly number[],
  soak: { every: Duration; success?: number; minimumCalls?: number }
): Condition {
  const { every, success = 1 } = checkOptions(soak, 'waves', 'every', 'success', 'minimumCalls')
  const ends = shares.map((share) => millionths(share, 'waves: each one'))
  return checked(
    {
      kind: 'waves',
      ends,
      everyMs: durationMs(every, 'waves: every'),
      success: millionths(success, 'waves: success'),
      ...minimumOf(soak, 'waves')
    },
    'waves'
  )
}

/**
 * One upgrade domain after another, by the values of a label: domains({ by: 'zone', order: ['a', 'b'] }). A domain may have
 * several values: order: [['a', 'b'], ['c', 'd']]. Peers with none of them upgrade last.
 */
export function domains(domain: {
  by: string
  order: readonly (string | readonly string[])[]
  every?: Duration
  success?: number
  minimumCalls?: number
}): Condition {
  const {
    by,
    order,
    every = 0,
    success = 1
  } = checkOptions(domain, 'domains', 'by', 'order', 'every', 'success', 'minimumCalls')
  const values = order.map((one) => (typeof one === 'string' ? [one] : [...one]))
  const everyMs = durationMs(every, 'domains: every')
  return checked(
    {
      kind: 'domains',
      by,
      order: values,
      everyMs,
      success: millionths(success, 'domains: success'),
      ...minimumOf(domain, 'domains')
    },
    'domains'
  )
}

/** Once a fraction of the peers, this one included, have the bundle and are ready. Met once, it stays met. */
export function signalled(ready: { fraction: number; of?: ReadinessScope }): Condition {
  const { fraction, of = 'sample' } = checkOptions(ready, 'signalled', 'fraction', 'of')
  return checked({ kind: 'signalled', of, share: millionths(fraction, 'signalled: fraction') }, 'signalled')
}

/** After a random time, drawn by each node for itself. */
export function random(time: { within: Duration }): Condition {
  const { within } = checkOptions(time, 'random', 'within')
  return checked({ kind: 'random', withinMs: durationMs(within, 'random: within') }, 'random: within')
}

/** A condition for each class, for schedules that several classes share; `otherwise` is for the other classes. */
export function byClass(classes: Record<string, Condition>, otherwise: Condition = never()): Condition {
  return checked({ kind: 'byClass', classes, otherwise }, 'byClass')
}

/**
 * A condition in code: a module beside upgrade.ts whose default export is a ScheduleFunction. Each node runs it in a process
 * of its own, for at most ten seconds. It can only answer go or wait.
 */
export function custom(module: `./${string}`): Condition {
  return checked({ kind: 'custom', module }, 'custom')
}

/** Never. For branches of other conditions. */
export function never(): Condition {
  return { kind: 'never' }
}

/** From a time on, on all nodes at once: '2026-12-01T02:00:00Z'. */
export function at(time: string): Condition {
  const timeMs = parseTime(String(time))
  if (timeMs === undefined) throw new Refusal('Malformed', `at: "${time}" is no time: write ${TIME_FORM}`)
  return { kind: 'at', timeMs }
}

/**
 * Each node at its own moment within a time, by a hash of its id. The rate is even, or grows: it ends 64 times as high as it
 * began, so that trouble shows while few nodes have upgraded.
 */
export function gradual(time: { over: Duration; shape?: 'even' | 'growing' }): Condition {
  const { over, shape = 'even' } = checkOptions(time, 'gradual', 'over', 'shape')
  const overMs = durationMs(over, 'gradual: over')
  if (overMs === 0)
    throw new Refusal('Malformed', 'gradual: "over" must be longer than 0', {
      fix: 'to upgrade at once, write immediately()'
    })
  return { kind: 'gradual', overMs, shape }
}

/** For `duration` from each time that `cron` matches, in `timezone` ('Europe/Berlin'). */
export function window(times: { cron: string; duration: Duration; timezone?: string }): Condition {
  const { cron, timezone = 'UTC' } = checkOptions(times, 'window', 'cron', 'duration', 'timezone')
  const wrong = windowError({ cron, timezone })
  if (wrong !== undefined) throw new Refusal('Malformed', `window: ${wrong}`)
  return { kind: 'window', cron, timezone, durationMs: durationMs(times.duration, 'window: duration') }
}

/** Once this node has answered fewer than `loadBelow` calls a second for some time: quiet({ loadBelow: 5, for: '10m' }). */
export function quiet(load: { loadBelow: number; for: Duration }): Condition {
  const { loadBelow, for: duration } = checkOptions(load, 'quiet', 'loadBelow', 'for')
  if (!Number.isInteger(loadBelow) || loadBelow < 1 || loadBelow > 1_000_000)
    throw new Refusal('Malformed', `quiet: loadBelow is a whole number of calls a second, from 1, not ${loadBelow}`)
  return { kind: 'quiet', loadBelow, forMs: durationMs(duration, 'quiet: for') }
}

/** While no program on this host holds a lock (`upstart lock`), or once locks have delayed the upgrade for `timeout` in all. */
export function lock(held: { timeout: Duration }): Condition {
  const { timeout } = checkOptions(held, 'lock', 'timeout')
  const timeoutMs = durationMs(timeout, 'lock: timeout')
  if (timeoutMs < 1000)
    throw new Refusal('Malformed', 'lock: "timeout" must be at least 1s', { fix: 'to ignore locks, leave out lock()' })
  return { kind: 'lock', timeoutMs }
}

/** On peers with these labels; several values are alternatives: where({ region: ['eu', 'us'] }). */
export function where(labels: Record<string, string | string[]>): Condition {
  const listed = Object.entries(labels).map(([label, values]) => [label, [values].flat()])
  return { kind: 'where', labels: Object.fromEntries(listed) }
}

/** While a condition does not hold. */
export function not(of: Condition): Condition {
  return { kind: 'not', of }
}

/** While at least one condition holds. */
export function any(...of: Condition[]): Condition {
  return { kind: 'any', of }
}

/** A condition, which ends at the latest `after` this time since the node learned of the upgrade. Constraints still apply. */
export function deadline(of: Condition, latest: { after: Duration }): Condition {
  const { after: delay } = checkOptions(latest, 'deadline', 'after')
  return any(of, after({ delay }))
}

/** A condition for each value of a label: byLabel('region', { eu: window(…), us: window(…) }, manual()). */
export function byLabel(label: string, values: Record<string, Condition>, otherwise: Condition = never()): Condition {
  const branches = Object.entries(values).map(([value, condition]) => all(where({ [label]: value }), condition))
  return any(...branches, all(not(where({ [label]: Object.keys(values) })), otherwise))
}

/** While all conditions hold. */
export function all(...of: Condition[]): Condition {
  return { kind: 'all', of }
}

/** Conditions as steps: each is evaluated once the one before was met. */
export function sequence(...of: Condition[]): Condition {
  return { kind: 'sequence', of }
}

/**
 * At most `unavailable` members of a group are down for the upgrade at a time; the group needs a roster. `minimumAlive`: a
 * member begins only while at least this many others are known to serve.
 */
export function rolling(group: { by: 'group'; unavailable: number; minimumAlive?: number }): Constraint {
  const { by, unavailable, minimumAlive } = checkOptions(group, 'rolling', 'by', 'unavailable', 'minimumAlive')
  return { kind: 'rolling', by, unavailable, ...(minimumAlive === undefined ? {} : { minimumAlive }) }
}

/** Not while a condition holds, nor while that is unknown: notWhile(window(…)). */
export function notWhile(condition: Condition): Constraint {
  return { kind: 'notWhile', condition }
}

/** The share of failed calls is worse if it is more than `factor` times that before, and exceeds it by more than `difference`. */
export interface WorseThanBaseline {
  /** @default 2 */
  factor?: number
  /** @default 0.01 */
  difference?: number
  /** Calls that are needed before the upgrade, and since, for a comparison. Fewer suffice if most of them fail. @default 100 */
  calls?: number
}

/** The p99 is too slow if it is more than `factor` times that before the upgrade, and exceeds it by more than `difference`. */
export interface SlowerThanBaseline {
  /** @default 2 */
  factor?: number
  /** @default '20ms' */
  difference?: Duration
  /** Calls that a peer needs before the upgrade, and since, for a comparison. @default 100 */
  calls?: number
}

/**
 * Halts the upgrade on nodes that have not begun it, while it does badly elsewhere. `failedAbove`: a larger share of the
 * known peers that tried the version rolled back. `unhealthyAbove`: a larger share of those that run it do not serve, or
 * crash repeatedly. `worseThanBaseline`: more of their calls fail than on the same nodes before. `slowerThanBaseline`: the p99 latency
 * of at least half of them is higher than before. Shares lie in [0, 1]; a single peer halts the others only where the limit is 0.
 */
export function guard(limits: {
  failedAbove?: number
  unhealthyAbove?: number
  worseThanBaseline?: true | WorseThanBaseline
  slowerThanBaseline?: true | SlowerThanBaseline
}): Constraint {
  checkOptions(limits, 'guard', 'failedAbove', 'unhealthyAbove', 'worseThanBaseline', 'slowerThanBaseline')
  const { failedAbove, unhealthyAbove, worseThanBaseline, slowerThanBaseline } = limits
  if ((failedAbove ?? unhealthyAbove ?? worseThanBaseline ?? slowerThanBaseline) === undefined)
    throw new Refusal(
      'Malformed',
      'guard: name at least one of failedAbove, unhealthyAbove, worseThanBaseline and slowerThanBaseline'
    )
  return {
    kind: 'guard',
    ...(failedAbove === undefined ? {} : { failedPerMillion: perMillionOf('failedAbove', failedAbove) }),
    ...(unhealthyAbove === undefined ? {} : { unhealthyPerMillion: perMillionOf('unhealthyAbove', unhealthyAbove) }),
    ...(worseThanBaseline === undefined ? {} : { worse: worseOf(worseThanBaseline === true ? {} : worseThanBaseline) }),
    ...(slowerThanBaseline === undefined
      ? {}
      : { slower: slowerOf(slowerThanBaseline === true ? {} : slowerThanBaseline) })
  }
}

function worseOf(worse: WorseThanBaseline): Worse {
  const { factorPercent, calls } = comparisonOf(worse, 'worseThanBaseline', DEFAULT_WORSE, MILLION)
  const { difference = DEFAULT_WORSE.differencePerMillion / MILLION } = worse
  return { factorPercent, differencePerMillion: perMillionOf('worseThanBaseline.difference', difference), calls }
}

function slowerOf(slower: SlowerThanBaseline): Slower {
  // Each peer is judged alone, and keeps no more calls than this for certain.
  const { factorPercent, calls } = comparisonOf(slower, 'slowerThanBaseline', DEFAULT_SLOWER, MOST_WEIGHT)
  const { difference = DEFAULT_SLOWER.differenceMs } = slower
  return { factorPercent, differenceMs: durationMs(difference, 'guard: slowerThanBaseline.difference'), calls }
}

function comparisonOf(
  given: { factor?: number; calls?: number },
  name: string,
  defaults: Worse | Slower,
  mostCalls: number
): { factorPercent: number; calls: number } {
  checkOptions(given, `guard: ${name}`, 'factor', 'difference', 'calls')
  const { factor = defaults.factorPercent / 100, calls = defaults.calls } = given
  if (!(factor >= 1 && factor <= 10_000))
    throw new Refusal('Malformed', `guard: ${name}.factor is from 1 to 10000 (like 2), not ${factor}`)
  if (!(Number.isInteger(calls) && calls >= 32 && calls <= mostCalls))
    throw new Refusal('Malformed', `guard: ${name}.calls is a whole number from 32 to ${mostCalls}, not ${calls}`)
  return { factorPercent: Math.round(factor * 100), calls }
}

function perMillionOf(name: string, share: number): number {
  if (!(share >= 0 && share <= 1))
    throw new Refusal('Malformed', `guard: ${name} is a share from 0 to 1 (like 0.05), not ${share}`)
  return Math.round(share * 1_000_000)
}

/**
 * For classes without a schedule. One peer, and then 0.1 % of them, run the version for a minute before the others begin. If these do not
 * begin, since they are off or locked, the others go after ten minutes, one by one and ever faster. A failure, at any time, stops all that
 * have not begun.
 * `pack` writes it into the manifest, which peers of earlier releases read, too: it is made of kinds that all of them know.
 * @param repairs the upgrade replaces a faulty version: the way out of trouble has no canaries
 */
export function defaultSchedule(repairs = false): Schedule {
  const isUnlocked = lock({ timeout: '1d' })
  const few = all(canary({ count: 1, soak: '1m' }), canary({ fraction: 0.001, soak: '1m', success: 0.5 }))
  const first = any(few, sequence(after({ delay: '10m' }), gradual({ over: '30m', shape: 'growing' })))
  return {
    when: repairs ? isUnlocked : all(isUnlocked, first),
    constraints: [
      rolling({ by: 'group', unavailable: 1 }),
      guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })
    ]
  }
}
