/**
 * Compares a promoted release with the directory from which it is promoted (SPEC U43). Anyone may have deployed to the other fleet
 * since the operator's test, and the settings come from this directory, so both have to belong together.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../../src/errors.ts'
import { option, type RemedyStep, step, system, upstart } from '../../../../src/remedy.ts'
import { placesOf, type Schedule } from '../../../../src/schedule/schedule.ts'
import { formatStep, stepsOf } from '../../../../src/schedule/schedule-steps.ts'
import { namesPeers } from '../../../../src/schedule/selected-peers.ts'
import { withWaveGuard } from '../../../../src/schedule/wave-guards.ts'
import {
  type ApplicationProgram,
  describeApplication,
  findDescribedProgram
} from '../../../../src/upgrade/application/application-description.ts'
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import { decodeMarkers } from '../../../../src/upgrade/version-facts.ts'
import { findRevertedFile } from '../../../authoring/application/contained-changes.ts'
import { isBlob } from '../../../authoring/application/git.ts'
import type { PromotedRelease } from '../../../authoring/application/promoted-contents.ts'
import { shortCommit } from '../../../authoring/application/release-contents.ts'
import { type ReleaseFile, readWhole } from '../../../authoring/application/release-files.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { findApplication } from '../../../authoring/pack/programs/programs.ts'

/** What the messages need to know about the other fleet and the command. */
export interface PromotionTerms {
  name: string
  /** Whether the operator has named the release. */
  isNamed: boolean
  /** The steps that promote the checkout instead. */
  retest: readonly RemedyStep[]
  /** The flags that a remedy has to repeat. */
  flags: readonly string[]
}

/**
 * @returns what could not be checked, and the settings that differ from those of the other fleet
 * @throws Refusal if the release does not belong to this checkout, or to its service file
 */
export async function checkPromotion(
  promoted: PromotedRelease,
  release: Release,
  terms: PromotionTerms
): Promise<string[]> {
  const isMeant = terms.isNamed || release.isUnchanged
  const unchecked = isMeant ? [] : await checkCheckout(promoted, release, terms)
  return [...unchecked, ...checkSettings(promoted, release, terms)]
}

function findShipped(files: readonly ReleaseFile[], id: string): Uint8Array | undefined {
  const found = files.find((file) => file.type === 'file' && file.tree === null && isBlob(readWhole(file), id))
  return found && readWhole(found)
}

/**
 * @returns a note if nothing tells whether the checkout has the changes of the release
 * @throws Refusal if the release has changes that the checkout lacks, or that are in no commit
 */
async function checkCheckout(
  { history, origin, record: { commit, recent, hasUncommitted, isChangedByBuild } }: PromotedRelease,
  { contents: { checkout, files }, history: own, restored }: Release,
  { name, retest, flags }: PromotionTerms
): Promise<string[]> {
  const what = `version ${origin.version} of the fleet ${name}`
  const nameIt = step('name that release', upstart`deploy --from-version ${origin.version} ${flags}`)
  const anyway = option('force', 'if those changes are meant for this fleet', nameIt)
  const instead = option('replace', 'if those changes are not meant for this fleet', ...retest)
  if (hasUncommitted && isChangedByBuild !== true)
    throw new Refusal('CheckFailed', `${what} was deployed with uncommitted changes`, { fix: [instead, anyway] })

  const unchecked = `it could not be checked whether this directory has the changes of ${what}`
  if (commit === null) return [`${unchecked}, because that version has no commit`]
  const head = await checkout?.readCommit()
  if (head === undefined) return [`${unchecked}, because this directory has no commit`]
  const released = { commit, recent, findShipped: async (id: string) => findShipped(files, id) }
  const ancestry = await history.compareCommit(checkout!, head.hash, released)
  const described = `${what} (${origin.entry.content.description})`
  if (ancestry === 'descends') {
    // The promotion does not bring what this fleet has already.
    const running = restored && (await own.recordOf(restored))?.commit
    const file = await findRevertedFile(checkout!, head.hash, released, running ?? undefined)
    if (file === undefined) return []
    const problem = `${described} has a change of ${file} that the checked-out commit ${shortCommit(head.hash)} has reverted`
    throw new Refusal('CheckFailed', problem, { fix: [instead, anyway] })
  }
  if (ancestry === 'shallow') return [`${unchecked}, because this clone is shallow`]

  const update = option('repair', 'if they have been merged', step('update the checkout', system`git pull`))
  const problem = `${described} has changes that the checked-out commit ${shortCommit(head.hash)} lacks`
  throw new Refusal('CheckFailed', problem, { fix: [update, instead, anyway] })
}

