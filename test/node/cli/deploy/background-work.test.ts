/** What becomes of the work that `deploy` runs concurrently with its steps. */
import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { BackgroundWork } from '../../../../node/cli/deploy/background-work.ts'

describe('background work', () => {
  let details: string[]
  const open = (): BackgroundWork => new BackgroundWork({ detail: (line) => details.push(line) })
  beforeEach(() => {
    details = []
  })

  it('keeps a failure for the step that joins the task, and reports it only there', async () => {
    const command = async (): Promise<void> => {
      await using background = open()
      const task = background.add('the search', Promise.reject(new RangeError('no route')))
      // Node reports an unhandled rejection before the next turn, which would fail this test.
      await nextTurn()
      await task.join()
    }
    await assert.rejects(command(), RangeError)
    assert.deepEqual(details, [])
  })

  it('prints the failure of a task that no step has joined, and keeps the result', async () => {
    const command = async (): Promise<string> => {
      await using background = open()
      background.add('the search', Promise.reject(new Error('no route')))
      return 'unchanged'
    }
    assert.equal(await command(), 'unchanged')
    assert.deepEqual(details, ['the search has failed: no route'])
  })

  it('waits for every task when a step fails, and keeps the error of that step', async () => {
    const failLater = async (): Promise<never> => {
      await nextTurn()
      throw new Error('no route')
    }
    const command = async (): Promise<void> => {
      await using background = open()
      background.add('the search', failLater())
      background.add('the build', nextTurn().then(failLater))
      throw new RangeError('the step')
    }
    await assert.rejects(command(), RangeError)
    assert.deepEqual(details, ['the search has failed: no route', 'the build has failed: no route'])
  })
})
