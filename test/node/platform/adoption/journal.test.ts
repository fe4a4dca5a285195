/** SPEC Z6, Z11: the journal of `upstart adopt`. */
import assert from 'node:assert/strict'
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { withRightsOf } from '../../../../node/base/files/owner-rights.ts'
import { adopt } from '../../../../node/cli/on-host/adopt-service.ts'
import { directoryOf } from '../../../../node/peer/store/adoption-directory.ts'
import {
  enterStep,
  findJournalDirectory,
  isInterrupted,
  type Journal,
  lockAdoption,
  readJournal
} from '../../../../node/platform/adoption/journal.ts'
import { checkVisible } from '../../../../node/platform/adoption/old-service.ts'
import { answerRequest, askPeer, type View } from '../../../../node/platform/adoption/peer-requests.ts'
import { until } from '../../../harness/fleet.ts'

describe('Z6: the journal of an adoption', () => {
  const USER = 1234
  const commands = { stop: 'stop', disable: 'disable', enable: 'enable', start: 'start' }
  const plan = { sources: [{ path: '/srv/notes', name: '' }], port: 3000, commands, bytes: 5 }
  let data: string
  let file: string

  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-journal-'))
    mkdirSync(directoryOf(data, 'Notes'), { recursive: true })
    file = join(directoryOf(data, 'Notes'), 'journal.json')
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))

  it('a journal written by an earlier commit is continued', () => {
    const journal: Journal = { format: 1, step: 'adopted', since: '2027-01-01T00:00:00.000Z', ...plan }
    writeFileSync(file, JSON.stringify(journal))
    assert.deepEqual(readJournal(data, 'Notes'), { journal, isForeign: false })
  })

  it('a later run learns from the journal how the data is to be copied', () => {
    const kinds = { isApplication: true, hasNoService: true, keptSymlinks: ['python'] } as const
    enterStep(data, 'Notes', { ...plan, ...kinds }, 'stopping')
    assert.partialDeepStrictEqual(readJournal(data, 'Notes')?.journal, kinds)
  })

  it('tells the peer if a command exited while the service was stopped', () => {
    const steps = ['copying', 'stopping', 'installing', 'adopted', 'restarting'] as const
    const interrupted = () =>
      steps.filter((step) => {
        enterStep(data, 'Notes', plan, step)
        return isInterrupted(data, 'Notes')
      })
    assert.deepEqual(interrupted(), ['stopping', 'installing', 'restarting'])
    const lock = lockAdoption(data, 'Notes')
    assert.deepEqual(interrupted(), [])
    lock.close()
  })

  it('overlapping sources from an earlier commit are not returned, because one copy is stale', async () => {
    const sources = [
      { path: '/srv/notes', name: 'notes' },
      { path: '/srv/notes/db', name: 'db' }
    ]
    const journal: Journal = { format: 1, step: 'adopted', since: '2027-01-01T00:00:00.000Z', ...plan, sources }
    writeFileSync(file, JSON.stringify(journal))
    const terminal = { out: () => undefined, error: () => undefined }
    const undone = adopt('Notes', { data, undo: true, trial: 'offline' }, terminal)
    const refused = assert.rejects(undone, /--from \/srv\/notes=notes and --from \/srv\/notes\/db=db overlap/)
    const view = { step: 'given', version: 1, listeners: [] as object[] } as View
    await until('the peer is asked', () => answerRequest(data, 'Notes', async () => view))
    await refused
  })

  describe("Z11: written by root for another user's peer", () => {
    beforeEach(function () {
      if (process.getuid?.() !== 0) this.skip() // lacks: root
      for (const path of [data, join(data, 'adoptions'), directoryOf(data, 'Notes')]) chownSync(path, USER, USER)
      chmodSync(data, 0o755)
    })
    afterEach(() => {
      if (process.getuid?.() === 0) rmSync(findJournalDirectory(data, 'Notes'), { recursive: true, force: true })
    })

    it('a journal that this user can write is not trusted', () => {
      writeFileSync(file, JSON.stringify({ format: 1, step: 'adopted', since: '', ...plan }))
      assert.equal(readJournal(data, 'Notes')?.isForeign, true)
    })

    it("a user who cannot see the service's processes may not stop it", () => {
      assert.deepEqual(checkVisible([data], 3000), [])
      withRightsOf({ uid: USER + 1, gid: USER + 1 }, () =>
        assert.throws(() => checkVisible([data], 3000), { name: 'Usage', fix: /as root.*--stopped/ })
      )
    })

    it('a user without write access is told who has it', () => {
      chmodSync(data, 0o700)
      withRightsOf({ uid: USER + 1, gid: USER + 1 }, () =>
        assert.throws(() => lockAdoption(data, 'Notes'), {
          name: 'Usage',
          message: /permission denied/,
          fix: /as root/
        })
      )
    })

    it('the journal is stored where only root can write, and the user is told so', () => {
      enterStep(data, 'Notes', plan, 'stopping')
      assert.equal(findJournalDirectory(data, 'Notes').startsWith(data), false)
      const { journal, isForeign } = readJournal(data, 'Notes')!
      assert.deepEqual([journal.step, journal.commands, isForeign], ['stopping', commands, false])
      withRightsOf({ uid: USER, gid: USER }, () =>
        assert.throws(() => readJournal(data, 'Notes'), { name: 'Usage', message: /upstart-adoptions/, fix: /as root/ })
      )
    })

    it('the journal is tied to the data directory: a new peer at the same path starts afresh', () => {
      enterStep(data, 'Notes', plan, 'adopted')
      rmSync(directoryOf(data, 'Notes'), { recursive: true })
      mkdirSync(directoryOf(data, 'Notes'))
      chownSync(directoryOf(data, 'Notes'), USER, USER)
      assert.equal(readJournal(data, 'Notes'), undefined)
    })

    it('only root can reach the data, as in some container volumes', async () => {
      const above = join(data, 'volumes')
      const volume = join(data, 'volumes', 'data')
      mkdirSync(directoryOf(volume, 'Notes'), { recursive: true })
      for (const path of [volume, join(volume, 'adoptions'), directoryOf(volume, 'Notes')]) chownSync(path, USER, USER)
      chmodSync(above, 0o700)
      const records = findJournalDirectory(volume, 'Notes')
      const lock = lockAdoption(volume, 'Notes')
      try {
        enterStep(volume, 'Notes', plan, 'copying')
        assert.equal(readJournal(volume, 'Notes')?.journal.step, 'copying')
        const asked = askPeer(volume, 'Notes', { order: 'look' })
        const view = { step: 'awaited', listeners: [] as object[] } as View
        await until('the peer is asked', () => answerRequest(volume, 'Notes', async () => view))
        assert.deepEqual(await asked, view)
        const names = readdirSync(directoryOf(volume, 'Notes')).filter((name) => name !== 'answer.json')
        const owners = names.map((name) => statSync(join(directoryOf(volume, 'Notes'), name)).uid)
        assert.deepEqual([...new Set(owners)], [USER], names.join())
      } finally {
        lock.close()
        rmSync(records, { recursive: true, force: true })
      }
    })

    it("a symlink in the journal's directory does not lead root to other files", () => {
      const victim = join(data, 'of-root')
      writeFileSync(victim, 'kept')
      symlinkSync(victim, `${file}.partial`)
      enterStep(data, 'Notes', plan, 'copying')
      assert.equal(lstatSync(file).isFile(), true)
      assert.equal(readFileSync(victim, 'utf8'), 'kept')
    })
  })
})
