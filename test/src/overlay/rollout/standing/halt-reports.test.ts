/** What one peer does with the faults that an absent canary has reported. `test/sim/stored-halts.test.ts` has whole fleets. */

import assert from 'node:assert/strict'
import { predictEffect } from '../../../../../node/cli/rollout/command-effect.ts'
import { findLastingHalts } from '../../../../../node/peer/status/rollout/lasting-halts.ts'
import type { AnnexFields } from '../../../../../src/overlay/protocol/annex.ts'
import type { MessageOf } from '../../../../../src/overlay/protocol/messages.ts'
import type { PeerInit } from '../../../../../src/overlay/protocol/peer-defaults.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import { guard } from '../../../../../src/schedule/dsl.ts'
import { acceptanceTarget } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { ServiceHosts } from '../service-hosts.ts'

const FAILED = { version: 1, failed: [{ version: 2, reason: 'its rehearsal found a lost row' }] }
const FINDING = { lastFailures: { Shop: { version: 2, retries: 0, finding: 'data' } } } as const
const withTraffic = (served: number, failed: number, perSecond = 0): AnnexFields => ({
  traffic: {
    Shop: { version: 2, served, perSecond, recent: { calls: 200, failed }, baseline: { calls: 200, failed: 0 } }
  }
})

/** Version 2 awaits an approval, so only the made-up canary has tried it. */
function release(init: Partial<PeerInit> = {}) {
  const hosts = new ServiceHosts()
  const lone = hosts.network.driver('peer-a')
  hosts.ship('Shop')
  const constraints = [guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })]
  const entry = hosts.ship('Shop', { when: { kind: 'manual' }, constraints })
  lone.restart({ isLean: false, ...init })
  const authority = lone.world.authorityOf()
  let incarnation = 0
  /** Each call signs as a new incarnation. */
  const sign = (said: Partial<ObjectRecord>, fields: AnnexFields = {}, peer = 'canary'): MessageOf<'halt'> => {
    const stamp = { peer, incarnation: ++incarnation, counter: 1 }
    const running = { version: 2, entry: entry.hash.slice(0, 16), lowest: 1, highest: 2, serving: true }
    const objects = { Shop: { ...running, phase: 'idle' as const, target: 0, reason: '', failed: [], ...said } }
    const record = authority.sealRecord({ ...lone.record!, ...stamp, group: null, permit: null, objects })
    return { kind: 'halt', record, annex: authority.sealAnnex({ ...stamp, name: 'till', ...fields }), ageMs: 0 }
  }
  const offer = (message: MessageOf<'halt'>) => lone.step({ type: 'message', from: 'peer-b', message })
  const isHalted = (): boolean =>
    lone.peer.queries.haltOf(lone.peer.queries.log.schema.at('Shop', 2)!, 'Shop') !== undefined
  return { hosts, lone, entry, sign, offer, isHalted }
}

