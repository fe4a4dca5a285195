/** Reads the file in which root lists what the peer may manage (SPEC X31). `upstart host add --manage` writes that file. */
import { closeSync, constants, existsSync, fstatSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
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

export function isGrant(value: unknown): value is Grant {
  if (!isRecord(value)) return false
  const { packages, hookUser = 'default' } = value
  const isName = (name: unknown, pattern: RegExp): boolean => typeof name === 'string' && pattern.test(name)
  return Array.isArray(packages) && packages.every((one) => isName(one, PACKAGE_NAME)) && isName(hookUser, ACCOUNT_NAME)
}

type Place = Pick<System, 'root' | 'owner'>

function readGrants(system: Place): Record<string, unknown> {
  const path = join(system.root, GRANTS_FILE)
  const grants = existsSync(path) ? parseJson(readTrusted(path, system.owner)) : {}
  if (!isRecord(grants)) throw new Error(`${GRANTS_FILE} is not a JSON object`)
  return grants
}

/** Returns the other units whose entries share a package with this entry. */
export function findSharingUnits(system: System, unit: string, { packages }: Grant): string[] {
  const shares = (other: unknown): boolean => isGrant(other) && other.packages.some((name) => packages.includes(name))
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
  const grant = grants[unit]
  if (!isGrant(grant)) throw new Error(`the entry of ${unit} in ${GRANTS_FILE} is not valid`)
  return grant
}

export const listGrants = (system: Place): Map<string, Grant> =>
  new Map(Object.keys(readGrants(system)).map((unit) => [unit, readGrant(system, unit)]))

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
