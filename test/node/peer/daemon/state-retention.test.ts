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
  findStateBefore,
  listGivenUpStates,
  listPreviousStates,
  type PreviousState,
  StateRetention
} from '../../../../node/peer/daemon/objects/state-retention.ts'
import { describeEvictions } from '../../../../node/peer/status/applications/kept-copies.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const HOUR_MS = 3_600_000

describe('the state from before a migration', () => {
  let data = ''
  let now = 0
  let free = 0
  /** How far the wall clock is ahead of the monotonic clock. */
  let jumpMs = 0
  let published: number[] = []
  let publishedUntil: number | undefined
  let evicted: number[] = []
  let restorable: number[] = []
  let isOrdered = false
  /** The sizes of the bundles that are kept only for a rollback. */
  let spareCode: number[] = []
  const opened: StateRetention[] = []
  beforeEach(() => {
    ;[data, now, free, published] = [mkdtempSync(join(tmpdir(), 'previous-')), Date.UTC(2027, 0), 1e12, []]
    jumpMs = 0
    restorable = []
    spareCode = []
    isOrdered = false
  })
  afterEach(async () => {
    await Promise.all(opened.splice(0).map((one) => one.close()))
    rmSync(data, { recursive: true })
  })

  /** Each call stands for a new process of the peer. */
  function open(): StateRetention {
    const publish = (states: readonly PreviousState[], _: unknown, gone: readonly PreviousState[]): void => {
      evicted = gone.map(({ version }) => version)
      publishedUntil = states[0]?.until
      published = states.map(({ version }) => version)
    }
    const clocks = { now: () => now + jumpMs, monotonicNow: () => now }
    const host = {
      freeBytes: () => free,
      isOrdered: () => isOrdered,
      listRestorable: () => restorable,
      removeSpareCode: async () => {
        const bytes = spareCode.shift()
        free += bytes ?? 0
        return bytes !== undefined
      },
      log: () => undefined
    }
    opened.push(new StateRetention({ data, ...clocks, ...host, publish }))
    return opened.at(-1)!
  }

  function stateOf(version: number): string {
    const directory = join(data, 'objects', 'Shop', String(version))
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'rows'), `rows of ${version}`)
    return directory
  }

  async function migrateFrom(version: number, to = version + 1): Promise<StateRetention> {
    const directory = stateOf(version)
    await open().mark(directory, version, to)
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
    assert.deepEqual([published, names.sort()], [[2], ['version-2', 'version-2.kept-ms', 'version-2.replaced.json']])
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

  it('L25: is deleted when the disk fills up, unless it is the newest one, whatever the clock has done', async () => {
    await migrateFrom(1)
    jumpMs = -HOUR_MS
    const states = await migrateFrom(2)
    free = 100 * 1024 * 1024
    await states.sweep()
    assert.deepEqual([published, evicted, listPreviousStates(data).length], [[2], [1], 1])
  })

  it('L25: makes way oldest first, and only as far as that helps', async () => {
    for (const version of [1, 2, 3]) await migrateFrom(version)
    const states = await migrateFrom(4)
    const bytes = states.evictableBytes / 3
    assert.equal(await states.makeRoom(free + 4 * bytes), false)
    assert.equal(await states.makeRoom(free + 2 * bytes), true)
    assert.deepEqual({ published, evicted }, { published: [3, 4], evicted: [1, 2] })
    isOrdered = true
    assert.equal(await states.makeRoom(), false)
    isOrdered = false
    assert.deepEqual([await states.makeRoom(), await states.makeRoom(), published], [true, false, [4]])
  })

  it('B13: makes way only after the code of the kept releases, which goes only as far as that is needed', async () => {
    for (const version of [1, 2]) await migrateFrom(version)
    const states = await migrateFrom(3)
    spareCode = [1000, 1000, 1000, 1e9, 1]
    assert.equal(await states.makeRoom(free + 1500), true)
    assert.deepEqual([spareCode, evicted], [[1000, 1e9, 1], []])
    assert.equal(await states.makeRoom(), true)
    assert.deepEqual([spareCode, evicted], [[1e9, 1], []])
    free = 0
    await states.sweep()
    assert.deepEqual([spareCode, evicted], [[1], []])
    assert.equal(await states.makeRoom(free + 2), true)
    assert.deepEqual([spareCode, evicted], [[], [1]])
  })

  it('L25: stays if a restore would return to it, and a restart does not forget those that have made way', async () => {
    for (const version of [1, 2, 3]) await migrateFrom(version)
    restorable = [1]
    free = 0
    await open().sweep()
    await open().sweep()
    assert.deepEqual({ published, evicted }, { published: [1, 3], evicted: [2] })
  })

  it('L25: is named by "deploy" if it has made way', () => {
    const statusOf = (...versions: number[]) => {
      const evictedStates = versions.map((version) => ({ object: 'Shop', version }))
      return { peers: [{ ...new FakeFleet().status.peers[0]!, name: 'web-1', evictedStates }] }
    }
    assert.match(describeEvictions(statusOf(1, 2)).join(), /^web-1 .* the data of versions 1, 2 of Shop/)
    assert.deepEqual(describeEvictions(statusOf()), [])
  })

  it('L31: stays for as long as an operator waits for its restore', async () => {
    const states = await migrateFrom(1)
    isOrdered = true
    now += 48 * HOUR_MS
    free = 0
    await states.sweep()
    assert.deepEqual(published, [1])
    isOrdered = false
    await states.sweep()
    assert.deepEqual(published, [])
  })

  it('L31: is offered for a restore only if the undone version has replaced it', async () => {
    const stoppedAt = now
    await migrateFrom(1, 4)
    now += HOUR_MS
    await migrateFrom(5, 6)
    const found = [1, 3, 4, 5, 6].map((version) => findStateBefore(data, 'Shop', version)?.version)
    assert.deepEqual(found, [1, 1, undefined, 5, undefined])
    assert.equal(findStateBefore(data, 'Shop', 3)!.stoppedAt, stoppedAt)
    assert.equal(findStateBefore(data, 'Other', 3), undefined)
  })

  it('L31: a state that was given up outlasts a crash, the day and a full disk, until an operator deletes it', async () => {
    const directory = stateOf(2)
    await open().mark(directory, 2, 3)
    await open().markGivenUp(directory, 2)
    const states = open()
    await states.keepIfMarked('Shop', directory)
    await states.sweep()
    now += 48 * HOUR_MS
    free = 0
    await states.sweep()
    const [givenUp] = listGivenUpStates(data)
    assert.equal(readFileSync(join(givenUp!.path, 'rows'), 'utf8'), 'rows of 2')
    assert.equal(findStateBefore(data, 'Shop', 2), undefined)
    await discardPreviousState(givenUp!)
    assert.deepEqual(readdirSync(join(data, 'previous', 'Shop')), [])
  })

  it('is no longer published once an operator has deleted it', async () => {
    const states = await migrateFrom(1)
    await discardPreviousState(listPreviousStates(data)[0]!)
    await states.sweep()
    assert.deepEqual(published, [])
  })
})
