/**
 * The key `overlap` on real peers with the sandbox. The application shares the host's network, and reports its steps to the test,
 * which can hold any of them. Peer b only has a listener. The tests follow one application, so each depends on those before it.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { globSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer, request, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { type Daemon, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ask, BOUND_MS, Site, Traffic } from '../rehearsal/daemon/site.ts'

const SETTINGS = `name: Desk
command: node server.cjs
hosts: { label: desk=here }
needs: { network: true }
rehearse: none
schedule: { when: immediately, constraints: [] }
startsWithin: 10m
`
/** No request is cut off unless the test asks for that. */
const PATIENT = { UPSTART_PEER_DRAIN: '10m', UPSTART_TEST_SPEED: '4' }
const OVERLAP = 'overlap: true\n'
const WITH_WORKER = `${OVERLAP}workers: { jobs: node worker.cjs }\n`

/** A process calls itself by its release and a random suffix. */
const prelude = (release: string, control: number): string => `
const id = '${release}.' + Math.random().toString(36).slice(2)
const tell = (step) => fetch('http://127.0.0.1:${control}/' + step + '/' + id).then((response) => response.text())
`

const WORKER = `process.on('SIGTERM', () => tell('finish').then(() => process.exit()))
tell('work').then(() => setInterval(() => undefined, 1000))
`

/** Like Rails, the server refuses to start next to a pid file. */
const SERVER = `const fs = require('node:fs')
fs.writeFileSync('server.pid', String(process.pid), { flag: 'wx' })
process.on('SIGTERM', () => tell('stop').then(() => process.exit()))
async function serve(request, response) {
  if (request.url === '/events') {
    response.writeHead(200, { 'content-type': 'text/event-stream' })
    return setInterval(() => response.write('data: ' + id + '\\n\\n'), 50)
  }
  if (request.url.endsWith('slow')) await tell('slow').then(() => fs.appendFileSync('slow.log', id + '\\n'))
  if (request.url.startsWith('/write')) fs.writeFileSync('upload.png', '')
  if (request.url === '/crash') process.kill(process.pid, 'SIGKILL')
  response.end(id)
}
tell('start').then((order) => {
  if (order === 'fail') process.exit(1)
  if (order === 'die') process.kill(process.pid, 'SIGKILL')
  const listener = require('node:http').createServer(serve).listen(process.env.PORT, '127.0.0.1')
  listener.on('upgrade', (_, socket) => {
    socket.write('HTTP/1.1 101 Switching Protocols\\r\\nUpgrade: websocket\\r\\nConnection: Upgrade\\r\\n\\r\\n')
    socket.on('data', () => socket.write(id)).on('end', () => socket.end()).on('error', () => undefined)
  })
})
`

const releaseOf = (id: string): string => id.split('.')[0]!

