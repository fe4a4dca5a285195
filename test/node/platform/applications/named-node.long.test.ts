/** SPEC Y37: an application with a native module runs on Node.js 22, under a peer on a later one. */
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, realpathSync } from 'node:fs'
import { join, normalize, relative } from 'node:path'
import { promisify } from 'node:util'
import { findProgram } from '../../../../node/base/os/processes.ts'
import { until } from '../../../harness/fleet.ts'
import { ReleaseFleet } from '../../../harness/release-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const INSTALLATION = '/opt/node-22'
const NODE = `${INSTALLATION}/bin/node`
const FLAGS = ['--allow', INSTALLATION]
const NEEDS = `needs: { files: [${INSTALLATION}] }\n`
const OF_HOST = `node: { version: 22, path: ${NODE} }\n${NEEDS}`
const BUILD = 'build: sh build.sh\n'
const SETTINGS = `name: Shop
command: node main.cjs serve
workers: { jobs: node main.cjs work }
migrate: node main.cjs migrate
revert: node main.cjs revert
health: node -e "require('./built/addon.node')"
include: [built]
data: [runs]
hosts: each
schedule: { when: immediately, constraints: [] }
rehearse: all
`

const FILES = {
  '.gitignore': 'built\n',
  // Unlike a module for Node-API, this one loads only on the major version whose headers it was built with.
  'addon.cc': `#include <node.h>
NODE_MODULE_INIT() {
  v8::Isolate* isolate = v8::Isolate::GetCurrent();
  exports->Set(context, 0, v8::Integer::New(isolate, NODE_MAJOR_VERSION)).Check();
}
`,
  'build.sh': `mkdir -p built
headers=$(dirname "$(command -v node)")/../include/node
test -f built/addon.node || c++ -std=c++20 -shared -fPIC -DBUILDING_NODE_EXTENSION -I"$headers" addon.cc -o built/addon.node
`
}

/** Each command records its Node.js in the data, and the service responds with those records. */
const main = (release: string): string => `const fs = require('node:fs')
const major = require('./built/addon.node')[0]
const role = process.argv[2]
fs.writeFileSync('runs/${release}-' + role, major + ' ' + process.execPath)
if (role === 'work') setInterval(() => {}, 1000)
if (role === 'serve') require('node:http').createServer((_, response) => {
  const runs = fs.readdirSync('runs').map((name) => [name, fs.readFileSync('runs/' + name, 'utf8')])
  response.end(JSON.stringify({ release: '${release}', node: process.execPath, run, ...Object.fromEntries(runs) }))
}).listen(process.env.PORT)
const run = Math.random()
`

describe('an application that names its Node.js', function () {
  this.timeout(900_000)
  let fleet: ReleaseFleet
  const environment = { ...process.env }

  beforeEach(async () => {
    fleet = await ReleaseFleet.start()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    await fleet.stop(fleet.first)
    fleet.first = await fleet.startHost('first', { flags: FLAGS, keep: '1h' })
  })
  afterEach(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet?.close()
  })

  async function run([command, ...args]: string[], isSuccess = true): Promise<string> {
    const words = [command!, ...fleet.access, '--sign', fleet.path('me'), ...args]
    const { code, out, error } = await inProcess(fleet.app.directory, words, 'upstart')
    assert.equal(code === 0, isSuccess, error + out)
    return error + out
  }
  function deploy(release: string, keys: string, isSuccess = true): Promise<string> {
    fleet.app.commit(release, { ...FILES, 'main.cjs': main(release), 'upstart-service.yaml': SETTINGS + keys })
    return run(['deploy'], isSuccess)
  }
  const ask = async (): Promise<Record<string, string>> => JSON.parse(await fleet.ask(fleet.first))
  async function assertRan(names: string[], node: RegExp): Promise<void> {
    for (const name of names) {
      await until(`${name} has run`, async () => Boolean((await ask())[name]), 120_000)
      assert.match((await ask())[name]!, node, name)
    }
  }

  it('Y37: the build and all commands get Node.js 22, from the host, from a release, and after its rollback', async function () {
    if (!existsSync(NODE) || findProgram('c++') === null) return this.skip() // lacks: Node.js 22 in /opt/node-22 or a C++ compiler
    await deploy('a', `${OF_HOST}${BUILD}migrateOnce: node main.cjs once\ndatabase: none`)
    assert.equal((await fleet.status()).peers[0]!.nodeVersion, process.versions.node)
    assert.throws(() => process.dlopen({ exports: {} }, fleet.app.path('built/addon.node')), {
      code: 'ERR_DLOPEN_FAILED'
    })
    const task = ['run', '--data', fleet.path('first'), 'Shop', '--', 'node', 'main.cjs', 'task']
    await promisify(execFile)(process.execPath, [join(import.meta.dirname, '../../../../node/bin/upstart.js'), ...task])
    await assertRan(['a-migrate', 'a-serve', 'a-work', 'a-task'], /^22 \/opt\/node-22\//)

    const libraries = execFileSync('ldd', [NODE], { encoding: 'utf8' }).match(/\/opt\/\S+/g) ?? []
    for (const file of [NODE, ...libraries.map(normalize)])
      cpSync(realpathSync(file), join(fleet.app.path('built'), relative(INSTALLATION, file)))
    await deploy('b', `node: { version: 22, path: built/bin/node }\n${BUILD}`)
    assert.equal((await ask())['release'], 'b')
    await assertRan(['b-work'], /built/)
    await run(['undo', '-o', fleet.path('undo.upgrade')])
    await until('the rollback serves', async () => (await ask())['release'] === 'a', 600_000)
    await assertRan(['b-migrate', 'b-serve', 'b-revert'], /^22 .*\/built\/bin\/node$/)
    assert.partialDeepStrictEqual(await ask(), { release: 'a', node: NODE })
  })

  /** Deploys a service whose release has a launcher of this test's own Node.js, so that it needs no other installation. */
  function deployPlain(keys: string, isSuccess = true): Promise<string> {
    fleet.app.write({ 'bin/node': `#!/bin/sh\nexec ${process.execPath} "$@"\n` })
    chmodSync(fleet.app.path('bin/node'), 0o755)
    const server = `const run = String(Math.random()); require('node:http').createServer((_, out) => out.end(run)).listen(process.env.PORT)`
    fleet.app.commit('Change', { 'server.cjs': server, 'upstart-service.yaml': fleet.settings + keys })
    return run(['deploy'], isSuccess)
  }
  const shipped = `node: { version: ${Number.parseInt(process.versions.node, 10)}, path: bin/node }\n`

  it('Y37: a missing Node.js or another version stops the release, and not the service', async () => {
    await deployPlain(shipped)
    const before = await ask()
    const other = 'node: { version: 7, path: bin/node }\n'
    assert.match(await deployPlain(other + BUILD, false), /"build" needs Node\.js 7/)
    assert.match(await deployPlain('node: { version: 22, path: none/node }', false), /none\/node does not exist/)
    assert.match(await deployPlain(other, false), /bin\/node reports v\d/)
    assert.match(await deployPlain('node: { version: 22, path: /usr/none/node }', false), /none\/node is missing/)
    assert.equal(await ask(), before)
  })
})
