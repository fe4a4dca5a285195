/** Finds the daemon's cache of compiled code before the configuration has been read. */
import { enableCompileCache } from 'node:module'
import { join } from 'node:path'

// Importing a built-in module also loads everything that it exports lazily, which a start does not need.
const { readFileSync, statSync } = process.getBuiltinModule('node:fs')
const { parseArgs } = process.getBuiltinModule('node:util')

const MAX_SEARCHED_BYTES = 2 ** 20

export const compiledIn = (data: string): string => join(data, 'compiled')

/** Guesses the data directory without loading the YAML library. A wrong guess only costs some compile time. */
function likelyData(args: string[]): string | undefined {
  const options = { data: { type: 'string' }, config: { type: 'string' } } as const
  const { values } = parseArgs({ args, options, strict: false })
  const { data = process.env['UPSTART_PEER_DATA'], config = process.env['UPSTART_PEER_CONFIG'] } = values
  if (typeof data === 'string') return data
  const shared = process.env['UPSTART_DATA']
  if (typeof config !== 'string') return shared
  // A pipe can be read only once, and a device may never end. Neither has a size.
  const { size } = statSync(config)
  if (size === 0 || size > MAX_SEARCHED_BYTES) return shared
  return /^data: *([^\s#'"]+)/m.exec(readFileSync(config, 'utf8'))?.[1] ?? shared
}

/** Returns true if this user owns the directory and nobody else can write to it. */
function isOwn(directory: string): boolean {
  const { uid, mode } = statSync(directory)
  return uid === process.getuid?.() && (mode & 0o022) === 0
}

/** Enables the compile cache from earlier starts, early enough to speed up reading the configuration too. */
export function useCompiledCode(args: string[]): void {
  try {
    const data = likelyData(args)
    if (data !== undefined && isOwn(data) && isOwn(compiledIn(data))) enableCompileCache(compiledIn(data))
  } catch {
    // The cache is missing or belongs to another user. Neither case is an error, since any user may print a peer's
    // configuration.
    return
  }
}
