/**
 * Creates the fixtures of a fleet that runs services from service files. Each directory in `programs/desk` has the changes of one
 * commit. Everything is stored in the directory `desk`:
 *
 * - `repository` is the repository of Desk. Version 2 is its first release, and version 3 has a migration. The migration of version
 *   4 has failed in its rehearsal, and version 5 is the correction. The commit `further` is left to the tests.
 * - `a` and `b` are the data directories of hosts that run version 5. Both have ended the removed service Board, which was version 1.
 * - `late` is a host that has been offline since version 2. It knows neither the later releases nor the removal.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { until as poll } from '../../../test/harness/fleet.ts'
import { freePort } from '../../../test/harness/free-port.ts'
import { Repository } from '../../../test/harness/repository.ts'
import { createOpenFleet, FAR, launchPeer, type Place, removeCaches, until, upstart } from './programs.ts'

export const DESK_HOSTS = ['a', 'b', 'late'] as const

const ROLLED_BACK = 3
const TIME_IS_OVER = 6

export interface DeskHost {
  daemon: Daemon
  /** The listeners of the two services. */
  desk: number
  board: number
}

/** Starts a host, which joins the first running peer. */
export async function startDeskHost(daemons: Daemons, place: Place, name: string): Promise<DeskHost> {
  const desk = await freePort()
  const board = await freePort()
  const other = daemons.all.find(({ process }) => process.exitCode === null && process.signalCode === null)
  const flags = ['--data', name, '--name', name, '--root', 'root.json', '--report-interval', '1s']
  const listeners = ['--proxy', `Desk=127.0.0.1:${desk}`, '--proxy', `Board=127.0.0.1:${board}`]
  const bootstrap = other === undefined ? [] : ['--bootstrap', other.addresses[0]!]
  return { daemon: await launchPeer(daemons, place, name, ...flags, ...listeners, ...bootstrap), desk, board }
}

/** Reads a table or a file of Desk, or writes `added` to it. @returns undefined if it does not exist */
export async function askDesk({ desk }: DeskHost, name: string, added?: string): Promise<unknown> {
  const request = added === undefined ? {} : { method: 'POST', body: added }
  const response = await fetch(`http://127.0.0.1:${desk}/${name}`, { ...request, headers: { connection: 'close' } })
  const body = await response.text()
  if (response.status === 404 && added === undefined) return undefined
  if (!response.ok) throw new Error(`/${name} responds with ${response.status}: ${body}`)
  return JSON.parse(body)
}

/** What a client has written to a table or a file on a host. */
export const deskEntry = (host: DeskHost, name: string): string => `${name} of ${host.daemon.name} — ünïcode`

/** A late host may have to rehearse and install several releases. */
const CATCH_UP_MS = 240_000

export async function untilEdition(hosts: readonly DeskHost[], edition: string): Promise<void> {
  const listServed = () => Promise.all(hosts.map((one) => askDesk(one, 'edition').catch(String)))
  const describe = async () => [await listServed(), hosts.map(({ daemon }) => daemon.stderr.slice(-5))]
  const isServed = async () => (await listServed()).every((one) => one === edition)
  await poll(`the hosts serve the edition "${edition}"`, isServed, CATCH_UP_MS, describe)
}

/** Commits the files of a directory on top of those that the repository has. */
export function commitDirectory(repository: string, directory: string, subject: string): void {
  cpSync(directory, repository, { recursive: true })
  new Repository(repository).commit(subject)
}

/** Runs a command that waits for the offline host until its time is over. @returns its output */
const runBriefly = (place: Place, ...args: string[]): Promise<unknown> =>
  upstart(place, ...args, '--sign', 'me', '--for', '1s').catch((error: { code: number; stdout: string }) => {
    if (error.code !== TIME_IS_OVER) throw error
    return JSON.parse(error.stdout)
  })

async function release(place: Place, sources: string, hosts: DeskHost[], stopLast: () => Promise<void>) {
  const run = (...args: string[]) => upstart(place, ...args)
  const punctual = hosts.slice(0, -1)
  const commit = (edition: string): void =>
    commitDirectory(join(place.directory, 'repository'), join(sources, 'desk', edition), edition)
  const ship = async (edition: string, reached: DeskHost[], ...written: string[]): Promise<void> => {
    commit(edition)
    await runBriefly(place, 'deploy', 'repository')
    await untilEdition(reached, edition)
    for (const name of written) for (const one of reached) await askDesk(one, name, deskEntry(one, name))
  }
  await run('deploy', join(sources, 'board'), '--sign', 'me')
  await ship('first', hosts, 'tickets', 'upload')
  await stopLast()
  await ship('labels', punctual, 'labels')
  commit('faulty')
  await assert.rejects(run('deploy', 'repository', '--sign', 'me', '--for', '3m'), { code: ROLLED_BACK })
  await ship('corrected', punctual, 'notes')
  await runBriefly(place, 'remove', 'Board', '--force', ...FAR)
  await until('only the offline host has Board', async () => (await run('status')).directives[0]?.pending.length === 1)
  return { status: await run('status'), history: await run('history') }
}

export async function storeDesk(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'desk')
  place.environment['UPSTART_SETTLE'] = '2s'
  const daemons = new Daemons(place.directory, 'root.json')
  try {
    const hosts: DeskHost[] = []
    for (const name of DESK_HOSTS) hosts.push(await startDeskHost(daemons, place, name))
    place.environment['UPSTART_PEER'] = hosts[0]!.daemon.addresses[0]!
    await until('all know each other', async () => (await upstart(place, 'status')).peers.length === hosts.length)
    const answers = await release(place, sources, hosts, () => daemons.stop(hosts.at(-1)!.daemon, 'SIGTERM'))
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify(answers))
  } finally {
    await daemons.end('SIGTERM')
  }
  for (const name of DESK_HOSTS) removeCaches(join(place.directory, name))
}
