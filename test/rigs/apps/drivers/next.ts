/** A Next.js application with route handlers, a page that it regenerates at run time, and SQLite through Drizzle. */
import { join } from 'node:path'
import type { Driver } from '../driver.ts'
import type { Project } from '../project.ts'

const MANIFEST = {
  name: 'desk',
  private: true,
  type: 'module',
  scripts: { build: 'next build', start: 'next start', 'db:migrate': 'drizzle-kit migrate' },
  // Since version 13, better-sqlite3 includes its compiled code.
  dependencies: {
    'better-sqlite3': '13.2.0',
    'drizzle-orm': '0.45.4',
    next: '16.5.3',
    react: '19.3.1',
    'react-dom': '19.3.1'
  },
  devDependencies: { 'drizzle-kit': '0.31.11' }
}

const BUILD = 'npm ci --include=dev && npm run build'

const schema = (columns: string): string => `import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'

export const notes = sqliteTable('notes', { id: integer().primaryKey(), title: text().notNull()${columns} })
`

const FILES = {
  '.gitignore': '/node_modules\n/.next\n/sqlite.db\n',
  'drizzle.config.js': `export default {
  dialect: 'sqlite',
  schema: './db/schema.js',
  out: './drizzle',
  dbCredentials: { url: 'sqlite.db' }
}
`,
  'db/index.js': `import { drizzle } from 'drizzle-orm/better-sqlite3'

export const db = drizzle('sqlite.db')
`,
  'app/layout.js': 'export default ({ children }) => <html lang="en"><body>{children}</body></html>\n',
  'app/page.js': 'export const revalidate = 10\nexport default () => <h1>Notes</h1>\n'
}

const route = (release: string): string => `import { db } from '../../db/index.js'
import { notes } from '../../db/schema.js'

export async function GET(request) {
  if (request.nextUrl.searchParams.has('release')) return new Response('${release}')
  return Response.json(await db.select({ title: notes.title }).from(notes))
}

export async function POST(request) {
  await db.insert(notes).values(await request.json())
  return Response.json({}, { status: 201 })
}
`

/** Next.js calls this function when the server starts, but not in the build. */
const FAULT = `export function register() {
  if (process.env.PAYMENT_KEY === undefined) throw new Error('PAYMENT_KEY is not set')
}
`

function label(project: Project, release: string): string {
  project.write({ 'app/notes/route.js': route(release) })
  return release
}

/** The packages are installed again, because a build may have removed those for development. */
async function generateMigration(project: Project, columns: string): Promise<void> {
  const installed = await project.installPackages(MANIFEST)
  project.write({ 'db/schema.js': schema(columns) })
  await project.run(join(installed, 'node_modules/.bin/drizzle-kit'), 'generate')
}

export const next: Driver = {
  name: 'next',
  editLimit: 2,
  processes: /^next-server/,
  pages: ['/'],
  cause: 'PAYMENT_KEY is not set',

  async create(project) {
    project.shell.environment['NEXT_TELEMETRY_DISABLED'] = '1'
    project.write(FILES)
    await generateMigration(project, '')
    return label(project, 'first')
  },

  changeCode: async (project) => label(project, 'second'),
  addFault: (project) => project.write({ 'instrumentation.js': FAULT }),
  removeFault: (project) => project.remove('instrumentation.js'),

  async addMigration(project) {
    await generateMigration(project, ', due: text()')
    return label(project, 'third')
  },

  complete(file) {
    file.list('data', ['sqlite.db'])
    file.fill('migrate', 'node_modules/.bin/drizzle-kit migrate')
  },

  workarounds: {
    halted(file) {
      // The first release needs the migration tool, and only a later one can find the files that the server has written.
      if (file.get('build') === BUILD) file.list('scratch', ['/.next'])
      file.set('build', BUILD)
    }
  },

  connect: async (http) => ({
    write: (title) => http.postJson('/notes', { title }),
    dump: () => http.get('/notes'),
    readRelease: () => http.get('/notes?release')
  })
}
