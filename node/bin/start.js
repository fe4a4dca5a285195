// Plain JavaScript that every node with modules can parse, so that an old one says in one line what it lacks.
import { existsSync, mkdirSync, statSync } from 'node:fs'
import * as module from 'node:module'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const COMPILED = fileURLToPath(new URL('../../node_modules/.compiled', import.meta.url))
const PACKAGE = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
/** The node of the lock file, and the systems for which npm has it. */
const LOCKED = { version: '26.10.0', systems: ['darwin-x64', 'linux-arm64', 'linux-x64'] }

/**
 * Runs a program of this package: its sources in a checkout, its build in an installed package.
 *
 * @param {string} name how the user called it
 * @param {string} program path under node/, without extension
 * @param {() => string} [compiled] names the directory for compiled code; a checkout has its own, for all programs
 */
export function start(name, program, compiled) {
  const [major, minor] = process.versions.node.split('.').map(Number)
  if (major < 24 || (major === 24 && minor < 11)) {
    const found = process.version + ' (' + process.execPath + ')'
    console.error(name + ': node 24.11 or newer is needed, and this is ' + found + '. ' + adviseNode())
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
  load('startup/bundled-dependencies').then(() => load(program))
}

/** How to get a node that is new enough. `exec-node` looks for it in the places that these commands install it to. */
function adviseNode() {
  const system = process.platform + '-' + process.arch
  if (!LOCKED.systems.includes(system)) return 'Install a newer node.'
  const quote = (path) => (/^[\w@+=:,./-]+$/.test(path) ? path : "'" + path.split("'").join("'\\''") + "'")
  const modules = dirname(PACKAGE)
  if (basename(modules) !== 'node_modules')
    return (
      'Use the node of the clone:\n    cd ' +
      quote(PACKAGE) +
      ' && npm ci && export PATH="$PWD/node_modules/.bin:$PATH"'
    )
  // A global installation of the binary would replace the node of the machine, so it gets a directory of its own.
  const place = existsSync(join(modules, '../package.json'))
    ? quote(dirname(modules)) + ' --save-optional --save-exact'
    : quote(join(modules, '.upstart-node'))
  const command = 'npm install --prefix ' + place + ' node-' + system + '@' + LOCKED.version
  return 'This command adds one next to upstart-peer, which then uses it:\n    ' + command
}

/** Half of a start is compiling: what was compiled before is taken from there (SPEC D28). */
function keepCompiled(place) {
  if (process.env.NODE_COMPILE_CACHE !== undefined || module.getCompileCacheDir() !== undefined) return
  try {
    const directory = place()
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const { uid, mode } = statSync(directory)
    // What others can write there would run here.
    if (process.getuid !== undefined && uid === process.getuid() && (mode & 0o022) === 0)
      module.enableCompileCache(directory)
  } catch {
    // Nowhere to keep it: a start takes longer, and nothing else changes.
    return
  }
}
