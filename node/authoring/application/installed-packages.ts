/**
 * Tells which files of a release a package manager has installed, from the metadata that it leaves next to them (SPEC U31). A
 * directory's name proves nothing, because people also link and copy their own files into such directories.
 */
import { basename, dirname, join } from 'node:path'
import { z } from 'zod'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { isInstalledCode, PROGRAM } from '../pack/checks/secrets.ts'
import { type ReleaseFile, readWhole } from './release-files.ts'

export type PackageFile = Pick<ReleaseFile, 'path' | 'tree' | 'facts' | 'read' | 'outside'>

export interface InstalledPackage {
  name: string
  /** The directory below which the package's files are. */
  root: string
  /** Whether it comes from a registry, and not from a directory or a git repository, which are usually the user's own. */
  isFromRegistry: boolean
  /**
   * `any`: the package declares that it works everywhere. `same`: it has the same files wherever it is installed.
   * `installer`: the installation may have chosen, downloaded or compiled files for its own platform.
   */
  platforms: 'any' | 'same' | 'installer'
  /** The systems to which an npm package limits itself, such as `darwin` or `!linux`. */
  systems?: readonly string[]
}

const names = z.record(z.string(), z.unknown()).catch({})
const words = z.union([z.array(z.string()), z.string().transform((one) => [one])]).catch([])
const manifestSchema = z.object({
  private: z.boolean().catch(false),
  os: words,
  cpu: words,
  scripts: names,
  dependencies: names,
  optionalDependencies: names
})
export type NpmManifest = z.infer<typeof manifestSchema>

const lockSchema = z.object({ packages: z.record(z.string(), z.object({ resolved: z.string().optional() })) })

const NPM_PACKAGE = /^(?<root>(?:.*\/)?node_modules\/(?<name>(?:@[^/]+\/)?[^/.][^/]*))\//
const INSTALL_SCRIPTS = ['preinstall', 'install', 'postinstall']
/** How npm's lock file and the directories of pnpm name a source that is no registry. */
const NPM_OWN_SOURCE = /^(file:|git[+:])/
const PNPM_OWN_SOURCE = /\/\.pnpm\/([^/]*@)?(file|git)\+[^/]*\/node_modules\//
/** RubyGems compiles extensions into a directory of their own. */
const GEM =
  /^(?<root>(?<home>.+?)\/(?:gems|extensions\/[^/]+\/[^/]+)\/(?<full>(?<name>[^/]+?)-\d[^/-]*(?<platform>-[^/]+)?))\//
/** A line of a wheel's RECORD, which is in CSV. */
const RECORD_LINE = /^"?(?<path>.+?)"?,sha256=(?<sha256>[\w-]+),\d*\r?$/gm

const TEST_DIRECTORY = /\/(tests?|__tests__|spec|fixtures|examples?)\//

export const isCode = (path: string): boolean => PROGRAM.test(path) || isInstalledCode(path)

export const isForTests = (path: string, { root }: InstalledPackage): boolean =>
  TEST_DIRECTORY.test(root === '.' ? `/${path}` : path.slice(root.length))

export class InstalledPackages {
  readonly #files: ReadonlyMap<string, PackageFile>
  readonly #npm = new Map<string, InstalledPackage | undefined>()
  readonly #locks = new Map<string, z.infer<typeof lockSchema> | undefined>()
  readonly #wheels = new Map<string, { sha256: string; owner: InstalledPackage }>()

  /** @param files all files of the release */
  constructor(files: readonly PackageFile[]) {
    this.#files = new Map(files.map((one) => [one.path, one]))
    for (const { path } of files) if (path.endsWith('.dist-info/RECORD')) this.#addWheel(dirname(path))
  }

  /** Returns undefined for the user's own files. */
  ownerOf(file: PackageFile): InstalledPackage | undefined {
    return this.#findWheel(file) ?? this.#findNpmPackage(file.path) ?? this.#findGem(file.path)
  }

