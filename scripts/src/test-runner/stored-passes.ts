/**
 * Remembers which files of the long suite have passed, for `scripts/test --long --resume`.
 *
 * A pass is stored with a hash of its inputs, and counts only while they have that hash. The inputs are the test file and
 * everything else that git does not ignore, except for the other test files and the recorded times. The manual is an input only
 * of the tests that may read it. Each pass is a file of its own and is written atomically, so a run can be killed at any time,
 * and several shards can share a checkout.
 */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { writeAtomically } from '../../../node/base/files/whole-file.ts'
import { RECORDS } from './durations.ts'
import { readWithImports } from './imported-modules.ts'
import type { FileResult } from './reporter.ts'

interface StoredPass {
  inputs: string
  result: FileResult
}

/** The path is relative to the root of the repository, and git ignores it. */
const DIRECTORY = '.tmp/long-passes'
const MANUAL = /^docs\/|^[^/]+\.md$/
const MENTION_OF_MANUAL = /\.md['"`]|['"`/]docs\b/

const placeOf = (file: string): string => join(DIRECTORY, `${file}.json`)

function stampOf(path: string): string {
  const found = statSync(path, { throwIfNoEntry: false })
  return `${found?.mtimeMs} ${found?.size} ${found?.mode}`
}

function listCheckout(): string[] {
  const args = ['ls-files', '--cached', '--others', '--exclude-standard', '-z']
  const paths = execFileSync('git', args, { encoding: 'utf8', maxBuffer: 2 ** 28 }).split('\0')
  return paths.filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile()).sort()
}

function mayReadManual(file: string): boolean {
  if (file.startsWith('test/docs/')) return true
  return [...readWithImports(file).values()].some((text) => MENTION_OF_MANUAL.test(text))
}

/** The settings outside of the checkout that change what the tests do. */
function describeEnvironment(): string {
  const variables = Object.entries(process.env).filter(([name]) => name.startsWith('UPSTART_'))
  return JSON.stringify([process.version, process.getuid?.(), variables.sort()])
}

/** An earlier pass must not hide a later failure of the same code, whichever kind of run finds it. */
export function forgetPass(file: string): void {
  rmSync(placeOf(file), { force: true })
}

export class StoredPasses {
  /** The files of the checkout as they were when the run began. */
  readonly #checkout = new Map<string, { stamp: string; hash: string }>()

  constructor() {
    const records = Object.values(RECORDS).map((path) => relative('', path))
    for (const path of listCheckout().filter((one) => !records.includes(one))) {
      const stamp = stampOf(path)
      this.#checkout.set(path, { stamp, hash: `${statSync(path).mode} ${hash('sha256', readFileSync(path))}` })
    }
  }

  /** @returns the stored pass of the file, if it still counts */
  find(file: string): FileResult | undefined {
    if (!existsSync(placeOf(file))) return undefined
    const { inputs, result } = JSON.parse(readFileSync(placeOf(file), 'utf8')) as StoredPass
    return inputs === this.#hashOf(this.#inputsOf(file)) ? result : undefined
  }

  /** A file with skipped tests is not stored, because the machine may have the missing program next time. */
  store(result: FileResult): void {
    if (result.failed > 0 || result.skipped.length > 0) return
    const inputs = this.#inputsOf(result.file)
    // After an edit during the run, nobody knows which state of the checkout has passed.
    if (inputs.some((path) => stampOf(path) !== this.#checkout.get(path)?.stamp)) return
    const pass: StoredPass = { inputs: this.#hashOf(inputs), result }
    mkdirSync(dirname(placeOf(result.file)), { recursive: true })
    writeAtomically(placeOf(result.file), `${JSON.stringify(pass)}\n`, { mode: 0o644 })
  }

  #inputsOf(file: string): string[] {
    const shared = [...this.#checkout.keys()].filter((path) => !/^test\/(?!fixtures\/).*\.test\.ts$/.test(path))
    return [file, ...(mayReadManual(file) ? shared : shared.filter((path) => !MANUAL.test(path)))]
  }

  #hashOf(inputs: readonly string[]): string {
    const lines = inputs.map((path) => `${path} ${this.#checkout.get(path)?.hash}`)
    return hash('sha256', [describeEnvironment(), ...lines].join('\n'))
  }
}
