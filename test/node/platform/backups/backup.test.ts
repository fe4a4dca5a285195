/** SPEC D34, D35: a backup captures a single instant, and a restore is atomic. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import {
  appendFileSync,
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  lchownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startTimeOf } from '../../../../node/base/os/processes.ts'
import { BACKUP_NOTICE, ObjectState, watchBackups } from '../../../../node/base/sqlite/object-state.ts'
import { StateCells } from '../../../../node/library/replicated/state-cells.ts'
import { absentEntry, type StoredEntry } from '../../../../node/library/replicated/values.ts'
import { listEarlierStates } from '../../../../node/peer/daemon/objects/earlier-states.ts'
import { readMark } from '../../../../node/peer/daemon/objects/replaced-states.ts'
import { ProcessRecords } from '../../../../node/peer/processes/orphans.ts'
import { ownDirectory, PEER_FILES, restoreDraft } from '../../../../node/peer/store/data-directory.ts'
import { openStore } from '../../../../node/peer/store/store.ts'
import { type BackupInit, backUp } from '../../../../node/platform/backups/backup.ts'
import { pauseObjects } from '../../../../node/platform/backups/paused-objects.ts'
import { type RestoreInit, restore } from '../../../../node/platform/backups/restore.ts'
import { Generator } from '../../../../src/prng.ts'
import { until } from '../../../harness/fleet.ts'
import { describeTree, RandomTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const FLEET = 'f'.repeat(64)
const ballotOf = (ms: number, peer: string) => `${String(ms).padStart(15, '0')}.000000.${peer}.1.x`

describe('backup and restore', () => {
  let directory: string
  const processes: ChildProcess[] = []
  const at = (...path: string[]) => join(directory, ...path)

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-backup-'))
  })
  afterEach(() => {
    for (const { pid } of processes.splice(0))
      try {
        process.kill(-pid!, 'SIGKILL')
      } catch (error) {
        assert.equal((error as NodeJS.ErrnoException).code, 'ESRCH')
      }
    removeDirectory(directory)
  })

  /** Creates the data directory of a stopped peer with one object. */
  function makePeer(name: string, text = name): string {
    const data = at(name)
    const store = openStore(data)
    const cart = { object: 'Cart', current: { version: 2, entry: 'e', attempt: 3 }, phase: { name: 'idle' } }
    store.commit({
      put: [
        ['identity', name],
        ['fleet', FLEET],
        ['object/Cart', cart]
      ],
      delete: []
    })
    store.close()
    writeFileSync(join(data, 'peer.key'), name, { mode: 0o600 })
    writeState(data, (state) => state.put('text', text))
    return data
  }

  function writeState(data: string, write: (state: ReturnType<ObjectState['space']>) => void): void {
    const state = new ObjectState(join(data, 'objects/Cart/3'), { bulk: true })
    write(state.space('object'))
    state.close()
  }

  function textOf(data: string): unknown {
    let text: unknown
    writeState(data, (state) => {
      text = state.get('text')
    })
    return text
  }

  const save = (data: string, to: string, more: Partial<BackupInit> = {}) =>
    backUp({ data, to: at(to), release: '1', atMostMs: 10_000, say: () => undefined, ...more })
  const bring = (backup: string, data: string, more: Partial<RestoreInit> = {}) =>
    restore({ backup: at(backup), data, replace: false, members: [], say: () => undefined, ...more })

  it("D34, D35: a restore brings back a peer's data, even on another host, and does not overwrite existing data", async () => {
    const data = makePeer('p1', 'old')
    writeFileSync(join(data, 'root.json'), 'of its user')
    const { objects, peer, pauseMs } = await save(data, 'backup')
    assert.deepEqual([peer, objects, pauseMs], ['p1', { Cart: { version: 2, attempt: 3 } }, 0])
    writeState(data, (state) => state.put('text', 'new'))
    await assert.rejects(bring('backup', data), { name: 'Usage', message: /--replace/ })
    assert.equal(textOf(data), 'new')

    await bring('backup', at('elsewhere'))
    assert.equal(textOf(at('elsewhere')), 'old')
    await bring('backup', data, { replace: true })
    assert.deepEqual([textOf(data), readFileSync(join(data, 'root.json'), 'utf8')], ['old', 'of its user'])
    const store = openStore(data)
    assert.equal(store.read().get('identity'), 'p1')
    store.close()
  })

  it('L25: the states that have no other copy are backed up, and a restore adds them to those of the host', async () => {
    const data = makePeer('p1')
    const addState = (path: string): void => {
      mkdirSync(join(data, path), { recursive: true })
      writeFileSync(join(data, path, 'rows'), path)
    }
    const readStates = (place: string): string[] =>
      listEarlierStates(place)
        .map(({ path }) => readFileSync(join(path, 'rows'), 'utf8'))
        .sort()
    const sole = ['kept/Cart/version-2-attempt-2', 'previous/Cart/version-1-given-up-9']
    const ordinary = 'previous/Cart/version-1-until-9.kept'
    for (const path of [...sole, ordinary]) addState(path)
    await save(data, 'backup')
    await bring('backup', at('elsewhere'))
    assert.deepEqual([readStates(at('elsewhere')), readdirSync(at('elsewhere/objects/Cart'))], [sole, ['3']])
    const later = 'previous/Cart/version-2-given-up-10'
    addState(later)
    for (const service of [undefined, 'Cart']) {
      rmSync(join(data, 'kept'), { recursive: true })
      await bring('backup', data, { replace: true, service })
      assert.deepEqual(readStates(data), [...sole, ordinary, later])
    }
    assert.deepEqual(readMark(join(data, 'objects/Cart/3')), { kind: 'replaced', version: 2 })
  })

  it('D34: copies of a state for its next version are left out', async () => {
    const data = makePeer('p1')
    for (const copy of ['3/.input', '4/.input', '4.trial/files', '3/files/object/.input'])
      mkdirSync(join(data, 'objects/Cart', copy), { recursive: true })
    await save(data, 'backup')
    const namesIn = (path: string) => readdirSync(at('backup/objects/Cart', path)).sort()
    assert.deepEqual(['', '3', '3/files/object'].map(namesIn), [['3'], ['files', 'state.sqlite'], ['.input']])
  })

  it('D34: object processes are notified of a backup until the pause, but not of one that was killed long ago', async () => {
    const data = makePeer('p1')
    const work = join(data, 'host/work-1')
    mkdirSync(work, { recursive: true })
    const known: Record<string, boolean> = {}
    const say = (step: string): void => {
      known[step] = watchBackups(work)()
    }
    await save(data, 'backup', { say })
    assert.deepEqual([known['copying what has changed'], known['computing checksums']], [true, false])
    writeFileSync(join(work, BACKUP_NOTICE), '')
    utimesSync(join(work, BACKUP_NOTICE), 1, 1)
    assert.equal(watchBackups(work)(), false)
  })

  it('D34: invalid destinations and sources are refused with the cause', async () => {
    const data = makePeer('p1')
    await save(data, 'backup')
    // A backup inside the data directory would copy itself endlessly.
    symlinkSync(join(data, 'objects'), at('link'))
    const refused: [Promise<unknown>, RegExp][] = [
      [save(data, 'backup'), /already exists/],
      [save(data, 'p1/inside'), /in the data directory itself/],
      [save(data, 'link/inside'), /in the data directory itself/],
      [save(at('none'), 'other'), /none.*--data/],
      [save(data, 'no/where'), /there is no directory/],
      [bring('p1', at('p2')), /backup\.json.*"upstart backup"/],
      [bring('backup', at('p2'), { members: [at('backup')] }), /second backup of peer/]
    ]
    for (const [asked, message] of refused) await assert.rejects(asked, { name: 'Usage', message })
    assert.deepEqual(readdirSync(directory).sort(), ['backup', 'link', 'p1'])
  })

  it('D35: files that root restores belong to the account that runs the peer', async function () {
    if (process.getuid?.() !== 0) this.skip() // lacks: root, who alone can give files away
    await save(makePeer('p1'), 'backup')
    const ownersIn = (data: string) => [
      ...new Set(['.', ...readdirSync(data, { recursive: true })].map((name) => statSync(join(data, `${name}`)).uid))
    ]
    mkdirSync(at('of another user'), { mode: 0o700 })
    chownSync(at('of another user'), 1234, 1234)
    const seen: number[] = []
    for (const mode of [0o700, 0o755]) {
      // If the user cannot traverse the parent directory, as with container volumes, it cannot reach its own data.
      chmodSync(directory, mode)
      const say = () => {
        const draft = statSync(at('of another user/restored.partial'), { throwIfNoEntry: false })
        if (mode === 0o700 && draft !== undefined) seen.push(draft.uid)
      }
      const { owner } = await bring('backup', at('of another user'), { replace: true, say })
      assert.deepEqual([owner, ownersIn(at('of another user'))], [1234, [1234]])
    }
    assert.deepEqual([...new Set(seen)], [0], 'root lets nobody in before it is complete')
    symlinkSync(at('elsewhere'), at('of another user/restoring'))
    await assert.rejects(bring('backup', at('of another user'), { replace: true }), {
      name: 'Usage',
      message: /restoring is a symlink/
    })
    await bring('backup', at('of another user/new/data'))
    assert.deepEqual(ownersIn(at('of another user/new')), [1234], 'that of the directory above')
    await bring('backup', at('named'), { owner: { uid: 1235, gid: 1235 } })
    assert.deepEqual(ownersIn(at('named')), [1235])
    await assert.rejects(bring('backup', at('named'), { replace: true, owner: { uid: 1, gid: 1 } }), {
      name: 'Usage',
      message: /\b1235\b.*--owner/
    })
  })

  it('D34: state on another disk is reached through a symlink in the data directory', async () => {
    const data = makePeer('p1', 'old')
    for (const [count, path] of ['objects/Cart/3', 'objects/Cart', 'objects'].entries()) {
      const disk = at(`disk ${count}`)
      renameSync(join(data, path), disk)
      symlinkSync(disk, join(data, path))
      await save(data, `backup ${count}`)
    }
    rmSync(at('disk 0'), { recursive: true })
    await assert.rejects(save(data, 'late'), { name: 'DiskFailure', message: /\/3 .*symlink/ })
    for (const count of [0, 1, 2]) {
      await bring(`backup ${count}`, at(`elsewhere ${count}`))
      assert.equal(textOf(at(`elsewhere ${count}`)), 'old')
    }
  })

  it("D34: another user's symlink does not lead root to files that this user may not read", async function () {
    if (process.getuid?.() !== 0) this.skip() // lacks: root, who may read everything
    const data = makePeer('p1')
    const state = join(data, 'objects/Cart/3')
    renameSync(state, at('disk'))
    symlinkSync(at('disk'), state)
    lchownSync(state, 1234, 1234)
    await assert.rejects(save(data, 'backup'), { name: 'Usage', message: /user 1234\b.*disk.*user 0\b/ })
    chownSync(at('disk'), 1234, 1234)
    await save(data, 'backup')
  })

  it('D34, D35: arbitrary file names, links and holes are restored, and missing symlinks are detected @long', async () => {
    const data = makePeer('p1')
    const files = join(data, 'objects/Cart/3/files/object')
    mkdirSync(files, { recursive: true })
    new RandomTree(files, new Generator(11)).grow(25)
    writeFileSync(join(files, 'a\u2028b'), 'text')
    symlinkSync(join(files, 'n0'), join(files, 'current'))
    writeFileSync(join(files, 'mapped'), 'begin')
    truncateSync(join(files, 'mapped'), 80_000_000)
    const wanted = describeTree(files)
    await save(data, 'backup')
    await bring('backup', at('elsewhere'))
    assert.deepEqual(describeTree(at('elsewhere/objects/Cart/3/files/object')), wanted)
    assert.equal(
      readlinkSync(at('elsewhere/objects/Cart/3/files/object/current')),
      at('elsewhere/objects/Cart/3/files/object/n0')
    )
    rmSync(at('backup/objects/Cart/3/files/object/current'))
    await assert.rejects(bring('backup', at('p3')), { name: 'DamagedStore', message: /symbolic links.*cp -a/ })
  })

  it('D35: a backup of an earlier release opens, even with a file name that contains a line break', async () => {
    cpSync(join(import.meta.dirname, '../../../fixtures/backups/format-1'), at('backup'), {
      recursive: true,
      verbatimSymlinks: true
    })
    const name = 'objects/Cart/3/files/object/a\u2028b'
    writeFileSync(at('backup', name), 'text')
    appendFileSync(at('backup/SHA256SUMS'), `${createHash('sha256').update('text').digest('hex')}  ${name}\n`)
    await bring('backup', at('p1'))
    assert.deepEqual([textOf(at('p1')), readFileSync(at('p1', name), 'utf8')], ['old', 'text'])
    assert.equal(readFileSync(at('p1/objects/Cart/3/files/object/current'), 'utf8'), 'text')
  })

  it('D35: a running peer keeps its data', async () => {
    const data = makePeer('p1')
    await save(data, 'backup')
    const store = openStore(data)
    await assert.rejects(bring('backup', data, { replace: true }), { name: 'Locked' })
    store.close()
    assert.equal(textOf(data), 'p1')
  })

  it('D35: a backup with a damaged, a missing or a foreign file is refused with its name, and nothing changes', async () => {
    const data = makePeer('p1', 'present')
    await save(data, 'backup')
    const state = 'objects/Cart/3/state.sqlite'
    const damages: [RegExp, (copy: string) => void][] = [
      [/state\.sqlite is damaged/, (copy) => appendFileSync(join(copy, state), 'x')],
      [/state\.sqlite is missing/, (copy) => rmSync(join(copy, state))],
      [/objects\/more is not part/, (copy) => writeFileSync(join(copy, 'objects/more'), '')],
      [/evil is not part/, (copy) => writeFileSync(join(copy, 'evil'), '')]
    ]
    for (const [message, damage] of damages) {
      cpSync(at('backup'), at('copy'), { recursive: true })
      damage(at('copy'))
      await assert.rejects(bring('copy', data, { replace: true }), { name: 'DamagedStore', message })
      removeDirectory(at('copy'))
    }
    assert.equal(textOf(data), 'present')
    assert.deepEqual(
      readdirSync(data).filter((name) => !PEER_FILES.includes(name)),
      []
    )
  })

  it('D35: a restore that is interrupted at any step leaves the old data, or is completed at the next start', async () => {
    const old = makePeer('old')
    const copied = makePeer('new')
    const names = PEER_FILES.filter((name) => existsSync(join(old, name)))
    /** Returns a data directory in the state that a restore leaves after the given number of steps. */
    const cut = (steps: number): string => {
      const data = at(`cut-${steps}`)
      cpSync(old, data, { recursive: true })
      cpSync(copied, restoreDraft(data), { recursive: true })
      const restored = join(data, 'restored')
      const all = [
        () => renameSync(restoreDraft(data), restored),
        ...names.map((name) => () => removeDirectory(join(data, name))),
        () => writeFileSync(join(restored, 'swept'), ''),
        ...names.map((name) => () => renameSync(join(restored, name), join(data, name))),
        () => renameSync(restored, join(data, 'restored.done'))
      ]
      assert.ok(steps <= all.length)
      for (const step of all.slice(0, steps)) step()
      return data
    }
    for (let steps = 0; steps <= 2 * names.length + 3; steps++) {
      const data = cut(steps)
      ownDirectory(data)
      assert.equal(textOf(data), steps === 0 ? 'old' : 'new', `after ${steps} steps`)
      assert.deepEqual(readdirSync(data).sort(), [...names].sort(), `after ${steps} steps`)
      const store = openStore(data)
      assert.equal(store.read().get('identity'), steps === 0 ? 'old' : 'new')
      store.close()
    }
  })

  it('D35: a restore that is killed before its copy is complete leaves only the old data', async () => {
    await save(makePeer('new'), 'backup')
    const data = makePeer('old')
    const files = readdirSync(data).sort()
    const restoring = join(import.meta.dirname, '../../../../node/platform/backups/restore.ts')
    const init = JSON.stringify({ backup: at('backup'), data, replace: true, members: [] })
    const stop = `(text) => { if (text === 'comparing checksums') process.kill(process.pid, 'SIGKILL') }`
    const code = `import { restore } from '${restoring}'; await restore({ ...${init}, say: ${stop} })`
    const program = spawn(process.execPath, ['--input-type=module', '-e', code], { detached: true, stdio: 'inherit' })
    processes.push(program)
    const [, signal] = await once(program, 'exit')
    assert.equal(signal, 'SIGKILL')
    assert.notDeepEqual(readdirSync(data).sort(), files)
    ownDirectory(data)
    assert.deepEqual([textOf(data), readdirSync(data).sort()], ['old', files])
  })

  it('E13: a replicated class waits for its group, or has the sum of all copies', async () => {
    const cellsOf = (state: ReturnType<ObjectState['space']>) => new StateCells<StoredEntry>(state, 'hall')
    for (const [index, name] of ['p1', 'p2'].entries())
      writeState(makePeer(name), (state) => {
        const ballot = ballotOf(1_000 + index, name)
        const cells = cellsOf(state)
        cells.put(name, { ballot, entry: absentEntry(ballot) })
        cells.reserve(ballotOf(2_000 + index, ''))
        cells.enter('joined')
      })
    await save(at('p1'), 'b1')
    await save(at('p2'), 'b2')
    const read = (data: string) => {
      let found: unknown
      writeState(data, (state) => {
        const cells = cellsOf(state)
        found = [cells.reserved, [...cells.rows('', '')].map(([cell]) => cell)]
      })
      return found
    }
    const { objects } = await bring('b1', at('alone'))
    assert.deepEqual(objects, [{ object: 'Cart', version: 2, groups: ['hall'] }])
    assert.deepEqual(read(at('alone')), ['', ['p1']])
    for (const [own, other] of [
      ['b1', 'b2'],
      ['b2', 'b1']
    ] as const) {
      const { merged } = await bring(own, at(`whole-${own}`), { members: [at(other)] })
      assert.equal(merged, 1)
      assert.deepEqual(read(at(`whole-${own}`)), [ballotOf(2_001, ''), ['p1', 'p2']])
    }
  })

  /** Starts an object process that writes to two files in turn, as fast as it can. */
  async function startWriter(data: string): Promise<() => number> {
    const files = join(data, 'objects/Cart/3/files')
    mkdirSync(files, { recursive: true })
    const code = `const fs = require('node:fs'); for (let n = 1; ; n++) for (const name of ['a', 'b']) try { fs.writeFileSync('${files}/' + name, String(n).padStart(12)) } catch {}`
    const writer = spawn(process.execPath, ['-e', code], { detached: true, stdio: 'ignore' })
    processes.push(writer)
    await new ProcessRecords(join(data, 'host/processes')).add(writer.pid!)
    const written = () => Number(existsSync(join(files, 'b')) && readFileSync(join(files, 'b'), 'utf8'))
    await until('it writes', () => written() > 10)
    return written
  }

  it('D34: files that an object keeps writing are copied as of one instant, and the object resumes', async () => {
    const data = makePeer('p1')
    const written = await startWriter(data)
    for (let count = 0; count < 3; count++) {
      await save(data, `backup-${count}`)
      const [a, b] = ['a', 'b'].map((name) =>
        Number(readFileSync(at(`backup-${count}`, 'objects/Cart/3/files', name), 'utf8') || Number.NaN)
      )
      // One of the files may just have been truncated for its next write.
      if (!Number.isNaN(a! + b!)) assert.ok(a === b || a === b! + 1, `${a} and ${b}`)
      const before = written()
      await until('it goes on', () => written() > before)
    }
    await assert.rejects(save(data, 'never', { atMostMs: 0 }), { name: 'Usage', message: /--at-most/ })
  })

  it('D34: concurrent backups take turns, so neither resumes the objects while the other copies them @long', async () => {
    const data = makePeer('p1')
    const written = await startWriter(data)
    const first = await pauseObjects(data)
    const second = pauseObjects(data)
    // A backup that starts later finishes first, which shows that the second backup is waiting.
    const other = makePeer('other')
    await startWriter(other)
    for (let count = 0; count < 2; count++) await (await pauseObjects(other)).end()
    await first.end()
    const pause = await second
    const before = written()
    await save(other, 'backup')
    assert.equal(written(), before)
    await pause.end()
    await until('it goes on', () => written() > before)
  })

  it('D34: objects resume if a slow disk delays the copy, and that copy is discarded @long', async () => {
    const data = makePeer('p1')
    const written = await startWriter(data)
    // The limit is longer than a busy host needs to pause the objects.
    const pause = await pauseObjects(data, 3_000)
    const before = written()
    await until('it goes on', () => written() > before)
    assert.equal(pause.isOver(), true)
    await pause.end()
  })

  it('D35: leftover processes of a killed peer do not write to the restored state', async () => {
    const data = makePeer('p1')
    await save(data, 'backup')
    await startWriter(data)
    const [writer] = processes as [ChildProcess]
    await bring('backup', data, { replace: true })
    assert.equal(await startTimeOf(writer.pid!), null)
    assert.equal(existsSync(join(data, 'objects/Cart/3/files')), false)
  })

  it('D34: objects resume if the program that paused them is killed', async () => {
    if (process.platform !== 'linux') return
    const data = makePeer('p1')
    const written = await startWriter(data)
    const pausing = join(import.meta.dirname, '../../../../node/platform/backups/paused-objects.ts')
    const code = `import { pauseObjects } from '${pausing}'; await pauseObjects('${data}'); console.log('paused'); setInterval(() => {}, 1000)`
    const program = spawn(process.execPath, ['--input-type=module', '-e', code], {
      detached: true,
      stdio: ['ignore', 'pipe', 'inherit']
    })
    processes.push(program)
    await once(program.stdout!, 'data')
    const [writer] = processes as [ChildProcess]
    assert.match(readFileSync(`/proc/${writer.pid}/stat`, 'latin1'), /\) T /)
    const before = written()
    program.kill('SIGKILL')
    await until('it goes on', () => written() > before)
  })

  it('D34: the copied store shows a single commit, however fast the peer writes', async () => {
    const data = makePeer('p1')
    const opened = join(import.meta.dirname, '../../../../node/peer/store/store.ts')
    const code = `import { openStore } from '${opened}'; const store = openStore('${data}'); console.log('open');
      for (let n = 1; ; n++) store.commit({ put: Array.from({ length: 40 }, (_, at) => ['value/' + at, { n, pad: 'x'.repeat(n % 900) }]), delete: [] })`
    const peer = spawn(process.execPath, ['--input-type=module', '-e', code], {
      detached: true,
      stdio: ['ignore', 'pipe', 'inherit']
    })
    processes.push(peer)
    await once(peer.stdout!, 'data')
    for (let count = 0; count < 3; count++) {
      await save(data, `backup-${count}`)
      const store = openStore(at(`backup-${count}`))
      const values = [...store.read()].flatMap(([key, value]) =>
        key.startsWith('value/') ? [(value as { n: number }).n] : []
      )
      store.close()
      assert.equal(new Set(values).size <= 1, true, `${values}`)
    }
  })
})
