import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

/** This program runs in a separate process, because all tests in one process share the worker threads. */
const PROGRAM = `
  import { Pool } from '${new URL('../../../../node/peer/bundles/pool.ts', import.meta.url).href}'
  let threads = 0
  process.on('worker', () => { threads += 1 })
  const pool = new Pool(2)
  const piece = { from: { file: '/nowhere/piece' }, sha256: '' }
  const verify = (count) => pool.run({ kind: 'verify', pieces: Array(count).fill(piece) })
  const begun = []
  await Promise.all(Array.from({ length: 20 }, () => verify(1)))
  begun.push(threads)
  await Promise.all([verify(500), verify(1)])
  begun.push(threads)
  await pool.close()
  console.log(JSON.stringify(begun))
`

const urlOf = (path: string): string => new URL(`../../../../${path}`, import.meta.url).href

const INTERRUPTED_UNPACKING = `
  import { hash } from 'node:crypto'
  import { existsSync, writeFileSync } from 'node:fs'
  import { setImmediate } from 'node:timers/promises'
  import { createArchive, MAX_FILES } from '${urlOf('node/peer/bundles/archive.ts')}'
  import { Pool } from '${urlOf('node/peer/bundles/pool.ts')}'
  import { pieceTable } from '${urlOf('src/upgrade/piece-table.ts')}'
  const archive = await createArchive(new Map(Array.from({ length: MAX_FILES }, (_, n) => ['f' + n, new Uint8Array(1)])))
  const table = pieceTable(archive)
  writeFileSync('archive', archive)
  writeFileSync('piece', 'text')
  const pool = new Pool(1)
  const unpacking = pool.run({ kind: 'unpack', root: process.cwd(), table, pieces: [{ file: 'archive' }], withLayout: false })
  const outcome = unpacking.then(() => 'unpacked', () => 'interrupted')
  while (!existsSync(table.sha256 + '.draft.partial/f0') && !existsSync(table.sha256)) await setImmediate()
  const piece = await pool.run({ kind: 'read', from: { file: 'piece' }, sha256: hash('sha256', 'text') })
  await pool.close()
  console.log(Buffer.from(piece).toString(), await outcome, existsSync(table.sha256))
`

describe('the worker threads for bundles', () => {
  it('small jobs share one thread, and a second thread starts while a whole bundle is processed', async () => {
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', PROGRAM])
    assert.deepEqual(JSON.parse(stdout), [1, 2])
  })

  it('a thread that is unpacking serves pieces, and can be closed @long', async () => {
    const cwd = mkdtempSync(join(tmpdir(), 'upstart-pool-'))
    try {
      const options = ['--input-type=module', '--eval', INTERRUPTED_UNPACKING]
      assert.equal((await promisify(execFile)(process.execPath, options, { cwd })).stdout, 'text interrupted false\n')
    } finally {
      rmSync(cwd, { recursive: true })
    }
  })
})
