/** Implements `upstart init --undo`, which generates rollback sources for a version that was packed without a rollback. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import type { ClassUpgrade, Simulation } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { Parent } from '../../authoring/pack/parent-files.ts'
import { type Former, formerSources } from '../../authoring/scaffold/rollback-scaffold.ts'
import {
  declarationFile,
  fileNameOf,
  type Running,
  type RunningProgram,
  type Sources,
  simulation
} from '../../authoring/scaffold/scaffold.ts'
import { currentVersionOf, type PreviousSources, type RunningClass } from './previous-sources.ts'

export interface Undone {
  /** The service directory, which contains the sources of all versions. */
  service: string
  /** The upgrade to roll back. */
  entry: Parent
  previous: PreviousSources
  /** The classes that were current before that version, keyed by name. */
  before: ReadonlyMap<string, RunningClass>
}

export async function undoSources(
  undone: Undone
): Promise<{ sources: Sources; classes: (Running | RunningProgram)[] }> {
  const { service, entry, previous, before } = undone
  const { version, classes } = entry.content
  const shipped: Sources = {}
  const running: Former<Running>[] = []
  const programs: Former<RunningProgram>[] = []
  for (const upgrade of classes) {
    const old = upgrade.from === null ? undefined : before.get(upgrade.from)
    if (old === undefined)
      throw new Refusal(
        'Usage',
        `version ${version} added the service ${upgrade.to}, which has no earlier code to roll back to`,
        { fix: advise('replace', `write version ${version + 1}`, upstart`init ${service} --running`) }
      )
    const former = {
      since: currentVersionOf(old),
      called: upgrade.to,
      converts: upgrade.transform !== null,
      newer: existsSync(join(service, `v${version}`, 'models.ts')) ? `../v${version}/models.ts` : null,
      simulations: {
        future: await provideSimulation(undone, upgrade, old.upgrade, 'future', shipped),
        past: await provideSimulation(undone, upgrade, old.upgrade, 'past', shipped)
      }
    }
    if (decodeVersion(old.upgrade).isProgram) programs.push({ ...(await previous.describeProgram(old)), ...former })
    else running.push({ ...(await previous.describeClass(old)), ...former })
  }
  return { sources: { ...formerSources(version, running, programs), ...shipped }, classes: [...running, ...programs] }
}

/**
 * Returns the module path of one of the version's simulation objects. If the version has none, this generates a stub that
 * forwards every call. The author can then adapt the stub.
 */
async function provideSimulation(
  { entry, previous }: Undone,
  upgrade: ClassUpgrade,
  old: ClassUpgrade,
  which: 'future' | 'past',
  shipped: Sources
): Promise<string> {
  const found: Simulation | 'subtype' | null = upgrade[which]
  if (found !== null && found !== 'subtype')
    return await previous.provideModule({ entry, upgrade }, found.module, declarationFile(upgrade.to, found.interface))
  const { version } = entry.content
  const file = `${which}-of-${version}-${fileNameOf(old.to)}.ts`
  const [served, when, delegate] =
    which === 'future' ? ([upgrade, 'Past', version + 1] as const) : ([old, 'Future', version] as const)
  const declared = { name: old.to, interface: served.interface }
  shipped[file] = simulation(declared, when, delegate, `./${fileNameOf(old.to)}.ts`)
  return `./${file}`
}
