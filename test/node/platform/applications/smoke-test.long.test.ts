/** `smokeTest` on two real peers, in a sandbox without a network if the machine provides one (SPEC L53). Each test depends on those before it. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { TillFleet } from '../../../harness/till-fleet.ts'

const BOUND_MS = 300_000
const SECRET = 'k8Qw-77zr-Lp03-mmx1'

/** A closed till reports that with status 200, until somebody opens it. */
const server = (release: number, isOpen: boolean): string => `let isOpen = ${isOpen}
console.log('the till is starting')
require('node:http').createServer((request, response) => {
  isOpen ||= request.url === '/open'
  if (request.url.startsWith('/static/')) response.statusCode = 404
  response.end(request.url === '/orders' ? (isOpen ? 'open' : 'closed') : '${release}')
}).listen(process.env.PORT)
`

const SMOKE_TEST = `const read = async (path) => (await fetch(process.env.UPSTART_URL + path)).text()
if ((await read('/static/logo.txt')) !== 'logo') throw new Error('the asset is missing')
const orders = await read('/orders')
console.log('signed in with ' + process.env.TILL_TOKEN)
console.error('the till is ' + orders)
process.exit(orders === 'open' ? 0 : 3)
`

describe('smokeTest on real peers', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let secrets: string

  before(async () => {
    fleet = new TillFleet()
    secrets = join(fleet.directory, 'till.env')
    writeFileSync(secrets, `TILL_TOKEN=${SECRET}\n`, { mode: 0o600 })
    const allowed = ['--allow', secrets]
    await fleet.start([allowed, allowed], { UPSTART_TEST_SPEED: '5' })
  })
  after(() => fleet.close())

  function commit(release: number, isOpen: boolean, smokeTest = 'node smoke.mjs'): void {
    const settings = [
      `name: Till\ncommand: node server.cjs\nhosts: each\nsmokeTest: ${smokeTest}\nassets: { /static/: public }`,
      `secrets: { file: ${secrets}, names: [TILL_TOKEN] }\nrehearse: none\nschedule: { canary: { count: 1, soak: 1s } }\n`
    ]
    fleet.commitFiles(release, {
      'upstart-service.yaml': settings.join('\n'),
      'server.cjs': server(release, isOpen),
      'smoke.mjs': SMOKE_TEST,
      'public/logo.txt': 'logo'
    })
  }

  async function sign(expected: number, ...args: string[]): Promise<string> {
    const { code, out, error } = await fleet.sign(...args)
    assert.equal(code, expected, error + out)
    return error + out
  }

  const listVersions = async (): Promise<number[]> =>
    (await fleet.status()).peers.map(({ objects }) => objects['Till']!.version).sort()

  it('L53: one host tests a first release, whose requests do not count as traffic', async () => {
    commit(1, true)
    assert.match(await sign(0, 'deploy', '--for', '60s'), /checked: the smoke test on till-\d(;|$)/m)
    for (const till of fleet.tills) {
      const { traffic } = (await fleet.status([till])).peers.find(({ self }) => self)!
      assert.equal(traffic?.['Till']?.served ?? 0, 0)
    }
  })

  it('L53: a failure halts the roll-out and shows the masked output, until a retry passes', async () => {
    commit(2, false)
    const failure = /exited with code 3: signed in with \[secret TILL_TOKEN\] \| the till is closed/
    assert.match(await sign(5, 'deploy', '--for', '90s', '--settle', '1s'), failure)
    const { out } = await fleet.upstart('status')
    assert.match(out.replaceAll(/\s+/g, ' '), failure)
    assert.ok(!JSON.stringify(await fleet.status()).includes(SECRET))
    assert.deepEqual(await listVersions(), [1, 2])
    for (const { port } of fleet.tills) await fetch(`http://127.0.0.1:${port}/open`)
    assert.match(await sign(0, 'retry', '2'), /the smoke test of version 2 runs again/)
    await until('both hosts run release 2', async () => (await listVersions()).join() === '2,2', BOUND_MS)
  })

  it('L53: a test that runs out of time fails even if it exits with 0, and --undo-on-failure rolls back', async () => {
    commit(3, true, `{ command: "trap 'exit 0' TERM; echo waiting; sleep 600 & wait", limit: 2s }`)
    const { out, error } = await fleet.sign('deploy', '--undo-on-failure', '--for', '90s', '--settle', '1s')
    assert.match(
      error + out,
      /cause: the smoke test has not finished within 2s: waiting\nfailed: the smoke test .*version 3 was rolled back/s
    )
    assert.equal((await fleet.status()).log[3]!.smokeTest, undefined)
  })
})
