import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listWorkers, parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { attempt, Refusal } from '../../../../src/errors.ts'

const MINIMAL = 'name: Desk\ncommand: node server.js\nhosts: one\n'
const parse = (text: string) => parseServiceFile('upstart-service.yaml', Buffer.from(text))

describe('the service file', () => {
  it('U30: it reads all keys of an application', () => {
    const { settings } = parse(`${MINIMAL}variables: { PYTHONPATH: packages, VERSION: 3.10, DEBUG: false }
build: true
include: packages
exclude:
data: [./db.sqlite3, media/]
migrate: python3 manage.py migrate
secrets: { file: /etc/desk.env, names: [SECRET_KEY] }
needs: { network: true }
healthPath: /up
strict: true
schedule: { canary: { count: 1, soak: 10m } }
`)
    assert.deepEqual(settings.variables, { PYTHONPATH: 'packages', VERSION: '3.10', DEBUG: 'false' })
    assert.deepEqual([settings.build, settings.include, settings.exclude], ['true', ['packages'], []])
    assert.deepEqual(settings.data, ['db.sqlite3', 'media/'])
    assert.deepEqual(settings.schedule?.when, { kind: 'canary', share: { count: 1 }, soakMs: 600_000 })
    assert.deepEqual([settings.strict, settings.needs], [true, { network: true }])
  })

  it('Y46: an error shows no password of a URL, wherever that URL was written', () => {
    const url = `postgres://shop@example.org:hunter2${'x'.repeat(40)}@db/shop`
    const places = ['database: { postgres: URL }', 'database: { URL }', 'database: { postgres:URL }', 'database: URL']
    for (const place of [
      ...places,
      'URL: 1',
      'variables: { URL: a }',
      'port: URL',
      'data: a URL',
      'secrets: { file: URL }'
    ]) {
      const refusal = attempt(() => parse(MINIMAL + place.replace('URL', url)))
      assert.ok(refusal instanceof Refusal, place)
      assert.doesNotMatch(refusal.message, /hunter2/)
    }
  })

  it('Y60: the paths of volumes are normalized, and an empty mapping sets nothing', () => {
    assert.deepEqual(parse(`${MINIMAL}volumes: { ./files/: /mnt/files/ }`).settings.volumes, { files: '/mnt/files' })
    assert.equal(parse(`${MINIMAL}volumes: {}`).settings.volumes, undefined)
  })

  it('Y60: a mistake in a volume gets its fix', () => {
    const mistakes = {
      '[/mnt/files:files]': /write them as in/,
      '{ /mnt/files: files }': /write the directory of the host/,
      '{ ../files: /mnt/files }': /inside the application/,
      '{ .: /mnt/files }': /inside the application/,
      '{ files: }': /write an absolute path/,
      '{ files: /mnt/a, files/: /mnt/b }': /listed twice/,
      '{ files: /mnt/a, files/b: /mnt/b }': /inside the volume files/,
      '{ files: /mnt/a }\ndata: [files/2026]': /remove files\/2026 from "data".*copy files from each host/,
      '{ var/files: /mnt/a }\ndata: [var/]': /list the other parts of var/,
      '{ files: /mnt/a }\nassets: { /files/: files }': /never send/
    }
    for (const [text, message] of Object.entries(mistakes))
      assert.throws(() => parse(`${MINIMAL}volumes: ${text}`), { name: 'Malformed', message }, text)
  })

  it('U30: a worker is a shell line, or a command with a label', () => {
    const { settings } = parse(`${MINIMAL}workers:\n  jobs: true\n  clock: { command: ./tick, label: clock=here }`)
    assert.deepEqual(listWorkers(settings), [
      { name: 'jobs', command: 'true' },
      { name: 'clock', command: './tick', label: 'clock=here' }
    ])
    assert.equal(parse(`${MINIMAL}workers: {}`).settings.workers, undefined)
  })

  it('U30: it reads the same settings in the encodings and line endings of Windows', () => {
    const text = `${MINIMAL}data:\n  - café.db\nbuild: |\n  a\n  b\n`
    const saved = `\u{feff}${text.replaceAll('\n', '\r\n')}`
    for (const encoding of ['utf8', 'utf16le'] as const)
      assert.deepEqual(parseServiceFile('file', Buffer.from(saved, encoding)).settings, parse(text).settings)
  })

  it('U30: an entry may contain a space or a comma, and a value may be an alias', () => {
    const { settings } = parse(`${MINIMAL}data: &kept [My Files, 'a, b']\ninclude: *kept\nexclude: '*.{md,txt}'`)
    assert.deepEqual([settings.data, settings.include], Array(2).fill(['My Files', 'a, b']))
    assert.deepEqual(settings.exclude, ['*.{md,txt}'])
  })

  it('U30: a single value with a space is one entry if it is quoted, or if that path exists', () => {
    assert.deepEqual(parse(`${MINIMAL}data: 'My Uploads'`).settings.data, ['My Uploads'])
    const directory = mkdtempSync(join(tmpdir(), 'service-file-'))
    try {
      mkdirSync(join(directory, 'My Uploads'))
      const { settings } = parseServiceFile(join(directory, 'file'), Buffer.from(`${MINIMAL}data: My Uploads\n`))
      assert.deepEqual(settings.data, ['My Uploads'])
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  const mistakes: [what: string, text: string, problem: RegExp, fix: RegExp][] = [
    ['a prefix without its slash', `${MINIMAL}assets: { /static: a }`, /:4:.*not the prefix of a path/, /both ends/],
    ['assets as a list', `${MINIMAL}assets: [static]`, /assets: expected prefixes/, /\{ \/static\/: staticfiles \}/],
    ['assets outside', `${MINIMAL}assets: { /a/: ../a }`, /outside of the application/, /let "build" copy/],
    ['all files as assets', `${MINIMAL}assets: { /a/: . }`, /the whole application/, /single files/],
    ['assets in data', `${MINIMAL}data: media/\nassets: { /m/: media/a/ }`, /media\/a is in "data"/, /web server/],
    ['a misspelt key', 'name: Desk\ncomand: x\nhosts: one', /:2:1: comand: unknown key$/, /did you mean command\?/],
    ['the key of another tool', `${MINIMAL}env: { A: b }`, /:4:1: env: unknown key/, /did you mean variables\?/],
    [
      '"overlap" with "data"',
      `${MINIMAL}overlap: true\ndata: [media]`,
      /:4:\d+: overlap: .*would miss/,
      /database server/
    ],
    ['"overlap" with "port"', `${MINIMAL}overlap: true\nport: 80`, /:4:\d+: overlap: .*the same "port"/, /\$PORT/],
    ['a misspelt inner key', `${MINIMAL}needs: { netwrok: true }`, /needs\.netwrok: unknown key/, /mean network/],
    ['workers as a list', `${MINIMAL}workers: [a]`, /:4:1: workers: .* not valid/, /a map/],
    [
      'a stop signal next to its worker',
      `${MINIMAL}workers:\n  jobs: x\n  stopSignal: SIGINT`,
      /:6:3: workers\.stopSignal/,
      /command: /
    ],
    ['an unknown stop signal', `${MINIMAL}stopSignal: SIGKILL`, /not a stop signal/, /SIGINT/],
    [
      'a worker without a command',
      `${MINIMAL}workers:\n  jobs: { label: a=b }`,
      /workers\.jobs\.command: this key is missing/,
      /shell line/
    ],
    ['an empty worker', `${MINIMAL}workers:\n  jobs:`, /:5:3: workers\.jobs: /, /shell line|at least/],
    [
      'a misspelt key of a worker',
      `${MINIMAL}workers:\n  jobs: { command: x, lable: a=b }`,
      /jobs\.lable: unknown key/,
      /mean label/
    ],
    [
      'the label of a worker',
      `${MINIMAL}workers:\n  jobs: { command: x, label: here }`,
      /jobs\.label: this is not a label/,
      /role=till/
    ],
    [
      'the name of a worker',
      `${MINIMAL}workers:\n  my jobs: x`,
      /:5:3: workers\.my jobs: this is not the name/,
      /a letter/
    ],
    [
      'too many workers',
      `${MINIMAL}workers: { ${[...'abcdefghijklmnopq'].map((one) => `${one}: x`)} }`,
      /too many workers/,
      /at most 16/
    ],
    ['a version number', `${MINIMAL}version: 3`, /version: unknown key/, /next number/],
    ['an adapter', `${MINIMAL}past: past.ts`, /past: unknown key/, /--past FILE/],
    ['a missing command', 'name: Desk\nhosts: one', /command: this key is missing/, /shell line/],
    [
      'a command as a list',
      'name: Desk\nhosts: one\ncommand: [node, a.js]',
      /:3:1: command: .* not valid/,
      /shell line/
    ],
    [
      'missing hosts',
      'name: Desk\ncommand: x\nhosts: # later',
      /hosts: this key is missing/,
      /"hosts: one".*"hosts: each"/
    ],
    ['an invalid name', MINIMAL.replace('Desk', 'help-desk'), /:1:1: name: a name must be/, /correct/],
    [
      'data above the directory',
      `${MINIMAL}data: [a, b/../../db]`,
      /:4:11: data: b\/..\/..\/db is outside/,
      /relative path/
    ],
    ['data at an absolute path', `${MINIMAL}data: [/var/lib/db]`, /data: \/var\/lib\/db is outside/, /relative path/],
    [
      'a list without brackets',
      `${MINIMAL}data: db.sqlite3, media`,
      /:4:1: data: .* one entry/,
      /\[db.sqlite3, media\]/
    ],
    ['a path of Windows', `${MINIMAL}data: [a, var\\db]`, /:4:11: data: var\\db has a backslash/, /var\/db/],
    ['a pattern of Windows', `${MINIMAL}exclude: config\\local`, /exclude: .* backslash/, /config\/local/],
    ['the whole directory as data', `${MINIMAL}data: [.]`, /data: this is the whole application/, /single files/],
    ['a migration without data', `${MINIMAL}migrate: x`, /:4:1: migrate: .*external database/, /list .* in "data"/],
    [
      'a rehearsal of a shared database',
      `${MINIMAL}migrateOnce: x\nrehearse: all`,
      /:5:1: rehearse: .*nothing/,
      /remove/
    ],
    ['a database without a migration', `${MINIMAL}database: { postgres: URL }`, /no "migrateOnce"/, /add that key/],
    [
      'a bare database',
      `${MINIMAL}migrateOnce: x\ndatabase: postgres`,
      /database: expected a mapping or "none"/,
      /DATABASE_URL/
    ],
    ['an unknown address', `${MINIMAL}migrateOnce: x\ndatabase: { postgres: URL }`, /no such variable/, /"secrets"/],
    [
      'an address in place of its variable',
      `${MINIMAL}migrateOnce: x\ndatabase: { postgres: "postgres://a:secret@b/c" }`,
      /^(?!.*a:secret).*name of the variable/,
      /DATABASE_URL/
    ],
    ['a lone reverse migration', `${MINIMAL}revert: x`, /revert: there is no "migrate"/, /add that key/],
    [
      'all tables as scratch',
      `${MINIMAL}data: [a.db]\nscratchTables: ["*"]`,
      /scratchTables.*any table/,
      /name the tables/
    ],
    [
      'a file as a table',
      `${MINIMAL}data: [a.db]\nscratchTables: [a.db]`,
      /scratchTables.*not a table/,
      /only its name/
    ],
    ['tables without data', `${MINIMAL}scratchTables: cache`, /scratchTables: only the SQLite/, /list the database/],
    ['nothing to skip', `${MINIMAL}skipNoopMigrate: true`, /:4:1: skipNoopMigrate: there is no "migrate"/, /add that/],
    ['a cache outside of the application', `${MINIMAL}caches: [../cache]`, /:4:\d+: caches: /, /./],
    ['a path as the health command', `${MINIMAL}health: /up`, /health: this key takes a command/, /healthPath/],
    ['a misspelt schedule', `${MINIMAL}schedule: manul`, /:4:1: schedule: there is no condition/, /mean manual/],
    ['invalid YAML', `${MINIMAL}build: echo a: b`, /^upstart-service.yaml:4:\d+: /, /quotes/],
    ['a repeated key', `${MINIMAL}hosts: each`, /:4:1: .*unique/, /remove one/],
    ['a list as a block', `${MINIMAL}data: |\n  a.json\n  up`, /:4:1: data: .* one entry/, /\[a.json, up\]/],
    ['a list without dashes', `${MINIMAL}data:\n  a.json\n  up`, /:4:1: data: .* one entry/, /\[a.json, up\]/],
    ['a name with a space', `${MINIMAL}data: My Uploads`, /:4:1: data: /, /\[My, Uploads\], or \["My Uploads"\]/],
    ['a list of words', `${MINIMAL}exclude: docs *.{md,txt}`, /:4:1: exclude: /, /\[docs, "\*.{md,txt}"\]/],
    ['a list with bare commas', `${MINIMAL}scratch: a,b`, /:4:1: scratch: .* one entry/, /\[a, b\]/],
    ['names as a block', `${MINIMAL}secrets:\n  file: /a\n  names: |\n    A\n    B`, /:6:3: /, /\[A, B\]/],
    ['a forgotten dash', `${MINIMAL}data:\n  - a\n    b`, /:5:5: "a b" would be one entry/, /own line/],
    ['a forgotten comma', `${MINIMAL}data: [a\n  b]`, /:4:8: "a b" would be one entry/, /own line/],
    ['two entries after one dash', `${MINIMAL}data:\n  - a, b`, /:5:5: "a, b" would be one entry/, /own line/],
    ['an unquoted wildcard', `${MINIMAL}exclude:\n  - *.md`, /:5:5: YAML reads \*.md as an alias/, /quotes/],
    ['a circular alias', `${MINIMAL}data: &a [*a]`, /:4:11: the alias/, /quotes/],
    [
      'endless aliases',
      `${MINIMAL}a: &a ${'x'.repeat(30_000)}\nb: [${'*a,'.repeat(200)}]`,
      /:1:1: .*too many aliases/,
      /values/
    ],
    ['an unquoted negation', `${MINIMAL}health: ! grep -q down state`, /:4:11: YAML reads ! as a tag/, /quotes/],
    ['an unquoted template', `${MINIMAL}variables:\n  A: {{a}}`, /:5:7: YAML reads these brackets/, /quotes/],
    ['a second document', `${MINIMAL}---\nname: B`, /:4:1: a second document/, /remove this line/],
    ['a list of keys', '# Desk\n- name: Desk', /:2:1: the file is not a mapping/, /one setting per line/],
    ['an empty file', '', /:1:1: name: this key is missing/, /name: Shop/]
  ]
  for (const [what, text, problem, fix] of mistakes)
    it(`U30: it gives one cause and one fix for ${what}`, () => {
      const refusal = attempt(() => parse(text))
      assert.ok(refusal instanceof Refusal)
      assert.equal(refusal.code, 'Malformed')
      assert.match(refusal.problem, problem)
      assert.match(refusal.fix!, fix)
      assert.ok(!refusal.message.includes('\n'))
    })
})
