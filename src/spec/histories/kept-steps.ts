/** Decides whether a history saved by an earlier check is still valid, since the specification may have changed. */
import * as fc from 'fast-check'
import { same } from '../model/deep-equality.ts'
import type { Domain, Specification } from '../model/specification.ts'
import { callsOf, type Step } from './steps.ts'

/** Whether the specification has every method that the history calls, and allows the arguments. */
export async function isModelled(spec: Specification, steps: readonly Step[]): Promise<boolean> {
  for (const { side, method, args, isGiven } of steps.flatMap(callsOf)) {
    const { methods } = spec[side]
    if (!Object.hasOwn(methods, method)) return false
    const domains = methods[method]!.args as readonly Domain<unknown>[]
    if (domains.length !== args.length) return false
    // Arguments that depend on the state were already resolved when the history was recorded, so they are not checked.
    if (isGiven === true) continue
    for (const [at, domain] of domains.entries()) if (!(await isMember(domain, args[at]))) return false
  }
  return true
}

const SAMPLES = 20

async function isMember({ small, any, isOpen }: Domain<unknown>, value: unknown): Promise<boolean> {
  if (small.some((one) => same(one, value))) return true
  if (isOpen !== true) return false
  const isRecognised = (one: unknown): boolean => any.canShrinkWithoutContext(one)
  // A generator built with `map` cannot recognize even its own values, so accept any value in that case.
  return isRecognised(value) || !(await fc.sample(any, { numRuns: SAMPLES, seed: 1 })).every(isRecognised)
}
