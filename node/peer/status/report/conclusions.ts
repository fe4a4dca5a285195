/** Draws the conclusions of a status from its observations: the problems, the forecast and the headline. */

import { headlineOf } from '../health/headline.ts'
import { findUnobserved } from '../health/unobserved.ts'
import { assess } from '../problems/assessment.ts'
import type { Onsets, Problem } from '../problems/problem.ts'
import { forecastFields } from '../rollout/forecast.ts'
import type { Status } from './status.ts'

/** The values of the derived fields while the observations are being collected. */
export const NO_CONCLUSIONS = {
  headline: { state: 'done', text: '', cause: null, fix: null, remedy: [], leftMs: null },
  continuesByItself: false,
  forecast: null,
  rollouts: [],
  fleetProblems: [],
  concerns: [],
  unobserved: [],
  health: []
} satisfies Partial<Status>

/** @param own the problems that the peer's own sources report */
export function withConclusions(observed: Status, own: readonly Problem[], onsets?: Onsets): Status {
  const assessed = { ...observed, ...assess(observed, own, onsets) }
  const complete = { ...assessed, ...forecastFields(assessed) }
  return { ...complete, headline: headlineOf(complete), unobserved: findUnobserved(observed) }
}
