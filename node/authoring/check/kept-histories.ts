/**
 * Saves failing histories next to the author's sources. The next check runs the saved histories first, and
 * `--replay` replays one of them. Their directory is ignored by git, because the histories are only meant for local use.
 */

import { createHash } from 'node:crypto'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { stepsOf } from '../../../src/spec/histories/shorten.ts'
import { FAILED_BEFORE, type Step } from '../../../src/spec/histories/steps.ts'
import { decode, encode } from '../../base/encoding/cbor.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { type ClassReport, type KeptHistory, stepText } from './report.ts'

const DIRECTORY = '.upstart-check'
const SUFFIX = '.json'
const ID_LENGTH = 8

/** The error codes for a directory that is not writable, for example because it belongs to another user. */
const READ_ONLY = ['EACCES', 'EPERM', 'EROFS']

export class KeptHistories {
  readonly #directory: string

  /** @param sources the directory that contains `upgrade.ts` */
  constructor(sources: string) {
    this.#directory = join(sources, DIRECTORY)
  }

  async all(): Promise<KeptHistory[]> {
    const names = await readdir(this.#directory).catch(onCode([], 'ENOENT'))
    const found: KeptHistory[] = []
    for (const name of names.filter((one) => one.endsWith(SUFFIX)).sort()) {
      const path = join(this.#directory, name)
      try {
        const { class: className, steps } = JSON.parse(await readFile(path, 'utf8')) as { class: string; steps: string }
        const decoded = decode(Buffer.from(steps, 'base64')) as Step[]
        found.push({ id: name.slice(0, -SUFFIX.length), className, steps: decoded })
      } catch (cause) {
        throw new Refusal('Malformed', `${path} is not a valid history file`, { fix: 'delete the file', cause })
      }
    }
    return found
  }

  async one(id: string): Promise<KeptHistory> {
    const kept = await this.all()
    const found = kept.find((one) => one.id === id)
    if (found !== undefined) return found
    const known = kept.map((one) => one.id).join(', ') || 'none'
    throw new Refusal(
      'Usage',
      `--replay ${id}: there is no such history; the histories in ${this.#directory} are: ${known}`
    )
  }

  /**
   * Saves the histories that failed, and deletes the saved histories of classes that now pass. If a saved history failed again,
   * its path is added to the report.
   * @returns the id of the failing history for each class
   */
  async update(reports: readonly ClassReport[], before: readonly KeptHistory[]): Promise<Map<string, string>> {
    const ids = new Map<string, string>()
    for (const report of reports) {
      const { name, violation } = report.check?.passes.find((pass) => pass.violation !== null) ?? {}
      if (violation === undefined || violation === null) {
        for (const { id, className } of report.check === null ? [] : before)
          if (className === report.becomes) removeFile(join(this.#directory, id + SUFFIX))
        continue
      }
      const steps = encode(stepsOf(violation))
      const id = createHash('sha256').update(report.becomes).update(steps).digest('hex').slice(0, ID_LENGTH)
      const content = {
        class: report.becomes,
        violates: `${violation.rule}: ${violation.text}`,
        history: violation.lines.map((line) => stepText(line, report)),
        steps: Buffer.from(steps).toString('base64')
      }
      if (!(await this.#write(id + SUFFIX, `${JSON.stringify(content, null, 2)}\n`))) continue
      ids.set(report.becomes, id)
      if (name === FAILED_BEFORE) report.failedBefore = join(this.#directory, id + SUFFIX)
    }
    return ids
  }

  /** Writes a history file. Returns false if the directory is not writable. */
  async #write(name: string, text: string): Promise<boolean> {
    try {
      await mkdir(this.#directory, { recursive: true })
      await writeFile(join(this.#directory, '.gitignore'), '*\n')
      await writeFile(join(this.#directory, name), text)
      return true
    } catch (error) {
      return onCode(false, ...READ_ONLY)(error)
    }
  }
}
