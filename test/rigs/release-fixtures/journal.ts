/**
 * Creates the fixtures of a group that was killed in the middle of an incident, from the sources in `programs/journal`. Everything
 * is stored in the directory `journal`:
 *
 * - `a`, `b` and `c` are the data directories of the members, each with its history.
 * - The rehearsal of `a` has halted version 2. The other members are held, so that they cannot rehearse it.
 * - The operator has accepted the changed values that the rehearsal found, but not the lost data.
 * - `b` is in its turn: it holds the permit for a reboot that has not happened yet.
 * - `answers.json` maps the names of commands to their `--json` output at `a`.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Daemons } from '../../../test/harness/daemons.ts'
import { freePort } from '../../../test/harness/free-port.ts'
import { ask, Traffic, useJournal } from '../../../test/node/platform/rehearsal/daemon/site.ts'
import { createOpenFleet, FAR, launchPeer, type Place, removeCaches, until, upstart } from './programs.ts'

export const JOURNAL_MEMBERS = ['a', 'b', 'c'] as const
/** An entry that `a` has acknowledged, and that the migration would truncate. */
export const JOURNAL_ENTRY = { path: '/entries/first', euros: 12.34 } as const

const SIGN = ['--sign', 'me', ...FAR]

/** Starts the members, each with the release that `placeOf` selects. @returns the port at which `a` serves version 1 */
export async function startJournal(
  daemons: Daemons,
  placeOf: (name: string) => Place,
  ...flags: string[]
): Promise<number> {
  const port = await freePort()
  for (const name of JOURNAL_MEMBERS) {
    const own =
      name === 'a' ? ['--proxy', `Journal@1=127.0.0.1:${port}`] : ['--bootstrap', daemons.all[0]!.addresses[0]!]
    const common = ['--root', 'root.json', '--group', 'journal', '--report-interval', '1s', ...flags]
    await launchPeer(daemons, placeOf(name), name, '--data', name, '--name', name, ...common, ...own)
  }
  return port
}

export async function storeJournal(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'journal')
  const run = (...args: string[]) => upstart(place, ...args)
  const reaches = (what: string, holds: (status: any) => boolean) => until(what, async () => holds(await run('status')))
  await run('pack', join(sources, 'v1'), '--no-check', ...SIGN)
  await run('pack', join(sources, 'v2'), '--no-check', '--parent', 'v1.upgrade', ...SIGN)
  const daemons = new Daemons(place.directory, 'root.json')
  try {
    const port = await startJournal(daemons, () => place)
    place.environment['UPSTART_PEER'] = daemons.all[0]!.addresses[0]!
    await reaches('all know each other', ({ peers }) => peers.length === JOURNAL_MEMBERS.length)
    await run('roster', '--group', 'journal', ...SIGN)
    await run('inject', 'v1.upgrade')
    await run('wait', '1')
    for (const { peer } of daemons.all.slice(1)) await run('hold', peer, ...SIGN)
    await ask(port, 'PUT', JOURNAL_ENTRY.path, { euros: JOURNAL_ENTRY.euros })
    {
      await using traffic = new Traffic((step) => useJournal(port, step), 100)
      await traffic.more(20)
      await ask(port, 'GET', JOURNAL_ENTRY.path)
      await run('inject', 'v2.upgrade')
      await reaches('the rehearsal has a finding', ({ peers }) =>
        peers.some((one: any) => one.rehearsals?.Journal?.findings.length > 0)
      )
    }
    const listValues = ({ peers }: any): any[] =>
      peers.flatMap((one: any) => one.rehearsals?.Journal?.ranked ?? []).filter(({ rank }: any) => rank === 'values')
    const only = listValues(await run('status')).flatMap(({ id }) => ['--only', id])
    if (only.length === 0) throw new Error('the rehearsal has found no changed values')
    await run('accept', '2', ...only, ...SIGN)
    await reaches('the values are accepted', (status) => listValues(status).every(({ accepted }) => accepted))
    // `true` takes the place of the command that reboots the host.
    await run('maintain', '--data', 'b', '--reboot', '--reason', 'a new kernel', 'true')
    await reaches('the turn is known', ({ peers }) => peers.some((one: any) => one.turn !== undefined))
    await until('the halt is in the history', async () =>
      (await run('history')).events.some(({ event, version }: any) => event === 'began' && version === 2)
    )
    const answers = { status: await run('status'), history: await run('history') }
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify(answers))
  } finally {
    await daemons.end('SIGKILL')
  }
  for (const name of JOURNAL_MEMBERS) removeCaches(join(place.directory, name))
}
