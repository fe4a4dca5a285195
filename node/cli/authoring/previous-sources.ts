/**
 * Makes the code of earlier versions available to the sources of the next version. The author's original sources
 * are used if they exist and have the code that the fleet runs. Otherwise the code is extracted from the upgrade file and written next to the new sources.
 */

import { existsSync } from 'node:fs'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { splitPlacement } from '../../../src/schedule/placement.ts'
import { placesOf } from '../../../src/schedule/schedule.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { encodeModule, isCommandModule } from '../../../src/upgrade/module-names.ts'
import { filesOf, type Program } from '../../../src/upgrade/program.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { asCalled } from '../../../src/versions/form-methods.ts'
import { listEditedFiles } from '../../authoring/pack/checks/edited-sources.ts'
import { BANNER } from '../../authoring/pack/modules/build.ts'
import { type Parent, unpackUpgrade } from '../../authoring/pack/parent-files.ts'
import { allFiles, type BundledFiles, collectModuleFiles } from '../../authoring/pack/rollback/former-code.ts'
import { findRestored } from '../../authoring/pack/rollback/restored-class.ts'
import { formBaseOf } from '../../authoring/scaffold/form-scaffold.ts'
import { type PackedSources, readPackedSources } from '../../authoring/scaffold/packed-sources.ts'
import { hasRealModel } from '../../authoring/scaffold/real-models.ts'
import {
  declarationFile,
  fileNameOf,
  type Running,
  type RunningProgram,
  TRANSFORM_DECLARATION,
  type Way,
  type WayStep
} from '../../authoring/scaffold/scaffold.ts'
import type { NextServer } from '../../authoring/scaffold/server-scaffold.ts'
import { FILES } from '../../authoring/scaffold/service-copy.ts'
import type { Hop, UpgradePath } from '../../authoring/scaffold/upgrade-paths.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { typesFile } from '../../base/types/types-file.ts'
import { unpackBundle } from '../../peer/bundles/archive.ts'
import { readRollback } from '../../peer/bundles/rollback-code.ts'
import { ROOT_MARK } from '../../peer/process-protocol/root-mark.ts'
import type { ServiceDirectories } from './service-directories.ts'

/** A class in an upgrade. */
export interface PackedClass {
  upgrade: ClassUpgrade
  entry: Parent
}

/** A current class. If a rollback has restored the class, `entry` is the earlier upgrade to which the author's sources belong. */
export interface RunningClass extends PackedClass {
  /** All versions of the class, oldest first. */
  versions: readonly PackedClass[]
}

/**
 * Returns the classes that are current after these upgrades, keyed by name.
 * @param lost the hash of an upgrade whose code is lost, and for which the code before it stands in
 */
export function classesAfter(chain: readonly Parent[], lost?: string): ReadonlyMap<string, RunningClass> {
  const findOriginal = (one: PackedClass): PackedClass => {
    const restored = findRestored(one, chain)
    return restored === undefined ? one : findOriginal(restored)
  }
  const classes = new Map<string, RunningClass>()
  for (const entry of chain) {
    const before = new Map(classes)
    for (const { from } of entry.content.classes) if (from !== null) classes.delete(from)
    for (const upgrade of entry.content.classes) {
      const original = entry.hash === lost ? before.get(upgrade.from!)! : findOriginal({ upgrade, entry })
      const versions = [...(before.get(upgrade.from ?? '')?.versions ?? []), { upgrade, entry }]
      classes.set(upgrade.to, {
        upgrade: { ...upgrade, object: original.upgrade.object },
        entry: original.entry,
        versions
      })
    }
  }
  return classes
}

/** Returns the version that callers of a class name at present. */
export const currentVersionOf = ({ versions }: RunningClass): number => versions.at(-1)!.entry.content.version

/** Returns the labels of the peers that host a class, or undefined if no `where` restricts them. `pack` carries `hosts` over by itself. */
function findHosts({ schedule }: ClassUpgrade): Running['hosts'] {
  const places = placesOf(splitPlacement(schedule.when).timing)
  if (places.kind !== 'where') return undefined
  return { labels: places.labels, areGroups: schedule.constraints.some(({ kind }) => kind === 'rolling') }
}

/** A program as the sources in a directory define it. */
interface LocalProgram {
  sources: string
  program: Program
}

const listPaths = (program: Program): string[] => [...new Set(filesOf(program).map((file) => relative('.', file)))]

