/** What the fleet already has of a service: the versions that a release follows or replaces, and the commits that they came from. */
import { Refusal } from '../../../src/errors.ts'
import { advise, option, step, system, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { isGone } from '../../operator/peer-status.ts'
import { listRehearsals } from '../../operator/rehearsal-status.ts'
import type { Status } from '../../operator/status.ts'
import { findOpenAbort, hasFailed, needsReplacement, replaceVersion } from '../../operator/version-remedies.ts'
import { isProgram } from '../pack/former-code.ts'
import { findRestored } from '../pack/restored-class.ts'
import { isPlainService } from '../pack/rollback-plan.ts'
import { type ReleaseRecord, type RemoteUpgrade, readRecord } from './packed-release.ts'
import { type ReleaseContents, shortCommit } from './release-contents.ts'

export interface FleetUpgrades {
  status: Status
  /** The upgrades that the next version builds on, starting with version 1. */
  chain: readonly RemoteUpgrade[]
  /** The upgrades on the other branches of an unresolved fork. */
  rivals: readonly RemoteUpgrade[]
  /** The first version that is aborted, forked, or works on no peer. */
  firstFaulty: number | undefined
}

/** A version of the service. */
export interface ServiceVersion {
  version: number
  upgrade: ClassUpgrade
  entry: Envelope<Manifest>
  remote: RemoteUpgrade
}

export const hasAdapter = ({ upgrade: { past } }: ServiceVersion): boolean => past !== null && past !== 'subtype'

function listVersions(upgrades: readonly RemoteUpgrade[], name: string): ServiceVersion[] {
  return upgrades.flatMap((remote) => {
    const { content } = remote.envelope
    const upgrade = content.classes.find(({ to }) => to === name)
    return upgrade === undefined ? [] : [{ version: content.version, upgrade, entry: remote.envelope, remote }]
  })
}

export class ReleaseHistory {
  readonly fleet: FleetUpgrades
  /** Oldest first. */
  readonly versions: readonly ServiceVersion[]
  /** The name that the service has across all of its versions. */
  readonly object: string
  readonly #name: string

  /** @throws Refusal if the fleet has a service of that name that a service file cannot continue */
  constructor(fleet: FleetUpgrades, name: string) {
    this.fleet = fleet
    this.#name = name
    this.versions = listVersions(fleet.chain, name)
    this.object =
      fleet.status.log.flatMap(({ classes }) => classes).findLast((one) => one.name === name)?.object ?? name
    const { upgrade } = this.newest ?? {}
    if (upgrade === undefined || (isProgram(upgrade) && isPlainService(upgrade.interface))) return
    const kind = findServer(upgrade) === undefined ? 'has methods' : 'is a server'
    throw new Refusal('Usage', `the fleet's service ${name} ${kind}, and a service file describes only HTTP services`, {
      fix: 'choose another "name", or keep releasing it from numbered directories'
    })
  }

  get newest(): ServiceVersion | undefined {
    return this.versions.at(-1)
  }

  /** Returns the version whose code a rollback has restored. Any other version is its own origin. */
  originOf(one: ServiceVersion): ServiceVersion {
    const entries = this.versions.map(({ entry }) => entry)
    const restored = findRestored(one, entries)
    return restored === undefined ? one : this.originOf(this.versions.find(({ entry }) => entry === restored.entry)!)
  }

  /** Returns undefined if the code of the version does not come from a service file. */
  async recordOf(one: ServiceVersion): Promise<ReleaseRecord | undefined> {
    return await readRecord(this.originOf(one).remote)
  }

  /** Returns the version that the newest version has rolled back, if it is a rollback. */
  findUndone(): ServiceVersion | undefined {
    const { newest } = this
    return newest !== undefined && this.originOf(newest) !== newest ? this.versions.at(-2) : undefined
  }

  #isInstalled({ version }: ServiceVersion): boolean {
    return this.fleet.status.peers.some((peer) => !isGone(peer) && (peer.objects[this.object]?.version ?? 0) >= version)
  }

  /** Whether no peer will ever take the newest version, so that deploying its contents again has an effect. */
  get isBarred(): boolean {
    const { status } = this.fleet
    return status.fork.length > 0 || (findOpenAbort(status)?.version ?? Infinity) <= (this.newest?.version ?? 0)
  }

  /**
   * Returns the upgrades that the next release has to replace in order to reach the peers.
   * @throws Refusal if the operator has to deal with an earlier version first
   */
  async listReplaced(): Promise<Envelope<Manifest>[]> {
    const { status, chain, rivals, firstFaulty } = this.fleet
    this.#refuseHalted()
    if (firstFaulty === undefined) return []
    const replaced = [...chain.slice(firstFaulty - 1), ...rivals]
    for (const one of replaced) {
      const [own] = listVersions([one], this.#name)
      const isOwn = own !== undefined && one.envelope.content.classes.length === 1
      // Only the application's own tool converts the data of any earlier version. A hand-written migration must not be skipped.
      const isSkippable = isOwn && (own.upgrade.transform === null || (await this.recordOf(own)) !== undefined)
      if (isSkippable) continue
      const why = isOwn ? 'a hand-written migration' : 'another service'
      throw new Refusal(
        'StaleParent',
        `version ${firstFaulty} has to be replaced, and a service file cannot do that, because version ${one.envelope.content.version} contains ${why}`,
        { fix: [replaceVersion(status, firstFaulty, null)] }
      )
    }
    return replaced.map(({ envelope }) => envelope)
  }

  /** A release would wait behind a version that has stopped on its way. After a rollback, it has a canary and a rollback of its own. */
  #refuseHalted(): void {
    const { status, firstFaulty } = this.fleet
    const logged = status.log.find(({ hash }) => hash === this.newest?.entry.hash)
    if (logged === undefined || this.isBarred || !needsReplacement(status, logged)) return
    const { version } = logged
    const isRehearsalHalted = listRehearsals(status, version).some(({ result }) => result.level !== undefined)
    const isHalted = isRehearsalHalted || status.halts?.some((one) => one.version === version) === true
    if (!isHalted && !hasFailed(status, logged)) return
    const canUndo = logged.rollback === true && logged.replaces.length === 0
    if (!canUndo && firstFaulty !== undefined) return
    const leave = canUndo
      ? step('roll it back', upstart`undo ${this.#name}`)
      : step('stop it', upstart`abort ${version}`)
    throw new Refusal(
      'StaleParent',
      `the roll-out of version ${version} has stopped, and a new release would wait behind it`,
      {
        fix: [option(canUndo ? 'roll-back' : 'abort', null, leave, step('deploy again', upstart`deploy`))]
      }
    )
  }

  /** Lists the entries other than the newest from which a peer may have to reach a replacement (SPEC R2). */
  listHeld(replaced: readonly Envelope<Manifest>[]): string[] {
    const gone = new Set([
      ...replaced.map(({ hash }) => hash),
      ...this.fleet.chain.flatMap(({ envelope }) => envelope.content.replaces ?? [])
    ])
    const standing = this.versions.findLastIndex(({ entry }) => !gone.has(entry.hash))
    const held = [...this.versions.slice(Math.max(0, standing), -1), ...listVersions(this.fleet.rivals, this.#name)]
    const ways = this.versions.slice(standing + 1).flatMap(({ upgrade }) => upgrade.ways ?? [])
    return [...new Set([...held.map(({ entry }) => entry.hash), ...ways.map(({ entry }) => entry)])]
  }

  /**
   * Checks that a release takes back nobody's work (SPEC U33).
   * @returns notes on what could not be checked, or on what a forced release does
   * @throws Refusal StaleParent if the commit does not descend from the running one, unless that is forced
   */
  async checkAncestry(
    contents: ReleaseContents,
    replaced: readonly Envelope<Manifest>[],
    isForced: boolean
  ): Promise<string[]> {
    const { status, rivals } = this.fleet
    // The branches of a fork are the work of colleagues too, whether or not a peer has installed them.
    const isKept = (one: ServiceVersion): boolean =>
      status.fork.length > 0 || !replaced.includes(one.entry) || this.#isInstalled(one)
    const notes: string[] = []
    for (const one of [...this.versions.filter(isKept).slice(-1), ...listVersions(rivals, this.#name)])
      notes.push(...(await this.#checkDescent(contents, one, isForced)))
    return notes
  }

  async #checkDescent(
    { checkout, commit }: ReleaseContents,
    running: ServiceVersion,
    isForced: boolean
  ): Promise<string[]> {
    const record = await this.recordOf(running)
    const unchecked = `it could not be checked whether this release contains the changes of version ${running.version}`
    if (record?.commit == null) return commit === undefined ? [] : [`${unchecked}, because that version has no commit`]
    if (commit === undefined) return [`${unchecked}, because this directory has no commit`]
    const theirs = `${shortCommit(record.commit)}, from which version ${running.version} was deployed`
    const ancestry = await checkout!.compareWith(record.commit)
    if (ancestry === 'shallow') return [`${unchecked}, because this clone is shallow`]
    if (ancestry === 'descends')
      return record.hasUncommitted
        ? [`version ${running.version} had uncommitted changes, which this release takes back unless it has them too`]
        : []
    if (isForced)
      return [
        `this release takes back the changes of ${theirs}. It reverses no migration, so its code has to work on the current data`,
        ...(await this.#warnOfAdapters(checkout!))
      ]
    const force = option('force', 'to take those changes back', step('force it', upstart`deploy --force`))
    const problem =
      ancestry === 'not-fetched'
        ? `this clone does not have the commit ${theirs}`
        : `${shortCommit(commit.hash)} ${ancestry === 'older' ? 'is older than' : 'does not descend from'} ${theirs}`
    const merge =
      ancestry === 'not-fetched'
        ? advise('repair', 'get that commit', system`git pull`)
        : advise('repair', 'merge that commit', system`git merge ${shortCommit(record.commit)}`)
    throw new Refusal('StaleParent', `${problem}, so the release would take back its changes`, {
      fix: [...merge, force]
    })
  }

  async #warnOfAdapters(checkout: NonNullable<ReleaseContents['checkout']>): Promise<string[]> {
    const last = this.versions.findLast((one) => hasAdapter(one) && this.originOf(one) === one)
    const commit = last && (await this.recordOf(last))?.commit
    const isUndone = this.versions.some(({ entry }) => entry.content.replaces?.includes(last?.entry.hash ?? ''))
    if (commit == null || isUndone || (await checkout.compareWith(commit)) === 'descends') return []
    return [
      `the adapter of version ${last!.version} still translates the requests of older clients for the API of ${shortCommit(commit)}, which this release may not have`
    ]
  }
}
