/** A fleet of daemons that upgrades one class through successive versions under load. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Client } from '../../../node/client.ts'
import type { Generator } from '../../../src/prng.ts'
import type { Daemon, DaemonInit } from '../../harness/daemons.ts'
import { allAt, type LiveFleet, NO_SANDBOX, until } from '../../harness/fleet.ts'
import { Load, type Subject } from '../../harness/load.ts'

const CLASS = 'AttributeSet'
const UPGRADE_MS = 240_000
/** The interval at which the simulated operator checks for failed upgrades. */
const OPERATOR_MS = 5_000
const KEYS_FOR_EACH_PEER = 60
const SRC = join(import.meta.dirname, '../../../src/index.ts')
const PARTS = join(import.meta.dirname, '../../fixtures/tower/parts.ts')

/** An element has one attribute per version, or is null if it is absent (see test/fixtures/tower). */
type Element = Readonly<Record<number, string>> | null

export const attributeSet: Subject<Element> = {
  absent: null,
  write: (element, version, value) => (value === null ? null : { ...element, [version]: value }),
  read: (element, version) => (element === null ? null : (element[version] ?? `d${version}`)),
  className: () => CLASS,
  canDelete: () => true,
  get: async (call, _, key) => (await call('get', key)) as string | null,
  set: async (call, _, key, value) => void (await (value === null ? call('delete', key) : call('put', key, value)))
}

/** The sources of further classes, by name. They come with the first version, and are never upgraded. */
type Companions = Readonly<Record<string, string>>

/** Writes the sources of a version that is incompatible with the previous version. @returns the source directory */
async function writeVersion(directory: string, version: number, companions: Companions): Promise<string> {
  const source = join(directory, `v${version}`)
  await mkdir(source, { recursive: true })
  const part = (name: string, recipe: string, of: number) =>
    writeFile(join(source, `${name}.ts`), `import { ${recipe} } from '${PARTS}'\nexport default ${recipe}(${of})\n`)
  await part('object', 'objectOf', version)
  if (version > 1) {
    await part('transform', 'transformTo', version)
    await part('future', 'futureOf', version)
    await part('past', 'pastOf', version - 1)
  }
  const modules = version === 1 ? '' : "transform: './transform.ts', future: './future.ts', past: './past.ts', "
  const schedule = "schedule: { when: immediately(), constraints: [rolling({ by: 'group', unavailable: 1 })] }"
  const added = version === 1 ? Object.entries(companions) : []
  for (const [name, text] of added) await writeFile(join(source, `${name}.js`), text)
  const others = added.map(([name]) => `${name}: { object: './${name}.js' }`).join()
  const classes = `{ ${CLASS}: { object: './object.ts', ${modules}${schedule} }, ${others} }`
  const lines = [
    `import { defineUpgrade, immediately, rolling } from '${SRC}'`,
    `export default defineUpgrade({ version: ${version}, description: 'version ${version}', classes: ${classes} })`
  ]
  await writeFile(join(source, 'upgrade.ts'), `${lines.join('\n')}\n`)
  return source
}

/** Assigns the peers to groups of three, with the names a1, a2, a3, b1 and so on. */
export const groupsOfThree = (peers: number): DaemonInit[] =>
  Array.from({ length: peers }, (_, index) => {
    const group = String.fromCharCode('a'.charCodeAt(0) + Math.floor(index / 3))
    return { group, name: `${group}${(index % 3) + 1}` }
  })

export class UpgradeLoop {
  readonly load: Load<Element>
  /** The number of times that the operator had to issue `retry`. */
  retries = 0
  readonly #fleet: LiveFleet
  readonly #client: Client

  private constructor(fleet: LiveFleet, client: Client, load: Load<Element>) {
    this.#fleet = fleet
    this.#client = client
    this.load = load
  }

  static async start(
    fleet: LiveFleet,
    peers: readonly DaemonInit[],
    random: Generator,
    pace: { workersForEachPeer: number; pauseMs: number }
  ): Promise<UpgradeLoop> {
    const flags = [...NO_SANDBOX, '--log-level', 'debug']
    await fleet.processes.spawnAll(peers.map((one) => ({ ...one, flags: [...flags, ...(one.flags ?? [])] })))
    const client = await fleet.client(fleet.daemons.flatMap(({ addresses }) => addresses))
    await fleet.rosters(client, peers.length)
    const keysOf = ({ name, peer }: Daemon) =>
      Array.from({ length: KEYS_FOR_EACH_PEER }, (_, index) => ({ name: `${name}/${index}`, to: { peer } }))
    const load = new Load({
      ...{ client, subject: attributeSet, keys: fleet.daemons.flatMap(keysOf), random },
      ...{ workers: peers.length * pace.workersForEachPeer, pauseMs: pace.pauseMs },
      ...{ timeoutMs: 5_000, patienceMs: 90_000 }
    })
    return new UpgradeLoop(fleet, client, load)
  }

  /** Injects a version. Clients start calling that version once every peer has its entry. */
  async release(version: number, companions: Companions = {}): Promise<void> {
    await this.#client.injectUpgrade(
      await this.#fleet.pack('', await writeVersion(this.#fleet.directory, version, companions))
    )
    if (version === 1) await this.reach(1)
    else
      await until(
        `all know version ${version}`,
        async () => (await this.#client.status()).peers.every(({ head }) => head.version >= version),
        UPGRADE_MS
      )
    await this.load.start(served(version))
  }

  /** Resolves when every peer serves the version. */
  async reach(version: number): Promise<void> {
    let lookedMs = performance.now()
    const peers = async () => (await this.#client.status()).peers
    await until(
      `all serve version ${version}`,
      async () => {
        const status = await this.#client.status()
        const hasFailed = status.peers.some(({ objects }) =>
          objects[CLASS]?.failed.some((one) => one.version === version)
        )
        if (hasFailed && performance.now() - lookedMs > OPERATOR_MS) {
          lookedMs = performance.now()
          this.retries += 1
          const target = this.#fleet.entries[version - 1]!.hash
          await this.#client.injectStatement(this.#fleet.statement({ what: 'retry', target, peer: null }))
        }
        return allAt(status, CLASS, version, this.#fleet.daemons.length)
      },
      UPGRADE_MS,
      async () => (await peers()).map(({ peer, objects }) => [peer.slice(-6), objects[CLASS]])
    )
  }

  /** Reads back every key at every served version, and then retires the previous version. @returns a one-line report */
  async audit(version: number): Promise<string> {
    await this.load.stop()
    const reads = await this.load.check(served(version))
    const [older] = this.#fleet.entries.slice(0, version - 1).slice(-1)
    if (older !== undefined)
      await this.#client.injectStatement(this.#fleet.statement({ what: 'retire', target: older.hash, callers: false }))
    const { acknowledged, inDoubt, wrong } = this.load.ledger
    return `v${version} on all peers: ${acknowledged} writes acknowledged, ${inDoubt} in doubt, ${reads} reads, ${wrong.size} lost`
  }
}

const served = (version: number): number[] => (version === 1 ? [1] : [version - 1, version])
