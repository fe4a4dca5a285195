/** SPEC Y21: packing and running programs with packages, and services that write next to their code. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, cp, mkdir, readFile, readlink, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import type { LinkPlan } from '../../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../src/index.ts'
import { caller, Place, until, World } from '../../peer/processes/fixture.ts'

/** A service that keeps a counter in a file next to its code, and replaces that file atomically. */
const COUNTER = `
const { readFileSync, renameSync, writeFileSync } = require('node:fs')
const file = require('node:path').join(__dirname, 'count.json')
const { sum } = require('adder')
require('node:http').createServer((request, response) => {
  const count = Number(readFileSync(file, 'utf8'))
  if (request.url === '/add') {
    writeFileSync(file + '.new', String(sum(count, 1)))
    renameSync(file + '.new', file)
  }
  response.end(request.url === '/health' ? '' : readFileSync(file))
})`
const PACKAGE = 'service/node_modules/adder'

describe('files that are bundled as one archive', function () {
  this.timeout(60_000)
  let place: Place
  let world: World
  let host: ProcessHost
  let source: string
  const write = async (path: string, text: string): Promise<void> => {
    await mkdir(dirname(join(source, path)), { recursive: true })
    await writeFile(join(source, path), text)
  }
  beforeEach(async () => {
    place = new Place()
    world = new World()
    source = join(place.directory, 'v1')
    const codeDirectories = [join(place.directory, 'code')]
    host = new ProcessHost({ directory: join(place.directory, 'host'), codeDirectories })
    await write('service/counter.js', `${COUNTER}.listen(process.env.PORT)`)
    await write('service/count.json', '5')
    await write(`${PACKAGE}/package.json`, '{ "main": "a name (with spaces).js" }')
    await write(`${PACKAGE}/a name (with spaces).js`, 'exports.sum = (a, b) => a + b')
    await write(`${PACKAGE}/types.ts`, 'export type Sum = (a: number, b: number) => number')
    await write(`${PACKAGE}/bin/add`, '#!/bin/sh\n')
    await chmod(join(source, PACKAGE, 'bin/add'), 0o775)
    await mkdir(join(source, 'service/node_modules/.bin'))
    await symlink('../adder/bin/add', join(source, 'service/node_modules/.bin/add'))
  })
  afterEach(async () => {
    await host.close()
    place.remove()
  })

  async function build(more: Partial<ObjectCommand>, version = 1): Promise<LinkPlan> {
    const object: ObjectCommand = {
      command: ['node', 'counter.js'],
      methods: { add: 'mutator', count: 'observer' },
      ...more
    }
    const { classes, programs } = defineUpgrade({ version: 1, description: '', classes: { Count: { object } } })
    const bundle = join(place.directory, 'code', String(version))
    await mkdir(bundle, { recursive: true })
    for (const [path, bytes] of await buildModules(source, [classes[0]!.object], 'copied', programs)) {
      await mkdir(dirname(join(bundle, path)), { recursive: true })
      await writeFile(join(bundle, path), bytes)
    }
    const methods = { add: { kind: 'mutator' as const }, count: { kind: 'observer' as const } }
    const role = { className: 'Count', role: 'current' } as const
    return {
      version,
      ...role,
      module: join(bundle, classes[0]!.object),
      interface: { methods, calls: {} },
      intercepts: []
    }
  }
  async function start(link: LinkPlan, attempt = 1) {
    const object = await host.warm(place.plan(attempt, link), world)
    try {
      await object.start()
    } catch (error) {
      await object.kill()
      throw error
    }
    object.serve()
    return { object, call: caller(object) }
  }
  const service = { directory: './service', listen: 3456 } as const
  const state = (attempt: number, path = '') => join(place.attempt(attempt), 'files/object', path)

  it('Y21: in a sandbox, a service can listen on its hard-coded port and host name', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    await write('service/counter.js', `${COUNTER}.listen(3456, 'localhost')`)
    assert.equal(await (await start(await build(service))).call(1, 'add'), 6)
  })

  it('Y21: without a sandbox, the hard-coded port may be taken, and the error suggests a fix', async () => {
    await host.close()
    host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'none' })
    const listener = createServer().listen(0, '127.0.0.1')
    await once(listener, 'listening')
    const { port } = listener.address() as AddressInfo
    await write('service/counter.js', `${COUNTER}.listen(${port}, '127.0.0.1')`)
    const started = start(await build({ ...service, listen: port }))
    await assert.rejects(started, { message: /port \d+ .* PORT, .*bubblewrap/ }).finally(() => listener.close())
  })

  it('Y21: a service writes next to its code, and its next version keeps the data', async () => {
    await symlink('counter.js', join(source, 'service/newest'))
    const first = await build(service)
    const { object, call } = await start(first)
    assert.equal(await call(1, 'add'), 6)
    await object.kill()
    const again = await start(first)
    assert.equal(await again.call(1, 'add'), 7)
    await again.object.stop(1000)

    await write('service/counter.js', `${COUNTER.replace('1)', '10)')}.listen(process.env.PORT)`)
    await write('service/more.js', '')
    await rm(join(source, PACKAGE, 'types.ts'))
    const second = await build(service, 2)
    const transform = await host.warmTransform(place.transform(null, 1, 2))
    await transform.run(() => undefined)
    // Imitate a migration that copies the state with "cpSync".
    await rm(state(2, 'newest'))
    await symlink(state(1, 'counter.js'), state(2, 'newest'))
    const next = await start(second, 2)
    assert.equal(await readlink(state(2, 'newest')), 'counter.js')
    assert.equal(await next.call(2, 'add'), 17)
    assert.ok(!existsSync(state(2, 'node_modules/adder/types.ts')), 'packages are those of the new version')
    await next.object.stop(1000)
    assert.equal(await readFile(state(1, 'count.json'), 'utf8'), '7', 'the old state stays as it was')
  })

  /**
   * Stops a service right after it has responded.
   * @param save code that schedules a later call of `save`
   * @returns what the service has stored
   */
  async function storedBy(save: string, more: Partial<ObjectCommand> = {}): Promise<string> {
    const server = `const save = () => require('node:fs').writeFileSync('count.json', '6')
require('node:http').createServer((request, response) => response.end('6', () => { if (request.url === '/add') ${save} }))`
    await write('service/counter.js', `${server}.listen(process.env.PORT)`)
    const { object, call } = await start(await build({ ...service, ...more }))
    assert.equal(await call(1, 'add'), 6)
    await object.stop(1000)
    return await readFile(state(1, 'count.json'), 'utf8')
  }

  it('Y3: a service that writes after responding is stopped only once it and its children are idle', async () => {
    const work = `for (const end = Date.now() + 100; Date.now() < end; ); save()`
    assert.equal(
      await storedBy(`{ ${work} }`, { command: ['sh', '-c', 'node counter.js & trap "kill $!" TERM; wait'] }),
      '6'
    )
  })

  it('Y3: a service that stays busy is stopped anyway, with a log message', async () => {
    const said: string[] = []
    world.log = (message: string) => void said.push(message)
    assert.equal(await storedBy('for (;;);'), '5')
    assert.match(said.join(), /still busy/)
  })

  it('Y3: a service that writes on a timer gets the time that `writesWithin` specifies', async () => {
    assert.equal(await storedBy('setTimeout(save, 200)', { writesWithin: '1s' }), '6')
    await assert.rejects(build({ ...service, writesWithin: '1m' }), {
      name: 'Malformed',
      message: /writesWithin: .* 3s/
    })
  })

  it('Y21: obsolete files are removed, files of the service are kept, and a file that both changed is an error', async () => {
    await write('service/old.js', '')
    await write('service/settings.json', 'first')
    const { object } = await start(await build(service))
    await writeFile(state(1, 'log'), 'written by the service')
    await object.stop(1000)
    await rm(join(source, 'service/old.js'))
    const second = await start(await build(service, 2))
    await second.object.stop(1000)
    assert.ok(!existsSync(state(1, 'old.js')))
    assert.equal(await readFile(state(1, 'log'), 'utf8'), 'written by the service')

    await writeFile(state(1, 'settings.json'), 'of the service')
    await write('service/settings.json', 'second')
    await assert.rejects(start(await build(service, 3)), /settings\.json .* "exclude"/)
    const excluded = await start(await build({ ...service, exclude: ['settings.json', 'types.ts'] }, 4))
    await excluded.object.stop(1000)
    assert.equal(await readFile(state(1, 'settings.json'), 'utf8'), 'of the service')
  })

  it('the archive is unpacked once, with modes and symlinks, and again after an interrupted unpacking', async () => {
    const link = await build(service)
    const first = await start(link)
    const [unpacked, complete] = ['files', 'complete'].map((name) => join(`${state(1)}`, `../object.packed/${name}`))
    await until('they are durable', () => existsSync(complete!))
    await first.object.stop(1000)
    const file = join(unpacked!, 'node_modules/adder/bin/add')
    const { ino, mode } = await stat(file)
    assert.equal(mode & 0o777, 0o755)
    assert.equal(await readlink(join(unpacked!, 'node_modules/.bin/add')), '../adder/bin/add')
    const second = await start(link)
    await second.object.stop(1000)
    assert.equal((await stat(file)).ino, ino, 'not unpacked again')

    await rm(complete!)
    await writeFile(join(unpacked!, 'node_modules/adder/a name (with spaces).js'), '')
    const third = await start(link)
    assert.equal(await third.call(1, 'add'), 6)
  })

  it('any program can have packages, and its own files are copied for each start', async () => {
    await cp(join(source, 'service'), source, { recursive: true })
    await write('count.ts', 'export const step: number = 1')
    const typed = COUNTER.replace(/const (\{.*?\}) = require\((.*?)\)/g, 'import $1 from $2').replace('1)', 'step)')
    await write('counter.ts', `import { step } from './count.ts'${typed}.listen(process.env.UPSTART_SOCKET)`)
    const link = await build({ command: ['node', './counter.ts'], files: ['./node_modules', './count.json'] })
    const { object, call } = await start(link)
    assert.equal(await call(1, 'add'), 6)
    await object.stop(1000)
    assert.equal(await (await start(link)).call(1, 'add'), 6)
  })
})
