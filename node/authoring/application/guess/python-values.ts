/** Evaluates the expressions that are usual in Django's settings: strings, paths, dictionaries and defaults of environment variables. */
import { dirname, isAbsolute, join } from 'node:path'
import { isToken, parsePython, splitAt, type Token, textOf } from './python-syntax.ts'

/** A value is null if only Python could tell it. */
export type Value = string | boolean | Value[] | Map<string, Value> | null

export interface Scope {
  lookUp(name: string): Value
  /** Is told of each environment variable that an expression reads, and whether the expression fails without it. */
  read(variable: string, isRequired: boolean): void
}

const OPTIONAL_READER = /^(os\.)?(environ\.get|getenv)$/
/** The functions of django-environ and python-decouple, which fail if a variable without a default is missing. */
const STRICT_READER = /^(env(\.\w+)?|config)$/
const DATABASE_READER = /^(env\.db(_url)?|dj_database_url\.config)$/
const PATH_FUNCTION = /^((pathlib\.)?Path|str|(os\.)?(path\.)?(join|abspath|realpath|normpath|fspath))$/
const PATH_METHODS = ['resolve', 'absolute', 'as_posix', 'joinpath']

const areStrings = (values: readonly Value[]): values is string[] => values.every((one) => typeof one === 'string')
const concatenate = (parts: readonly Value[]): Value => (areStrings(parts) ? parts.join('') : null)

function joinPaths(parts: readonly Value[]): Value {
  if (parts.length === 0 || !areStrings(parts)) return null
  return parts.reduce((path, part) => (isAbsolute(part) ? part : join(path, part)))
}

const ascend = (path: Value | undefined, levels = 1): Value =>
  typeof path === 'string' ? join(dirname(path), '../'.repeat(levels - 1), '.') : null

export function evaluate(tokens: readonly Token[], scope: Scope): Value {
  const has = (text: string): boolean => tokens.some((token) => isToken(token, text))
  const operands = (operator: string): Value[] => splitAt(tokens, operator).map((part) => evaluate(part, scope))
  if (has('if') || has('for')) return null
  if (has('or')) return operands('or').find((value) => value !== null) ?? null
  if (has('+')) return concatenate(operands('+'))
  if (has('/')) return joinPaths(operands('/'))
  const last = tokens.at(-1)
  const head = tokens.slice(0, -1)
  if (last === undefined) return null
  if (tokens.every(({ kind }) => kind === 'string')) return concatenate(tokens.map((one) => evaluateAtom(one, scope)))
  if (head.length === 0) return evaluateAtom(last, scope)
  if (last.kind !== 'group') {
    // The receiver is evaluated for the variables that it reads, too.
    const receiver = evaluate(head.slice(0, -1), scope)
    return last.text === 'parent' ? ascend(receiver) : null
  }
  return last.text === '(' ? evaluateCall(head, last.tokens, scope) : evaluateItem(head, last.tokens, scope)
}

function evaluateAtom(token: Token, scope: Scope): Value {
  if (token.kind === 'string') return token.isFormatted ? evaluateFormatted(token.text, scope) : token.text
  if (token.kind !== 'group')
    return /^(True|False)$/.test(token.text) ? token.text === 'True' : scope.lookUp(token.text)
  if (token.text === '(') return evaluate(token.tokens, scope)
  const items = splitAt(token.tokens, ',')
  if (token.text === '[') return items.map((item) => evaluate(item, scope))
  const entries = items.map((item) => splitAt(item, ':').map((part) => evaluate(part, scope)))
  return new Map(entries.map(([key, value = null]) => [String(key), value]))
}

function evaluateFormatted(text: string, scope: Scope): Value {
  const evaluateField = (field: string): Value => evaluate(parsePython(field)[0]?.tokens ?? [], scope)
  return concatenate(text.split(/\{([^{}]*)\}/).map((part, at) => (at % 2 === 0 ? part : evaluateField(part))))
}

function evaluateItem(container: readonly Token[], key: readonly Token[], scope: Scope): Value {
  if (/^(os\.)?environ$/.test(textOf(container)) && key[0]?.kind === 'string') scope.read(textOf(key), true)
  if (container.at(-1)!.text !== 'parents' || !/^\d$/.test(textOf(key))) {
    evaluate(container, scope)
    return null
  }
  return ascend(evaluate(container.slice(0, -2), scope), Number(textOf(key)) + 1)
}

function evaluateCall(callee: readonly Token[], argumentTokens: readonly Token[], scope: Scope): Value {
  const name = textOf(callee)
  const all = splitAt(argumentTokens, ',')
  const values = all.filter((one) => !isToken(one[1], '=')).map((one) => evaluate(one, scope))
  const named = all.find((one) => isToken(one[0], 'default') && isToken(one[1], '='))
  const fallback = named === undefined ? values[1] : evaluate(named.slice(2), scope)
  if ([OPTIONAL_READER, STRICT_READER, DATABASE_READER].some((reader) => reader.test(name))) {
    const variable = values[0] ?? (DATABASE_READER.test(name) ? 'DATABASE_URL' : null)
    if (typeof variable === 'string') scope.read(variable, fallback === undefined && !OPTIONAL_READER.test(name))
    return fallback ?? null
  }
  if (name === 'dj_database_url.parse') return values[0] ?? null
  if (PATH_FUNCTION.test(name)) return joinPaths(values)
  if (/^(os\.)?(path\.)?dirname$/.test(name)) return ascend(values[0])
  const receiver = evaluate(callee.slice(0, -2), scope)
  return PATH_METHODS.includes(callee.at(-1)!.text) ? joinPaths([receiver, ...values]) : null
}