/** Collects the files that one new version takes from earlier versions. Nothing is written before `write` is called. */
export class PreviousSources {
  /** The directory of the new version. */
  readonly directory: string
  readonly #service: string
  readonly #directories: ServiceDirectories
  /** The files from bundles, by their paths in the new directory. */
  readonly #extracted = new Map<string, string | Uint8Array>()
  /** The origin of each file or directory that a program needs, by its path in the new directory. */
  readonly #copies = new Map<string, string>()
  /** The programs that are taken from their bundles, with the directory that receives their files, and the paths that they occupy. */
  readonly #recovered: { packed: PackedSources; root: string; paths: string[] }[] = []
  readonly #notes = new Set<string>()
  readonly #rivals: readonly Parent[]

  constructor(service: string, version: number, directories: ServiceDirectories, rivals: readonly Parent[] = []) {
    this.directory = join(service, `v${version}`)
    this.#service = service
    this.#directories = directories
    this.#rivals = rivals
  }

  /** Says which sources on this machine were not used. */
  get notes(): string[] {
    return [...this.#notes]
  }

  /** Writes the collected files, and returns their paths. */
  async write(): Promise<string[]> {
    for (const [name, contents] of this.#extracted) {
      const path = join(this.directory, name)
      await mkdir(dirname(path), { recursive: true }).catch(unwritable(path))
      await writeFile(path, contents).catch(unwritable(path))
    }
    for (const [name, origin] of this.#copies) {
      const path = join(this.directory, name)
      await cp(origin, path, { recursive: true, verbatimSymlinks: true }).catch(unwritable(path))
    }
    for (const { packed, root } of this.#recovered)
      await packed.writeTo(join(this.directory, root)).catch(unwritable(this.directory))
    return [...this.#extracted.keys(), ...this.#copies.keys(), ...this.#recovered.flatMap(({ paths }) => paths)]
  }

  async describeClass(running: RunningClass, paths: readonly UpgradePath[] = []): Promise<Running> {
    const { upgrade, entry } = running
    const { to: name, object, access, needs } = upgrade
    const sources = await this.#findSources(running)
    const hasModel = sources !== undefined && (await hasRealModel(sources, upgrade))
    const models = hasModel ? relative(this.directory, join(sources, 'models.ts')) : null
    const files = await readBundle(entry)
    const code = asAuthored(asSource(files.get(object)!))
    const form = formBaseOf(upgrade.interface.methods, code)
    const ways = await this.#provideWays(running, paths)
    const found = {
      name,
      interface: asCalled(upgrade.interface),
      models,
      ways,
      hosts: findHosts(upgrade),
      access,
      needs,
      form
    }
    const source = await this.#findModule(running, object)
    if (source !== undefined) return { ...found, code: source }
    const module = `former/${fileNameOf(name)}`
    this.#extracted.set(`${module}.js`, code)
    this.#extracted.set(
      `${module}.d.ts`,
      declarationFile(name, found.interface, new TextDecoder().decode(files.get(typesFile(name))), form?.hasForm)
    )
    return { ...found, code: `./${module}.js` }
  }

  async describeProgram(running: RunningClass, paths: readonly UpgradePath[] = []): Promise<RunningProgram> {
    const { upgrade } = running
    const { to: name, access, needs } = upgrade
    const program = await this.#provideProgram(running)
    if (program?.role !== 'object') throw this.#lackSources(running, 'program')
    // The migration tool of an application converts the data of any earlier version.
    const needed = program.application === undefined ? paths : paths.map(({ name }) => ({ name, hops: [] }))
    const ways = await this.#provideWays(running, needed)
    return { name, interface: upgrade.interface, program, ways, hosts: findHosts(upgrade), access, needs }
  }

  async describeServer(running: RunningClass, paths: readonly UpgradePath[] = []): Promise<NextServer> {
    const { upgrade } = running
    const recipe = await this.#provideProgram(running)
    if (recipe?.role !== 'server' && recipe?.role !== 'unit') throw this.#lackSources(running, 'server')
    const hosts = findHosts(upgrade)
    // Cluster members are upgraded one at a time, even though the first version was installed without that limit.
    return {
      upgrade,
      recipe,
      undo: decodeVersion(upgrade).server?.undo,
      hosts: hosts && { ...hosts, areGroups: true },
      ways: await this.#provideWays(running, paths)
    }
  }

  /** Returns the path by which the new sources import a module of an earlier version. */
  async provideModule(packed: PackedClass, module: string, declaration: string): Promise<string> {
    return (
      (await this.#findModule(packed, module)) ??
      this.#extract(await readBundle(packed.entry), module, 'former', declaration)
    )
  }

  /** Plans to copy the sources of a program or a server if they are what the fleet runs, and otherwise to unpack its bundle. */
  async #provideProgram(running: RunningClass): Promise<Program | undefined> {
    const { upgrade, entry } = running
    const packed = await readPackedSources(
      entry.path,
      upgrade,
      running.versions.map((one) => one.entry)
    )
    const local = packed?.hasReleaseRecord === true ? undefined : await this.#readProgram(running, upgrade.object)
    if (packed === undefined) return local && this.#copyProgram(running, local)
    if (
      local !== undefined &&
      (await this.#isUnchanged(running, local.sources, packed.compare(local.sources, local.program)))
    )
      return this.#copyProgram(running, local)
    const own = packed.hasReleaseRecord ? { ...packed.program, directory: `./${FILES}` } : packed.program
    const below = this.#chooseSubdirectory(running, listPaths(own))
    const program = below === '' ? own : moveProgram(own, below)
    const root = ('directory' in program && program.directory) || below
    this.#recovered.push({ packed, root, paths: listPaths(program) })
    return program
  }

  /** @param comparison lists the files that differ from the packed version. Sources that cannot be built differ too. */
  async #isUnchanged({ entry }: PackedClass, sources: string, comparison: Promise<string[]>): Promise<boolean> {
    const differing = await comparison.catch(toRefusal)
    if (!(differing instanceof Refusal) && differing.length === 0) return true
    const how = differing instanceof Refusal ? differing.problem : `the differences are in ${formatSome(differing)}`
    this.#notes.add(
      `${sources} does not match the fleet's version ${entry.content.version} (${how}), so ${this.directory} starts from the fleet's code. Merge the changes that you want to keep into it`
    )
    return false
  }

  #lackSources({ upgrade, entry }: PackedClass, kind: string): Refusal {
    const { version } = entry.content
    return new Refusal(
      'Usage',
      `service ${upgrade.to} is a ${kind}, and its sources are not in ${join(this.#service, `v${version}`)}`,
      {
        fix: `copy the sources of version ${version} there, or choose other services with --service`
      }
    )
  }

