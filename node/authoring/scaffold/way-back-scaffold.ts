/**
 * Generates the way back from a version (SPEC C27, U12): the code before it, and simulation objects that are those of the version, in
 * each other's place. What is left to its author is the state, if its format changes. For versions that were packed without one.
 */
import {
  fileNameOf,
  modelsFile,
  programUpgradeOf,
  type Running,
  type RunningProgram,
  type Sources,
  specification,
  TRANSFORM,
  upgradeFile,
  upgradeOf,
  type Way,
  wayFile
} from './scaffold.ts'

/** What the state of a peer becomes that never ran the version. Without it callers of the version would miss what they wrote there. */
const handOver = (since: number, version: number): string => `import { cpSync } from 'node:fs'
import type { TransformContext } from 'upstart-peer'

type State = TransformContext['old']

function copy(from: State, to: State): void {
  for (const [key, value] of from.state.entries()) to.state.put(key, value)
  cpSync(from.directory, to.directory, { recursive: true, verbatimSymlinks: true })
}

/** Peers that never ran version ${version} keep their state, and what its simulation object has stored for callers. */
export default function fromVersion${since}({ old, new: next, skipped }: TransformContext): void {
  copy(old, next)
  for (const { future, past } of skipped) if (future !== null) copy(future, past)
}
`

/** A class in force before the version that is undone. Paths are as seen from the new sources. */
export type Former<Class> = Class & {
  /** The version that brought it. */
  since: number
  /** What the undone version calls it. */
  called: string
  /** Modules of the undone version: what serves it on peers that do not run it, and what serves the version before on those that do. */
  simulations: { future: string; past: string }
  /** Models of the undone version. */
  newer: string | null
  /** Whether the undone version converts the state. */
  converts: boolean
}

/** The next version, with the code before a version. */
export function formerSources(
  version: number,
  running: readonly Former<Running>[],
  programs: readonly Former<RunningProgram>[]
): Sources {
  const upgradeText = (one: Former<Running> | Former<RunningProgram>): string => {
    const ways: Way[] = [{ from: one.since, to: version, transform: undefined }]
    const text = 'program' in one ? programUpgradeOf({ ...one, ways }) : upgradeOf({ ...one, ways })
    const named =
      one.called === one.name ? text : text.replace(`${one.name}: {`, `${one.called}: {\n      becomes: '${one.name}',`)
    return one.converts ? named.replace("// transform: './transform.ts'", "transform: './transform.ts'") : named
  }
  const all = [...running, ...programs]
  const sources: Sources = {
    'upgrade.ts': upgradeFile(version + 1, `back to the code before version ${version}`, all.map(upgradeText), [
      version
    ]),
    'transform.ts': all.some(({ converts }) => converts) ? unwritten(version) : TRANSFORM
  }
  for (const { name, since, simulations } of all) {
    const file = fileNameOf(name)
    sources[wayFile(file, since)] = handOver(since, version)
    sources[`past-${file}.ts`] = `/** Serves callers of version ${version}, as before the upgrade. */
export { default } from '${simulations.future}'
`
    sources[`future-${file}.ts`] =
      `/** Serves the code before version ${version} on peers that still run version ${version}. */
export { default } from '${simulations.past}'
`
  }
  for (const { name, code, models, newer } of running) {
    const file = fileNameOf(name)
    sources[`${file}.ts`] = `export { default } from '${code}'\n`
    if (models !== null && newer !== null) sources[`${file}-spec.ts`] = specification(name, newer)
  }
  const modelled = running.filter(({ models }) => models !== null)
  if (modelled.length > 0) sources['models.ts'] = modelsFile(modelled)
  return sources
}

const unwritten = (version: number): string => `import type { TransformContext } from 'upstart-peer'

/** Converts the state of version ${version} back to that of the version before. Until it is written, no peer goes back. */
export default function transform(_context: TransformContext): void {
  throw new Error('the transform back from version ${version} is not written yet')
}
`
