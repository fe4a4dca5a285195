/** Plays random histories of upgrades, restarts, late functions and calls on two real peers, and judges them by what the programs saw. */
import assert from 'node:assert/strict'
import { mutator, type ProvidedFunctions, type RunningPeer } from '../../../../node/index.ts'
import { Generator } from '../../../../src/prng.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { callProbe, injectInto, packProbe, probeOn, serves, startProgram } from './probe-service.ts'

const SEEDS = process.env['SEEDS']?.split(',').map(Number) ?? [1, 2]
const NAMES = ['a', 'b', 'c', 'd']
const VERSIONS = 3
const STEPS_PER_VERSION = 25
const BOUND_MS = 120_000

/** The program around one peer. */
class Program {
  peer!: RunningPeer
  provided = new Set<string>()
  /** The arguments with which its functions have run. */
  readonly runs: string[] = []

  #functionsOf(names: Iterable<string>): ProvidedFunctions {
    const run = mutator((mark: string, method?: string) => {
      this.runs.push(mark)
      if (method === undefined) return 'ok'
      return callProbe(this.peer, 1, method, ['unnamed']).catch((error: Error) => error.name)
    })
    return Object.fromEntries([...names].map((name) => [name, run]))
  }

  async start(fleet: LiveFleet, name: string, bootstrap: string[], names: string[]): Promise<void> {
    await this.peer?.close()
    this.provided = new Set(names)
    this.peer = await startProgram(fleet, name, { bootstrap, provide: this.#functionsOf(names) })
  }

  provide(names: readonly string[]): void {
    for (const name of names) this.provided.add(name)
    this.peer.provide(this.#functionsOf(names))
  }
}

class History {
  readonly #fleet: LiveFleet
  readonly #random: Generator
  readonly #programs = [new Program(), new Program()] as const
  /** The functions that each version names. */
  readonly #needs: string[][] = [[]]

  constructor(fleet: LiveFleet, seed: number) {
    this.#fleet = fleet
    this.#random = new Generator(seed)
  }

  async play(): Promise<void> {
    const [first, second] = this.#programs
    await first.start(this.#fleet, 'peer-0', [], [])
    await second.start(this.#fleet, 'peer-1', first.peer.addresses(), [])
    for (let version = 1; version <= VERSIONS; version++) {
      await this.#upgrade(version)
      for (let step = 0; step < STEPS_PER_VERSION; step++) await this.#call(version, `${version}.${step}`)
      const at = this.#random.pick([0, 1] as const)
      const bootstrap = this.#programs[1 - at]!.peer.addresses()
      await this.#programs[at].start(this.#fleet, `peer-${at}`, bootstrap, this.#drawNames())
      await until('an installed version starts', () => serves(this.#programs[at].peer, version), BOUND_MS)
    }
  }

  #drawNames(): string[] {
    return NAMES.filter(() => this.#random.chance(0.4))
  }

  async #upgrade(version: number): Promise<void> {
    const needed = [...new Set([this.#random.pick(NAMES), ...this.#drawNames()])]
    this.#needs.push(needed)
    const members = `async start() {
      const early = this.context.provided.${needed[0]}('uncommitted')
      if (!this.context.state.get('${version}')) await early.catch(() => undefined)
      early.catch(() => undefined)
      this.context.state.put('${version}', true)
    }`
    const file = await packProbe(this.#fleet, { provided: needed, members })
    await injectInto(this.#random.pick(this.#programs).peer, file)
    for (const program of this.#programs) {
      const { peer, provided } = program
      for (const name of needed.filter((one) => !provided.has(one))) {
        const isWaiting = (): boolean =>
          new RegExp(`needs the functions? [^;]*\\b${name}\\b[^;]*which`).test(probeOn(peer)?.reason ?? '')
        await until(`the peer waits for ${name}`, () => isWaiting() || serves(peer, version), BOUND_MS)
        assert.ok(!serves(peer, version), `version ${version} was installed without ${name}`)
        program.provide([name])
      }
    }
    await until('both serve', () => this.#programs.every(({ peer }) => serves(peer, version)), BOUND_MS)
    for (const { runs } of this.#programs) assert.deepEqual(runs, [], 'a mutator has run before the commit')
  }

  async #call(current: number, mark: string): Promise<void> {
    const random = this.#random
    const sender = random.pick(this.#programs)
    const host = random.pick(this.#programs)
    const version = random.pick(this.#needs.slice(1).map((_, at) => at + 1))
    const target = { to: { peer: host.peer.id } }
    const call = (method: string, ...args: string[]) => callProbe(sender.peer, version, method, args, target)
    assert.deepEqual(await call('who'), { peer: sender.peer.id, via: 'program' })
    assert.deepEqual(await call('relay', random.pick(this.#programs).peer.id), { peer: host.peer.id, via: 'class' })

    const name = random.pick(NAMES)
    const method = random.pick(['locked', 'free'])
    const outcome = call(method, name, mark, 'locked').catch((error: Error) => error.name)
    // A past adapter is part of the next version.
    const isNamed = [version, Math.min(version + 1, current)].some((one) => this.#needs[one]!.includes(name))
    if (!host.provided.has(name)) host.provide([name])
    // The function calls a mutator of the class, which fails by itself if it gets the lock.
    const isBlocked = isNamed && method === 'locked'
    assert.equal(await outcome, isBlocked ? 'WouldBlock' : 'ApplicationError', `${method}(${name})@${version}`)
    for (const program of this.#programs)
      assert.deepEqual(program.runs.splice(0), isNamed && program === host ? [mark] : [], `${name} at ${version}`)
  }
}

describe('V22 V23 random histories with provided functions (real processes)', function () {
  this.timeout(500_000)
  const fleet = LiveFleet.ofEachTest()
  for (const seed of SEEDS) it(`seed ${seed}`, () => new History(fleet, seed).play())
})
