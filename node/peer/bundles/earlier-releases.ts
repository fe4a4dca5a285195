/** Compatibility with bundles that earlier releases packed (SPEC J3). */
import { withGuard } from '../../../src/schedule/rollback-schedule.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'

/** Adds the guard to each schedule, because earlier releases packed rollbacks without it. */
export const withMissingGuards = (rollback: Manifest): Manifest => ({
  ...rollback,
  classes: rollback.classes.map((one) => ({ ...one, schedule: withGuard(one.schedule) }))
})
