/** Finds and reads the modules that the author writes for an upgrade: `upgrade.ts` and the modules that it names (SPEC U9). */
import { mkdir, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { combinedCondition, conditionsOf } from '../../../src/schedule/schedule.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { withTemporaryDirectory } from '../../files/temporary-directories.ts'
import { buildModules, bundledPath } from './build.ts'
import { type DeclaredClass, readStatics } from './interfaces.ts'
import { inspect, type ModuleRole, type Statics } from './module-exports.ts'

export async function findUpgrade(source: string): Promise<string> {
  const candidates = [source, join(source, 'upgrade.ts'), join(source, 'upgrade.js')]
  for (const path of candidates) {
    const found = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return null
      throw error
    })
    if (found?.isFile()) return resolve(path)
  }
  throw new Refusal('Usage', `${source}: there is no upgrade.ts`, {
    fix: 'pass the path of upgrade.ts, or of the directory that contains it'
  })
}

export const PACKAGE = new TextEncoder().encode('{"type":"module"}\n')

/** Runs `use` with the built modules in a temporary directory. */
export async function withModules<Result>(
  modules: ReadonlyMap<string, Uint8Array>,
  use: (directory: string) => Promise<Result>
): Promise<Result> {
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-pack-'), async (directory) => {
    for (const [path, bytes] of modules) {
      await mkdir(dirname(join(directory, path)), { recursive: true })
      await writeFile(join(directory, path), bytes)
    }
    return await use(directory)
  })
}

export async function readDefinition(upgrade: string): Promise<UpgradeDefinition> {
  const built = await buildModules(dirname(upgrade), [`./${basename(upgrade)}`], 'linked')
  const [path] = built.keys()
  const [definition] = await withModules(new Map([...built, ['package.json', PACKAGE]]), (directory) =>
    inspect([{ role: 'upgrade', path: join(directory, path!), name: basename(upgrade) }])
  )
  return definition as UpgradeDefinition
}

/** The interface that each class declares, by module name. */
export type Declared = Map<string, DeclaredClass & { statics: Statics }>

export async function readDeclarations(
  classes: readonly ClassDefinition[],
  modules: ReadonlyMap<string, Uint8Array>
): Promise<Declared> {
  const roles = new Map<string, ModuleRole>()
  for (const { object, future, past, transform, ways, schedule, simulate } of classes) {
    for (const module of schedulesIn({ schedule, simulate })) roles.set(module, 'schedule')
    for (const module of [transform, ...ways.map((one) => one.transform)])
      if (module !== null) roles.set(module, 'transform')
    for (const module of [object, future, past]) if (isModule(module)) roles.set(module, 'class')
  }
  const names = [...roles.keys()]
  const found = await withModules(modules, (directory) =>
    inspect(names.map((name) => ({ role: roles.get(name)!, name, path: join(directory, bundledPath(name)) })))
  )
  const declared: Declared = new Map()
  for (const [at, name] of names.entries()) {
    if (roles.get(name) !== 'class') continue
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

const isModule = (named: string | null): named is string => named !== null && named !== 'subtype' && named !== 'form'

/** Lists the modules of the custom conditions in a class's schedules. */
function schedulesIn({ schedule, simulate }: Pick<ClassDefinition, 'schedule' | 'simulate'>): string[] {
  const conditions = [combinedCondition(schedule), ...(simulate === null ? [] : [simulate])]
  return conditions
    .flatMap((one) => [...conditionsOf(one)])
    .flatMap((one) => (one.kind === 'custom' ? [one.module] : []))
}
