import assert from 'node:assert/strict'
import { createMask } from '../../../../../node/peer/processes/secret-mask.ts'
import { joinLast, OutputTail } from '../../../../../node/platform/applications/daemon/tasks/output-tail.ts'

const SECRET = 'q7Zr-81xk-Plm4-vv02'
const mask = createMask([['TOKEN', SECRET]])

function listLines(...chunks: string[]) {
  const tail = new OutputTail()
  for (const chunk of chunks) tail.add(Buffer.from(chunk))
  return tail.listLines(mask)
}

describe('L53: the output of a smoke test', () => {
  it('masks a secret that arrives in two chunks, and drops colours and blank lines', () => {
    const lines = listLines(`\u001b[31mtoken ${SECRET.slice(0, 5)}`, `${SECRET.slice(5)}\u001b[0m\r\n\nlast\u0007`)
    assert.deepEqual(lines, ['token [secret TOKEN]', 'last'])
  })

  it('masks the rest of a secret at the place where it was cut', () => {
    const [line] = listLines(SECRET, ' '.repeat(32 * 1024 - 7), '!')
    assert.match(line!, /^…\[secret TOKEN\] +!$/)
  })

  it('publishes the last lines that fit into a number of bytes', () => {
    assert.equal(joinLast(['one', 'two', 'three'], 2, 100), 'two\nthree')
    assert.equal(joinLast(['one', 'two', 'three'], 3, 10), 'three')
    assert.equal(joinLast(['ä'.repeat(50)], 3, 11), 'äää…')
    assert.equal(joinLast([], 3, 10), '')
  })
})
