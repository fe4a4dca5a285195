/**
 * Freezes the release at a commit into `test/fixtures/releases`, where compatibility tests compare later releases with it (SPEC
 * J3). Usage: `scripts/freeze COMMIT NAME`
 *
 * `package.tar.zst` is the npm package of that commit, built from the commit's own lock file. It contains both programs, their
 * libraries, and the modules that other programs import. It runs wherever it is unpacked, without any installed packages.
 *
 * `stored.tar.zst` contains the data that a fleet of that release stored (see `test/rigs/release-fixtures/stored.ts`). It also
 * contains that release's output for the hand-written programs in `test/fixtures/release-programs`, which use its API.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { store } from './stored.ts'
import { packDirectory, packPackage } from './stored-archive.ts'

const [commit, name] = process.argv.slice(2)
if (commit === undefined || name === undefined) throw new Error('usage: scripts/freeze COMMIT NAME')

process.chdir(join(import.meta.dirname, '../../..'))
const directory = mkdtempSync(join(tmpdir(), 'freeze-'))
const sources = join(directory, 'sources')
const release = resolve('test/fixtures/releases', name)

const run = (command: string, ...args: string[]): string =>
  execFileSync(command, args, { cwd: sources, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })

/** Builds and installs the package. @returns the directory of the installed package */
function build(): string {
  mkdirSync(sources)
  const archive = execFileSync('git', ['archive', commit!], { maxBuffer: 2 ** 28 })
  execFileSync('tar', ['x', '-C', sources], { input: archive })
  run('npm', 'ci', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund')
  // The archive has no repository, so the build cannot find out which commit `--version` should print.
  process.env['UPSTART_COMMIT'] = execFileSync('git', ['rev-parse', `${commit}^{commit}`], { encoding: 'utf8' }).slice(
    0,
    8
  )
  // The package's `prepack` script runs the build.
  const packed = run('npm', 'pack', '--silent').trim().split('\n').at(-1)!
  const installed = join(sources, 'node_modules/upstart-peer')
  // In a checkout, this path is a symlink to the sources.
  rmSync(installed, { force: true })
  mkdirSync(installed)
  run('tar', 'xzf', packed, '--strip-components=1', '-C', installed)
  packPackage(join(sources, packed), release)
  return installed
}

/** Stores the schedules that the programs define. The programs import the build by its package name, as users' programs do. */
function define(stored: string): void {
  cpSync('test/fixtures/release-programs', join(sources, 'programs'), { recursive: true })
  const printed = "console.log(JSON.stringify((await import('./programs/schedules.ts')).default))"
  writeFileSync(join(stored, 'schedules.json'), run('node', '--input-type=module', '-e', printed))
}

async function storeWith(installed: string): Promise<void> {
  const stored = join(directory, 'stored')
  mkdirSync(stored)
  define(stored)
  const environment: Record<string, string> = {
    UPSTART_ROOT: 'root.json',
    UPSTART_TICKET: 'me.ticket',
    UPSTART_IDENTITY: 'me',
    UPSTART_PASSPHRASE: 'correct horse'
  }
  await store({ release: installed, directory: stored, environment }, sources)
  packDirectory(stored, release, 'stored')
}

try {
  mkdirSync(release, { recursive: true })
  await storeWith(build())
  process.stdout.write(`${release}\n`)
} finally {
  rmSync(directory, { recursive: true })
}
