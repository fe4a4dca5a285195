import assert from 'node:assert/strict'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  discardPreviousState,
  listPreviousStates,
  type PreviousState,
  PreviousStates
} from '../../../node/daemon/objects/previous-states.ts'

const HOUR_MS = 3_600_000

describe('the state from before a hand-written migration', () => {
  let [data, now, free] = ['', 0, 0]
  /** How far the wall clock is ahead of the monotonic clock. */
  let jumpMs = 0
  let published: number[] = []
  let publishedUntil: number | undefined
  const opened: PreviousStates[] = []
  beforeEach(() => {
    ;[data, now, free, published] = [mkdtempSync(join(tmpdir(), 'previous-')), Date.UTC(2027, 0), 1e12, []]
    jumpMs = 0
  })
  afterEach(async () => {
    await Promise.all(opened.splice(0).map((one) => one.close()))
    rmSync(data, { recursive: true })
  })

  /** Each call stands for a new process of the peer. */
  function open(): PreviousStates {
    const publish = (states: readonly PreviousState[]): void => {
      publishedUntil = states[0]?.until
      published = states.map(({ version }) => version)
    }
    const clocks = { now: () => now + jumpMs, monotonicNow: () => now }
    opened.push(new PreviousStates({ data, ...clocks, freeBytes: () => free, publish, log: () => undefined }))
    return opened.at(-1)!
  }

  function stateOf(version: number): string {
    const directory = join(data, 'objects', 'Shop', String(version))
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'rows'), `rows of ${version}`)
    return directory
  }

  async function migrateFrom(version: number): Promise<PreviousStates> {
    const directory = stateOf(version)
    await open().mark(directory, version)
    const states = open()
    await states.keepIfMarked('Shop', directory)
    await states.sweep()
    return states
  }

  it('is kept for a day, also across a crash after the commit and across a later migration', async () => {
    const first = await migrateFrom(1)
    now += 23 * HOUR_MS
    await first.sweep()
    const states = await migrateFrom(2)
    assert.deepEqual(published, [1, 2])
    assert.equal(readFileSync(join(listPreviousStates(data)[0]!.path, 'rows'), 'utf8'), 'rows of 1')
    now += HOUR_MS
    await states.sweep()
    const names = readdirSync(join(data, 'previous', 'Shop')).map((name) => name.replace(/-until-\d+/, ''))
    assert.deepEqual([published, names.sort()], [[2], ['version-2', 'version-2.kept-ms']])
  })

  it('is still kept if the clock jumps ahead, whether the peer is running or not', async () => {
    const states = await migrateFrom(1)
    jumpMs = 48 * HOUR_MS
    await states.sweep()
    assert.deepEqual([published, publishedUntil], [[1], (now + 72 * HOUR_MS) / 1000])
    await open().sweep()
    assert.equal(listPreviousStates(data).length, 1)
  })

  it('is deleted after a day although the clock has jumped back', async () => {
    const states = await migrateFrom(1)
    jumpMs = -1000 * HOUR_MS
    now += 24 * HOUR_MS
    await states.sweep()
    assert.deepEqual(listPreviousStates(data), [])
  })

  it('has its time counted without following a symlink that hosted code has left in it', async () => {
    const states = await migrateFrom(1)
    const [{ path }] = listPreviousStates(data) as [PreviousState]
    writeFileSync(join(data, 'peer.key'), 'key')
    symlinkSync(join(data, 'peer.key'), join(path, 'kept-ms'))
    now += HOUR_MS
    await states.sweep()
    assert.equal(readFileSync(join(data, 'peer.key'), 'utf8'), 'key')
    assert.equal(readFileSync(`${path}.kept-ms`, 'utf8'), String(HOUR_MS))
  })

  it('is not kept if no such migration has read it', async () => {
    await open().keepIfMarked('Shop', stateOf(1))
    assert.equal(existsSync(join(data, 'previous')), false)
  })

  it('is deleted when the disk fills up', async () => {
    const states = await migrateFrom(1)
    free = 100 * 1024 * 1024
    await states.sweep()
    assert.deepEqual([published, readdirSync(join(data, 'previous', 'Shop'))], [[], []])
  })

  it('is no longer published once an operator has deleted it', async () => {
    const states = await migrateFrom(1)
    await discardPreviousState(listPreviousStates(data)[0]!)
    await states.sweep()
    assert.deepEqual(published, [])
  })
})
