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
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches } from './programs.ts'

const SERVICES = ['Desk', 'Board'] as const
const DESK_HOSTS = ['a', 'b', 'late'] as const
const ROLLED_BACK = 3
const TIME_IS_OVER = 6

export type DeskHost = (typeof DESK_HOSTS)[number]

type Service = (typeof SERVICES)[number]

/** What a client has written to a table or a file on a host. */
export const deskEntry = (host: DeskHost, name: string): string => `${name} of ${host} — ünïcode`

export class Desk extends ApplicationHosts<DeskHost, Service> {
  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
  }

  /** Starts or restarts a host, which joins the running ones. @param release the directory of the release that it runs */
  async start(name: DeskHost, release = this.place.release): Promise<void> {
    await this.launch(name, { release, environment: {} }, [])
  }

  /** Reads a table or a file. @returns undefined if it does not exist */
  async read(host: DeskHost, name: string): Promise<unknown> {
    const body = await this.ask(host, 'Desk', name)
    return body === undefined ? undefined : JSON.parse(body)
  }

  /** Desk responds with JSON. */
  override untilEdition(service: Service, edition: string, ...names: DeskHost[]): Promise<void> {
    return super.untilEdition(service, JSON.stringify(edition), ...names)
  }

  protected override repositoryOf(): string {
    return 'repository'
  }
}

async function release(desk: Desk, sources: string): Promise<object> {
  const ship = async (edition: string, reached: DeskHost[], ...written: string[]): Promise<void> => {
    await desk.ship('Desk', edition, reached)
    for (const name of written)
      for (const one of reached) assert.ok(await desk.ask(one, 'Desk', name, deskEntry(one, name)))
  }
  await desk.run('deploy', join(sources, 'board'), '--sign', 'me')
  await ship('first', [...DESK_HOSTS], 'tickets', 'upload')
  await desk.stop('late', 'SIGTERM')
  await ship('labels', ['a', 'b'], 'labels')
  const faulty = desk.run('deploy', desk.commit('Desk', 'faulty'), '--sign', 'me', '--for', '3m')
  await assert.rejects(faulty, { code: ROLLED_BACK })
  await ship('corrected', ['a', 'b'], 'notes')
  // The command waits for the offline host.
  await desk.run('remove', 'Board', '--force', ...FAR, '--sign', 'me', '--for', '1s').catch((error) => {
    if (error.code !== TIME_IS_OVER) throw error
  })
  await desk.untilStatus(
    'a',
    'only the offline host has Board',
    ({ directives }) => directives[0]?.pending.length === 1
  )
  return { status: await desk.run('status'), history: await desk.run('history') }
}

export async function storeDesk(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'desk')
  const desk = new Desk(place, sources)
  try {
    for (const name of DESK_HOSTS) await desk.start(name)
    await desk.untilStatus('a', 'all know each other', ({ peers }) => peers.length === DESK_HOSTS.length)
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify(await release(desk, sources)))
  } finally {
    await desk.close()
  }
  for (const name of DESK_HOSTS) removeCaches(join(place.directory, name))
}
