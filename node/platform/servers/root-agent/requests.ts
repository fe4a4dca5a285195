/**
 * The requests that the agent accepts, and their framing (SPEC X31). The peer is not trusted, so a request must have exactly the
 * fields of its operation, and every field must match its pattern. No accepted name can pass for an option or contain a path.
 */
import type { Duplex } from 'node:stream'

export const SOCKET = '/run/upstart-agent.socket'
/** The size of the pieces in which a file is sent. */
export const CHUNK_BYTES = 512 * 1024
const MAX_LINE_LENGTH = 4 * CHUNK_BYTES

export const UNIT_NAME = /^[A-Za-z0-9][\w:.@-]{0,150}\.service$/
export const PACKAGE_NAME = /^[a-z0-9][a-z0-9+.-]{1,99}$/
export const ACCOUNT_NAME = /^\w[\w.-]{0,63}$/
const VERSION = /^\d[A-Za-z0-9.+:~-]{0,99}$/
const DIRECTORY_ID = /^[0-9a-f]{16}$/
const MAX_PACKAGES = 32
const MAX_WORDS = 64
const MAX_TEXT_LENGTH = 4000

/** The version of each package. */
export type Packages = Readonly<Record<string, string>>

/** What one version of a server consists of on a host. */
export interface Installation {
  packages: Packages
  /** The id of the directory with its files. */
  directory: string | null
  /** The replacement for the unit's `ExecStart`. Words that start with "./" refer to the directory. */
  command: readonly string[] | null
}

type Guard<Value> = (value: unknown) => value is Value

const matching =
  (pattern: RegExp): Guard<string> =>
  (value): value is string =>
    typeof value === 'string' && pattern.test(value)
const orNull =
  <Value>(guard: Guard<Value>): Guard<Value | null> =>
  (value): value is Value | null =>
    value === null || guard(value)
const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
const isString = (value: unknown): value is string => typeof value === 'string'
const isText = (value: unknown): value is string =>
  isString(value) && value.length <= MAX_TEXT_LENGTH && value.isWellFormed() && !/\p{Cc}/u.test(value)

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** Accepts a relative path that cannot leave its directory. */
const isPath = (value: unknown): value is string =>
  isText(value) && value.split('/').every((name) => name !== '' && name !== '.' && name !== '..')

const isPackages = (value: unknown): value is Packages =>
  isRecord(value) &&
  Object.keys(value).length <= MAX_PACKAGES &&
  Object.entries(value).every(([name, version]) => PACKAGE_NAME.test(name) && matching(VERSION)(version))

/** The program starts with "/" or "./", so it cannot carry one of systemd's prefixes, such as "+" or "!". */
const isCommand = (value: unknown): value is readonly string[] =>
  Array.isArray(value) &&
  value.length <= MAX_WORDS &&
  value.every(isText) &&
  matching(/^\.?\/[\w./+@-]+$/)(value[0]) &&
  isPath(value[0]!.replace(/^\.?\//, ''))

const INSTALLATION = { packages: isPackages, directory: orNull(matching(DIRECTORY_ID)), command: orNull(isCommand) }

/** The fields of each operation, in addition to `id`, `op` and `unit`. */
const FIELDS = {
  inspect: {},
  start: {},
  stop: {},
  reload: {},
  'reset-failed': {},
  journal: {},
  hooks: {},
  keep: { packages: isPackages },
  prepare: INSTALLATION,
  'prepare-rollback': { packages: isPackages, after: isPackages },
  compare: INSTALLATION,
  'compare-running': INSTALLATION,
  install: INSTALLATION,
  'find-directory': { directory: matching(DIRECTORY_ID) },
  'open-directory': { directory: matching(DIRECTORY_ID) },
  'add-directory': { path: isPath },
  'add-symlink': { path: isPath, target: isText },
  'add-file': { path: isPath, isExecutable: isBoolean },
  append: { base64: isString },
  'close-directory': {}
} as const

export type Operation = keyof typeof FIELDS
export type FieldsOf<Name extends Operation> = {
  [Field in keyof (typeof FIELDS)[Name]]: (typeof FIELDS)[Name][Field] extends Guard<infer Value> ? Value : never
}
export type Request = { [Name in Operation]: { id: number; op: Name; unit: string } & FieldsOf<Name> }[Operation]

/** @throws Error unless the message is a valid request */
export function parseRequest({ id, op, unit, ...fields }: Record<string, unknown>): Request {
  if (!isString(op) || !Object.hasOwn(FIELDS, op)) throw new Error('the agent does not know this operation')
  if (!matching(UNIT_NAME)(unit)) throw new Error('the request does not name a service unit')
  const guards: Readonly<Record<string, Guard<unknown>>> = FIELDS[op as Operation]
  if (Object.keys(fields).some((name) => !Object.hasOwn(guards, name)))
    throw new Error('the request has an unknown field')
  for (const [name, guard] of Object.entries(guards))
    if (!guard(fields[name])) throw new Error(`the request has no valid field "${name}"`)
  return { id, op, unit, ...fields } as Request
}

/** Calls `receive` with each line of JSON. A line that is too long, or is not an object, closes the connection. */
export function readMessages(stream: Duplex, receive: (message: Record<string, unknown>) => void): void {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (chunk: string) => {
    const lines = chunk.split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop()!
    for (const line of lines) {
      const message = line.length > MAX_LINE_LENGTH ? undefined : parseJson(line)
      if (!isRecord(message)) return void stream.destroy(new Error('a message is malformed'))
      receive(message)
    }
    if (rest.length > MAX_LINE_LENGTH) stream.destroy(new Error('a message is too long'))
  })
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

export function writeMessage(stream: Duplex, message: object): void {
  if (stream.writable) stream.write(`${JSON.stringify(message)}\n`)
}
