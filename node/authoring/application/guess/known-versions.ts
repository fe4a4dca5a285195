/** Knows for which major versions of each tool the guesses were written. A new one may rename commands, and move files. */
import type { Project } from './project.ts'

interface KnownTool {
  title: string
  majors: [first: number, last: number]
  /** The keys whose guesses depend on the tool. */
  keys: string
}

const INSTALLER = '"build"'
const DATABASE = '"data" and the migration'
const FRAMEWORK = '"command", "build" and "data"'

/** The tools by the names of their packages. */
const TOOLS = {
  next: { title: 'Next.js', majors: [12, 16], keys: '"command", "include" and "assets"' },
  prisma: { title: 'Prisma', majors: [3, 7], keys: `"build", ${DATABASE}` },
  'drizzle-kit': { title: 'Drizzle Kit', majors: [0, 0], keys: DATABASE },
  npm: { title: 'npm', majors: [7, 11], keys: INSTALLER },
  pnpm: { title: 'pnpm', majors: [8, 10], keys: INSTALLER },
  yarn: { title: 'Yarn', majors: [1, 4], keys: INSTALLER },
  bun: { title: 'Bun', majors: [1, 1], keys: INSTALLER },
  railties: { title: 'Rails', majors: [5, 8], keys: FRAMEWORK },
  django: { title: 'Django', majors: [2, 6], keys: FRAMEWORK },
  flask: { title: 'Flask', majors: [1, 3], keys: '"command"' },
  fastapi: { title: 'FastAPI', majors: [0, 0], keys: '"command"' },
  'flask-sqlalchemy': { title: 'Flask-SQLAlchemy', majors: [2, 3], keys: '"data"' },
  alembic: { title: 'Alembic', majors: [1, 1], keys: DATABASE }
} satisfies Record<string, KnownTool>

/** Adds a note if this is one of the tools, in a version that is not known. */
export function checkVersion(project: Project, name: string, exact: number | undefined, least = 0): void {
  if (!Object.hasOwn(TOOLS, name)) return
  const { title, majors, keys } = TOOLS[name as keyof typeof TOOLS]
  const [first, last] = majors
  const major = exact ?? Math.max(least, last)
  if (major >= first && major <= last) return
  const known = first === last ? `version ${last}` : `versions ${first} to ${last}`
  project.noteUnsure(`about ${title} ${major}, because the guesses are for ${known}. Check ${keys} against its manual`)
}
