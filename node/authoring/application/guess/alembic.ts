/** Finds the database and the migration of a project that uses Alembic. */
import { keepDatabases, parseDatabaseUrl } from './databases.ts'
import { type Findings, guessed } from './findings.ts'
import type { Project } from './project.ts'

const SETTINGS = 'alembic.ini'
const REVERT = `python3 -m alembic downgrade "$(cd "$UPSTART_PREVIOUS_CODE" && python3 -m alembic heads | cut -d ' ' -f 1)"`

export function findAlembicDatabase(project: Project): Findings {
  if (!project.has(SETTINGS)) return {}
  const [, written] = /^sqlalchemy\.url[ \t]*[=:][ \t]*(\S+)/m.exec(project.read(SETTINGS)) ?? []
  const url = written?.replace('%(here)s/', '')
  const database = parseDatabaseUrl(url)
  // The script env.py fills in any other placeholder.
  const hasPlaceholder = database.kind === 'file' && /[%$]/.test(database.path)
  return keepDatabases(SETTINGS, [hasPlaceholder ? { kind: 'unknown' } : database])
}

export function findAlembicMigration(project: Project): Findings {
  if (!project.has(SETTINGS)) return {}
  return { guesses: guessed(SETTINGS, { migrate: 'python3 -m alembic upgrade head' }), revert: REVERT }
}
