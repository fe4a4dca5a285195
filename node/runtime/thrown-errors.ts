/**
 * Errors of hosted code as their author needs them (SPEC H13): the stack by lines of the sources, and the text of the line that threw.
 * They go to the log of the peer that hosts the code. Callers receive the message only.
 */
import { existsSync, readFileSync } from 'node:fs'
import { findSourceMap } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { inspect, types } from 'node:util'
import { CALL_ERROR_NAMES, CallError } from '../../src/errors.ts'
import type { Value } from '../../src/versions/author-api.ts'
import { type Log, RateLimit } from '../host-protocol/log-throttle.ts'
import type { FailedCall } from './object-runtime.ts'

/** An object may answer by errors thousands of times a second, and the stack of each takes 50 µs. */
const ERRORS_PER_SECOND = 10
const ERRORS_AT_ONCE = 50
const MAX_LINE_TEXT = 200
/** A bundle is unpacked into a directory named by its hash. */
const BUNDLE = /^(.*\/)[0-9a-f]{64}\//
const POSITION = /(?:file:\/\/)?([^\s()]+):(\d+):(\d+)\)?$/
const SHOWN = { depth: 2, maxArrayLength: 16, maxStringLength: 1024, breakLength: 120, customInspect: false } as const
const ON_ONE_LINE = { ...SHOWN, breakLength: Number.POSITIVE_INFINITY } as const
/** Causes of causes that are shown, as many as `inspect` prints. */
const MAX_CAUSES = 3
/** Directories of this program's own code. */
const OWN = ['src', 'node', 'dist'].map((name) => `${join(import.meta.dirname, '../..', name)}/`)

/** Whether a line of a stack is in node, or in this program: also in its copy in a bundle. */
const isForeign = (frame: string): boolean =>
  /\bnode:|\bupstart-peer:/.test(frame) || OWN.some((own) => frame.includes(own))

export class ThrownErrors {
  readonly #log: Log
  readonly #modules: () => readonly string[]
  readonly #showsValues: boolean
  readonly #limit = new RateLimit(ERRORS_PER_SECOND, ERRORS_AT_ONCE)

  /**
   * @param modules absolute paths of the hosted modules
   * @param showsValues whether the values of arguments are logged, which may be secret
   */
  constructor(log: Log, modules: () => readonly string[], showsValues = false) {
    this.#log = log
    this.#modules = modules
    this.#showsValues = showsValues
  }

