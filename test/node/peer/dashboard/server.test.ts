import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { type IncomingMessage, request, type ServerResponse } from 'node:http'
import { connect } from 'node:net'
import { pino } from 'pino'
import type { RunningPeer, Status } from '../../../../node/index.ts'
import { listen } from '../../../../node/peer/dashboard/listener.ts'
import type { ObservedPeer } from '../../../../node/peer/dashboard/readiness.ts'
import { Events } from '../../../../node/peer/dashboard/server-sent-events.ts'
import { parseStatement } from '../../../../src/trust/signed-metadata.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { EMPTY_CORE } from './stub-peer.ts'

describe('the HTTP API of a peer', function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  let peer: RunningPeer
  const ask = (path: string, init?: RequestInit) => fetch(new URL(path, peer.http!), init)
  const problemOf = async (answer: Response) => {
    assert.equal(answer.headers.get('content-type'), 'application/problem+json')
    return (await answer.json()) as { title: string; detail: string; status: number }
  }
  const inject = (body: Uint8Array<ArrayBuffer>) => ask('/api/inject', { method: 'POST', body })

  before(async () => {
    fleet = await LiveFleet.create()
    peer = await fleet.embed('p0', 'g0', { http: '127.0.0.1:0', libp2pMetrics: true })
  })
  after(async () => await fleet.close())

  it('the dashboard loads only its own files, and cannot be framed', async () => {
    for (const [path, type] of [
      ['/', 'text/html'],
      ['/page.js', 'text/javascript'],
      ['/page.css', 'text/css'],
      ['/icon.svg', 'image/svg+xml']
    ] as const) {
      const answer = await ask(path)
      assert.equal(answer.status, 200, path)
      assert.ok(answer.headers.get('content-type')?.startsWith(type), path)
      const policy = answer.headers.get('content-security-policy') ?? ''
      assert.match(policy, /default-src 'none'.*frame-ancestors 'none'/)
      assert.doesNotMatch(policy, /unsafe|\*|https?:/)
      assert.equal(answer.headers.get('x-content-type-options'), 'nosniff')
      await answer.arrayBuffer()
    }
    assert.equal((await problemOf(await ask('/../peer.key'))).status, 404)
    const wrong = await ask('/api/status', { method: 'DELETE' })
    assert.equal(wrong.headers.get('allow'), 'GET, HEAD')
    assert.equal((await problemOf(wrong)).status, 405)
  })

  it('W5: signed upgrades and statements can be injected one after another', async () => {
    const { path } = await fleet.pack('kv/v1')
    const file = new Uint8Array(await readFile(path))
    const taken = await inject(file)
    assert.equal(taken.status, 200, await taken.clone().text())
    await until('it runs v1', () => allAt(peer.status(), 'KV', 1, 1))
    // The peer already has the whole upgrade.
    assert.equal((await inject(file)).status, 200)
    const roster = fleet.statement({ what: 'roster', group: 'g0', number: 1, members: [peer.id] })
    assert.equal((await inject(new Uint8Array(roster))).status, 200)
    const pause = fleet.statement({ what: 'pause', target: null })
    assert.match(((await (await inject(new Uint8Array(pause))).json()) as { accepted: string }).accepted, /pause/)
    assert.equal(((await (await ask('/api/status')).json()) as Status).pauses.length, 1)
    const resume = fleet.statement({ what: 'resume', lifts: parseStatement(pause).hash })
    assert.equal((await inject(new Uint8Array(resume))).status, 200)
    const { items } = (await (await ask('/api/history')).json()) as { items: { kind: string; keys?: string[] }[] }
    assert.deepEqual(items.map((one) => one.kind).sort(), ['entry', 'statement', 'statement', 'statement', 'upgrade'])
    assert.equal(items.find((one) => one.kind === 'entry')?.keys?.length, 2)
  })

  it('W5: damaged, unsigned, foreign and malformed files are rejected and not kept', async () => {
    const before = peer.status().bundles.usedBytes
    const { path, envelope } = await fleet.pack('kv/v2')
    const file = new Uint8Array(await readFile(path))
    const damaged = file.slice()
    damaged[file.length - 3000]! ^= 1
    const unsigned = new TextEncoder().encode(
      JSON.stringify({ ...JSON.parse(new TextDecoder().decode(envelope.bytes)), signatures: [] })
    )
    const other = await LiveFleet.create(40)
    try {
      const foreign = other.statement({ what: 'pause', target: null })
      for (const [what, bytes, title] of [
        ['a damaged bundle', damaged, 'WrongBundle'],
        ['a truncated file', file.slice(0, 4000), 'Malformed'],
        ['no such file', new TextEncoder().encode('hello'), 'Malformed'],
        ['an entry without signatures', unsigned, undefined],
        ['a statement of another fleet', new Uint8Array(foreign), undefined],
        ['endless JSON', new Uint8Array(200_000).fill(0x7b), 'Oversize']
      ] as const) {
        const answer = await inject(bytes as Uint8Array<ArrayBuffer>)
        assert.equal(answer.status, 422, `${what}: ${await answer.clone().text()}`)
        const told = await problemOf(answer)
        if (title !== undefined) assert.equal(told.title, title, what)
        assert.ok(told.detail.length > 20, what)
      }
    } finally {
      await other.close()
    }
    assert.equal(peer.status().head.version, 1)
    assert.ok(peer.status().bundles.usedBytes - before < file.length)
    assert.equal((await inject(file)).status, 200)
  })

  it('W5: an empty or unrelated file is refused in plain words', async () => {
    for (const [text, expected] of [
      ['', /^the file is empty; send a signed/],
      ['{"name":"shop"}', /^this file is not an upgrade entry, a statement or a ticket; create/],
      ['{"signed":{},"signatures":[]}', /^this file is not an upgrade entry/],
      ['{"signed":{"x-upstart-ticket":{}}}', /^this file is a signed ticket, .*; give it to its holder$/],
      ['{"signed":{"x-upstart-directive":{}}}', /^this file is a signed directive, .*"upstart inject"/]
    ] as const)
      assert.match((await problemOf(await inject(new TextEncoder().encode(text)))).detail, expected)
  })

  it('W5: uploads are limited in size before they are read, and only one runs at a time', async () => {
    const { port } = new URL(peer.http!)
    const declared = async (length: string) => {
      const socket = connect(Number(port), '127.0.0.1')
      socket.write(`POST /api/inject HTTP/1.1\r\nhost: 127.0.0.1\r\n${length}\r\n`)
      const [answer] = (await once(socket, 'data')) as [Buffer]
      socket.destroy()
      return Number(String(answer).split(' ')[1])
    }
    assert.equal(await declared(`content-length: ${2 ** 31}\r\n`), 413)
    assert.equal(await declared('transfer-encoding: chunked\r\n'), 411)
    const slow = connect(Number(port), '127.0.0.1')
    slow.write('POST /api/inject HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 1000\r\n\r\n{')
    await until('one is under way', async () => (await inject(new Uint8Array([0x7b]))).status === 503)
    slow.destroy()
    await until('its place is free again', async () => (await inject(new Uint8Array([0x7b]))).status === 422)
  })

  it('W7: a serving peer is ready, and a peer that is not ready gives the reason', async () => {
    await until('it runs v2', () => allAt(peer.status(), 'KV', 2, 1))
    assert.equal(await (await ask('/readyz')).text(), 'ready\n')
    const record = () => ({ serving: false, phase: 'draining', target: 3, reason: '' })
    const core = { objects: new Map([['KV', { record }]]), removed: new Set() }
    const outside = () => undefined
    const other = await listen(
      { host: '127.0.0.1', port: 0 },
      { core, outside } as unknown as ObservedPeer,
      pino({ level: 'silent' })
    )
    try {
      const answer = await fetch(new URL('/readyz', other.url))
      assert.equal(answer.status, 503)
      assert.equal(answer.headers.get('retry-after'), '1')
      assert.equal((await problemOf(answer)).detail, 'KV: draining version 3')
    } finally {
      await other.close()
    }
  })

  it('the matrix shows how each method is served during the newest upgrade', async () => {
    const [matrix] = (await (await ask('/api/matrix')).json()) as {
      object: string
      from: number
      to: number
      rows: { method: string; version: number; before: string; after: string }[]
    }[]
    assert.deepEqual([matrix?.object, matrix?.from, matrix?.to], ['KV', 1, 2])
    const row = (method: string, version: number) =>
      matrix?.rows.find((one) => one.method === method && one.version === version)
    assert.deepEqual([row('put', 1)?.before, row('put', 1)?.after], ['direct', 'delegated'])
    assert.deepEqual([row('compareAndSet', 2)?.before, row('compareAndSet', 2)?.after], ['delegated', 'direct'])
  })

  it('metrics follow the Prometheus naming conventions, and agree with the status', async () => {
    await peer
      .call({ class: 'KV2', version: 2, method: 'list', args: ['default'] })
      .catch((error: Error) => assert.equal(error.name, 'ApplicationError'))
    const text = await (await ask('/metrics')).text()
    const again = await (await ask('/metrics')).text()
    const own = text.split('\n').filter((line) => line.startsWith('upstart_'))
    assert.ok(own.includes('upstart_object_version{object="KV"} 2'), own.join('\n'))
    assert.ok(own.includes('upstart_fleet_peers{object="KV",version="2",state="run"} 1'))
    assert.ok(
      own.some((line) => /^upstart_calls_total\{class="KV2",version="2",method="list",outcome="\w+"\} 1$/.test(line))
    )
    for (const [, name = '', type] of text.matchAll(/^# TYPE (upstart_\w+) (\w+)$/gm)) {
      assert.equal(name.endsWith('_total'), type === 'counter', name)
      assert.match(text, new RegExp(`^# HELP ${name} \\S`, 'm'))
    }
    assert.match(text, /^libp2p_\w+/m)
    // Scraping the metrics twice must not increase a counter.
    assert.ok(again.includes(own.find((line) => line.startsWith('upstart_calls_total{class="KV2"'))!))
  })

  it('the event stream sends the history first, and then the changes', async () => {
    const asked = request(new URL('/api/events', peer.http!))
    asked.end()
    const [response] = (await once(asked, 'response')) as [IncomingMessage]
    let heard = ''
    response.on('data', (chunk: Buffer) => {
      heard += chunk
    })
    await until('the first events', () => heard.includes('event: status'))
    assert.match(heard, /^retry: \d+\n\nevent: course\n[\s\S]*event: history\n[\s\S]*event: status\n/)
    const course = JSON.parse(/event: course\ndata: (.*)/.exec(heard)![1]!) as {
      objects: { KV?: { versions: object } }
    }[]
    assert.deepEqual(course.at(-1)?.objects.KV?.versions, { 2: 1 })
    assert.ok(Array.isArray(JSON.parse(/event: history\ndata: (.*)/.exec(heard)![1]!).events))
    heard = ''
    await inject(new Uint8Array(fleet.statement({ what: 'pause', target: null, note: 'heard of at once' } as never)))
    await until('the news', () => /event: history\n[\s\S]*heard of at once[\s\S]*event: status\n/.test(heard))
    asked.destroy()
  })

  it('a client that was too slow for a change gets it later, even if nothing else changes', async () => {
    const written: string[] = []
    const response = Object.assign(new EventEmitter(), {
      writeHead: () => response,
      write: (text: string) => written.push(text) > 1,
      end: () => response
    })
    const status = peer.status()
    let looks = 0
    const readStatus = () => ({ ...status, leaving: looks++ === 0 ? 'before' : 'after' })
    const observed = { core: EMPTY_CORE, events: () => [], timeline: { samples: [] }, status: readStatus }
    const events = new Events(observed as unknown as ObservedPeer, { intervalMs: 1 })
    try {
      events.add({ method: 'GET' } as IncomingMessage, response as unknown as ServerResponse, () => true)
      await until('the change has been skipped', () => looks > 2)
      response.emit('drain')
      await until('the change arrives', () => written.join().includes('"leaving":"after"'))
    } finally {
      events.close()
    }
  })

  it('a client that does not read gets no more events, and is disconnected', async () => {
    const written: string[] = []
    let destroyed = false
    const response = {
      writeHead: () => response,
      write: (text: string) => written.push(text) < 0,
      on: () => response,
      once: () => response,
      end: () => response,
      destroy: () => {
        destroyed = true
      }
    }
    let looks = 0
    const events = new Events(
      {
        core: EMPTY_CORE,
        events: () => [],
        timeline: { samples: [] },
        status: () => {
          looks += 1
          return { ...peer.status(), leaving: `look ${looks}` }
        }
      } as unknown as ObservedPeer,
      { intervalMs: 1, timeoutMs: 50 }
    )
    events.add({ method: 'GET' } as IncomingMessage, response as unknown as ServerResponse, () => true)
    await until('it is let go', () => destroyed)
    events.close()
    assert.equal(written.length, 1)
    assert.ok(looks > 1)
  })
})
