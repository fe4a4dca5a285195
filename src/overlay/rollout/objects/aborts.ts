/** Finds the abort that applies to an entry of the upgrade log (SPEC L11, R1). */

import type { Statement } from '../../../statements/statement.ts'
import type { StatementSet } from '../../../statements/statement-set.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { type AbortScope, doesAbortStop } from '../../../upgrade/replacement.ts'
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
  return scopes.getOrInsertComputed(entry, () => {
    const schema = log.schemaOf(entry.hash)
    const { classes } = entry.manifest
    return {
      classes: classes.map(({ to }) => ({ object: schema.find(to, entry.version)?.object ?? to })),
      application: findApplicationRole(classes)
    }
  })
}

function* walkScopes(log: UpgradeLog, path: readonly Entry[], after: Entry, last: Entry): Iterable<AbortScope> {
  for (let at = after.version; at < last.version; at++) yield scopeOf(log, path[at]!)
}

interface AbortedEntry {
  aborted: Entry
  /** The first version that replaces the entry, or Infinity. */
  replacedAt: number
}

/** The last result for each path. Simulated peers share their paths, so this takes no memory for each peer. */
const abortedOn = new WeakMap<readonly Entry[], { digest: string; list: AbortedEntry[] }>()

/** Lists the aborted entries of a path, oldest first. */
function listAborted(statements: StatementSet, path: readonly Entry[]): AbortedEntry[] {
  const known = abortedOn.get(path)
  if (known?.digest === statements.digest) return known.list
  const byHash = new Map<string, AbortedEntry>()
  for (const entry of path) {
    for (const hash of entry.manifest.replaces ?? []) {
      const replaced = byHash.get(hash)
      if (replaced !== undefined) replaced.replacedAt = Math.min(replaced.replacedAt, entry.version)
    }
    if (statements.abort(entry.hash) !== undefined)
      byHash.set(entry.hash, { aborted: entry, replacedAt: Number.POSITIVE_INFINITY })
  }
  const list = [...byHash.values()]
  abortedOn.set(path, { digest: statements.digest, list })
  return list
}

/**
 * Returns the abort that applies to an entry. It is either the abort of the entry itself, or the abort of an ancestor that has
 * not been replaced since and that reaches the entry (L11, R1). An entry that has only removed services cannot be replaced, so its
 * abort no longer applies.
 */
export function abortOf(knowledge: AbortKnowledge, entry: Entry): Statement | undefined {
  const { log, statements } = knowledge
  if (!statements.mayHave('abort')) return undefined
  const path = log.pathThrough(entry)
  const stops = ({ aborted, replacedAt }: AbortedEntry): boolean => {
    if (entry.version < aborted.version || entry.version >= replacedAt) return false
    if (entry.version === aborted.version) return true
    if (isAllRemoved(knowledge, aborted)) return false
    return doesAbortStop(scopeOf(log, aborted), scopeOf(log, entry), walkScopes(log, path, aborted, entry))
  }
  const found = listAborted(statements, path).findLast(stops)
  return found && statements.abort(found.aborted.hash)
}
