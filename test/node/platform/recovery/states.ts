/** Builds the states of a service on disk, and recovers one from another in the test's process. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { itemOf, type Lack } from '../../../../node/peer/status/applications/recovery-report.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { Recovery } from '../../../../node/platform/recovery/state/inspection.ts'

const COUNTS = ['missing', 'blanked', 'differing', 'returned', 'edited', 'doubtful', 'forbidden', 'obstacle'] as const

/** Returns the counts that are not zero, by item. */
export const summarize = (lacks: Lack[]) =>
  Object.fromEntries(
    lacks.map((lack) => [
      itemOf(lack),
      Object.fromEntries(COUNTS.flatMap((one) => (lack[one] ? [[one, lack[one]]] : [])))
    ])
  )

/** The present state of one service. `keep` turns a copy of it into an earlier state. */
export class States implements Disposable {
  readonly top = mkdtempSync(join(tmpdir(), 'recovery-'))
  readonly present = join(this.top, 'present')
  readonly #kept: string[] = []

  /** @param data that of an application's service file. Without it, the service is a class. */
  constructor(data?: string[]) {
    mkdirSync(this.path(''), { recursive: true })
    new ObjectState(this.present).close()
    if (data !== undefined) this.declare(data)
  }

  declare(data: string[]) {
    writeMigration(this.path(''), { archive: '', data })
  }

  path(file: string) {
    return join(this.present, 'files/object', file)
  }

  sql(statements: string, file = 'app.db') {
    using database = new DatabaseSync(this.path(file), { enableForeignKeyConstraints: false })
    database.exec(statements)
    return this
  }

  rows(query: string, file = 'app.db') {
    using database = new DatabaseSync(this.path(file))
    return database.prepare(query, { returnArrays: true }).all()
  }

  write(files: Record<string, string | null>) {
    for (const [file, contents] of Object.entries(files)) {
      mkdirSync(dirname(this.path(file)), { recursive: true })
      if (contents === null) rmSync(this.path(file), { recursive: true })
      else writeFileSync(this.path(file), contents)
    }
    return this
  }

  read(file: string) {
    return readFileSync(this.path(file), 'utf8')
  }

  put(entries: Record<string, any>) {
    const store = new ObjectState(this.present, { bulk: true })
    for (const [key, value] of Object.entries(entries))
      if (value === undefined) store.space('object').delete(key)
      else store.space('object').put(key, value)
    store.close()
    return this
  }

  entries() {
    using store = new ObjectState(this.present)
    return Object.fromEntries(store.space('object').entries())
  }

  keep() {
    this.#kept.push(this.#copy())
    return this
  }

  /** Surveys a snapshot. `unchangedSince` stands for the second state that was kept. */
  survey(only: string[] = [], more = {}) {
    const [earlier, since] = this.#kept
    return new Recovery({
      ...{ earlier: earlier!, present: this.present, snapshot: this.#copy() },
      since: 'unchangedSince' in more ? since : undefined,
      selection: { only, ...more },
      ...{ work: this.top, reserveBytes: 0 }
    })
  }

  async recover(only: string[], more = {}) {
    return summarize(await this.survey(only, more).putBack(this.present, 2))
  }

  #copy() {
    const copy = mkdtempSync(join(this.top, 'copy-'))
    cpSync(this.present, copy, { recursive: true, preserveTimestamps: true, verbatimSymlinks: true })
    return copy
  }

  [Symbol.dispose]() {
    rmSync(this.top, { recursive: true, force: true })
  }
}
