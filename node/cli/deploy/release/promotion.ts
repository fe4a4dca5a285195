/**
 * Implements the part of `deploy --from` that concerns the other fleet (SPEC U43). It only reads from that fleet, with the ticket
 * of that fleet's context file, and uses none of its signing keys.
 */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { advise, option, type Remedy, type RemedyStep, step, upstart } from '../../../../src/remedy.ts'
import {
  downloadContents,
  type PromotedRelease,
  readPromoted
} from '../../../authoring/application/promoted-contents.ts'
import { findBreaking } from '../../../authoring/application/release-adapters.ts'
import { namesCommit } from '../../../authoring/application/release-contents.ts'
import { hasAdapter, ReleaseHistory, type ServiceVersion } from '../../../authoring/application/release-history.ts'
import type { Release, ReleaseOptions } from '../../../authoring/application/release-plan.ts'
import { SERVICE_FILE, type ServiceFile } from '../../../authoring/application/service-file.ts'
import { keyNamesFor, signersText } from '../../../peer/keys/key-names.ts'
import { listServiceHosts } from '../../../peer/status/applications/host-risks.ts'
import { suspectOf } from '../../../peer/status/health/fleet-health.ts'
import { standingOf } from '../../../peer/status/report/logged-standing.ts'
import { findRemovedName } from '../../../peer/status/rollout/upgrade-end.ts'
import type { FleetContext } from '../../context/context-file.ts'
import type { Steps } from '../../fleet/steps.ts'
import { findContext } from '../../fleet-selection.ts'
import { readTrust } from '../../options.ts'
import { type DeployOptions, listRepeatedFlags } from '../deploy-delivery.ts'
import { FleetReader } from './fleet-reader.ts'
import { checkPromotion } from './promotion-checks.ts'

/** What the JSON of `deploy` says about the promoted release. */
export interface PromotionSource {
  name: string
  fleet: string
  version: number
  commit: string | null
  /** The ids of the keys that have signed it there. */
  keys: readonly string[]
}

/** A version keeps the standing `good` once it has worked, even if it fails now. */
function findTrouble(history: ReleaseHistory, good: ServiceVersion): string | undefined {
  if (history.isBarred || !history.isInstalled(good)) return 'held back'
  const { status } = history.fleet
  if (suspectOf(status, good.version) === 'version') return 'the likely cause of failures'
  return status.halts.some(({ version }) => version === good.version) ? 'halted' : undefined
}

/** `wait` returns once all hosts run the release, although its soak goes on. Before that, `hasten` would skip more than the soak. */
function adviseOnTrial({ fleet: { status }, object }: ReleaseHistory, version: number, from: string): Remedy {
  const running = listServiceHosts(status, object).map(({ objects }) => objects[object]!.version)
  const isSoaking = running.length > 0 && running.every((one) => one === version)
  if (!isSoaking) return advise('wait', 'wait for its outcome', upstart`wait ${version} --context ${from}`)
  const retry = step('try again after its soak, once the status calls it good', upstart`status --context ${from}`)
  const hasten = step('end the soak', upstart`hasten ${version} --context ${from}`)
  return [option('wait', null, retry), option('force', 'if you have tested it yourself', hasten)]
}

/** Returns the version that the other fleet runs. @throws Refusal unless that version is good there */
export function chooseGood(history: ReleaseHistory, name: string, from: string): ServiceVersion {
  const { newest, fleet } = history
  if (newest === undefined || findRemovedName(fleet.status, [name]))
    throw new Refusal('UnknownClass', `there is no service ${name}`)
  const { version } = newest
  const standing = standingOf(fleet.status, version) ?? 'unknown'
  const state = standing === 'good' ? findTrouble(history, newest) : standing
  if (state === undefined) return newest
  throw new Refusal('CheckFailed', `version ${version} of ${name} is ${state}, and only a good release is promoted`, {
    ...(standing === 'on trial' && { fix: adviseOnTrial(history, version, from) })
  })
}

/**
 * Returns the release that a good version runs, which is an earlier one if that version is a rollback.
 * @param named the version that the operator means. It may be either of the two.
 */
export function chooseOrigin(history: ReleaseHistory, good: ServiceVersion, named: number | undefined): ServiceVersion {
  const origin = history.originOf(good)
  if (named === undefined || named === good.version || named === origin.version) return origin
  const running = `version ${origin.version} (${origin.entry.content.description})`
  throw new Refusal('CheckFailed', `the running release is ${running}, but --from-version names version ${named}`, {
    fix: 'test the running release, and then name its version or omit that option'
  })
}

/** A release that is on its way from another fleet. It keeps the connections to that fleet until it is disposed of. */
export class Promotion implements AsyncDisposable {
  readonly #steps: Steps<DeployOptions>
  readonly #service: ServiceFile
  readonly #context: FleetContext
  readonly #reader: FleetReader
  /** The context file, as the operator has named it. */
  readonly #from: string
  /** It is set by `choose`, which has to be called first. */
  #promoted: PromotedRelease | undefined

  private constructor(steps: Steps<DeployOptions>, service: ServiceFile, context: FleetContext, from: string) {
    this.#steps = steps
    this.#service = service
    this.#context = context
    this.#from = from
    this.#reader = new FleetReader(steps.inFleetOf(context))
  }

