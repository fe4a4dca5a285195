/**
 * Collects the custom metrics of a hosted object. They are reported once per second, because an object may increment
 * a counter on every call.
 */
import type { ClassMetrics, Value } from '../../../src/versions/author-api.ts'
import { BoundedCounts, type Count, classMetrics } from '../../../src/versions/class-metrics.ts'
import type { LinkPlan } from '../process-protocol/host.ts'

const REPORT_MS = 1000

interface Receiver {
  counted?(className: string, version: number, counts: Count[]): void
  log(message: string, fields: Record<string, Value>): void
}

const unreported = new Set<() => void>()

/** Reports the pending counts when an object stops. If the process is killed instead, up to one second of counts is lost. */
export function reportCounts(): void {
  for (const report of unreported) report()
}

/** Creates `context.metrics` for one version of the class. */
export function countingMetrics(
  metrics: unknown,
  { className, version }: Pick<LinkPlan, 'className' | 'version'>,
  outward: Receiver
): ClassMetrics {
  let waiting: BoundedCounts | undefined
  const report = () => {
    if (waiting !== undefined) outward.counted?.(className, version, waiting.sums)
    waiting = undefined
    unreported.delete(report)
  }
  return classMetrics(
    metrics,
    (count) => {
      if (waiting === undefined) {
        waiting = new BoundedCounts()
        unreported.add(report)
        setTimeout(report, REPORT_MS).unref()
      }
      waiting.add(count)
    },
    (text) => outward.log(text, { link: `${className}@${version}` })
  )
}
