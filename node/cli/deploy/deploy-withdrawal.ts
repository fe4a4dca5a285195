/**
 * Lets `deploy` withdraw a numbered version that no peer has installed, so that its corrected copy can follow (SPEC C38). The
 * withdrawal is the version's rollback. It converts no data and restarts nothing there (SPEC L27).
 */
import { Refusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { writeRollback } from '../../authoring/pack/rollback/rollback-file.ts'
import { readEntry } from '../../peer/bundles/upgrade-file.ts'
import { isWithdrawable } from '../../peer/status/remedies/version-remedies.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { FleetCode } from '../authoring/fleet-code.ts'
import { adviseSigning, withNextSteps } from '../authoring/next-steps.ts'
import { expiresAt, undo } from '../authoring/undo.ts'
import { type Answer, EXIT_CODES } from '../command-output.ts'
import type { Steps } from '../fleet/steps.ts'
import { streamBundle } from '../rollout/inject.ts'
import type { DeployOptions } from './deploy-delivery.ts'

/** Whether a version is the copy of the fleet's newest version, and has left a number for the rollback of that version. */
export const needsWithdrawal = ({ version, again }: UpgradeDefinition, { head, fork }: Status): boolean =>
  again === head.version && version === head.version + 2 && fork.length === 0

export class Withdrawal {
  readonly #steps: Steps<DeployOptions>
  readonly #faulty: Status['head']
  readonly #file: string
  /** The argument with which `deploy` finds the corrected sources again. */
  readonly #source: string

  /** @throws Refusal if a peer may have installed the fleet's newest version */
  constructor(steps: Steps<DeployOptions>, status: Status, file: string, source: string) {
    this.#steps = steps
    this.#faulty = status.head
    this.#file = file
    this.#source = source
    this.#check(status)
  }

  #check(status: Status): void {
    const { version, hash } = this.#faulty
    const again = step('deploy again', upstart`deploy ${this.#source}`)
    if (status.head.hash !== hash)
      throw new Refusal(
        'StaleParent',
        `version ${status.head.version} was deployed in the meantime, so nothing was sent`,
        {
          fix: [option('repair', null, again)]
        }
      )
    if (isWithdrawable(status, status.log.at(-1)!)) return
    throw new Refusal(
      'StaleParent',
      `version ${version} has to be rolled back first, and "deploy" does not do that, because a peer may have installed it`,
      { fix: [option('roll-back', null, step('roll back', upstart`undo`), again)] }
    )
  }

  /** Writes the rollback without signing it, so that the correction can be packed and checked before anything is sent. */
  async draft(): Promise<Envelope<Manifest>> {
    const { connect, options, terminal } = this.#steps
    await this.#steps.connected(options.peer, async (connection) => {
      await using code = new FleetCode(connect, options, await connection.status())
      const faulty = code.open((await connection.upgrade(this.#faulty.hash)).envelope)
      const trust = await connection.trust()
      trust.openEntry(faulty.envelope.bytes)
      const packed = { upgrade: faulty.envelope, bundle: streamBundle(faulty, terminal) }
      await writeRollback({ ...packed, out: this.#file, expiresMs: expiresAt(Date.now()), signers: async () => [] })
    })
    return await readEntry(this.#file)
  }

  /** Signs and injects the rollback. @returns The final result of the command if signatures are still missing. */
  async send(): Promise<Answer | undefined> {
    const { connect, options, terminal } = this.#steps
    const { version } = this.#faulty
    this.#steps.begin(`withdrawing version ${version}`)
    // The check of the correction has taken a while.
    this.#check(await this.#steps.connected(options.peer, (connection) => connection.status()))
    const { json, text } = await undo(connect, undefined, { ...options, out: this.#file }, terminal)
    this.#steps.detail(text)
    if (json.injected) return undefined
    const reason = `${this.#file} withdraws version ${version} and needs more signatures, so nothing was injected`
    const outcome = { outcome: 'needs signatures', version: json.version, path: this.#file, reason }
    return withNextSteps(
      { json: outcome, text: reason, code: EXIT_CODES['waits for you'] },
      adviseSigning(this.#file, step('continue', upstart`deploy ${this.#source}`))
    )
  }
}
