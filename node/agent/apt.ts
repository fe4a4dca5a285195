/**
 * Downloads and installs versions of the packages that root has listed for a unit (SPEC X33). A package comes only from the host's
 * own repositories, and apt verifies it. The agent keeps the downloaded files, because a repository drops a version as soon as it
 * has a newer one, and a rollback needs the older version.
 */
import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { makeDraft, prune, sync, touch } from './directories.ts'
import { GRANTS_FILE } from './grants.ts'
import type { Packages } from './requests.ts'
import { NOT_FOUND, output, type System } from './system.ts'

const CACHE = 'var/cache/upstart-agent'
const [STATUS, JOURNAL, LISTS] = ['var/lib/dpkg/status', 'var/lib/dpkg/updates', 'var/lib/apt/lists']
/** How many versions of each package are kept. */
const KEPT = 4
/** The shortest interval between two runs of `apt-get update`, in milliseconds. A postponed upgrade is retried more often. */
const UPDATE_MS = 60_000

const INSTALL = [
  ...['apt-get', 'install', '--yes', '--quiet', '--reinstall', '--allow-downgrades', '--no-install-recommends'],
  ...['-o', 'Dpkg::Options::=--force-confold', '-o', 'DPkg::Lock::Timeout=300', '-o', 'Dpkg::Use-Pty=0']
]

/** Returns the option that makes dpkg print a line with these fields for each package. */
const formatOf = (...fields: string[]): string => `--showformat=${fields.map((field) => `\${${field}}`).join(' ')}\\n`

/** The packages that root has listed for a unit. */
interface Listed {
  unit: string
  packages: readonly string[]
}

/** Manages the packages of one unit for one connection. */
export class Apt {
  readonly #system: System
  /** The last installation that passed its simulation. Remembering it keeps the simulation out of the server's downtime. */
  #approved = ''
  #approvedRollback = ''
  #updatedAt = Number.NEGATIVE_INFINITY

  constructor(system: System) {
    this.#system = system
  }

  /** Returns the packages that are not completely installed in their version, each with a description of what is installed. */
  async compare(packages: Packages): Promise<Map<string, string>> {
    const names = Object.keys(packages)
    if (names.length === 0) return new Map()
    const format = formatOf('Package', 'Version', 'db:Status-Status', 'db:Status-Eflag')
    const { code, stdout, stderr } = await this.#system.run(['dpkg-query', '--show', format, '--', ...names])
    if (code === NOT_FOUND)
      throw new Error('"packages" needs apt and dpkg, which this host does not have; use "directory" instead')
    // The exit code is 1 if a package is unknown.
    if (code > 1) throw new Error(`dpkg-query exited with code ${code}: ${stderr.trim()}`)
    const rows = stdout.split('\n').map((line) => line.split(' '))
    const differing = new Map<string, string>()
    for (const name of names) {
      const [, version, status, flag] = rows.find((row) => row[0] === name && row[2] !== 'not-installed') ?? []
      if (status !== 'installed' || flag !== 'ok') differing.set(name, status?.replace('-', ' ') ?? 'not installed')
      else if (version !== packages[name]) differing.set(name, version!)
    }
    return differing
  }

  /** Downloads packages, unless their files are kept already. @returns the paths of the files */
  async keep(packages: Packages): Promise<string[]> {
    const paths: string[] = []
    for (const [name, version] of Object.entries(packages)) {
      // apt takes a colon in the path of a file for the start of an architecture.
      const path = join(this.#system.root, CACHE, name, `${version.replaceAll(':', '_')}.deb`)
      if (!touch(path)) await this.#download(name, version, path)
      paths.push(path)
    }
    return paths
  }

  async #download(name: string, version: string, path: string): Promise<void> {
    const system = this.#system
    mkdirSync(dirname(path), { recursive: true })
    prune(dirname(path), KEPT - 1)
    const work = makeDraft(dirname(path))
    try {
      // apt downloads as its own unprivileged user if that user can write to the directory.
      await system.run(['chown', '--', '_apt', work])
      await output(system, ['apt-get', 'download', '--quiet', '--', `${name}=${version}`], work)
      await output(system, ['chown', '--', String(system.owner), work])
      const [file, ...others] = readdirSync(work).map((one) => join(work, one))
      const isFile = file !== undefined && others.length === 0 && lstatSync(file).isFile()
      const format = formatOf('Package', 'Version')
      // apt may read a name as a pattern, so the file has to say what it is.
      if (!isFile || (await output(system, ['dpkg-deb', '--show', format, '--', file])) !== `${name} ${version}\n`)
        throw new Error(`apt did not download ${name} ${version}`)
      const copy = join(work, 'copy')
      copyFileSync(file, copy)
      sync(copy)
      renameSync(copy, path)
      sync(dirname(path))
    } finally {
      rmSync(work, { recursive: true, force: true })
    }
  }

