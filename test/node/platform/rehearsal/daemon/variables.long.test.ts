/** `rehearse.variables` on a real peer, and in `upstart rehearse` (SPEC Q42). */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { TillFleet } from '../../../../harness/till-fleet.ts'
import { inProcess } from '../../../cli/in-process.ts'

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

describe('"rehearse.variables" in "upstart rehearse"', function () {
  this.timeout(300_000)

  it('Q42: they override the variables of the service', async () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'variables-'))
    const application = { data: [], variables: { CACHE: 'redis' }, rehearsalVariables: { CACHE: 'memory' } }
    const object = { command: ['node', 'server.cjs'], directory: './app', http: true, listen: 'port', application }
    const definition = JSON.stringify({ version: 1, description: 'first', classes: { Till: { new: true, object } } })
    const source = join(directory.path, 'v1')
    mkdirSync(join(source, 'app'), { recursive: true })
    writeFileSync(join(source, 'app/server.cjs'), serverOf(1, -1))
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${definition})\n`
    )
    const setup = ['keygen me', 'root new --open --root me.pub --sign me']
    for (const line of [...setup, 'pack v1 --root root.json --out v1.upgrade --no-check', 'rehearse v1.upgrade']) {
      const { code, out, error } = await inProcess(directory.path, line.split(' '), 'upstart')
      assert.equal(code, 0, error + out)
    }
  })
})
