/** Reads the file in which root lists what the peer may manage (SPEC X31). `upstart host add --manage` writes that file. */
import { closeSync, constants, existsSync, fstatSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { locateSyntaxError } from './json-position.ts'
import { ACCOUNT_NAME, isRecord, PACKAGE_NAME, parseJson } from './requests.ts'
import type { System } from './system.ts'

/** The file is not in /etc/upstart-peer, because a restore fills that directory from a backup that the peer's user can write. */
export const GRANTS_FILE = '/etc/upstart-agent.json'

/** The entry of one unit. The file maps the name of each unit to its entry. */
export interface Grant {
  packages: string[]
  /** The account that runs hooks. @default the unit's `User` */
  hookUser?: string
}

/** Root's file lacks something that a request needs. The peer builds the command that adds it. */
export class MissingGrant extends Error {
  readonly missing: { packages: string[]; hookUser: boolean }

  constructor(problem: string, missing: Partial<MissingGrant['missing']> = {}) {
    super(problem)
    this.missing = { packages: [], hookUser: false, ...missing }
  }
}

/** The keys of an entry, each with a pattern for its misspellings. Any other key is a note, which release 0.4.0 allowed too. */
const KEYS: Readonly<Record<keyof Grant, RegExp>> = { packages: /^pa[ck]|^pkg|kage/i, hookUser: /^hoo?k|user/i }

export const listUnknownKeys = (entry: object): string[] =>
  Object.keys(entry).filter((key) => !Object.hasOwn(KEYS, key))

const isName = (name: unknown, pattern: RegExp): boolean => typeof name === 'string' && pattern.test(name)

function describeMistake(entry: unknown): string | undefined {
  if (!isRecord(entry)) return 'is not a JSON object'
  for (const key of listUnknownKeys(entry)) {
    const [meant] = Object.entries(KEYS).find(([, pattern]) => pattern.test(key)) ?? []
    if (meant !== undefined) return `has the unknown key ${JSON.stringify(key)}, which probably means "${meant}"`
  }
  const { packages, hookUser = 'default' } = entry
  if (!Array.isArray(packages)) return 'has no list "packages"'
  const wrong = packages.find((one) => !isName(one, PACKAGE_NAME))
  if (wrong !== undefined) return `lists ${JSON.stringify(wrong)}, which is not the name of a package`
  return isName(hookUser, ACCOUNT_NAME) ? undefined : 'has a "hookUser" that is not the name of an account'
}

/** @throws Error that names the mistake */
export function parseGrant(unit: string, entry: unknown): Grant {
  const mistake = describeMistake(entry)
  if (mistake !== undefined) throw new Error(`the entry of ${unit} in ${GRANTS_FILE} ${mistake}`)
  return entry as Grant
}

/**
 * Parses the file for all of its readers. The entries are left to `parseGrant`, so that a mistake in one does not stop the other units.
 * @throws Error that names the mistake
 */
export function parseEntries(contents: string): Record<string, unknown> {
  const text = contents.replace(/^\uFEFF/, '')
  const entries = parseJson(text)
  if (entries === undefined) throw new Error(`${GRANTS_FILE} has a syntax error at ${locateSyntaxError(text)}`)
  if (!isRecord(entries)) throw new Error(`${GRANTS_FILE} is not a JSON object`)
  return entries
}

type Place = Pick<System, 'root' | 'owner'>

function readGrants(system: Place): Record<string, unknown> {
  const path = join(system.root, GRANTS_FILE)
  return existsSync(path) ? parseEntries(readTrusted(path, system.owner)) : {}
}

/** Returns the other units whose entries share a package with this entry. */
export function findSharingUnits(system: System, unit: string, { packages }: Grant): string[] {
  // An entry with a mistake in another key still shows which packages its unit runs.
  const shares = (other: unknown): boolean =>
    isRecord(other) && Array.isArray(other['packages']) && other['packages'].some((name) => packages.includes(name))
  return Object.entries(readGrants(system)).flatMap(([name, other]) => (name !== unit && shares(other) ? [name] : []))
}

/** The file is read for each request, so a change takes effect at once. @throws Error unless the file lists the unit */
export function readGrant(system: Place, unit: string): Grant {
  const grants = readGrants(system)
  if (!Object.hasOwn(grants, unit)) {
    // The recipe may name an alias of a listed unit.
    const others = Object.keys(grants).join(', ')
    throw new MissingGrant(`this host does not let its peer manage ${unit}${others && `, but only ${others}`}`)
  }
  return parseGrant(unit, grants[unit])
}

export const listGrants = (system: Place): Map<string, Grant> =>
  new Map(Object.entries(readGrants(system)).map(([unit, entry]) => [unit, parseGrant(unit, entry)]))

function readTrusted(path: string, owner: number): string {
  const descriptor = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW)
  try {
    const { uid, mode } = fstatSync(descriptor)
    if (uid !== owner || (mode & 0o022) !== 0)
      throw new Error(`${GRANTS_FILE} is ignored, because a user other than root can write to it`)
    return readFileSync(descriptor, 'utf8')
  } finally {
    closeSync(descriptor)
  }
}
