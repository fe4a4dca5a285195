/**
 * Reads a program's host-specific environment variables. They are not included in the bundle, because every peer
 * receives the bundle. Instead, each host has a file with their values, in the format of systemd's `EnvironmentFile`.
 */

import { isUtf8 } from 'node:buffer'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { isManagedSecrets } from '../../../src/upgrade/managed-secrets.ts'
import type { ObjectProgram, TransformProgram } from '../../../src/upgrade/program.ts'
import { NotStarted } from '../../base/os/not-started.ts'

/**
 * Matches a comment or an assignment. A value consists of quoted parts, which may span several lines, followed by the rest of
 * the line, in which a backslash is the escape character.
 */
const ENTRY =
  /[#;][^\r\n]*|([^\s=][^=\r\n]*)(?:=((?:[ \t]*(?:'[^']*'?|"(?:\\[\s\S]|[^"\\])*"?))*)[ \t]*((?:\\[\s\S]|[^\\\r\n])*))?|=[^\r\n]*/g
const QUOTED = /'([^']*)'?|"((?:\\[\s\S]|[^"\\])*)"?/g
const NAME = /^[A-Za-z_]\w*$/

/** The variable that names the directory in which a practice peer has the files that a host has in /etc/upstart-peer. */
export const PRACTICE_SECRETS = 'UPSTART_PRACTICE_SECRETS'

/** Returns where this peer has a file that a version needs. That is the path itself, except for the secrets of a practice peer. */
export function locateSecrets(path: string, directory = process.env[PRACTICE_SECRETS]): string {
  if (directory === undefined || !isManagedSecrets(path)) return path
  const own = join(directory, basename(path))
  return existsSync(own) ? own : path
}

/**
 * Parses an environment file.
 * @param reader whose behaviour to follow. systemd ignores lines that start with `export` or with a byte order mark. Peers of
 * all releases accept them, and existing hosts may rely on that.
 */
export function parseVariables(text: string, reader: 'peer' | 'systemd' = 'peer'): Record<string, string> {
  const found: Record<string, string> = {}
  for (const { variable } of listAssignments(text, reader)) if (variable !== undefined) found[variable[0]] = variable[1]
  return found
}

/** A part of an environment file other than a comment. It has no `variable` if it is malformed, and is then ignored. */
interface Assignment {
  start: number
  end: number
  variable?: [name: string, value: string]
}

export function listAssignments(text: string, reader: 'peer' | 'systemd' = 'peer'): Assignment[] {
  // For systemd, the mark is a part of the first name, which makes that name invalid.
  const read = reader === 'peer' ? text : text.replace(/^\u{feff}/u, '?')
  return [...read.matchAll(ENTRY)].flatMap((match): Assignment[] => {
    const [written, key = '', quoted, rest = ''] = match
    if (/^[#;]/.test(written)) return []
    const place = { start: match.index, end: match.index + written.length }
    const name = reader === 'peer' ? key.trim().replace(/^export[ \t]+/, '') : key.trim()
    if (quoted === undefined || !NAME.test(name)) return [place]
    const parts = [...quoted.matchAll(QUOTED)].map(
      ([, plain, escaped = '']) => plain ?? escaped.replace(/\\([\\"$`])|\\\n/g, '$1')
    )
    return [{ ...place, variable: [name, parts.join('') + rest.replace(/\\[\r\n]|\\([\s\S])|[ \t]+$/g, '$1')] }]
  })
}

/** Returns the names of the variables in an environment file whose values are not valid UTF-8. */
export function listInvalidVariables(bytes: Buffer): string[] {
  if (isUtf8(bytes)) return []
  // Latin-1 keeps every byte.
  const values = parseVariables(bytes.toString('latin1').replace(/^\xef\xbb\xbf/, ''))
  return Object.keys(values).filter((name) => !isUtf8(Buffer.from(values[name]!, 'latin1')))
}

/** Formats variables as an environment file that systemd and peers parse identically. */
export const formatVariables = (variables: Iterable<readonly [name: string, value: string]>): string =>
  [...variables].map(([name, value]) => `${name}="${value.replace(/[\\"$`]/g, String.raw`\$&`)}"\n`).join('')

/** The fields of a program that determine its environment. */
export type WithVariables = Pick<Partial<ObjectProgram>, 'environment' | 'application'>

let overrides: Readonly<Record<string, string | undefined>> = {}

/** Changes the variables of all programs that this process starts from now on. A later call wins, and an undefined value removes its variable. */
export function overrideVariables(values: typeof overrides): void {
  overrides = { ...overrides, ...values }
}

/** Returns the variables that the author gives a program: those of its service file, and the host's secrets. */
export function programVariables({ application, environment }: WithVariables): Record<string, string> {
  const all = Object.entries({ ...application?.variables, ...hostVariables(environment), ...overrides })
  return Object.fromEntries(all.filter((one): one is [string, string] => one[1] !== undefined))
}

/**
 * Reads the program's environment file. Node cannot pass a value that is not valid UTF-8 to a process unchanged, so such a
 * variable is left out. `scripts/deploy/secrets.sh` imports this function from a host's own release, so it must keep its place.
 * @throws NotStarted, which blames no version, if the file cannot be read, or does not set a required variable to a valid value
 */
export function hostVariables(environment: TransformProgram['environment']): Record<string, string> {
  if (environment === undefined) return {}
  const { file, names } = environment
  let bytes: Buffer
  try {
    const path = locateSecrets(file)
    // The daemon reads the file too, and a FIFO or a device could block it forever.
    if (!statSync(path).isFile()) throw new Error('it is not a regular file')
    bytes = readFileSync(path)
  } catch (cause) {
    const [why, fix] = hasCode(cause, 'ENOENT')
      ? ['is missing on this host', `create it and set ${names.join(', ') || "the program's variables"}`]
      : [`cannot be read (${(cause as Error).message})`, 'make it readable by the account that the peer runs as']
    throw new NotStarted(`${file} ${why}`, { fix, cause })
  }
  const found = parseVariables(bytes.toString())
  for (const name of listInvalidVariables(bytes)) {
    if (names.includes(name))
      throw new NotStarted(`the value of ${name} in ${file} is not valid UTF-8`, { fix: 'save the file as UTF-8' })
    delete found[name]
  }
  const missing = names.filter((name) => found[name] === undefined)
  if (missing.length > 0)
    throw new NotStarted(`${file} does not set ${missing.join(', ')} on this host`, {
      fix: 'add the missing variables'
    })
  return found
}
