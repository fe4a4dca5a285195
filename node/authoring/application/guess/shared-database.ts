/** Chooses the keys for a project whose hosts share a database server. */

import { type Database, type DatabaseServer, type Findings, guessed, noteIf, type Values } from './findings.ts'
import type { Project } from './project.ts'

/** Rails, Prisma and most other tools read this variable. */
const USUAL_VARIABLE = 'DATABASE_URL'

const listDatabases = (findings: readonly Findings[]): Database[] => findings.flatMap(({ databases = [] }) => databases)
const listServers = (findings: readonly Findings[]): DatabaseServer[] =>
  listDatabases(findings).filter((one) => one.kind === 'server')
const describe = ({ source, product, isAssumed }: DatabaseServer): string =>
  isAssumed === true ? `the project installs a driver for ${product}` : `${source} names ${product}`

/**
 * Tells what a project's migration works on, or returns undefined if that is not known.
 * @param configured what the framework's settings say, which outweighs what a search has found
 */
export function findMigrated(configured: readonly Findings[], searched: readonly Findings[]) {
  const hasFile = (findings: readonly Findings[]): boolean =>
    listDatabases(findings).some(({ kind }) => kind === 'file')
  const servers = listServers(configured)
  if (hasFile(configured)) return 'file'
  if (servers.some(({ isAssumed }) => isAssumed !== true)) return 'server'
  // `migrateOnce` would succeed without the file, and the new code would then start on the old schema.
  if (hasFile(searched)) return 'file'
  return servers.length > 0 ? 'server' : undefined
}

/** Notes the servers of a project whose migration is taken to be for its files. */
export const noteOtherServers = (configured: readonly Findings[]): string[] =>
  listServers(configured).map(
    (one) =>
      `${describe(one)} too. If production uses it, rename "migrate" to "migrateOnce", and add "needs: { network: true }" and its password in "secrets"`
  )

/** Only PostgreSQL can be rehearsed. Without a value for the key, `deploy` asks the author to choose. */
function chooseDatabaseKey(
  servers: readonly DatabaseServer[],
  address: string | undefined,
  migrate: string | undefined
): Pick<Values, 'database'> & { advice: string } {
  const unprotected = 'That database is not copied, rehearsed or rolled back'
  if (migrate === undefined) return { advice: unprotected }
  if (servers.every(({ product }) => product !== 'PostgreSQL')) return { database: 'none', advice: unprotected }
  const rehearsed = 'That database is not rolled back, so each migration is rehearsed on a private copy'
  if (address === undefined || servers[0]!.product !== 'PostgreSQL')
    return {
      advice: `${rehearsed}. Add a secret with its whole URL as "database: { postgres: ${USUAL_VARIABLE} }", and install PostgreSQL on the hosts`
    }
  return { database: { postgres: address }, advice: `${rehearsed}. Install PostgreSQL on the hosts` }
}

export function findSharedKeys(project: Project, configured: readonly Findings[], { migrate, data }: Values): Findings {
  const servers = listServers(configured)
  const { source = '', product, isAssumed = false } = servers[0]!
  if (isAssumed)
    project.noteUnsure(
      `that production uses ${product}. If it uses SQLite instead, remove the service file, and run "init" again with --writes FILE`
    )
  const named = servers.flatMap(({ variables = [] }) => variables)
  const names = named.length === 0 ? [USUAL_VARIABLE] : named
  const address = names.find((name) => /UR[LI]$|CONNECTION_STRING$/.test(name))
  const { advice, ...database } = chooseDatabaseKey(servers, address, migrate)
  // Each host would have its own copy of the files, and two versions cannot use them at once.
  const withoutData = data === undefined ? { hosts: 'each', overlap: true } : {}
  return {
    guesses: guessed(source, { needs: { network: true }, ...database, ...withoutData }),
    secrets: { source, names },
    notes: [
      `${describe(servers[0]!)}. ${advice}`,
      'the service needs the network to reach it, so allow that on the hosts with "upstart host set allow+=network"',
      ...noteIf(migrate === undefined, 'no migration was found. If the database has one, add it as "migrateOnce"'),
      ...noteIf(
        data !== undefined,
        `each host has its own ${data?.join(' and ')}. With a shared directory in "volumes" instead of "data", you can use "hosts: each" and "overlap: true"`
      )
    ]
  }
}
