import assert from 'node:assert/strict'
import { annexSchema } from '../../../../../src/overlay/protocol/annex.ts'
import { recordSchema } from '../../../../../src/overlay/protocol/record.ts'
import { statusIn } from '../../../../../src/overlay/protocol/version-status.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { withSharedCode } from '../../../../../src/upgrade/application/shared-code.ts'
import type { HaltingFinding } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { OBJECT } from '../../lone-peer.ts'
import { FREELY, LATE, LIMIT_MS, RehearsingPeer, scheduled, WISH } from './rehearsing-peer.ts'

const REHEARSES: Partial<ObjectRecord> = { phase: 'waiting', target: 2, why: { kind: 'rehearsal', peers: [] } }

describe('a peer that rehearses before it upgrades', () => {
  it('serves the old version until the rehearsal has passed', () => {
    const peer = new RehearsingPeer()
    peer.release()
    assert.deepEqual([peer.pending, peer.shown.why?.kind, peer.shown.serving], [['all'], 'rehearsal', true])
    peer.finish()
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('U36: waits for the code of the rollback only if a rehearsal without it has not found the data unchanged', () => {
    for (const changesData of [false, true]) {
      const peer = new RehearsingPeer()
      const request = { lineages: ['A'], schedule: FREELY, pieces: 1, future: false, past: false, isRelease: true }
      const skipped = peer.world.makeEntry(request)
      const fix = peer.world.makeEntry(request)
      fix.manifest.classes[0] = withSharedCode(fix.manifest.classes[0]!, { rollback: [skipped.hash] })
      const { sha256 } = skipped.manifest.bundle
      peer.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: skipped.bytes })
      peer.submit('entry', fix.bytes)
      peer.read()
      assert.deepEqual(peer.asked[0]!.request, { step: 'run', scope: 'all', lacksRollback: true })
      if (!changesData) {
        peer.finish()
        assert.deepEqual(peer.pending, ['warm'])
        continue
      }
      peer.step({ type: 'rehearsal', object: OBJECT, number: peer.asked.shift()!.number, needsRollback: true })
      assert.deepEqual([peer.pending, peer.shown.serving], [[], true])
      assert.match(peer.shown.reason, /^fetches the bundle of version 2 to rehearse the rollback/)
      const { host } = peer.peer.queries.objects.get(OBJECT)!
      assert.equal(host.rehearsals!.findAwaitedCode(OBJECT, peer.peer.queries.log.schema.at(OBJECT, 3)!)?.version, 2)
      peer.step({ type: 'piece-stored', bundle: sha256, index: 0, from: 'peer-b', outcome: 'stored' })
      assert.deepEqual(peer.asked[0]!.request, { step: 'run', scope: 'all' })
    }
  })

  it('does not rehearse a version whose bundle does not ask for it, or a server', () => {
    const peer = new RehearsingPeer()
    peer.release(FREELY, null)
    assert.deepEqual(peer.pending, ['warm'])
    const server = new RehearsingPeer()
    server.inject({ ...FREELY, constraints: [{ kind: 'server' }] })
    assert.deepEqual(server.asked, [])
  })

  it('publishes a finding as a failed attempt, in a record that every release reads, also after a restart', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('responses')
    peer.restart()
    peer.answerAll('clean', 'start')
    const record = { head: peer.peer.queries.log.head, objects: { [OBJECT]: peer.shown } }
    assert.equal(statusIn(record, OBJECT, entry).state, 'failed')
    recordSchema.shape.objects.parse(record.objects)
    assert.deepEqual([peer.pending, peer.shown.version], [[], 1])
    assert.equal(peer.peer.queries.annexOf('peer-a').rehearsals?.[OBJECT]?.level, 'responses')
  })

  it('upgrades without another rehearsal once the finding is accepted', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('responses')
    peer.accept(entry, 'responses')
    peer.read()
    assert.deepEqual([peer.pending, peer.shown.failed], [['warm'], []])
    assert.equal(peer.peer.queries.annexOf('peer-a').rehearsals?.[OBJECT]?.level, undefined)
  })

  it('is not released from lost data by the acceptance of changed responses', () => {
    const peer = new RehearsingPeer()
    const entry = peer.inject(scheduled({ kind: 'manual' }))
    peer.accept(entry, 'responses')
    peer.state({ what: 'approve', target: entry.hash })
    peer.read()
    assert.deepEqual(peer.pending, ['data'])
    peer.finish('data')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
    peer.accept(entry, 'data')
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('is not released from a failed upgrade by an acceptance', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('data')
    peer.accept(entry, 'data')
    peer.answer('warm', { ok: false, reason: 'it threw' })
    peer.answer('abandon')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
  })

  it('rehearses again after a retry, and after a restart in the middle of a rehearsal', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('data')
    peer.state({ what: 'retry', target: entry.hash, peer: null })
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
    peer.asked.length = 0
    peer.restart()
    peer.answerAll('clean', 'start')
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
  })

  for (const [what, after] of [
    ['hasten', ['warm']],
    ['abort', []]
  ] as const)
    it(`cancels the rehearsal on ${what}, and ignores its late finding`, () => {
      const peer = new RehearsingPeer()
      peer.state({ what, target: peer.release().hash })
      assert.deepEqual(peer.pending, ['all', 'cancel', ...after])
      peer.finish('data')
      assert.deepEqual(peer.shown.failed, [])
    })

  it('tests the replacement of the version that it runs only for lost data', () => {
    const peer = new RehearsingPeer()
    peer.release(FREELY, WISH, [peer.world.entries[0]!])
    assert.deepEqual(peer.pending, ['data'])
  })

  it('does not go ahead while the first canary rehearses, and then tests only the conversions of a form', () => {
    for (const [hasForm, next] of [
      [true, 'conversions'],
      [false, 'warm']
    ] as const) {
      const peer = new RehearsingPeer()
      peer.other(REHEARSES)
      peer.release(LATE, { ...WISH, hasForm })
      peer.passes(LIMIT_MS)
      assert.deepEqual([peer.pending, peer.shown.why], [[], { kind: 'otherRehearsal', peers: ['peer-b'] }])
      peer.otherHasRehearsed(2)
      peer.other({ version: 2 })
      assert.deepEqual(peer.pending, [next])
    }
  })

  it('S54: rehearses in the place of a canary that goes offline during its rehearsal, if the hosts are independent', () => {
    for (const isRelease of [true, false]) {
      const peer = new RehearsingPeer()
      peer.isRelease = isRelease
      peer.other(REHEARSES)
      peer.release(LATE)
      for (let dials = 0; dials < 3; dials++) {
        assert.deepEqual(peer.pending, [])
        peer.passes(10_000)
        peer.step({ type: 'connect-failed', peer: 'peer-b', reason: 'refused' })
      }
      assert.deepEqual(peer.pending, isRelease ? ['all'] : [])
    }
  })

  it('rehearses in the place of a canary that had no data to migrate', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
  })

  for (const [what, result] of [
    ['has no sandbox', { scope: 'conversions' }],
    ['has compared nothing', { compared: undefined }],
    ['has compared none of its reads', { uncomparedReads: 85 }]
  ] as const)
    it(`rehearses in the place of a canary that ${what}`, () => {
      const peer = new RehearsingPeer()
      peer.inject(LATE)
      peer.other({ version: 2 })
      peer.otherHasRehearsed(2, result)
      peer.read()
      assert.deepEqual(peer.pending, ['all'])
    })

  it('S69: rehearses the responses itself unless a host on good code has done so', () => {
    for (const [named, scope, next] of [
      ['peer-c', 'all', 'warm'],
      ['peer-b', 'all', 'all'],
      ['peer-c', 'data', 'all']
    ] as const) {
      const peer = new RehearsingPeer()
      peer.inject({ ...LATE, constraints: [{ kind: 'firstHosts', peers: [named], among: 3 }] })
      peer.other({ version: 2 })
      peer.otherHasRehearsed(2, { scope })
      peer.read()
      assert.deepEqual(peer.pending, [next])
    }
  })

  it('rehearses its data if the other peers are known to have rehearsed only a later version', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.otherHasRehearsed(3)
    peer.read()
    assert.deepEqual(peer.pending, ['data'])
  })

  it('rehearses in the place of a canary that has died during its rehearsal', () => {
    const peer = new RehearsingPeer()
    peer.other(REHEARSES)
    peer.release(LATE)
    peer.passes(2 * LIMIT_MS)
    assert.deepEqual(peer.pending, ['all'])
  })

  it('waits for the other rehearsals before it is the first to commit', () => {
    const peer = new RehearsingPeer()
    peer.other(REHEARSES)
    peer.release()
    peer.finish()
    assert.deepEqual(peer.pending, [])
    peer.other({})
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('rehearses in full after the canaries if the author asks for all peers', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.otherHasRehearsed(2)
    peer.read({ ...WISH, peers: 'all' })
    assert.deepEqual(peer.pending, ['all'])
  })
})

