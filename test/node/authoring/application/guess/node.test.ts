import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { type Files, guess, guessIn, inProject } from './guessed.ts'

const versions = (...names: string[]) => Object.fromEntries(names.map((name) => [name, '1']))
const filesOf = (manifest: object, files: Files = {}): Files => ({ 'package.json': JSON.stringify(manifest), ...files })
const guessLocked = (manifest: object, files: Files = {}) =>
  guess(filesOf(manifest, { 'package-lock.json': '{}', ...files }))

const COMPILED = {
  scripts: { start: 'node dist/main.js', build: 'tsc' },
  dependencies: versions('knex'),
  devDependencies: versions('typescript')
}
const ALL = 'npm ci --include=dev'

describe('init --app in a Node.js project', () => {
  it('it builds with the development packages, and ships the output without them', () => {
    const scripts = { ...COMPILED.scripts, migrate: 'knex migrate:latest' }
    const { name, command, build, include, data, migrate, notes } = guessLocked(
      { ...COMPILED, name: '@acme/notes-api', scripts },
      { 'knexfile.js': "export default { filename: './notes.sqlite' }", '.gitignore': 'node_modules\n/uploads/\n' }
    )
    assert.deepEqual([name, command], ['NotesApi', 'node dist/main.js'])
    assert.equal(build, `${ALL} && npm run build && npm prune --omit=dev --no-save`)
    assert.deepEqual(include, ['node_modules', 'dist'])
    assert.deepEqual([data, migrate], [['notes.sqlite', 'uploads'], 'node_modules/.bin/knex migrate:latest'])
    assert.match(notes, /"build" removes the development packages from node_modules, and "npm install" restores them/)
  })

  for (const [start, tool, files] of [
    ['tsx server.ts', 'tsx'],
    ['node -r ts-node/register server.ts', 'ts-node'],
    ['node server.js', 'dotenv', { 'server.js': "import 'dotenv/config'" }],
    ['./start.sh', 'tsx', { 'start.sh': 'exec tsx server.ts' }],
    ['frame-serve build', '@frame/serve']
  ] as const)
    it(`it keeps the development package ${tool} for "${start}"`, () => {
      const { build, include, notes } = guessLocked({ scripts: { start }, devDependencies: versions(tool) }, files)
      assert.deepEqual([build, include], [ALL, ['node_modules']])
      assert.match(notes, /the development packages are shipped too/)
    })

  it('it installs only the production packages, unless an install script may need the others', () => {
    const manifest = { main: 'app.ts', dependencies: versions('ms'), devDependencies: versions('husky') }
    const files = { 'app.ts': "import type { Hook } from 'husky'" }
    assert.equal(guessLocked(manifest, files).build, 'npm ci --omit=dev')
    const { build } = guessLocked({ ...manifest, scripts: { prepare: 'husky' } }, files)
    assert.equal(build, `${ALL} && npm prune --omit=dev --no-save`)
  })

  for (const [file, text, expected] of [
    ['pnpm-lock.yaml', '', /^CI=true NODE_ENV=development pnpm install .* && pnpm run build && .* pnpm prune --prod/],
    ['yarn.lock', '# yarn lockfile v1', /^yarn install .* --production=false && yarn run build && .* --production$/],
    ['yarn.lock', '__metadata:\n  version: 6', /^yarn install --immutable && yarn run build$/],
    ['yarn.lock', '__metadata:\n  version: 8', /^yarn install --immutable && .* workspaces focus --all --production$/]
  ] as const)
    it(`the build suits ${file} with ${JSON.stringify(text)}`, () => {
      const { build, notes } = guess(filesOf(COMPILED, { [file]: text }))
      assert.match(build!, expected)
      assert.equal(notes.includes('nodeLinker'), text.includes('__metadata'))
    })

  /** Runs the guessed command with a package whose program prints its arguments. */
  function runScripts(scripts: Record<string, string>): string {
    const programs = {
      'node_modules/.bin/say': '#!/bin/sh\necho "$@" $MODE',
      'node_modules/.bin/wrap': '#!/bin/sh\nexec "$@"'
    }
    return inProject(filesOf({ scripts, dependencies: versions('say', 'wrap') }, programs), (app) => {
      for (const path of Object.keys(programs)) chmodSync(app.path(path), 0o755)
      const options = { cwd: app.directory, env: { PATH: '/nowhere' }, encoding: 'utf8' } as const
      return execFileSync('/bin/sh', ['-c', guessIn(app).command], options)
        .trim()
        .replaceAll('\n', ', ')
    })
  }

  for (const [scripts, output] of [
    [{ prestart: 'say 1', start: 'say 2', poststart: 'say 3' }, '1, 2, 3'],
    [{ start: 'npm run a && yarn b 3', prea: 'say 1', a: 'npx say 2', b: 'pnpm exec say' }, '1, 2, 3'],
    [{ start: 'MODE=x npm run a -- "2  3" && say 4', a: 'say 1 && say' }, '1 x, 2  3 x, 4'],
    [{ prestart: 'cd node_modules; say 1', start: 'test -e package.json && say 2' }, '1, 2'],
    [{ start: 'say 1 || npm run a', a: 'say 2 && say 3' }, '1'],
    [{ start: 'wrap say 1' }, '1']
  ] as const)
    it(`the command does without npm what ${JSON.stringify(scripts)} does`, () => {
      assert.equal(runScripts(scripts), output)
    })

  it('it says what became of prestart, and of a line that still needs npm', () => {
    const { command, notes } = guessLocked({ ...COMPILED, scripts: { ...COMPILED.scripts, prestart: 'npm run build' } })
    assert.equal(command, 'node dist/main.js')
    assert.match(notes, /"prestart" is not run on the hosts/)
    assert.match(
      guessLocked({ scripts: { prestart: 'node a.js', start: 'node b.js' } }).notes,
      /begins with .*prestart/
    )
    assert.match(guessLocked({ scripts: { start: 'npm start' } }).notes, /rewrite this line: npm start/)
  })

  it('it says nothing about a script that is not the command', () => {
    const manifest = { scripts: { prestart: 'npm test', start: 'node a.js --port 80' } }
    assert.doesNotMatch(guessLocked(manifest, { Procfile: 'web: node b.js' }).notes, /prestart|fixed port|rewrite/)
  })

  it('it does not insist on an environment file, and names a fixed port', () => {
    assert.equal(
      guessLocked({ scripts: { start: 'node --env-file=.env a.js' } }).command,
      'node --env-file-if-exists=.env a.js'
    )
    assert.match(guessLocked({}, { 'app.js': 'app.listen(3000)' }).notes, /app.js seems to listen on a fixed port/)
    assert.doesNotMatch(guessLocked({}, { 'app.js': 'app.listen(process.env.PORT)' }).notes, /fixed port/)
  })

  it('the migration of a database server runs once', () => {
    const manifest = { scripts: { start: 'node a.js', migrate: 'node b.js' }, dependencies: versions('pg') }
    const { migrate, migrateOnce, secrets, notes } = guessLocked(manifest, { 'a.js': "require('pg')" })
    assert.deepEqual([migrate, migrateOnce, secrets?.names], [undefined, 'node b.js', ['DATABASE_URL']])
    assert.match(notes, /uses SQLite instead.*installs a driver for PostgreSQL/s)
  })
})

