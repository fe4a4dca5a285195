/** A fleet that `upstart fleet new` has created in a temporary directory, with peers that run in this process. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import type { RunningPeer } from '../../../node/index.ts'
import { loadPeerKey } from '../../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../../node/peer/store/data-directory.ts'
import { startHere } from '../../harness/embedded-peers.ts'
import { until } from '../../harness/fleet.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { inProcess } from './in-process.ts'

export class ContextFleet {
  readonly directory: string
  readonly peers = new Map<string, RunningPeer>()

  private constructor(directory: string) {
    this.directory = directory
  }

  static async create(): Promise<ContextFleet> {
    const fleet = new ContextFleet(await mkdtemp(join(tmpdir(), 'upstart-context-')))
    await fleet.upstart('fleet new shop')
    return fleet
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  /** Runs a command with `--json`, and checks its exit code. */
  async upstart(line: string, expected = 0): Promise<any> {
    const { code, out, error } = await inProcess(this.directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return JSON.parse(out)
  }

  /** Admits a peer, unless `admit` is null, starts it, and lists it in the context file. */
  async start(name: string, admit: string[] | null = [], more: Record<string, unknown> = {}): Promise<RunningPeer> {
    const data = this.path(name)
    ownDirectory(data)
    const { peer: id } = await loadPeerKey(join(data, 'peer.key'))
    if (admit !== null) await this.upstart(['admit', id, '-o', `${name}.ticket`, ...admit].join(' '))
    const bootstrap = [...this.peers.values()].flatMap((one) => one.addresses())
    const configuration = { data, name, group: 'shop', ticket: `${data}.ticket`, bootstrap, sandbox: 'none', ...more }
    const peer = await startHere(configuration, await readFile(this.path('.upstart/root.json')))
    this.peers.set(name, peer)
    const context = await FleetContext.read(this.path('upstart-fleet.yaml'))
    const [address] = peer.addresses()
    if (address !== undefined) await context.saveHosts({ name, group: 'shop', address })
    return peer
  }

  async stop(name: string): Promise<void> {
    await this.peers.get(name)!.close()
    this.peers.delete(name)
  }

  async untilAllKnow(count: number): Promise<void> {
    await until(`all know ${count} peers`, () =>
      [...this.peers.values()].every((one) => one.status().peers.length === count)
    )
  }

  async close(): Promise<void> {
    for (const name of [...this.peers.keys()]) await this.stop(name)
    removeDirectory(this.directory)
  }
}
