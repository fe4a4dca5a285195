/** Installs the package by its git URL, in which case npm builds it in a clone. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '../harness/removal.ts'
import { copyLibraries, copySources, FLAGS, type Lock, lockOf, manifestOf, ROOT, UNREACHED } from './package-sources.ts'

/** The development dependencies that the build does not need. Without this filter, npm would install them into its clone. */
const UNBUILT = /^(@biomejs\/|@grpc\/|@libp2p\/tls|@types\/mocha|axe-core|s3rver|mocha|playwright-core)/

/** The repository's lock file specifies the Node that is running this test. */
function makeRepository(directory: string): void {
  copySources(directory, ({ devDependencies }) => ({
    devDependencies: Object.fromEntries(Object.entries(devDependencies).filter(([name]) => !UNBUILT.test(name)))
  }))
  writeFileSync(join(directory, 'package-lock.json'), JSON.stringify(lockWithAddresses()))
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b', ...args], { cwd: directory })
  git('init', '--quiet')
  git('add', '--all')
  git('commit', '--quiet', '--message', 'all')
}

/** If the lock file has all download URLs, npm uses its cache. Otherwise it queries the registry for each package. */
function lockWithAddresses(): Lock {
  const lock = lockOf(ROOT)
  const registry = execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8' }).trim()
  for (const [path, one] of Object.entries(lock.packages)) {
    const name = one.name ?? path.split('node_modules/').at(-1)!
    if (path.startsWith('node_modules/') && !one.link)
      one.resolved = `${registry}${name}/-/${name.split('/').at(-1)}-${one.version}.tgz`
  }
  return lock
}

describe('the package, installed by its git URL', function () {
  this.timeout(400_000)
  const directory = mkdtempSync(join(tmpdir(), 'package-'))
  after(() => removeDirectory(directory))

  it('is built, and runs', function () {
    const repository = join(directory, 'repository')
    const project = join(directory, 'project')
    makeRepository(repository)
    mkdirSync(project)
    copyLibraries(project)
    const args = ['install', ...FLAGS, `git+file://${repository}`]
    const { status, stderr } = spawnSync('npm', args, { cwd: project, encoding: 'utf8' })
    if (status !== 0 && UNREACHED.test(stderr)) return this.skip() // lacks: a registry, or npm's cache of these packages
    assert.equal(status, 0, stderr)
    const said = execFileSync(join(project, 'node_modules/.bin/upstart'), ['--version'], { encoding: 'utf8' })
    const commit = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: repository, encoding: 'utf8' }).slice(0, 8)
    assert.equal(said.trim(), `${manifestOf(ROOT).version}+${commit}`)
  })
})
