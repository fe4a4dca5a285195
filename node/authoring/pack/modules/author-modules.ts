/** Finds and reads the modules that the author writes for an upgrade: `upgrade.ts` and the modules that it names (SPEC U9). */
import { hash } from 'node:crypto'
import { mkdir, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { deserialize } from 'node:v8'
import { onCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { listCustomModules } from '../../../../src/schedule/custom-condition.ts'
import { combinedCondition } from '../../../../src/schedule/schedule.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../../src/upgrade/define.ts'
import { isProgramArchive, toArchive } from '../../../../src/upgrade/module-names.ts'
import { withScratchDirectory } from '../../../base/files/temporary-directories.ts'
import { type DeclaredClass, readStatics } from '../checks/interfaces.ts'
import { type Built, buildModules, bundledPath } from './build.ts'
import { type Inspection, inspect, type ModuleRole, type Statics } from './module-exports.ts'

export async function findUpgrade(source: string): Promise<string> {
  const candidates = [source, join(source, 'upgrade.ts'), join(source, 'upgrade.js')]
  for (const path of candidates) {
    const found = await stat(path).catch(onCode(null, 'ENOENT', 'ENOTDIR'))
    if (found?.isFile()) return resolve(path)
  }
  throw new Refusal('Usage', `${source}: there is no upgrade.ts`, {
    fix: 'pass the path of upgrade.ts, or of the directory that contains it'
  })
}

export const PACKAGE_JSON = new TextEncoder().encode('{"type":"module"}\n')

/** Writes built modules into a directory, together with a package.json that marks them as ES modules. */
export async function writeModules(directory: string, modules: ReadonlyMap<string, Uint8Array>): Promise<void> {
  for (const [path, bytes] of new Map([...modules, ['package.json', PACKAGE_JSON]])) {
    await mkdir(dirname(join(directory, path)), { recursive: true })
    await writeFile(join(directory, path), bytes)
  }
}

/** Imports built modules in a child process, and returns what they export. @param inspections their paths are keys of `modules` */
export function inspectBuilt(modules: ReadonlyMap<string, Uint8Array>, inspections: readonly Inspection[]) {
  return withScratchDirectory('pack', async (directory) => {
    await writeModules(directory, modules)
    return await inspect(inspections.map((one) => ({ ...one, path: join(directory, one.path) })))
  })
}

export async function readDefinition(upgrade: string): Promise<UpgradeDefinition> {
  const built = await buildModules(dirname(upgrade), [`./${basename(upgrade)}`], 'linked')
  const [path] = built.keys()
  const [definition] = await inspectBuilt(built, [{ role: 'upgrade', path: path!, name: basename(upgrade) }])
  const classes = (definition as UpgradeDefinition).classes.map((one): ClassDefinition => {
    const encoded: unknown = one.examples
    return typeof encoded === 'string' ? { ...one, examples: deserialize(Buffer.from(encoded, 'base64')) } : one
  })
  return { ...(definition as UpgradeDefinition), classes }
}

/** @param directory the directory that contains `upgrade.ts` */
export const locateStandIn = ({ standIn }: UpgradeDefinition, directory: string): string | undefined =>
  standIn === undefined ? undefined : resolve(directory, standIn)

/** Builds a stand-in for use on this machine. @returns the path of the module, which changes whenever its code does */
export async function buildStandIn(source: string | undefined, work: string): Promise<string | undefined> {
  if (source === undefined) return undefined
  const module = `./${basename(source)}`
  const built = await buildModules(dirname(source), [module], 'linked')
  const directory = join(work, `stand-in-${hash('sha256', built.get(bundledPath(module))!).slice(0, 16)}`)
  await writeModules(directory, built)
  return join(directory, bundledPath(module))
}

/** The interface that each class declares, by module name. */
export type Declared = Map<string, DeclaredClass & { statics: Statics }>

export async function readDeclarations(
  classes: readonly ClassDefinition[],
  { modules, archives }: Built
): Promise<Declared> {
  const roles = new Map<string, ModuleRole>()
  for (const { object, future, past, transform, ways, schedule, simulate } of classes) {
    for (const module of schedulesIn({ schedule, simulate })) roles.set(module, 'schedule')
    for (const module of [transform, ...ways.map((one) => one.transform)])
      if (module !== null) roles.set(module, 'transform')
    for (const module of [object, future, past]) if (isModule(module)) roles.set(module, 'class')
  }
  const inspections = [...roles].map(([name, role]) => ({ role, name, path: bundledPath(name) }))
  const found = await inspectBuilt(
    new Map([...modules].filter(([path]) => !archives.has(toArchive(path)) && !isProgramArchive(path))),
    inspections
  )
  const declared: Declared = new Map()
  for (const [at, { name, role }] of inspections.entries()) {
    if (role !== 'class') continue
    const statics = found[at] as Statics
    declared.set(name, { ...readStatics(name, statics), statics })
  }
  return declared
}

/** Lists the modules that the class upgrades name, without duplicates. */
export function modulesOf(classes: readonly ClassDefinition[]): string[] {
  const named = classes.flatMap(({ object, transform, ways, future, past, ...scheduled }) => [
    ...[object, transform, future, past],
    ...ways.map((one) => one.transform),
    ...schedulesIn(scheduled)
  ])
  return [...new Set(named)].filter(isModule)
}

export const isModule = (named: string | null): named is string =>
  named !== null && named !== 'subtype' && named !== 'form'

/** Lists the modules of the custom conditions in a class's schedules. */
function schedulesIn({ schedule, simulate }: Pick<ClassDefinition, 'schedule' | 'simulate'>): string[] {
  const conditions = [combinedCondition(schedule), ...(simulate === null ? [] : [simulate])]
  return conditions.flatMap(listCustomModules)
}
