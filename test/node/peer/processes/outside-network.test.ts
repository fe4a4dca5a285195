/** Tests the sandbox network that cannot reach the host's loopback interface (SPEC H11). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { symlinkSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { findProgram } from '../../../../node/base/os/processes.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { caller, links, Place, World } from './fixture.ts'

const { bwrap } = await trySandbox()

describe('host, sandbox network', function () {
  this.timeout(60_000)
  const place = new Place()
  after(() => place.remove())

  /** Reports what code with the given permission can reach. */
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

  it("H11 outside-network has an outward interface, but cannot reach gateways on the host's loopback", async function () {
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

  it('H11 without slirp4netns, the object does not start and the error names that program', async function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const path = process.env['PATH']
    process.env['PATH'] = place.directory
    try {
      symlinkSync(bwrap, join(place.directory, 'bwrap'))
      await assert.rejects(reached('outside-network', 1), { name: 'NotStarted', message: /slirp4netns/ })
    } finally {
      process.env['PATH'] = path
    }
  })
})
