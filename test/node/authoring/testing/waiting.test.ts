import assert from 'node:assert/strict'
import { setImmediate as turn } from 'node:timers/promises'
import * as fc from 'fast-check'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { nextForm } from '../../../../node/library/forms/index.ts'
import { mutator, observer, Replicated } from '../../../../node/library/replicated/index.ts'
import { adapterOf } from '../../../../src/versions/adapter.ts'

const LONG_MS = 600_000
let checks = 0

class Box {
  static methods = { put: 'mutator', read: 'observer', news: { kind: 'observer', concurrent: true } } as const
  readonly context: any
  constructor(context: any) {
    this.context = context
  }
  put(key: string, value: any): void {
    this.context.state.put(key, value)
  }
  read(prefix: string): any[] {
    return [...this.context.state.entries({ prefix })]
  }
  /** Waits until the entries under the prefix differ from those that the caller knows. */
  async news(prefix: string, known: any[] = [], timeoutMs = LONG_MS): Promise<any[] | null> {
    const check = () => {
      checks += 1
      return JSON.stringify(this.read(prefix)) !== JSON.stringify(known) && this.read(prefix)
    }
    return (await this.context.waitFor(check, { prefix, timeoutMs })) ?? null
  }
}

class Box2 extends Box {
  static form: any = nextForm(Box, {
    'inbox/': {
      was: 'mail/',
      from: (text: any, last: any) => ({ text, seen: last?.seen ?? false }),
      to: (one: any) => one.text
    }
  })
}

class Box3 extends Box2 {
  static override form: any = nextForm(Box2, {
    'box/': {
      was: 'inbox/',
      from: (one: any, last: any) => ({ ...one, tag: last?.tag ?? '' }),
      to: ({ text, seen }: any) => ({ text, seen })
    }
  })
}

const VERSIONS = [
  { version: 1, prefix: 'mail/', value: 'hi' },
  { version: 2, prefix: 'inbox/', value: { text: 'hi', seen: false } },
  { version: 3, prefix: 'box/', value: { text: 'hi', seen: false, tag: '' } }
]

async function boxAt(current: number) {
  const upgrades = [{ object: Box2 }, { object: Box3 }]
  const group = await createTestGroup({ classes: { Box: { object: Box, upgrades } } })
  const peer = group.peers[0]!
  for (let version = 1; version < current; version++) await peer.upgrade('Box')
  return { peer, at: (version: number) => peer.object('Box', version), [Symbol.asyncDispose]: () => group.close() }
}

