/** What an application learns about its clients, and what they see when it restarts or fails. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { inProcess } from '../../in-process.ts'

const FILE = 'upstart-service.yaml'
const SETTINGS = 'name: Desk\ncommand: node server.mjs\nhosts: one\n'
const CLIENT = '127.0.0.77'
/** This is longer than a request waits for a service that keeps failing. */
const SLOW_MS = 6_500

describe('the clients of an application', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  let app: Repository
  const ports = { own: 0, direct: 0, remote: 0 }
  const environment = { ...process.env }

  /** A service that responds with the address of its client. While a marker exists, it neither finishes its start nor its stop. */
  const server = (): Record<string, string> => ({
    'server.mjs': `import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
const marker = (name) => ${JSON.stringify(fleet.directory)} + '/' + name
async function pass(name) {
  writeFileSync(marker(name + '-begun'), '')
  while (existsSync(marker(name))) await delay(20)
}
await pass('start')
if (existsSync(marker('broken'))) throw new Error('the password hunter2 is wrong')
process.on('SIGTERM', () => pass('stop').then(() => process.exit(0)))
createServer(({ url, headers }, response) => {
  if (url === '/crash') process.exit(1)
  response.end(headers['x-forwarded-for'])
}).listen(process.env.PORT)
`
  })

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    Object.assign(ports, { own: await freePort(), direct: await freePort(), remote: await freePort() })
    const [own, direct, remote] = Object.values(ports).map((port) => `127.0.0.1:${port}`)
    await fleet.start('a', [], {
      hasProcesses: true,
      proxy: [`Desk=${own}`, `Desk=${direct}`],
      overwriteForwardedFor: [direct]
    })
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('desk'))
    app.commit('Add the desk', { [FILE]: SETTINGS, ...server() })
    await upstart('deploy')
    const door = await fleet.start('door', [], { group: 'doors', classes: ['Other'], proxy: [`Desk=${remote}`] })
    await until('it knows the host', () => door.status().peers.some(({ objects }) => objects['Desk']?.serving))
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  async function upstart(line: string): Promise<void> {
    const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
    assert.equal(code, 0, `upstart ${line}: ${error}${out}`)
  }
  async function ask(port: number, path = '/', headers: Record<string, string> = {}): Promise<string> {
    const options = { host: '127.0.0.1', port, path, headers, localAddress: CLIENT, agent: false }
    const response = await new Promise<IncomingMessage>((resolve, reject) => get(options, resolve).on('error', reject))
    return `${response.statusCode} ${await text(response)}`
  }
  /** Holds the next start or stop of the service for a long time, and sends requests when it has begun. */
  async function askDuring(step: 'start' | 'stop', cause: () => Promise<unknown>): Promise<string[]> {
    rmSync(fleet.path(`${step}-begun`), { force: true })
    writeFileSync(fleet.path(step), '')
    const caused = cause()
    await until(`its ${step} has begun`, () => existsSync(fleet.path(`${step}-begun`)))
    const responses = Promise.all([ask(ports.own), ask(ports.remote)])
    await delay(SLOW_MS)
    rmSync(fleet.path(step))
    await caused
    return await responses
  }

  it("Y26: the first version gets the client's address, also through another peer", async () => {
    const claim = { 'x-forwarded-for': '198.51.100.7' }
    for (const port of Object.values(ports)) {
      assert.equal(await ask(port), `200 ${CLIENT}`)
      assert.equal(await ask(port, '/', claim), `200 ${port === ports.direct ? CLIENT : '198.51.100.7'}`)
    }
  })

  it('Y26: so does a later release', async () => {
    app.commit('Describe the desk', { 'README.md': 'The desk' })
    await upstart('deploy')
    for (const port of Object.values(ports)) assert.equal(await ask(port), `200 ${CLIENT}`)
  })

  it('Y8: requests wait for a long stop, and for a long start after a restart or a crash', async () => {
    const served = [`200 ${CLIENT}`, `200 ${CLIENT}`]
    assert.deepEqual(await askDuring('stop', () => upstart('restart Desk')), served)
    assert.deepEqual(await askDuring('start', () => upstart('restart Desk')), served)
    assert.deepEqual(await askDuring('start', () => ask(ports.own, '/crash')), served)
  })

  it('Y8: a request to a service that keeps failing is refused, and only the operator learns why', async () => {
    writeFileSync(fleet.path('broken'), '')
    rmSync(fleet.path('start-begun'))
    await ask(ports.own, '/crash')
    // An exiting process closes its sockets one by one. A request that still reaches one of them has an unknown outcome.
    await until('its next start has begun', () => existsSync(fleet.path('start-begun')))
    const refusal = await ask(ports.own)
    assert.match(refusal, /^503 .*"detail":"the service is unavailable; not executed"/)
    assert.doesNotMatch(refusal, /hunter2/)
    const reason = () => fleet.peers.get('a')!.status().objects['Desk']!.reason
    await until('the status has the cause', () => reason().includes('hunter2'))
  })
})
