/** Checks `examples/libp2p` as a user has it: with the installed package, and with another copy of libp2p than the package's. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { manifestOf, ROOT } from '../../scripts/package-sources.ts'
import { PROJECT, packExample } from './project.ts'

const OUTPUT = `/chat/1.0.0 "Hello": stored
/chat/1.0.0 "Still here": stored
/chat/2.0.0 "#cats Meow": stored
/chat/2.0.0 "No room": malformed
the stranger in lobby: Hello
the stranger in lobby: Still here
the stranger in cats: Meow
`
const TSC = [
  ...['--ignoreConfig', '--strict', '--noEmit', '--target', 'es2024', '--module', 'nodenext', '--types', 'node'],
  ...['--allowImportingTsExtensions', '--singleThreaded']
]

/** The declarations of yamux and libp2p have errors of their own, but `--skipLibCheck` would skip the package's declarations too. */
const IN_OTHER_PACKAGE = /^node_modules\/(?!upstart-peer\/dist\/)\S+\.d\.ts\(/

function listTypeErrors(...files: string[]): string[] {
  const tsc = join(ROOT, 'node_modules/.bin/tsc')
  const { status, stdout, stderr } = spawnSync(tsc, [...TSC, ...files], { cwd: PROJECT, encoding: 'utf8' })
  const errors = stdout.split(/\n(?! )/).filter((error) => error !== '')
  assert.ok(status === 0 || errors.length > 0, `tsc did not run: ${stderr}`)
  return errors.filter((error) => !IN_OTHER_PACKAGE.test(error))
}

/** Returns the command lines of the processes that name a directory. Every child of a peer names its data directory. */
function listProcesses(directory: string): string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')
      } catch {
        return '' // The process has exited.
      }
    })
    .filter((line) => line.includes(basename(directory)))
}

export async function checkExample(): Promise<string> {
  const [own, ours] = ['', 'node_modules/upstart-peer'].map(
    (owner) => manifestOf(join(PROJECT, owner, 'node_modules/libp2p')).version
  )
  assert.notEqual(own, ours)
  assert.deepEqual(listTypeErrors('libp2p/main.ts', 'helia-node.ts'), [])

  const directory = mkdtempSync(join(PROJECT, 'example-'))
  await packExample(directory, '../libp2p', false)
  const example = spawn(process.execPath, ['../libp2p/main.ts'], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: 180_000,
    killSignal: 'SIGKILL'
  })
  let children = 0
  let printedAtMs = 0
  example.stdout.once('data', () => {
    children = listProcesses(directory).length
  })
  example.stdout.on('data', () => {
    printedAtMs = performance.now()
  })
  const output = text(example.stdout)
  assert.deepEqual(await once(example, 'exit'), [0, null])
  const exitMs = Math.round(performance.now() - printedAtMs)
  assert.deepEqual(listProcesses(directory), [])
  assert.equal(await output, OUTPUT)
  assert.ok(children > 0, 'the search for children found none while the example ran')
  return `passes tsc --strict, and runs on libp2p ${own} while the package has ${ours}. It exited ${exitMs} ms after its last line, and left none of its ${children} children.`
}
