/**
 * Creates the fixtures of a host that has to remember what it has learned from another host. Each directory in
 * `programs/kiosk/SERVICE` has the changes of one commit. Everything is stored in the directory `kiosk`:
 *
 * - `a` and `b` are the data directories. The host `a` has restarted while `b` was offline, so it only remembers `b`.
 * - Banner runs version 1. Version 2 has failed on the data of `b`, and only the stored halt keeps `a` from installing it.
 * - Album has the releases 3 and 4, and version 5 returns to the code and the data of version 3. The host `b` is on hold at version
 *   4. The host `a` has carried out the order to restore the data, and has dropped it since its restart.
 * - Version 6 of Album awaited an approval. Version 7 supersedes it, and its custom schedule waits for the label `door=closed`.
 * - `volume` is the volume of Album, which the hosts have seen on a mount.
 * - `backups` has two backups of `a`, which share their bundles and omit the installed code.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches } from './programs.ts'
import { UNSHARE } from './unit.ts'

const SERVICES = ['Banner', 'Album'] as const
const HOSTS = ['a', 'b'] as const
/** The signed bundles name this path, so each host mounts the volume there in a namespace of its own. */
const VOLUME = '/media/photos'

export type KioskHost = (typeof HOSTS)[number] | 'new'

interface HostOptions {
  /** The directory of the release that the host runs. @default the release of the commands */
  release?: string
  /** The label that the custom schedule reads. @default 'open' */
  door?: string
  /** If this is false, the host has only an empty mount point in place of the volume. @default true */
  isMounted?: boolean
}

export class Kiosk extends ApplicationHosts<KioskHost, (typeof SERVICES)[number]> {
  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
  }

  async start(name: KioskHost, options: HostOptions = {}): Promise<void> {
    const { release = this.place.release, door = 'open', isMounted = true } = options
    const steps = [`mount -n -t tmpfs tmpfs ${dirname(VOLUME)}`, `mkdir ${VOLUME}`]
    if (isMounted) steps.push(`mount -n --bind volume ${VOLUME}`)
    const inside = [...UNSHARE, 'sh', '-ec', `${steps.join('; ')}; exec "$@"`, 'sh']
    const flags = ['--allow', `write:${VOLUME}`, '--label', `door=${door}`]
    await this.launch(name, { release, environment: {}, inside }, flags)
  }
}

async function hold(kiosk: Kiosk, name: KioskHost): Promise<void> {
  await kiosk.run('hold', name, '--sign', 'me', ...FAR)
  await kiosk.untilStatus(name, `${name} is on hold`, ({ pauses }) => pauses.length === 1)
}

async function haltBanner(kiosk: Kiosk): Promise<void> {
  await kiosk.ship('Banner', 'first', [...HOSTS])
  await kiosk.ask('b', 'Banner', 'store/legacy', 'the second edition cannot read this')
  await kiosk.stop('b', 'SIGTERM')
  await hold(kiosk, 'a')
  await kiosk.ship('Banner', 'second', [])
  await kiosk.start('b')
  await kiosk.untilStatus('a', 'version 2 has failed on b', ({ concerns }) =>
    concerns.some(({ kind }: any) => kind === 'failed')
  )
  await kiosk.run('unhold', 'a', '--sign', 'me', ...FAR)
}

async function releaseAlbum(kiosk: Kiosk): Promise<void> {
  for (const edition of ['first', 'second']) {
    await kiosk.ship('Album', edition, [...HOSTS])
    await kiosk.ask('a', 'Album', 'store/captions', edition)
    await kiosk.ask('b', 'Album', 'photos/list', edition)
  }
  await hold(kiosk, 'b')
  await kiosk.run('undo', 'Album', '--restore-data', '--yes', '--sign', 'me')
  await kiosk.untilEdition('Album', 'first', 'a')
  for (const edition of ['third', 'fourth']) await kiosk.ship('Album', edition, [])
  assert.equal((await kiosk.run('status')).directives.length, 1)
}

async function backUpTwice(kiosk: Kiosk): Promise<void> {
  for (const day of ['monday', 'tuesday']) {
    await kiosk.ask('a', 'Album', 'store/captions', day)
    await kiosk.run('backup', `backups/${day}`, '--data', 'a')
  }
}

export async function storeKiosk(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'kiosk')
  for (const name of ['volume', 'backups']) mkdirSync(join(place.directory, name))
  const kiosk = new Kiosk(place, programs)
  try {
    for (const name of HOSTS) await kiosk.start(name)
    await kiosk.untilStatus('a', 'all know each other', ({ peers }) => peers.length === HOSTS.length)
    await haltBanner(kiosk)
    await releaseAlbum(kiosk)
    await kiosk.stop('b', 'SIGTERM')
    await kiosk.start('a')
    for (const service of SERVICES) await kiosk.untilEdition(service, 'first', 'a')
    await backUpTwice(kiosk)
    const answers = { status: await kiosk.run('status'), history: await kiosk.run('history') }
    assert.equal(answers.status.directives, undefined)
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify(answers))
  } finally {
    await kiosk.close()
  }
  for (const name of HOSTS) removeCaches(join(place.directory, name))
}
