/** Runs many peers of one fleet in a few processes on loopback. */
import type { Look } from './embedded-peers.ts'
import type { Observed } from './observer.ts'
import { Worker } from './worker.ts'

export class Crowd {
  readonly #workers: Worker<typeof import('./embedded-peers.ts')>[]
  readonly #directory: string
  readonly #root: Uint8Array

  /** @param flags the Node flags for each process */
  constructor(processes: number, directory: string, rootBytes: Uint8Array, flags: readonly string[] = []) {
    const module = new URL('./embedded-peers.ts', import.meta.url)
    this.#workers = Array.from({ length: processes }, () => new Worker(module, { flags }))
    this.#directory = directory
    this.#root = rootBytes
  }

  /** Starts the first peer alone, and then the others, which know only the first peer. @returns the first peer's addresses */
  async start(peers: number): Promise<string[]> {
    const names = Array.from({ length: peers }, (_, index) => `p${index}`)
    const addresses = await this.#start(0, names.slice(0, 1), [])
    await Promise.all(
      this.#workers.map((_, at) => {
        const own = names.filter((_, index) => index > 0 && index % this.#workers.length === at)
        return this.#start(at, own, addresses.slice(0, 1))
      })
    )
    return addresses
  }

  /** Starts one more peer, which knows only this address. */
  async join(name: string, address: string): Promise<void> {
    await this.#start(0, [name], [address])
  }

  async look(): Promise<Look[]> {
    return (await Promise.all(this.#workers.map(({ call }) => call.look()))).flat()
  }

  /** Returns what the peers of each process did since the previous call. The first call starts the observation. */
  async observe(): Promise<Observed[]> {
    return await Promise.all(this.#workers.map(({ call }) => call.observe()))
  }

  /** Returns the total resource usage of all processes since they started. */
  async usage(): Promise<{ residentBytes: number; cpuMs: number }> {
    const all = await Promise.all(this.#workers.map(({ call }) => call.usage()))
    const sum = (of: 'residentBytes' | 'cpuMs') => all.reduce((total, one) => total + one[of], 0)
    return { residentBytes: sum('residentBytes'), cpuMs: sum('cpuMs') }
  }

  async end(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.end()))
  }

  #start(at: number, names: string[], bootstrap: string[]): Promise<string[]> {
    return this.#workers[at]!.call.start(this.#directory, this.#root, names, bootstrap)
  }
}

/** Counts the connected components of the neighbour graph, and the pairs in which only one peer considers the other a neighbour. */
export function partsOf(looks: readonly Pick<Look, 'peer' | 'neighbours'>[]): { parts: number; oneSided: number } {
  const neighbours = new Map(looks.map((look) => [look.peer, new Set(look.neighbours)]))
  const has = (one: string, other: string) => neighbours.get(one)?.has(other) === true
  const left = new Set(neighbours.keys())
  let parts = 0
  for (const first of left) {
    parts += 1
    left.delete(first)
    const reached = [first]
    for (const one of reached)
      for (const other of left) if (has(one, other) || has(other, one)) if (left.delete(other)) reached.push(other)
  }
  const oneSided = looks.flatMap(({ peer, neighbours: own }) => own.filter((one) => !has(one, peer)))
  return { parts, oneSided: oneSided.length }
}
