/**
 * Decides what `deploy` prints for a service file. The steps of a release hand their facts to these two classes, and do not write to
 * the terminal themselves.
 */

import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { BuildOutput } from '../../../authoring/application/build-command.ts'
import type { FleetUpgrades } from '../../../authoring/application/release-history.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import type { Review, WaitResult } from '../../../peer/status/rollout/outcome.ts'
import { type Answer, withNotes } from '../../command-output.ts'
import type { Steps } from '../../fleet/steps.ts'
import type { WaitOptions } from '../../monitoring/wait.ts'
import type { DeployOptions } from '../deploy-delivery.ts'
import { DeployReport } from '../deploy-report.ts'
import { adviseOnNewClients, hostKindOf } from '../missing-listeners.ts'
import type { PromotionSource } from './promotion.ts'
import { routeCorrections } from './promotion-advice.ts'

/**
 * The output of a release until its version is defined, which covers the checks of the hosts and the build. It remembers its
 * warnings, so that the JSON has them whichever way the command finishes.
 */
export class ReleaseOutput implements BuildOutput {
  readonly #steps: Steps<DeployOptions>
  readonly #warnings: string[] = []
  /** Where the release comes from, if it is promoted. */
  source: PromotionSource | undefined

  constructor(steps: Steps<DeployOptions>) {
    this.#steps = steps
  }

  begin(step: string): void {
    this.#steps.begin(step)
  }

  detail(line: string): void {
    this.#steps.detail(line)
  }

  warn(warning: string): void {
    this.#warnings.push(warning)
    this.#steps.say(`warning: ${warning}`)
  }

  building(command: string): void {
    this.begin(`building: ${command}`)
  }

  progress(line: string): void {
    if (this.#steps.options.verbose === true) this.detail(line)
    else this.#steps.terminal.progress?.(`building: ${line}`)
  }

  failure(lines: readonly string[]): void {
    // With --verbose, these lines have been printed during the build.
    if (this.#steps.options.verbose === true) return
    for (const line of lines) this.#steps.say(`  ${line}`)
  }

  /** Returns the report that takes over once the version is defined. */
  reportOn(release: Release, fleet: FleetUpgrades): ReleaseReport {
    return new ReleaseReport(this.#steps, release, fleet)
  }

  /** The warnings have already been printed, so only the JSON gets them. */
  finish(answer: Answer): Answer {
    return { ...answer, json: { ...withNotes(answer, this.#warnings).json, ...(this.source && { from: this.source }) } }
  }
}

/** The report on any deployed version, with the lines that only a release has. */
export class ReleaseReport extends DeployReport {
  readonly #steps: Steps<DeployOptions>
  readonly #release: Release
  readonly #fleet: FleetUpgrades

  constructor(steps: Steps<DeployOptions>, release: Release, fleet: FleetUpgrades) {
    const earlier = fleet.chain.map(({ envelope }) => envelope.content)
    super(steps, release.definition, fleet.status, earlier)
    this.#steps = steps
    this.#release = release
    this.#fleet = fleet
  }

  override wait(version: number, given: Omit<WaitOptions, 'interval'>, review?: Review): Promise<Answer<WaitResult>> {
    return super.wait(version, given, (forecast, status, isLast) => {
      const reviewed = review?.(forecast, status, isLast) ?? forecast
      return { ...reviewed, remedy: routeCorrections(reviewed.remedy, this.#release.contents.promotion?.retest) }
    })
  }

  /** @param running the version that already has the contents of the release */
  unchanged(running: Manifest): void {
    this.#steps.say(
      `there is nothing to deploy: version ${running.version} has these contents (${running.description})`
    )
    // A commit may have changed only files that are not shipped.
    this.note(...this.#release.contents.notes)
    this.endStep()
    if (this.#steps.options.past !== undefined) this.closeWithNewClients(running)
  }

  packing(): void {
    this.#steps.begin(`packing version ${this.#release.definition.version}`)
  }

  lacksSignatures({ classes }: Manifest): void {
    if (!classes.some((one) => decodeVersion(one).runHost !== undefined)) return
    this.#steps.say('note: if the host of "migrateOnce" restarts before the release is sent, it has to be signed again')
  }

  /** Lets a success end with the listener that the clients of a new API need, if they need one. */
  closeWithNewClients(manifest: Manifest): void {
    this.closeWith(adviseOnNewClients(manifest, this.#fleet.status, hostKindOf(this.#steps)))
  }
}
