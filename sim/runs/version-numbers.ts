/** A scenario counts its versions from 1. Whatever people read shows the numbers of the upgrade files instead. */
import type { VersionCount } from '../checks/version-history.ts'
import type { Result } from '../fleet/simulator.ts'
import { realVersion } from '../names.ts'

export const numberOf = (versions: readonly VersionCount[] | undefined, version: number): number =>
  versions?.[version - 1]?.number ?? version

/** The text of a scheduling function is matched as a whole, because that function sees the real numbers already. */
const MENTION = / says: .*|\b(version|served|target) (\d+)/g

/** Adds the real numbers to a result, and puts them into the sentences that simulated peers wrote. */
export function withVersionNumbers(result: Result, numbers: readonly number[] = []): Result {
  const versions = result.versions.map((one) => ({ ...one, number: realVersion(numbers, one.version) }))
  const renumber = (text: string): string =>
    text.replace(MENTION, (all, word?: string, version?: string) =>
      word === undefined ? all : `${word} ${numberOf(versions, Number(version))}`
    )
  const explain = <Explained extends { why: string }>(one: Explained): Explained => ({ ...one, why: renumber(one.why) })
  return {
    ...result,
    versions,
    stuck: result.stuck.map(explain),
    violations: result.violations.map((one) => ({ ...one, text: renumber(one.text) })),
    ...(result.halted && { halted: explain(result.halted) }),
    ...(result.waits && { waits: explain(result.waits) })
  }
}
