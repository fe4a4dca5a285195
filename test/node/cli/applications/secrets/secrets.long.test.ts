/** `secrets` on a practice fleet, whose last peer has no sandbox. Each test depends on those before it. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { LocalPeer } from '../../../../../node/cli/practice/local-peer.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { inProcess } from '../../in-process.ts'

const PEERS = ['practice-1', 'practice-2', 'practice-3']
/** The pause between the requests of a client. A host needs only 16 requests to vouch for a file. */
const VISIT_MS = 250
const SERVER = `const { KEY, PORT } = process.env
if (KEY === 'hunter-faulty') throw new Error('refused: ' + KEY)
console.log('listening')
const started = Date.now()
require('node:http').createServer(({ url }, response) => {
  if (url === '/page' && KEY === 'hunter-wrong') response.statusCode = 500
  response.end(JSON.stringify({ KEY, started }))
}).listen(PORT)`

const serviceFile = (name: string, hosts: string, more: string): Record<string, string> => ({
  'upstart-service.yaml': `name: ${name}\ncommand: node server.cjs\nhosts: ${hosts}\nschedule: { when: immediately, constraints: [] }\n${more}\n`,
  'server.cjs': SERVER
})
const secrets = (names: string): string => `secrets: { file: /etc/upstart-peer/shop.env, names: [${names}] }`

