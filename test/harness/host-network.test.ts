import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { type Host, HostNetwork } from './host-network.ts'

/** A server that responds to each connection with the client's address. */
const SERVER = `require('node:net').createServer((socket) => socket.end(socket.remoteAddress))
  .listen(4001, '0.0.0.0', () => console.log('listens'))`
const CLIENT = `const socket = require('node:net').connect(4001, process.argv[1]).setEncoding('utf8')
  socket.setTimeout(300, () => socket.destroy(new Error('no answer')))
  socket.on('data', console.log).on('error', ({ message }) => console.log(message))`

describe('hosts on one machine (test harness)', () => {
  it('a router hides its hosts, admits only replies and forwarded ports, and leaves nothing behind', async function () {
    const network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    const listeners: ChildProcess[] = []
    const listen = async ({ inside }: Host) => {
      const [command, ...args] = [...inside, process.execPath, '-e', SERVER]
      const listener = spawn(command!, args, { stdio: ['ignore', 'pipe', 'inherit'] })
      listeners.push(listener)
      await once(listener.stdout!, 'data')
    }
    const dial = (from: Host, address: string) => from.run(process.execPath, '-e', CLIENT, address).trim()
    try {
      const outside = network.segment()
      const server = network.host('server').join(outside, '198.51.100.1/24')
      const homes = [2, 3].map((number) => {
        const inside = network.segment()
        // Only the second router forwards a port.
        const forwards: Record<number, string> = number === 2 ? {} : { 4001: '192.168.0.2:4001' }
        const outer = `198.51.100.${number}`
        network.router(`router${number}`, {
          inside: [inside, '192.168.0.1/24'],
          outside: [outside, `${outer}/24`],
          forwards
        })
        return network.host(`home${number}`).join(inside, '192.168.0.2/24').route('192.168.0.1')
      })
      await Promise.all([server, ...homes].map(listen))
      assert.deepEqual(
        homes.map((home) => dial(home, '198.51.100.1')),
        ['198.51.100.2', '198.51.100.3']
      )
      assert.match(dial(server, '198.51.100.2'), /ECONNREFUSED|no answer/)
      assert.equal(dial(server, '198.51.100.3'), '198.51.100.1')
      assert.equal(dial(homes[0]!, '198.51.100.3'), '198.51.100.2')
    } finally {
      await network.close()
    }
    await Promise.all(listeners.map((one) => one.exitCode ?? one.signalCode ?? once(one, 'exit')))
  }).timeout(60_000)
})