  /**
   * Whether a file was evidently published with its package, and not copied there. Only a wheel lists its files. In other packages,
   * the file must be documentation or one for tests, or the package's code must mention it.
   */
  isPublished({ path }: PackageFile, owner: InstalledPackage): boolean {
    if (!owner.isFromRegistry) return false
    if (this.#wheels.has(path) || isCode(path) || isForTests(path, owner)) return true
    if (path.endsWith('.md')) return true
    const code = [...this.#files.values()].filter((one) => one.path.startsWith(`${owner.root}/`) && isCode(one.path))
    return code.some((one) => this.#readText(one.path).includes(basename(path)))
  }

  /** Lists the manifests of the application and of all its npm packages. */
  listManifests(): NpmManifest[] {
    const paths = [...this.#files.keys()].filter((path) => basename(path) === 'package.json')
    return paths.flatMap((path) => this.#readJson(path, manifestSchema) ?? [])
  }

  #readText(path: string): string {
    return readWhole(this.#files.get(path) ?? {}).toString()
  }

  #readJson<T>(path: string, schema: z.ZodType<T>): T | undefined {
    return schema.safeParse(tryParseJson(this.#readText(path))).data
  }

  #addWheel(metadata: string): void {
    const owner: InstalledPackage = {
      name: basename(metadata).split('-')[0]!,
      root: dirname(metadata),
      isFromRegistry: !this.#files.has(`${metadata}/direct_url.json`),
      platforms: /^Tag: .*-any\s*$/m.test(this.#readText(`${metadata}/WHEEL`)) ? 'any' : 'installer'
    }
    for (const { groups } of this.#readText(`${metadata}/RECORD`).matchAll(RECORD_LINE))
      this.#wheels.set(join(owner.root, groups!['path']!), { sha256: groups!['sha256']!, owner })
  }

  #findWheel({ path, facts }: PackageFile): InstalledPackage | undefined {
    const recorded = this.#wheels.get(path)
    if (recorded === undefined || facts === undefined) return undefined
    return Buffer.from(facts.sha256, 'hex').toString('base64url') === recorded.sha256 ? recorded.owner : undefined
  }

  #findNpmPackage(path: string): InstalledPackage | undefined {
    const { root, name } = NPM_PACKAGE.exec(path)?.groups ?? {}
    if (root === undefined || name === undefined) return undefined
    return this.#npm.getOrInsertComputed(root, () => {
      const manifest = this.#readJson(`${root}/package.json`, manifestSchema)
      if (manifest === undefined) return undefined
      const isBuilt = INSTALL_SCRIPTS.some((one) => one in manifest.scripts) || this.#files.has(`${root}/binding.gyp`)
      const isLimited = manifest.os.length + manifest.cpu.length > 0
      const isFromRegistry = !manifest.private && !this.#hasOwnSource(root)
      return {
        name,
        root,
        isFromRegistry,
        platforms: isBuilt || isLimited ? 'installer' : 'same',
        systems: manifest.os
      }
    })
  }

  #hasOwnSource(root: string): boolean {
    const real = this.#files.get(root)?.outside ?? `/${root}`
    const isWorkspace = !real.includes('/node_modules/')
    if (isWorkspace || PNPM_OWN_SOURCE.test(real)) return true
    const project = root.slice(0, root.indexOf('node_modules/'))
    const path = `${project}node_modules/.package-lock.json`
    const lock = this.#locks.getOrInsertComputed(path, () => this.#readJson(path, lockSchema))
    return NPM_OWN_SOURCE.test(lock?.packages[root.slice(project.length)]?.resolved ?? '')
  }

  #findGem(path: string): InstalledPackage | undefined {
    const { root, home, full, name, platform } = GEM.exec(path)?.groups ?? {}
    if (root === undefined || name === undefined) return undefined
    if (!this.#files.has(`${home}/specifications/${full}.gemspec`)) return undefined
    return { name, root, isFromRegistry: true, platforms: platform === undefined ? 'same' : 'installer' }
  }
}
