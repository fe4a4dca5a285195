/**
 * Application counters. A class declares their names and labels in `static metrics` and increments them through
 * `context.metrics`. The peer exports the totals at `/metrics`. Using a counter incorrectly never makes a call fail.
 */
import type { ClassMetrics, MetricDeclaration } from './author-api.ts'

/** The increase of one series since it was last reported. */
export interface Count {
  name: string
  help: string
  labels: Record<string, string>
  /** The labels that the peer adds. They keep their values even when there are too many series. */
  source?: Record<string, string>
  by: number
}

/** The maximum number of series per class on one peer. */
export const MAX_SERIES = 1000
/** The label value under which series beyond the limit are counted. */
export const OTHER = 'other'
const MAX_VALUE_LENGTH = 100
export const MAX_HELP_LENGTH = 200
const MAX_METRICS = 50
const NAME = /^[a-z][a-z0-9_]{0,63}$/
/** The label names that the peer adds, which a class therefore cannot use. */
const RESERVED: ReadonlySet<string> = new Set(['object', 'version'])

/** Validates a class's `static metrics`. Returns a description of the problem, or undefined if they are valid. */
export function metricsFault(metrics: unknown): string | undefined {
  if (metrics === undefined) return undefined
  if (typeof metrics !== 'object' || metrics === null)
    return `"static metrics" is ${metrics === null ? 'null' : typeof metrics}; write { sold: { help: 'Seats sold', labels: ['zone'] } }`
  const declared = Object.entries(metrics as Record<string, Partial<MetricDeclaration> | undefined>)
  if (declared.length > MAX_METRICS) return `"static metrics" has ${declared.length} names; the limit is ${MAX_METRICS}`
  for (const [name, one] of declared) {
    if (!NAME.test(name)) return `"static metrics" has the invalid name ${name}; use lower-case letters, digits and "_"`
    if (typeof one?.help !== 'string' || one.help === '' || one.help.length > MAX_HELP_LENGTH)
      return `"static metrics": ${name} needs a "help" text of at most ${MAX_HELP_LENGTH} characters that says what the metric counts`
    const { labels = [] } = one
    const wrong = Array.isArray(labels) ? labels.find((label) => !NAME.test(label) || RESERVED.has(label)) : labels
    if (wrong !== undefined)
      return `"static metrics": ${name} has the invalid label ${String(wrong)}; use lower-case letters, digits and "_", and avoid the labels "object" and "version", which the peer adds`
  }
  return undefined
}

const keyOf = ({ name, source = {}, labels }: Omit<Count, 'help' | 'by'>): string =>
  JSON.stringify([name, source, labels])

/**
 * Sums counts per series while limiting the number of series. Once the limit is reached, new series are merged into an overflow
 * series whose labels are all `other`.
 */
export class BoundedCounts {
  readonly #sums = new Map<string, Count>()
  /** The combinations of name and source seen so far. Room for one overflow series is reserved for each combination. */
  readonly #rests = new Set<string>()

  add(count: Count): void {
    this.#rests.add(keyOf({ ...count, labels: {} }))
    const known = this.#sums.get(keyOf(count))
    if (known !== undefined) known.by += count.by
    else if (this.#sums.size < MAX_SERIES - this.#rests.size || isOther(count))
      this.#sums.set(keyOf(count), { ...count })
    else this.add({ ...count, labels: Object.fromEntries(Object.keys(count.labels).map((label) => [label, OTHER])) })
  }

  get sums(): Count[] {
    return [...this.#sums.values()]
  }
}

const isOther = ({ labels }: Count): boolean => Object.values(labels).every((value) => value === OTHER)

/**
 * Creates `context.metrics` for one object.
 * @param metrics the class's `static metrics`
 * @param fault called once for each distinct mistake in the class's use of the counters
 */
export function classMetrics(
  metrics: unknown,
  count: (count: Count) => void,
  fault: (text: string) => void
): ClassMetrics {
  const wrong = metricsFault(metrics)
  const declared = (wrong === undefined ? (metrics ?? {}) : {}) as Record<string, MetricDeclaration>
  const told = new Set<string>()
  const tell = (text: string): void => {
    if (told.size >= MAX_METRICS || told.has(text)) return
    told.add(text)
    fault(text)
  }
  const add: ClassMetrics['count'] = (name, labels = {}, by = 1) => {
    if (!Object.hasOwn(declared, name)) return tell(wrong ?? `${name} is not counted: add it to "static metrics"`)
    const { help, labels: known = [] } = declared[name]!
    const foreign = Object.keys(labels).find((label) => !known.includes(label))
    if (foreign !== undefined)
      return tell(`${name} is not counted with the label ${foreign}: declare the label in "static metrics"`)
    if (typeof by !== 'number' || !(by >= 0 && by < Number.POSITIVE_INFINITY))
      return tell(`${name} is not counted: the increment must be a finite, non-negative number`)
    const values = known.map((label) => [label, String(labels[label] ?? '').slice(0, MAX_VALUE_LENGTH)])
    count({ name, help, labels: Object.fromEntries(values), by })
  }
  return {
    count(name, ...rest) {
      try {
        add(name, ...rest)
      } catch (error) {
        // This happens if `labels` is null or a label value cannot be converted to a string.
        tell(`${String(name)} is not counted: ${(error as Error).message}`)
      }
    }
  }
}
