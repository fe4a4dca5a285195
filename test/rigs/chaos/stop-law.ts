/** Judges the toy server's journal by law 2, and by the clause of law 4 that only faults may make a bootstrap necessary. */
import { StopJudge } from '../../../sim/toy/stop-judge.ts'
import type { Breach } from './breach.ts'
import { HOOK_LIMIT_MS } from './services/sources.ts'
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
  /** The shortened minute after which a member that has failed counts. */
  minuteMs: number
  needsBootstrap: boolean
  /** Whether the recipe has an `afterAbort` hook. */
  canReverse: boolean
  /** The time up to which the journal is complete. */
  untilMs: number
}

/** A peer gives up on a server at the third failure of `alive`, which it runs at an interval that is not shortened. */
const PROBING_MS = 2 * 10_000 + 3 * HOOK_LIMIT_MS

export function judgeStops(evidence: StopEvidence): Breach | undefined {
  const { journal, exemptions, noticeMs, minuteMs, needsBootstrap, canReverse, untilMs } = evidence
  const judge = new StopJudge({ limit: 1, noticeMs, minuteMs, probingMs: PROBING_MS, canReverse })
  const judgeDrains = (atMs: number): Breach | undefined => {
    const text = judge.findOverdueDrain(atMs)
    return text === undefined ? undefined : { law: 2, kind: 'reversal', text }
  }
  const running = new Map<string, number | undefined>()
  const removed = new Set<string>()
  const countRunning = (): number => [...running.keys()].filter((member) => !removed.has(member)).length
  let exitedAtMs = Number.POSITIVE_INFINITY
  let isBootstrapped = false
  for (const seen of journal) {
    const { member, what, atMs, process: sender } = seen
    // The tester notices an exit late, so the member may have started its next process by then.
    if (what === 'exited' && running.get(member) !== sender) continue
    const overdue = judgeDrains(atMs)
    if (overdue !== undefined) return overdue
    const isExempt =
      ('isExempt' in seen && seen.isExempt === true) ||
      exemptions.some((one) => one.member === member && one.fromMs <= atMs && atMs <= one.untilMs)
    const text = judge.observe({ ...seen, ...{ isExempt } })
    if (text !== undefined) return { law: 2, kind: what, text }
    const isLast = countRunning() === 1 && !removed.has(member) && atMs >= exitedAtMs + noticeMs
    if (what === 'stop' && !isExempt && isLast && needsBootstrap && isBootstrapped)
      return {
        law: 4,
        kind: 'bootstrap',
        text: `a planned stop takes ${member}, the last member that runs, so the cluster needs a bootstrap`
      }
    const before = countRunning()
    if (what === 'started') running.set(member, sender)
    if (what === 'exited') running.delete(member)
    if (what === 'removed') removed.add(member)
    // A host that is brought back runs in the cluster from its start, which is before the tester sees it in a roster.
    if (what === 'added' || (what === 'started' && seen.isListed === true)) removed.delete(member)
    if (countRunning() < before) exitedAtMs = atMs
    isBootstrapped = countRunning() > 0 && (isBootstrapped || (what === 'serving' && !removed.has(member)))
  }
  return judgeDrains(untilMs)
}
