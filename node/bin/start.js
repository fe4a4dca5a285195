// This file uses only syntax that every Node version with ES modules can parse, so that an old version prints a clear error.
import { existsSync, mkdirSync, statSync } from 'node:fs'
import * as module from 'node:module'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const COMPILED = fileURLToPath(new URL('../../node_modules/.compiled', import.meta.url))
const PACKAGE = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
/** The Node version in the lock file, for each platform for which npm provides one. */
const LOCKED = { 'darwin-x64': '26.10.0', 'linux-arm64': '26.15.1', 'linux-x64': '26.15.1' }

/**
 * Runs one of this package's programs, from source in a checkout and from the build output in an installed package.
 *
 * @param {string} name The program's name, for error messages.
 * @param {string} program The module's path under node/, without its extension.
 * @param {() => string} [compiled] Returns the compile cache directory. In a checkout, all programs share a fixed directory.
 */
export function start(name, program, compiled) {
  if (Number.parseInt(process.versions.node, 10) < 26) {
    const found = process.version + ' (' + process.execPath + ')'
    console.error(name + ': node 26 or newer is needed, and this is ' + found + '. ' + adviseNode())
    process.exitCode = 1
    return
  }
  const isCheckout = existsSync(new URL('../' + program + '.ts', import.meta.url))
  if (!isCheckout && !existsSync(new URL('../../dist/', import.meta.url))) {
    console.error(name + ': the package was installed without its build; install it again without --ignore-scripts')
    process.exitCode = 1
    return
  }
  const place = isCheckout ? () => COMPILED : compiled
  if (place !== undefined) keepCompiled(place)
  const load = (module) =>
    import(new URL(isCheckout ? '../' + module + '.ts' : '../../dist/node/' + module + '.js', import.meta.url).href)
  load('base/startup/bundled-dependencies').then(() => load(program))
}

/** Returns advice on installing a recent enough Node. `exec-node` searches the directories that these commands install into. */
function adviseNode() {
  const system = process.platform + '-' + process.arch
  if (LOCKED[system] === undefined) return 'Install a newer node.'
  const quote = (path) => (/^[\w@+=:,./-]+$/.test(path) ? path : "'" + path.split("'").join("'\\''") + "'")
  const modules = dirname(PACKAGE)
  if (basename(modules) !== 'node_modules')
    return (
      'Use the node of the clone:\n    cd ' +
      quote(PACKAGE) +
      ' && npm ci && export PATH="$PWD/node_modules/.bin:$PATH"'
    )
  // Installing the binary globally would replace the system's Node, so it is installed into a separate directory.
  const place = existsSync(join(modules, '../package.json'))
    ? quote(dirname(modules)) + ' --save-optional --save-exact'
    : quote(join(modules, '.upstart-node'))
  const command = 'npm install --prefix ' + place + ' node-' + system + '@' + LOCKED[system]
  return 'This command installs a newer node next to upstart-peer, where it is found automatically:\n    ' + command
}

/** Enables the compile cache, because compiling accounts for half of the startup time. */
function keepCompiled(place) {
  if (process.env.NODE_COMPILE_CACHE !== undefined || module.getCompileCacheDir() !== undefined) return
  try {
    const directory = place()
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const { uid, mode } = statSync(directory)
    // Use the directory only if no other user can write to it, because we execute its contents.
    if (process.getuid !== undefined && uid === process.getuid() && (mode & 0o022) === 0)
      module.enableCompileCache(directory)
  } catch {
    // The cache is optional. Without it, startup is merely slower.
    return
  }
}
