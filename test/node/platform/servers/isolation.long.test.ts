import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../harness/daemons.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const INDEX = fileURLToPath(new URL('../../../../src/index.ts', import.meta.url))

describe('a server before its commit (SPEC X1 to X3, X10; real peers)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()

  async function release(version: number, recipe = {}, more = {}) {
    const source = join(fleet.directory, `v${version}`)
    mkdirSync(join(source, 'service'), { recursive: true })
    writeFileSync(join(source, 'service/version'), String(version))
    const command = 'cat version >> data; exec sleep 3600'
    const server = { directory: './service', command, ready: 'grep -q $(cat version) data', ...recipe }
    const upgrade = { version, description: '', classes: { Toy: { server, ...more } } }
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade } from '${INDEX}'\nexport default defineUpgrade(${JSON.stringify(upgrade)})`
    )
    return await fleet.pack('', source)
  }

  it('check and the migration have no network, no hook can write, and a port that is taken postpones the stop', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    await fleet.processes.spawn({ name: 'p0', group: 'g0', flags: ['--sandbox', 'bwrap', '--allow', 'network'] })
    const client = await fleet.client()
    const record = async () => (await client.status()).peers[0]!.objects['Toy']!
    const runs = (version: number) =>
      until(`version ${version} runs`, async () => allAt(await client.status(), 'Toy', version, 1), 120_000, record)
    await client.injectUpgrade(await release(1))
    await runs(1)

    const port = await freePort()
    const taken = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1')
    try {
      const reaches = `bash -c ': < /dev/tcp/127.0.0.1/${port}'`
      const readOnly = 'test "$(cat version)$(cat data)" = 21 && ! sh -c "echo x >> data" && ! sh -c "echo x > version"'
      await client.injectUpgrade(
        await release(2, { check: `${readOnly} && ! ${reaches}`, beforeStop: `${readOnly} && ${reaches}` })
      )
      await runs(2)
      assert.equal(readFileSync(join(fleet.directory, 'p0/objects/Toy/1/files/object/data'), 'utf8'), '12')

      await client.injectUpgrade(await release(3, {}, { transform: { command: ['sh', '-c', `! ${reaches}`] } }))
      await runs(3)

      await client.injectUpgrade(await release(4, { ports: { [port]: await freePort() } }))
      await until('it names the port', async () => (await record()).reason.includes(`port ${port}`), 120_000, record)
      const { version, serving, failed } = await record()
      assert.deepEqual({ version, serving, failed }, { version: 3, serving: true, failed: [] })
    } finally {
      taken.close()
    }
    await runs(4)
  })
})
