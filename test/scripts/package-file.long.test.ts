import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { removeDirectory } from '../harness/removal.ts'
import { testFleet } from '../src/upgrade/fleet.ts'
import { copyLibraries, copySources, FLAGS, manifestOf, ROOT, UNREACHED } from './package-sources.ts'

/** The bounds keep tests, sources and libraries that are already bundled out of the package. */
const MOST_BYTES = 7_000_000
const MOST_UNPACKED_BYTES = 24_700_000

interface Packed {
  filename: string
  size: number
  unpackedSize: number
  files: { path: string }[]
}

describe('the package, installed as a file', function () {
  this.timeout(400_000)
  let directory: string
  let project: string
  let packed: Packed
  let daemon: ChildProcess | undefined

  const run = (program: string, args: string[], cwd = project): string => {
    const { status, stdout, stderr } = spawnSync(program, args, { cwd, encoding: 'utf8', maxBuffer: 2 ** 26 })
    assert.equal(status, 0, `${program} ${args.join(' ')}: ${stderr}${stdout}`)
    return stdout
  }
  const upstart = (...args: string[]) => run(join(project, 'node_modules/.bin/upstart'), args)

  before(function () {
    directory = mkdtempSync(join(tmpdir(), 'package-'))
    const repository = join(directory, 'repository')
    copySources(repository)
    symlinkSync(join(ROOT, 'node_modules'), join(repository, 'node_modules'))
    ;[packed] = JSON.parse(run('npm', ['pack', '--json', '--pack-destination', directory], repository)) as [Packed]
    project = join(directory, 'project')
    mkdirSync(project)
    copyLibraries(project)
    const args = ['install', ...FLAGS, join(directory, packed.filename)]
    const { status, stderr } = spawnSync('npm', args, { cwd: project, encoding: 'utf8' })
    if (status !== 0 && UNREACHED.test(stderr)) return this.skip() // lacks: a registry, or npm's cache of these packages
    assert.equal(status, 0, stderr)
  })
  after(async () => {
    if (daemon !== undefined && daemon.exitCode === null) {
      const exit = once(daemon, 'exit')
      daemon.kill('SIGKILL')
      await exit
    }
    removeDirectory(directory)
  })

  it('contains the build, the libraries, the manual and the deployment files, and is small', () => {
    const folders = new Set(packed.files.map(({ path }) => path.split('/').slice(0, 2).join('/')))
    const pages = [...folders].filter((path) => path.startsWith('docs/'))
    assert.ok(packed.files.some(({ path }) => path === 'docs/reference/concepts.md'))
    assert.deepEqual(
      [...folders].filter((path) => !pages.includes(path)).sort(),
      [
        ...['CHANGELOG.md', 'LICENSE', 'README.md', 'dist/libraries', 'dist/node', 'dist/sim', 'dist/src'],
        ...['dist/commit', 'dist/lock.json'],
        ...['examples/recipes', 'node/bin', 'package.json', 'scripts/deploy', 'sim/scenarios']
      ].sort()
    )
    assert.ok(packed.size < MOST_BYTES, `${packed.size} bytes packed`)
    assert.ok(packed.unpackedSize < MOST_UNPACKED_BYTES, `${packed.unpackedSize} bytes unpacked`)
  })

  it('the simulator runs without the tools of the tests, and knows its release', () => {
    assert.ok(!packed.files.some(({ path }) => /^dist\/sim\/(swarm|toy)\//.test(path)))
    const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
    assert.equal(JSON.parse(upstart('sim', '--peers', '2', '--json')).inputs.release, version)
  })

  it('the paths that installed units and remote scripts name still run their programs', () => {
    const pathOf = (module: string) => join(project, 'node_modules/upstart-peer/dist/node', `${module}.js`)
    const start = (module: string, args: string[] = [], input = '') =>
      spawnSync(process.execPath, [pathOf(module), ...args], { encoding: 'utf8', input })
    assert.match(start('patching/main', ['unknown']).stderr, /does not know the step unknown/)
    assert.match(start('daemon/privileged-ports', [project]).stderr, /a port below 1024 could not be bound/)
    assert.deepEqual([start('agent/main').status, start('agent/main').stderr], [0, ''])
    const listed = `console.log(Object.keys(await import('${pathOf('library/program/host-variables')}')))`
    assert.match(run(process.execPath, ['--input-type=module', '--eval', listed]), /hostVariables/)
    // The timer would patch this machine, so its path is only resolved.
    const timer = pathOf('cli/local/patch-timer-main')
    const [, target] = /'(.+)'/.exec(readFileSync(timer, 'utf8'))!
    assert.equal(join(timer, '..', target!), pathOf('cli/on-host/patch-timer-main'))
    assert.ok(existsSync(pathOf('cli/on-host/patch-timer-main')))
  })

  it('every entry point has types and code', () => {
    const names = Object.keys(manifestOf(ROOT).exports).map((path) => path.replace('.', 'upstart-peer'))
    const lines = names.map((name, at) => `import * as entry${at} from '${name}'`)
    const counts = names.map((_, at) => `Object.keys(entry${at}).length`)
    writeFileSync(join(project, 'use.mts'), `${lines.join('\n')}\nconsole.log(Math.min(${counts.join(', ')}))\n`)
    const options = ['--strict', '--noEmit', '--target', 'es2024', '--module', 'nodenext', '--types', 'node']
    run(join(ROOT, 'node_modules/.bin/tsc'), [...options, '--singleThreaded', 'use.mts'])
    assert.ok(Number(run(process.execPath, ['use.mts'])) > 0)
  })

  it('an example that is copied out of the clone can be packed', () => {
    cpSync(join(ROOT, 'examples/kv'), join(project, 'kv'), { recursive: true })
    upstart('keygen', 'me')
    upstart('root', 'new', '--open', '--root', 'me.pub', '--sign', 'me')
    const flags = ['--root', 'root.json', '--sign', 'me', '--no-check']
    upstart('pack', 'kv/v1', ...flags, '-o', 'v1.upgrade')
    upstart('pack', 'kv/v2', ...flags, '--parent', 'v1.upgrade', '-o', 'v2.upgrade')
    assert.ok(existsSync(join(project, 'v2.upgrade')))
    const { dependencies, devDependencies } = manifestOf(ROOT)
    for (const [name, version] of Object.entries(manifestOf(join(ROOT, 'examples/kv')).dependencies))
      assert.equal(version, dependencies[name] ?? devDependencies[name], name)
  })

  it('an installation in a clone builds nothing', () => {
    const clone = join(directory, 'repository')
    removeDirectory(join(clone, 'dist'))
    const { npm_package_resolved: _, ...environment } = process.env
    const { status, stderr } = spawnSync('scripts/prepare', { cwd: clone, env: environment, encoding: 'utf8' })
    assert.deepEqual([status, stderr, existsSync(join(clone, 'dist'))], [0, '', false])
  })

  it('a peer runs from the package with its dashboard, and a missing build is reported', async () => {
    const root = join(directory, 'root.json')
    writeFileSync(root, testFleet(0).rootBytes)
    const args = ['--data', join(directory, 'peer'), '--root', root]
    daemon = spawn(join(project, 'node_modules/.bin/upstart-peer'), args, { stdio: ['ignore', 'pipe', 'inherit'] })
    const [line] = (await once(createInterface({ input: daemon.stdout! }), 'line')) as [string]
    const { peer, addresses, http } = JSON.parse(line) as { peer: string; addresses: string[]; http: string }
    const page = await fetch(http)
    assert.deepEqual([page.status, page.headers.get('content-type')], [200, 'text/html; charset=utf-8'])
    const asked = upstart('status', '--root', root, '--peer', addresses[0]!, '--json')
    assert.equal((JSON.parse(asked) as { peer: string }).peer, peer)
    const exit = once(daemon, 'exit')
    daemon.kill('SIGTERM')
    assert.deepEqual(await exit, [0, null])
    removeDirectory(join(project, 'node_modules/upstart-peer/dist'))
    const lacking = spawnSync(join(project, 'node_modules/.bin/upstart'), ['--version'], { encoding: 'utf8' })
    assert.match(lacking.stderr, /--ignore-scripts/)
  })
})
