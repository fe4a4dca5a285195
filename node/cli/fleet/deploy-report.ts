/** Decides what `deploy` prints. Each step hands its result to this report, which keeps the details for `--verbose`. */
import { Refusal } from '../../../src/errors.ts'
import { formatRemedy, type Remedy } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { chainLines } from '../../authoring/check/chain-text.ts'
import type { Obstacle } from '../../operator/peer-obstacles.ts'
import type { Status } from '../../operator/status.ts'
import type { HaltStatus } from '../../operator/traffic-status.ts'
import { type CheckedUpgrade, describePacked } from '../authoring/pack.ts'
import { type Answer, noteLines, withNotes } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { describeMinReadyGaps, describeMissingRollbacks } from '../rollout/server-summary.ts'
import { type WaitOptions, wait } from '../watching/wait.ts'
import { adviseOnListeners } from './missing-listeners.ts'
import { warnOfMissingGuards, warnOfMissingSpace, withRehearsals } from './rehearsal-verdict.ts'
import type { Steps } from './steps.ts'

type WaitResult = { outcome: string; reason: string; remedy: Remedy; halt: HaltStatus | null }

export class DeployReport {
  readonly #steps: Steps
  readonly #definition: UpgradeDefinition
  /** The status from before the deployment. */
  readonly #before: Status
  /** It is undefined if the fleet already had the version, so that this command has checked nothing. */
  #packed: CheckedUpgrade | undefined

  constructor(steps: Steps, definition: UpgradeDefinition, before: Status) {
    this.#steps = steps
    this.#definition = definition
    this.#before = before
  }

  /** Says what is being released, and warns of what the operator may want to correct first. */
  begin(source: string, isDryRun: boolean): void {
    const [definition, status] = [this.#definition, this.#before]
    const names = definition.classes.map(({ to }) => to).join(', ')
    this.#steps.say(`${isDryRun ? 'checking' : 'deploying'} ${names}, version ${definition.version}, from ${source}`)
    this.#warn(describeMinReadyGaps(definition, status))
    this.#warn(describeMissingRollbacks(definition, status))
    this.#warn(warnOfMissingSpace(definition, status))
  }

  packed(packed: CheckedUpgrade): void {
    this.#packed = packed
    this.#steps.detail(describePacked(packed).text)
    for (const line of noteLines(packed.warnings)) this.#steps.say(line)
    this.#warn(warnOfMissingGuards(this.#definition, packed.manifest))
  }

  injected(sent: Answer, obstacles: readonly Obstacle[]): void {
    this.#steps.detail(sent.text)
    this.#warn(obstacles.map(({ text, remedy }) => `${text}; ${formatRemedy(remedy)}`))
  }

  async wait(version: number, options: Omit<WaitOptions, 'interval'>): Promise<Answer<WaitResult>> {
    const { connect, terminal } = this.#steps
    return (await wait(
      connect,
      String(version),
      { ...options, interval: 1000, json: false },
      terminal
    )) as Answer<WaitResult>
  }

  describeChecks(): string[] {
    return this.#packed?.chains.flatMap(chainLines) ?? []
  }

  /** Adds what was checked and rehearsed, and after a success the listeners that are missing. */
  async conclude(outcome: Answer, waited: WaitResult, manifest: Manifest): Promise<Answer> {
    const steps = this.#steps
    const status = await steps.connected(steps.options.peer, (connection) => connection.status()).catch(toUnreachable)
    // The version has been deployed, so a peer that stops responding now must not make the command fail.
    if (status instanceof Refusal)
      return withNotes(outcome, [`the rehearsals and the listeners were not checked: ${status.problem}`])
    const rehearsed = this.#withTrialWarnings(withRehearsals(outcome, status, this.#definition), status)
    const answer = { ...rehearsed, text: [...this.describeChecks(), rehearsed.text].join('\n') }
    if (waited.outcome !== 'done') return answer
    const hasHosts = steps.context?.hosts.some(({ ssh }) => ssh !== undefined) === true
    const { notes, next } = adviseOnListeners(manifest, status, hasHosts)
    return withNotes({ ...answer, json: { ...answer.json, next }, next }, notes)
  }

  /** Adds the hooks that have failed their trial since this command began, but have not halted the roll-out. */
  #withTrialWarnings(answer: Answer, { alarms }: Status): Answer {
    const warnings = alarms
      .filter(({ name, at }) => name === 'HookTrialFailed' && !this.#before.alarms.some((one) => one.at === at))
      .map(({ text }) => text)
    if (warnings.length === 0) return answer
    const text = [...warnings.map((one) => `warning: ${one}`), answer.text].join('\n')
    return { ...answer, json: { ...answer.json, warnings }, text }
  }

  #warn(warnings: readonly string[]): void {
    for (const warning of warnings) this.#steps.say(`warning: ${warning}`)
  }
}
