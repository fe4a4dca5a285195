/** One real peer that runs the program in `test/fixtures/fleet/sqlite`, for tests and benchmarks. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { Client } from '../../../../node/index.ts'
import type { UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { Value } from '../../../../src/index.ts'
import type { Daemon, LiveFleet } from '../../../harness/fleet.ts'

const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')
const LONGEST_MS = 3_600_000
const POLL_MS = 250
const MIB_AT_ONCE = 64

export interface Waits {
  longestMs: number
  /** The wait of the first write that the program's newest process served, or 0 if that write was made earlier. */
  switchMs: number
}

export class SqlitePeer {
  readonly daemon: Daemon
  readonly data: string
  /** The number of acknowledged writes. */
  written = 0
  readonly #fleet: LiveFleet
  readonly #client: Client
  #packed = 0

  private constructor(fleet: LiveFleet, daemon: Daemon, client: Client) {
    this.#fleet = fleet
    this.daemon = daemon
    this.#client = client
    this.data = join(fleet.directory, daemon.name)
  }

  static async start(fleet: LiveFleet, flags: string[] = []): Promise<SqlitePeer> {
    const daemon = await fleet.spawn('p0', 'g0', [], { flags })
    const peer = new SqlitePeer(fleet, daemon, await fleet.client(daemon.addresses))
    await peer.upgrade(await peer.packNext())
    return peer
  }

  call(method: string, ...args: Value[]): Promise<Value> {
    return this.#client.call({
      class: 'Shop',
      version: 1,
      method,
      args,
      to: { peer: this.daemon.peer },
      timeoutMs: LONGEST_MS
    })
  }

  async fill(mib: number): Promise<void> {
    for (let left = mib; left > 0; left -= MIB_AT_ONCE) await this.call('fill', Math.min(left, MIB_AT_ONCE))
  }

  /** Packs the next version, which has the same code and no migration. */
  async packNext(): Promise<UpgradeFile> {
    const version = ++this.#packed
    const changes: [string, string][] = [['version: 1', `version: ${version}`]]
    if (version > 1) changes.push(['schedule:', "past: 'subtype', schedule:"])
    return await this.#fleet.pack('', await this.#fleet.variant(`sqlite-${version}`, 'sqlite', changes))
  }

  /** Resolves when the version serves and the old state has been removed. */
  async upgrade(file: UpgradeFile): Promise<void> {
    await this.#client.injectUpgrade(file)
    for (; ; await delay(POLL_MS)) {
      const { version, phase, serving, failed = [] } = (await this.#client.status()).objects['Shop'] ?? {}
      assert.deepEqual(failed, [])
      const isDone = version === file.envelope.content.version && phase === 'idle' && serving === true
      if (isDone && readdirSync(join(this.data, 'objects/Shop')).length === 1) return
    }
  }

  /** Runs `upstart backup`, and returns what it prints. */
  async backUp(to: string): Promise<string> {
    const args = [UPSTART, 'backup', to, '--data', this.data, '--at-most', '20s']
    return (await promisify(execFile)(process.execPath, args)).stdout
  }

  /** Writes at a fixed rate while `work` runs, and then verifies that no write was lost. */
  async writeDuring(perSecond: number, work: () => Promise<unknown>): Promise<Waits> {
    const waits: Waits = { longestMs: 0, switchMs: 0 }
    let isOver = false
    const write = async (): Promise<void> => {
      while (!isOver) {
        const begun = performance.now()
        const isFirstOfProcess = (await this.call('write')) === 1
        this.written += 1
        const tookMs = performance.now() - begun
        waits.longestMs = Math.max(waits.longestMs, tookMs)
        if (isFirstOfProcess) waits.switchMs = tookMs
        await delay(Math.max(0, 1000 / perSecond - tookMs))
      }
    }
    const working = work().finally(() => {
      isOver = true
    })
    await Promise.all([working, write()])
    assert.equal(await this.call('receipts'), this.written, 'an acknowledged write was lost')
    return waits
  }
}
