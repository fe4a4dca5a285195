import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import { scanOpenState } from '../../../../node/peer/processes/deleted-files.ts'
import { StateLoss } from '../../../../node/platform/rescue/state-loss.ts'

describe('deleted files of a state (SPEC D44)', () => {
  let data = ''
  let descriptors: number[] = []
  const at = (path = ''): string => join(data, 'state', path)
  const create = (): StateLoss =>
    new StateLoss({
      ...{ data, object: 'Cart', log: pino({ level: 'silent' }), directoryOf: () => at() },
      ...{ serving: () => undefined, isUp: () => true, changed: () => undefined, displaced: () => undefined }
    })
  function openAndDelete(path: string, text = 'old', flags = 'a'): number {
    fs.mkdirSync(dirname(at(path)), { recursive: true })
    fs.writeFileSync(at(path), text)
    descriptors.push(fs.openSync(at(path), flags))
    fs.utimesSync(at(path), 2, 2)
    fs.rmSync(at(path))
    return descriptors.at(-1)!
  }
  async function review(loss: StateLoss): Promise<void> {
    const { deleted } = await scanOpenState(at(), [process.pid])
    const paths = [...deleted.values()].map(({ path }) => path)
    loss.review(1, deleted, new Set(paths.filter((path) => path !== 'anonymous')), '')
  }
  beforeEach(() => {
    data = fs.mkdtempSync(join(tmpdir(), 'loss-'))
    descriptors = []
  })
  afterEach(() => {
    for (const descriptor of descriptors) fs.closeSync(descriptor)
    fs.rmSync(data, { recursive: true })
  })

  it('what programs delete on purpose is ignored, until a write shows that it is in use', async () => {
    for (const path of ['anonymous', 'tmp/upload', 'etilqs_4f2a', 'app.db-journal', 'app.pid', 'log.aof'])
      openAndDelete(path)
    openAndDelete('dropped', '')
    openAndDelete('segment', 'old', 'r')
    const segment = openAndDelete('pg_wal/000000010000000000000009')
    for (const path of ['app.db', 'log.aof', 'pg_wal/00000001000000000000000A']) fs.writeFileSync(at(path), 'new')
    const loss = create()
    await review(loss)
    assert.equal(loss.holdsFiles, false)
    fs.futimesSync(segment, 1, 1)
    await review(loss)
    assert.equal(await loss.settle(), true)
    assert.equal(fs.readdirSync(at('pg_wal')).length, 2)
  })

  it('a name with "temp" or "journal" hides nothing, and neither does a series if the file is still written', async () => {
    for (const path of ['temp_readings.db', 'event-journal', 'shard-1']) fs.writeSync(openAndDelete(path), 'more')
    fs.writeFileSync(at('shard-2'), 'other')
    const loss = create()
    await review(loss)
    await loss.settle()
    assert.deepEqual(fs.readdirSync(at()).sort(), [
      'event-journal',
      'shard-1',
      'shard-2',
      'state.sqlite',
      'temp_readings.db'
    ])
  })

  it('a database that a prepared copy has replaced does not come back, and neither does its WAL', async () => {
    fs.writeFileSync(join(data, 'new'), 'new')
    // File times advance only with the ticks of the kernel.
    await delay(20)
    openAndDelete('app.db', 'SQLite format 3\0'.padEnd(100))
    openAndDelete('app.db-wal')
    fs.renameSync(join(data, 'new'), at('app.db'))
    const loss = create()
    await review(loss)
    assert.equal(loss.holdsFiles, false)
  })

  it('D44: a return that stops halfway follows no symlink, and the next peer completes it', async () => {
    const loss = create()
    const first = openAndDelete('first')
    openAndDelete('below/second')
    await review(loss)
    fs.writeSync(first, ' and late')
    fs.rmSync(at('below'), { recursive: true })
    fs.symlinkSync(data, at('below'))
    await assert.rejects(loss.settle(), { code: 'ENOTDIR' })
    fs.unlinkSync(at('below'))
    assert.equal(await create().settle(), true)
    assert.deepEqual(
      ['first', 'below/second'].map((path) => fs.readFileSync(at(path), 'utf8')),
      ['old and late', 'old']
    )
    assert.equal(await create().settle(), false)
  })

  it('D44: a database that has taken the name of a deleted one is set aside with its WAL @long', async () => {
    const loss = create()
    openAndDelete('app.db', 'SQLite format 3\0'.padEnd(100))
    await delay(20)
    for (const path of ['app.db', 'app.db-wal']) fs.writeFileSync(at(path), 'new')
    await review(loss)
    await delay(loss.undecidedMs)
    await review(loss)
    await loss.settle()
    const [aside] = loss.result!.displaced
    assert.deepEqual(fs.readdirSync(at()).sort(), ['app.db', aside, `${aside}-wal`, 'state.sqlite'])
    assert.equal(fs.statSync(at('app.db')).size, 100)
  })
})
