/**
 * Decides what halts a release from a service file (SPEC Q40). Most releases change some response on purpose, so a release halts
 * only for requests that fail, and for what a rollback could not repair. Any other difference is reported.
 */

import type { ReleaseRules } from '../../../../src/upgrade/rehearsal-settings.ts'
import { type Finding, type FindingKind, MAX_EXAMPLES, MIGRATION } from '../findings.ts'

/** Whether the migration has changed or removed data that existed before. It is undefined if that could not be compared. */
export type Rewrite = boolean | undefined

const CHANGED_VALUES: ReadonlySet<FindingKind> = new Set(['status', 'response', 'order'])
const STRICT = 'the service file has "strict: true"'

/** Returns why changed values halt this release, or undefined if they are only reported. */
function explainHalt({ strict, hasAdapter }: ReleaseRules, rewrite: Rewrite): string | undefined {
  if (strict) return STRICT
  if (hasAdapter) return 'the release has an adapter'
  if (rewrite === undefined) return 'the migration may have changed existing data'
  return rewrite ? 'the migration has changed existing data' : undefined
}

function nameFailure({ kind, subject, idSubject }: Finding): string {
  if (kind === 'fails') return subject
  if (subject === MIGRATION) return '"revert"'
  // Only a start has another name in its id. Its own name has the version of the rollback, which the author has never seen.
  return idSubject === undefined ? `the step "${subject}"` : 'the start of the old code'
}

const breaksRollback = ({ kind, after, halts }: Finding): boolean =>
  halts && after === 'rollback' && (kind === 'failure' || kind === 'fails')

/** An operator makes one decision about the rollback, however many routes of the old code fail. */
function joinRollbackFailures(failures: readonly Finding[]): Finding[] {
  if (failures.length === 0) return []
  const fields = failures.map(nameFailure)
  const examples = failures.flatMap((one) => one.examples.slice(0, 1)).slice(0, MAX_EXAMPLES)
  return [{ ...failures[0]!, kind: 'irreversible', subject: '', fields, examples }]
}

/** @param findings the findings as they would be judged for a numbered directory */
export function judgeRelease(findings: readonly Finding[], rules: ReleaseRules, rewrite: Rewrite): Finding[] {
  const judge = (finding: Finding): Finding => {
    // That loses no data, and neither a migration nor an adapter makes it worse.
    const isHarmless = finding.kind === 'field renamed'
    if (!finding.halts || !(isHarmless || CHANGED_VALUES.has(finding.kind))) return finding
    const cause = isHarmless && !rules.strict ? undefined : explainHalt(rules, rewrite)
    return cause === undefined ? { ...finding, halts: false, isReported: true } : { ...finding, cause }
  }
  const isChange = ({ kind, halts }: Finding): boolean => halts && CHANGED_VALUES.has(kind)
  const changed = new Set(
    findings.flatMap(({ after, halts, subject }) => (after === 'upgrade' && halts ? [subject] : []))
  )
  // The rollback keeps the data, so the old code usually shows a difference in the same route again.
  const isRepeated = (one: Finding): boolean => one.after === 'rollback' && isChange(one) && changed.has(one.subject)
  const failures = findings.filter(breaksRollback)
  // A write that fails in the old code changes the later reads, and no client will see them, because `undo` refuses such a release.
  const isMoot = (one: Finding): boolean => failures.length > 0 && one.after === 'rollback' && isChange(one)
  const others = findings.filter((one) => !breaksRollback(one) && !isRepeated(one) && !isMoot(one))
  return [...joinRollbackFailures(failures), ...others.map(judge)]
}
