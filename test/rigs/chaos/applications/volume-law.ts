/**
 * Judges that no file of a volume changes except through a client. No command is excused. Each write of a client appends its key to
 * a file of that name, so a rehearsal that replayed the write on the real volume would show too.
 */
import { lstatSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Repository } from '../../../harness/repository.ts'
import type { Breach } from '../breach.ts'
import type { Application } from './episode.ts'

/** The volume begins with files that a peer would remove, save or open if they were in the working directory. */
const FIRST_FILES = {
  marker: 'The application recognizes its volume by this file.',
  'server.pid': '4194303\n',
  'upload.tmp': 'a temporary file',
  'log/production.log': 'a log',
  '.cache/thumbnail': 'a cache',
  '__pycache__/module.pyc': 'a compiled module',
  'attached.db': 'SQLite format 3\0',
  'attached.db-wal': 'a WAL'
}

export const volumeOf = (application: Application): string => resolve('volumes', application.toLowerCase())

export class VolumeLedger {
  readonly directory: string
  /** The description of each entry that must stay as it is. */
  readonly #settled = new Map<string, string>()
  /** The keys of all writes, including those that were never acknowledged. */
  readonly #sent = new Set<string>()

  /** Creates the volume. */
  constructor(directory: string) {
    this.directory = directory
    new Repository(directory).write(FIRST_FILES)
    mkdirSync(join(directory, 'empty'))
    for (const name of this.#list()) this.#settled.set(name, this.#describe(name))
  }

  /** Call this before the request is sent. */
  expect(key: string): void {
    this.#sent.add(key)
  }

  acknowledge(key: string): void {
    this.#settled.set(key, this.#describe(key))
  }

  judge(): Breach | undefined {
    for (const name of new Set([...this.#settled.keys(), ...this.#list()])) {
      const fault = this.#findFault(name)
      if (fault !== undefined)
        return { law: 1, kind: 'the volume has changed', text: `${join(this.directory, name)} ${fault}` }
    }
    return undefined
  }

  #findFault(name: string): string | undefined {
    const before = this.#settled.get(name)
    const now = this.#describe(name)
    if (now === 'absent') return 'is missing'
    if (before !== undefined && before !== now) return `had ${before}, and now has ${now}`
    if (!this.#sent.has(name)) return before === undefined ? 'was not written by a client' : undefined
    const contents = readFileSync(join(this.directory, name), 'utf8')
    const isUnfinished = before === undefined && contents === ''
    return contents === name || isUnfinished ? undefined : `contains "${contents}", which no client has sent`
  }

  #list(): string[] {
    if (this.#describe('.') === 'absent') return []
    return ['.', ...readdirSync(this.directory, { recursive: true, encoding: 'utf8' })]
  }

  /** The time of the inode's last change shows every write. The clients change that of the volume's own directory. */
  #describe(name: string): string {
    const stats = lstatSync(join(this.directory, name), { bigint: true, throwIfNoEntry: false })
    if (stats === undefined) return 'absent'
    const identity = `inode ${stats.ino}, mode ${stats.mode.toString(8)}`
    return name === '.' ? identity : `${identity}, ${stats.nlink} links, ${stats.size} bytes, ctime ${stats.ctimeNs}`
  }
}
