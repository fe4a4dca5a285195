/** Finds the installations of PostgreSQL on this host. Distributions keep the server's programs outside of the PATH. */
import { globSync, realpathSync } from 'node:fs'
import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { isExecutable } from './processes.ts'

const USUAL_PLACES = [
  '/usr/lib/postgresql/*/bin',
  '/usr/pgsql-*/bin',
  '/usr/libexec/postgresql*',
  '/usr/local/pgsql/bin',
  '/usr/bin'
]
const PROGRAMS = ['postgres', 'initdb', 'pg_dump', 'psql']

/** Returns the directories that have all programs that a rehearsal needs. */
export function listPostgresDirectories(path = process.env['PATH'] ?? ''): string[] {
  const complete = [...path.split(delimiter).filter(isAbsolute), ...globSync(USUAL_PLACES)].filter((directory) =>
    PROGRAMS.every((name) => isExecutable(join(directory, name)))
  )
  return [...new Set(complete.map((directory) => dirname(realpathSync(join(directory, 'postgres')))))]
}
