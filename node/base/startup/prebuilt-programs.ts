/**
 * Runs the daemon, or a release with `deploy`, from one prebuilt file instead of from several hundred modules.
 * `scripts/prebuilt-programs.ts` generates those files.
 *
 * Node's compile cache stores a module before any of its functions has run, so every start compiles those functions again. This
 * loader instead saves the compiled code after a start, when it includes everything that a start runs.
 *
 * Stack traces from such a file name no source files. To see them in a checkout, delete `node_modules/.libraries/*.cjs`.
 */
import { createRequire, getCompileCacheDir } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Script } from 'node:vm'
import { isSystemError } from '../../../src/error-codes.ts'
import { DIRECTORY, isBuilt, ROOT, stampOf } from './bundled-dependencies.ts'

// Importing a built-in module also loads everything that it exports lazily, which a start does not need.
const { readFileSync, writeFileSync } = process.getBuiltinModule('node:fs')
const { crc32 } = process.getBuiltinModule('node:zlib')

/** The first line of the prebuilt file is a comment with this object as JSON. */
export interface PrebuiltHeader {
  /** The hash of the code. */
  id: string
  /** The stamps of the source files and of npm's list of installed packages, by path. It is empty in the published package. */
  sources: Record<string, string>
}

/** The exports of `node/cli/upstart-peer/main.ts`. */
export interface DaemonProgram {
  /** @param started is called when a peer has started. `hasObjects` tells whether the start included objects. */
  runDaemon(args: string[], started: (hasObjects: boolean) => void): void
}

export interface Prebuilt<Program> {
  /** The exports of the entry point. */
  program: Program
  /**
   * Saves the compiled code for the next start, unless code from a run of the same kind has already been saved.
   * @param isTypical whether this run has used most of the code that later runs need
   */
  saveCompiled(isTypical: boolean): void
}

export type PrebuiltName = 'daemon' | 'command'

export const prebuiltFileOf = (name: PrebuiltName): string => `${name}.cjs`
/** A cache file begins with a checksum, because V8 does not notice damage, and with a byte that tells whether the run was typical. */
const CHECKSUM_BYTES = 4
const HEADER_BYTES = 5

/** Returns the header of a prebuilt file, or undefined if a source or a package has changed since the file was generated. */
export function currentHeaderOf(text: string, root = fileURLToPath(ROOT)): PrebuiltHeader | undefined {
  const header = JSON.parse(text.slice('//'.length, text.indexOf('\n'))) as PrebuiltHeader
  const isCurrent = Object.entries(header.sources).every(([path, stamp]) => stampOf(root + path) === stamp)
  return isCurrent ? header : undefined
}

/** Returns undefined if the file cannot be read. Both files of this module only save time. */
function readOptional(path: string): Buffer | undefined {
  try {
    return readFileSync(path)
  } catch (error) {
    if (isSystemError(error)) return undefined
    throw error
  }
}

/** V8 compares only the length of the source, so the checksum also covers the hash of the source. */
const checksumOf = (cache: Buffer, id: string): number => crc32(cache.subarray(CHECKSUM_BYTES), crc32(id))

/** Returns the `import.meta` that a source file would have as a module of its own. */
function metaOf(source: string): Pick<ImportMeta, 'url' | 'filename' | 'dirname'> {
  const url = isBuilt ? `${ROOT}dist/${source.replace(/\.ts$/, '.js')}` : ROOT + source
  const filename = fileURLToPath(url)
  return { url, filename, dirname: dirname(filename) }
}

const requireLibrary = createRequire(import.meta.url)
/** Built-in modules skip the module resolution, because the prebuilt file asks for them several hundred times. */
const load = (name: string): unknown => process.getBuiltinModule(name) ?? requireLibrary(name)

function cacheFile(name: PrebuiltName): string | undefined {
  const directory = getCompileCacheDir()
  return directory === undefined ? undefined : join(directory, name)
}

function readCache(file: string | undefined, id: string): Buffer | undefined {
  const cache = file === undefined ? undefined : readOptional(file)
  const isIntact = cache !== undefined && cache.length > HEADER_BYTES && cache.readUInt32LE() === checksumOf(cache, id)
  return isIntact ? cache : undefined
}

function writeCache(file: string | undefined, script: Script, id: string, isTypical: boolean): void {
  if (file === undefined) return
  const cache = Buffer.concat([Buffer.alloc(CHECKSUM_BYTES), Buffer.of(Number(isTypical)), script.createCachedData()])
  cache.writeUInt32LE(checksumOf(cache, id))
  try {
    // A crash or another process that shares the cache may leave a torn file, which the checksum detects.
    writeFileSync(file, cache, { mode: 0o600 })
  } catch (error) {
    // A full disk, for example, only makes the next start slower.
    if (!isSystemError(error)) throw error
  }
}

/** Returns undefined if the prebuilt file is missing or out of date. */
export function loadPrebuilt<Program>(name: PrebuiltName): Prebuilt<Program> | undefined {
  const filename = fileURLToPath(DIRECTORY + prebuiltFileOf(name))
  const text = readOptional(filename)?.toString()
  const id = text === undefined ? undefined : currentHeaderOf(text)?.id
  if (text === undefined || id === undefined) return undefined
  const file = cacheFile(name)
  const cache = readCache(file, id)
  // The header is left out, because it may change in length while the code stays the same.
  const script = new Script(text.slice(text.indexOf('\n')), {
    filename,
    ...(cache === undefined ? {} : { cachedData: cache.subarray(HEADER_BYTES) })
  })
  const define = script.runInThisContext() as (require: typeof load, meta: typeof metaOf) => Program
  const isAccepted = script.cachedDataRejected === false
  const wasTypical = cache?.[CHECKSUM_BYTES] === 1
  return {
    program: define(load, metaOf),
    saveCompiled: (isTypical) => {
      if (!isAccepted || (isTypical && !wasTypical)) writeCache(file, script, id, isTypical)
    }
  }
}
