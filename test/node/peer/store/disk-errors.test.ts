import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openStore } from '../../../../node/peer/store/store.ts'
import { cannotRecord } from '../../../rigs/power-loss/store.ts'

const WORK = join(import.meta.dirname, '../../../fixtures/store-work.ts')
/** The position of the first failing system call on the store's file. All later calls of that kind fail too. */
const TURNS = [1, 2, 3, 4, 6, 8, 11]

describe('a disk that fails (SPEC D5; real files)', function () {
  this.timeout(120_000)
  let directory: string
  beforeEach(function () {
    if (cannotRecord() !== undefined) this.skip() // lacks: strace
    directory = mkdtempSync(join(tmpdir(), 'upstart-disk-'))
    chmodSync(directory, 0o700)
    const store = openStore(directory)
    const put = Array.from({ length: 200 }, (_, n): [string, unknown] => [
      `record/${n}`,
      { n, bytes: new Uint8Array(300) }
    ])
    store.commit({ put, delete: [] })
    store.close()
  })
  afterEach(() => {
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true })
  })

  for (const [call, error] of [
    ['pread64', 'EIO'],
    ['pwrite64', 'EIO'],
    ['fsync', 'EIO']
  ] as const)
    it(`${call} fails: the error names the file, no acknowledged commit is lost, and the store works again when the disk does${call === 'fsync' ? '' : ' @long'}`, () => {
      const file = join(directory, 'peer.sqlite')
      let failures = 0
      for (const turn of TURNS) {
        const inject = ['-e', `trace=${call}`, '-P', file, '-e', `inject=${call}:error=${error}:when=${turn}+`]
        const args = ['-f', '-qq', '-o', '/dev/null', ...inject, process.execPath, WORK, directory, String(turn)]
        const { stdout, stderr } = spawnSync('strace', args, { encoding: 'utf8' })
        const [acknowledged, name, message] = JSON.parse(stdout || `[false, "none", ${JSON.stringify(stderr)}]`)
        if (name !== null) {
          failures += 1
          assert.match(name, /^(DiskFailure|DamagedStore)$/, `${call} ${turn}: ${name}: ${message}`)
          assert.ok(message.includes(file), message)
        }
        const store = openStore(directory)
        const found = store.read()
        store.close()
        for (let n = 0; n < 200; n++) assert.equal((found.get(`record/${n}`) as { n: number }).n, n)
        if (acknowledged) assert.equal(found.get('locks'), turn, `${call} ${turn}: an acknowledged change is lost`)
        assert.ok(readFileSync(file).length > 0)
      }
      assert.ok(failures > 0, 'no call failed: this test looks at nothing')
    })

  it('D5: an exceeded quota counts as lack of space, not as a disk failure, and the reserve is freed', () => {
    const files = ['peer.sqlite', 'peer.sqlite-journal', 'room-trial'].flatMap((name) => ['-P', join(directory, name)])
    const inject = ['-e', 'trace=pwrite64,write', ...files, '-e', 'inject=pwrite64,write:error=EDQUOT']
    const args = ['-f', '-qq', '-o', '/dev/null', ...inject, process.execPath, WORK, directory, '1']
    const { stdout } = spawnSync('strace', args, { encoding: 'utf8' })
    const [acknowledged, name, message] = JSON.parse(stdout)
    assert.deepEqual([acknowledged, name], [false, 'NoSpace'], message)
    assert.equal(existsSync(join(directory, 'ballast')), false)
    const store = openStore(directory)
    assert.equal(store.read().size, 200)
    store.close()
  })
})
