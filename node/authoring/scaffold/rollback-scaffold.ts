/**
 * Generates the sources of a rollback for a version that was packed without a rollback (SPEC U12). The rollback uses the
 * previous code, and swaps the roles of the version's simulation objects. If the format of the state has changed, the author
 * has to add the reverse migration.
 */
import { describeRollback } from '../pack/rollback/rollback-plan.ts'
import {
  fileNameOf,
  formatClassUpgrade,
  formatProgramUpgrade,
  modelSources,
  type Running,
  type RunningProgram,
  type Sources,
  specification,
  TRANSFORM,
  upgradeFile,
  type Way,
  wayFile
} from './scaffold.ts'

/**
 * Some peers never ran the undone version. Without this migration, callers of that version would lose the data that they wrote
 * on those peers.
 */
const handOver = (version: number): string => `import { handOver } from 'upstart-peer/forms'

/** Peers that never ran version ${version} keep their state, including the data that this version's adapter stored for its callers. */
export default handOver()
`

/** A class as it was before the undone version. Its paths are relative to the generated sources. */
export type Former<Class> = Class & {
  /** The version that introduced this code. */
  since: number
  /** The name of the class in the undone version. */
  called: string
  /** The modules of the undone version's future and past simulation objects. */
  simulations: { future: string; past: string }
  /** The module with the undone version's models, or null if there is none. */
  newer: string | null
  /** Whether the undone version converts the state. */
  converts: boolean
}

/** Generates the version after `version`, which restores the code from before `version`. */
export function formerSources(
  version: number,
  running: readonly Former<Running>[],
  programs: readonly Former<RunningProgram>[]
): Sources {
  const upgradeText = (one: Former<Running> | Former<RunningProgram>): string => {
    const ways: Way[] = [{ name: String(one.since), to: version, transform: undefined }]
    const text = 'program' in one ? formatProgramUpgrade({ ...one, ways }) : formatClassUpgrade({ ...one, ways })
    const named =
      one.called === one.name ? text : text.replace(`${one.name}: {`, `${one.called}: {\n      becomes: '${one.name}',`)
    return one.converts ? named.replace("// transform: './transform.ts'", "transform: './transform.ts'") : named
  }
  const all = [...running, ...programs]
  const sources: Sources = {
    'upgrade.ts': upgradeFile(version + 1, describeRollback(version), all.map(upgradeText), [String(version)]),
    'transform.ts': all.some(({ converts }) => converts) ? unwritten(version) : TRANSFORM
  }
  for (const { name, since, simulations } of all) {
    const file = fileNameOf(name)
    sources[wayFile(file, String(since))] = handOver(version)
    sources[`past-${file}.ts`] = `/** Serves callers of version ${version}, as before the upgrade. */
export { default } from '${simulations.future}'
`
    sources[`future-${file}.ts`] =
      `/** Serves callers of the restored code on peers that still run version ${version}. */
export { default } from '${simulations.past}'
`
  }
  for (const { name, code, models, newer } of running) {
    const file = fileNameOf(name)
    sources[`${file}.ts`] = `export { default } from '${code}'\n`
    if (models !== null && newer !== null) sources[`${file}-spec.ts`] = specification(name, newer)
  }
  return { ...sources, ...modelSources(running) }
}

const unwritten = (version: number): string => `import type { TransformContext } from 'upstart-peer'

/** Converts the state of version ${version} back to the previous version's format. No peer can roll back until you implement this. */
export default function transform(_context: TransformContext): void {
  throw new Error('the reverse migration from version ${version} is not implemented yet')
}
`
