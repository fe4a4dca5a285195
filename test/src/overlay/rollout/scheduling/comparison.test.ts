import assert from 'node:assert/strict'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { failedComparisonId, type HaltingFinding, uncomparedDataId } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { OBJECT } from '../../lone-peer.ts'
import { FREELY, LATE, RehearsingPeer, WISH } from './rehearsing-peer.ts'

const ROWS: HaltingFinding = { id: 'A:lost:table:notes', rank: 'data', level: 'data', text: 'rows went missing' }
const SESSIONS: HaltingFinding = { ...ROWS, id: 'A:lost:table:sessions', text: 'sessions went missing' }
const AT_LIMIT: HaltingFinding = { ...ROWS, id: failedComparisonId(OBJECT, 'time'), rank: 'unknown', text: 'too slow' }
const UNSET = { ...WISH, peers: undefined }

class ComparingPeer extends RehearsingPeer {
  get published() {
    return this.peer.queries.annexOf('peer-a').rehearsals?.[OBJECT]
  }

  start(): void {
    this.answerAll('warm', 'drain', 'transform', 'prove')
  }

  compared(...findings: HaltingFinding[]): void {
    this.report(findings, { version: this.shown.target, scope: 'conversions', comparison: 'done', compared: '5 rows' })
  }

  /** Lets the old version start again, which explains all but these findings. */
  controlled(...remaining: HaltingFinding[]): void {
    assert.deepEqual([this.pending, this.shown.failed], [['control', 'abandon'], []])
    this.answer('abandon')
    this.compared(...remaining)
    this.answerAll('start', 'clean')
  }
}

function beginComparison(): { peer: ComparingPeer; entry: Entry } {
  const peer = new ComparingPeer()
  const entry = peer.release(FREELY, UNSET)
  peer.start()
  assert.deepEqual([peer.pending, peer.shown.version], [['compare'], 1])
  return { peer, entry }
}

