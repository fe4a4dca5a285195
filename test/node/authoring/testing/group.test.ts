/** The testing API, used as an author's test would use it. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import IntSet from '../../../../examples/sets/v1/int-set.ts'
import ColorSet from '../../../../examples/sets/v2/color-set.ts'
import FutureColorSet from '../../../../examples/sets/v2/future-color-set.ts'
import PastIntSet from '../../../../examples/sets/v2/past-int-set.ts'
import transform from '../../../../examples/sets/v2/transform.ts'
import {
  createTestGroup,
  runTransform,
  scheduleContext,
  type TestGroup
} from '../../../../node/authoring/testing/index.ts'
import { nextForm } from '../../../../node/library/forms/form.ts'
import { CallError } from '../../../../src/errors.ts'
import type { ObjectContext } from '../../../../src/versions/author-api.ts'

const COLORS = { becomes: 'ColorSet', object: ColorSet, transform, future: FutureColorSet, past: PastIntSet }

/** A class that notifies all members of its group, and keeps a file. */
class Notice {
  static methods = {
    spread: { kind: 'observer', concurrent: true },
    spreadWhileHeld: 'mutator',
    note: 'mutator',
    read: 'observer',
    seen: 'observer',
    answerMap: 'mutator'
  } as const
  static calls = { Notice: 1, IntSet: 1 }
  readonly context: ObjectContext
  #times = 0
  constructor(context: ObjectContext) {
    this.context = context
  }
  async spread(text: string): Promise<string[]> {
    const told = this.context.members().map(({ peer }) => this.context.call('Notice', 'note', [text], { to: { peer } }))
    return (await Promise.allSettled(told)).map((one) => (one.status === 'fulfilled' ? 'told' : one.reason.name))
  }
  spreadWhileHeld(text: string): Promise<unknown> {
    return this.context.call('Notice', 'note', [text])
  }
  note(text: string): void {
    this.#times += 1
    this.context.state.put('text', text)
    this.context.log('noted', { text })
    writeFileSync(join(this.context.directory, 'text'), text)
  }
  read(): string {
    return readFileSync(join(this.context.directory, 'text'), 'utf8')
  }
  seen(): number {
    return this.#times
  }
  answerMap(): unknown {
    this.context.state.put('text', 'never')
    return new Map()
  }
}

