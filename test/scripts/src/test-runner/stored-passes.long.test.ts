/** Tests which results `scripts/test --long --resume` counts again. */
import assert from 'node:assert/strict'
import { type Run, ScratchCheckout } from './scratch-checkout.ts'

describe('resuming the long suite', () => {
  const checkout = new ScratchCheckout()
  const resume = (): Run => checkout.run(['--long', '--resume', 'test'])
  const A = 'a.long.test.ts'
  const B = 'b.long.test.ts'

  it('continues after the runner was killed, and counts the earlier passes', () => {
    // The files in test/scripts run in an earlier phase.
    checkout.writeTest(`scripts/${A}`)
    checkout.writeTest(B, `if (!fs.existsSync('.tmp/spare')) { process.kill(process.ppid, 'SIGKILL'); process.exit() }`)
    assert.equal(resume().status, null)
    checkout.write('.tmp/spare', '')
    for (const expected of [[B], []]) {
      const { files, status, last } = resume()
      assert.deepEqual([files, status, last], [expected, 0, '2 passed, 0 failed, 0 skipped'])
    }
  })

  it('runs a file again after a change to it, to the product, to the harness or to a page that it may read', () => {
    checkout.writeTest(A)
    checkout.writeTest(B, `fs.existsSync('docs/page.md')`)
    checkout.write('src/product.ts', 'before')
    assert.deepEqual(resume().files, [A, B])
    checkout.writeTest(A, '// changed')
    assert.deepEqual(resume().files, [A])
    checkout.write('docs/page.md', 'after')
    assert.deepEqual(resume().files, [B])
    for (const path of ['src/product.ts', 'test/harness/new.ts']) {
      checkout.write(path, 'after')
      assert.deepEqual(resume().files, [A, B], path)
    }
  })

  it('runs a file again that has since failed by itself', () => {
    checkout.writeTest(A, `if (fs.existsSync('.tmp/flaky')) throw new Error('as it must')`)
    assert.equal(resume().status, 0)
    checkout.write('.tmp/flaky', '')
    assert.equal(checkout.run([`test/${A}`]).status, 1)
    assert.equal(resume().status, 1)
  })

  it('repeats the failure of one part after another part has passed', () => {
    checkout.writeTest(A, `throw new Error('as it must')`)
    checkout.writeTest(B)
    for (const file of [A, B]) checkout.run(['--long', '--resume', `test/${file}`])
    assert.deepEqual(checkout.run(['--failed']).files, [A])
  })

  it('runs a file again that failed, skipped a test, or crashed after its tests', () => {
    checkout.writeTest(A, `throw new Error('as it must')`)
    checkout.writeTest(B, `this.skip() // lacks: a program`)
    checkout.writeTest('c.long.test.ts', `process.on('exit', () => process.kill(process.pid, 'SIGKILL'))`)
    resume()
    const { files, last } = resume()
    assert.deepEqual([files, last], [[A, B, 'c.long.test.ts'], '1 passed, 2 failed, 1 skipped'])
  })

  it('does not let an earlier pass hide a failure', () => {
    checkout.writeTest(A, `if (fs.existsSync('.tmp/fail')) throw new Error('as it must')`)
    assert.equal(resume().status, 0)
    checkout.write('.tmp/fail', '')
    assert.equal(checkout.run(['--long', '--shard', '1/1', 'test']).status, 1)
    assert.equal(resume().status, 1)
  })

  it('does not count a pass during which the product changed, even if the change is reverted', () => {
    checkout.write('src/product.ts', 'before')
    checkout.writeTest(A, `fs.writeFileSync('src/product.ts', 'during')`)
    assert.equal(resume().status, 0)
    checkout.write('src/product.ts', 'before')
    assert.deepEqual(resume().files, [A])
  })
})