describe('L24: the acceptance of single findings', () => {
  const LOST: HaltingFinding = { id: 'Shop:lost:table:orders', rank: 'data', level: 'data', text: 'rows are lost' }
  const FOOTER: HaltingFinding = { id: 'Shop:response:GET:/', rank: 'values', level: 'responses', text: 'it differs' }

  it('halts until the last finding is accepted, also across a restart', () => {
    const peer = new RehearsingPeer()
    const { hash } = peer.release()
    peer.find(LOST, FOOTER)
    peer.acceptOnly(hash, LOST.id)
    const { level, findings, counts } = peer.peer.queries.annexOf('peer-a').rehearsals![OBJECT]!
    assert.deepEqual([level, findings, counts!.data, counts!.values], ['responses', [FOOTER.text], 0, 1])
    peer.restart()
    peer.answerAll('clean', 'start')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
    peer.acceptOnly(hash, FOOTER.id)
    peer.read()
    assert.deepEqual([peer.pending, peer.shown.failed], [['warm'], []])
  })

  it('Q20: makes a peer finish a rehearsal that has ended early, and halt for what else it finds', () => {
    for (const found of [[], [FOOTER], [LOST, FOOTER]]) {
      const peer = new RehearsingPeer()
      const { hash } = peer.release()
      peer.report([FOOTER], { isPartial: true })
      assert.deepEqual(peer.pending, [])
      peer.acceptOnly(hash, FOOTER.id)
      peer.read()
      assert.deepEqual(peer.asked[0]?.request, { step: 'run', scope: 'all', mustFinish: true })
      peer.find(...found)
      assert.deepEqual(peer.pending, found.includes(LOST) ? [] : ['warm'])
    }
  })

  it('leaves a later peer to rehearse in full, and to halt only for another finding', () => {
    for (const found of [[LOST], [LOST, FOOTER]]) {
      const peer = new RehearsingPeer()
      peer.acceptOnly(peer.inject(FREELY).hash, LOST.id)
      peer.read()
      assert.deepEqual(peer.pending, ['all'])
      peer.find(...found)
      assert.deepEqual(peer.pending, found.length === 1 ? ['warm'] : [])
    }
  })

  it('applies to one version, and adds to the acceptance of all responses', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.find(LOST, FOOTER)
    peer.accept(entry, 'responses')
    peer.acceptOnly(peer.world.entries[0]!.hash, LOST.id)
    assert.deepEqual(peer.pending, [])
    peer.acceptOnly(entry.hash, LOST.id)
    assert.deepEqual(peer.pending, ['read'])
  })

  it('halts for the findings that do not fit into the annex, and publishes them as others are accepted', () => {
    const peer = new RehearsingPeer()
    const { hash } = peer.release()
    peer.find(LOST, ...Array.from({ length: 99 }, (_, at) => ({ ...FOOTER, id: `${FOOTER.id}page${at}` })))
    const listOpen = () =>
      annexSchema.shape.findings
        .parse(peer.peer.queries.annexOf('peer-a').findings)!
        .filter(({ accepted }) => !accepted)
    assert.deepEqual([listOpen()[0]!.text, listOpen().length < 100], [LOST.text, true])
    for (let left = 100; left > 0; left -= 2) {
      assert.deepEqual(
        [peer.pending, peer.peer.queries.annexOf('peer-a').rehearsals![OBJECT]!.totals!.open],
        [[], left]
      )
      peer.acceptOnly(hash, listOpen()[0]!.id, listOpen()[1]!.id)
    }
    assert.deepEqual(peer.pending, ['read'])
  })
})
