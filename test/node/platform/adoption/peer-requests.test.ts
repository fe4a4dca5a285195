/** SPEC Z3: requests of `upstart adopt` to a peer that may be killed at any moment. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { directoryOf } from '../../../../node/peer/store/adoption-directory.ts'
import {
  answerRequest,
  askPeer,
  POLL_MS,
  type Request,
  type View
} from '../../../../node/platform/adoption/peer-requests.ts'
import { Refusal } from '../../../../src/errors.ts'

describe('Z3: requests to a peer', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-requests-'))
    mkdirSync(directoryOf(data, 'Notes'), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))
  const view = (reason: string): View => ({ reason, listeners: [] as object[] }) as View

  it('each request is answered once, by the next process if the peer dies first', async () => {
    const orders: Request['order'][] = []
    const answered = () =>
      answerRequest(data, 'Notes', async ({ order }) => {
        orders.push(order)
        return view(`${orders.length}`)
      })
    assert.equal(await answered(), false)
    const asked = askPeer(data, 'Notes', { order: 'release' })
    await assert.rejects(
      answerRequest(data, 'Notes', () => Promise.reject(new Error('killed'))),
      /killed/
    )
    assert.equal(await answered(), true)
    assert.equal(await answered(), false)
    assert.equal((await asked).reason, '1')
    const next = askPeer(data, 'Notes', { order: 'look' })
    await answered()
    assert.equal((await next).reason, '2')
    assert.deepEqual(orders, ['release', 'look'])
  })

  it('an open listener has no obstacle, even if a peer of 0.12.0 sends an empty one', async () => {
    const listeners = [
      { value: 'open', obstacle: undefined },
      { value: 'closed', obstacle: 'its port is taken' }
    ]
    const asked = askPeer(data, 'Notes', { order: 'look' })
    await answerRequest(data, 'Notes', async () => ({ ...view(''), listeners }))
    assert.deepEqual((await asked).listeners, listeners)
    const sent = JSON.parse(readFileSync(join(directoryOf(data, 'Notes'), 'answer.json'), 'utf8'))
    assert.deepEqual(sent.view.listeners, [{ value: 'open' }, listeners[1]])
    const askedOld = askPeer(data, 'Notes', { order: 'look' })
    const old = [{ value: 'open', obstacle: '' }, listeners[1]!]
    await answerRequest(data, 'Notes', async () => ({ ...view(''), listeners: old }))
    assert.deepEqual((await askedOld).listeners, listeners)
  })

  it('a peer that is stopping leaves the request to its next process', async () => {
    const asked = askPeer(data, 'Notes', { order: 'cancel' })
    const stopping = () => Promise.reject(new Refusal('Unreachable', 'this peer is stopping'))
    await assert.rejects(answerRequest(data, 'Notes', stopping), { name: 'Unreachable' })
    assert.equal(await answerRequest(data, 'Notes', async () => view('restarted')), true)
    assert.equal((await asked).reason, 'restarted')
  })

  it('the time for which the command itself was suspended does not count against the peer', async () => {
    const asked = askPeer(data, 'Notes', { order: 'look' })
    const { now } = performance
    // To the command, a suspension of its host is a jump of the clock between two polls.
    performance.now = () => now.call(performance) + 60_000
    try {
      await delay(3 * POLL_MS)
    } finally {
      performance.now = now
    }
    assert.equal(await answerRequest(data, 'Notes', async () => view('resumed')), true)
    assert.equal((await asked).reason, 'resumed')
  })

  it('a refusal arrives as a refusal, and an unanswered request is withdrawn', async () => {
    const asked = askPeer(data, 'Notes', { order: 'install' })
    await answerRequest(data, 'Notes', () => Promise.reject(new Refusal('Usage', 'not now; later')))
    await assert.rejects(asked, { name: 'Usage', message: 'not now; later' })
    await assert.rejects(askPeer(data, 'Notes', { order: 'install' }, 50), { name: 'Unreachable' })
    assert.equal(await answerRequest(data, 'Notes', async () => view('')), false)
  })
})
