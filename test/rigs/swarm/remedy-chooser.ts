/**
 * Chooses which remedy of a status the operator follows next, in the simulator and on real peers. It chooses an option by its action,
 * and never by its words. It tries each option before it repeats one, and forces something only as a last resort.
 */
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { RemedyOption } from '../../../src/remedy.ts'

const MAX_TRIES = 2
/** These commands change nothing in the fleet. */
export const PASSIVE: ReadonlySet<string> = new Set(['init', 'logs', 'explain', 'findings', 'status', 'wait'])

export function isUsefulInSimulator({ action, steps }: RemedyOption): boolean {
  // No version loses data on purpose.
  if (action === 'accept') return false
  // The simulated hosts have neither ssh nor backups.
  if (['host replace', 'host add', 'host set'].includes(steps[0]?.command?.argv.slice(1, 3).join(' ') ?? ''))
    return false
  return steps.some(({ command }) => !PASSIVE.has(command?.argv[1] ?? ''))
}

export class RemedyChooser {
  readonly #tries = new Map<string, number>()
  readonly #urgentKind: string | undefined

  /** @param urgentKind the kind of problem whose options come before all others */
  constructor(urgentKind?: string) {
    this.#urgentKind = urgentKind
  }

  /** Returns undefined if no option is left. */
  choose(
    problems: readonly DescribedProblem[],
    applies: (problem: DescribedProblem, option: RemedyOption) => boolean
  ): { problem: DescribedProblem; option: RemedyOption } | undefined {
    const choices = problems.flatMap((problem) =>
      (problem.remedy ?? []).flatMap((option) => {
        const key = `${problem.key} ${option.action} ${option.steps.map(({ command }) => command?.argv)}`
        const tries = this.#tries.get(key) ?? 0
        // Every new version brings new problems, so the rank must not depend on the version.
        const isForOneMember = option.steps.some(({ command }) => command?.argv.includes('--host'))
        const sort = `${problem.kind} ${option.action} ${isForOneMember}`
        const usualRank = (this.#tries.get(sort) ?? 0) + (option.action === 'force' ? 0.5 : 0)
        const rank = problem.kind === this.#urgentKind ? -1 : usualRank
        return tries < MAX_TRIES && applies(problem, option) ? [{ problem, option, keys: [key, sort], rank }] : []
      })
    )
    const [choice] = choices.sort((a, b) => a.rank - b.rank)
    for (const key of choice?.keys ?? []) this.#tries.set(key, (this.#tries.get(key) ?? 0) + 1)
    return choice
  }
}
