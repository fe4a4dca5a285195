import assert from 'node:assert/strict'
import type { HostCommandName } from '../../../../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../../../../src/overlay/protocol/lifecycle.ts'
import { endedObjects } from '../../../../../src/overlay/protocol/snapshot.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { MAX_REPLACED } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { ClusterMember } from '../cluster-member.ts'
import { MOMENTS } from '../outages/outage-moments.ts'
import { order, orderChecked, outcomeOf, request } from '../turn-steps.ts'

const UPDATED = { isLean: false, annex: { obeys: ['remove'] } }
const FREELY: Schedule = { when: { kind: 'immediately' }, constraints: [] }
const DRAINS = { beforeStop: true, afterAbort: true } as const

const remove = (lone: LonePeer, object = OBJECT) =>
  lone.submit('directive', lone.world.makeDirective({ what: 'remove', object }))
const pendingOf = ({ commands }: LonePeer): HostCommandName[] => commands.map(({ command }) => command)
const stateOf = ({ durable }: LonePeer) => durable.get(`object/${OBJECT}`) as ObjectState

/** Completes all commands, and returns their names. */
function settle(lone: LonePeer): HostCommandName[] {
  const names: HostCommandName[] = []
  for (; lone.commands.length > 0; lone.answerNext()) names.push(lone.commands[0]!.command)
  return names
}

function assertEnded(lone: LonePeer): void {
  const { peer, durable } = lone
  assert.deepEqual(
    [peer.queries.versionVector, peer.queries.annexOf(peer.queries.id).removing, endedObjects(durable)],
    [{}, undefined, [OBJECT]]
  )
}

function install(): LonePeer {
  const lone = new LonePeer(UPDATED)
  lone.installed()
  return lone
}

/** Injects the next version of these lineages. */
function inject(lone: LonePeer, lineages: string[], more = {}): string {
  const entry = lone.world.makeEntry({ lineages, schedule: FREELY, pieces: 1, future: false, past: true, ...more })
  return lone.submit('entry', entry.bytes)
}

describe('S67: the removal of a service from one host', () => {
  const removeFrom = (lone: LonePeer, peer: string) =>
    lone.submit('directive', lone.world.makeDirective({ what: 'remove-from', object: OBJECT, peer }))

  it('ends the object and keeps its state, but leaves the service in the fleet', () => {
    const lone = install()
    const before = stateOf(lone)
    removeFrom(lone, lone.peer.queries.id)
    const boundMs = lone.peer.queries.limits.drainMs
    assert.deepEqual(lone.commands, [{ command: 'end', object: OBJECT, keep: 1, boundMs, isLocal: true }])
    lone.answer('end')
    for (let starts = 0; starts < 2; starts++) lone.restart()
    inject(lone, ['A'])
    assertEnded(lone)
    assert.deepEqual([lone.commands, stateOf(lone), lone.peer.queries.log.head.version], [[], before, 2])
    // Release 0.8.0 would take the objects in this list to be removed from the whole fleet.
    assert.deepEqual(
      [lone.peer.queries.removed.size, (lone.durable.get('removed') as { ended: string[] }).ended],
      [0, []]
    )
  })

  it('is completed after a crash', () => {
    const lone = install()
    removeFrom(lone, lone.peer.queries.id)
    lone.restart()
    assert.deepEqual(settle(lone), ['end'])
    assertEnded(lone)
  })

  it('changes nothing on another host', () => {
    const lone = install()
    removeFrom(lone, 'peer-z')
    assert.deepEqual([lone.commands, lone.peer.queries.versionVector[OBJECT]!.serving], [[], true])
  })
})

