/**
 * Creates the fixtures of a one-peer fleet that runs a server, from the hand-written sources in `programs/ledger`. Everything is
 * stored in the directory `ledger`:
 *
 * - `upstart-fleet.yaml` and `.upstart` are the context file and the keys that `upstart fleet new` uses.
 * - `.upstart/ledger-1` is the data directory of the peer, whose server runs version 2. `peer.yaml` configures the peer.
 * - `unready` is the same data directory at an earlier moment. The peer was killed after it had committed to version 2, and
 *   before the server was ready.
 * - `backup` is a backup of the running peer, including its configuration files.
 * - `v3.upgrade` has a migration and a reverse migration. It has not been injected.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { FAR, launchPeer, type Place, peerId, removeCaches, until, upstart } from './programs.ts'

export const LEDGER_DATA = '.upstart/ledger-1'
/** The entries that the server acknowledged. The last entry is newer than `unready` and older than the backup. */
export const LEDGER_ENTRIES = ['opened', 'ann — ünïcode', 'after the upgrade'] as const

const ROOT = '.upstart/root.json'
const CONFIGURATION = `data: ${LEDGER_DATA}
root: ${ROOT}
ticket: ${LEDGER_DATA}.ticket
name: ledger-1
group: ledger
classes: [Ledger]
allow: [network]
sandbox: none
`

/** Returns the working directory of the server. Each migration creates a directory with a higher number. */
export function ledgerDirectory(data: string): string {
  const attempts = join(data, 'objects/Ledger')
  const numbers = readdirSync(attempts).filter((name) => /^\d+$/.test(name))
  return join(attempts, String(Math.max(...numbers.map(Number))), 'files/object')
}

/** Sends a request directly to the server. @returns the version of its code, and all its entries */
export async function askLedger(data: string, added?: string): Promise<{ code: number; entries: string[] }> {
  const port = readFileSync(join(ledgerDirectory(data), 'port'), 'utf8')
  const request = added === undefined ? {} : { method: 'POST', body: added }
  const response = await fetch(`http://127.0.0.1:${port}`, { ...request, headers: { connection: 'close' } })
  return (await response.json()) as { code: number; entries: string[] }
}

/**
 * Runs `upstart fleet new`. The root and the tickets are created first, because the command keeps existing files, and its own
 * would expire within a year.
 */
async function createFleet(place: Place): Promise<unknown> {
  const run = (...args: string[]) => upstart(place, ...args)
  mkdirSync(join(place.directory, '.upstart'), { recursive: true, mode: 0o700 })
  for (const key of ['root', 'release', 'operator']) await run('keygen', `.upstart/${key}`)
  const holders = { root: 'root', release: 'release', operator: 'operator', admission: 'operator' }
  const roles = Object.entries(holders).flatMap(([role, key]) => [`--${role}`, `.upstart/${key}.pub`])
  await run('root', 'new', ...roles, '--sign', '.upstart/root', '-o', ROOT, ...FAR)
  const admit = ['admit', '--root', ROOT, '--sign', '.upstart/operator', ...FAR]
  await run(...admit, '.upstart/operator.pub', '--operator', '-o', '.upstart/operator.ticket')
  await run(...admit, await peerId(place, LEDGER_DATA, ROOT), '-o', `${LEDGER_DATA}.ticket`)
  try {
    return await run('fleet', 'new', 'ledger', '--local', '1')
  } finally {
    if (existsSync(join(place.directory, 'upstart-fleet.yaml'))) await run('fleet', 'stop')
  }
}

export async function storeLedger({ release, directory }: Place, sources: string): Promise<void> {
  const place: Place = { release, directory: join(directory, 'ledger'), environment: {} }
  const file = (name: string): string => join(place.directory, name)
  const run = (...args: string[]) => upstart(place, ...args)
  const answers: Record<string, unknown> = { 'fleet new': await createFleet(place) }
  writeFileSync(file('peer.yaml'), CONFIGURATION)
  for (const version of [1, 2, 3]) {
    const parents = [1, 2].slice(0, version - 1).flatMap((parent) => ['--parent', `v${parent}.upgrade`])
    await run('pack', join(sources, `v${version}`), '--sign', '.upstart/release', ...parents, ...FAR)
  }

  const data = file(LEDGER_DATA)
  const daemons = new Daemons(place.directory, ROOT)
  const start = async (): Promise<Daemon> => {
    const peer = await launchPeer(daemons, place, 'ledger-1', '--config', 'peer.yaml')
    place.environment['UPSTART_PEER'] = peer.addresses[0]!
    return peer
  }
  const reaches = (what: string, holds: (record: any) => boolean) =>
    until(what, async () => holds((await run('status')).objects.Ledger ?? {}))
  try {
    const first = await start()
    await run('inject', 'v1.upgrade')
    await reaches('version 1 is ready', ({ version, serving }) => version === 1 && serving)
    for (const entry of LEDGER_ENTRIES.slice(0, -1)) await askLedger(data, entry)
    // Version 2 is not ready while this file exists.
    const marker = join(ledgerDirectory(data), 'catching-up')
    writeFileSync(marker, '')
    await run('inject', 'v2.upgrade')
    await reaches('version 2 catches up', ({ version, why }) => version === 2 && why?.kind === 'ready')
    await daemons.stop(first, 'SIGKILL')
    cpSync(data, file('unready'), { recursive: true, verbatimSymlinks: true })

    rmSync(marker)
    await start()
    answers['wait'] = await run('wait', '2')
    answers['ready'] = await run('ready', '--data', LEDGER_DATA)
    await askLedger(data, LEDGER_ENTRIES.at(-1))
    answers['backup'] = await run('backup', 'backup', '--data', LEDGER_DATA)
    answers['status'] = await run('status')
  } finally {
    await daemons.end('SIGTERM')
  }
  writeFileSync(file('answers.json'), JSON.stringify(answers))
  for (const copy of [data, file('unready')]) removeCaches(copy)
}