describe('waiting in a test group (V20)', () => {
  it('wakes at every version for a write at every version, through renamed prefixes, and not for other keys', async () => {
    for (const current of [1, 2, 3]) {
      await using box = await boxAt(current)
      for (const writer of VERSIONS) {
        const user = `user${writer.version}/`
        const waiting = VERSIONS.map(({ version, prefix }) => box.at(version).news(prefix + user))
        await turn()
        checks = 0
        await box.at(writer.version).put(`${writer.prefix}other${writer.version}/1`, writer.value)
        await turn()
        assert.equal(checks, 0)
        await box.at(writer.version).put(`${writer.prefix}${user}1`, writer.value)
        assert.deepEqual(
          await Promise.all(waiting),
          VERSIONS.map(({ prefix, value }) => [[`${prefix}${user}1`, value]])
        )
      }
    }
  })

  it('wakes exactly the callers whose view a random write has changed @long', async () => {
    const version = fc.constantFrom(...VERSIONS)
    // Most writes repeat the key and the text, so that many change only a side row.
    const name = fc.constantFrom('ab', 'ab', 'ab', 'b')
    const fields = fc.record({
      text: fc.constantFrom('hi', 'hi', 'hi', 'ho'),
      seen: fc.boolean(),
      tag: fc.constantFrom('', 'red')
    })
    const step = fc.record({ writer: version, reader: version, name, fields, prefixLength: fc.nat(8) })
    const property = fc.property(version, fc.array(step, { minLength: 30 }), async (current, steps) => {
      await using box = await boxAt(current.version)
      for (const { writer, reader, name, fields, prefixLength } of steps) {
        const prefix = `${reader.prefix}ab`.slice(0, prefixLength)
        const known = await box.at(reader.version).read(prefix)
        let woken = known
        const waiting = box.at(reader.version).news(prefix, known)
        void waiting.then((news: unknown) => {
          woken = news
        })
        await turn()
        const { text, seen, tag } = fields
        await box
          .at(writer.version)
          .put(writer.prefix + name, [text, { text, seen }, { text, seen, tag }][writer.version - 1])
        await turn()
        assert.deepEqual(woken, await box.at(reader.version).read(prefix))
      }
    })
    await fc.assert(property, { numRuns: 25 })
  })

  it('wakes under a prefix that is shorter than a renamed one', async () => {
    await using box = await boxAt(1)
    const waiting = box.at(3).news('b')
    await turn()
    await box.at(1).put('mail/1', 'hi')
    assert.deepEqual(await waiting, [['box/1', VERSIONS[2]!.value]])
  })

  it('wakes for a change that only a side row holds, also under a key that is too long for the row', async () => {
    await using box = await boxAt(1)
    for (const key of ['box/a', `box/b${'x'.repeat(1015)}`]) {
      await box.at(3).put(key, VERSIONS[2]!.value)
      const waiting = box.at(3).news(key, [[key, VERSIONS[2]!.value]])
      await turn()
      const tagged = { text: 'hi', seen: false, tag: 'red' }
      await box.at(3).put(key, tagged)
      assert.deepEqual(await waiting, [[key, tagged]])
    }
  })

  it('wakes in a hand-written adapter, whether it forwards the wait or waits itself with keys of its own', async () => {
    class Past extends adapterOf(Box, { forwards: ['put', 'read', 'news'] }) {}
    class Future extends adapterOf(Box, { forwards: ['put', 'read'] }) {
      async news(prefix: string): Promise<unknown> {
        const check = async () => (await this.context.delegate.read('mail/'))[0]
        return await this.context.waitFor(check, { prefix, timeoutMs: LONG_MS })
      }
    }
    const upgrades = [{ object: Box, past: Past, future: Future }]
    await using group = await createTestGroup({ classes: { Box: { object: Box, upgrades } } })
    const peer = group.peers[0]!
    const newer = peer.object('Box', 2).news('inbox/')
    await turn()
    await peer.object('Box', 1).put('mail/1', 'hi')
    assert.deepEqual(await newer, ['mail/1', 'hi'])
    await peer.upgrade('Box')
    const older = peer.object('Box', 1).news('mail/2')
    await turn()
    await peer.object('Box', 2).put('mail/2', 'ho')
    assert.deepEqual(await older, [['mail/2', 'ho']])
  })

  it('wakes in a replicated class for a change through another member, and not for its own reads', async () => {
    class Shared extends Replicated<string> {
      static override methods = { ...Replicated.methods, put: mutator, news: observer }
      static override calls = { Shared: 1 }
      put(key: string): Promise<null> {
        return this.change(key, () => ['hi', null])
      }
      news(key: string): Promise<unknown> {
        const check = () => {
          checks += 1
          return this.read(key)
        }
        return this.context.waitFor(check, { prefix: key, timeoutMs: LONG_MS })
      }
    }
    await using group = await createTestGroup({ classes: { Shared: { object: Shared } }, peers: 3 })
    const writer = group.peers[1]!.object('Shared')
    await writer.put('other')
    await turn()
    checks = 0
    const waiting = group.peers[0]!.object('Shared').news('a')
    await turn()
    assert.equal(checks, 1)
    await writer.put('a')
    assert.equal(await waiting, 'hi')
  })

  it('ends the waits of all versions for an upgrade, and a wait at its time limit', async () => {
    await using box = await boxAt(2)
    const waiting = VERSIONS.map(({ version, prefix }) => box.at(version).news(prefix))
    await turn()
    await box.peer.upgrade('Box')
    assert.deepEqual(await Promise.all(waiting), [null, null, null])
    assert.equal(await box.at(1).news('mail/', [], 1), null)
  })
})

describe('names and labels of test peers', () => {
  class Relay {
    static methods = { send: { kind: 'mutator', concurrent: true } } as const
    static calls = { Box: 1 }
    readonly context: any
    constructor(context: any) {
      this.context = context
    }
    send(to: unknown, key: string): Promise<void> {
      return this.context.object('Box', { to }).put(key, 'hi')
    }
  }
  const peers = [{ name: 'edge' }, { name: 'a', labels: { role: 'store' } }, { name: 'b', labels: { role: 'store' } }]

  it('run a class where "hosts" selects them, and are found by name', async () => {
    const classes = { Relay: { object: Relay }, Box: { object: Box, hosts: { label: 'role=store' } } }
    await using group = await createTestGroup({ classes, peers })
    const [edge, a, b] = group.peers
    await edge!.object('Relay').send({ peer: 'b' }, 'named')
    await edge!.object('Relay').send('any', 'any')
    assert.deepEqual([a!.stored('Box'), b!.stored('Box')], [{ any: 'hi' }, { named: 'hi' }])
    await assert.rejects(edge!.object('Box').read(''), { name: 'Unavailable', message: /edge does not run Box/ })
  })

  it('refuse a name that two peers have', async () => {
    await assert.rejects(createTestGroup({ classes: {}, peers: [{ name: 'a' }, { name: 'a' }] }), RangeError)
  })
})
