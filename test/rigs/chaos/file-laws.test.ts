import assert from 'node:assert/strict'
import { appendFileSync, chmodSync, cpSync, linkSync, mkdtempSync, renameSync, rmdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '../../harness/removal.ts'
import { type Installation, type Tree, TreeLedger } from './applications/tree-law.ts'
import { VolumeLedger } from './applications/volume-law.ts'

describe('the law that the installed tree equals the commit', () => {
  const first = { page: '100644 blob aa' }
  const second = { page: '100644 blob bb' }
  const installed = (files: Tree, page = 0): Installation => ({
    edition: 1,
    files,
    modifiedAtMs: { page },
    hasVolume: false
  })

  it('a missing file, an additional one, other contents and another mode each break it', () => {
    const judge = (files: Tree) => new TreeLedger('Shelf on p1').judge(installed(files), first)?.kind
    assert.equal(judge(first), undefined)
    for (const files of [{}, { ...first, old: 'an empty directory' }, second, { page: '100755 blob aa' }] as Tree[])
      assert.equal(judge(files), 'code is damaged')
  })

  it('a changed file needs a later time, except after a restore', () => {
    const ledger = new TreeLedger('Shelf on p1')
    const judge = (files: Tree, atMs: number) => ledger.judge(installed(files, atMs), files)?.kind
    assert.deepEqual([judge(first, 1), judge(first, 1), judge(second, 2)], [undefined, undefined, undefined])
    assert.equal(judge(first, 1), 'a changed file looks old')
    ledger.forgetTimes()
    assert.equal(judge(second, 0), undefined)
  })
})

describe('the law that only clients change a volume', () => {
  let parent: string
  let ledger: VolumeLedger
  const at = (name: string): string => join(parent, 'volume', name)

  beforeEach(() => {
    parent = mkdtempSync(join(tmpdir(), 'upstart-volume-law-'))
    ledger = new VolumeLedger(at('.'))
    for (const key of ['acknowledged', 'unacknowledged', 'never-stored']) ledger.expect(key)
    for (const key of ['acknowledged', 'unacknowledged']) appendFileSync(at(key), key)
    ledger.acknowledge('acknowledged')
  })
  afterEach(() => removeDirectory(parent))

  const DEFECTS: Record<string, () => void> = {
    'a removed pid file': () => rmSync(at('server.pid')),
    'a removed empty directory': () => rmdirSync(at('empty')),
    'a removed volume': () => removeDirectory(at('.')),
    'an added file': () => appendFileSync(at('.probe'), ''),
    'a replayed write': () => appendFileSync(at('unacknowledged'), 'unacknowledged'),
    'a write that was stored elsewhere': () => ledger.acknowledge('never-stored'),
    'a change of permissions': () => chmodSync(at('acknowledged'), 0o400),
    'a hard link': () => linkSync(at('acknowledged'), at('../link')),
    'a copy in place of a file': () => {
      cpSync(at('acknowledged'), at('../copy'), { preserveTimestamps: true })
      renameSync(at('../copy'), at('acknowledged'))
    }
  }
  for (const [title, plant] of Object.entries(DEFECTS))
    it(`${title} breaks it`, () => {
      assert.equal(ledger.judge(), undefined)
      plant()
      assert.equal(ledger.judge()?.kind, 'the volume has changed')
    })
})