describe('reports of a halt', () => {
  it('S58: crashes survive an immediate power cut and a canary that is starting, until it serves steadily', () => {
    const { lone, sign, offer, isHalted } = release()
    const crashing = sign({ crashes: 3 })
    offer(crashing)
    lone.restart()
    offer(sign({ serving: false }))
    assert.deepEqual([isHalted(), lone.peer.queries.view.get('canary')], [true, undefined])
    offer(sign({}))
    lone.restart()
    offer(crashing)
    assert.ok(!isHalted())
  })

  it('S58: figures that were restored from before the fault are no recovery', () => {
    const { sign, offer, isHalted } = release()
    offer(sign({}, withTraffic(400, 150)))
    offer(sign({}, withTraffic(200, 0)))
    assert.ok(isHalted())
    offer(sign({}, withTraffic(300, 0, 5)))
    assert.ok(!isHalted())
  })

  it('S58: a finding ends when an operator accepts it', () => {
    const { lone, entry, sign, offer, isHalted } = release()
    offer(sign(FAILED, FINDING))
    lone.restart()
    lone.state({ what: 'approve', target: acceptanceTarget(entry.hash, 'responses') })
    assert.ok(isHalted())
    lone.state({ what: 'approve', target: acceptanceTarget(entry.hash, 'data') })
    assert.ok(!isHalted())
  })

  it('S58: a canary that has lost its failure in a restore ends nothing, but a retry does', () => {
    const { hosts, lone, entry, sign, offer, isHalted } = release()
    offer(sign(FAILED, { lastFailures: { Shop: { version: 2, retries: 0 } } }))
    const restored = sign({ version: 1 })
    lone.step({
      type: 'message',
      from: 'peer-b',
      message: { kind: 'delta', entries: [], statements: [], records: [restored.record], more: false }
    })
    assert.deepEqual([isHalted(), lone.peer.queries.view.get('canary')!.objects['Shop']!.failed], [true, []])
    assert.match(
      hosts
        .status()
        .fleetProblems!.map(({ fix }) => fix)
        .join(),
      /upstart retry 2/
    )
    const retry = { what: 'retry', target: entry.hash, peer: null } as const
    assert.equal(predictEffect(retry, hosts.status()).none, undefined)
    lone.state(retry)
    assert.ok(!isHalted())
  })

  it('S58: a retry that arrives after the failure which followed it ends nothing', () => {
    const { lone, entry, sign, offer, isHalted } = release()
    offer(sign(FAILED, { lastFailures: { Shop: { version: 2, retries: 1 } } }))
    lone.state({ what: 'retry', target: entry.hash, peer: null })
    assert.ok(isHalted())
  })

  for (const [name, said, fields, command] of [
    ['a failed start', FAILED, {}, /upstart retry 2/],
    ['crashes', { crashes: 3 }, {}, /upstart retry 2/],
    ['failing requests', {}, withTraffic(400, 150), /upstart retry 2/]
  ] as const)
    it(`S58: the status shows ${name} of an absent host with a command, and the release counts as faulty`, () => {
      const { hosts, lone, sign, offer } = release()
      offer(sign(said, fields))
      lone.restart()
      const status = hosts.status()
      const canary = status.peers.find(({ peer }) => peer === 'canary')!
      assert.deepEqual([canary.name, canary.missed, canary.remembered], ['till', true, true])
      assert.equal(status.log.at(-1)!.standing, 'faulty')
      const problem = status.fleetProblems!.find(({ kind }) => kind === 'halted' || kind === 'rolled-back')!
      assert.match(formatRemedy(problem.remedy ?? []), command)
    })

  it('S58: a release is never sent without its halt', () => {
    const { lone, sign, offer } = release()
    offer(sign({ crashes: 3 }))
    const { version, hash } = lone.peer.queries.log.at(1)!
    const digest = { tips: [{ version, hash }], statements: [], records: [], room: 0, answer: false }
    const effects = lone.step({ type: 'message', from: 'peer-b', message: { kind: 'digest', ...digest } })
    const sent = effects.flatMap((one) => (one.type === 'send' ? one.message.kind : []))
    assert.deepEqual(sent.slice(0, 2), ['halt', 'delta'])
  })

  it('S58: the signed number of earlier retries decides which retry ends crashes', () => {
    const { lone, entry, sign, offer, isHalted } = release()
    offer(sign({ crashes: 3 }, { retries: [{ version: 2, count: 1 }] }))
    lone.now += 1000
    lone.state({ what: 'retry', target: entry.hash, peer: null })
    lone.state({ what: 'retry', target: entry.hash, peer: 'peer-b' })
    assert.ok(isHalted())
    lone.state({ what: 'retry', target: entry.hash, peer: null })
    assert.ok(!isHalted())
    assert.deepEqual(lone.peer.queries.annexOf('peer-a').retries, [{ version: 2, count: 2 }])
  })

  it('S58: only a retry that is signed and received later ends the report of an earlier release', () => {
    const { lone, entry, sign, offer, isHalted } = release()
    const retry = (aheadMs: number) =>
      lone.state({ what: 'retry', target: entry.hash, peer: null, sequence: 1000 * (lone.now + aheadMs) })
    lone.now = Math.max(lone.now, Date.UTC(2027, 0))
    retry(5000)
    lone.now += 1000
    offer(sign({ crashes: 3 }))
    lone.now += 1000
    retry(-5000)
    lone.restart()
    assert.ok(isHalted())
    retry(0)
    lone.restart()
    assert.ok(!isHalted())
  })

  it('S58: the removal of a reporter warns of the halt, which the status then shows with a retry that has an effect', () => {
    const { hosts, lone, entry, sign, offer } = release()
    offer(sign({ crashes: 3 }))
    assert.deepEqual(findLastingHalts(hosts.status(), 'peer-b'), [])
    assert.match(formatRemedy(findLastingHalts(hosts.status(), 'canary')[0]!.remedy), /upstart retry 2/)
    lone.state({ what: 'leave', peer: 'canary' })
    lone.restart()
    const status = hosts.status()
    assert.match(formatRemedy(status.fleetProblems!.find(({ kind }) => kind === 'halted')!.remedy!), /upstart retry 2/)
    assert.deepEqual(predictEffect({ what: 'retry', target: entry.hash, peer: null }, status), {})
  })

  it('S58: a former member halts nothing new', () => {
    const { lone, sign, isHalted } = release()
    lone.state({ what: 'leave', peer: 'canary' })
    const message = sign({ crashes: 3 })
    lone.step({ type: 'message', from: 'canary', message })
    const delta = { entries: [], statements: [], records: [message.record], more: false }
    lone.step({ type: 'message', from: 'peer-b', message: { kind: 'delta', ...delta } })
    assert.ok(!isHalted())
  })

  it('S58: an unsigned report halts nothing, and the annex of another host does not count', () => {
    const { sign, offer, isHalted } = release()
    offer({ ...sign({}), annex: sign({}, withTraffic(400, 150), 'other').annex })
    const effects = offer({ ...sign({ crashes: 3 }), annex: new Uint8Array(80) })
    assert.ok(effects.some((one) => one.type === 'disconnect' && one.blame))
    assert.ok(!isHalted())
  })

  it('S58: a peer stores no more reports than its view has records', () => {
    const { lone, sign, offer } = release({ limits: { view: 8 } })
    for (let at = 0; at < 20; at++) offer(sign({ crashes: 3 }, {}, `till-${at}`))
    assert.equal([...lone.durable.keys()].filter((key) => key.startsWith('halt/')).length, 8)
  })
})

