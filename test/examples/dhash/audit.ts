/** A client of every version of the hash table, which remembers the acknowledged blocks and checks each response against them. */
import { hash } from 'node:crypto'
import type { Value } from '../../../src/versions/author-api.ts'

export type Api = 1 | 2 | 3
export type Call = (peer: string, version: Api, method: string, argument: Value) => Promise<Value>

export interface Finding {
  kind: 'failed call' | 'wrong key' | 'wrong block' | 'lost block' | 'lost replica'
  detail: string
}

const REPLICAS = 3

/** It uses no code of the example, so that a fault there cannot hide itself. It never retries a call. */
export class Audit {
  readonly findings: Finding[] = []
  /** The acknowledged blocks by key. */
  readonly blocks = new Map<string, Buffer>()
  calls = 0
  readonly #call: Call

  constructor(call: Call) {
    this.#call = call
  }

  async write(peer: string, version: Api): Promise<void> {
    const block = hash('sha512', String(this.calls), 'buffer')
    const key = hash('sha256', block)
    await this.#expect(
      peer,
      version,
      'put',
      version === 1 ? block.toString('base64') : new Uint8Array(block),
      (got) => {
        this.blocks.set(key, block)
        return got === key ? undefined : 'wrong key'
      }
    )
  }

  async read(peer: string, version: Api, key: string): Promise<void> {
    if (version === 3) await this.#expect(peer, 3, 'getMany', [key], (got) => this.#judge(3, key, (got as Value[])[0]))
    else await this.#expect(peer, version, 'get', key, (got) => this.#judge(version, key, got))
  }

  /** Asks each peer for its own copy of every block, because a read would succeed even if only one replica were left. */
  async countReplicas(peers: readonly string[]): Promise<void> {
    for (const key of [...this.blocks.keys()]) {
      let copies = 0
      const count = (got: Value): Finding['kind'] | undefined => {
        if (got === null) return undefined
        copies += 1
        return this.#judge(1, key, got)
      }
      await Promise.all(peers.map((peer) => this.#expect(peer, 1, 'fetch', key, count)))
      if (copies < REPLICAS) this.findings.push({ kind: 'lost replica', detail: `${key} has ${copies}` })
    }
  }

  #judge(version: Api, key: string, got: Value): Finding['kind'] | undefined {
    if (got === null) return 'lost block'
    const block = this.blocks.get(key)!
    const isRight = version === 1 ? got === block.toString('base64') : got instanceof Uint8Array && block.equals(got)
    return isRight ? undefined : 'wrong block'
  }

  async #expect(
    peer: string,
    version: Api,
    method: string,
    argument: Value,
    judge: (got: Value) => Finding['kind'] | undefined
  ): Promise<void> {
    this.calls += 1
    const detail = `${method}@${version} at ${peer}, sent at ${new Date().toISOString()}`
    try {
      const kind = judge(await this.#call(peer, version, method, argument))
      if (kind !== undefined) this.findings.push({ kind, detail })
    } catch (error) {
      this.findings.push({ kind: 'failed call', detail: `${detail}: ${error}` })
    }
  }
}
