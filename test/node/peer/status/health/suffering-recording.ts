/**
 * Reads and writes the statuses that three real peers reported during each row of `suffering-rows.ts`. A recording holds only
 * observations. Concerns, advice and headlines are computed again when it is replayed, so a change of those rules needs no new recording.
 * A new row does, and so does a new observation that a row depends on. This command records all rows in about ten minutes, as root:
 *
 *     UPSTART_TEST_RECORD=1 scripts/test test/node/peer/status/health/suffering-clients.search.test.ts [-g TITLE]
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { withFaultFixes } from '../../../../../node/peer/status/problems/assessment.ts'
import { NO_CONCLUSIONS } from '../../../../../node/peer/status/report/conclusions.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { assessed } from '../../../cli/fake-fleet.ts'
import { ROWS } from './suffering-rows.ts'

const FILE = join(import.meta.dirname, 'suffering-statuses.json.gz')

/** The status of each host at one moment, or null if its peer did not respond. */
export type Moment = readonly (Status | null)[]

/** The statuses while the clients suffered, and after the advice was followed, by the title of the row. */
export type Recording = Record<string, { during: Moment; after: Moment }>

export const readRecording = (): Recording => JSON.parse(gunzipSync(readFileSync(FILE)).toString())

/** Replaces the given rows, and keeps the other rows that still exist. */
export function writeRecording(rows: Recording): void {
  const all = { ...(existsSync(FILE) ? readRecording() : {}), ...rows }
  const current = Object.fromEntries(ROWS.map(({ what }) => [what, all[what]]))
  writeFileSync(FILE, gzipSync(JSON.stringify(current), { level: 9 }))
}

/** Removes the conclusions that `withConclusions` draws again. */
export const observationsIn = (status: Status): Status => ({ ...status, ...NO_CONCLUSIONS, rollouts: status.rollouts })

/** Draws the conclusions that a peer draws from its observations. The tests on real peers compare the two results. */
export const withConclusions = (observed: Status): Status =>
  assessed(withFaultFixes({ ...NO_CONCLUSIONS, ...observed }))

const ISO_TIME = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/
/** Numbers within this distance of the time of a status are Unix times. No count or size in these statuses is nearly as large. */
const YEAR_MS = 365 * 24 * 3_600_000

/** Moves all times in a status so that it was taken now. Otherwise `doctor` would object to the clock of the peer. */
export function movedToPresent(status: Status): Status {
  const takenAt = Date.parse(status.at)
  const ageMs = Date.now() - takenAt
  return JSON.parse(JSON.stringify(status), (_, value: unknown) => {
    if (typeof value === 'string' && ISO_TIME.test(value)) return new Date(Date.parse(value) + ageMs).toISOString()
    return typeof value === 'number' && Math.abs(value - takenAt) < YEAR_MS ? value + ageMs : value
  })
}
