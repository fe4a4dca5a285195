/**
 * A group of members that host the example in one process: the real chain and the real classes, over a network that passes copies.
 * A killed member starts from what was durable.
 */
import assert from 'node:assert/strict'
import SeatsOne from '../../../examples/seats/v1/seats.ts'
import SeatsTwo from '../../../examples/seats/v2/seats.ts'
import { CallError } from '../../../src/errors.ts'
import type { HostedObject, ObjectStatics, SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { Chain } from '../../../src/versions/chain.ts'
import type { OutwardCall } from '../../../src/versions/chain-interface.ts'
import type { LinkInit } from '../../../src/versions/link.ts'
import { type LinkRole, spaceOf } from '../../../src/versions/state-store.ts'
import { MemoryStore } from '../../src/versions/memory-store.ts'

type Code = ObjectStatics & { new (context: any): HostedObject }
const CODE: Record<number, Code> = { 1: SeatsOne, 2: SeatsTwo }

export class Member {
  readonly peer: string
  version = 1
  /** Whether the member can neither send nor receive messages. */
  isCutOff = false
  readonly #group: readonly Member[]
  #store = new MemoryStore()
  #chain: Chain | undefined
  #instances: HostedObject[] = []
  #calls = 0
  readonly #dead = new WeakSet<Chain>()

  constructor(group: readonly Member[], peer: string) {
    this.#group = group
    this.peer = peer
  }

  /** Starts the class of the member's version, with the class of the other version as its adapter. */
  async start(): Promise<void> {
    const links =
      this.version === 1
        ? [this.#link(1, 'current'), this.#link(2, 'future')]
        : [this.#link(1, 'past'), this.#link(2, 'current')]
    const chain = this.#newChain(links)
    await chain.start()
    chain.serve()
    this.#chain = chain
  }

  /** Stops gracefully, and restarts at version 2 with the same state. */
  async upgrade(): Promise<void> {
    await this.end()
    this.version = 2
    await this.start()
  }

  async end(): Promise<void> {
    const chain = this.#chain!
    this.#chain = undefined
    await chain.drain()
    await chain.stop()
  }

  /** A copy of its disk. */
  copy(): MemoryStore {
    return this.#store.crash()
  }

  /** Simulates a kill, and restarts from the member's own disk or from the given disk. */
  async restart(disk: MemoryStore = this.#store.crash()): Promise<void> {
    const chain = this.#chain!
    const instances = this.#instances
    this.#chain = undefined
    this.#dead.add(chain)
    chain.crash(new CallError('OutcomeUnknown', 'killed'))
    for (const instance of instances) await instance.stop?.()
    this.#store = disk
    await this.start()
  }

  call(version: number, method: string, args: Value[], callId = `${this.peer}/${++this.#calls}`): Promise<any> {
    return this.#receive({ version, method, args, callId, held: false })
  }

  async votes(): Promise<boolean> {
    return (await this.call(1, 'replicaLook', [{ ask: 'standing' }])).votes
  }

  async #receive(call: { version: number; method: string; args: Value[]; callId: string; held: boolean }) {
    if (this.#chain === undefined) throw new CallError('Unavailable', `${this.peer} is down`)
    return structuredClone(await this.#chain.call(structuredClone(call)))
  }

  async #send({ class: className, version, method, args, to, callId, held }: OutwardCall): Promise<Value> {
    assert.equal(className, 'Seats')
    assert.ok(typeof to === 'object' && 'peer' in to)
    await new Promise((turn) => setImmediate(turn))
    const callee = this.#group.find(({ peer }) => peer === to.peer)!
    if (callee.isCutOff || this.isCutOff) throw new CallError('Unavailable', 'not delivered')
    return callee.#receive({ version, method, args, callId, held })
  }

  #link(version: number, role: LinkRole): LinkInit {
    const code = CODE[version]!
    const methods = Object.entries(code.methods).map(([name, input]) => [
      name,
      typeof input === 'string' ? { kind: input } : input
    ])
    return {
      version,
      className: 'Seats',
      role,
      interface: { methods: Object.fromEntries(methods), calls: code.calls ?? {} },
      intercepts: [],
      directory: `/${spaceOf(role, version)}`,
      construct: (context: SimulationContext) => {
        const instance = new code(context)
        this.#instances.push(instance)
        return instance
      }
    }
  }

  #newChain(links: LinkInit[]): Chain {
    this.#instances = []
    const chain: Chain = new Chain(
      {
        peer: this.peer,
        group: 'hall',
        store: this.#store,
        // A killed process sends no messages.
        outward: (call) => (this.#dead.has(chain) ? new Promise(() => undefined) : this.#send(structuredClone(call))),
        members: () => this.#group.map((one) => ({ peer: one.peer, self: one === this, reachable: true })),
        log: () => undefined,
        faulty: (version, reason) => assert.fail(`SO ${version} is faulty: ${reason}`),
        fatal: (error) => assert.fail(error),
        defer: (callback) => setImmediate(callback),
        after: (ms, callback) => {
          const timer = setTimeout(callback, ms)
          return () => clearTimeout(timer)
        },
        now: () => 0,
        newCallId: () => `${this.peer}/own/${++this.#calls}`
      },
      links
    )
    return chain
  }
}

export async function startGroup(): Promise<Member[]> {
  const group: Member[] = []
  for (const peer of ['m0', 'm1', 'm2']) group.push(new Member(group, peer))
  await Promise.all(group.map((member) => member.start()))
  await settled(group)
  return group
}

/** Waits until all members vote. */
export async function settled(group: readonly Member[]): Promise<void> {
  for (;;) {
    if ((await Promise.all(group.map((member) => member.votes()))).every(Boolean)) return
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
}
