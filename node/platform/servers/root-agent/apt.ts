/**
 * Downloads and installs versions of the packages that root has listed for a unit (SPEC X33). A package comes only from the host's
 * own repositories, and apt verifies it. The agent keeps the downloaded files, because a repository drops a version as soon as it
 * has a newer one, and a rollback needs the older version.
 *
 * In a request, a name stands for every installed architecture of its package. Internally, a package of a foreign architecture is
 * called NAME:ARCHITECTURE, as in apt's output.
 */

import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { Correctable } from './correctable.ts'
import { makeDraft, prune, sync, touch } from './directories.ts'
import { GRANTS_FILE, MissingGrant } from './grants.ts'
import { awaitPackageLock } from './package-lock.ts'
import type { Packages } from './requests.ts'
import { NOT_FOUND, output, type System } from './system.ts'

const CACHE = 'var/cache/upstart-agent'
const STATUS = 'var/lib/dpkg/status'
const JOURNAL = 'var/lib/dpkg/updates'
const LISTS = 'var/lib/apt/lists'
const ABSENT = ['not-installed', 'config-files']
/** How many versions of each package are kept. */
const KEPT = 4
/** The shortest interval between two runs of `apt-get update`, in milliseconds. A postponed upgrade is retried more often. */
const UPDATE_MS = 60_000

const INSTALL = [
  ...['apt-get', 'install', '--yes', '--quiet', '--reinstall', '--allow-downgrades', '--no-install-recommends'],
  ...['-o', 'Dpkg::Options::=--force-confold', '-o', 'DPkg::Lock::Timeout=300', '-o', 'Dpkg::Use-Pty=0']
]

/** Without sources, apt cannot prefer a repository's copy to a file. It must not store that view of the host in its caches. */
const OFFLINE = [
  'Etc::SourceList=/dev/null',
  'Etc::SourceParts=/dev/null',
  'Cache::pkgcache=',
  'Cache::srcpkgcache='
].flatMap((setting) => ['-o', `Dir::${setting}`])

const withoutArchitecture = (name: string): string => name.split(':')[0]!

/** Returns the option that makes dpkg print a line with these fields for each package. */
const formatOf = (...fields: string[]): string => `--showformat=${fields.map((field) => `\${${field}}`).join(' ')}\\n`

/** The packages that root has listed for a unit. */
type Listed = readonly string[]

interface Wanted {
  name: string
  version: string
}
/** `found` is the installed version, or the status of a package that is not completely installed. */
type Compared = Wanted & { found: string }
type Step = Wanted & { isNew: boolean }

/** Manages the packages of one unit for one connection. */
export class Apt {
  readonly #system: System
  /** The last installation that passed its simulation. Remembering it keeps the simulation out of the server's downtime. */
  #approved: { stamp: string; installed: string; steps: Step[] } | undefined
  #approvedRollback = ''
  #architecture: string | undefined
  #updatedAt = Number.NEGATIVE_INFINITY

  constructor(system: System) {
    this.#system = system
  }

  /** Returns the packages that are not completely installed in their version. */
  async compare(packages: Packages): Promise<Compared[]> {
    return (await this.#query(packages)).filter(({ found, version }) => found !== version)
  }

  /** Returns an entry for each installed architecture of each package, and for each package that is not installed. */
  async #query(packages: Packages): Promise<Compared[]> {
    const names = Object.keys(packages)
    if (names.length === 0) return []
    const format = formatOf('binary:Package', 'Version', 'db:Status-Status', 'db:Status-Eflag')
    const { code, stdout, stderr } = await this.#system.run(['dpkg-query', '--show', format, '--', ...names])
    if (code === NOT_FOUND)
      throw new Correctable('"packages" needs apt and dpkg, which this host does not have', 'use "directory" instead')
    // The exit code is 1 if a package is unknown.
    if (code > 1) throw new Error(`dpkg-query exited with code ${code}: ${stderr.trim()}`)
    const rows = stdout.split('\n').map((line) => line.split(' '))
    if (rows.some(([name]) => name!.includes(':')))
      this.#architecture ??= (await output(this.#system, ['dpkg', '--print-architecture'])).trim()
    return Object.entries(packages).flatMap(([name, version]) => {
      const own = rows.filter((row) => withoutArchitecture(row[0]!) === name && !ABSENT.includes(row[2]!))
      if (own.length === 0) return [{ name, version, found: 'not installed' }]
      return own.map(([qualified, installed, status, flag]) => ({
        name: qualified === `${name}:${this.#architecture}` ? name : qualified!,
        version,
        found: status === 'installed' && flag === 'ok' ? installed! : status!.replace('-', ' ')
      }))
    })
  }

  /** Downloads packages, unless their files are kept already. @returns the paths of the files */
  async keep(packages: Packages): Promise<string[]> {
    return await this.#fetch(await this.#query(packages))
  }

