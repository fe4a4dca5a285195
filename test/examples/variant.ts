/** Plants defects in copies of the examples, and judges the histories that are built from one sequence of calls. */
import assert from 'node:assert/strict'
import { cp, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { cutAnywhere } from '../../src/spec/histories/histories.ts'
import { shortened } from '../../src/spec/histories/shorten.ts'
import type { CallStep, CheckSetup, Violation } from '../../src/spec/histories/steps.ts'
import { judge, observersOf } from '../../src/spec/judge/judge.ts'

export const ROOT = join(import.meta.dirname, '../..')

/** Copies an example, and replaces strings in one file of the copy. @param file the path of that file inside the example */
export async function variantOf(
  example: string,
  directory: string,
  file: string,
  ...changes: readonly (readonly [from: string, to: string])[]
): Promise<string> {
  const copy = await mkdtemp(join(directory, 'variant-'))
  await cp(join(ROOT, 'examples', example), copy, { recursive: true })
  await symlink(join(ROOT, 'node_modules'), join(copy, 'node_modules'))
  const path = join(copy, file)
  let text = await readFile(path, 'utf8')
  for (const [from, to] of changes) {
    assert.ok(text.includes(from), `${file} has no ${from}`)
    text = text.replace(from, to)
  }
  await writeFile(path, text)
  return copy
}

/** Judges every history that `weave` builds from the calls, and returns the first violation with its shortest history. */
export async function judgeEach(
  bench: CheckSetup,
  calls: readonly CallStep[],
  weave: typeof cutAnywhere
): Promise<Violation | undefined> {
  const observers = observersOf(bench.spec, 1)
  const weaving = weave(calls, bench)
  let wasHeld = false
  const held = (isHeld: boolean) => {
    wasHeld = isHeld
  }
  for (let next = weaving.next(); !next.done; next = weaving.next(wasHeld)) {
    wasHeld = false
    const violation = await judge(bench, next.value, { observers, held })
    if (violation !== undefined) return await shortened(bench, violation)
  }
  return undefined
}
