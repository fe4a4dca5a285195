/** SPEC S45, S52, J3: HTTP traffic decides the result of a canary of this release, in a fleet with a peer of each build of 0.1.0. */
import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { get } from 'node:http'
import { join } from 'node:path'
import type { Daemon } from '../../../harness/daemons.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { FrozenRelease, releasesBefore } from '../../../harness/frozen-release.ts'

/** The releases that do not count HTTP traffic themselves. */
const releases = releasesBefore('0.2.0-b996f7db')

const upgradeText = (version: number, head: string, fields: string): string => `
import { canary, defineUpgrade, guard, immediately } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'a cart', ${head} classes: { Cart: {
  object: { command: ['node', './server.cjs'], listen: 'port', http: true, failureStatuses: [429, 500] }, ${fields}
} } })`

/** The path /busy always responds with 503, which the author does not count as a failure. */
const serverText = (status: number): string => `require('node:http').createServer((request, response) => {
  response.statusCode = request.url === '/health' ? 200 : request.url === '/busy' ? 503 : ${status}
  response.end()
}).listen(process.env.PORT, 'localhost')`

describe('real traffic in a fleet with peers of release 0.1.0 (real processes)', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofSuite()
  const frozen: FrozenRelease[] = []
  const earlier: Daemon[] = []
  let canary: Awaited<ReturnType<LiveFleet['embed']>>
  let client: Awaited<ReturnType<LiveFleet['client']>>
  after(() => {
    for (const release of frozen) release.remove()
  })

  async function inject(version: number, status: number, fields = '', head = ''): Promise<void> {
    const source = join(fleet.directory, `v${version}`)
    await mkdir(source)
    await writeFile(join(source, 'upgrade.ts'), upgradeText(version, head, fields))
    await writeFile(join(source, 'server.cjs'), serverText(status))
    await client.injectUpgrade(await fleet.pack('', source))
  }

  async function request(count: number, path = '/orders'): Promise<void> {
    const socketPath = join(fleet.directory, 'cart.sock')
    for (let sent = 0; sent < count; sent++)
      await new Promise((resolve, reject) => {
        get({ socketPath, path }, (response) => response.resume().on('end', resolve)).on('error', reject)
      })
  }

  const own = () => canary.status().peers.find(({ self }) => self)!
  const others = () => canary.status().peers.flatMap(({ self, objects }) => (self ? [] : (objects.Cart ?? [])))
  const untilAll = (what: string, holds: (record: ReturnType<typeof others>[number]) => boolean) =>
    until(what, () => others().filter(holds).length === releases.length, 180_000, others)

  before(async () => {
    const proxy = [`Cart@1=unix:${join(fleet.directory, 'cart.sock')}`]
    canary = await fleet.embed('canary', null, { hosted: 'in processes', labels: { ring: 'early' }, proxy })
    for (const name of releases) {
      frozen.push(new FrozenRelease(name, {}))
      const program = join(frozen.at(-1)!.old.release, 'node/bin/upstart-peer.js')
      earlier.push(await fleet.spawn(name, 'g0', fleet.bootstrap, { program, environment: { NODE_OPTIONS: '' } }))
    }
    client = await fleet.client()
    await inject(1, 200)
    await untilAll('earlier releases run a program with failure statuses', (one) => one.version === 1 && one.serving)
    await until('the canary serves', () => own().objects.Cart?.serving === true)
  })

  it('only the statuses that the author names are failures', async () => {
    await request(100)
    await request(50, '/busy')
    await until('the calls are counted', () => own().traffic!.Cart!.served === 150, 30_000, own)
    const { recent } = own().traffic!.Cart!
    assert.ok(recent.failed === 0 && recent.p99Ms! > 0, JSON.stringify(recent))
    const [{ peers, reporting }] = canary.status().traffic as [any]
    assert.deepEqual([peers, reporting], [releases.length + 1, 1])
  })

  it('S52: the status says that a canary has served no call', async () => {
    const when = "canary({ where: { ring: 'early' }, soak: '1h' })"
    await inject(
      2,
      429,
      `past: 'subtype', schedule: { when: ${when}, constraints: [guard({ worseThanBaseline: true })] }`
    )
    await until('the canary runs it', () => own().objects.Cart!.version === 2 && own().objects.Cart!.serving, 120_000)
    const [{ version, peers, served }] = canary.status().canaries as [any]
    assert.deepEqual([version, peers, served], [2, [canary.id], 0])
    assert.deepEqual(canary.status().halts, [])
  })

  it('the guard of every earlier release halts for the failures that the canary counts', async () => {
    await request(150)
    await until('the halt shows', () => canary.status().halts!.length > 0, 30_000, own)
    const [{ cause, blamesVersion, waiting }] = canary.status().halts as [any]
    assert.deepEqual([cause, blamesVersion, waiting], ['errors', true, releases.length])
    await until('the record has all of them', () => (own().objects.Cart!.calls?.now.calls ?? 0) >= 100, 30_000, own)
    await client.injectStatement(fleet.statement({ what: 'hasten', target: fleet.entries[1]!.hash }))
    await untilAll('earlier releases halt', (one) => one.version === 1 && one.why?.kind === 'guard')
  })

  it('S45: earlier releases keep an upgrade with a latency limit and a minimum number of calls, and do not begin it', async () => {
    const when = "canary({ where: { ring: 'early' }, soak: '1s', minimumCalls: 1 })"
    const schedule = `schedule: { when: ${when}, constraints: [guard({ slowerThanBaseline: true })] }`
    await inject(3, 200, `past: 'subtype', ways: { 1: null }, ${schedule}`, 'replaces: [2],')
    await untilAll('earlier releases hold it', (one) => one.target === 3 && one.why?.kind === 'unknown')
    await until('the canary runs it', () => own().objects.Cart!.version === 3, 120_000)
    assert.deepEqual(own().traffic!.Cart!.baseline?.version, 1)
  })

  it('J3: no earlier release has mistaken a record, an annex or an entry for a forgery', () => {
    for (const { name, stderr } of earlier)
      assert.deepEqual([name, stderr.filter((line) => /broke a rule|forg|Malformed/i.test(line))], [name, []])
    assert.ok(canary.status().peers.every(({ connected }) => connected))
  })
})
