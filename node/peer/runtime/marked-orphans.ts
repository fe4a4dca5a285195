/** Finds the processes of a server or a command that no longer descend from its hosted process, such as daemons (SPEC X2, Y37). Linux only. */
import { familyOf, lockLimitOf, processIds, statusOf } from '../../base/os/processes.ts'

/** @param mark the limit on file locks that only this hosted process and its descendants have (SPEC H5) */
export function findOrphans(mark: string | undefined): number[] {
  if (mark === undefined) return []
  const startOf = (pid: number): number => Number(statusOf(pid)?.started ?? 0)
  const since = startOf(process.pid)
  // The sandbox's own processes have the mark too, but they are older than this process.
  const marked = processIds().filter((pid) => startOf(pid) > since && lockLimitOf(pid) === mark)
  // The remaining descendants are the command itself, or hooks.
  const descendants = new Set(familyOf(process.pid))
  return marked.filter((pid) => !descendants.has(pid))
}
