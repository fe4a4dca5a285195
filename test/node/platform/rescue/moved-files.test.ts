/** A process stands for the service, so that its descriptors and SQLite's locks are not those of the watch. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import type { Running } from '../../../../node/peer/daemon/calls/object-service.ts'
import { lacksData } from '../../../../node/peer/store/rescue-files.ts'
import { StateWatch } from '../../../../node/platform/rescue/state-watch.ts'

const SERVICE = `
  const { DatabaseSync } = require('node:sqlite')
  const connect = (path, mode = 'WAL') => {
    const database = new DatabaseSync(path)
    database.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = ' + mode + '; CREATE TABLE IF NOT EXISTS note (text)')
    return database
  }
  const add = (database) => database.exec('INSERT INTO note VALUES (1)')
  const append = (name) => {
    fs.mkdirSync(path.dirname(name), { recursive: true })
    const descriptor = fs.openSync(name, 'a')
    fs.writeSync(descriptor, 'one ')
    return descriptor
  }
  readline.createInterface({ input: process.stdin }).on('line', (line) => {
    eval(JSON.parse(line))
    console.log('done')
  })`
/** File times advance only with the ticks of the kernel. */
const TICK_MS = 20

describe('open files that leave their paths (SPEC D44)', () => {
  let data: string
  let watch: StateWatch
  let running: Running | undefined
  /** Runs code in the service. */
  let run: (code: string) => Promise<void>
  let kill: () => Promise<void>
  const at = (path = ''): string => join(data, 'state/files/object', path)
  const createWatch = (): StateWatch =>
    new StateWatch({
      ...{ data, object: 'Cart', log: pino({ level: 'silent' }), directoryOf: () => join(data, 'state') },
      ...{ sandbox: 'none', serving: () => running, isUp: () => true, changed: () => undefined },
      displaced: () => undefined
    })
  async function isAlarmed(): Promise<boolean> {
    await watch.look(false)
    return watch.loss?.holdsFiles === true
  }
  async function prepare(code: string): Promise<void> {
    await run(code)
    assert.equal(await isAlarmed(), false)
  }
  async function crashAndSettle(): Promise<void> {
    assert.equal(await isAlarmed(), true)
    await kill()
    assert.equal(await watch.settle(), true)
  }
  function countNotes(path = 'app.db'): unknown {
    using database = new DatabaseSync(at(path))
    return database.prepare('SELECT count(*) AS count FROM note').get()!['count']
  }
  function replaceWith(path: string, write: (draft: string) => void): void {
    write(join(data, 'draft'))
    fs.renameSync(join(data, 'draft'), at(path))
  }
  const writeOtherDatabase = (path: string): void => {
    using database = new DatabaseSync(path)
    database.exec('PRAGMA synchronous = OFF; CREATE TABLE note (text)')
  }

  beforeEach(function () {
    if (process.platform !== 'linux') this.skip() // lacks: Linux, whose /proc shows the open files
    data = fs.mkdtempSync(join(tmpdir(), 'moved-'))
    fs.mkdirSync(at(), { recursive: true })
    const service = spawn(process.execPath, ['-e', SERVICE], { cwd: at(), stdio: ['pipe', 'pipe', 'inherit'] })
    const ended = once(service, 'exit')
    const lines = createInterface({ input: service.stdout })[Symbol.asyncIterator]()
    running = { attempt: 1, process: { pids: async () => [service.pid], ended } } as unknown as Running
    watch = createWatch()
    run = async (code) => {
      await delay(TICK_MS)
      service.stdin.write(`${JSON.stringify(code)}\n`)
      assert.equal((await lines.next()).value, 'done')
      await delay(TICK_MS)
    }
    kill = async () => {
      running = undefined
      service.kill('SIGKILL')
      await ended
    }
  })
  afterEach(async () => {
    await kill()
    await watch.settle()
    fs.rmSync(data, { recursive: true })
  })

  const REMOVALS: Record<string, (path: string) => void> = {
    'moved out of the state': (path) => fs.renameSync(at(path), join(data, path)),
    'put aside in the state': (path) => fs.renameSync(at(path), at(`${path}.bak`)),
    'replaced by a copy': (path) => replaceWith(path, (draft) => fs.copyFileSync(at(path), draft)),
    'deleted, but has another hard link': (path) => {
      fs.linkSync(at(path), join(data, path))
      fs.rmSync(at(path))
    },
    'moved with the whole state': () => fs.renameSync(join(data, 'state'), join(data, 'trash'))
  }
  for (const [how, remove] of Object.entries(REMOVALS))
    it(`D44: a database or a data file that is ${how} comes back with all writes`, async () => {
      await prepare("db = connect('app.db'); add(db); file = append('events.aof')")
      remove('app.db')
      if (fs.existsSync(at())) remove('events.aof')
      await run("add(db); fs.writeSync(file, 'two')")
      await crashAndSettle()
      assert.deepEqual([countNotes(), fs.readFileSync(at('events.aof'), 'utf8')], [2, 'one two'])
      assert.equal(watch.loss!.result!.displaced.length, how.startsWith('replaced') ? 2 : 0)
    })

  it('D44: a database that is renamed without its WAL comes back, whatever its new name is', async () => {
    await prepare("db = connect('app.db'); add(db)")
    fs.renameSync(at('app.db'), at('other'))
    await crashAndSettle()
    assert.equal(countNotes(), 1)
  })

  for (const checkpoint of ['', "db.exec('PRAGMA wal_checkpoint(TRUNCATE)')"])
    it(`D44: a deleted WAL${checkpoint && ' that was empty'} counts although there is a new one`, async () => {
      await prepare(`db = connect('data'); add(db); ${checkpoint}`)
      for (const path of ['data-wal', 'data-shm']) fs.rmSync(at(path))
      fs.writeFileSync(at('data-wal'), '')
      assert.equal(await isAlarmed(), true)
      if (checkpoint !== '') await run('add(db)')
      await crashAndSettle()
      assert.deepEqual([countNotes('data'), watch.loss!.result!.displaced], [checkpoint === '' ? 1 : 2, []])
    })

  it('a database that is moved back is no longer a problem', async () => {
    await prepare("db = connect('app.db'); add(db)")
    fs.renameSync(at('app.db'), join(data, 'trash'))
    assert.equal(await isAlarmed(), true)
    fs.renameSync(join(data, 'trash'), at('app.db'))
    assert.equal(await isAlarmed(), false)
  })

  it('D44: after a crash of the peer, the object waits until its database has been moved back @long', async () => {
    await prepare("db = connect('app.db'); add(db)")
    fs.renameSync(at('app.db'), join(data, 'trash'))
    await watch.look()
    await watch.loss!.copyEarly()
    await run('add(db)')
    await kill()
    const next = createWatch()
    await assert.rejects(next.settle(), /app\.db/)
    fs.renameSync(join(data, 'trash'), at('app.db'))
    await next.settle()
    assert.equal(countNotes(), 2)
  })

  it('D44: the WAL of a database that is given up does not reach the replacement', async () => {
    await prepare("db = connect('app.db'); add(db)")
    replaceWith('app.db', writeOtherDatabase)
    await watch.look(false)
    watch.loss!.choice = 'discard'
    await crashAndSettle()
    assert.equal(countNotes(), 0)
  })

  /** What a service does first, what it does after a scan, and what it does after another scan. */
  const HABITS: Record<string, [string, string, string?]> = {
    'rotates logs that it goes on writing': [
      "logs = ['app.log', 'logs/today', 'stderr.txt'].map(append)",
      "fs.renameSync('app.log', 'app.log.1'); fs.renameSync('stderr.txt', 'stderr.txt.old'); fs.renameSync('logs/today', '../../../log')",
      "fs.rmSync('app.log.1'); for (const log of logs) fs.writeSync(log, 'two')"
    ],
    'deletes rotated logs that it goes on writing': [
      "logs = ['access_log', 'logs/today', 'server.out'].map(append)",
      "fs.renameSync('access_log', 'access_log.1'); fs.renameSync('logs/today', 'logs/monday')",
      "fs.renameSync('server.out', 'server.out.old'); for (const name of ['access_log.1', 'logs/monday', 'server.out.old']) fs.rmSync(name); for (const log of logs) fs.writeSync(log, 'two')"
    ],
    'recycles WAL segments that a connection keeps open': [
      "segments = ['wal/0001', 'wal/0002'].map(append)",
      "fs.renameSync('wal/0001', 'wal/0003'); fs.linkSync('wal/0002', 'wal/0004'); fs.rmSync('wal/0002')",
      "for (const segment of segments) fs.writeSync(segment, 'two')"
    ],
    'publishes open drafts': [
      "drafts = ['wal.tmp/0-0.wal', 'temp-appendonly.aof.incr', 'upload-7'].map(append)",
      "fs.renameSync('wal.tmp', 'wal'); fs.renameSync('temp-appendonly.aof.incr', 'appendonly.aof.1.incr.aof'); fs.renameSync('upload-7', 'photo')",
      "for (const draft of drafts) fs.writeSync(draft, 'two')"
    ],
    'rewrites its data file, and keeps the old one open': [
      "append('data.aof'); next = append('rewritten')",
      "fs.renameSync('data.aof', 'data.aof.bak'); fs.renameSync('rewritten', 'data.aof')",
      "fs.writeSync(next, 'two')"
    ],
    'replaces a database that stale connections still have open': [
      "connect('app.db', 'DELETE'); next = connect('new.db', 'DELETE')",
      "fs.renameSync('new.db', 'app.db')",
      "add(connect('app.db'))"
    ],
    'closes, renames and reopens a database': [
      "db = connect('alice.db'); add(db)",
      "db.close(); fs.renameSync('alice.db', 'bob.db'); db = connect('bob.db')",
      'add(db)'
    ],
    'has inherited a WAL that SQLite has deleted since': [
      "db = connect('app.db'); add(db); stale = fs.openSync('app.db-wal', 'r+')",
      "db.close(); fs.writeFileSync('app.db-wal', '')"
    ],
    'checkpoints, vacuums and changes the journal mode': [
      "db = connect('app.db'); add(db)",
      "db.exec('PRAGMA wal_checkpoint(TRUNCATE); VACUUM; PRAGMA journal_mode = DELETE; BEGIN'); add(db)",
      "db.exec('COMMIT; PRAGMA journal_mode = WAL'); add(db)"
    ]
  }
  for (const [habit, steps] of Object.entries(HABITS))
    it(`a service that ${habit} raises nothing`, async () => {
      for (const code of steps) await prepare(code ?? '')
    })

  it('D44: a data file that is named like a log, or was such a draft, is not taken for a rotated log', async () => {
    await prepare("append('log.0000000001'); append('log.tmp')")
    await prepare("fs.renameSync('log.tmp', 'events')")
    for (const name of ['log.0000000001', 'events']) fs.rmSync(at(name))
    await crashAndSettle()
    assert.deepEqual(fs.readdirSync(at()).sort(), ['events', 'log.0000000001'])
  })

  async function rescue() {
    await watch.look(false)
    watch.loss!.isAwaited = true
    await crashAndSettle()
    return watch.loss!.result!
  }

  it('D44: a rescue names the files that were deleted too, but were not open', async () => {
    await prepare(
      "append('aof/1.incr.aof'); for (const name of ['manifest', 'server.pid']) fs.writeFileSync('aof/' + name, '1')"
    )
    fs.rmSync(at('aof'), { recursive: true })
    const result = await rescue()
    assert.deepEqual([result.missing, result.databases], [['files/object/aof/manifest'], []])
    assert.equal(lacksData(result, []), true)
  })

  for (const [fate, missing] of [
    ['deleted too', ['settings.json']],
    ['kept', ['lib', 'server.py', 'settings.json']]
  ] as const)
    it(`D44: shipped files are missing only if their record stays: it is ${fate}`, async () => {
      const record = '.upstart-files.json'
      fs.writeFileSync(at(record), JSON.stringify({ files: { 'server.py': '', 'lib/é.py': '' } }))
      await prepare(
        "append('events.aof'); fs.mkdirSync('lib'); for (const name of ['server.py', 'settings.json']) fs.writeFileSync(name, '1')"
      )
      for (const name of fs.readdirSync(at()))
        if (name !== record || fate !== 'kept') fs.rmSync(at(name), { recursive: true })
      assert.deepEqual(
        (await rescue()).missing,
        missing.map((name) => `files/object/${name}`)
      )
    })

  for (const missing of [[], ['files']])
    it(`D44: a class whose state is deleted lacks its directory only if it had files: ${missing.length}`, async () => {
      if (missing.length > 0) fs.writeFileSync(at('photo'), '1')
      await prepare("add(connect('../../state.sqlite'))")
      fs.rmSync(join(data, 'state'), { recursive: true })
      assert.deepEqual((await rescue()).missing, missing)
    })

  it('D44: the status warns before a rescue that cannot bring everything back @long', async () => {
    await prepare("append('1.incr.aof'); fs.writeFileSync('manifest', '1')")
    for (const name of fs.readdirSync(at())) fs.rmSync(at(name))
    await watch.look()
    assert.match(watch.loss!.problems[0]!.detail!, /cannot bring back manifest, so first let the service save/)
  })

  it('D44: a rescue tells a sound database from an empty and a damaged one', async () => {
    await prepare("add(connect('a.db')); connect('b.db'); add(connect('c.db', 'DELETE'))")
    fs.truncateSync(at('c.db'), 4096)
    for (const name of fs.readdirSync(at())) fs.rmSync(at(name))
    const { databases = [], missing } = await rescue()
    const found = databases.toSorted((a, b) => a.path.localeCompare(b.path))
    assert.deepEqual(missing, [])
    assert.deepEqual(
      found.map((one) => [one.verdict, one.rows, lacksData({ databases: [one] }, [one.path])]),
      [
        ['sound', 1, false],
        ['sound', 0, true],
        ['damaged', undefined, true]
      ]
    )
  })
})
