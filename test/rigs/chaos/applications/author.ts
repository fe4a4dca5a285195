/** The author of one application, who keeps every migration and makes no mistake that would lose a row. */

import { cpSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Repository } from '../../../harness/repository.ts'
import { writeCode } from './code.ts'
import type { Application, Change, Defect, Habits } from './episode.ts'
import { hostName, SECRETS_FILE } from './hosts.ts'
import { readCommittedTree, type Tree } from './tree-law.ts'
import { volumeOf } from './volume-law.ts'

/** The schema and the `data` of one commit. */
export interface Edition {
  number: number
  tables: readonly string[]
  format: number
  /** The entries of `data`. The last one has the rows. */
  databases: readonly string[]
  /** The former entries of `data`, which `scratch` lists. */
  dropped: readonly string[]
}

const FIRST: Edition = { number: 1, tables: ['table1'], format: 0, databases: ['rows-1.db'], dropped: [] }

/** The editions take turns to start their worker directly, through a pipe and below a shell, and alternate between two signals. */
const WORKER_ENDINGS = ['', ' | cat', '; exit $?']
const stopSignalOf = (edition: number): string => (edition % 2 === 0 ? 'SIGTERM' : 'SIGINT')

/** Every third commit moves the volume into a directory that the next commit deletes. */
const volumePathOf = (edition: number): string => (edition % 3 === 0 ? `own/${edition}/uploads` : 'uploads')

function applyChange(last: Edition, change: Change): Edition {
  const number = last.number + 1
  const [older, newer] = last.databases
  if (change === 'table') return { ...last, number, tables: [...last.tables, `table${number}`] }
  if (change === 'format') return { ...last, number, format: number }
  if (change === 'text') return { ...last, number }
  if (newer === undefined) return { ...last, number, databases: [older!, `rows-${number}.db`] }
  return { ...last, number, databases: [newer], dropped: [...last.dropped, older!] }
}

export class Author {
  readonly directory: string
  readonly editions: Edition[] = []
  /** The files of each commit, by its number. */
  readonly trees = new Map<number, Tree>()
  readonly #application: Application
  readonly #habits: Habits

  constructor(application: Application, habits: Habits) {
    this.directory = resolve(application.toLowerCase())
    this.#application = application
    this.#habits = habits
    cpSync(join(import.meta.dirname, 'service'), this.directory, { recursive: true })
    this.#commit(FIRST, null)
  }

  get newest(): Edition {
    return this.editions.at(-1)!
  }

  commit(change: Change, defect: Defect | null): void {
    this.#commit(applyChange(this.newest, change), defect)
  }

  /** Finds the commit of a release by its description in the upgrade log, which has the commit's subject. */
  editionOf(description: string): Edition {
    const found = this.editions.find(({ number }) => description.includes(`[edition ${number}]`))
    if (found === undefined) throw new Error(`"${description}" describes no commit of ${this.#application}`)
    return found
  }

  #commit(edition: Edition, defect: Defect | null): void {
    this.editions.push(edition)
    const code = {
      ...edition,
      database: edition.databases.at(-1),
      volume: this.#habits.hasVolume === true ? volumePathOf(edition.number) : undefined,
      migratesAtStart: this.#habits.migrates === 'start',
      stopSignal: stopSignalOf(edition.number),
      hasBrokenWorker: defect?.kind === 'worker',
      hasErrors: defect?.kind === 'errors',
      // Each key begins with the name of its host.
      failsOn: defect?.kind !== 'fails' ? null : defect.host === null ? '' : hostName(defect.host)
    }
    const repository = new Repository(this.directory)
    writeCode(repository, edition.number, this.#habits.isLarge === true)
    repository.commit(`[edition ${edition.number}]`, {
      'edition.json': JSON.stringify(code),
      'upstart-service.yaml': JSON.stringify(this.#describe(edition), null, 2)
    })
    this.trees.set(edition.number, readCommittedTree(repository))
  }

  #describe({ number, databases, dropped }: Edition): object {
    const { migrates, isRehearsed, hasWorker, skipsNoopMigrate } = this.#habits
    const run = (command: string): string => `node --no-warnings main.mjs ${command}`
    return {
      name: this.#application,
      command: run('serve'),
      ...(hasWorker && {
        workers: {
          jobs: {
            command: run('work') + WORKER_ENDINGS[number % WORKER_ENDINGS.length],
            label: 'jobs=here',
            stopSignal: stopSignalOf(number)
          }
        }
      }),
      hosts: this.#application === 'Mail' ? 'one' : 'each',
      secrets: { file: resolve(this.directory, '..', SECRETS_FILE), names: ['TOKEN'] },
      data: databases,
      ...(this.#habits.hasVolume && { volumes: { [volumePathOf(number)]: volumeOf(this.#application) } }),
      ...(this.#habits.hasScratchTable && { scratchTables: ['table1'] }),
      // Without the companion files of a database, a late host would halt before it had to decide anything.
      ...(dropped.length > 0 && { scratch: dropped.map((name) => `${name}*`) }),
      ...(migrates !== 'start' && { migrate: run('migrate'), skipNoopMigrate: skipsNoopMigrate }),
      ...(migrates === 'with-revert' && { revert: run('revert') }),
      // Under the default constraints, an offline host or one without Mail would hold up the releases on the others.
      schedule: {
        when: 'immediately',
        constraints: isRehearsed ? [{ guard: { failedAbove: 0, ...(hasWorker && { unhealthyAbove: 0 }) } }] : []
      },
      rehearse: isRehearsed ? 'all' : 'none'
    }
  }
}
