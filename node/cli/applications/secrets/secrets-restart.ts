/** Restarts a service on one host, so that it reads its secrets again (SPEC C68, S53). */
import { Refusal, toRefusal } from '../../../../src/errors.ts'
import type { Signer } from '../../../../src/trust/keys.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import { isFormerMember } from '../../../peer/status/report/absent-hosts.ts'
import { isGone, isSwitching } from '../../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../../peer/status/report/status.ts'
import { peerOfHost } from '../../context/context-file.ts'
import type { Steps } from '../../fleet/steps.ts'
import { readSigners } from '../../options.ts'
import { restart } from '../../rollout/restart.ts'
import type { PlannedOrder } from '../../rollout/restart-plan.ts'
import type { SecretsHost } from './secrets-host.ts'
import { readsFile } from './secrets-input.ts'

import { type HostResult, notUpdated, type SecretsOptions, type SecretsPlan } from './secrets-plan.ts'

/** How often the status is read during a restart. */
const POLL_MS = 500
/** A peer that has not applied a permission after this long takes its permissions from a flag or a variable. */
const RELOAD_MS = 30_000
/** How long the command keeps asking for the status while no peer responds. */
const SILENCE_MS = 30_000

export interface RestartEnding extends HostResult {
  /** The run of the order, if one was sent and has not succeeded. */
  run?: number | undefined
  isLate?: boolean
}

export class SecretsRestarts {
  readonly #steps: Steps<SecretsOptions>
  readonly #plan: SecretsPlan
  #signers: readonly Signer[] | undefined

  constructor(steps: Steps<SecretsOptions>, plan: SecretsPlan) {
    this.#steps = steps
    this.#plan = plan
  }

  readsFile(peer: PeerStatus | undefined): boolean {
    const { history, wanted } = this.#plan
    const version = peer?.objects[history.object]?.version ?? 0
    // A version that was deployed during this command may read the file too.
    return version >= history.nextVersion || readsFile(history, version, wanted.file)
  }

  async readSigners(): Promise<readonly Signer[]> {
    this.#signers ??= await readSigners(this.#steps.signingFor('operator'))
    return this.#signers
  }

  async restart(host: SecretsHost, note: string): Promise<RestartEnding> {
    const id = peerOfHost(host.listed)
    const postpone = (why: string): HostResult => notUpdated(`it has the file, but was not restarted, because ${why}`)
    const status = await this.#awaitSettled(id)
    if (typeof status === 'string') return postpone(status)
    const peer = status.peers.find((one) => one.peer === id && !one.missed)
    if (peer === undefined) return postpone('its peer cannot be reached')
    if (!this.readsFile(peer)) return { outcome: 'written' }
    const isRolling = this.#isRolling()
    if (isRolling && this.#needsOfflineMember(status, peer))
      return postpone('a host is offline, and the schedule has "rolling"')
    const { connect, terminal } = this.#steps
    // In a restart, `--host` would select a member to force.
    const { host: _, ...options } = this.#steps.options
    const member = { peer: id, signers: await this.readSigners() }
    let run: number | undefined
    const beforeOrder = async (planned: PlannedOrder): Promise<void> => {
      if (!isRolling) await host.markOrder(this.#plan.wanted.file, planned)
      await host.noteRestart(this.#plan.wanted.file)
      run = planned.run
    }
    const order = { ...options, member, beforeOrder, again: true, note, interval: POLL_MS }
    const answer = await restart(connect, this.#plan.history.object, order, terminal).catch(toRefusal)
    if (!(answer instanceof Refusal) && answer.json['outcome'] === 'done') return { outcome: 'restarted' }
    // A host that was lost before its first order has stopped nothing, so the others go on.
    const isLost = answer instanceof Refusal && ['Unreachable', 'HostFailed'].includes(answer.code)
    if (isLost && run === undefined) return postpone(answer.problem)
    const isLate = !(answer instanceof Refusal) && answer.json['outcome'] === 'time is over'
    return {
      outcome: 'failed',
      run,
      isLate,
      reason: oneLine(answer instanceof Refusal ? answer.message : `${answer.json['reason']}`)
    }
  }

  /** Whether a restart has to wait for offline members (S53). */
  #isRolling(): boolean {
    const { service, history } = this.#plan
    // A first version has no constraints in its schedule, and the service file may not have been deployed yet.
    const schedules = [service.settings.schedule, history.newest?.upgrade.schedule]
    const constraints = schedules.flatMap((schedule) => schedule?.constraints ?? [])
    return constraints.some(({ kind }) => kind === 'rolling')
  }

  /** A service that is down needs no permit. */
  #needsOfflineMember(status: Status, { group, objects }: PeerStatus): boolean {
    if (group === null || objects[this.#plan.history.object]?.serving !== true) return false
    const members = status.peers.filter((one) => one.group === group && !isFormerMember(status, one))
    return members.some((one) => one.missed && !isGone(one))
  }

  /**
   * Waits while a peer installs a version, which may have read the earlier file, and until it has reloaded its permissions.
   * @returns the status, or the obstacle
   */
  async #awaitSettled(id: string): Promise<Status | string> {
    const { history, wanted } = this.#plan
    const findInstallation = ({ objects: { [history.object]: record } }: PeerStatus): string | undefined =>
      record !== undefined && isSwitching(record) ? `it is installing version ${record.target}` : undefined
    const findRefusal = ({ faults }: PeerStatus): string | undefined =>
      faults.some(({ kind, fields }) => kind === 'permission' && fields?.['need'] === wanted.file)
        ? `its peer does not allow ${wanted.file}`
        : undefined
    const allowed = await this.#awaitPeer(id, RELOAD_MS, findRefusal)
    return typeof allowed === 'string' ? allowed : await this.#awaitPeer(id, this.#steps.options.for, findInstallation)
  }

  /** An unreachable peer is not waited for. */
  async #awaitPeer(
    id: string,
    boundMs: number,
    findObstacle: (peer: PeerStatus) => string | undefined
  ): Promise<Status | string> {
    let found: Status | string = ''
    const obstacle = await this.#steps.waitUntilClear(boundMs, async () => {
      found = await this.#readStatus()
      const peer = typeof found === 'string' ? undefined : found.peers.find((one) => one.peer === id && !one.missed)
      return peer && findObstacle(peer)
    })
    return obstacle ?? found
  }

  /** A single lost response must not keep a host from restarting with the file that it has got. */
  async #readStatus(): Promise<Status | string> {
    let found: Status | Refusal | undefined
    const silence = await this.#steps.waitUntilClear(SILENCE_MS, async () => {
      found = await this.#steps.statusAt(this.#steps.options.peer ?? [])
      return found instanceof Refusal ? 'no peer responds' : undefined
    })
    return silence ?? (found as Status)
  }
}
