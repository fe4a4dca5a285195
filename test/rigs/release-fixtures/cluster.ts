/**
 * Creates the fixtures of a group of servers that was killed during an outage, from the sources in `programs/cluster`. Everything
 * is stored in the directory `cluster`:
 *
 * - `a`, `b` and `c` are the data directories of the members, which all run version 1.
 * - `b` holds the permit for its upgrade to version 2. Its `beforeStop` hook has drained the server, but has not agreed yet.
 * - `a` and `c` are waiting for the permit.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Daemons } from '../../../test/harness/daemons.ts'
import { askLedger, ledgerDirectory } from './ledger.ts'
import { createOpenFleet, FAR, type Place, removeCaches, startPeer, until, upstart } from './programs.ts'

export const CLUSTER_MEMBERS = ['a', 'b', 'c'] as const

const SIGN = ['--sign', 'me', ...FAR]

/** Returns the file that makes the hooks of a member respond with "not yet". */
export const busyFile = (data: string): string => join(ledgerDirectory(data), 'busy')

/** Starts the members, each with the release that `placeOf` selects. */
export async function startCluster(daemons: Daemons, placeOf: (name: string) => Place): Promise<void> {
  for (const name of CLUSTER_MEMBERS) {
    const bootstrap = name === 'a' ? [] : ['--bootstrap', daemons.all[0]!.addresses[0]!]
    const flags = ['--root', 'root.json', '--group', 'ledger', '--name', name, '--allow', 'network']
    await startPeer(daemons, placeOf(name), name, ...flags, ...bootstrap)
  }
}

export async function storeCluster(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'cluster')
  const data = (name: string): string => join(place.directory, name)
  const run = (...args: string[]) => upstart(place, ...args)
  const reaches = (what: string, holds: (peers: any[]) => boolean) =>
    until(what, async () => holds((await run('status')).peers))
  await run('pack', join(sources, 'v1'), ...SIGN)
  await run('pack', join(sources, 'v2'), '--parent', 'v1.upgrade', ...SIGN)
  const daemons = new Daemons(place.directory, 'root.json')
  try {
    await startCluster(daemons, () => place)
    place.environment['UPSTART_PEER'] = daemons.all[0]!.addresses[0]!
    await reaches('all know each other', (peers) => peers.length === CLUSTER_MEMBERS.length)
    await run('roster', '--group', 'ledger', ...SIGN)
    await run('inject', 'v1.upgrade')
    await run('wait', '1')
    for (const name of CLUSTER_MEMBERS) await askLedger(data(name), `opened by ${name}`)
    writeFileSync(busyFile(data('b')), '')
    for (const name of ['a', 'c']) await run('hold', name, ...SIGN)
    await run('inject', 'v2.upgrade')
    await until('b is drained', async () => (await askLedger(data('b'))).entries.at(-1) === 'drained')
    for (const name of ['a', 'c']) await run('unhold', name, ...SIGN)
    await reaches(
      'the others wait for the permit',
      (peers) => peers.filter(({ objects }) => objects.Ledger.why?.kind === 'permit').length === 2
    )
  } finally {
    await daemons.end('SIGKILL')
  }
  for (const name of CLUSTER_MEMBERS) removeCaches(data(name))
}
