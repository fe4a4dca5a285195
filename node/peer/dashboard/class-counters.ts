/** Accumulates the custom counters that classes declare, and exports them as metrics. They reset when the peer restarts. */
import { BoundedCounts, type Count } from '../../../src/versions/class-metrics.ts'

/** Converts to snake case, for example `BoxOffice` to `box_office`. */
const words = (name: string): string => name.replaceAll(/(?<=[a-z0-9])(?=[A-Z])/g, '_').toLowerCase()

/** Returns the name under which a class's counter appears at `/metrics`. */
export const metricName = (className: string, name: string): string =>
  `app_${words(className)}_${name.replace(/_total$/, '')}_total`

export class ClassCounters {
  /** The counters of each class. All versions of a class share one limit on the number of series. */
  readonly #classes = new Map<string, BoundedCounts>()

  add(object: string, className: string, version: number, counts: readonly Count[]): void {
    const sums = this.#classes.getOrInsertComputed(className, () => new BoundedCounts())
    for (const one of counts) sums.add({ ...one, source: { object, version: String(version) } })
  }

  /** Renders the counters in the Prometheus text format. */
  async text(): Promise<string> {
    const all = [...this.#classes].flatMap(([className, { sums }]) =>
      sums.map((one) => ({ ...one, name: metricName(className, one.name), labels: { ...one.source, ...one.labels } }))
    )
    if (all.length === 0) return ''
    // This import is cheap, because the peer's own metrics have already loaded the library.
    const { Counter, Registry } = await import('@prometheus-io/client')
    const registry = new Registry()
    for (const [name, some] of Map.groupBy(all, (one) => one.name)) {
      // Different versions of a class may use different labels for the same counter.
      const labelNames = [...new Set(some.flatMap(({ labels }) => Object.keys(labels)))]
      const counter = new Counter({ name, help: some.at(-1)!.help, labelNames, registers: [registry] })
      for (const { labels, by } of some) counter.inc(labels, by)
    }
    return await registry.metrics()
  }
}
