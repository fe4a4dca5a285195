/**
 * Creates the fixtures of one host with kept states, and with what it has learned by comparing its real data. Each directory in
 * `programs/clinic/SERVICE` has the changes of one commit. Everything is stored in the directory `clinic`:
 *
 * - `a` is the data directory.
 * - Queue runs version 1. Version 2 has written to its state and has then failed, so that state is in `kept/Queue`.
 * - Notice has the releases 3 and 4. Version 3 wrote a stray file during their overlap, so its directory is in `kept/Notice`.
 * - Chart has the releases 5 and 6, and the `migrate` of version 6 has a `revert`. The host knows what a start of Chart changes in its
 *   data, and keeps the state of version 5 in `previous/Chart`. Chart has a file in `/var/tmp`, and has served a GraphQL operation.
 *   The commit `third` is left to the tests.
 * - Pager, which is version 7, needs a provided function, so the daemon cannot install it.
 * - A pause without an end applies to the label `ward=closed`, which the host does not have.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readCopy } from '../../../node/peer/store/store.ts'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches, until } from './programs.ts'

const SERVICES = ['Notice', 'Chart'] as const
const SIGN = ['--sign', 'me', ...FAR]

export const CLINIC_VERSIONS = { failedQueue: 2, firstChart: 5, secondChart: 6, pager: 7 } as const

export class Clinic extends ApplicationHosts<'a', (typeof SERVICES)[number]> {
  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
  }

  /** Starts or restarts the host. */
  async start(): Promise<void> {
    await this.launch('a', { release: this.place.release, environment: {} }, ['--allow', 'network'])
  }
}

async function failQueue(clinic: Clinic, programs: string): Promise<void> {
  await clinic.run('pack', join(programs, 'v1'), '--no-check', ...SIGN)
  await clinic.run('inject', 'v1.upgrade')
  await clinic.untilStatus('a', 'Queue serves', ({ objects }) => objects.Queue?.serving)
  await clinic.run('call', 'Queue', 'join', 'ann', '--at', '1')
  await clinic.run('pack', join(programs, 'v2'), '--parent', 'v1.upgrade', '--no-check', ...SIGN)
  await clinic.run('inject', 'v2.upgrade')
  await clinic.untilStatus('a', 'version 2 has failed', ({ objects }) => objects.Queue.failed.length > 0)
}

async function releaseChart(clinic: Clinic): Promise<void> {
  await clinic.ship('Chart', 'first', ['a'])
  for (const name of ['visits', 'seats', 'draft']) await clinic.ask('a', 'Chart', name, 'first')
  await clinic.ship('Chart', 'second', ['a'])
  for (const name of ['visits', 'recipes']) await clinic.ask('a', 'Chart', name, 'second')
  const response = await fetch(`http://127.0.0.1:${clinic.portOf('a', 'Chart')}/graphql`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', connection: 'close' },
    body: JSON.stringify({ query: 'query Visits { visits }' })
  })
  assert.deepEqual(await response.json(), { data: { visits: 'first\nsecond' } })
}

async function injectPager(clinic: Clinic, programs: string): Promise<void> {
  const earlier = Array.from({ length: CLINIC_VERSIONS.pager - 1 }, (_, at) => at + 1)
  for (const version of earlier.slice(CLINIC_VERSIONS.failedQueue)) await clinic.run('fetch', String(version))
  const parents = earlier.flatMap((version) => ['--parent', `v${version}.upgrade`])
  await clinic.run('pack', join(programs, 'later'), ...parents, '--no-check', ...SIGN)
  await clinic.run('inject', `v${CLINIC_VERSIONS.pager}.upgrade`)
  await clinic.untilStatus('a', 'Pager awaits its function', ({ objects }) => objects.Pager?.why?.kind === 'provision')
}

export async function storeClinic(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'clinic')
  const data = join(place.directory, 'a')
  const clinic = new Clinic(place, programs)
  try {
    await clinic.start()
    await failQueue(clinic, programs)
    for (const edition of ['first', 'second']) await clinic.ship('Notice', edition, ['a'])
    await releaseChart(clinic)
    await injectPager(clinic, programs)
    await clinic.run('pause', '--label', 'ward=closed', '--force', '--sign', 'me')
    for (const path of ['kept/Queue', 'kept/Notice', 'previous/Chart'])
      await until(`${path} has a state`, async () => existsSync(join(data, path)))
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status: await clinic.run('status') }))
  } finally {
    await clinic.close()
  }
  assert.deepEqual(readdirSync(join(data, 'var-tmp/Chart')), ['draft'])
  assert.ok(readCopy(data).has('own-changes'))
  removeCaches(data)
}
