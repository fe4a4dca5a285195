/** Collects the problems that only this peer can see, for its status and for its annex (SPEC C50). */
import type { Fault } from '../../../../src/overlay/protocol/annex.ts'
import { isDerived, type OwnProblem, rowOf } from '../../status/problems/kinds.ts'
import { keyOf, Onsets, type Problem } from '../../status/problems/problem.ts'
import { toFault } from '../../status/problems/published-faults.ts'

/** Returns the problems that exist now. It is called for every status and in every report interval, so it must be cheap. */
export type ProblemSource = () => Iterable<OwnProblem>

/**
 * Polls the sources. A problem exists for as long as a source returns it. If several sources return the same kind and subject,
 * the source that was added last wins.
 */
export class OwnProblems {
  readonly #now: () => number
  readonly #settings: () => readonly Problem[]
  readonly #isRemoved: (object: string) => boolean
  readonly #sources: ProblemSource[] = []
  readonly #onsets = new Onsets()
  #published = new Map<string, Fault>()

  /**
   * @param now returns the wall-clock time in milliseconds
   * @param settings returns the settings that do not work. They win over all other sources, because they name the setting.
   * @param isRemoved says whether the service of an object has been removed, so that it has no problems
   */
  constructor(
    now: () => number,
    settings: () => readonly Problem[] = () => [],
    isRemoved: (object: string) => boolean = () => false
  ) {
    this.#isRemoved = isRemoved
    this.#now = now
    this.#settings = settings
  }

  add(source: ProblemSource): void {
    this.#sources.push(source)
  }

  current(): Problem[] {
    const found = this.#sources.flatMap((source) => [...source()])
    const open = [...found, ...this.#settings()].filter(({ subject }) => !this.#isRemoved(subject.object ?? ''))
    return this.#onsets.date(open, new Date(this.#now()).toISOString())
  }

  /**
   * Returns the faults for the annex, worst first, because the annex may not have room for all of them. Every change of an annex is
   * sent to all peers. A fault therefore keeps its text while only the numbers in it change, as those of a clock offset do.
   */
  faults(): Fault[] {
    const isDue = ({ kind, since }: Problem): boolean => {
      const row = rowOf(kind)
      const afterMs = isDerived(row) ? undefined : row.publishAfterMs
      return afterMs === undefined || this.#now() - Date.parse(since) >= afterMs
    }
    const plain = (fault: Fault): string => JSON.stringify({ ...fault, text: fault.text.replaceAll(/\d+/g, '#') })
    const faults = this.current()
      .filter(isDue)
      .map((problem): [string, Fault] => {
        const key = keyOf(problem)
        const fault = toFault(problem)
        const before = this.#published.get(key)
        return [key, before !== undefined && plain(before) === plain(fault) ? before : fault]
      })
    this.#published = new Map(faults)
    return [...this.#published.values()].sort((a, b) => Number(b.grade === 'bad') - Number(a.grade === 'bad'))
  }
}
