/** Finds the abort that applies to an entry of the upgrade log (SPEC L11, R1). */

import type { Statement } from '../../../statements/statement.ts'
import type { StatementSet } from '../../../statements/statement-set.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { type AbortScope, doesAbortReach } from '../../../upgrade/replacement.ts'
import { findApplicationRole } from '../../../upgrade/version-facts.ts'
import { isAllRemoved } from '../../bundles/needed-bundles.ts'

interface AbortKnowledge {
  log: UpgradeLog
  statements: StatementSet
  readonly removed: ReadonlySet<string>
}

/** A cache, because the abort of a release stays in the upgrade log for good, and is checked against all later entries. */
const scopes = new WeakMap<Entry, AbortScope>()

function scopeOf(log: UpgradeLog, entry: Entry): AbortScope {
  const known = scopes.get(entry)
  if (known !== undefined) return known
  const schema = log.schemaOf(entry.hash)
  const { classes } = entry.manifest
  const scope: AbortScope = {
    classes: classes.map(({ to }) => ({ object: schema.find(to, entry.version)?.object ?? to })),
    application: findApplicationRole(classes)
  }
  scopes.set(entry, scope)
  return scope
}

/**
 * Returns the abort that applies to an entry. It is either the abort of the entry itself, or the abort of an ancestor that has
 * not been replaced since and that reaches the entry (L11, R1). An entry that has only removed services cannot be replaced, so its
 * abort no longer applies.
 */
export function abortOf(knowledge: AbortKnowledge, entry: Entry): Statement | undefined {
  const { log, statements } = knowledge
  if (!statements.mayHave('abort')) return undefined
  const replaced = new Set<string>()
  const later: Entry[] = []
  const reaches = (aborted: Entry): boolean =>
    !isAllRemoved(knowledge, aborted) &&
    doesAbortReach(scopeOf(log, aborted), later.map((one) => scopeOf(log, one)).reverse())
  for (let one: Entry | undefined = entry; one !== undefined; one = log.get(one.parent)) {
    const abort = replaced.has(one.hash) ? undefined : statements.abort(one.hash)
    if (abort !== undefined && (one === entry || reaches(one))) return abort
    later.push(one)
    for (const hash of one.manifest.replaces ?? []) replaced.add(hash)
  }
  return undefined
}
