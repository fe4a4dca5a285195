/** Judges the toy server's journal by law 2, and by the clause of law 4 that only faults may make a bootstrap necessary. */
import { StopJudge } from '../../../sim/toy/stop-judge.ts'
import type { Breach } from './breach.ts'
import type { Sighting } from './services/toy-files.ts'

/** A time in which the stops of a member are the operator's own doing, such as a kill of its peer or a `--force`. */
export interface Exemption {
  member: string
  fromMs: number
  untilMs: number
}

export interface StopEvidence {
  journal: readonly Sighting[]
  exemptions: readonly Exemption[]
  /** How long the other members may take to notice a crash. */
  noticeMs: number
  needsBootstrap: boolean
}

export function judgeStops({ journal, exemptions, noticeMs, needsBootstrap }: StopEvidence): Breach | undefined {
  const judge = new StopJudge({ limit: 1, noticeMs })
  const running = new Map<string, number | undefined>()
  const removed = new Set<string>()
  let [exitedAtMs, isBootstrapped] = [Number.POSITIVE_INFINITY, false]
  for (const seen of journal) {
    const { member, what, atMs, process: sender } = seen
    // The tester notices an exit late, so the member may have started its next process by then.
    if (removed.has(member) || (what === 'exited' && running.get(member) !== sender)) continue
    const isExempt =
      ('isExempt' in seen && seen.isExempt === true) ||
      exemptions.some((one) => one.member === member && one.fromMs <= atMs && atMs <= one.untilMs)
    const text = judge.observe({ ...seen, ...{ isExempt } })
    if (text !== undefined) return { law: 2, kind: what, text }
    const isLast = running.size === 1 && atMs >= exitedAtMs + noticeMs
    if (what === 'stop' && !isExempt && isLast && needsBootstrap && isBootstrapped)
      return {
        law: 4,
        kind: 'bootstrap',
        text: `a planned stop takes ${member}, the last member that runs, so the cluster needs a bootstrap`
      }
    if (what === 'started') running.set(member, sender)
    if (what === 'removed') removed.add(member)
    if ((what === 'exited' || what === 'removed') && running.delete(member)) exitedAtMs = atMs
    isBootstrapped = running.size > 0 && (isBootstrapped || what === 'serving')
  }
  return undefined
}
