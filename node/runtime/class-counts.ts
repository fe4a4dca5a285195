/** Collects what a hosted object counts (SPEC W20), and reports it once a second, since an object may count at each call. */
import type { ClassMetrics, Value } from '../../src/versions/author-api.ts'
import { BoundedCounts, type Count, classMetrics } from '../../src/versions/class-metrics.ts'
import type { LinkPlan } from '../host-protocol/host.ts'

const REPORT_MS = 1000

interface Receiver {
  counted?(className: string, version: number, counts: Count[]): void
  log(message: string, fields: Record<string, Value>): void
}

const unreported = new Set<() => void>()

/** Called when an object stops. What a killed process counted within its last second is lost. */
export function reportCounts(): void {
  for (const report of unreported) report()
}

/** `context.metrics` of one link. */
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
