/** What the daemon publishes only for peers of earlier releases (SPEC J3). */
import type { ObjectHealth } from '../../../src/overlay/protocol/annex.ts'
import { failureRate, isConclusive } from '../../../src/schedule/traffic-comparison.ts'

/**
 * Returns an object's failure rate in the format that earlier releases read, since they do not know the annex field `traffic`.
 * @param round rounds a percentage, so that the annex rarely changes
 */
export function failingField(
  recent: Parameters<typeof isConclusive>[0] | undefined,
  round: (percent: number) => number
): Pick<ObjectHealth, 'failing'> {
  const percent = recent !== undefined && isConclusive(recent) ? round(Math.floor(100 * failureRate(recent))) : 0
  return percent > 0 ? { failing: percent } : {}
}
