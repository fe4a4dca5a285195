/**
 * The functions with which authors write schedules (SPEC S). Each returns plain data, so peers and the simulator evaluate
 * exactly what was signed.
 */
import { Refusal } from '../errors.ts'
import { MAX_DELAY_MS, MAX_MINIMUM_CALLS, MILLION } from './bounds.ts'
import { DURATION_FORM, parseDuration, parseTime, TIME_FORM } from './duration.ts'
import { MAX_JUDGED, type ReadinessScope } from './peer-sample.ts'
import { type Condition, type Constraint, conditionSchema, type Schedule, type Slower, type Worse } from './schedule.ts'
import { DEFAULT_SLOWER, DEFAULT_WORSE, MOST_WEIGHT } from './traffic-comparison.ts'
import { windowError } from './window.ts'

type Unit = 'ms' | 's' | 'm' | 'min' | 'h' | 'd' | 'w'

/** A number of milliseconds, or a string with units, such as '500ms', '90s', '10m', '1h30m', '2d' or '1w'. */
export type Duration = number | `${number}${Unit}` | `${number}${Unit}${number}${Unit}`

/**
 * Converts a duration to milliseconds.
 * @param of the name of the option, for the error message
 * @throws Refusal Malformed for an invalid string, a fraction of a millisecond, or more than 366 days
 */
export function durationMs(duration: Duration, of?: string): number {
  const ms = typeof duration === 'string' ? parseDuration(duration) : duration
  if (typeof ms !== 'number' || !Number.isInteger(ms) || ms < 0 || ms > MAX_DELAY_MS) {
    throw new Refusal(
      'Malformed',
      `${of === undefined ? '' : `${of}: `}"${duration}" is not a duration: write ${DURATION_FORM}, at most 366d`
    )
  }
  return ms
}

/** Holds as soon as the node knows of the upgrade and has its bundle. */
export function immediately(): Condition {
  return { kind: 'immediately' }
}

/**
 * Holds once an operator has approved the upgrade with `upstart approve`. An approval cannot be withdrawn, so only a pause or an
 * abort stops an approved upgrade.
 */
export function manual(): Condition {
  return { kind: 'manual' }
}

/** Converts a fraction of the peers to millionths. */
function millionths(share: number, what: string): number {
  const perMillion = Math.round(share * MILLION)
  if (!(perMillion >= 1 && perMillion <= MILLION))
    throw new Refusal('Malformed', `${what} must be above 0 and at most 1 (like 0.05), not ${share}`)
  return perMillion
}

/** @param what the name of the option, for the error message */
function checkInteger(value: number, what: string, least: number, most: number): void {
  if (!Number.isInteger(value) || value < least || value > most)
    throw new Refusal('Malformed', `${what} must be a whole number from ${least} to ${most}, not ${value}`)
}

/** Refuses unknown options. Types are not checked when an upgrade is packed, so a typo would otherwise go unnoticed. */
function checkOptions<T extends object>(options: T, what: string, ...names: string[]): T {
  if (typeof options !== 'object' || options === null)
    throw new Refusal('Malformed', `${what} takes an object with ${names.join(', ')}`)
  const unknown = Object.keys(options).find((name) => !names.includes(name))
  if (unknown === undefined) return options
  throw new Refusal('Malformed', `${what}: unknown option "${unknown}"; the options are ${names.join(', ')}`)
}

/** Validates a condition with the schema for signed schedules, so that an error is reported where the condition is written. */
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
 * With `delay`, holds once that time has passed since the node learned of the upgrade or, in a sequence, since the previous
 * step was met. With `class`, holds once a `fraction` of the peers that host that class (default: all) run `version` or later.
 * Use that form to upgrade servers before their clients.
 */