  /** Logs an error with its stack. Errors that hosted code chose as its answer, such as `Disallowed`, are no fault. */
  report(what: string, error: unknown, call?: FailedCall): void {
    const thrown = thrownBy(error)
    if (thrown === undefined || !this.#limit.allows()) return
    const { refused } = this.#limit
    if (refused > 0) this.#log('further errors were not logged: too many', { count: refused })
    this.#log(what, { ...this.#fieldsOf(call), stack: stackOf(thrown, this.#modules()) })
  }

  #fieldsOf(call: FailedCall | undefined): Record<string, Value> {
    if (call === undefined) return {}
    const shown = call.args.map((one) => (this.#showsValues ? inspect(one, ON_ONE_LINE) : kindOf(one)))
    return { call: call.callId, arguments: `(${shown.join(', ')})` }
  }
}

/** The type of an argument and its size: characters, bytes, elements or fields. */
function kindOf(value: Value): string {
  if (typeof value === 'string') return `string of ${value.length}`
  if (value instanceof Uint8Array) return `bytes of ${value.length}`
  if (Array.isArray(value)) return `array of ${value.length}`
  if (value instanceof Date) return 'date'
  if (typeof value === 'object' && value !== null) return `object of ${Object.keys(value).length}`
  return value === null ? 'null' : typeof value
}

/** The error of the hosted code, without what the host wrapped around it; undefined for an answer by error. */
function thrownBy(error: unknown): unknown {
  const thrown = error instanceof CallError ? error.cause : error
  return thrown instanceof Error && CALL_ERROR_NAMES.has(thrown.name) ? undefined : thrown
}

const isError = (value: unknown): boolean => value instanceof Error || types.isNativeError(value)

/**
 * What is shown of an error: stack, `code` and causes. Its other properties may have secrets: clients of HTTP attach the request, with
 * its `Authorization`.
 */
function shownOf(error: unknown, causes: number = MAX_CAUSES): unknown {
  if (typeof error !== 'object' || error === null) return error
  const { name, message, stack, code, cause, errors } = error as Error & { code?: unknown; errors?: unknown }
  const isShort = (value: unknown): boolean => typeof value === 'string' || typeof value === 'number'
  const shownCode = isShort(code) ? { code } : {}
  if (!isError(error)) return { ...(isShort(message) ? { message } : {}), ...shownCode }
  const hidden: Record<string, unknown> = { name, message, stack }
  if (causes > 0 && cause !== undefined) hidden['cause'] = shownOf(cause, causes - 1)
  if (causes > 0 && Array.isArray(errors))
    hidden['errors'] = errors.slice(0, SHOWN.maxArrayLength).map((one) => shownOf(one, causes - 1))
  const properties = (of: object, enumerable: boolean): [string, PropertyDescriptor][] =>
    Object.entries(of).map(([key, value]) => [key, { value, enumerable }])
  // Of the same class, by which it is named.
  return Object.create(
    Object.getPrototypeOf(error),
    Object.fromEntries([...properties(hidden, false), ...properties(shownCode, true)])
  )
}

/** The error as node prints it, with its causes, by lines of the author's sources. Frames of this program are left out. */
export function stackOf(error: unknown, modules: readonly string[]): string {
  const found = positionOf(error, modules)
  const lines = inspect(shownOf(error), SHOWN)
    .split('\n')
    .filter((line) => !/^ +at /.test(line) || !isForeign(line))
  const at = found === undefined ? -1 : lines.findIndex((line) => line.includes(`${found.file}:${found.line}:`))
  if (at >= 0 && found!.text !== '') lines[at] += `: ${found!.text}`
  return shortened(lines.join('\n'), modules)
}

/** Paths in a bundle are shown relative to it, as the author knows them. */
function shortened(text: string, modules: readonly string[]): string {
  const found = modules.flatMap((module) => [BUNDLE.exec(module) ?? []].filter(({ length }) => length > 0))
  const without = (short: string, [directory, path]: [directory: string, path: string]) =>
    short.replaceAll(`file://${directory}`, path).replaceAll(directory, path)
  const inBundles = found.reduce((short, [bundle]) => without(short, [bundle!, '']), text)
  return found.reduce((short, [, above]) => without(short, [above!, '../']), inBundles)
}

/** The innermost line of hosted code in the stack of an error, with its text; undefined if there is none. */
export function positionOf(
  error: unknown,
  modules: readonly string[]
): { file: string; line: number; text: string } | undefined {
  const frames = error instanceof Error ? String(error.stack).split('\n') : []
  for (const frame of frames) {
    const [, path, line, column] = (/^ +at /.test(frame) && POSITION.exec(frame)) || []
    if (path === undefined || isForeign(frame)) continue
    const file = frame.includes('file://') ? fileURLToPath(`file://${path}`) : path
    return { file, line: Number(line), text: textOf(file, Number(line), Number(column), modules) }
  }
  return undefined
}

/** Sources do not travel, so that the text comes from the line that was built from theirs. */
function textOf(file: string, line: number, column: number, modules: readonly string[]): string {
  const brief = (text = '') => text.trim().slice(0, MAX_LINE_TEXT)
  if (existsSync(file)) return brief(readFileSync(file, 'utf8').split('\n')[line - 1])
  const source = pathToFileURL(file).href
  for (const module of modules) {
    const map = findSourceMap(module)
    if (map === undefined) continue
    const found = readFileSync(module, 'utf8')
      .split('\n')
      .findLast((text, at) => {
        const origin = map.findEntry(at, Math.max(0, text.search(/\S/)))
        if (!('originalSource' in origin) || origin.originalSource !== source) return false
        return origin.originalLine === line - 1 && origin.originalColumn < column
      })
    if (found !== undefined) return brief(found)
  }
  return ''
}
