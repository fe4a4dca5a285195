/**
 * Chains the migrations of several versions, for peers that skip those versions (SPEC R2). The states in between alternate
 * between the new state and the storage of the newest past simulation object, which is emptied again afterwards.
 */
import { mkdirSync } from 'node:fs'
import type { LinkState, TransformContext, TransformFunction } from '../../../src/versions/author-api.ts'
import { clearState, hasDirectory, moveState } from './adapter-state.ts'
import { formNumberOf } from './form.ts'
import { type AnyClass, formOf } from './linked-class.ts'
import { SideRows } from './side-rows.ts'
import { PAST_MARK } from './simulation.ts'
import { stepTo, storedIn, transformBy } from './transform.ts'
import { linkedTransform } from './written-transform.ts'

export interface MigrationStep {
  from: number
  to: number
  transform: TransformFunction
  /** Whether the function was extracted from an upgrade file, and therefore maintains the side rows itself. @default false */
  isPacked?: boolean
  /** Whether the step is the rollback of a version on an abandoned branch of a fork. @default false */
  leavesBranch?: boolean
  /** The versions between `from` and `to`. A peer that comes from another branch of a fork does not know all of them. */
  skips?: readonly number[]
}

const unwrap = (link: LinkState): LinkState =>
  Object.defineProperties({} as LinkState, {
    ...Object.getOwnPropertyDescriptors(link),
    state: { value: storedIn(link.state), enumerable: true }
  })

function refuseLoss(version: number): never {
  throw new Error(`data that only version ${version} can represent would be lost; write this migration by hand`)
}

/** Stands in for the state of a past simulation object that has no storage in this migration. */
function withoutStorage(version: number): LinkState {
  const refuse = () => refuseLoss(version)
  const state = { get: () => undefined, entries: () => [], put: refuse, delete: () => undefined }
  return Object.defineProperty({ state }, 'directory', { get: refuse }) as unknown as LinkState
}

/** Returns the adapters' states as one step sees them. @param spare the storage that holds the states in between, if there are any */
function selectAdapters(context: TransformContext, step: MigrationStep, spare: LinkState | undefined) {
  const { from, to, leavesBranch } = step
  if (leavesBranch === true) return { future: null, past: withoutStorage(from), skipped: [] }
  const find = (version: number) => context.skipped.find((one) => one.version === version)
  const pastOf = (version: number): LinkState => {
    const past = version === context.from ? context.past : find(version)?.past
    return past === undefined || past === spare ? withoutStorage(version) : past
  }
  return {
    future: to === context.to ? context.future : (find(to)?.future ?? null),
    past: pastOf(from),
    skipped:
      step.skips?.map((version) => find(version) ?? { version, future: null, past: pastOf(version) }) ??
      context.skipped.filter(({ version }) => version > from && version < to)
  }
}

async function runSteps(context: TransformContext, steps: readonly MigrationStep[]): Promise<void> {
  const first = unwrap(context.old)
  const last = unwrap(context.new)
  if (steps.length === 0) return moveState(first, last)
  const spare = steps.length === 1 ? undefined : (context.skipped.at(-1) ?? context).past
  let old = first
  for (const [at, step] of steps.entries()) {
    const { from, to, transform, isPacked, leavesBranch } = step
    const next = (steps.length - at) % 2 === 1 ? last : spare!
    const run = isPacked === true ? transform : linkedTransform(transform)
    await run({ ...context, ...selectAdapters(context, step, spare), from, to, old, new: next })
    // The version's number belongs to the surviving branch from now on, so nothing could read these rows again.
    if (leavesBranch === true)
      for (const _ of new SideRows(next.state, to).entries(`${from}/${PAST_MARK}`)) refuseLoss(from)
    if (old !== first) clearState(old)
    // A step may have moved the directory away.
    if (old !== first && hasDirectory(old)) mkdirSync(old.directory, { recursive: true })
    old = next
  }
}

/**
 * Returns a migration that runs the given migrations in order. It fails if it has no place for data that a step sets aside.
 * @param form the last step, which converts the entries by the form that `Class` declares on top of `Former`, if it declares one
 */
export function inSteps(
  steps: readonly MigrationStep[],
  form?: { from: number; to: number; Former: AnyClass; Class: AnyClass }
): TransformFunction {
  return (context) => {
    if (form === undefined) return runSteps(context, steps)
    const { from, to, Former, Class } = form
    const converts = formNumberOf(Class) > formNumberOf(Former) && Object.keys(formOf(Class).entries).length > 0
    const last = converts ? [{ from, to, transform: transformBy([stepTo(Class)]), isPacked: true }] : []
    return runSteps(context, [...steps, ...last])
  }
}