/** Version 2 of a class waits for an approval. */
function upgradeClass(lone: LonePeer, unhealthyAbove = 0) {
  lone.inject()
  while (lone.commands.length > 0) lone.answerNext()
  const entry = lone.inject({ when: { kind: 'manual' }, constraints: [guard({ unhealthyAbove })] })
  const show = (said: Partial<ObjectRecord> = {}) => {
    const running = { version: 2, entry: entry.hash.slice(0, 16), lowest: 1, highest: 2, serving: true }
    const own = { ...running, phase: 'idle' as const, target: 0, reason: '', failed: [], ...said }
    return { head: lone.peer.queries.log.head, objects: { [OBJECT]: own } }
  }
  const offer = (peer: string, ticket?: string): void => {
    const content = { ...lone.record!, peer, ticket, ...show({ crashes: 3 }) }
    const record = lone.world.authorityOf().sealRecord(content)
    lone.step({ type: 'message', from: 'peer-n', message: { kind: 'halt', record, ageMs: 0 } })
  }
  const isHalted = (): boolean =>
    lone.peer.queries.haltOf(lone.peer.queries.log.schema.at(OBJECT, 2)!, OBJECT) !== undefined
  const isCleared = (): boolean => lone.peer.queries.standings.at(OBJECT, entry).isCleared
  return { entry, show, offer, isHalted, isCleared }
}