  /** In the service's own directory, the number of a rival belongs to the surviving branch. */
  #findSources({ entry, upgrade }: PackedClass): Promise<string | undefined> {
    return this.#directories.findSources(entry, upgrade.to, this.#rivals.includes(entry) ? undefined : this.#service)
  }

  async #findModule(packed: PackedClass, module: string): Promise<string | undefined> {
    const sources = await this.#findSources(packed)
    const path = sources && join(sources, module.replace(/\.js$/, '.ts'))
    if (path === undefined || !existsSync(path)) return undefined
    const built = (await readBundle(packed.entry)).get(module)
    const comparison = listEditedFiles(sources!, `./${relative(sources!, path)}`, built)
    return (await this.#isUnchanged(packed, sources!, comparison)) ? relative(this.directory, path) : undefined
  }

  async #readProgram(packed: PackedClass, module: string): Promise<LocalProgram | undefined> {
    const sources = await this.#findSources(packed)
    const program = sources && (await this.#directories.readDefinition(sources)).programs[`./${module}`]
    return program ? { sources, program } : undefined
  }

  /** Returns a subdirectory for files whose names another version has taken, and otherwise an empty string. */
  #chooseSubdirectory({ upgrade, entry }: PackedClass, files: readonly string[], sources?: string): string {
    const overlap = (a: string, b: string): boolean => `${a}/`.startsWith(`${b}/`) || b.startsWith(`${a}/`)
    const copied = [...this.#copies].filter(([name, origin]) => sources === undefined || origin !== join(sources, name))
    const taken = [...copied.map(([name]) => name), ...this.#recovered.flatMap(({ paths }) => paths)]
    const collides = taken.some((name) => files.some((file) => overlap(file, name)))
    return collides ? `${fileNameOf(upgrade.to)}-${shortHash(entry.hash)}` : ''
  }

  /** Plans to copy the files of a program. */
  #copyProgram(packed: PackedClass, { sources, program }: LocalProgram): Program {
    const files = listPaths(program)
    const below = this.#chooseSubdirectory(packed, files, sources)
    for (const file of files) this.#copies.set(join(below, file), join(sources, file))
    return below === '' ? program : moveProgram(program, below)
  }

  async #provideWays(running: RunningClass, paths: readonly UpgradePath[]): Promise<Way[]> {
    const ways: Way[] = []
    for (const { name, hops } of paths)
      ways.push({ name, to: currentVersionOf(running), transform: hops && (await this.#provideHops(hops)) })
    return ways
  }

  async #provideHops(hops: readonly Hop[]): Promise<Way['transform']> {
    const steps: WayStep[] = []
    for (const hop of hops) {
      const step = await this.#provideStep(hop)
      if (step !== undefined) steps.push(step)
      // A command cannot be chained with other migrations.
      else if (hops.length > 1) return undefined
      else {
        const { reverses, module } = hop
        const author = reverses ?? hop
        const reverse = encodeModule(author.upgrade.to, { role: 'reverseCommand' })
        const local = await this.#readProgram(author, reverses === undefined ? module : basename(reverse))
        return local?.program.role === 'transform'
          ? (this.#copyProgram(author, local) as typeof local.program)
          : undefined
      }
    }
    return steps
  }

  /** Returns undefined if the migration is a command, or if a branch has no rollback. */
  async #provideStep(hop: Hop): Promise<WayStep | undefined> {
    const { from, to, entry, leavesBranch, skips } = hop
    const source = leavesBranch ? undefined : await this.#findModule(hop, hop.module)
    if (source !== undefined) return { from, to, module: source, ...(skips && { skips }) }
    const found = leavesBranch ? await readReverse(hop) : { module: hop.module, files: await readBundle(entry) }
    if (found === undefined) return undefined
    const { module, files } = found
    if ([...collectModuleFiles(module, files).keys()].some(isCommandModule)) return undefined
    const below = `former/${leavesBranch ? `undo-${shortHash(entry.hash)}` : `v${to}`}`
    return {
      from,
      to,
      module: this.#extract(files, module, below, TRANSFORM_DECLARATION),
      isPacked: true,
      ...(skips && { skips }),
      ...(leavesBranch && { leavesBranch })
    }
  }

  /** Adds a packed module, the files that it needs and its type declaration. @returns The path by which the new sources import it. */
  #extract(files: BundledFiles, module: string, below: string, declaration: string): string {
    for (const [name, contents] of collectModuleFiles(module, files))
      if (!name.endsWith('.js.map'))
        this.#extracted.set(join(below, name), name.endsWith('.js') ? asSource(contents) : contents)
    this.#extracted.set(join(below, module.replace(/\.js$/, '.d.ts')), declaration)
    return `./${join(below, module)}`
  }
}

