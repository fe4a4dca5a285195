/** What happened in an episode, and which laws were broken. */
import type { Premise } from './premises.ts'

export interface Breach {
  /** A law such as `law 2`, or a rule of the simulator such as `M13`. */
  rule: string
  /** Describes the failure without names or numbers. Failures of one kind are counted together, and shrinking keeps the kind. */
  kind: string
  atMs: number
  text: string
}

export class Journal {
  readonly lines: string[] = []
  /** The first breach of each rule. Later ones are usually its consequences. */
  readonly breaches: Breach[] = []
  readonly premises = new Set<Premise>()
  readonly #now: () => number

  constructor(now: () => number) {
    this.#now = now
  }

  note(text: string): void {
    this.lines.push(`${(this.#now() / 1000).toFixed(1).padStart(7)} s  ${text}`)
  }

  /** Records that the premise of a law has occurred. */
  meet(premise: Premise): void {
    this.premises.add(premise)
  }

  /** @param pattern the part of the failure that determines its kind */
  report(rule: string, text: string, pattern = text): void {
    if (this.breaches.some((one) => one.rule === rule)) return
    const kind = `${rule}: ${pattern.replaceAll(/P\d{7}/g, 'a member').replaceAll(/\d+/g, 'N')}`
    this.breaches.push({ rule, kind, atMs: this.#now(), text })
    this.note(`BREACH of ${rule}: ${text}`)
  }
}
