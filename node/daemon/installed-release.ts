/**
 * The files of this program from which processes of objects start (SPEC J14). An installation over a running peer replaces them; what
 * then starts is another release, and its failure is no fault of the version that it runs.
 */

import { hash } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import type { Problem } from '../config/setting-problems.ts'
import { type Host, NotStarted } from '../host-protocol/host.ts'

/** Imports of a module by relative names, also those that it makes later. Types are not loaded. */
const IMPORTS = /^import type .*|\b(?:from|import)\s*\(?\s*['"](\.{1,2}\/[^'"\n]+)['"]/gm

const isBuilt = import.meta.url.endsWith('.js')
/** The directory of this package. */
const ROOT = new URL(isBuilt ? '../../../' : '../../', import.meta.url)
const EXTENSION = isBuilt ? '.js' : '.ts'
const SOURCES = isBuilt ? 'dist/node/' : 'node/'
/** The program of objects, what loads its libraries, and the list of these, whose names have their hashes. */
const ENTRIES = [
  'node/bin/hosted.js',
  `${SOURCES}runtime/hosted-main${EXTENSION}`,
  `${SOURCES}startup/bundled-dependencies${EXTENSION}`,
  isBuilt ? 'dist/libraries/index.json' : 'node_modules/.libraries/index.json'
]

interface KnownFile {
  /** Changes with everything that replaces a file. */
  state: string
  sum: string
}

const stateOf = (file: URL): string | undefined => {
  const found = statSync(file, { throwIfNoEntry: false })
  return found === undefined ? undefined : `${found.dev} ${found.ino} ${found.size} ${found.mtimeMs}`
}

const sumOf = (text: Buffer): string => hash('sha256', text)

function isUnchanged(file: URL, known: KnownFile): boolean {
  try {
    const state = stateOf(file)
    if (state === known.state) return true
    // The same release may have been installed again.
    if (state === undefined || sumOf(readFileSync(file)) !== known.sum) return false
    known.state = state
    return true
  } catch {
    // An installation may leave the user of the peer no rights: its processes cannot load the file either.
    return false
  }
}

export class ProgramFiles {
  readonly #files = new Map<string, KnownFile>()

  /** Reads the files as they are now. @param entries modules that processes begin with, as paths in the package */
  constructor(root = ROOT, entries: readonly string[] = ENTRIES) {
    const left = entries.map((entry) => new URL(entry, root))
    for (let file = left.pop(); file !== undefined; file = left.pop()) {
      const state = stateOf(file)
      // Names in comments and texts lead nowhere.
      if (state === undefined || this.#files.has(file.href)) continue
      const text = readFileSync(file)
      this.#files.set(file.href, { state, sum: sumOf(text) })
      for (const [, name] of text.toString('latin1').matchAll(IMPORTS))
        if (name !== undefined) left.push(new URL(name, file))
    }
  }

  get size(): number {
    return this.#files.size
  }

  /** What is no longer there as this program was started from it; undefined if all is. */
  changed(): string | undefined {
    if (!existsSync(process.execPath)) return process.execPath
    for (const [href, known] of this.#files) {
      const file = new URL(href)
      if (!isUnchanged(file, known)) return file.pathname
    }
    return undefined
  }
}

/** As this process was started from them: all peers of a process share them. */
let files: ProgramFiles | undefined

/** The release that a peer was started from. */
export class InstalledRelease {
  readonly #startsProcesses: boolean

  /** @param startsProcesses whether objects run in processes of their own */
  constructor(startsProcesses: boolean) {
    this.#startsProcesses = startsProcesses
    if (startsProcesses) files ??= new ProgramFiles()
  }

  /** Why a process that starts now would run another release; undefined: it would not. */
  replaced(): string | undefined {
    const file = this.#startsProcesses ? files?.changed() : undefined
    return file === undefined ? undefined : `the files of upstart-peer were replaced while it ran (${file})`
  }

  problems(): Problem[] {
    const cause = this.replaced()
    if (cause === undefined) return []
    const text = `${cause}: this peer begins no upgrade, and ends when an object has to start`
    return [{ source: 'upstart-peer', value: '', grade: 'bad', cause: text, fix: 'restart the peer' }]
  }

  /** A host that starts nothing once the files are replaced. For code that can wait: schedules, and SOs for callers. */
  guarded(host: Host): Pick<Host, 'ask' | 'warmGuest'> {
    const unlessReplaced = (): void => {
      const reason = this.replaced()
      if (reason !== undefined) throw new NotStarted(reason)
    }
    return {
      ask: async (module, facts) => {
        unlessReplaced()
        return await host.ask(module, facts)
      },
      warmGuest: async (plan, outward) => {
        unlessReplaced()
        return await host.warmGuest(plan, outward)
      }
    }
  }
}