describe('L55: a host that compares its real data', () => {
  it('commits after a clean comparison, even if the bundle has no settings', () => {
    const { peer } = beginComparison()
    peer.compared()
    assert.deepEqual([peer.pending, peer.shown.version, peer.published?.compared], [['serve'], 2, '5 rows'])
  })

  it('compares although the canary has rehearsed the version', () => {
    const peer = new ComparingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.otherHasRehearsed(2)
    peer.read()
    peer.start()
    assert.deepEqual(peer.pending, ['compare'])
  })

  it('compares although it has rehearsed itself, and keeps publishing what the rehearsal has covered', () => {
    const peer = new ComparingPeer()
    peer.release()
    peer.report([], { compared: '9 reads', isReversible: true })
    peer.start()
    peer.compared()
    const { scope, compared, isReversible } = peer.published!
    assert.deepEqual([peer.pending, scope, compared, isReversible], [['serve'], 'all', '9 reads', true])
  })

  it('does not compare if the author has turned rehearsals off', () => {
    const peer = new ComparingPeer()
    peer.release(FREELY, null)
    peer.start()
    assert.deepEqual(peer.pending, ['serve'])
  })

  it('halts for a loss that the start of the old version does not explain, and compares again once that is accepted', () => {
    const { peer, entry } = beginComparison()
    peer.compared(ROWS, SESSIONS)
    peer.controlled(ROWS)
    peer.restart()
    peer.answerAll('clean', 'start')
    assert.deepEqual([peer.pending, peer.shown.version, peer.shown.serving], [[], 1, true])
    assert.match(peer.shown.failed[0]!.reason, /the comparison of its data found: rows went missing/)
    peer.acceptOnly(entry.hash, ROWS.id)
    peer.read(UNSET)
    peer.start()
    peer.compared(ROWS)
    assert.deepEqual(peer.pending, ['serve'])
  })

  it('halts for a further loss after the first one was accepted', () => {
    const { peer, entry } = beginComparison()
    peer.acceptOnly(entry.hash, SESSIONS.id)
    peer.compared(ROWS, SESSIONS)
    peer.controlled(ROWS, SESSIONS)
    assert.deepEqual([peer.pending, peer.published?.findings], [[], [ROWS.text]])
  })

  it('publishes what halts the next release, although an earlier comparison has halted too', () => {
    const peer = new ComparingPeer()
    peer.isRelease = true
    peer.release(FREELY, UNSET)
    peer.start()
    peer.compared(ROWS)
    peer.controlled(ROWS)
    peer.release()
    peer.report([SESSIONS], { version: 3 })
    assert.partialDeepStrictEqual(peer.published, { version: 3, level: 'data', findings: [SESSIONS.text] })
  })

  it('tries again without a failure if the old version changes the same data, but not for ever', () => {
    const { peer } = beginComparison()
    for (let tries = 1; tries < 3; tries++) {
      peer.compared(SESSIONS)
      peer.controlled()
      peer.start()
      assert.deepEqual(peer.asked[0]!.request, { step: 'compare', attempt: tries + 2, followsControl: true })
    }
    peer.compared(SESSIONS)
    peer.controlled()
    assert.deepEqual([peer.pending, peer.published?.findings], [[], [SESSIONS.text]])
  })

  it('Y41: does not commit, and blames nothing, if another process has used the old state meanwhile', () => {
    const { peer } = beginComparison()
    peer.step({
      type: 'rehearsal',
      object: OBJECT,
      number: peer.asked.shift()!.number,
      outdated: 'sqlite3 has written'
    })
    assert.deepEqual([peer.pending, peer.shown.version, peer.shown.failed], [['abandon'], 1, []])
  })

  it('lets a loss stand if the old version does not start', () => {
    const { peer } = beginComparison()
    peer.compared(ROWS)
    peer.step({ type: 'rehearsal', object: OBJECT, number: peer.asked.shift()!.number })
    assert.deepEqual([peer.shown.failed.length, peer.published?.findings], [1, [ROWS.text]])
  })

  for (const [order, next] of [
    ['retry', 'compare'],
    ['accept', 'serve']
  ] as const)
    it(`waits without a failure if the comparison could not run, until "${order}"`, () => {
      const { peer, entry } = beginComparison()
      peer.compared(AT_LIMIT)
      peer.restart()
      peer.answerAll('clean', 'start', 'clean')
      peer.read(UNSET)
      peer.state({ what: 'hasten', target: entry.hash })
      peer.passes(3_600_000)
      const { failed, why, serving } = peer.shown
      assert.deepEqual([peer.pending, failed, why?.kind, serving], [[], [], 'comparison', true])
      assert.deepEqual(peer.published?.level, 'data')
      if (order === 'retry') peer.state({ what: 'retry', target: entry.hash, peer: null })
      else peer.acceptOnly(entry.hash, AT_LIMIT.id)
      assert.equal(peer.published?.level, undefined)
      peer.start()
      assert.deepEqual(peer.pending, [next])
    })

  it('compares again after a crash during the comparison or its control', () => {
    for (const isSuspected of [false, true]) {
      const { peer } = beginComparison()
      if (isSuspected) peer.compared(ROWS)
      peer.asked.length = 0
      peer.restart()
      if (isSuspected) peer.answerAll('clean', 'start', 'clean')
      else peer.answerAll('abandon', 'transform', 'prove')
      peer.read(UNSET)
      if (isSuspected) peer.start()
      assert.deepEqual([peer.pending, peer.shown.version], [['compare'], 1])
    }
  })

  it('still tests a form and compares after "hasten"', () => {
    const peer = new ComparingPeer()
    peer.state({ what: 'hasten', target: peer.release(FREELY, { ...WISH, hasForm: true }).hash })
    assert.deepEqual(peer.pending, ['all', 'cancel', 'conversions'])
    peer.asked.splice(0, 2)
    peer.find()
    peer.start()
    assert.deepEqual(peer.pending, ['compare'])
  })

  it('ends the comparison for the order to skip it and for "abort", and ignores its late result', () => {
    for (const next of ['serve', 'abandon']) {
      const { peer, entry } = beginComparison()
      if (next === 'serve') peer.acceptOnly(entry.hash, uncomparedDataId(OBJECT))
      else peer.state({ what: 'abort', target: entry.hash })
      peer.compared(ROWS)
      assert.deepEqual([peer.pending, peer.shown.failed], [['cancel', next], []])
    }
  })

  for (const [finding, next] of [
    [ROWS, ['serve']],
    [AT_LIMIT, ['abandon']]
  ] as const)
    it(`L24: ${next[0] === 'serve' ? 'applies' : 'ignores'} the acceptance of ${finding.id} for a release that it skips`, () => {
      const peer = new ComparingPeer()
      peer.isRelease = true
      const skipped = peer.inject({ when: { kind: 'manual' }, constraints: [] })
      peer.acceptOnly(skipped.hash, finding.id, uncomparedDataId(OBJECT))
      peer.release(FREELY, UNSET)
      peer.start()
      assert.equal(peer.shown.target, 3)
      peer.compared(finding)
      assert.deepEqual(peer.pending, next)
    })
})
