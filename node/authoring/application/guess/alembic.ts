/** Finds the database and the migration of a project that uses Alembic. */
import { keepDatabases, parseDatabaseUrl } from './databases.ts'
import { type Findings, guessed } from './findings.ts'
import type { Project } from './project.ts'

const SETTINGS = 'alembic.ini'
const MIGRATE = 'python3 -m alembic upgrade head'
const REVERT = `python3 -m alembic downgrade "$(cd "$UPSTART_PREVIOUS_CODE" && python3 -m alembic heads | cut -d ' ' -f 1)"`

export function findAlembicDatabase(project: Project): Findings {
  if (!project.has(SETTINGS)) return {}
  const [, written] = /^sqlalchemy\.url[ \t]*[=:][ \t]*(\S+)/m.exec(project.read(SETTINGS)) ?? []
  return keepDatabases(SETTINGS, [parseDatabaseUrl(written?.replace('%(here)s/', ''))])
}

export function findAlembicMigration(project: Project): Findings {
  if (!project.has(SETTINGS)) return {}
  return { guesses: guessed(SETTINGS, { migrate: MIGRATE }), revert: REVERT, recording: [MIGRATE] }
}
