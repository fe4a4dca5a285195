/** Upgrades a service on a real peer while its clients send requests continuously (SPEC Y8, Y9). */
import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { Agent, request } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import type { RunningPeer } from '../../../../node/index.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const ROOT = join(import.meta.dirname, '../../../..')

/** This service records the id of each request in its state before it responds. */
const SERVER = `import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const file = process.env.UPSTART_STATE + '/ids'
createServer(async (request, response) => {
  let bytes = 0
  for await (const piece of request) bytes += piece.length
  if (request.url === '/ids') return response.end(existsSync(file) ? readFileSync(file) : '')
  const { id, length } = Object.fromEntries(new URL(request.url, 'http://x').searchParams)
  if (request.url === '/never') return
  if (id !== undefined) appendFileSync(file, id + '\\n')
  response.end(length === undefined ? id + ' ' + bytes : 'x'.repeat(Number(length)))
}).listen(Number(process.env.PORT), '127.0.0.1')
`

/** Version 2 accepts the requests of version 1 unchanged. Versions 3 and 4 translate them with adapters. */
const PAST = ['', "past: 'subtype', ", "past: './past.ts', ", "past: './past.ts', "]

describe('a service that is upgraded under load @long', function () {
  this.timeout(180_000)
  let fleet: LiveFleet
  let host: RunningPeer
  let socketPath: string
  const agent = new Agent({ keepAlive: true })
  before(async () => {
    fleet = await LiveFleet.create()
    socketPath = join(fleet.directory, 'service')
    host = await fleet.embed('host', null, { hosted: 'in processes', proxy: [`Notes@1=unix:${socketPath}`] })
  })
  after(async () => {
    agent.destroy()
    await fleet.close()
  })

  async function upgrade(version: number): Promise<void> {
    const source = join(fleet.directory, `v${version}`)
    await mkdir(source)
    await writeFile(join(source, 'server.mjs'), SERVER)
    const past = `import { HttpSimulation } from '${ROOT}/node/library/program/http.ts'
export default class Past extends HttpSimulation {
  async fetch(request: Request): Promise<Response> {
    return request.url.endsWith('/pid') ? new Response(String(process.pid)) : await this.next(request)
  }
}`
    await writeFile(join(source, 'past.ts'), past)
    const program = "object: { command: ['node', './server.mjs'], listen: 'port', http: true }"
    const schedule = 'schedule: { when: immediately(), constraints: [] }'
    await writeFile(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade, immediately } from '${ROOT}/src/index.ts'
export default defineUpgrade({ version: ${version}, description: 'notes', classes: { Notes: { ${program}, ${PAST[version - 1]}${schedule} } } })`
    )
    await (await fleet.client()).injectUpgrade(await fleet.pack('', source))
    await until(`version ${version} serves`, () => allAt(host.status(), 'Notes', version, 1), 60_000)
  }

  async function ask(path: string, body?: Buffer, by = agent): Promise<string> {
    const { promise, resolve, reject } = Promise.withResolvers<string>()
    const method = body === undefined ? 'GET' : 'POST'
    const sent = request({ agent: by, socketPath, path, method }, (response) => {
      text(response).then((all) => (response.statusCode === 200 ? resolve(all) : reject(new Error(all))), reject)
    })
    sent.on('error', reject).end(body)
    return await promise
  }

  /** Pipelines one request per id on a single connection. */
  async function pipeline(ids: string[]): Promise<string> {
    const lines = ids.map((id, index) => {
      const last = index === ids.length - 1 ? 'Connection: close\r\n' : ''
      return `GET /?id=${id} HTTP/1.1\r\nHost: x\r\n${last}\r\n`
    })
    const client = connect(socketPath)
    client.write(lines.join(''))
    return await text(client)
  }

  it('Y8 every request is answered, and reaches the service once', async () => {
    await upgrade(1)
    const sent: string[] = []
    let isOver = false
    const idOf = (client: number): string => {
      sent.push(`${client}-${sent.length}`)
      return sent.at(-1)!
    }
    const upload = Buffer.alloc(300_000)
    const clients = Array.from({ length: 8 }, async (_, client) => {
      while (!isOver) {
        const short = idOf(client)
        const long = idOf(client)
        const down = idOf(client)
        assert.equal(await ask(`/?id=${short}`), `${short} 0`)
        assert.equal(await ask(`/?id=${long}`, upload), `${long} ${upload.length}`)
        assert.equal((await ask(`/?id=${down}&length=1000000`)).length, 1_000_000)
        const ids = [idOf(client), idOf(client), idOf(client)]
        const answers = await pipeline(ids)
        assert.deepEqual(
          answers.match(/\d+-\d+ 0/g),
          ids.map((id) => `${id} 0`),
          answers
        )
      }
    })
    // These clients keep one connection busy, so the object's process serves them directly.
    const busy = Array.from({ length: 4 }, async (_, client) => {
      const own = new Agent({ keepAlive: true, maxSockets: 1 })
      while (!isOver) {
        const id = idOf(100 + client)
        assert.equal(await ask(`/?id=${id}`, undefined, own), `${id} 0`)
      }
      own.destroy()
    })
    const all = Promise.all([...clients, ...busy])
    await Promise.race([all, upgrade(2)])
    await Promise.race([all, upgrade(3)])
    await Promise.race([all, upgrade(4)])
    isOver = true
    await all
    const seen = (await ask('/ids')).trim().split('\n')
    assert.deepEqual(seen.sort(), sent.sort())
    assert.equal(host.status().objects['Notes']!.cutCalls, 0)
  })
  it("Y8 an adapter's client is told if the process exits before it responds", async () => {
    const pid = Number(await ask('/pid'))
    const cut = ask('/never', Buffer.from('x'))
    const refused = assert.rejects(cut, /"title":"OutcomeUnknown","status":502/)
    await until('the request has reached the service', () => host.status().objects['Notes']!.serving)
    await delay(200)
    process.kill(pid, 'SIGKILL')
    await refused
    // Requests that were not executed get 503 until the next process runs.
    await until(
      'another process answers',
      () =>
        ask('/pid').then(
          (next) => Number(next) !== pid,
          () => false
        ),
      60_000
    )
  })
})
