import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { withHeartbeat } from '../../../node/cli/heartbeat.ts'
import { openPeerProgress } from '../../../node/cli/peer-progress.ts'

describe('the heartbeat of a long command', () => {
  const SILENCE_MS = 5

  it('C61: a silent pipe is told what is in progress, until the command ends', async () => {
    const printed: string[] = []
    const error = (text: string) => void printed.push(text.replace(/after \d+m?s/, 'after TIME'))
    const untilBeat = async () => {
      for (const { length } = printed; printed.length === length;) await delay(1)
    }
    await withHeartbeat(
      { out: () => assert.fail('stdout is for results'), error, isPiped: () => true },
      async (terminal) => {
        await untilBeat()
        terminal.progress!('sending', 0.5)
        await untilBeat()
        const progress = await openPeerProgress(terminal, Number.POSITIVE_INFINITY)
        const lines = [
          { name: 'a', state: 'waiting', text: 'waiting' },
          { name: 'b', state: 'active', text: 'rehearsing', figure: '9s' }
        ] as const
        progress.show({ title: '', lines })
        await untilBeat()
      },
      SILENCE_MS
    )
    await delay(3 * SILENCE_MS)
    assert.deepEqual(printed, [
      'still running after TIME\n',
      'still running after TIME: sending (50%)\n',
      'still running after TIME: b: rehearsing (9s)\n'
    ])
  })

  it('C61: a terminal keeps its own display', async () => {
    const terminal = { out: () => assert.fail(), error: () => assert.fail(), isPiped: () => false }
    assert.equal(await withHeartbeat(terminal, async (given) => given), terminal)
  })
})