export function after(what: { delay: Duration } | { class: string; version: number; fraction?: number }): Condition {
  checkOptions(what, 'after', ...('class' in Object(what) ? ['class', 'version', 'fraction'] : ['delay']))
  if ('delay' in what) return { kind: 'after', delayMs: durationMs(what.delay, 'after: delay') }
  const success = millionths(what.fraction ?? 1, 'after: fraction')
  return checked({ kind: 'afterClass', class: what.class, version: what.version, success }, 'after')
}

/**
 * Upgrades a few peers first: a fraction of the fleet (0.05), a number of peers (at most 64), or the peers with a label. The
 * other peers upgrade once the canaries have been healthy on the new version for `soak`. The rollout stops if more than 1 −
 * `success` of the canaries fail (by default, if any fails). With `minimumCalls`, the canaries must also have served that many
 * calls in total.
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
    checkInteger(few.count, 'canary: count', 1, MAX_JUDGED)
    return { kind: 'canary', share: { count: few.count }, soakMs, ...success, ...minimum }
  }
  if (typeof few.fraction !== 'number')
    throw new Refusal(
      'Malformed',
      'canary: select the canaries with { fraction: 0.05 }, { count: 3 } or { where: { ring: "early" } }'
    )
  const perMillion = Math.round(few.fraction * MILLION)
  if (!(perMillion >= 1 && perMillion < MILLION))
    throw new Refusal('Malformed', `canary: fraction must be between 0 and 1 (like 0.05), not ${few.fraction}`)
  return { kind: 'canary', share: { perMillion }, soakMs, ...success, ...minimum }
}

type Minimum = { minimumCalls?: number }

function minimumOf({ minimumCalls }: Minimum, what: string): Minimum {
  if (minimumCalls === undefined) return {}
  checkInteger(minimumCalls, `${what}: minimumCalls`, 1, MAX_MINIMUM_CALLS)
  return { minimumCalls }
}

/** Canaries that are selected by a label are expressed as the first of two domains. */
function labelledFirst(
  labels: Record<string, string | string[]>,
  every: Duration,
  success: number | undefined,
  minimum: Minimum
): Condition {
  const [first, ...more] = Object.entries(labels)
  if (first === undefined || more.length > 0)
    throw new Refusal('Malformed', 'canary: "where" must have exactly one label, like { ring: "early" }')
  const [by, values] = first
  return domains({ by, order: [[values].flat()], every, ...(success === undefined ? {} : { success }), ...minimum })
}

/**
 * Upgrades the fleet in growing waves, for example waves([0.01, 0.1, 0.5, 1], { every: '1h' }). Each wave starts once the
 * previous wave has been healthy on the new version for `every`. The rollout stops if more than 1 − `success` of a wave fail.
 * With `minimumCalls`, each wave must also have served that many calls.
 */
