import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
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

describe('the worker threads for bundles', () => {
  it('small jobs share one thread, and a second thread starts while a whole bundle is processed', async () => {
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', PROGRAM])
    assert.deepEqual(JSON.parse(stdout), [1, 2])
  })
})
