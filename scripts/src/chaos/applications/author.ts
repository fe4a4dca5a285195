/** The author of one application, who keeps every migration and makes no mistake that would lose a row. */
import { cpSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Repository } from '../../../../test/harness/repository.ts'
import type { Application, Change, Defect, Habits } from './episode.ts'
import { hostName, SECRETS_FILE } from './hosts.ts'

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

/** With a file of this size, an application counts as large (SPEC Y43). */
const BALLAST_BYTES = 8 * 2 ** 20

/** The editions take turns to start their worker directly, through a pipe and below a shell, and alternate between two signals. */
const WORKER_ENDINGS = ['', ' | cat', '; exit $?']
const stopSignalOf = (edition: number): string => (edition % 2 === 0 ? 'SIGTERM' : 'SIGINT')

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
  readonly #application: Application
  readonly #habits: Habits

  constructor(application: Application, habits: Habits) {
    this.directory = resolve(application.toLowerCase())
    this.#application = application
    this.#habits = habits
    cpSync(join(import.meta.dirname, 'service'), this.directory, { recursive: true })
    if (habits.isLarge === true) new Repository(this.directory).write({ ballast: Buffer.alloc(BALLAST_BYTES) })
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
      ballastBytes: this.#habits.isLarge === true ? BALLAST_BYTES : undefined,
      migratesAtStart: this.#habits.migrates === 'start',
      stopSignal: stopSignalOf(edition.number),
      hasBrokenWorker: defect?.kind === 'worker',
      hasErrors: defect?.kind === 'errors',
      // Each key begins with the name of its host.
      failsOn: defect?.kind !== 'fails' ? null : defect.host === null ? '' : hostName(defect.host)
    }
    rmSync(join(this.directory, 'own'), { recursive: true, force: true })
    new Repository(this.directory).commit(`[edition ${edition.number}]`, {
      [`own/${edition.number}`]: '',
      'edition.json': JSON.stringify(code),
      'upstart-service.yaml': JSON.stringify(this.#describe(edition), null, 2)
    })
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