  /** @throws Refusal unless the context file describes another fleet that this machine may read */
  static async open(steps: Steps<DeployOptions>, service: ServiceFile, from: string): Promise<Promotion> {
    const context = (await findContext(resolve(from), steps.terminal))!
    const { fleet, isPrivate } = await readTrust(context.root)
    if (fleet === (await readTrust(steps.options.root)).fleet)
      throw new Refusal('Usage', `--from ${from} names the fleet that the command deploys to`, {
        fix: 'select the fleet that is to get the release with --context FILE'
      })
    if (isPrivate && context.credentials.ticket === undefined)
      throw new Refusal('NotAdmitted', `the fleet ${context.name} is private, and this machine has no ticket for it`, {
        fix: [
          option(
            'repair',
            null,
            step('get a ticket that can only read', upstart`admit KEYFILE.pub --watch --context ${from}`),
            step(`put the ticket and its key where "ticket" and "identity" in ${from} expect them`)
          )
        ]
      })
    return new Promotion(steps, service, context, from)
  }

  /** Chooses and verifies the release, and says which one it is. */
  async choose(): Promise<PromotionSource> {
    const { name } = this.#service.settings
    return await this.#inOtherFleet(async () => {
      const fleet = await this.#reader.read(name)
      const history = new ReleaseHistory(fleet, name)
      const origin = chooseOrigin(history, chooseGood(history, name, this.#from), this.#steps.options.fromVersion)
      const { version, entry } = origin
      fleet.trust.openEntry(entry.bytes)
      if (!fleet.trust.covers('entry', entry.bytes))
        throw new Refusal('Lapsed', `version ${version} is signed by keys that the fleet no longer trusts`)
      this.#promoted = await readPromoted(history, origin)
      const signers = signersText(entry.keys, await keyNamesFor({ root: this.#context.root }))
      const what = `version ${version} of the fleet ${this.#context.name} (${entry.content.description})`
      this.#steps.say(`promoting ${what}, signed by ${signers}`)
      const { commit } = this.#promoted.record
      return { name: this.#context.name, fleet: fleet.trust.fleet, version, commit, keys: entry.keys }
    })
  }

  download(scratch: string): Promise<ReleaseOptions['readContents']> {
    const promoted = this.#promoted!
    this.#steps.begin(`downloading version ${promoted.origin.version} from the fleet ${this.#context.name}`)
    return this.#inOtherFleet(() => downloadContents(promoted, this.#service, scratch, this.#listRetestSteps()))
  }

  /**
   * @returns what could not be checked, and the settings that differ from those of the other fleet
   * @throws Refusal if this is not the tested release, if its files would run in another way, or if they would break older clients
   */
  async check(release: Release): Promise<string[]> {
    const promoted = this.#promoted!
    const { options } = this.#steps
    const notes = await checkPromotion(promoted, release, {
      name: this.#context.name,
      isNamed: options.fromVersion !== undefined,
      retest: this.#listRetestSteps(),
      flags: listRepeatedFlags(options)
    })
    await this.#checkAdapter(promoted, release)
    return notes
  }

  async #checkAdapter(promoted: PromotedRelease, release: Release): Promise<void> {
    const { past, force } = this.#steps.options
    if (past !== undefined || force === true || release.isUnchanged) return
    const breaking = await this.#inOtherFleet(() => findMissedBreak(promoted, release.history))
    if (breaking === undefined) return
    const adapter = (await promoted.history.recordOf(breaking))?.past
    const ship = adapter === undefined ? 'pass --past FILE' : `pass --past with the application's ${adapter}`
    const problem = `version ${breaking.version} of the fleet ${this.#context.name} has changed the API, and this fleet has no adapter for that change`
    throw new Refusal('CheckFailed', problem, {
      fix: [option('repair', null, step(ship)), option('force', 'if no client uses the old API', step('pass --force'))]
    })
  }

  /** Returns the steps that bring the checkout to this fleet by way of the other one. */
  #listRetestSteps(): RemedyStep[] {
    const { path } = this.#service
    const canSign = this.#context.keysOf('release').some((key) => existsSync(key))
    const deploy = upstart`deploy ${path === SERVICE_FILE ? [] : [path]} --context ${this.#from}`
    return [
      step(`deploy the checkout to the fleet ${this.#context.name}`, canSign ? deploy : null),
      step('test it there, and promote it', upstart`deploy --from ${this.#from}`)
    ]
  }

  /** The advice in a refusal would act on this fleet, so it gives way to advice for the other one. */
  async #inOtherFleet<Result>(read: () => Promise<Result>): Promise<Result> {
    try {
      return await read()
    } catch (cause) {
      if (!(cause instanceof Refusal)) throw cause
      const isForIt = cause.remedy?.[0]?.steps[0]?.command?.argv.includes(this.#from) === true
      const fix = isForIt ? cause.remedy : advise('inspect', 'look at it', upstart`status --context ${this.#from}`)
      throw new Refusal(cause.code, `in the fleet ${this.#context.name}, ${cause.problem}`, { fix, cause })
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#reader[Symbol.asyncDispose]()
  }
}

/** Returns the release of the other fleet whose breaking change this fleet has yet to make. */
export async function findMissedBreak(
  { history: other, origin }: PromotedRelease,
  own: ReleaseHistory
): Promise<ServiceVersion | undefined> {
  const released = other.versions.filter(({ version }) => version <= origin.version)
  const kept = released.filter((one) => one === origin || !other.isTakenBack(one))
  const breaking = findBreaking(other, kept)
  if (breaking === undefined || own.newest === undefined) return undefined
  const commit = (await own.recordOf(own.newest))?.commit
  const hasNewApi = ({ version, entry }: ServiceVersion): boolean =>
    version >= breaking.version && commit != null && namesCommit(entry.content.description, commit)
  if (kept.some(hasNewApi)) return undefined
  const adapter = (await other.recordOf(breaking))?.adapter
  for (const one of own.versions.filter(hasAdapter))
    if (adapter != null && !own.isTakenBack(one) && (await own.recordOf(one))?.adapter === adapter) return undefined
  return breaking
}
