/** Gives access to the releases in `test/fixtures/releases`, which `scripts/freeze` recorded (SPEC J3). */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isDeepStrictEqual as isAlike } from 'node:util'
import type { Credentials } from '../../node/index.ts'
import { EARLIER_RELEASES } from '../../src/earlier-releases.ts'
import { inProcess } from '../node/cli/in-process.ts'
import type { Place } from '../rigs/release-fixtures/programs.ts'
import { unpackPackage, unpackStored } from '../rigs/release-fixtures/stored-archive.ts'
import { removeDirectory } from './removal.ts'

const ROOT = join(import.meta.dirname, '../..')
const RELEASES = join(ROOT, 'test/fixtures/releases')

/** The names of the supported releases, oldest first. */
export const releases: readonly string[] = EARLIER_RELEASES.map(({ name }) => name)

type ReleaseName = (typeof EARLIER_RELEASES)[number]['name']

/** Returns the releases that have a feature, given the first release that has it. */
export const releasesSince = (first: ReleaseName): string[] => releases.slice(releases.indexOf(first))

/** Returns the releases that lack a feature, given the first release that has it. */
export const releasesBefore = (first: ReleaseName): string[] => releases.slice(0, releases.indexOf(first))

/** Unpacks the package of a release into the subdirectory `package` of a directory. */
export const unpackRelease = (name: string, directory: string): void => unpackPackage(join(RELEASES, name), directory)

/** Runs the current release on the data that an earlier release stored. */
export class FrozenRelease {
  /** The directory of the hand-written programs that use the release's API. */
  readonly programs: string
  /** The schedules that the program `schedules.ts` defined under that release. */
  readonly schedules: unknown
  readonly old: Place
  readonly present: Place
  /** Credentials of an operator. */
  readonly credentials: Credentials
  readonly #unpacked: string
  readonly #answers: [args: string[], answer: unknown][]

  /** @param environment of the programs: the fleet, and the credentials */
  constructor(name: string, environment: Record<string, string>) {
    const fixtures = join(RELEASES, name)
    this.programs = join(fixtures, 'programs')
    // No installed package can be resolved from this directory.
    this.#unpacked = mkdtempSync(join(tmpdir(), 'release-'))
    for (const archive of ['package', 'stored']) mkdirSync(join(this.#unpacked, archive))
    unpackRelease(name, join(this.#unpacked, 'package'))
    const directory = join(this.#unpacked, 'stored')
    unpackStored(fixtures, directory)
    this.old = { release: join(this.#unpacked, 'package/package'), directory, environment }
    this.present = { ...this.old, release: ROOT }
    this.credentials = { ticket: this.file('me.ticket'), key: this.file('me') }
    this.schedules = JSON.parse(readFileSync(this.file('schedules.json'), 'utf8'))
    this.#answers = JSON.parse(readFileSync(this.file('answers.json'), 'utf8'))
  }

  /** Returns the path of a file that the release stored, or that a test adds. */
  file(name: string): string {
    return join(this.old.directory, name)
  }

  /** Returns the release's recorded output for the first `upstart` command that begins with these words. */
  answer(...words: string[]): any {
    return this.#answers.find(([args]) => words.every((word, at) => args[at] === word))?.[1]
  }

  /** Runs the current `upstart`, and checks that its output has every field that the release's output had. */
  async upstart(...args: string[]): Promise<any> {
    const { code, out, error } = await inProcess(this.old.directory, [...args, '--json'], 'upstart')
    assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
    const answer = JSON.parse(out)
    const command = args.slice(0, args[0] === 'root' ? 2 : 1)
    // The output differs between an upgrade, a root and a statement.
    const released = this.#answers.filter(
      ([words, one]) => isAlike(words.slice(0, command.length), command) && isAlike((one as any).kind, answer.kind)
    )
    assert.ok(released.length > 0, `the release was asked "${command.join(' ')}"`)
    assertFields(answer, released[0]![1], command.join(' '))
    return answer
  }

  remove(): void {
    removeDirectory(this.#unpacked)
  }
}

/** The objects that are maps with arbitrary keys, rather than records with fixed fields. */
const MAPS = new Set(['sent', 'phases', 'labels', 'packages'])

/** Every release that reports this field omits it for an old version whose facts are forgotten. */
const STANDING = 'standing'

/**
 * Checks that `answer` has every field of `released`, with the same type. Each list item must have the fields that all released
 * items have.
 */
export function assertFields(answer: unknown, released: unknown, place: string): void {
  // A nullable field is null only at some moments.
  if (released === null || answer === null) return
  assert.equal(typeof answer, typeof released, place)
  if (Array.isArray(released)) {
    assert.ok(Array.isArray(answer), place)
    for (const one of answer) for (const common of commonTo(released)) assertFields(one, common, `${place}[]`)
  } else if (typeof released === 'object' && !MAPS.has(place.split('.').at(-1)!)) {
    for (const [name, value] of Object.entries(released)) {
      if (name === STANDING && !Object.hasOwn(answer as object, name)) continue
      assert.ok(Object.hasOwn(answer as object, name), `${place}.${name} is missing`)
      assertFields((answer as Record<string, unknown>)[name], value, `${place}.${name}`)
    }
  }
}

/** @returns one value with the fields that all values have, or an empty array if there are no values */
function commonTo(all: readonly unknown[]): unknown[] {
  const [first] = all
  if (typeof first !== 'object' || first === null) return all.slice(0, 1)
  const shared = Object.entries(first).filter(([name, value]) =>
    all.every((one) => {
      const other = (one as Record<string, unknown>)[name]
      return typeof other === typeof value && (other === null) === (value === null) && typeof value !== 'object'
    })
  )
  return [Object.fromEntries(shared)]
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
