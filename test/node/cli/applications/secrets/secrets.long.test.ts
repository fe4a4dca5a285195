/** `secrets` on a practice fleet, whose last peer has no sandbox. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { LocalPeer } from '../../../../../node/fleet/local-peer.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { inProcess } from '../../in-process.ts'

const PEERS = ['practice-1', 'practice-2', 'practice-3']
const SERVER = `const { KEY, PORT } = process.env
if (KEY === 'hunter-faulty') process.exit(1)
console.log('listening')
const started = Date.now()
require('node:http').createServer((_, response) => response.end(JSON.stringify({ KEY, started }))).listen(PORT)`

const serviceFile = (name: string, hosts: string, more: string): Record<string, string> => ({
  'upstart-service.yaml': `name: ${name}\ncommand: node server.cjs\nhosts: ${hosts}\nschedule: { when: immediately, constraints: [] }\n${more}\n`,
  'server.cjs': SERVER
})
const secrets = (names: string): string => `secrets: { file: /etc/upstart-peer/shop.env, names: [${names}] }`

describe('upstart secrets on a practice fleet (SPEC C68)', function () {
  this.timeout(600_000)
  const settle = process.env['UPSTART_SETTLE']
  let directory: string
  let shop: Repository
  let urls: string[]

  async function upstart(line: string, expected = 0, where = shop.directory): Promise<string> {
    const { code, out, error } = await inProcess(where, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    assert.doesNotMatch(error + out, /hunter/)
    return out || error
  }

  function send(contents: string, expected = 0, flags = ''): Promise<string> {
    writeFileSync(join(directory, 'sent.env'), contents)
    return upstart(`secrets ../sent.env ${flags}`.trim(), expected)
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
    await upstart('host add practice-3 --set sandbox=none', 0, directory)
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
    await send('KEY=hunter-2\n', 0, '--host practice-2')
    const before = await ask(1)
    assert.deepEqual(outcomesOf(await send('KEY=hunter-2\n', 0, '--json')), ['restarted', 'unchanged', 'restarted'])
    assert.deepEqual([await keys(), await ask(1)], [['hunter-2', 'hunter-2', 'hunter-2'], before])
    assert.ok((await ask(0)).started < statSync(fileOf('practice-3')).mtimeMs)
  })

  it('C68: a faulty file reaches one host, also when it is sent again, and the printed command returns from it', async () => {
    assert.deepEqual(outcomesOf(await send('KEY=hunter-faulty\n', 1, '--host practice-2 --json')), ['failed'])
    const said = await send('KEY=hunter-faulty\n', 1)
    assert.match(said, /^practice-1, practice-3: left as it was$/m)
    assert.equal(readFileSync(fileOf('practice-1'), 'utf8'), 'KEY=hunter-2\n')
    assert.match(await upstart('secrets --previous', 2), /do not all have the same file/)
    await upstart(/previous file, run: upstart (.*)/.exec(said)?.[1] ?? assert.fail(said))
    assert.deepEqual(await keys(), ['hunter-2', 'hunter-2', 'hunter-2'])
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
    assert.match(await upstart('logs Shop --no-follow', 2), /Shop runs on practice-1, practice-2, practice-3; .*--host/)
  })

  it('C68: an offline host holds back neither a restart nor a release that adds a name', async () => {
    await new LocalPeer(join(directory, '.upstart/practice-3')).stop()
    urls.pop()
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
})
