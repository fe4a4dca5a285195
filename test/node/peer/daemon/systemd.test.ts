import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { LiveFleet } from '../../../harness/fleet.ts'

/** A script that imitates the notification socket of systemd, for a given number of notifications. */
const SYSTEMD = `
import socket, sys
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
    manager.bind(sys.argv[1])
    print('bound', flush=True)
    for _ in range(int(sys.argv[2])):
        print(manager.recv(4096).decode().replace('\\n', ' '), flush=True)
`
const has = (program: string): boolean => spawnSync(program, ['--version']).status === 0

describe('a peer under systemd', () => {
  it('it reports readiness, and then notifies the watchdog regularly', async function () {
    if (!has('systemd-notify') || !has('python3')) return this.skip() // lacks: systemd-notify, or Python to stand for systemd
    const fleet = await LiveFleet.create()
    const socket = join(fleet.directory, 'notify')
    const systemd = spawn('python3', ['-c', SYSTEMD, socket, '6'], { stdio: ['ignore', 'pipe', 'inherit'] })
    try {
      const lines = createInterface({ input: systemd.stdout })
      await once(lines, 'line')
      const heard: string[] = []
      lines.on('line', (line) => heard.push(line))
      const ended = once(lines, 'close')
      const environment = { NOTIFY_SOCKET: socket, WATCHDOG_USEC: '1000000' }
      const { peer } = await fleet.spawn('p0', 'g0', [], { environment })
      await ended
      // Each notification is followed by a barrier message, which checks that it was received.
      const notices = heard.filter((line) => !line.startsWith('BARRIER'))
      assert.equal(notices[0], `READY=1 STATUS=peer ${peer}`)
      assert.ok(notices.length > 1)
      assert.deepEqual([...new Set(notices.slice(1))], ['WATCHDOG=1'])
    } finally {
      systemd.kill()
      await fleet.close()
    }
  }).timeout(60_000)
})