/** Returns the settings that have a meaning only together with the files. The others may differ from fleet to fleet. */
function pickBound({ command, application }: ApplicationProgram): Record<string, unknown> {
  const { migrate, revert, migrateOnce, data, assets, node, workers = {} } = application
  const commands = Object.fromEntries(Object.entries(workers).map(([name, one]) => [name, one.command]))
  return { command, migrate, revert, migrateOnce, data, assets, node: node?.version, workers: commands }
}

/** Lists the keys of the service file with which the files would run differently than they have in their own fleet. */
function listUntested(tested: ApplicationProgram, own: ApplicationProgram): string[] {
  const bound = pickBound(tested)
  const changed = Object.entries(pickBound(own)).filter(([key, value]) => !isDeepStrictEqual(value, bound[key]))
  // Without its volume, the code would write into its own directory, which the next release replaces.
  const { volumes = {} } = own.application
  const lacking = Object.keys(tested.application.volumes ?? {}).filter((path) => !Object.hasOwn(volumes, path))
  return [...changed.map(([key]) => key), ...lacking.map((path) => `volumes.${path}`)]
}

/** Returns each value in a mapping, as JSON, with its dotted name. */
function flatten(settings: object, prefix = ''): [name: string, value: string][] {
  return Object.entries(settings).flatMap(([key, value]) => {
    if (value === undefined || value === null) return []
    if (typeof value === 'object' && !Array.isArray(value)) return flatten(value, `${prefix}${key}.`)
    return [[`${prefix}${key}`, JSON.stringify(value)]]
  })
}

interface SignedSettings {
  to: string
  schedule: Schedule
  needs?: Needs | null | undefined
}

/** A version stores `hosts` and `schedule` as one schedule, without their wording in the service file. */
function describeRollout({ to, schedule: signed }: SignedSettings): { hosts: string; schedule: string } {
  // The other fleet's schedule has been packed, which may have added a guard.
  const { schedule } = decodeMarkers(withWaveGuard(signed, [to]))
  const places = stepsOf({ when: placesOf(schedule.when), constraints: [] }, [to]).slice(0, -1)
  const steps = stepsOf(schedule, [to]).filter(({ kind }) => kind !== 'where')
  const hosts = namesPeers(schedule.when) ? 'one' : places.map(formatStep).join(', ') || 'each'
  return { hosts, schedule: steps.map(formatStep).join(', then ') }
}

/** Returns the settings that a version records, under their names in a service file. No version records its `build`. */
function listSettings(program: ApplicationProgram, signed: SignedSettings): Map<string, string> {
  const { needs } = signed
  const { application, environment: secrets, listen, ...ofProgram } = program
  const { assetSymlinks: _computed, rehearsalVariables: variables, ...ofApplication } = application
  const port = listen === 'port' ? undefined : listen
  // The secrets file is added to the needs of a version, and is a setting of its own.
  const files = needs?.files?.filter((path) => path !== secrets?.file) ?? []
  const declared = { network: needs?.network, files: files.length === 0 ? undefined : files }
  const renamed = { secrets, port, needs: declared, rehearse: { variables } }
  return new Map(flatten({ ...ofProgram, ...ofApplication, ...renamed, ...describeRollout(signed) }))
}

/**
 * @returns a note for each setting that differs from that of the other fleet
 * @throws Refusal if the files would run in another way than they have been tested
 */
function checkSettings(
  { origin, program: tested, record }: PromotedRelease,
  { definition: { programs, classes }, service }: Pick<Release, 'definition' | 'service'>,
  { name, retest }: PromotionTerms
): string[] {
  const { object, from } = classes[0]!
  // Both programs are compared in the form in which a bundle stores them.
  const written = JSON.stringify(describeApplication(findApplication(programs[object])!))
  const own = findDescribedProgram(JSON.parse(written))!
  const untested = listUntested(tested, own).map((key) => `"${key}"`)
  if (untested.length > 0) {
    const problem = `${service.path} differs in ${untested.join(', ')} from version ${origin.version} of the fleet ${name}`
    const commits = record.commit === null || record.hasUncommitted ? [] : [shortCommit(record.commit)]
    const checkOut = commits.map((one) =>
      option('repair', null, step('check out that release', system`git checkout ${one}`))
    )
    throw new Refusal('CheckFailed', problem, {
      fix: [...checkOut, option('replace', 'to test this service file', ...retest)]
    })
  }
  const here = listSettings(own, classes[0]!)
  const there = listSettings(tested, origin.upgrade)
  // A first version is installed without the schedule of its service file.
  if (from === null || origin.upgrade.from === null) for (const settings of [here, there]) settings.delete('schedule')
  return [...new Set([...here.keys(), ...there.keys()])]
    .filter((key) => here.get(key) !== there.get(key))
    .map(
      (key) => `${key} is ${here.get(key) ?? 'not set'} here, but ${there.get(key) ?? 'not set'} in the fleet ${name}`
    )
}