describe('init --app in a Directus project', () => {
  const DIRECTUS = { scripts: { start: 'directus start' }, dependencies: versions('directus') }

  it('it finds the database server in the environment, and copies no password', () => {
    const found = guessLocked(DIRECTUS, { '.env': 'DB_CLIENT=pg\nDB_HOST=db\nDB_PASSWORD=hunter2' })
    assert.deepEqual([found.secrets?.names, found.variables?.['DB_CLIENT']], [['DB_HOST', 'DB_PASSWORD'], 'pg'])
    assert.deepEqual([found.migrateOnce, found.needs], ['node_modules/.bin/directus bootstrap', { network: true }])
    assert.match(found.notes, /Add a secret with its whole URL/)
    assert.doesNotMatch(JSON.stringify(found), /hunter2/)
  })

  it('it keeps a SQLite file', () => {
    const { data, migrate } = guessLocked(DIRECTUS, { '.env': 'DB_CLIENT=sqlite3\nDB_FILENAME=./cms.db' })
    assert.deepEqual([data, migrate], [['cms.db'], 'node_modules/.bin/directus bootstrap'])
  })
})

describe('init --app in a Next.js project', () => {
  const NEXT = {
    scripts: { build: 'next build', start: 'next start -p 3000' },
    dependencies: versions('next', 'react')
  }
  const DRIZZLE = {
    'drizzle.config.ts': "export default { dialect: 'sqlite', dbCredentials: { url: process.env.DB_FILE! } }",
    'drizzle/0000_first.sql': '',
    '.env': 'DB_FILE=file:local.db\nTOKEN=hunter2'
  }
  const WITH_DRIZZLE = { ...NEXT, devDependencies: versions('drizzle-kit') }
  const STANDALONE = { 'next.config.mjs': "export default { output: 'standalone' }", 'public/robots.txt': '' }
  const standaloneScripts = { ...NEXT.scripts, start: 'node .next/standalone/server.js' }

  it('it keeps the migration tool, and treats the pages that the server renders as scratch', () => {
    const { command, variables, build, include, exclude, scratch, data, migrate } = guessLocked(WITH_DRIZZLE, DRIZZLE)
    assert.deepEqual([command, build], ['node_modules/.bin/next start -p $PORT', `${ALL} && npm run build`])
    assert.deepEqual([data, migrate], [['local.db'], 'node_modules/.bin/drizzle-kit migrate'])
    assert.deepEqual(variables, { DB_FILE: 'file:local.db', NODE_ENV: 'production' })
    assert.deepEqual([include, scratch], [['node_modules', '.next'], ['/.next']])
    assert.ok(exclude.includes('.next/cache'))
  })

  it('it names the key that keeps server actions stable, if the project can have any', () => {
    assert.match(guessLocked(NEXT, { 'src/app/page.tsx': '' }).notes, /NEXT_SERVER_ACTIONS_ENCRYPTION_KEY/)
    assert.doesNotMatch(guessLocked(NEXT, { 'pages/index.tsx': '' }).notes, /NEXT_SERVER_ACTIONS/)
  })

  it('a script may be skipped only if it is the line of the migration tool', () => {
    const isSkippable = (migrate: string) =>
      guessLocked({ ...WITH_DRIZZLE, scripts: { ...NEXT.scripts, migrate } }, DRIZZLE).skipNoopMigrate
    assert.equal(isSkippable('drizzle-kit migrate'), true)
    assert.equal(isSkippable('node migrate.js'), undefined)
  })

  it('it copies no URL of a database server into the file', () => {
    const { variables, migrate, notes } = guessLocked(WITH_DRIZZLE, {
      ...DRIZZLE,
      '.env': 'DB_FILE=libsql://a?token=1'
    })
    assert.deepEqual([variables, migrate], [{ NODE_ENV: 'production' }, undefined])
    assert.match(notes, /names libSQL/)
  })

  it('a database server gets the variable that its tool reads, and the tool is shipped', () => {
    const config = DRIZZLE['drizzle.config.ts'].replace('sqlite', 'postgresql')
    const { secrets, migrateOnce, build } = guessLocked(WITH_DRIZZLE, { ...DRIZZLE, 'drizzle.config.ts': config })
    assert.deepEqual([secrets?.names, migrateOnce], [['DB_FILE'], 'node_modules/.bin/drizzle-kit migrate'])
    assert.equal(build, `${ALL} && npm run build`)
  })

  for (const [config, start, assets] of [
    ['', 'next start', { '/_next/static/': '.next/static' }],
    ["basePath: '/shop', distDir: 'built'", 'next start', { '/shop/_next/static/': 'built/static' }],
    ["output: 'standalone'", standaloneScripts.start, { '/_next/static/': '.next/standalone/.next/static' }],
    ["output: 'export'", 'serve out', { '/_next/static/': 'out/_next/static' }]
  ] as const)
    it(`it finds the assets with the configuration { ${config} }`, () => {
      const manifest = { ...NEXT, scripts: { ...NEXT.scripts, start } }
      assert.deepEqual(guessLocked(manifest, { 'next.config.js': `module.exports = { ${config} }` }).assets, assets)
    })

  it('it copies no password or key from .env', () => {
    for (const value of ['file:local.db?key=hunter2', 'host=db password=hunter2', 'postgres://a:hunter2@db/a'])
      assert.doesNotMatch(
        JSON.stringify(guessLocked(WITH_DRIZZLE, { ...DRIZZLE, '.env': `DB_FILE=${value}` })),
        /hunter2/
      )
  })

  it('the standalone server gets its static files, and needs no other packages', () => {
    const { build, include, scratch } = guessLocked({ ...NEXT, scripts: standaloneScripts }, STANDALONE)
    assert.match(build!, /build && cp -R .next\/static .next\/standalone\/.next\/ && cp -R public .next\/standalone\/$/)
    assert.deepEqual([include, scratch], [['.next/standalone'], ['/.next/standalone/.next']])
  })

  it('a project with data does not use the standalone server, which would not find that data', () => {
    const manifest = { ...WITH_DRIZZLE, scripts: standaloneScripts }
    const { command, exclude, notes } = guessLocked(manifest, { ...STANDALONE, ...DRIZZLE })
    assert.equal(command, 'node_modules/.bin/next start')
    assert.ok(exclude.includes('.next/standalone'))
    assert.match(notes, /"command" is not the script "start"/)
  })

  it('a static export has no command', () => {
    const { missing, include } = guessLocked(NEXT, { 'next.config.js': "module.exports = { output: 'export' }" })
    assert.deepEqual([missing, include.at(-1)], [['command'], 'out'])
  })

  it('it keeps TypeScript if the server has to read its configuration with it', () => {
    const { build } = guessLocked({ ...NEXT, devDependencies: versions('typescript') }, { 'next.config.ts': '' })
    assert.equal(build, `${ALL} && npm run build`)
  })

  for (const [where, files, path] of [
    ['its schema', { url: 'url = env("DATABASE_URL")', configuration: '' }, 'prisma/app.db'],
    ['its configuration', { url: '', configuration: "export default { url: env('DATABASE_URL') }" }, 'app.db']
  ] as const)
    it(`the database of Prisma is relative to ${where}, and its migration asks no questions`, () => {
      const scripts = { ...NEXT.scripts, migrate: 'prisma migrate dev' }
      const { data, migrate, build } = guessLocked(
        { ...NEXT, scripts, devDependencies: versions('prisma') },
        {
          'prisma/schema.prisma': `generator client {\n provider = "js"\n}\ndatasource db {\n provider = "sqlite"\n ${files.url}\n}`,
          'prisma.config.ts': files.configuration,
          'prisma/migrations/0/migration.sql': '',
          '.env': 'DATABASE_URL="file:./app.db"'
        }
      )
      assert.deepEqual([data, migrate], [[path], 'node_modules/.bin/prisma migrate deploy'])
      assert.equal(build, `${ALL} && node_modules/.bin/prisma generate && npm run build`)
    })
})