describe('an application with "overlap"', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let host: Daemon
  let control: Server
  let ports: { a: number; b: number }
  /** The steps that the processes have reported, such as "stop b.x1". */
  const steps: string[] = []
  const holds = new Map<string, (response: ServerResponse) => void>()
  const environment = { ...process.env }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    control = createServer(({ url }, response) => {
      const [, step, id] = url!.split('/')
      steps.push(`${step} ${id}`)
      const key = holds.has(step!) ? step! : `${step} ${releaseOf(id!)}`
      const hold = holds.get(key) ?? (() => response.end())
      holds.delete(key)
      hold(response)
    }).listen(0, '127.0.0.1')
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    ports = { a: await freePort(), b: await freePort() }
    const flags = ['--proxy', `Desk=127.0.0.1:${ports.a}`, '--label', 'desk=here', '--allow', 'network']
    host = await site.start('a', flags, undefined, PATIENT)
    await site.start('b', ['--proxy', `Desk=127.0.0.1:${ports.b}`])
    await site.until('both peers are known', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    app = new Repository(site.at('desk'))
    await deploy('a', 'data: [data]\n')
    await until('peer b forwards requests', async () => (await fetch(`http://127.0.0.1:${ports.b}`)).ok, BOUND_MS)
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
    control?.close().closeAllConnections()
  })

  function commit(release: string, more = OVERLAP): void {
    const { port } = control.address() as AddressInfo
    const code = { 'server.cjs': prelude(release, port) + SERVER, 'worker.cjs': prelude(release, port) + WORKER }
    app.commit(`Release ${release}`, { 'upstart-service.yaml': SETTINGS + more, ...code })
  }
  function deploy(release: string, more = OVERLAP, code = 0): Promise<string> {
    commit(release, more)
    return site.upstart('deploy desk', code)
  }
  /** Resolves when a process next reaches a step, such as "start" or "start b". The process continues when the test ends the response. */
  const hold = (step: string) => new Promise<ServerResponse>((resolve) => holds.set(step, resolve))
  const serving = (port = ports.a) => ask(port, 'GET', '/')
  const untilServes = (release: string) =>
    until(`${release} serves`, async () => releaseOf(await serving().catch(() => '')) === release, BOUND_MS)
  const untilStopped = (id: string) => until(`${id} stops`, () => steps.includes(`stop ${id}`), BOUND_MS)
  const workerSteps = () => steps.filter((step) => /^(work|finish) /.test(step)).map(releaseOf)
  const directories = () => readdirSync(site.at('a/objects/Desk'))
  const untilTidy = () => until('one directory is left', () => directories().length === 1, BOUND_MS, directories)

  /** Sends requests to both listeners in turn, over keep-alive connections. `ids` lists who has responded, without direct repeats. */
  function startClient() {
    const ids: string[] = []
    const traffic = new Traffic(async (step) => {
      const id = await ask(step % 2 === 0 ? ports.a : ports.b, step % 3 === 0 ? 'POST' : 'GET', '/')
      if (ids.at(-1) !== id) ids.push(id)
    })
    return Object.assign(traffic, { ids })
  }

  /** Runs a command, and checks that the old process serves while the start of the new one is held. Returns who has responded. */
  async function replace(command: () => Promise<unknown>, order = ''): Promise<string[]> {
    await using client = startClient()
    await client.more(2)
    const starting = hold('start')
    const running = command()
    const start = await Promise.race([starting, running.then(() => starting)])
    await client.more(10)
    assert.equal(client.ids.length, 1)
    start.end(order)
    await running
    await client.more(4)
    return client.ids
  }

  async function expectStopFirst(command: () => Promise<string>): Promise<string> {
    const old = await serving()
    const count = steps.length
    const said = await command()
    const id = await serving()
    const ofServer = steps.slice(count).filter((step) => /^(start|stop) /.test(step))
    assert.deepEqual(ofServer, [`stop ${old}`, `start ${id}`])
    return said
  }

  async function openEvents(port: number) {
    const reader = (await fetch(`http://127.0.0.1:${port}/events`)).body!.getReader()
    const stream = { chunks: 0, close: () => reader.cancel() }
    const ended = (async () => {
      while (!(await reader.read()).done) stream.chunks += 1
    })()
    return Object.assign(stream, { ended })
  }
  async function openWebSocket(): Promise<Socket> {
    const headers = { connection: 'upgrade', upgrade: 'websocket' }
    const [, socket] = await once(request({ host: '127.0.0.1', port: ports.a, headers }).end(), 'upgrade')
    return socket
  }

  it('Y38: the release that turns the key on stops a version with data first', async () => {
    const said = await expectStopFirst(() => deploy('b', WITH_WORKER))
    assert.match(said, /warning: version 1 of Desk stopped first on a\b.*despite "overlap"/)
    await until('the worker runs', () => workerSteps().length === 1, BOUND_MS)
  })

  it('Y38: the old version serves until the new one is healthy, and finishes its own requests and jobs', async () => {
    const old = await serving()
    const slow = hold('slow')
    const response = ask(ports.b, 'POST', '/slow')
    const held = await slow
    const finishing = hold('finish')
    let deploying: Promise<string> | undefined
    const release = () => {
      deploying = deploy('c', WITH_WORKER)
      return Promise.race([finishing, deploying])
    }
    assert.deepEqual((await replace(release)).map(releaseOf), ['b', 'c'])
    assert.ok(!steps.includes(`stop ${old}`))
    held.end()
    assert.equal(await response, old)
    await untilStopped(old)
    assert.deepEqual(workerSteps(), ['work b', 'finish b'])
    ;(await finishing).end()
    await deploying
    await until('the new worker runs', () => workerSteps().includes('work c'), BOUND_MS)
    await untilTidy()
    assert.equal(readFileSync(site.at(`a/objects/Desk/${directories()[0]}/files/object/slow.log`), 'utf8'), `${old}\n`)
  })

  it('Y38: clients notice nothing of a version that does not start', async () => {
    const old = await serving()
    assert.deepEqual(await replace(() => deploy('d', WITH_WORKER, 3), 'fail'), [old])
    assert.deepEqual(workerSteps(), ['work b', 'finish b', 'work c'])
    await untilTidy()
    assert.deepEqual(globSync(site.at('a/kept/*/*')), [])
  })

  it('Y38: streams stay with the old version, even during a further release and its rollback', async () => {
    const old = await serving()
    const streams = [await openEvents(ports.a), await openEvents(ports.b)]
    const socket = await openWebSocket()
    assert.deepEqual((await replace(() => deploy('e'))).map(releaseOf), ['c', 'e'])
    const undo = () => site.upstart('undo Desk').then(() => untilServes('c'))
    assert.deepEqual((await replace(undo)).map(releaseOf), ['e', 'c'])
    const counts = streams.map(({ chunks }) => chunks)
    await until('more events arrive', () => streams.every(({ chunks }, at) => chunks > counts[at]!), BOUND_MS)
    socket.write('who')
    assert.equal(String(await once(socket, 'data')), old)
    assert.ok(!steps.includes(`stop ${old}`))
    socket.destroy()
    await Promise.all(streams.map(({ close }) => close()))
    await untilStopped(old)
    await untilTidy()
  })

  it('Y38: a restart overlaps, and one that fails leaves the old process alone', async () => {
    const old = await serving()
    assert.deepEqual(await replace(() => site.upstart('restart Desk', 1), 'fail'), [old])
    assert.deepEqual((await replace(() => site.upstart('restart Desk'))).map(releaseOf), ['c', 'c'])
    await untilStopped(old)
    await untilTidy()
  })

  it('Y38: a release survives a kill of the new process, and a crash of the old one', async () => {
    const old = await serving()
    const first = hold('start')
    const deploying = deploy('f')
    const killed = await first
    const second = hold('start')
    killed.end('die')
    const start = await second
    assert.equal(await serving(), old)
    await assert.rejects(ask(ports.a, 'POST', '/crash'))
    await untilServes('c')
    start.end()
    await deploying
    await untilServes('f')
    await untilTidy()
  })

  it('Y38: a peer that is killed before the commit serves the old version, and keeps late files after the commit', async () => {
    const first = hold('start')
    commit('g')
    await site.upstart('deploy desk --for 1s', 6)
    await first
    await site.fleet.processes.stop(host)
    const second = hold('start g')
    await site.fleet.processes.restart(host, PATIENT)
    const start = await second
    assert.equal(releaseOf(await serving()), 'f')
    const slow = hold('slow')
    const response = ask(ports.a, 'POST', '/write/slow')
    const writing = await slow
    const stopping = hold('stop')
    start.end()
    await untilServes('g')
    writing.end()
    await Promise.all([response, stopping])
    await site.fleet.processes.stop(host)
    await site.fleet.processes.restart(host, { ...PATIENT, UPSTART_PEER_DRAIN: '1s' })
    await untilServes('g')
    await untilTidy()
    assert.equal(globSync(site.at('a/kept/Desk/replaced-*/files/object/upload.png')).length, 1)
    await site.until('the files are reported', (status) => status.fleetProblems!.some(({ kind }) => kind === 'unsaved'))
    rmSync(site.at('a/kept/Desk'), { recursive: true })
  })

  it('Y38: a stream is closed cleanly when the time to drain is over', async () => {
    const old = await serving()
    const stream = await openEvents(ports.a)
    const socket = await openWebSocket()
    await Promise.all([deploy('h'), stream.ended, once(socket.resume(), 'end')])
    await untilStopped(old)
  })

  it('Y38: a stray file from during the start halts a release, and makes a restart stop first', async () => {
    const old = await serving()
    const starting = hold('start')
    const deploying = deploy('i', OVERLAP, 3)
    const start = await starting
    await ask(ports.a, 'POST', '/write')
    start.end()
    assert.match(await deploying, /upload\.png, which would be lost/)
    assert.equal(await serving(), old)
    assert.match(await expectStopFirst(() => site.upstart('restart Desk')), /warning: .* stopped first/)
  })

  it('Y38: the release that turns the key off stops first', async () => {
    await expectStopFirst(() => deploy('j', 'data: [upload.png]\n'))
  })
})
