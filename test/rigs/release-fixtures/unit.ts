/**
 * Creates the fixtures of a peer that manages a systemd unit, from the sources in `programs/unit`. The release's own peer and agent
 * write the files, while systemd and apt are the models of `FakeHost`. Everything is stored in the directory `unit`:
 *
 * - `peer` is the data directory. Version 1 was a package, and the unit now runs the directory of version 2.
 * - `host` has the agent's files: the drop-in, the installed directory, and the package that it keeps for a rollback.
 * - `host-root` contains the path that `host` had, which the drop-in refers to.
 */
import { once } from 'node:events'
import { cpSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { SOCKET } from '../../../node/platform/servers/root-agent/requests.ts'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { FakeHost } from '../../../test/node/platform/servers/root-agent/fake-host.ts'
import { createOpenFleet, FAR, type Place, removeCaches, startPeer, upstart } from './programs.ts'

export const UNSHARE = ['unshare', '--map-root-user', '--mount'] as const

/** Serves the agent at its socket in the host's directory. */
export async function listenAsAgent(host: FakeHost): Promise<Server> {
  const server = createServer((socket) => {
    const agent = host.connect().once('close', () => socket.destroy())
    for (const event of ['error', 'close']) socket.on(event, () => agent.destroy())
    socket.pipe(agent).pipe(socket)
  })
  await once(server.listen(host.path(SOCKET)), 'listening')
  return server
}

/**
 * Starts the peer with the host's /run, so that it cannot reach an agent of this machine. It sees an empty machine id, because its
 * record of the unit would otherwise be void on every other machine.
 */
export async function startUnitPeer(daemons: Daemons, place: Place, host: FakeHost): Promise<Daemon> {
  const script =
    'mount -n --bind "$0" /run; [ ! -e /etc/machine-id ] || mount -n --bind /dev/null /etc/machine-id; exec "$@"'
  const inside = [...UNSHARE, 'sh', '-ec', script, host.path('run')]
  const peer = await startPeer(daemons, { ...place, inside }, 'peer', '--root', 'root.json', '--group', 'db')
  place.environment['UPSTART_PEER'] = peer.addresses[0]!
  return peer
}

export async function storeUnit(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'unit')
  const run = (...args: string[]) => upstart(place, ...args)
  const sign = ['--sign', 'me', ...FAR]
  const { serve } = await import(join(place.release, 'dist/node/platform/servers/root-agent/agent.js'))
  const { serveHooks } = await import(join(place.release, 'dist/node/platform/servers/units/hook-runner.js'))
  const host = new FakeHost({ serve, serveHooks })
  const agent = await listenAsAgent(host)
  const daemons = new Daemons(place.directory, 'root.json')
  try {
    await startUnitPeer(daemons, place, host)
    await run('roster', '--group', 'db', ...sign)
    for (const version of ['1', '2']) {
      await run('pack', join(sources, `v${version}`), ...sign, ...(version === '1' ? [] : ['--parent', 'v1.upgrade']))
      await run('inject', `v${version}.upgrade`)
      await run('wait', version, '--for', '2m')
    }
    for (const name of ['etc', 'opt', 'var'])
      cpSync(host.path(name), join(place.directory, 'host', name), { recursive: true })
    writeFileSync(join(place.directory, 'host-root'), host.root)
  } finally {
    await daemons.end('SIGTERM')
    agent.close()
    await host.remove()
  }
  removeCaches(join(place.directory, 'peer'))
}
