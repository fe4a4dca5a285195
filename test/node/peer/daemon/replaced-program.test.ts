import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Client } from '../../../../node/client.ts'
import { directoryOf } from '../../../../node/peer/store/adoption-directory.ts'
import { askPeer } from '../../../../node/platform/adoption/peer-requests.ts'
import { freePort } from '../../../harness/daemons.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')
const BOUND_MS = 60_000

describe('a peer whose program is replaced (real peer)', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofSuite()

  const objectOf = async (client: Client) => (await client.status()).objects['IntSet']

  it('J14: starts no upgrade, blames no version, and exits when an object has to start @long', async () => {
    const installed = join(fleet.directory, 'installed')
    mkdirSync(installed)
    for (const name of ['node', 'src', 'package.json'])
      cpSync(join(ROOT, name), join(installed, name), { recursive: true })
    symlinkSync(join(ROOT, 'node_modules'), join(installed, 'node_modules'))
    const flags = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`]
    const daemon = await fleet.spawn('p0', 'g0', [], { flags, program: join(installed, 'node/bin/upstart-peer.js') })
    const client = await fleet.client(daemon.addresses)
    const serves = async (version: number): Promise<void> => {
      const isServing = async () => {
        const object = await objectOf(client).catch(() => undefined)
        return object?.serving === true && object.version === version
      }
      await until(`version ${version} serves`, isServing, BOUND_MS, () => daemon.stderr.slice(-5))
    }
    await client.injectUpgrade(await fleet.pack('', await fleet.variant('v1', 'v1', [])))
    await serves(1)

    const file = join(installed, 'node/peer/runtime/daemon-requests.ts')
    const text = readFileSync(file)
    writeFileSync(file, "throw new Error('another release')")
    await client.injectUpgrade(
      await fleet.pack('', await fleet.variant('v2', 'v2', [['becomes:', "rehearse: 'none', becomes:"]]))
    )
    const waits = async () => /files of upstart-peer were replaced/.test((await objectOf(client))?.reason ?? '')
    await until('the upgrade waits', waits, BOUND_MS, () => objectOf(client))
    const { version, serving, failed } = (await objectOf(client))!
    assert.deepEqual([version, serving, failed], [1, true, []])
    const { problems = [] } = await client.status()
    assert.ok(problems.some(({ cause }) => cause.includes('replaced')))

    const exit = once(daemon.process, 'exit')
    const [record] = readdirSync(join(fleet.directory, 'p0/host/processes'))
    process.kill(Number.parseInt(record!, 10), 'SIGKILL')
    assert.deepEqual(await exit, [1, null])
    assert.match(daemon.stderr.join('\n'), /upstart-peer: Replaced: /)

    writeFileSync(file, text)
    await fleet.processes.restart(daemon)
    await serves(2)
    assert.deepEqual((await objectOf(client))!.failed, [])

    // This time nobody asks for the status, and nothing restarts the peer. A command that waits for the peer names the cause.
    const data = join(fleet.directory, 'p0')
    await until('only the new process is left', () => readdirSync(join(data, 'host/processes')).length === 1)
    writeFileSync(file, "throw new Error('another release')")
    const exited = once(daemon.process, 'exit')
    process.kill(Number.parseInt(readdirSync(join(data, 'host/processes'))[0]!, 10), 'SIGKILL')
    await exited
    mkdirSync(directoryOf(data, 'IntSet'), { recursive: true })
    const message = /is not responding .*files of upstart-peer were replaced/
    await assert.rejects(askPeer(data, 'IntSet', { order: 'look' }, 0), { name: 'Unreachable', message })
  })
})
