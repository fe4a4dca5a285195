/**
 * Reads the facts of a wait from the reason in the record of a peer of release 0.4.0 or older. Later releases publish these facts
 * in their annex. The earlier releases look for the same phrases, which must therefore not be reworded.
 */
import type { ReasonFacts } from './verdict.ts'

/**
 * Removes the suffix that `deadline` adds to a reason, in the wording of this release or of an earlier release. In a status, the
 * time is followed by the time left.
 */
export const withoutDeadline = (sentence: string): string =>
  sentence.replace(
    /; (until \S+( \(in \w+\))? at the latest|at the latest in \w+|from \S+( \(in \w+\))? on peers go one by one all the same)$/,
    ''
  )

const TIME = /\d{4}-\d\d-\d\dT[\d:]+Z/
const EXPECTED = new RegExp(`${TIME.source}(?!( \\(in \\w+\\))? at the latest)`)

/** The oldest releases state a deadline only as the time that was once left, which is ignored. */
export function readReasonFacts(sentence: string): ReasonFacts {
  const rest = withoutDeadline(sentence)
  const until = EXPECTED.exec(rest)?.[0]
  const deadline = TIME.exec(sentence.slice(rest.length))?.[0]
  return {
    ...(until !== undefined && { until: Date.parse(until) }),
    ...(deadline !== undefined && { deadline: Date.parse(deadline) })
  }
}