/** Returns a program whose files are in a subdirectory. The commands of a program with a `directory` are relative to that directory. */
function moveProgram(program: Program, below: string): Program {
  const move = (word: string) => (word.startsWith('./') ? `./${join(below, word)}` : word)
  const { directory, command, health } = program as { directory?: string; command: string[]; health?: string[] }
  const own =
    directory === undefined ? { command: command.map(move), health: health?.map(move) } : { directory: move(directory) }
  return {
    ...program,
    ...own,
    files: program.files.map(move),
    exclude: program.exclude?.map((one) => join(below, one))
  } as Program
}

const readBundle = ({ path }: Parent): Promise<BundledFiles> =>
  withScratchDirectory('init', async (work) => {
    await unpackUpgrade(path, join(work, 'bundle'))
    return await allFiles(join(work, 'bundle'))
  })

/** Reads the reverse migration of a class from the rollback that was packed with it. */
const readReverse = ({ entry, upgrade }: PackedClass): Promise<{ module: string; files: BundledFiles } | undefined> =>
  withScratchDirectory('init', async (work) => {
    await unpackUpgrade(entry.path, join(work, 'bundle'))
    const rollback = await readRollback(join(work, 'bundle'), entry)
    const module = rollback?.manifest.classes.find(({ from }) => from === upgrade.to)?.transform
    if (rollback === undefined || module == null) return undefined
    await unpackBundle(rollback.code, join(work, 'undo'), rollback.manifest.bundle)
    return { module, files: await allFiles(join(work, 'undo')) }
  })

/** Removes the banner and the source map comment from a packed module, because the next bundle adds its own. */
const asSource = (module: Uint8Array): string =>
  new TextDecoder()
    .decode(module)
    .replace(ROOT_MARK, '')
    .replace(`${BANNER}\n`, '')
    .replace(/^\/\/# sourceMappingURL=.*\n?/m, '')

/**
 * Rewrites the default export to the author's original class. `pack` wraps every class, and would treat a subclass of the
 * wrapper as the wrapped class, so the next version has to extend the original.
 */
const asAuthored = (code: string): string =>
  code.replace(
    /^export \{\n {2}(\S+) as default\n\};$/m,
    "export default $1[Symbol.for('upstart-peer/forms/class')] ?? $1;"
  )
