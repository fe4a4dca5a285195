/**
 * Runs one random schedule. Clients read, write and compare-and-set a few keys on all members while faults are injected one at
 * a time. The results for each key must be linearizable (SPEC E7).
 */
import assert from 'node:assert/strict'
import { explain, type Operation } from '../../../harness/linearizability.ts'
import { type Code, type Defect, MemoryCells, type Node, PRESENT, World } from './world.ts'

const KEYS = ['a', 'b']
const CLIENTS = 4
const STRIKES = 5
const FAULTS = ['kill', 'cut off', 'lose messages', 'empty disk', 'older copy', 'older copy', 'another host'] as const
/** Limits the size of the search for a linearization. */
const MAX_CALLS = 60

type Kind = 'read' | 'write' | 'compare'
/** The value before the call. */
type Answer = { seen: string | null } | 'unknown'

class Clients {
  readonly histories = new Map<string, Operation[]>(KEYS.map((key) => [key, []]))
  readonly #world: World
  #writes = 0

  constructor(world: World) {
    this.#world = world
  }

  isOver = false

  /** Maintains a copy of all keys using only the change feed. Each response counts as a read of every key. */
  async follow(): Promise<void> {
    const world = this.#world
    const { prng, nodes } = world
    const copy = new Map<string, string>()
    let after: string | undefined
    while (!this.isOver) {
      await world.pause(prng.chance(0.05) ? 70_000 : prng.fraction() * 3_000)
      const asked = nodes.filter((one) => one.values?.changes !== undefined)
      if (asked.length === 0) continue
      const calledAt = world.now
      const node = prng.pick(asked)
      const news = await answerOf(world, node.changes!(after))
      if (news === 'unknown') continue
      if (news.listAgain) {
        const listing = prng.pick(nodes).list?.()
        const listed = listing === undefined ? 'unknown' : await answerOf(world, listing)
        if (listed === 'unknown') continue
        copy.clear()
        for (const [key, value] of listed) copy.set(key, value)
        this.listings += 1
      }
      for (const [key, value] of news.changed) copy.set(key, value)
      for (const key of news.deleted) copy.delete(key)
      after = news.after
      this.answers += 1
      for (const key of KEYS) this.#read(key, copy.get(key) ?? null, calledAt, `follows at ${node.peer}`)
    }
  }

  answers = 0
  listings = 0

  #read(key: string, seen: string | null, calledAt: number, how: string): void {
    const repliedAt = this.#world.now
    this.histories.get(key)!.push({
      what: `${how}: ${calledAt} to ${repliedAt}: ${JSON.stringify(seen)}`,
      ...{ calledAt, repliedAt, apply: (now) => (seen === now ? { value: now } : undefined) }
    })
  }

  async run(): Promise<void> {
    const { prng, nodes } = this.#world
    for (let call = 0; call < MAX_CALLS / CLIENTS && !this.isOver; call++) {
      await this.#world.pause(prng.fraction() * 1_500)
      const node = prng.pick(nodes)
      if (node.values !== undefined) await this.call(node, prng.pick(KEYS), prng.pick(['read', 'write', 'compare']))
    }
  }

  async call(node: Node, key: string, kind: Kind): Promise<void> {
    const world = this.#world
    const calledAt = world.now
    const value = `v${++this.#writes}`
    const expected = `v${Math.max(1, this.#writes - 1 - world.prng.below(3))}`
    // A member that crashes never responds.
    const answer = await Promise.race([
      perform(node, key, kind, value, expected),
      world.pause(20_000).then(() => 'unknown' as const)
    ])
    const isKnown = answer !== 'unknown'
    if (!isKnown && kind === 'read') return
    this.histories.get(key)!.push({
      what: `${kind} ${value} if ${expected} at ${node.peer}: ${calledAt} to ${world.now}: ${JSON.stringify(answer)}`,
      calledAt,
      repliedAt: isKnown ? world.now : Number.POSITIVE_INFINITY,
      apply: (now) => {
        if (kind === 'read') return isKnown && answer.seen === now ? { value: now } : undefined
        if (isKnown && answer.seen !== now) return undefined
        return { value: kind === 'write' || now === expected ? value : now }
      }
    })
  }
}

