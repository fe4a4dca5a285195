/** SPEC H11: a network for confined code that does not lead to the loopback of its host. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { symlinkSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { ProcessHost } from '../../../node/host/process-host.ts'
import { trySandbox } from '../../../node/host/sandbox.ts'
import { findProgram } from '../../../node/os/processes.ts'
import { caller, links, Place, World } from './fixture.ts'

const { bwrap } = await trySandbox()

describe('host, network of sandboxes', function () {
  this.timeout(60_000)
  const place = new Place()
  after(() => place.remove())

  /** What code with this permission reaches. */
  async function reached(permission: string, port: number): Promise<{ interfaces: string[]; loopback: string }> {
    const directory = join(place.directory, permission)
    const host = new ProcessHost({ directory, sandbox: 'bwrap', allowed: [permission] })
    try {
      const plan = place.plan(permission === 'network' ? 1 : 2, links.register)
      const object = await host.warm({ ...plan, needs: { network: true } }, new World())
      await object.start()
      object.serve()
      const call = caller(object)
      return { interfaces: await call(1, 'interfaces'), loopback: await call(1, 'connect', port) }
    } finally {
      await host.close()
    }
  }

  it('H11 it leads out, and not to gateways on the loopback', async function () {
    if (bwrap === null || findProgram('slirp4netns') === null) return this.skip() // lacks: bubblewrap or slirp4netns
    const gateway = createServer((socket) => socket.end()).listen(0, '127.0.0.1')
    await once(gateway, 'listening')
    try {
      const { port } = gateway.address() as AddressInfo
      assert.deepEqual(await reached('network', port), {
        interfaces: Object.keys(networkInterfaces()),
        loopback: 'connected'
      })
      assert.deepEqual(await reached('outside-network', port), { interfaces: ['lo', 'tap0'], loopback: 'ECONNREFUSED' })
    } finally {
      gateway.close()
    }
  })

  it('H11 without slirp4netns such code does not start, and says what to install', async function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const path = process.env['PATH']
    process.env['PATH'] = place.directory
    try {
      symlinkSync(bwrap, join(place.directory, 'bwrap'))
      await assert.rejects(reached('outside-network', 1), { name: 'NotStarted', message: /needs slirp4netns/ })
    } finally {
      process.env['PATH'] = path
    }
  })
})