export function waves(
  shares: readonly number[],
  soak: { every: Duration; success?: number; minimumCalls?: number }
): Condition {
  const { every, success = 1 } = checkOptions(soak, 'waves', 'every', 'success', 'minimumCalls')
  const ends = shares.map((share) => millionths(share, 'waves: each fraction'))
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
 * Upgrades one domain after another, by the values of a label, for example domains({ by: 'zone', order: ['a', 'b'] }). A domain
 * may have several values, as in order: [['a', 'b'], ['c', 'd']]. Peers with none of the values upgrade last.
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

/** Holds once a given fraction of the peers, counting this peer, have the bundle and are ready to upgrade. From then on it always holds. */
export function signalled(ready: { fraction: number; of?: ReadinessScope }): Condition {
  const { fraction, of = 'sample' } = checkOptions(ready, 'signalled', 'fraction', 'of')
  return checked({ kind: 'signalled', of, share: millionths(fraction, 'signalled: fraction') }, 'signalled')
}

/** Holds after a random delay of at most `within`, which each node chooses independently. */
export function random(time: { within: Duration }): Condition {
  const { within } = checkOptions(time, 'random', 'within')
  return checked({ kind: 'random', withinMs: durationMs(within, 'random: within') }, 'random: within')
}

/** Selects a condition by class, for a schedule that several classes share. `otherwise` applies to the classes that are not listed. */
export function byClass(classes: Record<string, Condition>, otherwise: Condition = never()): Condition {
  return checked({ kind: 'byClass', classes, otherwise }, 'byClass')
}

/**
 * A condition that is written in code. `module` is relative to upgrade.ts, and its default export is a ScheduleFunction. Each
 * node runs it in a separate process for at most ten seconds. It can only decide whether to upgrade or to wait.
 */
export function custom(module: `./${string}` | `../${string}`): Condition {
  return checked({ kind: 'custom', module }, 'custom')
}

/** Never holds. It is useful as a branch of another condition. */
export function never(): Condition {
  return { kind: 'never' }
}

/** Holds on all nodes from the given time on, for example at('2026-12-01T02:00:00Z'). */
export function at(time: string): Condition {
  const timeMs = parseTime(String(time))
  if (timeMs === undefined) throw new Refusal('Malformed', `at: "${time}" is not a time: write ${TIME_FORM}`)
  return { kind: 'at', timeMs }
}

/**
 * Spreads the upgrades over a period. Each node's time is derived from a hash of its id. With the shape 'growing', the final
 * rate is 64 times the initial rate, so that problems show up while few nodes have upgraded.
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

/** Holds for `duration` after each time that `cron` matches in `timezone`, such as 'Europe/Berlin'. */
export function window(times: { cron: string; duration: Duration; timezone?: string }): Condition {
  const { cron, timezone = 'UTC' } = checkOptions(times, 'window', 'cron', 'duration', 'timezone')
  const wrong = windowError({ cron, timezone })
  if (wrong !== undefined) throw new Refusal('Malformed', `window: ${wrong}`)
  return { kind: 'window', cron, timezone, durationMs: durationMs(times.duration, 'window: duration') }
}

/** Holds once this node has served fewer than `loadBelow` calls per second for some time, as in quiet({ loadBelow: 5, for: '10m' }). */
export function quiet(load: { loadBelow: number; for: Duration }): Condition {
  const { loadBelow, for: duration } = checkOptions(load, 'quiet', 'loadBelow', 'for')
  checkInteger(loadBelow, 'quiet: loadBelow (calls per second)', 1, 1_000_000)
  return { kind: 'quiet', loadBelow, forMs: durationMs(duration, 'quiet: for') }
}

/** Holds while no local program has a lock (`upstart lock`), or once locks have delayed the upgrade for a total of `timeout`. */
export function lock(held: { timeout: Duration }): Condition {
  const { timeout } = checkOptions(held, 'lock', 'timeout')
  const timeoutMs = durationMs(timeout, 'lock: timeout')
  if (timeoutMs < 1000)
    throw new Refusal('Malformed', 'lock: "timeout" must be at least 1s', { fix: 'to ignore locks, leave out lock()' })
  return { kind: 'lock', timeoutMs }
}

/** Holds on the peers with these labels. Several values are alternatives, as in where({ region: ['eu', 'us'] }). */
export function where(labels: Record<string, string | string[]>): Condition {
  const listed = Object.entries(labels).map(([label, values]) => [label, [values].flat()])
  return { kind: 'where', labels: Object.fromEntries(listed) }
}

/** Holds while the given condition does not. */
export function not(of: Condition): Condition {
  return { kind: 'not', of }
}

/** Holds while at least one of the conditions holds. */
export function any(...of: Condition[]): Condition {
  return { kind: 'any', of }
}

/** Holds when the given condition holds, or once `after` has passed since the node learned of the upgrade. Constraints still apply. */
export function deadline(of: Condition, latest: { after: Duration }): Condition {
  const { after: delay } = checkOptions(latest, 'deadline', 'after')
  return any(of, after({ delay }))
}

/** Selects a condition by the value of a label, as in byLabel('region', { eu: window(…), us: window(…) }, manual()). */
export function byLabel(label: string, values: Record<string, Condition>, otherwise: Condition = never()): Condition {
  const branches = Object.entries(values).map(([value, condition]) => all(where({ [label]: value }), condition))
  return any(...branches, all(not(where({ [label]: Object.keys(values) })), otherwise))
}

/** Holds while all of the conditions hold. */
export function all(...of: Condition[]): Condition {
  return { kind: 'all', of }
}

/** Treats the conditions as steps. Each is evaluated only after the previous step has been met. */
export function sequence(...of: Condition[]): Condition {
  return { kind: 'sequence', of }
}

/**
 * Allows at most `unavailable` members of a group to be down for the upgrade at a time. The group needs a roster. With
 * `minimumAlive`, a member starts only while at least that many other members are known to be serving.
 */
export function rolling(group: { by: 'group'; unavailable: number; minimumAlive?: number }): Constraint {
  const { by, unavailable, minimumAlive } = checkOptions(group, 'rolling', 'by', 'unavailable', 'minimumAlive')
  return { kind: 'rolling', by, unavailable, ...(minimumAlive === undefined ? {} : { minimumAlive }) }
}

/** Blocks the upgrade while a condition holds, or while it is unknown whether it holds, as in notWhile(window(…)). */
export function notWhile(condition: Condition): Constraint {
  return { kind: 'notWhile', condition }
}

/** The failure rate is worse if it is more than `factor` times the rate before the upgrade, and exceeds it by more than `difference`. */
export interface WorseThanBaseline {
  /** @default 2 */
  factor?: number
  /** @default 0.01 */
  difference?: number
  /** The number of calls that a comparison needs, both before and after the upgrade. Fewer are enough if most of them fail. @default 100 */
  calls?: number
}

/** The p99 latency is too high if it is more than `factor` times its value before the upgrade, and exceeds it by more than `difference`. */
export interface SlowerThanBaseline {
  /** @default 2 */
  factor?: number
  /** @default '20ms' */
  difference?: Duration
  /** The number of calls that a peer needs for a comparison, both before and after the upgrade. @default 100 */
  calls?: number
}

/**
 * Halts the upgrade on the nodes that have not started it, for as long as other nodes exceed one of these limits:
 *
 * - `failedAbove`: More than this fraction of the known peers that tried the version have rolled back.
 * - `unhealthyAbove`: More than this fraction of the peers that run it are not serving, or crash repeatedly.
 * - `worseThanBaseline`: More calls fail on those peers than before their upgrade.
 * - `slowerThanBaseline`: The p99 latency of at least half of those peers is higher than before their upgrade.
 *
 * Fractions range from 0 to 1. A single peer can halt the others only if the limit is 0.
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
      'guard: specify at least one of failedAbove, unhealthyAbove, worseThanBaseline and slowerThanBaseline'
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
  // Each peer is judged on its own, and its history is only guaranteed to retain `MOST_WEIGHT` calls.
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
    throw new Refusal('Malformed', `guard: ${name}.factor must be from 1 to 10000 (like 2), not ${factor}`)
  checkInteger(calls, `guard: ${name}.calls`, 32, mostCalls)
  return { factorPercent: Math.round(factor * 100), calls }
}

function perMillionOf(name: string, share: number): number {
  if (!(share >= 0 && share <= 1))
    throw new Refusal('Malformed', `guard: ${name} must be a fraction from 0 to 1 (like 0.05), not ${share}`)
  return Math.round(share * 1_000_000)
}

/**
 * The schedule for classes that do not define one. One peer, and then 0.1% of the peers, run the version for a minute before
 * the others start. If these canaries do not start, because they are down or locked, the others begin after ten minutes, at a
 * growing rate. A failure at any time stops all peers that have not started. `pack` writes this schedule into the manifest, so
 * it uses only kinds that the previous release knows too.
 * @param repairs whether the upgrade replaces a faulty version. Such an upgrade is urgent, so it has no canaries.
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
