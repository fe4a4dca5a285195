/** Sends almost valid inputs to every decoder and handler. Each input must be accepted, or rejected with a typed error. */
import { CallError, Refusal } from '../../../src/errors.ts'
import { Generator } from '../../../src/prng.ts'
import { Mutations } from './mutation.ts'
import { type Target, targets } from './targets.ts'

export interface Tally {
  inputs: number
  accepted: number
  refused: number
  worstMs: number
  /** The first few defects, each with its input in base64. */
  defects: string[]
}

const MOST_DEFECTS = 5

export async function fuzz(
  inputs: number,
  seed: number,
  told: (done: number) => void = () => undefined
): Promise<Map<string, Tally>> {
  const random = new Generator(seed)
  const mutations = new Mutations(random)
  const all = await targets()
  const tallies = new Map<string, Tally>()
  for (const { name } of all) tallies.set(name, { inputs: 0, accepted: 0, refused: 0, worstMs: 0, defects: [] })
  for (let done = 0; done < inputs;) {
    const target = random.pick(all)
    if (!random.chance(1 / (target.rarity ?? 1))) continue
    done += 1
    const tally = tallies.get(target.name)!
    // A rare target gets only a few inputs, and the first one shows that it can accept anything at all.
    await one(target, tally.inputs === 0 ? target.inputs[0]! : inputFor(target, random, mutations), tally)
    if (done % 20_000 === 0) told(done)
  }
  for (const target of all) target.end?.()
  return tallies
}

function inputFor({ inputs, form }: Target, random: Generator, mutations: Mutations): Uint8Array {
  const valid = random.pick(inputs)
  // A valid message in the wrong state may be as harmful as an invalid one.
  if (random.chance(0.1)) return valid
  if (form === undefined || random.chance(0.3)) return mutations.ofBytes(valid, inputs)
  try {
    return form.write(mutations.ofValue(form.read(valid)))
  } catch {
    // A value that cannot be encoded cannot be sent either.
    return mutations.ofBytes(valid, inputs)
  }
}

async function one(target: Target, input: Uint8Array, tally: Tally): Promise<void> {
  tally.inputs += 1
  const begunMs = performance.now()
  try {
    const taken = target.take(input)
    if (taken !== undefined) await taken
    tally.accepted += 1
  } catch (error) {
    if (error instanceof Refusal || error instanceof CallError) tally.refused += 1
    else if (error instanceof SyntaxError && target.name.endsWith('of a liar')) tally.refused += 1
    else if (tally.defects.length < MOST_DEFECTS)
      tally.defects.push(
        `${(error as Error).stack?.split('\n').slice(0, 4).join(' | ')} ${Buffer.from(input).toString('base64').slice(0, 2000)}`
      )
  }
  tally.worstMs = Math.max(tally.worstMs, performance.now() - begunMs)
}
