/** The load on the Helia nodes: clients of the mail service, and a transfer with Bitswap. Neither retries a failure, and both record it. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import type { Worker } from '../../harness/worker.ts'
import type { HeliaNode } from './project/node-api.ts'

export type Remote = Worker<HeliaNode>['call']

const CLIENTS = 16
const CALL_TIMEOUT_MS = 60_000
const BLOCK_BYTES = 256 * 1024
const BLOCK_PAUSE_MS = 50

export class Traffic {
  readonly failures: string[] = []
  /** The versions that the clients use in turn. */
  versions = [1]
  calls = 0
  longestCallMs = 0
  transferredBytes = 0
  longestBlockMs = 0
  readonly #begunMs = performance.now()
  readonly #loops: Promise<void>[]
  #isRunning = true

  /** @param stores the names of the peers that have mailboxes */
  constructor(nodes: readonly [Remote, Remote], stores: readonly string[]) {
    const clients = Array.from({ length: CLIENTS }, (_, at) =>
      this.#repeat((number) => this.#exchangeMail(nodes[at % 2]!, `user${at}`, stores[(at >> 1) % 2]!, number))
    )
    this.#loops = [...clients, this.#repeat(() => this.#transferBlock(...nodes))]
  }

  get seconds(): number {
    return (performance.now() - this.#begunMs) / 1000
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await Promise.all(this.#loops)
  }

  async #repeat(step: (number: number) => Promise<void>): Promise<void> {
    try {
      for (let number = 0; this.#isRunning; number++) await step(number)
    } catch (error) {
      this.failures.push(String(error))
    }
  }

  /** Sends a mail at one version, and receives it at the same or at the other one. */
  async #exchangeMail(node: Remote, user: string, store: string, number: number): Promise<void> {
    const id = `${user}-${number}`
    const to = `${user}@${store}`
    const mailAt = (version: number) => ({ id, to, [version === 1 ? 'text' : 'body']: `Hello ${number}` })
    const sent = this.versions[number % this.versions.length]!
    const read = this.versions[(number >> 1) % this.versions.length]!
    await this.#call(node, { class: 'Relay', version: sent, method: 'send', args: [mailAt(sent)] })
    const receive = { class: 'Mailbox', version: read, method: 'receive', args: [to, number], to: { peer: store } }
    // A wait returns null when the mailbox stops for its upgrade, and the client then asks again.
    const endsAtMs = performance.now() + CALL_TIMEOUT_MS
    let mail: unknown = null
    while (mail === null && performance.now() < endsAtMs) mail = await this.#call(node, receive)
    assert.deepEqual(mail, mailAt(read))
  }

  async #call(node: Remote, request: Parameters<Remote['call']>[0]): Promise<unknown> {
    const begunMs = performance.now()
    const result = await node.call({ ...request, timeoutMs: CALL_TIMEOUT_MS })
    this.calls += 1
    this.longestCallMs = Math.max(this.longestCallMs, performance.now() - begunMs)
    return result
  }

  async #transferBlock(from: Remote, to: Remote): Promise<void> {
    const cid = await from.addBlock(BLOCK_BYTES)
    const begunMs = performance.now()
    assert.equal(await to.fetchBlock(cid), BLOCK_BYTES)
    this.longestBlockMs = Math.max(this.longestBlockMs, performance.now() - begunMs)
    this.transferredBytes += BLOCK_BYTES
    await Promise.all([from.deleteBlock(cid), to.deleteBlock(cid), delay(BLOCK_PAUSE_MS)])
  }
}
