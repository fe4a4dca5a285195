import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { completed } from '../../../../node/library/forms/earlier-releases.ts'

describe('V20 the context on a peer of an earlier release', () => {
  afterEach(() => mock.timers.reset())

  async function pass(quarters: number): Promise<void> {
    for (let passed = 0; passed < quarters; passed++) {
      await turn()
      mock.timers.tick(250)
    }
  }

  it('rejects the question for the hosts of a class, instead of claiming that there are none', () =>
    assert.rejects(completed({} as any).hosts('Index'), /update this peer/))

  it('polls, and ends a wait after a second, since no drain is announced', async () => {
    mock.timers.enable({ apis: ['setTimeout'] })
    const context = completed({} as any)
    const options = { prefix: '', timeoutMs: 60_000 }
    let news: string | undefined
    const found = context.waitFor(() => news, options)
    const nothing = context.waitFor(() => false, options)
    await pass(1)
    news = 'mail'
    await pass(3)
    assert.deepEqual([await found, await nothing], ['mail', undefined])
    assert.equal(context.draining.aborted, false)
  })
})
