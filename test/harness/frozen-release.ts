/** Gives access to the releases in `test/fixtures/releases`, which `scripts/freeze` recorded (SPEC J3). */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Credentials } from '../../node/index.ts'
import { unlessCode } from '../../src/error-codes.ts'
import { inProcess } from '../node/cli/in-process.ts'
import type { Place } from '../rigs/release-fixtures/programs.ts'
import { unpackPackage, unpackPacked, unpackStored } from '../rigs/release-fixtures/stored-archive.ts'
import { removeDirectory } from './removal.ts'

const ROOT = join(import.meta.dirname, '../..')
const RELEASES = join(ROOT, 'test/fixtures/releases')

/** Hand-written programs that use the API of the previous release. The stored fleets were built from them. */
export const PROGRAMS = join(ROOT, 'test/fixtures/release-programs')

/** The only release that may share a fleet with this one, and the only one whose package is in the checkout. */
export const PREVIOUS = '0.12.0-a3e1ee82'

const NAMES = [
  '0.1.0-779d497',
  '0.1.0-a584021c',
  '0.1.0-a511d902',
  '0.2.0-b996f7db',
  '0.3.0-300431a7',
  '0.4.0-538c682e',
  '0.5.0-ed1b6303',
  '0.6.0-5b01b704',
  '0.7.0-f8973a7f',
  '0.8.0-4f8e6b3e',
  '0.9.0-1ddd5fb0',
  '0.10.0-6dd32237',
  '0.11.0-a02fc1c5',
  PREVIOUS
] as const

/** The releases whose data, backups and bundles must still open, oldest first. */
export const releases: readonly string[] = NAMES

type ReleaseName = (typeof NAMES)[number]

/** Returns the releases that have a feature, given the first release that has it. */
export const releasesSince = (first: ReleaseName): string[] => releases.slice(releases.indexOf(first))

/** Returns the releases that lack a feature, given the first release that has it. */
export const releasesBefore = (first: ReleaseName): string[] => releases.slice(0, releases.indexOf(first))

/** Unpacks the package of the previous release into the subdirectory `package` of a directory. */
export const unpackPrevious = (directory: string): void => unpackPackage(join(RELEASES, PREVIOUS), directory)

function createOwnDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'release-'))
  process.once('exit', () => removeDirectory(directory))
  return directory
}

let sharedDirectory = process.env['UPSTART_TEST_PACKED']

/**
 * Returns the package of the previous release, which must not be changed. All tests of a run share it, because Node finds compiled
 * code by the path of its source.
 */
function sharePrevious(): string {
  sharedDirectory ??= createOwnDirectory()
  const shared = join(sharedDirectory, PREVIOUS)
  if (existsSync(shared)) return shared
  const fresh = mkdtempSync(`${shared}-`)
  unpackPrevious(fresh)
  // Another process may have been faster.
  unlessCode(() => renameSync(join(fresh, 'package'), shared), undefined, 'ENOTEMPTY')
  removeDirectory(fresh)
  return shared
}

/** Returns the path of the program `upstart-peer` of the previous release. */
export const previousDaemon = (): string => join(sharePrevious(), 'node/bin/upstart-peer.js')

/** Returns the last commit that has the package of a release before the previous one. */
const findLastCommitWith = (name: string): string => (name === '0.11.0-a02fc1c5' ? 'a3e1ee82' : 'a02fc1c5')

/**
 * Unpacks the package of any release into the subdirectory `package` of a directory.
 * @returns false if only the git history has that package, and this checkout lacks the history
 */
export function unpackFromHistory(name: string, directory: string): boolean {
  if (name === PREVIOUS) {
    unpackPrevious(directory)
    return true
  }
  const object = `${findLastCommitWith(name)}:test/fixtures/releases/${name}/package.tar.zst`
  const { status, stdout } = spawnSync('git', ['show', object], { cwd: ROOT, maxBuffer: 2 ** 26 })
  if (status !== 0) return false
  writeFileSync(join(directory, 'package.tar.zst'), stdout)
  unpackPackage(directory, directory)
  return true
}