describe('upstart-peer/testing', () => {
  let group: TestGroup | undefined
  afterEach(() => group?.close())

  it('context.hosts lists the peers whose labels select a class that the caller declares', async () => {
    class Front {
      static methods = { find: 'observer' } as const
      static calls = { IntSet: 1 }
      readonly context: ObjectContext
      constructor(context: ObjectContext) {
        this.context = context
      }
      find(className: string): Promise<unknown> {
        return this.context.hosts(className)
      }
    }
    group = await createTestGroup({
      classes: { Front: { object: Front }, IntSet: { object: IntSet, hosts: { label: 'role=set' } } },
      peers: [{}, { labels: { role: 'set' } }]
    })
    const front = group.peers[0]!.object('Front')
    assert.deepEqual(await front.find('IntSet'), [{ peer: 'peer2', self: false, reachable: true }])
    await assert.rejects(front.find('Other'), /static calls/)
  })

  it('a class can skip version numbers, and a call of a missing version says what to write', async () => {
    const classes = (more: object) => ({ IntSet: { object: IntSet, version: 4, upgrades: [{ ...COLORS, ...more }] } })
    group = await createTestGroup({ classes: classes({ version: 6 }) })
    const peer = group.peers[0]!
    await peer.object('ColorSet', 6).insertColor(2, 'red')
    await peer.upgrade('IntSet')
    assert.deepEqual(
      [await peer.object('ColorSet', 6).getColor(2), await peer.object('IntSet', 4).contains(2)],
      ['red', true]
    )
    await assert.rejects(peer.upgrade('IntSet'), /no upgrade after version 6/)
    await using unnumbered = await createTestGroup({ classes: classes({}) })
    await assert.rejects(unnumbered.peers[0]!.object('ColorSet', 6).getColor(2), {
      name: 'Unavailable',
      message: /only 4, 5; write "version: 6"/
    })
    await assert.rejects(createTestGroup({ classes: classes({ version: 4 }) }), RangeError)
  })

  it('V16: old callers run a bug fix, unless the class keeps them out or changes its data or its methods', async () => {
    const converting = { '': { from: (value: unknown) => value, to: (value: unknown) => value } }
    for (const [statics, expected] of [
      [{}, true],
      [{ servesOldClients: false }, false],
      [{ form: nextForm(IntSet, converting) }, false],
      [{ methods: { contains: 'observer' } }, false]
    ] as const) {
      class Fixed extends IntSet {
        static form = nextForm(IntSet, {})
        static servesOldClients = true
        override contains(): boolean {
          return true
        }
      }
      const upgrades = [{ object: Object.assign(Fixed, statics) as typeof Fixed }]
      await using own = await createTestGroup({ classes: { IntSet: { object: IntSet, upgrades } } })
      await own.peers[0]!.upgrade('IntSet')
      assert.equal(await own.peers[0]!.object('IntSet', 1).contains(1), expected, Object.keys(statics).join())
    }
  })

  it('WouldBlock says how to avoid it', async () => {
    group = await createTestGroup({ classes: { Notice: { object: Notice } } })
    await assert.rejects(group.peers[0]!.object('Notice').spreadWhileHeld('a'), {
      name: 'WouldBlock',
      message: /declare the calling method with "concurrent: true"/
    })
  })

  it('callers of both versions are served before and after a peer upgrades', async () => {
    group = await createTestGroup({ classes: { IntSet: { object: IntSet, upgrades: [COLORS] } } })
    const [peer] = group.peers
    const old = peer!.object<IntSet>('IntSet', 1)
    const next = peer!.object<ColorSet>('ColorSet', 2)
    await old.insert(1)
    await next.insertColor(2, 'red')
    assert.deepEqual([await next.getColor(1), await next.getColor(2), await old.contains(2)], ['blue', 'red', true])
    await old.delete(2)
    await next.insertColor(3, 'green')
    await peer!.upgrade('IntSet')
    assert.deepEqual([await next.getColor(1), await next.getColor(3), await old.contains(2)], ['blue', 'green', false])
    await assert.rejects(peer!.upgrade('ColorSet'), /^Error: ColorSet .*\bversion 2\b.*"upgrades"/)
    await assert.rejects(peer!.object('IntSet', 1).colour(), { name: 'NoSuchMethod' })
  })

  it('members of a group call the reachable members, and a restart keeps the state but not the fields', async () => {
    group = await createTestGroup({ classes: { Notice: { object: Notice, state: { text: 'old' } } }, peers: 3 })
    const [first, second, third] = group.peers
    assert.deepEqual(first!.stored('Notice'), { text: 'old' })
    third!.isReachable = false
    assert.deepEqual(await first!.object<Notice>('Notice').spread('new'), ['told', 'told', 'Unavailable'])
    assert.deepEqual(
      group.peers.map((one) => one.stored('Notice')),
      [{ text: 'new' }, { text: 'new' }, { text: 'old' }]
    )
    assert.deepEqual(second!.logged, [{ message: 'noted', fields: { text: 'new', link: 'Notice@1' } }])
    const notice = second!.object<Notice>('Notice')
    assert.equal(await notice.seen(), 1)
    await second!.restart('Notice')
    assert.deepEqual([await notice.seen(), await notice.read()], [0, 'new'])
  })

  it('a call that could block, a result that cannot be sent, and an unknown class fail as they would on a peer', async () => {
    group = await createTestGroup({ classes: { Notice: { object: Notice } } })
    const [peer] = group.peers
    const notice = peer!.object<Notice>('Notice')
    await assert.rejects(notice.spreadWhileHeld('x'), { name: 'WouldBlock' })
    await assert.rejects(notice.answerMap(), { name: 'ApplicationError' })
    assert.deepEqual(peer!.stored('Notice'), {})
    await assert.rejects(
      peer!.object('Nobody').read(),
      (error) => error instanceof CallError && /"classes".* Notice/.test(error.message)
    )
  })

  it('an object keeps its files across an upgrade, and closing the group removes them', async () => {
    let directory = ''
    class Later extends Notice {
      override read(): string {
        directory = this.context.directory
        return `${super.read()}!`
      }
    }
    const upgrades = [{ object: Later, past: 'subtype' as const }]
    group = await createTestGroup({ classes: { Notice: { object: Notice, upgrades } } })
    const [peer] = group.peers
    await peer!.object<Notice>('Notice').note('kept')
    await peer!.upgrade('Notice')
    assert.equal(await peer!.object<Notice>('Notice', 1).read(), 'kept!')
    await group.close()
    group = undefined
    assert.equal(existsSync(directory), false)
  })

  it('a migration runs on the given state of the object and of the future adapter', async () => {
    const state = { old: { 'x/1': 1, 'x/2': 2 }, future: { 'color/2': 'red' } }
    const found = await runTransform(({ old, future, new: next, past }) => {
      for (const [key] of old.state.entries())
        next.state.put(key, future?.state.get(key.replace('x', 'color')) ?? 'blue')
      past.state.put('count', 2)
    }, state)
    assert.deepEqual(found, { new: { 'x/1': 'blue', 'x/2': 'red' }, past: { count: 2 } })
    const alone = runTransform(({ future }) => assert.equal(future, null), { old: {} })
    assert.deepEqual(await alone, { new: {}, past: {} })
  })

  it('the function of a schedule sees the load, and an unreachable member is not serving', () => {
    const { callsPerSecond, group } = scheduleContext({
      callsPerSecond: 7,
      group: [{}, { reachable: false, serving: true }]
    })
    assert.equal(callsPerSecond, 7)
    assert.partialDeepStrictEqual(group, [
      { reachable: true, serving: true },
      { reachable: false, serving: false }
    ])
  })

  it('the function of a schedule sees the time that the test specifies', () => {
    const context = scheduleContext({ now: 5, self: { labels: { zone: 'a' } } })
    assert.deepEqual([context.now, context.self.labels, context.self.version], [5, { zone: 'a' }, 1])
  })
})
