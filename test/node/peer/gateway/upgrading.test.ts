/** Tests requests that are in progress when their object stops for an upgrade, using real peers (SPEC Y9). */
import assert from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { RunningPeer } from '../../../../node/index.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const PROGRAM = join(import.meta.dirname, '../../../fixtures/program')
const ROOT = join(import.meta.dirname, '../../../..')
/** This body is too large for a single call. */
const LONG = 'x'.repeat(3 * 1024 * 1024)

describe('long requests across an upgrade', function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  let host: RunningPeer
  /** The socket of the peer that hosts the object. `far` is the socket of a peer that forwards requests to it. */
  let near: string
  let far: string

  async function begin(drainMs: number): Promise<void> {
    fleet = await LiveFleet.create()
    near = join(fleet.directory, 'near')
    far = join(fleet.directory, 'far')
    host = await fleet.embed('host', null, { drainMs, proxy: [`Value@1=unix:${near}`] })
    await fleet.embed('door', null, { classes: ['Nothing'], proxy: [`Value@1=unix:${far}`] })
    await (await fleet.client()).injectUpgrade(await fleet.pack('program', PROGRAM))
    await until('it serves', () => allAt(host.status(), 'Value', 1, 1))
    await until('the other peer knows it', async () => (await answered(far, '/')) === 200)
  }
  afterEach(async () => await fleet.close())

  /** Injects the same program as version 2. */
  async function upgrade(): Promise<void> {
    const source = join(fleet.directory, 'v2')
    await cp(PROGRAM, source, { recursive: true })
    const spoken = (await readFile(join(source, 'upgrade.ts'), 'utf8'))
      .replace('../../../src', `${ROOT}/src`)
      .replace('version: 1', 'version: 2')
      .replace(
        'http: true\n      }',
        "http: true\n      },\n      past: 'subtype',\n      schedule: { when: immediately(), constraints: [] }"
      )
      .replace('{ defineUpgrade }', '{ defineUpgrade, immediately }')
    await writeFile(join(source, 'upgrade.ts'), spoken)
    await (await fleet.client()).injectUpgrade(await fleet.pack('', source))
  }
  function asked(socketPath: string, path: string, method = 'GET') {
    const sent = request({ socketPath, path, method })
    const answer = new Promise<IncomingMessage>((resolve, reject) =>
      sent.once('response', resolve).once('error', reject)
    )
    return { sent, answer }
  }
  const answered = async (socketPath: string, path: string) => {
    const { sent, answer } = asked(socketPath, path)
    sent.end()
    return (await answer).resume().statusCode
  }
  const download = async (socketPath: string) => {
    const { sent, answer } = asked(socketPath, `/until?${join(fleet.directory, 'go')}`)
    sent.end()
    return await answer
  }
  const object = () => host.status().objects['Value']!
  const draining = () => until('it drains', () => object().phase === 'draining')

  /** Returns the name of the error that a client receives when its request is cut off before the response. */
  async function refused(answer: Promise<IncomingMessage>): Promise<string> {
    const cut = await answer
    assert.deepEqual([cut.statusCode, cut.headers['content-type']], [502, 'application/problem+json'])
    return (JSON.parse(await text(cut)) as { title: string }).title
  }

  it('Y9: the old object finishes active uploads and downloads, but does not wait for a stalled client', async () => {
    await begin(60_000)
    const answers = [await download(near), await download(far)].map(text)
    const set = asked(near, '/set', 'POST')
    const echo = asked(far, '/echo', 'POST')
    const still = asked(near, '/set', 'POST')
    for (const { sent } of [set, echo, still]) sent.write(`["${LONG}`)
    const echoed = echo.answer.then(text)
    const stood = refused(still.answer)
    const events = asked(near, '/events')
    events.sent.end()
    const heard = text(await events.answer)
    await until('all have begun', () => object().serving)
    // Keep the uploads active, because they would otherwise count as stalled on a busy machine.
    let more = 0
    const sending = setInterval(() => {
      for (const { sent } of [set, echo]) sent.write('x')
      more += 1
    }, 200)
    await upgrade()
    // An event stream never finishes, so the drain ends it and the client is expected to reconnect.
    assert.equal(await heard, 'begin')
    await draining()
    clearInterval(sending)
    for (const { sent } of [set, echo]) sent.end(`${LONG}"]`)
    assert.equal((await set.answer).statusCode, 200)
    assert.equal((await echoed).length, 2 * LONG.length + 4 + more)
    assert.equal(object().version, 1)
    await writeFile(join(fleet.directory, 'go'), '')
    assert.deepEqual(await Promise.all(answers), ['beginend', 'beginend'])
    assert.equal(await stood, 'OutcomeUnknown')
    still.sent.destroy()
    await until('v2 serves', () => object().version === 2 && object().serving)
    assert.equal(object().cutCalls, 1)
    const value = await host.call({ class: 'Value', version: 1, method: 'get', args: [] })
    assert.equal((value as string).length, 2 * LONG.length + more)
  })

  it('Y9: a request that outlasts the drain is cut off with an error @long', async () => {
    await begin(300)
    const answer = text(await download(far))
    const { sent, answer: cut } = asked(near, '/set', 'POST')
    sent.write(`["${LONG}`)
    await upgrade()
    assert.equal(await refused(cut), 'OutcomeUnknown')
    sent.destroy()
    await assert.rejects(answer)
    await until('v2 serves', () => object().version === 2 && object().serving)
    // Each request counts once, even if several of its calls were in progress.
    assert.equal(object().cutCalls, 2)
  })
})
