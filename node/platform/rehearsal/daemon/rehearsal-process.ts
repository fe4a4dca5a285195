/** The daemon's handle on the process of a rehearsal (`rehearsal-main.ts`), and the cleanup after that process. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { extname, join } from 'node:path'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import { offerToOomKiller } from '../../../base/os/processes.ts'
import { LOADING, sharingCompiled } from '../../../base/startup/loading.ts'
import type { Sample } from '../../../peer/daemon/sampling/samples.ts'
import { endSurvivors, ProcessRecords } from '../../../peer/processes/orphans.ts'
import type { FleetAccess } from '../../rehearsal/fleet/fleet-access.ts'
import type { RehearsalReport } from '../../rehearsal/report.ts'
import type { FromRehearsal, Outcome, ToRehearsal } from './rehearsal-main.ts'
import { lowerPriority } from './rehearsal-priority.ts'

const MAX_HEAP_MIB = 512

/** The process is recorded in the rehearsal's directory, so that `removeRehearsal` ends it even after a crash of the daemon. */
export class RehearsalProcess {
  /** Resolves with the report, or with the reason why there is none. */
  readonly outcome: Promise<Outcome>
  readonly #child: ChildProcess

  /** Starts the process at a low CPU priority, unless a service is down until it has finished. */
  static async start(directory: string, { isUrgent = false } = {}): Promise<RehearsalProcess> {
    const child = fork(new URL(`./rehearsal-main${extname(import.meta.filename)}`, import.meta.url), {
      execArgv: [...LOADING, `--max-old-space-size=${MAX_HEAP_MIB}`, '--disable-sigusr1'],
      env: sharingCompiled(),
      serialization: 'advanced',
      // The output is discarded, because it may contain users' data.
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      detached: true
    })
    await once(child, 'spawn')
    const started = new RehearsalProcess(child)
    try {
      if (!isUrgent) await lowerPriority(child.pid!)
      offerToOomKiller(child.pid!)
      await new ProcessRecords(join(directory, 'processes')).add(child.pid!)
    } catch (error) {
      started.kill()
      throw error
    }
    return started
  }

  private constructor(child: ChildProcess) {
    this.#child = child
    this.outcome = new Promise((resolve) => {
      child.on('message', (message: FromRehearsal) => {
        if ('report' in message || 'reversed' in message || 'error' in message) resolve(message)
      })
      child.on('error', (error) => resolve({ error: error.message }))
      child.once('close', (code, signal) => resolve({ error: `its process exited with ${signal ?? code}` }))
    })
  }

  get pid(): number {
    return this.#child.pid!
  }

  get isRunning(): boolean {
    return this.#child.connected
  }

  onInterim(receive: (report: RehearsalReport) => void): void {
    this.#child.on('message', (message: FromRehearsal) => {
      if ('interim' in message) receive(message.interim)
    })
  }

  onActivity(receive: (activity: string) => void): void {
    this.#child.on('message', (message: FromRehearsal) => {
      if ('activity' in message) receive(message.activity)
    })
  }

  /** Responds to the process's requests for writes, one after the other. */
  onWantsWrites(collect: () => Promise<readonly Sample[]>): void {
    let answered = Promise.resolve()
    this.#child.on('message', (message: FromRehearsal) => {
      if ('wantsWrites' in message) answered = answered.then(async () => this.send({ writes: await collect() }))
    })
  }

  onFleetRequest(read: FleetAccess['read']): void {
    this.#child.on('message', (message: FromRehearsal) => {
      if ('request' in message) void read(message.request).then((reply) => this.send({ reply, id: message.id }))
    })
  }

  send(message: ToRehearsal): void {
    // Sending fails only if the process has exited, which `outcome` reports.
    this.#child.send(message, () => undefined)
  }

  kill(): void {
    this.#child.kill('SIGKILL')
  }
}

/** Resolves when no process of a rehearsal is left. */
export async function endRehearsal(directory: string): Promise<void> {
  if (existsSync(directory)) await endSurvivors(directory, undefined, () => undefined)
}

/** Kills the processes of a rehearsal, and deletes its copies. Once `urgent` has aborted, their space is freed at once. */
export async function removeRehearsal(directory: string, urgent?: AbortSignal): Promise<void> {
  if (!existsSync(directory)) return
  await endRehearsal(directory)
  await removeGradually(directory, { isUrgent: () => urgent?.aborted === true })
}
