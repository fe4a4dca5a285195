/** Runs the steps of `host patch` on a host over ssh. They are the functions of `scripts/deploy/remote-patch.sh`. */
import type { PatchTimer } from '../../../src/overlay/protocol/annex-reports.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { PatchProgress, Survey } from './patching/patch-steps.ts'
import { Facts, scriptOf, type TurnResult } from './remote-host.ts'
import { Ssh } from './ssh/ssh.ts'

export const PATCH_LOG = '/var/lib/upstart-patch/log'
/** How long one connection waits for the end of a job. */
const WATCH_SECONDS = 20

/** What a host can do, and what has become of the last job that was started there. */
export interface PatchJob {
  hasApt: boolean
  isRunning: boolean
  id: string | undefined
  /** Whether the host has booted since the job began. */
  hasBooted: boolean
  progress: PatchProgress | undefined
  /** A reboot may end the job before it has written this result. */
  turn: TurnResult | undefined
  /** The last lines of the job's output. */
  log: string
}

/** The result of a step that was told not to wait for the lock of apt. */
export interface Locked {
  lockHolder: string
}

export interface JobInit {
  id: string
  /** The options of `upstart maintain`, none of which contains a space. */
  turnFlags: readonly string[]
  /** The options of the step. */
  flags: readonly string[]
  /** The packages that recipes name. */
  owned: readonly string[]
  /** The peers that need no further turn. */
  done: readonly string[]
}

export class RemotePatch {
  readonly ssh: Ssh

  constructor(destination: string) {
    this.ssh = new Ssh(destination)
  }

  async #run(step: string, call: readonly string[]): Promise<Facts> {
    return new Facts(await this.ssh.run(step, scriptOf(call, 'remote-patch.sh')))
  }

  /** @param isAwaited Whether to give a running job some time to end. */
  async readJob(isAwaited = false): Promise<PatchJob> {
    const call = isAwaited ? ['await_patch', String(WATCH_SECONDS)] : ['inspect_patch']
    const facts = await this.#run('reading the state of its updates', call)
    return {
      hasApt: facts.has('apt'),
      isRunning: facts.has('running'),
      id: facts.text('id'),
      hasBooted: facts.text('started') !== facts.text('boot'),
      progress: tryParseJson(facts.text('progress') ?? '') as PatchProgress | undefined,
      turn: tryParseJson(facts.text('turn') ?? '') as TurnResult | undefined,
      log: facts.text('log') ?? ''
    }
  }

  /** @param owned The packages that recipes name. */
  async survey(owned: readonly string[], flags: readonly string[]): Promise<Survey | Locked> {
    const call = ['run_patcher', 'survey', ...flags, '--', ...owned]
    return JSON.parse((await this.#run('looking for updates', call)).text('result')!) as Survey | Locked
  }

  async download(owned: readonly string[], flags: readonly string[]): Promise<object | Locked> {
    const facts = await this.#run('downloading the updates', ['run_patcher', 'download', ...flags, '--', ...owned])
    return JSON.parse(facts.text('result') || '{}') as object | Locked
  }

  /** Starts the job that takes the turn. */
  async start({ id, turnFlags, flags, owned, done }: JobInit): Promise<void> {
    const call = ['start_patch', id, turnFlags.join(' '), done.join(' '), ...flags, '--', ...owned]
    await this.#run('starting the updates', call)
  }

  /** Installs or replaces the timer. With null, it removes the timer. */
  async setTimer(timer: PatchTimer | null): Promise<undefined> {
    const settings = JSON.stringify({ ...timer, since: Date.now() })
    if (timer === null) await this.#run('removing its timer', ['remove_timer'])
    else await this.#run('installing its timer', ['install_timer', timer.every, settings])
  }
}
