/**
 * Formats errors from hosted code for the code's author, with a source-mapped stack trace and the text of the line
 * that threw. These details go to the log of the hosting peer. Callers receive only the error message.
 */
import { existsSync, readFileSync } from 'node:fs'
import { findSourceMap } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { inspect, types } from 'node:util'
import { CALL_ERROR_NAMES, CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { LinkFailure } from '../../../src/versions/execution.ts'
import { type Log, RateLimit } from '../process-protocol/log-throttle.ts'
import type { FailedCall } from './object-runtime.ts'

/** Logging is rate-limited, because an object may throw thousands of errors per second and each stack trace takes 50 µs to format. */
const ERRORS_PER_SECOND = 10
const ERRORS_AT_ONCE = 50
const MAX_LINE_TEXT = 200
/** Matches the directory of an unpacked bundle, which is named after the bundle's hash. */
const BUNDLE = /^(.*\/)[0-9a-f]{64}\//
/** Matches a stack frame. Its file is a URL, or a path that may contain spaces and parentheses. Evaluated code is named last. */
const POSITION = /^ +at (?:.*\(eval at .*, |(?:.*? \(|async )??)((?:file:)?\/.*|[^\s()]+):(\d+):(\d+)\)?$/
const SHOWN = { depth: 2, maxArrayLength: 16, maxStringLength: 1024, breakLength: 120, customInspect: false } as const
const ON_ONE_LINE = { ...SHOWN, breakLength: Number.POSITIVE_INFINITY } as const
/** The maximum depth of nested causes to show. `inspect` does not print more than this. */
const MAX_CAUSES = 3
/** The directories that contain upstart-peer's own code, both as paths and as URLs. */
const OWN = ['src', 'node', 'dist']
  .map((name) => `${join(import.meta.dirname, '../../..', name)}/`)
  .flatMap((path) => [path, pathToFileURL(path).href])

/**
 * Returns whether a stack frame belongs to Node or to upstart-peer, including the parts of upstart-peer that are compiled
 * into bundles.
 */
const isForeign = (frame: string): boolean =>
  /\bnode:|\bupstart-peer:/.test(frame) || OWN.some((own) => frame.includes(own))

export class ThrownErrors {
  readonly #log: Log
  readonly #modules: () => readonly string[]
  readonly #showsValues: boolean
  readonly #limit = new RateLimit(ERRORS_PER_SECOND, ERRORS_AT_ONCE)

  /**
   * @param modules returns the absolute paths of the hosted modules
   * @param showsValues whether to log argument values, which may contain secrets
   */
  constructor(log: Log, modules: () => readonly string[], showsValues = false) {
    this.#log = log
    this.#modules = modules
    this.#showsValues = showsValues
  }

  /** Logs an error with its stack trace. Errors that the hosted code throws as a regular response, such as `Disallowed`, are not logged. */
  report(what: string, error: unknown, call?: FailedCall): void {
    const thrown = thrownBy(error)
    if (thrown === undefined || !this.#limit.allows()) return
    const { refused } = this.#limit
    if (refused > 0) this.#log('some errors were not logged because of the rate limit', { count: refused })
    const adapter = error instanceof LinkFailure && error.adapter !== undefined ? { link: error.link } : undefined
    this.#log(what, { ...adapter, ...this.#fieldsOf(call), stack: formatStack(thrown, this.#modules()) })
  }

  #fieldsOf(call: FailedCall | undefined): Record<string, Value> {
    if (call === undefined) return {}
    const shown = call.args.map((one) => (this.#showsValues ? inspect(one, ON_ONE_LINE) : describeArgument(one)))
    return { ...(call.caller && { caller: call.caller }), call: call.callId, arguments: `(${shown.join(', ')})` }
  }
}

/** Describes an argument by its type and its size in characters, bytes, elements or fields. */
function describeArgument(value: Value): string {
  if (typeof value === 'string') return `string of ${value.length}`
  if (value instanceof Uint8Array) return `bytes of ${value.length}`
  if (Array.isArray(value)) return `array of ${value.length}`
  if (value instanceof Date) return 'date'
  if (typeof value === 'object' && value !== null) return `object of ${Object.keys(value).length}`
  return value === null ? 'null' : typeof value
}

/** Unwraps the error that the hosted code threw. Returns undefined if the error is a regular response rather than a fault. */
function thrownBy(error: unknown): unknown {
  const thrown = error instanceof CallError ? error.cause : error
  return thrown instanceof Error && CALL_ERROR_NAMES.has(thrown.name) ? undefined : thrown
}

const isError = (value: unknown): boolean => value instanceof Error || types.isNativeError(value)

/**
 * Returns a copy of an error with only its stack, `code` and causes. Other properties may contain secrets: HTTP clients, for
 * example, attach the request with its `Authorization` header.
 */
function redactError(error: unknown, causes: number = MAX_CAUSES): unknown {
  if (typeof error !== 'object' || error === null) return error
  const { name, message, stack, code, cause, errors } = error as Error & { code?: unknown; errors?: unknown }
  const isShort = (value: unknown): boolean => typeof value === 'string' || typeof value === 'number'
  const shownCode = isShort(code) ? { code } : {}
  if (!isError(error)) return { ...(isShort(message) ? { message } : {}), ...shownCode }
  const hidden: Record<string, unknown> = { name, message, stack }
  if (causes > 0 && cause !== undefined) hidden['cause'] = redactError(cause, causes - 1)
  if (causes > 0 && Array.isArray(errors))
    hidden['errors'] = errors.slice(0, SHOWN.maxArrayLength).map((one) => redactError(one, causes - 1))
  const properties = (of: object, enumerable: boolean): [string, PropertyDescriptor][] =>
    Object.entries(of).map(([key, value]) => [key, { value, enumerable }])
  // Keep the prototype, because `inspect` prints the class name.
  return Object.create(
    Object.getPrototypeOf(error),
    Object.fromEntries([...properties(hidden, false), ...properties(shownCode, true)])
  )
}

/**
 * Formats an error and its causes as Node would, with positions in the author's sources. The frames of Node and
 * upstart-peer are omitted.
 */
export function formatStack(error: unknown, modules: readonly string[]): string {
  const found = positionOf(error, modules)
  const lines = inspect(redactError(error), SHOWN)
    .split('\n')
    .filter((line) => !/^ +at /.test(line) || !isForeign(line))
  const names = found === undefined ? [] : [found.file, pathToFileURL(found.file).href]
  const at = lines.findIndex((line) => names.some((name) => line.includes(`${name}:${found!.line}:`)))
  if (at >= 0 && found!.text !== '') lines[at] += `: ${found!.text}`
  return shortened(lines.join('\n'), modules)
}

/** Makes paths inside a bundle relative to the bundle, so that the author recognizes them. */
function shortened(text: string, modules: readonly string[]): string {
  const found = modules.flatMap((module) => [BUNDLE.exec(module) ?? []].filter(({ length }) => length > 0))
  const without = (short: string, [directory, path]: [directory: string, path: string]) =>
    short.replaceAll(pathToFileURL(directory).href, path).replaceAll(directory, path)
  const inBundles = found.reduce((short, [bundle]) => without(short, [bundle!, '']), text)
  return found.reduce((short, [, above]) => without(short, [above!, '../']), inBundles)
}

/** Returns the position and text of the innermost line of hosted code in an error's stack, or undefined if there is none. */
export function positionOf(
  error: unknown,
  modules: readonly string[]
): { file: string; line: number; text: string } | undefined {
  const frames = error instanceof Error ? String(error.stack).split('\n') : []
  for (const frame of frames) {
    const [, path, line, column] = POSITION.exec(frame) ?? []
    if (path === undefined || isForeign(frame)) continue
    const file = path.startsWith('file://') ? fileURLToPath(path) : path
    return { file, line: Number(line), text: readSourceLine(file, Number(line), Number(column), modules) }
  }
  return undefined
}

/** Returns the text of a source line. Bundles do not include the sources, so this falls back to the compiled line that maps to it. */
function readSourceLine(file: string, line: number, column: number, modules: readonly string[]): string {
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