describe('L30: the removal of a service', () => {
  it('ends the object, keeps its state, and starts nothing after a restart', () => {
    const lone = install()
    const before = stateOf(lone)
    remove(lone)
    assert.deepEqual(lone.commands, [
      { command: 'end', object: OBJECT, keep: 1, boundMs: lone.peer.queries.limits.drainMs }
    ])
    assert.deepEqual(
      [lone.peer.queries.annexOf(lone.peer.queries.id).removing, endedObjects(lone.durable)],
      [[OBJECT], []]
    )
    lone.answer('end')
    for (let starts = 0; starts < 2; starts++) lone.restart()
    assertEnded(lone)
    assert.deepEqual([lone.commands, stateOf(lone)], [[], before])
  })

  const STEPS = ['copy', 'warm', 'drain', 'transform', 'prove', 'serve', 'clean']
  for (const [done, step] of STEPS.entries())
    it(`during "${step}" of an upgrade, it survives a crash after any command, and keeps the committed state`, () => {
      for (let answered = 0; answered <= 4; answered++) {
        const lone = install()
        lone.inject({ ...FREELY, constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }] })
        for (let at = 0; at < done && lone.commands[0]!.command !== step; at++) lone.answerNext()
        const { current } = stateOf(lone)
        remove(lone)
        for (let at = 0; at < answered; at++) lone.answerNext()
        lone.restart()
        const deleted = lone.commands.flatMap((one) => (one.command === 'abandon' ? one.attempt : []))
        assert.ok(!deleted.includes(current!.attempt))
        assert.ok(settle(lone).every((name) => name === 'abandon' || name === 'end'))
        assertEnded(lone)
        assert.deepEqual(
          [stateOf(lone).current, stateOf(lone).phase, lone.peer.queries.outage],
          [current, { name: 'idle' }, undefined]
        )
      }
    })

  it('counts an object as ended if the peer has stopped hosting it', () => {
    const lone = install()
    lone.restart({ classes: ['Other'] })
    remove(lone)
    assertEnded(lone)
  })

  it('repeats an end that has failed', () => {
    const lone = install()
    remove(lone)
    lone.answer('end', { ok: false, reason: 'it does not stop' })
    assert.deepEqual([lone.alarms, lone.commands], [['EndFailed'], []])
    lone.passes(30_000)
    lone.answer('end')
    assertEnded(lone)
  })

  it('ends the object again after an earlier release has run it', () => {
    const lone = install()
    remove(lone)
    settle(lone)
    const stored = lone.durable.get('peer') as { incarnation: number }
    lone.durable.set('peer', { ...stored, incarnation: stored.incarnation + 1 })
    assert.deepEqual(endedObjects(lone.durable), [])
    lone.restart()
    assert.deepEqual(settle(lone), ['end'])
    assertEnded(lone)
  })

  it('refuses the injection of a later version, but takes one that another peer has accepted', () => {
    const lone = install()
    remove(lone)
    settle(lone)
    assert.match(inject(lone, ['A']), /^UnknownClass: .*has been removed/)
    lone.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: lone.world.entries[1]!.bytes })
    assert.deepEqual([lone.peer.queries.log.head.version, lone.commands], [2, []])
    assertEnded(lone)
  })

  it('deletes its bundles, even the newest one', () => {
    const lone = install()
    lone.inject()
    settle(lone)
    remove(lone)
    settle(lone)
    lone.passes(3_600_000)
    assert.ok(lone.world.entries.every(({ manifest }) => !lone.peer.queries.pieces.hasPieces(manifest.bundle.sha256)))
  })

  it('keeps its bundles for as long as an earlier version of another service can be replaced', () => {
    const lone = new LonePeer(UPDATED)
    const release = (lineage: string, from: string | null): void => {
      const entry = lone.world.makeEntry({
        lineages: [lineage],
        schedule: FREELY,
        pieces: 1,
        future: false,
        past: false
      })
      entry.manifest.classes[0]!.from = from
      assert.match(lone.submit('entry', entry.bytes), /is accepted/)
      settle(lone)
    }
    const isStored = (): boolean => {
      lone.passes(3_600_000)
      return lone.peer.queries.pieces.hasPieces(lone.world.entries[1]!.manifest.bundle.sha256)
    }
    release('B', null)
    release('A', null)
    remove(lone, 'Av2')
    release('B', 'Bv1')
    for (let version = 3; version < MAX_REPLACED; version++) release('B', `Bv${version}`)
    assert.equal(isStored(), true)
    release('B', `Bv${MAX_REPLACED}`)
    assert.equal(isStored(), false)
  })

  it('frees the versions of other services that its abort or its schedule held back', () => {
    const lone = new LonePeer(UPDATED)
    inject(lone, ['A', 'B'])
    settle(lone)
    inject(lone, ['A'], { schedule: { when: { kind: 'manual' }, constraints: [] } })
    lone.state({ what: 'abort', target: lone.peer.queries.log.head.hash })
    const when = { kind: 'afterClass', class: 'Av2', version: 2, success: 1 } as const
    const third = lone.world.makeEntry({
      lineages: ['B'],
      schedule: { when, constraints: [] },
      pieces: 1,
      future: false,
      past: true
    })
    third.manifest.classes[0]!.from = 'Bv1'
    lone.submit('entry', third.bytes)
    assert.deepEqual(settle(lone), [])
    remove(lone)
    settle(lone)
    assert.deepEqual(
      Object.entries(lone.peer.queries.versionVector).map(([name, { version }]) => [name, version]),
      [['Bv1', 3]]
    )
  })

  describe('of a server that the peer runs', () => {
    for (const { name, reach } of MOMENTS)
      for (const crashes of [false, true])
        it(`${name}${crashes ? ', with a crash' : ''}: it ends the outage, and releases the permit`, () => {
          const member = reach()
          const isHostAtWork =
            member.peer.queries.outage?.work === 'maintenance' && member.peer.queries.outage.stage === 'working'
          remove(member)
          if (crashes) member.restart()
          settle(member)
          assertEnded(member)
          if (isHostAtWork) assert.ok(member.holdsPermit)
          request(member, null)
          member.passes(60_000)
          assert.deepEqual([member.peer.queries.outage, member.holdsPermit, member.pending], [undefined, false, []])
        })

    it('fails a restart order that is waiting or running', () => {
      for (const give of [order, orderChecked]) {
        const member = new ClusterMember()
        give(member)
        remove(member)
        settle(member)
        assert.equal(outcomeOf(member), 'failed')
        assertEnded(member)
      }
    })

    it('does not count a member as down because it has yet to end the service', () => {
      const member = new ClusterMember()
      member.others({ serving: false })
      request(member)
      assert.equal(member.peer.queries.outage, undefined)
      remove(member)
      settle(member)
      member.exchange()
      assert.equal(member.peer.queries.turn?.held?.stage, 'working')
    })
  })

  describe('of a server under its own unit', () => {
    function drainUnit(): ClusterMember {
      const member = new ClusterMember(DRAINS, 'toy.service')
      orderChecked(member)
      return member
    }

    it('lets go of an idle unit at once, without a stop or a hook', () => {
      const member = new ClusterMember(DRAINS, 'toy.service')
      remove(member)
      assert.deepEqual([settle(member), member.alarms], [['end'], []])
    })

    it('first brings a unit that it has stopped back into service', () => {
      const member = drainUnit()
      member.answer('hand-over')
      remove(member)
      assert.deepEqual(settle(member), ['drain', 'start'])
      member.probe(true)
      member.passes(5_000)
      assert.deepEqual([settle(member), member.alarms], [['probe', 'end'], []])
      assertEnded(member)
    })

    it('reverses a drain instead of stopping the unit', () => {
      const member = drainUnit()
      remove(member)
      assert.deepEqual(settle(member), ['hand-over', 'after-abort', 'end'])
    })

    it('gives up on a unit that stays out of service, and says so', () => {
      const member = drainUnit()
      member.answerAll('hand-over', 'drain')
      member.answer('start', { ok: false, reason: 'the unit has failed' })
      remove(member)
      for (let minutes = 0; minutes < 6; minutes++) {
        member.passes(60_000)
        while (pendingOf(member)[0] === 'start') member.answer('start', { ok: false, reason: 'the unit has failed' })
      }
      assert.deepEqual([settle(member), member.alarms.at(-1), member.holdsPermit], [['end'], 'UnitLeftDown', false])
    })
  })
})
