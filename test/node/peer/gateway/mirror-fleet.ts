/** Two real peers in front of the service of test/fixtures/mirror, with a listener for each path that a request can take (SPEC Y8). */
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'
import { freePort } from '../../../harness/daemons.ts'
import { allAt, type LiveFleet, until } from '../../../harness/fleet.ts'
import { isTranslated, PATHS, type Path } from './paths.ts'

const ROOT = join(import.meta.dirname, '../../../..')
const MIRROR = join(ROOT, 'test/fixtures/mirror')

export interface MirrorFleet {
  /** Runs version 2, which has an adapter for version 1. */
  host: RunningPeer
  /** Hosts nothing. */
  remote: RunningPeer
  ports: Record<Path | 'gateway', number>
}

export async function startMirrorFleet(fleet: LiveFleet): Promise<MirrorFleet> {
  const ports = {} as MirrorFleet['ports']
  for (const path of [...PATHS, 'gateway'] as const) ports[path] = await freePort()
  const listener = (path: Path) => `Mirror@${isTranslated(path) ? 1 : 2}=127.0.0.1:${ports[path]}`
  const host = await fleet.embed('host', null, {
    hosted: 'in processes',
    proxy: [listener('passed through'), listener('translated')],
    gateway: [`Mirror@2=127.0.0.1:${ports.gateway}`]
  })
  const proxy = [listener('remote'), listener('remote and translated')]
  const remote = await fleet.embed('remote', null, { classes: [], proxy })
  const client = await fleet.client()
  for (const version of [1, 2]) {
    const source = join(fleet.directory, `v${version}`)
    await mkdir(source)
    for (const file of ['mirror.ts', 'server.ts']) await cp(join(MIRROR, file), join(source, file))
    await writeFile(join(source, 'past.ts'), `export { default } from '${MIRROR}/past.ts'`)
    const program = "object: { command: ['node', './server.ts'], listen: 'port', http: true }"
    const past = version === 1 ? '' : "past: './past.ts', schedule: { when: immediately(), constraints: [] }"
    await writeFile(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade, immediately } from '${ROOT}/src/index.ts'
export default defineUpgrade({ version: ${version}, description: 'mirror', classes: { Mirror: { ${program}, ${past} } } })`
    )
    await client.injectUpgrade(await fleet.pack('', source))
    await until(`version ${version} serves`, () => allAt(remote.status(), 'Mirror', version, 1), 60_000)
  }
  return { host, remote, ports }
}
