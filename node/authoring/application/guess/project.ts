/** Reads the files of the project that `init --app` describes. A file that cannot be read never passes for a missing one. */

import { existsSync, globSync, readFileSync, statSync } from 'node:fs'
import { join, matchesGlob, resolve } from 'node:path'
import { parse as parseToml, TomlError } from 'smol-toml'
import { hasCode, isSystemError } from '../../../../src/error-codes.ts'
import { attempt, Refusal } from '../../../../src/errors.ts'
import { decodeText, tryParseJson } from '../../../../src/text-decoding.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import { isFile } from '../../pack/programs/file-trees.ts'

/** Lock files are the largest files that are read. */
const MAX_BYTES = 32 * 1024 * 1024
const NOT_OWN = /(^|\/)(node_modules|packages|venv|vendor|tests?|fixtures)(\/|$)/

export class Project {
  readonly directory: string
  /** What could not be read, or had to be changed. */
  readonly notes = new Set<string>()
  /** The notes about guesses that may well be wrong. They are shown first. */
  readonly doubts = new Set<string>()

  constructor(directory: string) {
    this.directory = resolve(directory)
  }

  has(path: string): boolean {
    return existsSync(join(this.directory, path))
  }

  /** Returns the first of the paths that is a file. */
  find(...paths: string[]): string | undefined {
    return paths.find((path) => isFile(join(this.directory, path)))
  }

  /** Lists the project's own files that match a glob pattern. */
  list(pattern: string): string[] {
    const paths = globSync(pattern, { cwd: this.directory, exclude: (path) => NOT_OWN.test(path) })
    return paths.filter((path) => this.find(path) !== undefined).sort()
  }

  /** Returns the text with Unix line ends. It is empty if the file is missing, or if a note says why it cannot be read. */
  read(path: string): string {
    const bytes = this.#readBytes(path)
    if (bytes === undefined) return ''
    const text = attempt(() => decodeText(path, bytes))
    if (text instanceof Refusal) this.notes.add(`${text.problem}, so the file was read as Latin-1`)
    return (text instanceof Refusal ? bytes.toString('latin1') : text).replaceAll(/\r\n?/g, '\n')
  }

  /** Reads a file that a command names. It may as well be a large or compiled program, which needs no note and counts as empty. */
  readScript(path: string): string {
    if (!this.has(path) || statSync(join(this.directory, path)).size > MAX_BYTES) return ''
    const text = this.#readBytes(path)?.toString('latin1') ?? ''
    return text.includes('\0') ? '' : text
  }

  #readBytes(path: string): Buffer | undefined {
    const file = join(this.directory, path)
    try {
      const status = statSync(file)
      if (status.isDirectory()) return undefined
      if (status.isFile() && status.size <= MAX_BYTES) return readFileSync(file)
      this.noteUnread(path, status.isFile() ? 'it is too large' : 'it is not a regular file')
    } catch (error) {
      if (!isSystemError(error)) throw error
      if (!hasCode(error, 'ENOENT', 'ENOTDIR')) this.noteUnread(path, obstacle(error))
    }
    return undefined
  }

  /** Reads source code without the lines that are only a comment. */
  readCode(path: string): string {
    return this.read(path).replaceAll(/^[ \t]*(#|\/\/).*/gm, '')
  }

  readJson(path: string): unknown {
    const text = this.read(path)
    const value = tryParseJson(text)
    if (value === undefined && text !== '') this.noteUnread(path, 'it is not valid JSON')
    return value
  }

  readToml(path: string): unknown {
    try {
      return parseToml(this.read(path))
    } catch (error) {
      if (!(error instanceof TomlError)) throw error
      this.noteUnread(path, `line ${error.line} is not valid TOML`)
      return undefined
    }
  }

  /** @param rest completes the sentence, and says what to check */
  noteUnsure(rest: string): void {
    this.doubts.add(`I am not sure ${rest}`)
  }

  noteUnread(path: string, why: string): void {
    this.notes.add(`${path} could not be read, so nothing was guessed from it: ${why}`)
  }

  /** The patterns of the top-level .gitignore, without their leading slashes and without what means "everything below". */
  listIgnored(): string[] {
    if (this.#readBytes('.gitignore')?.includes(0)) {
      this.noteUnread('.gitignore', 'git does not read UTF-16 either, so save it as UTF-8')
      return []
    }
    const lines = this.read('.gitignore').match(/^[^#!\n].*/gm) ?? []
    return lines.map((line) => line.trim().replaceAll(/^\/|\/\**$/g, ''))
  }

  isIgnored(path: string): boolean {
    const parents = path.split('/').map((_, at, names) => names.slice(0, at + 1).join('/'))
    return this.listIgnored().some((pattern) => parents.some((one) => matchesGlob(one, pattern)))
  }
}