async function perform({ values }: Node, key: string, kind: Kind, value: string, expected: string): Promise<Answer> {
  try {
    if (kind === 'read') return { seen: (await values!.read(key)) ?? null }
    const seen = await values!.change(value, key, (found) => [
      kind === 'write' || found === expected ? value : found,
      found ?? null
    ])
    return { seen }
  } catch (error) {
    assert.equal((error as Error).name, 'OutcomeUnknown')
    return 'unknown'
  }
}

/** Waits for a response, but not forever, because a member that crashes never responds. */
async function answerOf<Answer>(world: World, answer: Promise<Answer>): Promise<Answer | 'unknown'> {
  try {
    return await Promise.race([answer, world.pause(20_000).then(() => 'unknown' as const)])
  } catch (error) {
    assert.equal((error as Error).name, 'OutcomeUnknown')
    return 'unknown'
  }
}

/** Injects one fault and recovers from it. Only one member at a time is down, partitioned or out of date. */
async function strike(world: World, earlier?: Code): Promise<void> {
  const { prng } = world
  const node = prng.pick(world.nodes)
  const kind = prng.pick(FAULTS)
  if (kind === 'cut off' || kind === 'lose messages') {
    const lossRate = kind === 'cut off' ? 1 : 0.2
    world.isLost = (from, to) => [from, to].includes(node.peer) && prng.chance(lossRate)
    await world.pause(prng.fraction() * 8_000)
    world.isLost = () => false
    // Wait for lost calls to time out.
    return world.pause(2_500)
  }
  node.kill()
  await world.pause(prng.fraction() * 3_000)
  if (kind === 'another host') {
    const successor = world.replace(node)
    successor.start()
    await untilItVotes(world, successor)
    // Wait until all members have the roster.
    return world.pause(1_000)
  }
  const copy =
    kind === 'empty disk'
      ? new MemoryCells()
      : kind === 'older copy'
        ? node.copies[prng.below(node.copies.length)]
        : undefined
  if (copy !== undefined) node.cells = copy.copy()
  // Simulate an upgrade or a rollback.
  if (earlier !== undefined) node.code = prng.chance(0.3) ? earlier : PRESENT
  node.start()
  return untilItVotes(world, node)
}

async function untilItVotes(world: World, node: Node): Promise<void> {
  while (!node.votes) await world.pause(50)
}

export interface Outcome {
  /** The history that is not linearizable, if there is one. */
  wrong: string | undefined
  calls: number
  /** How many answers change followers received, and how often they had to list all keys. */
  answers: number
  listings: number
}

export async function runSchedule(
  seed: number,
  {
    size = 3,
    defect,
    followers = 0,
    earlier
  }: { size?: number; defect?: Defect; followers?: number; earlier?: Code } = {}
): Promise<Outcome> {
  const world = new World(seed, size, defect)
  const clients = new Clients(world)
  // Read on a new node at once, before it has fetched the keys it lacks.
  const first: Promise<void>[] = []
  world.joined = (node) => first.push(...KEYS.map((key) => clients.call(node, key, 'read')))
  const settled = async () => {
    while (!world.nodes.every(({ votes }) => votes)) await world.pause(50)
  }
  const schedule = async () => {
    for (const node of world.nodes) node.start()
    await settled()
    let isOver = false
    const copying = (async () => {
      while (!isOver) {
        for (const node of world.nodes) node.copies.push(node.cells.copy())
        await world.pause(world.prng.fraction() * 3_000)
      }
    })()
    const running = Array.from({ length: CLIENTS }, () => clients.run())
    const following = Array.from({ length: followers }, () => clients.follow())
    for (let fault = 0; fault < STRIKES; fault++) {
      await world.pause(world.prng.fraction() * 1_000)
      await strike(world, earlier)
    }
    clients.isOver = true
    await Promise.all([...running, ...following, ...first])
    isOver = true
    await copying
    for (const node of world.nodes) for (const key of KEYS) await clients.call(node, key, 'read')
  }
  await world.run(schedule())
  const histories = [...clients.histories]
  const wrong = histories.find(([, operations]) => !explain(operations))
  return {
    wrong: wrong && `seed ${seed}: no order explains ${wrong[0]}:\n${wrong[1].map(({ what }) => what).join('\n')}`,
    calls: histories.reduce((sum, [, { length }]) => sum + length, 0),
    answers: clients.answers,
    listings: clients.listings
  }
}