describe('reports against the version of a class', () => {
  for (const [name, said, lasts] of [
    ['crashes leaves a halt', { crashes: 3 }, true],
    ['is merely down leaves no halt', { serving: false, reason: 'it is not ready' }, false]
  ] as const)
    it(`S58: a member that ${name} after a restart`, () => {
      const lone = new LonePeer()
      const { show, isHalted } = upgradeClass(lone)
      lone.hear('canary', show(said))
      assert.ok(isHalted())
      lone.restart()
      assert.equal(isHalted(), lasts)
    })

  for (const end of ['an exchange', 'its time limit'])
    it(`S58: after a start, a version that was on the disk waits for ${end}`, () => {
      const lone = new LonePeer({ bootstrap: [{ peer: 'peer-n', addresses: ['address of peer-n'] }] })
      const { entry } = upgradeClass(lone)
      lone.restart()
      while (lone.commands.length > 0) lone.answerNext()
      lone.state({ what: 'approve', target: entry.hash })
      const phase = (): string => lone.peer.queries.objects.get(OBJECT)!.state.phase.name
      assert.equal(phase(), 'waiting')
      const digest = { tips: [lone.peer.queries.log.head], statements: [], records: [], room: 0, answer: false }
      if (end === 'an exchange') lone.step({ type: 'message', from: 'peer-n', message: { kind: 'digest', ...digest } })
      else lone.passes(15_000)
      assert.equal(phase(), 'warming')
    })

  it('S58: the report of a removed host ends once the version is cleared', () => {
    const lone = new LonePeer()
    const { entry, show, isHalted } = upgradeClass(lone)
    lone.hear('canary', show({ crashes: 3 }))
    lone.state({ what: 'leave', peer: 'canary' })
    lone.state({ what: 'pause', target: null })
    lone.state({ what: 'approve', target: entry.hash })
    assert.ok(isHalted())
    lone.hear('other', show())
    assert.ok(!isHalted())
  })

  it('S58: a version is not cleared because the hosts that lack it have vanished from the view', () => {
    const lone = new LonePeer({ isLean: false, classes: [] })
    const { show, isCleared } = upgradeClass(lone)
    lone.hear('behind', show({ version: 1 }))
    lone.hear('canary', show())
    lone.peer.queries.view.drop('behind')
    assert.ok(!isCleared())
  })

  it('S58: a report whose ticket has ended counts from an admitted peer, and one without a ticket never does', () => {
    const lone = new LonePeer({}, {})
    const { offer, isHalted } = upgradeClass(lone)
    const expired = lone.world.admit('canary', { expires: lone.now - 1 })
    offer('canary', expired)
    lone.step({ type: 'message', from: 'peer-n', message: { kind: 'ticket', ticket: lone.world.admit('peer-n') } })
    offer('stranger')
    assert.ok(!isHalted())
    offer('canary', expired)
    lone.state({ what: 'revoke', peer: 'canary', upTo: 1 })
    lone.restart()
    assert.ok(isHalted())
  })

  it('S58: reports from outside the sample of a large fleet count only if the guard allows no fault', () => {
    const halted = [0, 0.1].map((limit) => {
      const lone = new LonePeer({ limits: { view: 16, strangers: 8 } })
      const { show, offer, isHalted } = upgradeClass(lone, limit)
      for (let at = 0; at < 20; at++) lone.hear(`well-${at}`, show())
      for (let at = 0; at < 20; at++) offer(`crashing-${at}`)
      assert.ok([...lone.durable.keys()].filter((key) => key.startsWith('fault/')).length > 2)
      return isHalted()
    })
    assert.deepEqual(halted, [true, false])
  })
})
