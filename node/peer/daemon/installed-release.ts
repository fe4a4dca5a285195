/**
 * Detects that the files of `upstart-peer` were replaced while the peer was running (SPEC J14). Object processes start from
 * these files. After a reinstallation, new object processes would run a different release, and their failures must not be
 * blamed on the user's version.
 */

import { hash } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { NotStarted } from '../../base/os/not-started.ts'
import type { Problem } from '../config/setting-problems.ts'
import type { Host } from '../process-protocol/host.ts'

/** Matches relative imports, both static and dynamic. Type imports are skipped, because they load nothing. */
const IMPORTS = /^import type .*|\b(?:from|import)\s*\(?\s*['"](\.{1,2}\/[^'"\n]+)['"]/gm

const isBuilt = import.meta.url.endsWith('.js')
/** The directory of this package. */
const ROOT = new URL(isBuilt ? '../../../../' : '../../../', import.meta.url)
const EXTENSION = isBuilt ? '.js' : '.ts'
const SOURCES = isBuilt ? 'dist/node/' : 'node/'
/**
 * The entry points of an object process, the library loader, and the library index. Library file names contain content hashes,
 * so the index covers the libraries too.
 */
const ENTRIES = [
  'node/bin/hosted.js',
  `${SOURCES}platform/hosted-process${EXTENSION}`,
  `${SOURCES}base/startup/bundled-dependencies${EXTENSION}`,
  isBuilt ? 'dist/libraries/index.json' : 'node_modules/.libraries/index.json'
]

/** The status checks the files at most this often, because there are hundreds. They are always checked before a process starts. */
const STATUS_CHECK_MS = 1000

interface KnownFile {
  /** A fingerprint of the file's metadata, which changes whenever the file is replaced. */
  state: string
  sum: string
}

const stateOf = (file: URL): string | undefined => {
  const found = statSync(file, { throwIfNoEntry: false })
  return found === undefined ? undefined : `${found.dev} ${found.ino} ${found.size} ${found.mtimeMs}`
}

const checksum = (text: Buffer): string => hash('sha256', text)

function isUnchanged(file: URL, known: KnownFile): boolean {
  try {
    const state = stateOf(file)
    if (state === known.state) return true
    // The same release may have been installed again.
    if (state === undefined || checksum(readFileSync(file)) !== known.sum) return false
    known.state = state
    return true
  } catch {
    // A reinstallation may have made the file unreadable for the peer's user. Object processes could not load it either.
    return false
  }
}

/** A snapshot of the files that object processes load, found by following imports from the entry points. */
export class ProgramFiles {
  readonly #files = new Map<string, KnownFile>()

  /** Takes the snapshot. @param entries the entry modules, as paths relative to the package */
  constructor(root = ROOT, entries: readonly string[] = ENTRIES) {
    const left = entries.map((entry) => new URL(entry, root))
    for (let file = left.pop(); file !== undefined; file = left.pop()) {
      const state = stateOf(file)
      // The pattern also matches inside comments and strings, so the file may not exist.
      if (state === undefined || this.#files.has(file.href)) continue
      const text = readFileSync(file)
      this.#files.set(file.href, { state, sum: checksum(text) })
      for (const [, name] of text.toString('latin1').matchAll(IMPORTS))
        if (name !== undefined) left.push(new URL(name, file))
    }
  }

  get size(): number {
    return this.#files.size
  }

  /** Returns the path of a file that has changed or disappeared since the snapshot, or undefined if there is none. */
  changed(): string | undefined {
    if (!existsSync(process.execPath)) return process.execPath
    for (const [href, known] of this.#files) {
      const file = new URL(href)
      if (!isUnchanged(file, known)) return fileURLToPath(file)
    }
    return undefined
  }
}

/** The snapshot from startup. All peers in one process share it. */
let files: ProgramFiles | undefined

/** The release that a peer was started from. */
export class InstalledRelease {
  readonly #startsProcesses: boolean
  #unchangedUntil = 0

  /** @param startsProcesses whether objects run in separate processes */
  constructor(startsProcesses: boolean) {
    this.#startsProcesses = startsProcesses
  }

  /** Records the installed files, unless they are already recorded. Until then, no replacement is detected. */
  snapshot(): void {
    if (this.#startsProcesses) files ??= new ProgramFiles()
  }

  /** Returns the reason why a new process would run a different release, or undefined if the files are unchanged. */
  replaced(): string | undefined {
    const file = this.#startsProcesses ? files?.changed() : undefined
    if (file === undefined) return undefined
    this.#unchangedUntil = 0
    return `the files of upstart-peer were replaced while the peer was running (${file})`
  }

  problems(): Problem[] {
    if (performance.now() < this.#unchangedUntil) return []
    const cause = this.replaced()
    if (cause === undefined) {
      this.#unchangedUntil = performance.now() + STATUS_CHECK_MS
      return []
    }
    const text = `${cause}. This peer will not start any upgrades, and will exit when an object has to start`
    return [{ source: 'upstart-peer', value: '', grade: 'bad', cause: text, fix: 'restart the peer' }]
  }

  /**
   * Wraps a host so that it refuses to start processes once the files have been replaced. This is used for code that can wait
   * for a restart: custom schedules and caller-side simulation objects.
   */
  guarded(host: Host): Pick<Host, 'ask' | 'warmCallerSide'> {
    const unlessReplaced = (): void => {
      const reason = this.replaced()
      if (reason !== undefined) throw new NotStarted(reason)
    }
    return {
      ask: async (module, facts) => {
        unlessReplaced()
        return await host.ask(module, facts)
      },
      warmCallerSide: async (plan, outward) => {
        unlessReplaced()
        return await host.warmCallerSide(plan, outward)
      }
    }
  }
}