describe('upstart secrets on a practice fleet (SPEC C68)', function () {
  this.timeout(600_000)
  const settle = process.env['UPSTART_SETTLE']
  let directory: string
  let offlineUrl: string
  let shop: Repository
  let urls: string[] = []

  async function upstart(line: string, expected = 0, where = shop.directory): Promise<string> {
    const { code, out, error } = await inProcess(where, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    // Only `logs` shows what the service has printed without a mask (Y46).
    if (!line.startsWith('logs ')) assert.doesNotMatch(error + out, /hunter/)
    return out || error
  }

  /** The hosts have clients while the command runs, so that it does not have to wait for requests. */
  async function send(contents: string, expected = 0, flags = '', visited = urls): Promise<string> {
    writeFileSync(join(directory, 'sent.env'), contents)
    let isOver = false
    const clients = visited.map(async (url) => {
      // A host may be restarting.
      while (!isOver)
        await Promise.allSettled([fetch(new URL('/page', url)).then((one) => one.text()), delay(VISIT_MS)])
    })
    try {
      return await upstart(`secrets ../sent.env ${flags}`.trim(), expected)
    } finally {
      isOver = true
      await Promise.all(clients)
    }
  }
  const outcomesOf = (json: string): string[] => JSON.parse(json).hosts.map(({ outcome }: any) => outcome)
  const ask = async (at: number) => (await (await fetch(urls[at]!)).json()) as { KEY: string; started: number }
  const askAll = () => Promise.all(urls.map((_, at) => ask(at)))
  const keys = async (): Promise<string[]> => (await askAll()).map(({ KEY }) => KEY)
  const fileOf = (peer: string): string => join(directory, `.upstart/${peer}.secrets/shop.env`)

  before(async () => {
    process.env['UPSTART_SETTLE'] = '100ms'
    directory = mkdtempSync(join(tmpdir(), 'upstart-secrets-'))
    await upstart('fleet new --local 3', 0, directory)
    await upstart('host set practice-3 sandbox=none', 0, directory)
    shop = new Repository(join(directory, 'shop'))
    shop.commit('Add the shop', serviceFile('Shop', 'each', secrets('KEY')))
  })
  after(async () => {
    if (settle === undefined) delete process.env['UPSTART_SETTLE']
    else process.env['UPSTART_SETTLE'] = settle
    await upstart('fleet stop', 0, directory)
    removeDirectory(directory)
  })

  it("C68: a first release gets its secrets from the fleet's own directory, with and without a sandbox", async () => {
    assert.match(await upstart('deploy', 1), /shop.env is missing.*upstart secrets FILE/)
    assert.deepEqual(outcomesOf(await send('KEY=hunter-1\n', 0, '--json')), ['written', 'written', 'written'])
    assert.equal(statSync(fileOf('practice-1')).mode & 0o777, 0o600)
    urls = JSON.parse(await upstart('deploy --json')).listeners.map(({ url }: any) => url)
    assert.deepEqual(await keys(), ['hunter-1', 'hunter-1', 'hunter-1'])
    assert.deepEqual(JSON.parse(await upstart('status --json')).problems, [])
  })

  it('C68: the service restarts only where the file has changed, in the order of the hosts', async () => {
    await send('KEY=hunter-2\n', 0, '--host practice-2', [urls[1]!])
    const before = await ask(1)
    assert.deepEqual(outcomesOf(await send('KEY=hunter-2\n', 0, '--json')), ['restarted', 'unchanged', 'restarted'])
    assert.deepEqual([await keys(), await ask(1)], [['hunter-2', 'hunter-2', 'hunter-2'], before])
    assert.ok((await ask(0)).started < statSync(fileOf('practice-3')).mtimeMs)
  })

  for (const [value, effect] of [
    ['faulty', /refused: \[secret KEY\]/],
    ['wrong', /requests failed/]
  ] as const)
    it(`C68: the first host returns from a ${value} file, and "--previous" then changes nothing`, async () => {
      const before = await askAll()
      const said = await send(`KEY=hunter-${value}\n`, 1)
      assert.match(said, /^practice-\d: got worse with the file, and has returned to its previous file/m)
      assert.match(said, effect)
      assert.deepEqual(outcomesOf(await upstart('secrets --previous --json')), Array(3).fill('unchanged'))
      assert.equal((await askAll()).filter(({ started }, at) => started !== before[at]!.started).length, 1)
      assert.deepEqual(await keys(), ['hunter-2', 'hunter-2', 'hunter-2'])
    })

  it('C68: a host without requests vouches for nothing, and returns together with the next one', async () => {
    const { hosts } = JSON.parse(await send('KEY=hunter-wrong\n', 1, '--json', urls.slice(1)))
    assert.partialDeepStrictEqual(hosts, [
      { verdict: 'untested', restored: true },
      { verdict: 'worse', restored: true },
      { outcome: 'not begun' }
    ])
    assert.deepEqual(await keys(), ['hunter-2', 'hunter-2', 'hunter-2'])
  })

  it('C68: a faulty file that was left on a host goes no further when it is sent again', async () => {
    const left = await send('KEY=hunter-faulty\n', 1, '--host practice-2 --no-canary', [])
    assert.match(left, /previous file, run: upstart secrets --previous --host practice-2/)
    assert.match(await upstart('secrets --previous', 2), /do not all have the same file/)
    const said = await send('KEY=hunter-faulty\n', 1, '', [])
    assert.match(said, /^practice-1, practice-3: left as it was$/m)
    assert.match(said, /^practice-2: .*has returned to its previous file/m)
    assert.deepEqual(await keys(), ['hunter-2', 'hunter-2', 'hunter-2'], said)
  })

  it('C68: a name stays until the release that lists it has been replaced', async () => {
    shop.commit('Drop the key', serviceFile('Shop', 'each', secrets('URL')))
    assert.match(await send('URL=hunter-url\n', 1), /does not set KEY, which a deployed release needs/)
  })

  it('C68: another service cannot take the file, and "logs" finds its only host', async () => {
    const mail = new Repository(join(directory, 'mail'))
    mail.commit('Add the mail', serviceFile('Mail', 'one', secrets('KEY')))
    assert.match(await send('KEY=hunter-3\n', 1, '--service ../mail'), /belongs to the service Shop/)
    mail.commit('Do without secrets', serviceFile('Mail', 'one', ''))
    await upstart('deploy ../mail')
    assert.match(await upstart('logs Mail --no-follow'), /Mail@2 +listening/)
    assert.match(await upstart('logs Shop --no-follow'), /practice-3 +Shop@\d+ +listening/)
  })

  it('C68: an offline host holds back neither a restart nor a release that adds a name', async () => {
    await new LocalPeer(join(directory, '.upstart/practice-3')).stop()
    offlineUrl = urls.pop()!
    const isMissed = async () => JSON.parse(await upstart('status --json')).peers.some(({ missed }: any) => missed)
    await until('it is offline', isMissed, 120_000)
    assert.match(await upstart('deploy', 1), /practice-1, practice-2 \(\S+ does not set URL\)/)
    const said = await send('KEY=hunter-4\nURL=hunter-url\n', 0, '--json')
    assert.deepEqual(
      [outcomesOf(said), await keys()],
      [
        ['restarted', 'restarted', 'written'],
        ['hunter-4', 'hunter-4']
      ]
    )
    const path = join(shop.directory, 'upstart-service.yaml')
    const independent = readFileSync(path, 'utf8')
    writeFileSync(
      path,
      independent.replace('constraints: []', 'constraints: [{ rolling: { by: group, unavailable: 1 } }]')
    )
    const postponed = await send('KEY=hunter-6\nURL=hunter-url\n', 5, '--host practice-1')
    assert.match(postponed, /not restarted, because a host is offline, and the schedule has "rolling"/)
    assert.deepEqual(await keys(), ['hunter-4', 'hunter-4'])
    writeFileSync(path, independent)
    await send('KEY=hunter-5\nURL=hunter-url\n', 0, '--host practice-3')
    assert.equal(readFileSync(`${fileOf('practice-3')}.previous`, 'utf8'), 'KEY=hunter-2\n')
    const { notes } = JSON.parse(await upstart('deploy --accept-absent --json'))
    assert.ok(notes.includes('secrets and permissions were not checked on practice-3 (offline)'), notes)
  })

  it("C68: no peer's store, bundle or log contains a secret", () => {
    const found = execFileSync('grep', ['-rlaD', 'skip', 'hunter-2', '.upstart'], { cwd: directory, encoding: 'utf8' })
    // The first host has since received two other files.
    assert.deepEqual(
      found.trim().split('\n').sort(),
      PEERS.slice(1).map((peer) => `.upstart/${peer}.secrets/shop.env.previous`)
    )
  })

  it('C68: a host that is only remembered gets no untested file, holds nobody back, and starts with the good one', async () => {
    const peerOf = (name: string): LocalPeer => new LocalPeer(join(directory, '.upstart', name))
    const start = async (name: string): Promise<void> => {
      await peerOf(name).start(join(directory, '.upstart/root.json'), ['--name', name, '--group', 'practice'])
      await peerOf(name).readAddress()
    }
    for (const name of PEERS.slice(0, 2)) await peerOf(name).stop()
    for (const name of PEERS.slice(0, 2)) await start(name)
    const isRemembered = async (): Promise<boolean> => {
      const { peers }: Status = JSON.parse(await upstart('status --json'))
      return peers.every((one) =>
        one.name === 'practice-3' ? one.remembered : !one.missed && one.objects['Shop']?.serving
      )
    }
    await until('the others serve, and only remember it', isRemembered, 120_000)
    assert.equal(outcomesOf(await send('KEY=hunter-wrong\nURL=hunter-url\n', 1, '--json'))[2], 'not begun')
    assert.deepEqual(outcomesOf(await send('KEY=hunter-7\nURL=hunter-url\n', 0, '--json')), [
      'restarted',
      'restarted',
      'written'
    ])
    await start('practice-3')
    urls.push(offlineUrl)
    await until(
      'it has the new key',
      () =>
        ask(2).then(
          ({ KEY }) => KEY === 'hunter-7',
          () => false
        ),
      120_000
    )
  })
})
