import assert from 'node:assert/strict'
import { createTestGroup, type TestPeer } from '../../../../node/authoring/testing/index.ts'
import {
  type CallSource,
  mutator,
  type ObjectContext,
  observer,
  type SimulationContext
} from '../../../../src/index.ts'
import { CallerSideLinks } from '../../../../src/versions/caller-side-links.ts'
import { link } from '../../../src/versions/chain-fixture.ts'

const functionsOf = (peer: TestPeer, posts: string[] = []) => ({
  add: mutator((post: string) => posts.push(post)),
  list: observer(() => posts),
  fail: mutator(() => peer.object('Absent').anything()),
  callBack: mutator(async (): Promise<void> => void (await peer.object('Board').post('back')))
})

class Board {
  static methods = {
    post: 'mutator',
    run: 'mutator',
    who: { kind: 'observer', concurrent: true },
    nested: { kind: 'observer', concurrent: true }
  } as const
  static calls = { Board: 1 }
  readonly context: ObjectContext<any, unknown, ReturnType<typeof functionsOf>>
  constructor(context: Board['context']) {
    this.context = context
  }
  async post(text: string): Promise<string[]> {
    const { state, provided } = this.context
    state.put('last', await provided.add(text))
    if (text === 'bad') throw new Error('too late')
    return await provided.list()
  }
  run(name: 'fail' | 'callBack'): Promise<unknown> {
    return this.context.provided[name]()
  }
  who(): CallSource {
    return this.context.caller
  }
  async nested(peer: string): Promise<unknown[]> {
    const { self, call } = this.context
    return [await self.who(), await call('Board', 'who', [], { to: { peer } }), this.context.caller]
  }
}

const STRANGER: CallSource = { peer: 'stranger', via: 'gateway' }

describe('provided functions and the caller in a test group', () => {
  it('V22 each peer has its own functions, whose effects outlive a failed method and a restart', async () => {
    await using group = await createTestGroup({ classes: { Board: { object: Board } }, peers: 2, standIn: functionsOf })
    const [one, other] = group.peers.map((peer) => peer.object<typeof Board>('Board'))
    await assert.rejects(one!.post('bad'), { message: /too late/ })
    assert.deepEqual(group.peers[0]!.stored('Board'), {})
    await group.peers[0]!.restart('Board')
    assert.deepEqual([await one!.post('a'), await other!.post('b')], [['bad', 'a'], ['b']])
    await assert.rejects(one!.run('fail'), {
      name: 'ApplicationError',
      message: /context.provided.fail: no peer hosts/
    })
    await assert.rejects(one!.run('callBack'), { name: 'WouldBlock' })
  })

  it('V22 a start may call only observers, and a missing stand-in is named', async () => {
    class Eager extends Board {
      async start(): Promise<void> {
        const { state, provided } = this.context
        state.put('seen', [await provided.list(), await provided.add('early').catch((error) => error.name)])
        await assert.rejects(
          // @ts-expect-error The declaration of the functions types their arguments.
          provided.add(() => 1),
          { message: /arguments of context.provided.add: not a plain value/ }
        )
      }
    }
    await using group = await createTestGroup({ classes: { Board: { object: Eager } }, standIn: functionsOf })
    assert.deepEqual(group.peers[0]!.stored('Board'), { seen: [[], 'NotCommitted'] })
    await using bare = await createTestGroup({ classes: { Board: { object: Board } } })
    await assert.rejects(bare.peers[0]!.object('Board').post('a'), { message: /"standIn" has no function add/ })
  })

  it('V23 nested calls do not inherit the caller', async () => {
    await using group = await createTestGroup({ classes: { Board: { object: Board } }, peers: 2 })
    const [peer] = group.peers
    const own = { peer: 'peer1', via: 'class' }
    assert.deepEqual(await peer!.object('Board').who(), { peer: 'peer1', via: 'program' })
    assert.deepEqual(await peer!.object('Board', 1, STRANGER).nested('peer2'), [own, own, STRANGER])
  })

  class Adapter {
    static methods = {
      who: { kind: 'observer', stateless: true },
      list: { kind: 'observer', stateless: true }
    } as const
    static intercepts = ['post']
    readonly context: SimulationContext
    constructor(context: SimulationContext) {
      this.context = context
    }
    async who(): Promise<unknown[]> {
      return [this.context.caller, await this.context.delegate.who()]
    }
    list(): Promise<string[]> {
      return this.context.provided.list()
    }
    intercept(): { put: [string, CallSource] }[] {
      return [{ put: ['intercepted', this.context.caller] }]
    }
  }

  it('V23 an adapter, its delegate and an interceptor see the same caller', async () => {
    const upgrades = [{ object: Board, future: Adapter }]
    await using group = await createTestGroup({ classes: { Board: { object: Board, upgrades } }, standIn: functionsOf })
    const [peer] = group.peers
    assert.deepEqual(await peer!.object('Board', 2, STRANGER).who(), [STRANGER, STRANGER])
    await peer!.object('Board', 1, STRANGER).post('a')
    assert.deepEqual(peer!.stored('Board', 2), { intercepted: STRANGER })
  })

  it("V22 V23 an adapter on the caller's peer sees what the callee would, and reaches no provided function", async () => {
    const components = { peer: 'sender', delegate: async () => null, log: () => undefined }
    const links = new CallerSideLinks(
      components,
      [{ ...link(Adapter, 2, 'future'), role: 'future' }],
      link(Board, 1, 'current')
    )
    const call = (method: string) =>
      links.call({ run: 1, method, args: [], callId: 'c', held: false, via: 'gateway', leftMs: () => 1000 })
    assert.deepEqual(await call('who'), [{ peer: 'sender', via: 'gateway' }, null])
    await assert.rejects(call('list'), { name: 'NotStateless' })
  })
})
