/** Runs the check on every design in examples/sets, and compares its verdict with the known verdict. */
import { join } from 'node:path'
import { families } from '../../../examples/sets/variants/index.ts'
import type { Family, Variant } from '../../../examples/sets/variants/variant.ts'
import { disagreements, EXTENTS, type Found, load, type Verdict, verdictOf } from './verdict.ts'

const SETS = join(import.meta.dirname, '../../../examples/sets')

export interface Row {
  upgrade: string
  design: string
  expected: Variant['expected']
  found: Found | null
  /**
   * `droppable` lists the rejections that this design does not need. `needless` lists further rejections that would be
   * unnecessary if the design intercepted every call.
   */
  droppable: string[]
  needless: string[]
  coverage: Verdict['coverage']
  /** The differences from the known verdict. The list is empty if the check agrees. */
  disagreements: string[]
}

export async function judgeDesign(family: Family, variant: Variant, extent: keyof typeof EXTENTS): Promise<Row> {
  const parts = { ...family.shipped, ...variant }
  const loaded = await load(SETS, family, parts, variant.spec ?? family.spec, variant.where)
  const verdict = await verdictOf(loaded, EXTENTS[extent][variant.where ?? 'memory'])
  return {
    upgrade: family.upgrade,
    design: variant.design,
    expected: variant.expected,
    found: verdict.found,
    droppable: verdict.droppable,
    needless: verdict.needless.filter((one) => !verdict.droppable.includes(one)),
    coverage: verdict.coverage,
    disagreements: disagreements(variant, verdict)
  }
}

export interface Speed {
  histories: number
  calls: number
  seconds: number
  /** The CPU time, which is the meaningful figure on a shared machine. */
  processorSeconds: number
}

/**
 * Exhaustively checks the shipped upgrade from IntSet to ColorSet. Histories have up to 5 mutators on one element, or 4 on two
 * elements. The upgrade is tried at every position, and all observers are called after every step.
 */
export async function exhaustShipped(): Promise<Speed> {
  const family = families[0]!
  const loaded = await load(SETS, family, family.shipped, family.spec)
  const begin = performance.now()
  const used = process.cpuUsage()
  const { found, coverage } = await verdictOf(loaded, EXTENTS.full.memory.slice(0, 2))
  if (found !== null) throw new Error(`the shipped upgrade is wrong: ${found.history.join('; ')}`)
  const { user, system } = process.cpuUsage(used)
  return { ...coverage, seconds: (performance.now() - begin) / 1e3, processorSeconds: (user + system) / 1e6 }
}
