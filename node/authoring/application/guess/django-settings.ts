/** Reads a settings module of Django, and the modules that it imports, without running them. */
import { dirname, join } from 'node:path'
import type { Project } from './project.ts'
import { isToken, parsePython, type Token, textOf } from './python-syntax.ts'
import { evaluate, type Scope, type Value } from './python-values.ts'

export const findModule = (project: Project, path: string): string | undefined =>
  project.find(`${path}.py`, `${path}/__init__.py`)

const CREDENTIAL = /UR[LI]$|PASS/

/** Returns a copy of nested dictionaries in which one entry is replaced. */
function replaceEntry(container: Value, [key, ...deeper]: readonly string[], value: Value): Value {
  if (key === undefined) return value
  const entries = container instanceof Map ? container : new Map<string, Value>()
  return new Map([...entries, [key, replaceEntry(entries.get(key) ?? null, deeper, value)]])
}

export class DjangoSettings {
  /** The files that were read. The first one is the settings module. */
  readonly files: string[] = []
  /** The environment variables without which the settings fail, or have no secret key of their own. */
  readonly required = new Set<string>()
  /** The environment variables that the setting DATABASES reads, except for those that are optional. */
  readonly ofDatabases = new Set<string>()
  readonly #project: Project
  readonly #values = new Map<string, Value[]>()

  constructor(project: Project, file: string) {
    this.#project = project
    // This is Django's convention, in case the settings import the name.
    this.#values.set('BASE_DIR', [project.directory])
    this.#load(file, false)
  }

  /** Returns each value that a setting may have. There are several if the settings assign it under a condition. */
  possible(name: string): Value[] {
    return this.#values.get(name) ?? []
  }

  /** Returns the value of a setting, if it is certain. */
  get(name: string): Value {
    const [first = null, ...others] = this.possible(name)
    return others.every((other) => other === first) ? first : null
  }

  #load(file: string, isConditional: boolean): void {
    if (this.files.includes(file)) return
    this.files.push(file)
    for (const { isIndented, tokens } of parsePython(this.#project.read(file))) {
      if (isToken(tokens[0], 'from')) this.#import(file, tokens, isConditional || isIndented)
      else this.#assign(file, tokens, isConditional || isIndented)
    }
  }

  #import(file: string, tokens: readonly Token[], isConditional: boolean): void {
    if (!isToken(tokens.at(-1), '*')) return
    const [, dots, module] = /^(\.*)(.*)/s.exec(textOf(tokens.slice(1, -2)))!
    const base = dots === '' ? '.' : join(dirname(file), '../'.repeat(dots!.length - 1))
    const imported = findModule(this.#project, join(base, module!.replaceAll('.', '/')))
    if (imported !== undefined) this.#load(imported, isConditional)
  }

  #assign(file: string, tokens: readonly Token[], isConditional: boolean): void {
    const name = tokens[0]!.text
    const sign = tokens.findIndex((token) => isToken(token, '='))
    const before = this.possible(name)
    // A call such as DATABASES["default"].update(…) may change anything.
    if (sign < 0 && before.length > 0) this.#values.set(name, [...before, null])
    const keys = tokens.slice(1, sign).flatMap((token) => (token.kind === 'group' ? [textOf(token.tokens)] : []))
    const isAnnotated = isToken(tokens[1], ':')
    if (sign < 0 || (!isAnnotated && keys.length !== sign - 1)) return
    const scope: Scope = {
      lookUp: (other) => (other === '__file__' ? join(this.#project.directory, file) : this.get(other)),
      read: (variable, isRequired) => {
        const isNeeded = name === 'DATABASES' && (isRequired || CREDENTIAL.test(variable))
        if (isNeeded || variable === 'DATABASE_URL') this.ofDatabases.add(variable)
        if ((isRequired && !isConditional) || name === 'SECRET_KEY') this.required.add(variable)
      }
    }
    const value = evaluate(tokens.slice(sign + 1), scope)
    const after = replaceEntry(before.at(-1) ?? null, isAnnotated ? [] : keys, value)
    this.#values.set(name, isConditional ? [...before, after] : [after])
  }
}
