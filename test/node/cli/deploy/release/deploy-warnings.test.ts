/** SPEC U35: what `init` and `deploy` point out before a first deployment fails. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { guessService } from '../../../../../node/authoring/application/guess/service-guess.ts'
import { parseServiceFile } from '../../../../../node/authoring/application/service-file.ts'
import {
  describeForeignBuild,
  describeReplacedNode,
  listWarnings
} from '../../../../../node/cli/deploy/release/deploy-warnings.ts'
import type { PeerStatus } from '../../../../../node/peer/status/report/status.ts'
import { ApplicationPaths } from '../../../../../src/upgrade/application/application-paths.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'

type Files = Record<string, string>

const manifest = (fields: object): Files => ({ 'package.json': JSON.stringify(fields) })
const secret = (name: string): string => `secrets: { file: /etc/desk.env, names: [${name}] }`
const hostsWith = (...versions: string[]) => ({
  peers: versions.map((nodeVersion) => ({ nodeVersion }) as PeerStatus),
  labels: undefined
})

describe('the warnings about a service file', () => {
  let top: string
  before(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-warnings-'))
  })
  after(() => removeDirectory(top))

  const write = (files: Files): Repository => new Repository(mkdtempSync(join(top, 'app'))).write(files)
  const parse = (keys: string, files: Files = {}) =>
    parseServiceFile(write(files).path('file'), Buffer.from(`name: Desk\ncommand: serve\nhosts: one\n${keys}`))
  const warn = (keys: string, files: Files = {}, hosts = hostsWith('26.10.0')): string =>
    listWarnings(parse(keys, files), hosts).join('\n')
  const init = (files: Files): string => guessService(write(files).directory, {}).notes.join('\n')

  it('U35: a pin that excludes the Node.js of the hosts is named, with a line that ends the warning', () => {
    const ranges = ['22.x', '^22.12.0', '>=22 <24', '>=14 <23', '20 || 22'].map((node) =>
      manifest({ engines: { node } })
    )
    const pins: Files[] = [
      ...ranges,
      { '.nvmrc': '# LTS\nv22.1.0\r\n' },
      { '.nvmrc': 'lts/jod' },
      { '.node-version': '22' },
      { '.tool-versions': '# nodejs 26\npython 3.12\nnodejs 22.11.0 26.0.0\n' },
      { 'mise.toml': '[tools]\nnode = "22"' },
      { '.mise.toml': '[tools]\nnode = [{ version = "lts/jod" }, "26"]' },
      manifest({ volta: { node: '22.11.0' }, engines: 'any' }),
      manifest({ devEngines: { runtime: { name: 'node', version: '^22' } } }),
      manifest({
        devEngines: {
          runtime: [
            { name: 'bun', version: '26' },
            { name: 'node', version: '22' }
          ]
        }
      })
    ]
    for (const files of pins) {
      const [, line] = /Node\.js 26\.10\.0, .*"(node: \{ version: 22, .*\})"/.exec(warn('', files))!
      assert.equal(warn(line!, files), '')
      assert.match(warn(line!.replace('22', '12'), files), /gets Node\.js 12,/)
    }
    assert.match(warn('', { '.nvmrc': '26' }, hostsWith('26.1.0', '24.11.0')), /gets Node\.js 24\.11\.0/)
    assert.match(init({ '.nvmrc': '20' }), /\.nvmrc asks for 20/)
  })

  it('a pin that fits, or that names no version, causes no warning', () => {
    for (const node of ['>=18', '*', '', 'latest', 22]) assert.equal(warn('', manifest({ engines: { node } })), '')
    for (const pin of ['26.0.0', 'lts/*', 'node', '']) assert.equal(warn('', { '.nvmrc': pin }), '')
    assert.equal(warn('', { 'package.json': '{' }), '')
    assert.equal(warn('', { '.tool-versions': 'nodejs system\nruby 3', 'mise.toml': 'tools.node = "latest"' }), '')
    assert.equal(
      warn('', manifest({ volta: { node: '26.0.0' }, devEngines: { runtime: { name: 'bun', version: '1' } } })),
      ''
    )
  })

  it('native modules are named if the command and a peer have different major versions', () => {
    const count = (path: string, version: string): number =>
      describeForeignBuild(parse('build: make'), hostsWith(version), [{ path } as never]).length
    assert.deepEqual(
      [count('a.node', '99.0.0'), count('README', '99.0.0'), count('a.node', process.versions.node)],
      [1, 0, 0]
    )
  })

  it('U35: a database or a queue without the network is named, until "needs" decides', () => {
    const signs: [sign: string, keys: string, files?: Files][] = [
      ['bullmq', 'data: [a.db]', manifest({ dependencies: { bullmq: '5' } })],
      ['psycopg', '', { 'requirements.txt': 'Psycopg[binary]==3.2' }],
      ['sidekiq', '', { Gemfile: "gem 'sidekiq'" }],
      ['predis', '', { 'composer.json': '{ "require": { "predis/predis": "2" } }' }],
      ['pgx', '', { 'go.mod': 'require github.com/jackc/pgx/v5 v5.7.0' }],
      ['REDIS_URL', secret('REDIS_URL')],
      ['WORDPRESS_DB_HOST', secret('WORDPRESS_DB_HOST')],
      ['JOBS', 'variables: { JOBS: "redis://127.0.0.1" }']
    ]
    for (const [sign, keys, files] of signs) {
      const expected = new RegExp(`no network, although [^.]*${sign}`)
      assert.match(warn(keys, files), expected)
      if (files !== undefined) assert.match(init(files), expected)
      for (const network of [true, false]) assert.equal(warn(`${keys}\nneeds: { network: ${network} }`, files), '')
    }
    assert.match(init({ '.env': 'REDIS_URL=' }), /no network, although .*REDIS_URL/)
  })

  it('an application on SQLite and a package for development need no network', () => {
    assert.equal(warn(`data: [a.sqlite3]\n${secret('DATABASE_URL')}`, { Gemfile: "gem 'pg'\n# gem 'redis'" }), '')
    assert.equal(warn(secret('SECRET_KEY'), manifest({ devDependencies: { ioredis: '5' } })), '')
  })

  it('U35: a pattern gets a warning exactly if git matches other files with it', () => {
    const paths = ['a', 'b/a', 'b/c/a', 'c/a/b', 'a1', 'a[0-9]', 'ab/cb', '#a', 'a.b', '{a,b}', 'b/.a']
    const alike = [
      'a',
      '/a',
      'b/a',
      'a?',
      'a*',
      '*a',
      '**/a',
      'b/**',
      'b/**/a',
      '**/a/*',
      'b/*',
      '{a,b}',
      'a.b',
      '**/#a'
    ]
    const app = write({})
    app.git('init', '--quiet')
    for (const pattern of [...alike, 'a[0-9]', 'a/', '/a**cb', '#a', 'a ']) {
      app.write({ '.gitignore': pattern })
      const { stdout } = spawnSync('git', ['check-ignore', ...paths], { cwd: app.directory, encoding: 'utf8' })
      const own = new ApplicationPaths({ data: [], scratch: [pattern] })
      const differs = stdout.trim() !== paths.filter((path) => own.isScratch(path)).join('\n')
      assert.equal(differs, !alike.includes(pattern), pattern)
      for (const key of ['scratch', 'caches'])
        assert.equal(warn(`${key}: ['${pattern}']`).includes(`"${pattern}"`), differs, pattern)
    }
  })

  it('the advice for a trailing slash keeps an anchored pattern anchored', () => {
    for (const [pattern, advised] of [
      ['/a/', '/a/*'],
      ['b/a/', 'b/a/*'],
      ['a/', '**/a/*']
    ])
      assert.ok(warn(`scratch: [${pattern}]`).includes(`"${advised}"`), pattern)
  })

  it('a Node.js that was upgraded in place is named, because the rollback would get it too', () => {
    const service = parse('node: { version: 24, path: /usr/bin/node }')
    const count = (version: number, path: string): number => describeReplacedNode(service, { version, path }).length
    assert.deepEqual([count(22, '/usr/bin/node'), count(24, '/usr/bin/node'), count(22, '/usr/22/node')], [1, 0, 0])
  })

  it('a file that only this clone has must be declared as a file', () => {
    const files = { htpasswd: '', '.gitignore': 'htpasswd\nstorage' }
    assert.match(warn('data: [htpasswd]', files), /\{ file: htpasswd \}/)
    assert.equal(warn('data: [storage, { file: htpasswd }]', files), '')
  })

  it('a malformed Node.js or file is refused with its right form', () => {
    const mistakes: [string, RegExp][] = [
      ['node: 22', /\{ version: 22, path: /],
      ['node: /usr/bin/node', /\{ version: 22, path: /],
      ['node: { version: 22.11, path: /usr/bin/node }', /major version alone/],
      ['node: { version: 22 }', /node\.path: .*\/usr\/bin\/node/],
      ...['/opt/node-22', '~/bin/node', '../bin/node', 'a:b/node'].map((path): [string, RegExp] => [
        `node: { version: 22, path: ${path} }`,
        /a program named "node"/
      ]),
      ['node: { version: 22, path: /opt/n/bin/node }', /needs: \{ files: \[\/opt\/n\] \}/],
      ['data: [{ file: a/ }]', /remove the slash/],
      ['data: [{ file: /etc/a }]', /outside of the application/]
    ]
    for (const [keys, message] of mistakes) assert.throws(() => parse(keys), { name: 'Malformed', message }, keys)
  })
})
