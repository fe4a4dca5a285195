/** Judges for one application on one host that the installed tree equals the commit. git says what the commit has. */
import type { Repository } from '../../../harness/repository.ts'
import type { Breach } from '../breach.ts'

/** The mode, the type and the hash of each file, as `git ls-tree` prints them. */
export type Tree = Readonly<Record<string, string>>

/** What the application finds in its working directory, apart from its data and its volume. */
export interface Installation {
  /** The number of the commit whose code is running. */
  edition: number
  files: Tree
  modifiedAtMs: Readonly<Record<string, number>>
  /** Whether the application can write to the files of its volume. */
  hasVolume: boolean
}

export function readCommittedTree(repository: Repository): Tree {
  const lines = repository.git('ls-tree', '-r', 'HEAD').split('\n')
  return Object.fromEntries(lines.map((line) => line.split('\t').reverse()))
}

export class TreeLedger {
  readonly #place: string
  #last: Installation | undefined

  constructor(place: string) {
    this.#place = place
  }

  /** A restored backup has the times of its own day. */
  forgetTimes(): void {
    this.#last = undefined
  }

  judge(found: Installation, committed: Tree): Breach | undefined {
    const last = this.#last
    this.#last = found
    const place = `${this.#place} (edition ${found.edition})`
    const paths = Object.keys({ ...committed, ...found.files })
    const wrong = paths.filter((path) => found.files[path] !== committed[path])
    if (wrong.length > 0) {
      const [path] = wrong as [string]
      const example = `${path} is ${found.files[path] ?? 'absent'}, and should be ${committed[path] ?? 'absent'}`
      const text = `${place} differs from its commit in ${wrong.length} files, such as ${wrong.slice(0, 5).join(', ')}: ${example}`
      return { law: 1, kind: 'code is damaged', text }
    }
    if (last === undefined) return undefined
    // Browsers and compilers would keep what they have cached of such a file.
    const changed = paths.filter((path) => path in last.files && hashOf(last, path) !== hashOf(found, path))
    const stale = changed.find((path) => found.modifiedAtMs[path]! <= last.modifiedAtMs[path]!)
    if (stale === undefined) return undefined
    const text = `${place} has changed ${stale} since edition ${last.edition}, without giving it a later time`
    return { law: 1, kind: 'a changed file looks old', text }
  }
}

const hashOf = ({ files }: Installation, path: string): string => files[path]!.split(' ').at(-1)!
