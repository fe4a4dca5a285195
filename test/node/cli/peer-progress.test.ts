/** Tests the display of what each peer is doing, on a terminal and in a pipe. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { openPeerProgress, type PeerLine } from '../../../node/cli/peer-progress.ts'
import { FakeScreen } from './fake-screen.ts'

const waiting = (name: string, figure?: string): PeerLine => ({ name, state: 'waiting', text: 'waiting', figure })
const done = (name: string): PeerLine => ({ name, state: 'done', text: 'serving' })
const many = (count: number): PeerLine[] => Array.from({ length: count }, (_, at) => waiting(`p${at}`))

describe('the progress of peers', () => {
  async function inPipe(lastingMs?: number) {
    const printed: string[] = []
    const error = (text: string) => void printed.push(text.replace(/^ +\d+:\d\d {2}/, '').trimEnd())
    return {
      printed,
      progress: await openPeerProgress({ out: () => assert.fail('stdout is for results'), error }, lastingMs)
    }
  }

  async function onScreen(columns = 80, rows = 24) {
    const screen = new FakeScreen(columns, rows)
    const fail = () => assert.fail('only the screen is written to')
    return { screen, progress: await openPeerProgress({ out: fail, error: fail, screen: () => screen }) }
  }

  it('a pipe gets one line for each change, and none for a countdown', async () => {
    const { printed, progress } = await inPipe()
    progress.show({ title: '', lines: [waiting('a', '9s left'), waiting('b', '9s left')] })
    progress.show({ title: '', lines: [waiting('a', '8s left'), waiting('b', '8s left')] })
    progress.show({ title: '', lines: [done('a'), waiting('b', '7s left')], note: 'no response' })
    progress.show({ title: '', lines: [done('a'), waiting('b', '6s left')], note: 'no response' })
    assert.deepEqual(printed, ['a  waiting (9s left)', 'b  waiting (9s left)', 'a  serving', 'no response'])
  })

  it('C61: a pipe that gets only lasting activities has the same lines, however many short ones the polls see', async () => {
    const phases = ['downloading', 'preparing', 'migrating', 'starting']
    const now = mock.method(performance, 'now', () => 0)
    try {
      for (const phaseS of [0, 1, 15]) {
        let seconds = 0
        now.mock.mockImplementation(() => 1000 * seconds)
        const { printed, progress } = await inPipe(20_000)
        const poll = (times: number, line: PeerLine, note?: string) => {
          for (let time = 0; time < times; time++, seconds++) progress.show({ title: '', lines: [line], note })
        }
        poll(60, waiting('a'), 'no response')
        for (const text of phases) poll(phaseS, { name: 'a', state: 'active', text }, text)
        poll(1, { name: 'a', state: 'failed', text: 'not serving' })
        poll(1, done('a'))
        assert.deepEqual(printed, ['a  waiting', 'no response', 'a  not serving', 'a  serving'])
      }
    } finally {
      now.mock.restore()
    }
  })

  it('the clock in a pipe goes on when a command shows the peers again', async () => {
    const printed: string[] = []
    const terminal = {
      out: () => assert.fail('stdout is for results'),
      error: (text: string) => void printed.push(text)
    }
    const now = mock.method(performance, 'now', () => 0)
    try {
      await openPeerProgress(terminal)
      now.mock.mockImplementation(() => 50_000)
      const later = await openPeerProgress(terminal)
      later.show({ title: '', lines: [done('a')] })
    } finally {
      now.mock.restore()
    }
    assert.deepEqual(printed, ['  0:50  a  serving\n'])
  })

  it('a pipe gets one line when many peers make the same change', async () => {
    const { printed, progress } = await inPipe()
    progress.show({ title: '', lines: many(200) })
    assert.deepEqual(printed, ['p0, p1, p2 and 197 more  waiting'])
  })

  it('a terminal keeps one line for each peer, also when peers come and go', async () => {
    const { screen, progress } = await onScreen()
    progress.show({ title: 'title', lines: [waiting('a'), waiting('c')] })
    progress.show({ title: 'title', lines: [waiting('a'), waiting('b', '9s left'), waiting('c')] })
    assert.deepEqual(screen.lines, ['title', '  ○ a  waiting', '  ○ b  waiting (9s left)', '  ○ c  waiting'])
    progress.show({ title: 'title', lines: [waiting('a'), done('b'), waiting('c')] })
    progress.show({ title: 'title', lines: [done('b'), waiting('c')] })
    progress.close()
    assert.deepEqual(screen.lines, ['title', '  ✓ b  serving', '  ○ c  waiting'])
  })

  it('a small terminal shows failed peers first, and counts the peers that do not fit', async () => {
    const { screen, progress } = await onScreen(40, 6)
    const failed: PeerLine = { name: 'z', state: 'failed', text: 'rolled back '.repeat(9) }
    progress.show({ title: 'title', lines: [done('a'), ...many(9), failed] })
    assert.deepEqual(screen.lines, [
      'title',
      '  ○ p0  waiting',
      '  ✗ z   rolled back rolled back rolled…',
      '  … and 9 more: 8 waiting, 1 done'
    ])
  })

  it('text from a peer cannot add lines or move the cursor', async () => {
    const { screen, progress } = await onScreen()
    progress.show({ title: 'title', lines: [{ name: 'a\nb', state: 'done', text: '\x1b[2Ax' }] })
    assert.deepEqual(screen.lines, ['title', '  ✓ a b  \u{fffd}[2Ax'])
  })
})
