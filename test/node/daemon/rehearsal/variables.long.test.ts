/** `rehearse.variables` on a real peer (SPEC Q42). */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/host/sandbox.ts'
import { TillFleet } from '../../../harness/till-fleet.ts'

/** It refuses to start in a network without the peer's port, unless it is told that it needs no cache. */
const serverOf = (release: number, port: number): string => `
const serve = () => require('node:http').createServer((_, response) => response.end(process.env.CACHE)).listen(process.env.PORT)
if (process.env.CACHE === 'memory') serve()
else require('node:net').connect(${port}, '127.0.0.1', serve).unref().resume()
setInterval(() => ${release}, 1000)
`

describe('"rehearse.variables" on a real peer', function () {
  this.timeout(600_000)
  let fleet: TillFleet
  let secrets: string

  before(async function () {
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    fleet = new TillFleet()
    secrets = join(fleet.directory, 'till.env')
    writeFileSync(secrets, 'CACHE=redis\n', { mode: 0o600 })
    await fleet.start([['--allow', 'network', '--allow', secrets]], { UPSTART_TEST_SPEED: '5' })
  })
  after(() => fleet?.close())

  async function deploy(release: number, more: string): Promise<string> {
    const settings = [
      'name: Till\ncommand: node server.cjs\nhosts: each\ndata: [uploads/]\nneeds: { network: true }',
      `secrets: { file: ${secrets}, names: [CACHE] }\nschedule: { canary: { count: 1, soak: 1s } }\n${more}\n`
    ]
    const server = serverOf(release, fleet.tills[0]!.port)
    fleet.commitFiles(release, { 'upstart-service.yaml': settings.join('\n'), 'server.cjs': server })
    const { code, out, error } = await fleet.sign('deploy', '--no-host-check', '--for', '5m')
    assert.equal(code, 0, error + out)
    return error + out
  }

  it('Q42: the old code, which does not declare them, gets them in the rehearsal of data, and the live service never does', async () => {
    await deploy(1, '')
    const ask = async () => await (await fetch(`http://127.0.0.1:${fleet.tills[0]!.port}/`)).text()
    assert.equal(await ask(), 'redis')
    await deploy(2, 'rehearse: { variables: { CACHE: memory } }')
    const [peer] = (await fleet.status()).peers
    assert.deepEqual(peer!.rehearsals?.['Till']?.started, [1, 2])
    assert.equal(await ask(), 'redis')
  })
})
