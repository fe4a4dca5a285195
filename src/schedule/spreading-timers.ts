/**
 * Restarts the timers that spread a roll-out over time (SPEC L42). While all hosts wait for `migrateOnce`, the deadline for the
 * canaries would otherwise pass, and all hosts would then start the release together.
 */
import { kindsWith } from './leaf-conditions.ts'
import { type Condition, childrenOf, hasDeadline } from './schedule.ts'
import type { Progress } from './verdict.ts'

const SPREADING: ReadonlySet<Condition['kind']> = new Set(kindsWith('spreadsPeers'))

/** Returns the keys under which those timers are stored in the progress. */
function listPaths(condition: Condition, path: string): string[] {
  if (SPREADING.has(condition.kind)) return [path]
  if (condition.kind === 'byClass') {
    const branches = Object.entries({ ...condition.classes, '': condition.otherwise })
    return branches.flatMap(([name, branch]) => listPaths(branch, `${path}/${name}`))
  }
  if (condition.kind === 'any' && hasDeadline(condition.of))
    return [...listPaths(condition.of[0]!, `${path}/0`), `${path}/1`]
  return childrenOf(condition).flatMap((child, at) => listPaths(child, `${path}/${at}`))
}

export function restartSpreadingTimers(when: Condition, progress: Progress): Progress {
  const paths = listPaths(when, '')
  const isSpreading = (key: string): boolean => paths.some((path) => key === path || key.startsWith(`${path}/`))
  return Object.fromEntries(Object.entries(progress).filter(([key]) => !isSpreading(key)))
}