  /**
   * Downloads what an installation needs, and simulates it. Nothing is installed.
   * @returns the files to install
   */
  async prepare(packages: Packages, listed: Listed): Promise<string[]> {
    const differing = await this.compare(packages)
    const changed = Object.fromEntries(Object.entries(packages).filter(([name]) => differing.has(name)))
    if (differing.size === 0) return []
    const files = await this.keep(changed).catch(async (error: unknown) => {
      if (performance.now() < this.#updatedAt + UPDATE_MS) throw error
      this.#updatedAt = performance.now()
      // One broken source fails the update, but another source may have the package. The download then tells.
      await this.#system.run(['apt-get', 'update', '--quiet'])
      return await this.keep(changed)
    })
    const stamp = this.stamp(packages, listed)
    if (stamp === this.#approved) return files
    await this.#simulate(files, packages, listed, [])
    // apt fetches new dependencies, and may prefer a repository's copy of a package to the file.
    await output(this.#system, [...INSTALL, '--no-remove', '--download-only', '--', ...files])
    this.#approved = stamp
    return files
  }

  /** Downloads the packages of a rollback, and simulates their installation on a host that has the packages `after`. */
  async prepareRollback(packages: Packages, after: Packages, listed: Listed): Promise<void> {
    const system = this.#system
    const changed = Object.entries(packages).filter(([name, version]) => (after[name] ?? version) !== version)
    if (changed.length === 0) return
    const files = await this.keep(Object.fromEntries(changed))
    const stamp = this.stamp(packages, after, listed)
    if (stamp === this.#approvedRollback) return
    const upgraded = Object.fromEntries(changed.map(([name]) => [name, after[name]!]))
    const stanzas = readFileSync(join(system.root, STATUS), 'utf8')
      .split('\n\n')
      .filter((stanza) => !Object.hasOwn(upgraded, /^Package: (.*)$/m.exec(stanza)?.[1] ?? ''))
    for (const file of await this.keep(upgraded))
      stanzas.push(
        `${(await output(system, ['dpkg-deb', '--field', '--', file])).trim()}\nStatus: install ok installed`
      )
    const work = mkdtempSync(join(system.root, CACHE, '.status-'))
    try {
      writeFileSync(join(work, 'status'), `${stanzas.join('\n\n')}\n`)
      // Without the last option, apt would store the imagined state in its cache.
      const options = ['-o', `Dir::State::status=${join(work, 'status')}`, '-o', 'Dir::Cache::pkgcache=']
      await this.#simulate(files, packages, listed, options)
    } finally {
      rmSync(work, { recursive: true, force: true })
    }
    this.#approvedRollback = stamp
  }

  /** Installs the packages, and completes an installation that was interrupted. Returns whether apt had anything to install. */
  async install(packages: Packages, listed: Listed): Promise<boolean> {
    const system = this.#system
    const journal = join(system.root, JOURNAL)
    // apt refuses to work after an interrupted dpkg. The repair fails if a package is half unpacked, which the installation mends.
    if (Object.keys(packages).length > 0 && existsSync(journal) && readdirSync(journal).length > 0)
      await system.run(['dpkg', '--force-confold', '--configure', '--pending'])
    const files = await this.prepare(packages, listed)
    if (files.length === 0) return false
    await output(system, [...INSTALL, '--no-remove', '--', ...files])
    const [wrong] = await this.compare(packages)
    if (wrong !== undefined) throw new Error(`${wrong[0]} is ${wrong[1]} after its installation`)
    return true
  }

  /** Identifies a request together with the state on which apt's plan depends. */
  stamp(...request: object[]): string {
    const times = [STATUS, JOURNAL, LISTS].map(
      (path) => statSync(join(this.#system.root, path), { bigint: true, throwIfNoEntry: false })?.mtimeNs
    )
    return `${JSON.stringify(request)} ${times.join()}`
  }

  /** @throws Error if the installation would remove a package, or would change a package that it must not change */
  async #simulate(files: string[], packages: Packages, listed: Listed, options: string[]): Promise<void> {
    const plan = await output(this.#system, [...INSTALL, ...options, '--simulate', '--', ...files])
    const steps = [...plan.matchAll(/^(Inst|Remv|Purg) (\S+)(?: \[(\S+)\])?(?: \((\S+))?/gm)].map(
      ([, action, name = '', before, version]) => ({ isRemoval: action !== 'Inst', name, before, version })
    )
    const names = (some: typeof steps): string => some.map(({ name }) => name).join(', ')
    const removed = steps.filter(({ isRemoval }) => isRemoval)
    if (removed.length > 0)
      throw new Error(`the installation would remove ${names(removed)}; name matching versions in "packages"`)
    const unlisted = steps.filter(({ name, before }) => before !== undefined && !listed.packages.includes(name))
    if (unlisted.length > 0)
      throw new Error(
        `the installation would change ${names(unlisted)}, which ${GRANTS_FILE} does not list; upgrade them yourself, or list them with "upstart host add --manage ${listed.unit} ${unlisted.map(({ name }) => `--package ${name}`).join(' ')}"`
      )
    const moved = steps.filter(({ name, version }) => Object.hasOwn(packages, name) && packages[name] !== version)
    if (moved.length > 0)
      throw new Error(`the other packages need different versions of ${names(moved)}; correct "packages"`)
  }
}
