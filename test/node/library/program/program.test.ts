/** SPEC Y: packed programs, running in the host's processes. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import { decode } from '../../../../node/base/encoding/cbor.ts'
import { startTimeOf, unlessGone } from '../../../../node/base/os/processes.ts'
import type { LinkPlan } from '../../../../node/peer/process-protocol/host.ts'
import { Interrupted } from '../../../../node/peer/processes/hosted-process.ts'
import { ProcessRecords } from '../../../../node/peer/processes/orphans.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../src/index.ts'
import { caller, Place, until, World } from '../../peer/processes/fixture.ts'
import { linkOf, METHODS, SOURCE } from './fixture.ts'

/** The id of the process whose command line ends with these words. */
const findProcess = (words: string): number | undefined =>
  readdirSync('/proc')
    .map(Number)
    .find((pid) => {
      if (!(pid > 0)) return false
      const line = unlessGone(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? ''
      return line.replaceAll('\0', ' ').trimEnd().endsWith(words)
    })

describe('programs as objects', function () {
  this.timeout(60_000)
  let place: Place
  let world: World
  let host: ProcessHost
  beforeEach(() => {
    place = new Place()
    world = new World()
    // Use the sandbox if it is available, to test that a program finds everything that it needs inside it.
    host = new ProcessHost({
      directory: join(place.directory, 'host'),
      codeDirectories: [join(place.directory, 'bundle')]
    })
  })
  afterEach(async () => {
    await host.close()
    place.remove()
  })

  const start = async (more: Partial<ObjectCommand> = {}) => {
    const link = await linkOf(place, { command: ['node', './server.ts'], methods: METHODS, ...more })
    const object = await host.warm(place.plan(1, link), world)
    await object.start()
    object.serve()
    return object
  }

  it('the environment contains the paths of the state and the socket, but no variables of the daemon', async () => {
    const object = await start()
    const call = caller(object)
    const environment = await call(1, 'environment')
    const expected = ['HOME', 'LANG', 'PATH', 'TMPDIR', 'UPSTART_GROUP', 'UPSTART_PEER', 'UPSTART_SOCKET']
    assert.deepEqual(Object.keys(environment).sort(), [...expected, 'UPSTART_STATE', 'UPSTART_VERSION'])
    await call(1, 'set', { a: [1, null, 'ä'] })
    assert.deepEqual(await call(1, 'get'), { a: [1, null, 'ä'] })
    assert.match(await call(1, 'id'), /^call-/)
    await object.stop(1000)
    assert.ok(existsSync(join(environment.UPSTART_STATE, 'stopped')), 'SIGTERM lets it end by itself')
    assert.ok(!existsSync(environment.HOME), 'its directory goes with it')
  })

  it('the end of a burst of output arrives although the program exits right after it', async () => {
    const server = `require('http').createServer(({ url }, response) => {
      if (url !== '/die') return response.end()
      process.stdout.write('line\\n'.repeat(50_000) + 'the last line\\n', () => process.exit(3))
    }).listen(process.env.UPSTART_SOCKET)`
    const object = await start({ command: ['node', '-e', server] })
    await assert.rejects(caller(object)(1, 'die'), { name: 'OutcomeUnknown' })
    await object.ended
    assert.ok(world.said.some(([text]) => text === 'the last line'))
  })

  it('a command can serve as the health check', async () => {
    const health = [
      'sh',
      '-c',
      'test -S $UPSTART_SOCKET && test ! -e $UPSTART_STATE/value || { echo it is full >&2; exit 3; }'
    ]
    const object = await start({ health })
    await object.health()
    await caller(object)(1, 'set', 'something')
    await assert.rejects(object.health(), { message: /sh exited with code 3: it is full/ })
  })

  it('Y9 only the host can list and abort the requests in progress', async () => {
    const call = caller(await start({ http: true }))
    for (const step of ['drain', 'cut'])
      await assert.rejects(call(1, 'http', { step }), { name: 'Forbidden' }, `${step} by a caller`)
  })

  it('the caller receives the error message of the program, regardless of the content type', async () => {
    const call = caller(await start())
    for (const [body, told] of [
      ['', /HTTP status 500/],
      ['null', /HTTP status 500|null/],
      ['out of stock', /out of stock/],
      ['{"title":"Sold"}', /Sold/]
    ] as const)
      await assert.rejects(call(1, 'fail', body), { name: 'ApplicationError', message: told })
  })

  it('a program can listen on a port instead of a socket', async () => {
    const call = caller(await start({ listen: 'port' }))
    await call(1, 'set', 7)
    assert.equal(await call(1, 'get'), 7)
  })

  it('a program can start before its state is ready', async () => {
    const made = await linkOf(place, { command: ['node', './early.ts'], methods: { get: 'observer' }, early: true })
    const link: LinkPlan = { ...made, interface: { methods: { get: { kind: 'observer' } }, calls: {} } }
    const plan = place.plan(1, link)
    const object = await host.warm(plan, world)
    const startedAt = Date.now()
    // Write the files that a migration would produce in the meantime.
    const state = join(plan.attemptDirectory, 'files/object')
    await mkdir(state, { recursive: true })
    await writeFile(join(state, 'value'), 'made')
    await object.start()
    object.serve()
    const [value, begunAt] = await caller(object)(1, 'get')
    assert.equal(value, 'made')
    assert.ok(begunAt <= startedAt, 'the program ran before')
    await object.stop(1000)
    const empty = await host.warm(place.plan(2, link), world)
    await assert.rejects(empty.start(), /POST \/start with status 500: there is no value/)
    const directory: ObjectCommand = { command: ['node', 'a.js'], directory: './a', http: true, early: true }
    await assert.rejects(linkOf(place, directory), { name: 'Malformed', message: /"directory".*"early"/ })
  })

  it('each failure has an error name and a specific message', async () => {
    const call = caller(await start())
    await assert.rejects(call(1, 'refuse'), { name: 'ApplicationError', message: /not today/ })
    await assert.rejects(call(1, 'odd'), { name: 'ApplicationError', message: /JSON: <html>/ })
    await assert.rejects(call(1, 'set', { a: [new Date(0)] }), {
      name: 'ApplicationError',
      message: /arguments\[0\]\.a\[0\] is a Date/
    })
    await assert.rejects(call(1, 'latin'), { name: 'ApplicationError', message: /POST \/latin .* not valid utf-8/ })
  })

  it('a program calls other objects in the context of the call that it is serving', async () => {
    const call = caller(await start({ calls: { Other: 3 } }))
    for (const isNamed of [true, false]) {
      assert.equal(await call(1, 'ask', isNamed), null)
      const { class: asked, version, method, args, callId, held } = world.asked.at(-1)!
      assert.deepEqual([asked, version, method, held], ['Other', 3, 'look', true])
      assert.deepEqual(decode((args as unknown as { bytes: Uint8Array }).bytes), ['there'])
      assert.equal(callId, `call-${isNamed ? 1 : 2}.1`)
    }
  })

  it('Y1 an invalid program definition is rejected, and the error names the field', async () => {
    const wrong: [object: object, message: RegExp][] = [
      [{ command: ['x'] }, /Value\.object: .*"methods"/],
      [{ command: 'x y', methods: METHODS }, /Value\.object\.command: /],
      [{ command: ['x'], methods: { get: 'observer', set: 'mutant' } }, /Value\.object\.methods\.set: /],
      [{ command: ['x'], methods: { http: 'observer' } }, /"http: true"/]
    ]
    for (const [object, message] of wrong) {
      const define = () =>
        defineUpgrade({ version: 1, description: '', classes: { Value: { object: object as ObjectCommand } } })
      assert.throws(define, { name: 'Malformed', message })
    }
    await assert.rejects(linkOf(place, { command: ['node', './sever.ts'], methods: METHODS }), {
      name: 'Usage',
      message: /\.\/sever\.ts .*upgrade\.ts/
    })
  })

  it('Y3 the object fails when its program exits, and reports the last output', async () => {
    const object = await start()
    await assert.rejects(caller(object)(1, 'die'), { name: 'OutcomeUnknown' })
    assert.match(await object.ended, /exited with code 3: the program has had enough/)
  })

  it('Y3 a program that cannot start reports the reason', async () => {
    await assert.rejects(start({ command: ['node', './server.ts', 'fail'] }), /code 4: there is no way to start/)
  })

  it('Y3 a missing executable is reported before the old version would stop', async () => {
    const link = await linkOf(place, { command: ['no-such-program'], methods: METHODS })
    await assert.rejects(host.warm(place.plan(1, link), world), /no-such-program, which is missing/)
  })

  it('the missing interpreter of a migration is reported before the old version would stop', async () => {
    const bundle = join(place.directory, 'bundle')
    await mkdir(bundle)
    await writeFile(join(bundle, 'migrate'), '#!/usr/bin/env no-such-language\n')
    const module = join(bundle, 'transform.js')
    const programs = { './transform.js': { role: 'transform' as const, command: ['./migrate'], files: [] } }
    for (const [path, bytes] of await buildModules(bundle, ['./transform.js'], 'copied', programs))
      await writeFile(join(bundle, path), bytes)
    await assert.rejects(host.warmTransform({ ...place.transform(null, 1, 2), module }), /no-such-language/)
  })

  for (const sandbox of ['none', 'auto'] as const)
    describe(`killed from outside, sandbox ${sandbox}${sandbox === 'none' ? '' : ' @long'}`, () => {
      beforeEach(function () {
        if (process.platform !== 'linux') this.skip() // lacks: proc, by which the program is found
        host = new ProcessHost({
          directory: join(place.directory, 'host'),
          codeDirectories: [join(place.directory, 'bundle')],
          sandbox
        })
      })
      /** Kills the process that has exactly these words at the end of its command line. */
      const kill = async (words: string, signal: NodeJS.Signals = 'SIGKILL') => {
        let found: number | undefined
        await until(`${words} runs`, () => {
          found = findProcess(words)
          return found !== undefined
        })
        process.kill(found!, signal)
      }
      const token = () => `${process.pid}-${Math.random()}`

      for (const [signal, interrupted, title] of [
        ['SIGKILL', true, 'a kill while the program is serving counts as an interruption'],
        // The program handles this signal and exits with 0.
        ['SIGTERM', false, 'an exit with code 0 while the program is serving counts as a crash']
      ] as const)
        it(`L20 ${title}`, async () => {
          const name = token()
          const object = await start({ command: ['node', './server.ts', name] })
          await kill(`./server.js ${name}`, signal)
          await object.ended
          assert.equal(object.interrupted, interrupted)
          await until('its directory is gone', () => workDirectories().length === 0)
        })

      it('L20 a kill also counts as an interruption if the program runs under a shell that survives', async () => {
        const name = token()
        const object = await start({
          command: ['sh', '-c', `node ./server.js ${name}; exit $?`],
          files: ['./server.ts']
        })
        await kill(`./server.js ${name}`)
        assert.match(await object.ended, /code 137/)
        assert.equal(object.interrupted, true)
      })

      it('L20 a kill during the start counts as an interruption', async () => {
        const name = token()
        const starting = assert.rejects(start({ command: ['node', './server.ts', 'sleep', name] }), Interrupted)
        await kill(`./server.js sleep ${name}`)
        await starting
        await until('its directory is gone', () => workDirectories().length === 0)
      })

      it('L20 a killed health command does not count against the version', async () => {
        const name = token()
        const health = [
          'sh',
          '-c',
          `test -S $UPSTART_SOCKET && test ! -e $UPSTART_STATE/value || exec sleep 4.${name.replace(/\D/g, '')}`
        ]
        const object = await start({ health })
        await caller(object)(1, 'set', 'something')
        const checked = assert.rejects(object.health(), { name: 'NotStarted', message: /SIGKILL/ })
        await kill(`sleep 4.${name.replace(/\D/g, '')}`)
        await checked
      })

      it('L20 a killed migration counts as interrupted', async () => {
        const old = await start()
        await old.stop(1000)
        const name = token()
        const module = join(place.directory, 'bundle', 'transform.js')
        const command = ['sh', '-c', `exec sleep 9.${name.replace(/\D/g, '')}`]
        const programs = { './transform.js': { role: 'transform' as const, command, files: [] } }
        for (const [, bytes] of await buildModules(SOURCE, ['./transform.js'], 'copied', programs))
          await writeFile(module, bytes)
        const transform = await host.warmTransform({ ...place.transform(null, 1, 2), module })
        const running = assert.rejects(
          transform.run(() => undefined),
          Interrupted
        )
        await kill(`sleep 9.${name.replace(/\D/g, '')}`)
        await running
        await until('its directory is gone', () => workDirectories().length === 0)
      })

      it('H5 the background processes of a program are terminated with it', async () => {
        const name = token().replace(/\D/g, '')
        const command = ['sh', '-c', `setsid sleep 600.${name} & exec node ./server.js`]
        const object = await start({ command, files: ['./server.ts'] })
        await until('it runs', () => findProcess(`sleep 600.${name}`) !== undefined)
        await object.kill()
        assert.equal(findProcess(`sleep 600.${name}`), undefined)
      })
    })

  const workDirectories = () => readdirSync(join(place.directory, 'host')).filter((one) => one.startsWith('work-'))

  it('H5 the next daemon terminates a program whose host was killed together with the previous daemon', async function () {
    if (process.platform !== 'linux') this.skip() // lacks: proc, by which one without its leader is found
    const leader = spawn('sh', ['-c', 'sleep 1000 & echo $!; wait'], {
      detached: true,
      stdio: ['ignore', 'pipe', 'ignore']
    })
    const [line] = await once(leader.stdout, 'data')
    const left = Number(line)
    const records = new ProcessRecords(join(place.directory, 'processes'))
    await records.add(leader.pid!)
    leader.kill('SIGKILL')
    await until('the leader is gone', async () => (await startTimeOf(leader.pid!)) === null)
    assert.notEqual(await startTimeOf(left), null)
    assert.equal(await records.end(), 1)
    assert.equal(await startTimeOf(left), null)
  })
})
