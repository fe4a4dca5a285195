/** Tests that clients reach the services of a practice fleet, and that its peers take settings (SPEC C62). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { LocalPeer } from '../../../../node/cli/practice/local-peer.ts'
import { PORT_STEP } from '../../../../node/cli/practice/practice-settings.ts'
import { until } from '../../../harness/fleet.ts'
import { freePracticePort } from '../../../harness/practice-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

const PYTHON = '/usr/bin/python3'

const readText = async (url: string): Promise<string> => await (await fetch(url)).text()

describe('a practice fleet', function () {
  this.timeout(600_000)
  let directory: string
  let dashboard: number
  let url: string
  const run = (line: string) => inProcess(directory, line.split(' '), 'upstart')
  const upstart = async (line: string, expected = 0): Promise<any> => {
    const { code, out, error } = await run(`${line} --json`)
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return JSON.parse(out)
  }

  before(async function () {
    if (!existsSync(PYTHON)) this.skip() // lacks: python3
    directory = await mkdtemp(join(tmpdir(), 'upstart-practice-'))
    dashboard = await freePracticePort()
    await upstart(`fleet new --local 2 --set http=0.0.0.0:${dashboard}`)
  })
  after(async () => {
    if (directory === undefined) return
    await upstart('fleet stop')
    removeDirectory(directory)
  })

  it('C62: "fleet new" gives each peer its own port', async () => {
    for (const port of [dashboard, dashboard + PORT_STEP])
      assert.equal((await fetch(`http://127.0.0.1:${port}/metrics`)).status, 200)
  })

  it('C62: "deploy" prints the URL of an application, which needs neither a listener nor a label', async () => {
    await writeFile(join(directory, 'Procfile'), `web: ${PYTHON} -m http.server --bind 127.0.0.1 $PORT\n`)
    await writeFile(join(directory, 'index.html'), 'desk')
    await upstart('init --app --one --service Desk')
    const { code, out, error } = await run('deploy')
    assert.equal(code, 0, error + out)
    url = /^Desk is at (http:\S+) \(practice-1\)$/m.exec(out)?.[1] ?? assert.fail(out)
    assert.equal(await readText(url), 'desk')
    assert.doesNotMatch(out, /no listener|other problem/)
    assert.deepEqual((await upstart('deploy')).listeners, [{ host: 'practice-1', service: 'Desk', url }])
  })

  it('C62: while an adoption is awaited, there is no URL, and the history blames no setting', async () => {
    const own = await mkdtemp(join(tmpdir(), 'upstart-practice-'))
    const runThere = async (line: string) => (await inProcess(own, line.split(' '), 'upstart')).out
    try {
      const listener = `Shop=127.0.0.1:${await freePracticePort()}`
      const out = await runThere(`fleet new --local 1 --set adopt=Shop --set proxy=${listener}`)
      assert.ok(out.includes(`the listener ${listener} stays closed until "upstart adopt" has copied the data`), out)
      assert.doesNotMatch(out, /Shop is at/)
      await until('the history has a warning', async () => (await runThere('history')).includes('warning'), 120_000)
      assert.match(await runThere('history'), /warning: Shop on .*: the peer is waiting for "upstart adopt"/)
    } finally {
      await runThere('fleet stop')
      removeDirectory(own)
    }
  })

  it('C62: "host set" opens a gateway on each peer without a restart, and can be repeated', async () => {
    await upstart('init cart --service Cart')
    await upstart('deploy cart')
    const line = `host set gateway+=Cart=0.0.0.0:${await freePracticePort()}`
    const { restarted, listeners } = await upstart(line)
    assert.deepEqual([restarted, listeners.length], [[], 2])
    const call = async (at: number, method: string, args: string[], headers = {}) =>
      (
        await fetch(`${listeners[at].url}call/Cart/${method}`, { method: 'POST', body: JSON.stringify(args), headers })
      ).json()
    await call(1, 'put', ['ann', 'apples'])
    assert.equal(await call(0, 'get', ['ann']), null)
    assert.equal(await call(0, 'get', ['ann'], { 'upstart-peer': 'practice-2' }), 'apples')
    assert.deepEqual((await upstart(line)).listeners, listeners)
  })

  it('J9: a listener waits for a later version or a new service, and one that can never work changes nothing', async () => {
    const setGateway = async (pinned: string, code = 0) =>
      await upstart(`host set practice-1 gateway=${pinned}=0.0.0.0:${await freePracticePort()}`, code)
    assert.match((await setGateway('Crat')).notes.join(), /waits until Crat is deployed; did you mean Cart/)
    assert.match((await setGateway('Cart@3')).notes.join(), /waits until version 3 of Cart is deployed/)
    const peer = new LocalPeer(join(directory, '.upstart/practice-1'))
    const settings = peer.readFile().toString()
    assert.match(settings, /Cart@3/)
    assert.match((await setGateway('Cart@1', 2)).error.message, /write Cart@2, or Cart@3/)
    assert.equal(peer.readFile().toString(), settings)
  })

  it('restarts only the named peer for a setting, and returns to its settings if it does not start', async () => {
    assert.deepEqual((await upstart('host set admin@practice-2 label+=ring=early drain=11s')).restarted, ['practice-2'])
    const { peers } = await upstart('status')
    assert.deepEqual(
      peers.filter((one: any) => one.labels.ring === 'early').map((one: any) => one.name),
      ['practice-2']
    )
    const { error } = await upstart('host set practice-2 record-requests=missing/r http=unix:missing/s', 1)
    assert.match(error.message, /previous settings/)
    assert.equal((await fetch(`http://127.0.0.1:${dashboard + PORT_STEP}/metrics`)).status, 200)
  })

  it('refuses a port that is in use, an unknown peer, and settings without --local', async () => {
    await using server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    for (const [line, message] of [
      [`host set practice-1 proxy+=Desk=0.0.0.0:${(server.address() as AddressInfo).port}`, /another program/],
      [`host set practice-1 proxy+=Desk=0.0.0.0:${dashboard + PORT_STEP}`, /practice-2 uses that port/],
      ['host add admin@web-1', /peers are practice-1, practice-2/],
      ['fleet new practice --set allow=network', /add --local/]
    ] as const)
      assert.match((await upstart(line, 2)).error.message, message)
  })

  it('C62: switches the first peer off and on, with its address, its data and its settings', async () => {
    const readContext = () => readFile(join(directory, 'upstart-fleet.yaml'), 'utf8')
    const context = await readContext()
    assert.deepEqual((await upstart('host set practice-1 may-be-off=3d')).restarted, [])
    assert.deepEqual((await upstart('fleet stop practice-1')).stopped, ['practice-1'])
    assert.deepEqual((await upstart('fleet stop practice-1')).stopped, [])
    assert.match((await run('status')).out, /^practice-1 .* offline as allowed \(last seen \w+ ago\)$/m)
    await upstart('fleet stop')
    await upstart('fleet start practice-2')
    assert.match((await run('status')).out, /^practice-1 .* offline as allowed/m, 'the reloaded setting was stored')
    assert.equal((await upstart('fleet start practice-3', 2)).error.name, 'Usage')
    assert.deepEqual((await upstart('fleet start')).started, ['practice-1'])
    assert.equal(await readContext(), context)
    assert.equal(await readText(url), 'desk')
  })

  it('starts again with its name, its size and its listeners', async () => {
    await upstart('fleet stop')
    assert.equal((await upstart('fleet new --local')).peers.length, 2)
    assert.equal(await readText(url), 'desk')
  })

  it('says that the listener of a removed service stays closed, instead of waiting for it', async () => {
    await upstart('remove Desk --force')
    const { listeners, notes } = await upstart(`host set practice-1 proxy+=Desk=0.0.0.0:${await freePracticePort()}`)
    assert.deepEqual(listeners, [])
    assert.match(notes.join(), /stays closed, because its service has been removed/)
  })
})