  async #fetch(wanted: readonly Wanted[]): Promise<string[]> {
    const paths: string[] = []
    for (const { name, version } of wanted) {
      // apt takes a colon in the path of a file for the start of an architecture.
      const path = join(this.#system.root, CACHE, `${name}/${version}.deb`.replaceAll(':', '_'))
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
      if (
        !isFile ||
        (await output(system, ['dpkg-deb', '--show', format, '--', file])) !==
          `${withoutArchitecture(name)} ${version}\n`
      )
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

  /** Downloads what an installation needs, and simulates it. Nothing is installed. @throws Error unless it could begin now */
  async prepare(packages: Packages, listed: Listed): Promise<void> {
    const differing = await this.compare(packages)
    if (differing.length === 0) return
    // In the middle of another installation, the simulation may fail for a reason that will pass.
    await this.#plan(differing, packages, listed).finally(() => awaitPackageLock(this.#system))
    await this.#checkOthersFinished(listed)
  }

  /** An installation would complete another program's work during the downtime, and fail with it. The unit's own work is resumed. */
  async #checkOthersFinished(listed: Listed): Promise<void> {
    const all = await output(this.#system, ['dpkg-query', '--show', formatOf('Package', 'Version', 'db:Status-Status')])
    const unfinished = [...all.matchAll(/^(\S+) \S* (?:half-|unpacked)/gm)].map(([, name]) => name!)
    if (unfinished.length > 0 && !unfinished.some((name) => listed.includes(name)))
      throw new Correctable(
        `dpkg has not finished installing ${unfinished.join(', ')}`,
        'complete that installation first'
      )
  }

  /** Returns every package that the installation changes, once the files of those packages are kept. */
  async #plan(differing: readonly Wanted[], packages: Packages, listed: Listed): Promise<Step[]> {
    const files = await this.#fetchOrUpdate(differing)
    const last = this.#approved
    const stamp = this.stamp(packages, listed)
    const installed = this.#stampOf([STATUS, JOURNAL], [packages, listed])
    const steps = last?.stamp === stamp ? last.steps : await this.#simulate(files, packages, listed, [])
    await this.#fetchOrUpdate(steps)
    this.#approved = { stamp, installed, steps }
    return steps
  }

  async #fetchOrUpdate(wanted: readonly Wanted[]): Promise<string[]> {
    return await this.#fetch(wanted).catch(async (error: unknown) => {
      if (performance.now() < this.#updatedAt + UPDATE_MS) throw error
      this.#updatedAt = performance.now()
      // One broken source fails the update, but another source may have the package. The download then tells.
      await this.#system.run(['apt-get', 'update', '--quiet'])
      return await this.#fetch(wanted)
    })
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
    using work = mkdtempDisposableSync(join(system.root, CACHE, '.status-'))
    writeFileSync(join(work.path, 'status'), `${stanzas.join('\n\n')}\n`)
    // Without the last option, apt would store the imagined state in its cache.
    const options = ['-o', `Dir::State::status=${join(work.path, 'status')}`, '-o', 'Dir::Cache::pkgcache=']
    await this.#simulate(files, packages, listed, options)
    this.#approvedRollback = stamp
  }

  /** Installs the packages, and completes an installation that was interrupted. Returns whether apt had anything to install. */
  async install(packages: Packages, listed: Listed): Promise<boolean> {
    const system = this.#system
    const journal = join(system.root, JOURNAL)
    // apt refuses to work after an interrupted dpkg. The repair fails if a package is half unpacked, which the installation mends.
    if (Object.keys(packages).length > 0 && existsSync(journal) && readdirSync(journal).length > 0)
      await system.run(['dpkg', '--force-confold', '--configure', '--pending'])
    const differing = await this.compare(packages)
    if (differing.length === 0) return false
    // Newer lists do not change a prepared plan, because they could call for a download while the server is down.
    const isPrepared = this.#approved?.installed === this.#stampOf([STATUS, JOURNAL], [packages, listed])
    const steps = isPrepared ? this.#approved!.steps : await this.#plan(differing, packages, listed)
    const files = new Set(await this.#fetch([...differing, ...steps]))
    await output(system, [...INSTALL, ...OFFLINE, '--no-remove', '--', ...files])
    const [wrong] = await this.compare(packages)
    if (wrong !== undefined) throw new Error(`${wrong.name} is ${wrong.found} after its installation`)
    // apt takes every file for the administrator's own choice, and would never remove these dependencies.
    const added = steps.filter(({ name, isNew }) => isNew && !Object.hasOwn(packages, name)).map(({ name }) => name)
    if (added.length > 0) await output(system, ['apt-mark', ...OFFLINE, 'auto', '--', ...added])
    return true
  }

  /** Identifies a request together with the state on which apt's plan depends. */
  stamp(...request: object[]): string {
    return this.#stampOf([STATUS, JOURNAL, LISTS], request)
  }

  #stampOf(paths: readonly string[], request: readonly object[]): string {
    const times = paths.map(
      (path) => statSync(join(this.#system.root, path), { bigint: true, throwIfNoEntry: false })?.mtimeNs
    )
    return `${JSON.stringify(request)} ${times.join()}`
  }

  /** @throws Error if the installation would remove a package, or would change a package that it must not change */
  async #simulate(files: string[], packages: Packages, listed: Listed, options: string[]): Promise<Step[]> {
    const plan = await output(this.#system, [...INSTALL, ...options, '--simulate', '--', ...files])
    const steps = [...plan.matchAll(/^(Inst|Remv|Purg) (\S+)(?: \[(\S+)\])?(?: \((\S+))?/gm)].map(
      ([, action, name = '', before, version = '']) => ({
        isRemoval: action !== 'Inst',
        name,
        isNew: before === undefined,
        version
      })
    )
    const names = (some: typeof steps): string => some.map(({ name }) => name).join(', ')
    const removed = steps.filter(({ isRemoval }) => isRemoval)
    if (removed.length > 0)
      throw new Correctable(`the installation would remove ${names(removed)}`, 'name matching versions in "packages"')
    const unlisted = steps.filter(({ name, isNew }) => !isNew && !listed.includes(withoutArchitecture(name)))
    if (unlisted.length > 0)
      throw new MissingGrant(`the installation would change ${names(unlisted)}, which ${GRANTS_FILE} does not list`, {
        packages: [...new Set(unlisted.map(({ name }) => withoutArchitecture(name)))]
      })
    const moved = steps.filter(({ name, version }) => Object.hasOwn(packages, name) && packages[name] !== version)
    if (moved.length > 0)
      throw new Correctable(`the other packages need different versions of ${names(moved)}`, 'correct "packages"')
    return steps
  }
}