/**
 * Extracts something that an older release has packed or generated for one test, such as upgrade files.
 * @returns its path, which is below `directory`
 */
export function packedBy(name: string, path: string, directory: string): string {
  const target = join(directory, `packed-by-${name}`)
  mkdirSync(target, { recursive: true })
  unpackPacked(join(RELEASES, name), target, path)
  return join(target, path)
}

/** Runs the current release, and the previous one, on the data that an earlier release stored. */
export class FrozenRelease {
  /** The programs of the previous release, whichever release has stored the data. */
  readonly old: Place
  readonly present: Place
  /** Credentials of an operator. */
  readonly credentials: Credentials
  readonly #unpacked: string

  /**
   * @param patterns the wildcards of `tar` for the stored files that the test needs. A whole archive has up to 270 MB.
   * @param environment of the programs: the fleet, and the credentials
   */
  constructor(name: string, patterns: readonly string[], environment: Record<string, string> = {}) {
    // No installed package can be resolved from this directory.
    this.#unpacked = mkdtempSync(join(tmpdir(), 'release-'))
    const directory = join(this.#unpacked, 'stored')
    mkdirSync(directory)
    const members = patterns.map((one) => `./${one}`)
    if (members.length > 0) unpackStored(join(RELEASES, name), directory, ['--wildcards', ...members])
    this.old = { release: sharePrevious(), directory, environment }
    this.present = { ...this.old, release: ROOT }
    this.credentials = { ticket: this.file('me.ticket'), key: this.file('me') }
  }

  /** The schedules that the program `schedules.ts` defined under that release. */
  get schedules(): unknown {
    return JSON.parse(readFileSync(this.file('schedules.json'), 'utf8'))
  }

  /** Returns a copy of the previous release that finds the packages of this checkout, which its bundler and its agents need. */
  installPrevious(): string {
    unpackPrevious(this.#unpacked)
    symlinkSync(join(ROOT, 'node_modules'), join(this.#unpacked, 'package/node_modules'))
    return join(this.#unpacked, 'package')
  }

  /** Returns the path of a file that the release stored, or that a test adds. */
  file(name: string): string {
    return join(this.old.directory, name)
  }

  /** Returns a new copy of a stored directory, which is much cheaper than unpacking the archive again. */
  copyOf(name: string): string {
    const copy = mkdtempSync(join(this.#unpacked, 'copy-'))
    // Unlike `cpSync`, this keeps hard links.
    execFileSync('cp', ['-a', `${this.file(name)}/.`, copy])
    return copy
  }

  /** Returns the release's recorded output for the first `upstart` command that begins with these words. */
  answer(...words: string[]): any {
    const answers: [args: string[], answer: unknown][] = JSON.parse(readFileSync(this.file('answers.json'), 'utf8'))
    return answers.find(([args]) => words.every((word, at) => args[at] === word))?.[1]
  }

  /** Runs the current `upstart`, which must succeed. @returns its JSON output */
  async upstart(...args: string[]): Promise<any> {
    const { code, out, error } = await inProcess(this.old.directory, [...args, '--json'], 'upstart')
    assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
    return JSON.parse(out)
  }

  remove(): void {
    removeDirectory(this.#unpacked)
  }
}

/** Lets the fixtures' programs import the current sources under the names that the package exports. */
export function exportSources(): { deregister(): void } {
  const { name, exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  const sources = new Map(
    Object.entries(exports as Record<string, { default: string }>).map(([path, { default: built }]) => [
      join(name, path),
      pathToFileURL(join(ROOT, built.replace('/dist/', '/').replace(/\.js$/, '.ts'))).href
    ])
  )
  return registerHooks({
    resolve: (specifier, context, next) => next(sources.get(specifier) ?? specifier, context)
  })
}
