/**
 * Runs the cases on one peer whose data is on disk. Each state is filled once, and every run starts from a copy of the
 * resulting data directory.
 */
import { execFile, execFileSync } from 'node:child_process'
import { readFileSync, renameSync, rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { familyOf, unlessGone } from '../../../../node/base/os/processes.ts'
import type { Client } from '../../../../node/index.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { nodeStartMs } from '../../demo/measure.ts'
import { type CallHeap, Clients, unixMs } from './clients.ts'

const run = promisify(execFile)

const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')
/** The amount of data that one call stores. */
const ENTRIES_AT_ONCE = 4000
const MIB_AT_ONCE = 64
const LONGEST_MS = 3_600_000
/** The durations of the JIT warm-up, and of the quiet period in which the baseline latency is measured. */
const WARM_MS = 1_000
const QUIET_MS = 2_000
/** The peer's status is polled rarely, and at the same rate during the quiet period. */
const POLL_MS = 250
const HEAD = 'written when the object stopped'

export interface State {
  /** The number of entries, each of 1 KB. */
  entries: number
  files: number
  fileMib: number
  /** Whether the state belongs to a program rather than a class. */
  isOfProgram?: boolean
}

/**
 * `same` and `program-same` are upgrades without a transform function. `form` and `hand` add a field to each entry, using a
 * form or a hand-written transform function. `undo` rolls back `form`.
 */
export type Step = 'same' | 'program-same' | 'form' | 'hand' | 'undo' | 'backup'
/** Version 1 of the class, or version 1 of the program. */
type First = 'v1' | 'program'

export interface Measured {
  awayMs: number
  /** The time from the operator's command to the end of the step. */
  tookMs: number
  /** The startup time of a bare Node process, measured just before the step. */
  startMs: number
  /** The latencies of calls during the quiet period, and between the operator's command and the pause. */
  quietMs: number[]
  meanwhileMs: number[]
  /** The peak resident memory of the process that converts the state. */
  peakMib: number
}

export class PauseRuns {
  readonly #fleet: LiveFleet
  readonly #data: string
  readonly #upgrades = new Map<Step | First, UpgradeFile>()
  readonly #filled = new Map<State, string>()

  private constructor(fleet: LiveFleet) {
    this.#fleet = fleet
    this.#data = join(fleet.directory, 'p0')
  }

  static async in(directory: string): Promise<PauseRuns> {
    const runs = new PauseRuns(await LiveFleet.create(0, false, directory))
    for (const name of ['v1', 'program'] as const) await runs.#pack(name)
    for (const name of ['same', 'form', 'hand'] as const) await runs.#pack(name, 'v1')
    await runs.#pack('program-same', 'program')
    const form = runs.#upgrades.get('form')!
    const out = runs.#pathOf('undo')
    const signers = async () => runs.#fleet.keys.release.slice(0, 2)
    await writeRollback({ upgrade: form.envelope, bundle: form.bundle(), out, expiresMs: FAR, signers })
    runs.#upgrades.set('undo', await openUpgradeFile(out))
    return runs
  }

  #pathOf(name: string): string {
    return join(this.#fleet.directory, `${name}.upgrade`)
  }

  async #pack(name: Step | First, parent?: First): Promise<void> {
    const { trust, release } = this.#fleet.keys
    const out = this.#pathOf(name)
    await packWithRollback({
      ...{ source: join(import.meta.dirname, name), fleet: trust.fleet, expiresMs: FAR, out },
      ...(parent === undefined
        ? { parents: [] }
        : { parents: [this.#upgrades.get(parent)!.envelope], files: [this.#pathOf(parent)] }),
      signers: release.slice(0, 2),
      // As `upstart pack` does. Only then does the bundle tell the peer that a form has checked the entries.
      isRehearsed: true
    })
    this.#upgrades.set(name, await openUpgradeFile(out))
  }

  async close(): Promise<void> {
    for (const file of this.#upgrades.values()) await file.close()
    await this.#fleet.close()
  }

  /**
   * Runs the steps in order, while clients change entries.
   * @param changedFiles the number of files to overwrite after the last round of the copy
   * @param isLast whether this is the last run that needs the state, in which case the state is moved instead of copied
   * @throws Error if a call fails or a write is lost
   */
  async run(state: State, steps: readonly Step[], init: { writes: number; changedFiles: number; isLast: boolean }) {
    await this.#restore(state, init.isLast)
    const measured = await this.#withPeer(async (peer) => {
      await peer.reach(1)
      const clients = new Clients(peer.call, state.entries)
      const changed = Array.from({ length: init.changedFiles }, (_, at) => `${at}`)
      await peer.call('writeAtStop', changed, HEAD)
      const all: Measured[] = []
      for (const step of steps) {
        const startMs = await nodeStartMs()
        all.push({ startMs, ...(await clients.during(init.writes, () => this.#measure(peer, clients, step))) })
        await clients.check()
      }
      const heads = (await peer.call('heads', changed, HEAD.length)) as string[]
      if (heads.some((one) => one !== HEAD)) throw new Error('the last change of a file is lost')
      return all
    })
    rmSync(this.#data, { recursive: true })
    return measured
  }

  async #measure(peer: MeasuredPeer, clients: Clients, step: Step): Promise<Omit<Measured, 'startMs'>> {
    const quietAt = unixMs() + WARM_MS
    await peer.watch(() => unixMs() > quietAt + QUIET_MS)
    const orderedAt = unixMs()
    const { awayAt, awayMs, peakMib } =
      step === 'backup' ? await peer.backUp(this.#data) : await peer.upgrade(this.#upgrades.get(step)!)
    const quietMs = clients.between(quietAt, orderedAt)
    const meanwhileMs = clients.between(orderedAt, awayAt)
    return { awayMs, tookMs: awayAt + awayMs - orderedAt, quietMs, meanwhileMs, peakMib }
  }

  async #restore(state: State, isLast: boolean): Promise<void> {
    const filled = this.#filled.get(state) ?? (await this.#fill(state))
    if (isLast) {
      renameSync(filled, this.#data)
      this.#filled.delete(state)
    } else execFileSync('cp', ['-a', filled, this.#data])
    // Flush pending writes, so that the disk is idle when the run begins.
    execFileSync('sync', ['-f', this.#data])
  }

  async #fill(state: State): Promise<string> {
    const { entries, files, fileMib, isOfProgram = false } = state
    const first = isOfProgram ? 'program' : 'v1'
    await this.#withPeer(async ({ client, call }) => {
      await client.injectUpgrade(this.#upgrades.get(first)!)
      await until('version 1 serves', async () => allAt(await client.status(), 'Heap', 1, 1), LONGEST_MS)
      for (let at = 0; at < entries; at += ENTRIES_AT_ONCE)
        await call('store', at, Math.min(entries, at + ENTRIES_AT_ONCE))
      for (let file = 0; file < files; file++)
        for (let at = 0; at < fileMib; at += MIB_AT_ONCE)
          await call('append', `${file}`, Math.min(MIB_AT_ONCE, fileMib - at))
    })
    const filled = `${this.#data}-${first}-${entries}-${files}-${fileMib}`
    renameSync(this.#data, filled)
    this.#filled.set(state, filled)
    return filled
  }

  async #withPeer<Result>(use: (peer: MeasuredPeer) => Promise<Result>): Promise<Result> {
    const daemon = await this.#fleet.spawn('p0', 'g0', [])
    const client = await this.#fleet.client(daemon.addresses)
    try {
      return await use(new MeasuredPeer(daemon, client))
    } finally {
      await client.close()
      await this.#fleet.processes.stop(daemon, 'SIGTERM')
    }
  }
}

interface Pause {
  /** The start of the pause, as a Unix time in milliseconds. */
  awayAt: number
  awayMs: number
  peakMib: number
}

class MeasuredPeer {
  readonly client: Client
  readonly #daemon: Daemon

  constructor(daemon: Daemon, client: Client) {
    this.#daemon = daemon
    this.client = client
  }

  readonly call: CallHeap = async (method, ...args) => {
    for (;;) {
      try {
        return await this.client.call({ class: 'Heap', version: 1, method, args, timeoutMs: LONGEST_MS })
      } catch (error) {
        // `Unavailable` means that the call was not executed, because the queue filled up during a long pause.
        if ((error as Error).name !== 'Unavailable') throw error
        await delay(POLL_MS)
      }
    }
  }

  /** Polls the peer until `isOver` returns true. @returns the peak memory of the transform function's process, in MiB */
  async watch(isOver: (servesAt: number) => boolean): Promise<number> {
    let peakMib = 0
    for (;;) {
      peakMib = Math.max(peakMib, this.#transformMib())
      const { version = 0, phase, serving, failed = [] } = (await this.client.status()).objects['Heap'] ?? {}
      if (failed.length > 0) throw new Error(failed[0]!.reason)
      if (isOver(phase === 'idle' && serving === true ? version : 0)) return peakMib
      await delay(POLL_MS)
    }
  }
  reach(version: number): Promise<number> {
    return this.watch((servesAt) => servesAt === version)
  }

  #transformMib(): number {
    const read = (pid: number, file: string): string =>
      unlessGone(() => readFileSync(`/proc/${pid}/${file}`, 'latin1')) ?? ''
    const pid = familyOf(this.#daemon.process.pid!).find((one) => read(one, 'cmdline').includes('\0transform\0'))
    const [, kib = 0] = (pid === undefined ? null : /VmHWM:\s+(\d+)/.exec(read(pid, 'status'))) ?? []
    return Number(kib) / 1024
  }

  async upgrade(file: UpgradeFile): Promise<Pause> {
    await this.client.injectUpgrade(file)
    const peakMib = await this.reach(file.envelope.content.version)
    const { unavailableAt, unavailableMs } = (await this.client.status()).objects['Heap']!
    return { awayAt: unavailableAt.at(-1)!, awayMs: unavailableMs.at(-1)!, peakMib }
  }

  /** Runs `upstart backup` in a separate process, so that its work does not delay the clients. */
  async backUp(data: string): Promise<Pause> {
    const to = `${data}-backup`
    const { stdout } = await run(process.execPath, [UPSTART, 'backup', to, '--data', data, '--json'])
    const { at, pauseMs } = JSON.parse(stdout) as { at: string; pauseMs: number }
    await rm(to, { recursive: true })
    return { awayAt: Date.parse(at), awayMs: pauseMs, peakMib: 0 }
  }
}
