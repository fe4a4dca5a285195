/** Runs the steps of `host patch` on a host over ssh. They are the functions of `scripts/deploy/remote-patch.sh`. */
import { tryParseJson } from '../../src/text-decoding.ts'
import type { PatchProgress, Survey } from '../patching/patch-steps.ts'
import { Facts, scriptOf, type TurnResult } from './remote-host.ts'
import { Ssh } from './ssh.ts'

export const PATCH_LOG = '/var/lib/upstart-patch/log'
/** How long one connection waits for the end of a job. */
const WATCH_SECONDS = 60

/** What a host can do, and what has become of the last job that was started there. */
export interface PatchJob {
  hasApt: boolean
  /** Whether the installed release has the program that patches. */
  hasPatcher: boolean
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
      hasPatcher: facts.has('patcher'),
      isRunning: facts.has('running'),
      id: facts.text('id'),
      hasBooted: facts.text('started') !== facts.text('boot'),
      progress: tryParseJson(facts.text('progress') ?? '') as PatchProgress | undefined,
      turn: tryParseJson(facts.text('turn') ?? '') as TurnResult | undefined,
      log: facts.text('log') ?? ''
    }
  }

  /** @param owned The packages that recipes name. */
  async survey(owned: readonly string[], isRefreshed: boolean): Promise<Survey> {
    const call = ['run_patcher', 'survey', ...(isRefreshed ? ['--refresh'] : []), '--', ...owned]
    return JSON.parse((await this.#run('looking for updates', call)).text('result')!) as Survey
  }

  async download(owned: readonly string[]): Promise<void> {
    await this.#run('downloading the updates', ['run_patcher', 'download', '--', ...owned])
  }

  /** Starts the job that takes the turn. @param flags The options of `upstart maintain`, none of which contains a space. */
  async start(id: string, flags: readonly string[], owned: readonly string[], mayReboot: boolean): Promise<void> {
    const call = ['start_patch', id, flags.join(' '), ...(mayReboot ? ['--reboot'] : []), '--', ...owned]
    await this.#run('starting the updates', call)
  }
}
