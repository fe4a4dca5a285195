/** The service file as its user edits it. Edits are counted by comparing the result with what `init --app` wrote. */
import { readFileSync, writeFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { parse, stringify } from 'yaml'

type Settings = Record<string, unknown>

const isWithin = (path: string, entry: string): boolean => `${path}/`.startsWith(`${entry.replace(/\/$/, '')}/`)

export class ServiceFile {
  readonly #path: string
  readonly #generated: Settings
  readonly #settings: Settings

  constructor(path: string) {
    this.#path = path
    this.#generated = parse(readFileSync(path, 'utf8'))
    this.#settings = structuredClone(this.#generated)
  }

  /** The keys that differ from the generated file. */
  get edits(): string[] {
    const keys = Object.keys({ ...this.#generated, ...this.#settings })
    return keys.filter((key) => !isDeepStrictEqual(this.#generated[key], this.#settings[key]))
  }

  get text(): string {
    return readFileSync(this.#path, 'utf8')
  }

  get(key: string): unknown {
    return this.#settings[key] ?? undefined
  }

  set(key: string, value: unknown): void {
    this.#settings[key] = value
    writeFileSync(this.#path, stringify(this.#settings, { lineWidth: 0 }))
  }

  /** Sets a key only if the file has no value for it. */
  fill(key: string, value: unknown): void {
    if (this.get(key) === undefined) this.set(key, value)
  }

  /** Adds the paths that a list does not cover yet. */
  list(key: string, paths: readonly string[]): void {
    const listed = (this.get(key) ?? []) as string[]
    const missing = paths.filter((path) => !listed.some((entry) => isWithin(path, entry)))
    if (missing.length > 0) this.set(key, [...listed, ...missing])
  }

  /** Adds the variables that the file lacks. */
  define(variables: Readonly<Record<string, string>>): void {
    this.set('variables', { ...variables, ...(this.get('variables') as Settings | undefined) })
  }

  /** Makes `command` run a shell line first, unless it does so already. */
  prepend(line: string): void {
    const command = String(this.get('command'))
    if (!command.startsWith(line)) this.set('command', `${line} && ${command}`)
  }
}
