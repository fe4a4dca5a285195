/** SPEC L25: what a peer does with the states that switches have replaced. */
import assert from 'node:assert/strict'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { discard } from '../../../../node/cli/on-host/discard.ts'
import { AttemptDirectories } from '../../../../node/peer/daemon/objects/attempt-directories.ts'
import { findStateBefore, listEarlierStates } from '../../../../node/peer/daemon/objects/earlier-states.ts'
import { markGivenUp, markReplaced } from '../../../../node/peer/daemon/objects/replaced-states.ts'
import { type MeasuredState, StateRetention } from '../../../../node/peer/daemon/objects/state-retention.ts'
import { reportStates } from '../../../../node/peer/daemon/reports/state-reports.ts'
import { describeEarlierStates, describeEvictions } from '../../../../node/peer/status/applications/kept-copies.ts'
import { readEarlierStates } from '../../../../node/peer/status/report/earlier-state-status.ts'
import { NO_FIELDS } from '../../../../src/overlay/protocol/annex.ts'
import { type ReportedDeletion, reportFields } from '../../../../src/overlay/protocol/annex-reports.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const UPLOAD = Buffer.alloc(256 * 1024, 'u')

describe('L25 earlier states', () => {
  let data = ''
  let now = 0
  let free = 0
  let keepMs = 0
  let attempts = 0
  /** How far the wall clock is ahead of the monotonic clock. */
  let jumpMs = 0
  let published: readonly MeasuredState[] = []
  let deletions: readonly ReportedDeletion[] = []
  let restorable: number[] = []
  let isOrdered = false
  let isSwitching = false
  /** The sizes of the bundles that are kept only for a rollback. */
  let spareCode: number[] = []
  let weighed: string[] = []
  let states: StateRetention

  const listVersions = (): number[] => listEarlierStates(data).map(({ version }) => version)
  const listDeleted = (): string[] => deletions.map(([, version, cause]) => `${version} ${cause}`)
  const readRows = (path: string): string => readFileSync(join(path, 'rows'), 'utf8')

  /** Each letter is a row. A state with a question mark cannot be compared with its successor. */
  async function weighLack(earlier: string, successor: string): Promise<number> {
    weighed.push(readRows(earlier))
    if (readRows(earlier).includes('?')) throw new Error('the data could not be compared')
    return [...readRows(earlier)].filter((row) => !readRows(successor).includes(row)).length
  }

  function open(): void {
    states = new StateRetention({
      data,
      now: () => now + jumpMs,
      monotonicNow: () => now,
      keepMsOf: () => keepMs,
      freeBytes: () => free,
      isOrdered: () => isOrdered,
      isSwitching: () => isSwitching,
      listRestorable: () => restorable,
      weighLack,
      removeSpareCode: async () => {
        const bytes = spareCode.shift()
        free += bytes ?? 0
        return bytes !== undefined
      },
      log: () => undefined,
      publish: (kept, deleted) => {
        published = kept
        deletions = deleted
      }
    })
  }

  async function restart(): Promise<void> {
    await states.close()
    open()
    await states.sweep()
  }

  async function pass(ms: number): Promise<void> {
    now += ms
    await states.sweep()
  }

  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'previous-'))
    writeFileSync(join(data, 'peer.sqlite'), '')
    now = Date.UTC(2027, 0)
    free = 1e12
    keepMs = 30 * DAY_MS
    attempts = 0
    jumpMs = 0
    published = []
    deletions = []
    restorable = []
    spareCode = []
    weighed = []
    isOrdered = false
    isSwitching = false
    open()
  })
  afterEach(async () => {
    await states.close()
    rmSync(data, { recursive: true })
  })

  function createState(rows: string): string {
    attempts += 1
    const directory = join(data, 'objects', 'Shop', String(attempts))
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'rows'), rows)
    utimesSync(join(directory, 'rows'), attempts, attempts)
    return directory
  }

  async function createMarked(version: number, rows = 'a', by = version + 1): Promise<string> {
    const directory = createState(rows)
    await markReplaced(directory, version, { by, at: now + jumpMs })
    return directory
  }

  async function clean(): Promise<void> {
    const outward = () => ({ log: () => undefined })
    const directories = new AttemptDirectories({ directory: join(data, 'objects'), previous: states, outward })
    await directories.clean('Shop', { keep: attempts + 1, isUsed: () => false, isUrgent: () => true })
    await states.sweep()
  }

  /** Replaces one state for each string of rows, beginning with version 1. */
  async function release(...contents: string[]): Promise<void> {
    for (const rows of contents) {
      await createMarked(attempts + 1, rows)
      await clean()
    }
  }

  it('are kept for 30 days, also across a crash after the commit, a restart and a later release', async () => {
    await createMarked(1, 'first')
    await restart()
    await clean()
    await pass(29 * DAY_MS)
    await restart()
    await release('second')
    assert.deepEqual(
      listEarlierStates(data).map(({ path }) => readRows(path)),
      ['first', 'second']
    )
    await pass(DAY_MS)
    assert.deepEqual([listVersions(), listDeleted()], [[2], ['1 expired']])
    assert.equal(readdirSync(join(data, 'previous', 'Shop')).filter((name) => name.includes('version-1')).length, 0)
  })

  it('follow a changed setting', async () => {
    await release('a')
    keepMs = 7 * DAY_MS
    await restart()
    assert.equal(listEarlierStates(data)[0]!.until, (now + keepMs) / 1000)
    await pass(keepMs)
    assert.deepEqual(listVersions(), [])
  })

  it('do not include the directory of an abandoned attempt', async () => {
    const directory = createState('a')
    await clean()
    assert.deepEqual([existsSync(directory), listVersions()], [false, []])
  })

  it('have distinct names and keep their order if they have the same version, whatever the clock has done', async () => {
    for (const rows of ['first', 'second', 'third']) {
      await createMarked(4, rows, 4)
      await clean()
      if (rows === 'second') jumpMs = -HOUR_MS
    }
    const listed = listEarlierStates(data)
    assert.deepEqual(
      listed.map(({ path }) => readRows(path)),
      ['first', 'second', 'third']
    )
    assert.equal(new Set(listed.map(({ name }) => name)).size, 3)
  })

  it('stay in place if they cannot be moved, and are moved once that works', async () => {
    const directory = await createMarked(1, 'only copy')
    writeFileSync(join(data, 'previous'), '')
    await clean()
    await restart()
    await clean()
    assert.equal(readRows(directory), 'only copy')
    rmSync(join(data, 'previous'))
    await states.sweep()
    assert.equal(readRows(listEarlierStates(data)[0]!.path), 'only copy')
  })

  it('are copied if the objects are on another disk', async function () {
    if (!existsSync('/dev/shm') || statSync('/dev/shm').dev === statSync(data).dev) this.skip() // lacks: a second file system
    const elsewhere = mkdtempSync('/dev/shm/objects-')
    try {
      symlinkSync(elsewhere, join(data, 'objects'))
      await release('moved')
      assert.equal(readRows(listEarlierStates(data)[0]!.path), 'moved')
      assert.deepEqual(readdirSync(join(elsewhere, 'Shop')), [])
    } finally {
      rmSync(elsewhere, { recursive: true })
    }
  })

  it('are still kept if the clock jumps ahead, whether the peer is running or not', async () => {
    await release('a')
    jumpMs = 40 * DAY_MS
    await states.sweep()
    assert.equal(published[0]!.until, (now + 70 * DAY_MS) / 1000)
    await restart()
    assert.deepEqual(listVersions(), [1])
  })

  it('expire although the clock has jumped back', async () => {
    await release('a')
    jumpMs = -1000 * DAY_MS
    await pass(30 * DAY_MS)
    assert.deepEqual(listVersions(), [])
  })

  it('include those of release 0.12.0, which keep their names and their age', async () => {
    const name = `version-1-until-${now / 1000 + 3600}`
    mkdirSync(join(data, 'previous', 'Shop', name), { recursive: true })
    writeFileSync(join(data, 'previous', 'Shop', `${name}.kept-ms`), String(23 * HOUR_MS))
    await restart()
    const [state] = listEarlierStates(data)
    assert.deepEqual([state!.name, state!.until], [name, (now + 30 * DAY_MS - 23 * HOUR_MS) / 1000])
    await pass(29 * DAY_MS + HOUR_MS)
    assert.deepEqual(readdirSync(join(data, 'previous', 'Shop')), [])
  })

  it('are at most five, and the intact one outlasts the damaged ones', async () => {
    await release('abc', 'c', 'cd', 'cde', 'cdef')
    assert.deepEqual(weighed, [])
    await release('cdefg', 'cdefgh')
    assert.deepEqual(
      [listVersions(), listDeleted()],
      [
        [1, 4, 5, 6, 7],
        ['2 limit', '3 limit']
      ]
    )
  })

  it('are weighed once for each successor', async () => {
    await release('abc', 'd', 'ef', 'gh', 'ij', 'kl')
    weighed = []
    await release('mn')
    assert.deepEqual(weighed, ['abc', 'kl'])
  })

  it('count as irreplaceable if they cannot be compared', async () => {
    await release('?', 'abc', 'de', 'f', 'gh', 'ij')
    assert.deepEqual(listVersions(), [1, 2, 3, 5, 6])
  })

  it('outlast the limit, a full disk and their time while a problem names them or a reader holds them', async () => {
    let isNamed = true
    states.protect(({ version }) => isNamed && version === 1)
    await release('a', 'a')
    const hold = states.hold(listEarlierStates(data)[1]!.path)
    await release('a', 'a', 'a', 'a')
    assert.deepEqual(listVersions(), [1, 2, 4, 5, 6])
    free = 0
    await pass(31 * DAY_MS)
    assert.deepEqual(listVersions(), [1, 2])
    isNamed = false
    hold[Symbol.dispose]()
    await states.sweep()
    assert.deepEqual(listVersions(), [])
  })

  it('L31: stay for as long as an operator waits for their restore', async () => {
    await release('a')
    isOrdered = true
    free = 0
    await pass(31 * DAY_MS)
    assert.deepEqual(listVersions(), [1])
    isOrdered = false
    await states.sweep()
    assert.deepEqual(listVersions(), [])
  })

  it('make way on a full disk, but the newest and the one of a plain restore only after a day', async () => {
    await release('a', 'a', 'a')
    restorable = [1]
    free = 0
    await pass(23 * HOUR_MS)
    await restart()
    assert.deepEqual([listVersions(), listDeleted()], [[1, 3], ['2 space']])
    await pass(HOUR_MS)
    assert.deepEqual(listVersions(), [])
  })

  it('make way for other work by what their successors lack, and only as far as that helps', async () => {
    await release('abc', 'c', 'cd', 'e')
    const bytes = states.evictableBytes / 3
    assert.equal(await states.makeRoom(free + 4 * bytes), false)
    assert.equal(await states.makeRoom(free + bytes), true)
    assert.deepEqual(listVersions(), [1, 3, 4])
    assert.deepEqual([await states.makeRoom(), await states.makeRoom(), await states.makeRoom()], [true, true, false])
    assert.deepEqual(listVersions(), [4])
  })

  it('share their unchanged files once no switch runs, so an eviction does not free that space', async () => {
    const countLinks = (): number[] => published.map(({ path }) => statSync(join(path, 'upload')).nlink)
    isSwitching = true
    for (const version of [1, 2, 3]) {
      const directory = await createMarked(version)
      writeFileSync(join(directory, 'upload'), UPLOAD)
      utimesSync(join(directory, 'upload'), 1, 1)
      await clean()
    }
    assert.deepEqual(countLinks(), [1, 1, 1])
    isSwitching = false
    await states.sweep()
    assert.deepEqual(countLinks(), [3, 3, 3])
    assert.equal(await states.makeRoom(free + UPLOAD.length), false)
    assert.deepEqual(listVersions(), [1, 2, 3])
  })

  it('B13: make way only after the code of the kept releases, which goes only as far as that is needed', async () => {
    await release('a', 'a', 'a')
    spareCode = [1000, 1000, 1000, 1e9, 1]
    assert.equal(await states.makeRoom(free + 1500), true)
    assert.deepEqual([spareCode, listDeleted()], [[1000, 1e9, 1], []])
    assert.equal(await states.makeRoom(), true)
    assert.deepEqual([spareCode, listDeleted()], [[1e9, 1], []])
    free = 0
    await states.sweep()
    assert.deepEqual([spareCode, listDeleted()], [[1], []])
    assert.equal(await states.makeRoom(free + 2), true)
    assert.deepEqual([spareCode, listDeleted()], [[], ['1 space']])
  })

  it('L31: are offered for a restore only if the undone version has replaced them', async () => {
    const stoppedAt = now
    await createMarked(1, 'a', 4)
    now += HOUR_MS
    await createMarked(5, 'a', 6)
    await clean()
    const find = (version: number) => findStateBefore(listEarlierStates(data, 'Shop'), version)
    assert.deepEqual(
      [1, 3, 4, 5, 6].map((version) => find(version)?.version),
      [1, 1, undefined, 5, undefined]
    )
    assert.equal(find(3)!.stoppedAt, stoppedAt)
    assert.deepEqual(listEarlierStates(data, 'Other'), [])
  })

  it('L31: outlast a crash, the limit, their time and a full disk if they were given up', async () => {
    await markGivenUp(await createMarked(1, 'later writes'), 1)
    await restart()
    await clean()
    await release('a', 'a', 'a', 'a', 'a')
    assert.deepEqual(listVersions(), [1, 2, 3, 4, 5, 6])
    free = 0
    await pass(31 * DAY_MS)
    assert.deepEqual(
      published.map(({ path, until }) => [readRows(path), until]),
      [['later writes', undefined]]
    )
  })

  it('are reported as deleted if an operator has discarded them, even while the peer was stopped', async () => {
    const seen = join(data, 'kept', 'Shop', 'version-3-attempt-3')
    mkdirSync(seen, { recursive: true })
    await release('a', 'a')
    rmSync(seen, { recursive: true })
    await states.sweep()
    await states.close()
    await discard(data, 'Shop')
    await restart()
    assert.deepEqual([published, listDeleted()], [[], ['3 operator', '1 operator', '2 operator']])
  })

  describe('in the status', () => {
    const statusOf = (fields: ReturnType<typeof reportStates>) => ({
      peers: [{ ...new FakeFleet().status.peers[0]!, name: 'web-1', ...readEarlierStates({ ...NO_FIELDS, ...fields }) }]
    })

    it('have their sizes and their ends, and those that have made way are named', async () => {
      await markGivenUp(await createMarked(1), 1)
      await release('a', 'a')
      await states.makeRoom()
      const status = statusOf(reportStates(published, deletions))
      const [first, second] = describeEarlierStates(status)
      assert.match(first!, /^web-1 .* Shop at version 1 \([\d.]+ KiB\), given up/)
      assert.match(second!, /^web-1 .* Shop at version 3 \([\d.]+ KiB\), until 2027-01-31/)
      assert.match(describeEvictions(status).join(), /^web-1 .* the data of version 2 of Shop/)
    })

    it('are complete for several services, and release 0.12.0 gets the newest state of each', async () => {
      await release('a', 'a', 'a', 'a', 'a')
      const all = ['A', 'B', 'C'].flatMap((object) => published.map((one) => ({ ...one, object })))
      const fields = reportStates(all, [])
      assert.equal(statusOf(fields).peers[0]!.previousStates!.length, 15)
      assert.deepEqual(reportFields.earlierStates.parse(fields.earlierStates), fields.earlierStates)
      const older = statusOf({ previousStates: reportFields.previousStates.parse(fields.previousStates) })
      assert.equal(describeEarlierStates(older).filter((line) => line.includes('at version 5, until')).length, 3)
    })
  })
})
