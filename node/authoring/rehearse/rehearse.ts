/**
 * Rehearses an upgrade file and its rollback on a copy of real state (SPEC Q20, Q34). This file finds the state, the code
 * and the requests. The comparison itself is the one that peers run. Servers and first versions have nothing to compare, so they
 * only go through their steps.
 */
import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { deserialize } from 'node:v8'
import { Refusal } from '../../../src/errors.ts'
import type { Observers } from '../../../src/spec/judge/judge.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { missingPermissions, type Needs } from '../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { copyTree } from '../../base/files/mirror.ts'
import { checkSpace, sizeOf } from '../../base/files/state-files.ts'
import { withProcesses, withTemporaryDirectory } from '../../base/files/temporary-directories.ts'
import { isRead } from '../../base/http/operations.ts'
import type { RecordedRequest } from '../../base/http/recorded-request.ts'
import { describeRollbackDatabase, ENABLE_WAL, findRollbackDatabases } from '../../base/sqlite/large-databases.ts'
import { planVersion, type VersionPlan } from '../../peer/attempts/version-plan.ts'
import { unpackBundle } from '../../peer/bundles/archive.ts'
import { hasBundle, openUpgradeFile, readEntry, type UpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import type { Sample } from '../../peer/daemon/sampling/samples.ts'
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import { ProcessHost } from '../../peer/processes/process-host.ts'
import { residentBytesOf } from '../../peer/processes/resource-limits.ts'
import { resolveSandbox } from '../../peer/processes/sandbox.ts'
import { BACKGROUND_MS } from '../../platform/rehearsal/plan.ts'
import { rehearseObject } from '../../platform/rehearsal/rehearsal.ts'
import { emptyLeg } from '../../platform/rehearsal/report.ts'
import { hasReplacedFormat, unpackRollback } from '../../platform/rehearsal/rollback.ts'
import { readRehearsalSettings } from '../../platform/rehearsal/settings.ts'
import { currentOf, Stage } from '../../platform/rehearsal/stage.ts'
import { withPlan } from '../check/check-input.ts'
import { inspect } from '../pack/modules/module-exports.ts'
import { emptyResult, fillIn, type Rehearsal } from './result.ts'
import { checkIsolation, rehearseServer } from './server-rehearsal.ts'
import { type FoundState, findState, freshDirectory, type HeldState, withoutState } from './state.ts'
import { needsText, unseenBy } from './unseen-needs.ts'

export interface RehearsalInit {
  upgrade: string
  /** The directory with the state to upgrade, or undefined for a first version. */
  state: string | undefined
  parents: readonly string[]
  /** The directory that contains upgrade.ts. Its specifications name the observers to compare. */
  source?: string | undefined
  sandbox: 'none' | 'bwrap' | 'auto'
  /** Recorded client requests to replay, and the credentials that they need. @default none */
  requests?: { sent: readonly RecordedRequest[]; credentials: Readonly<Record<string, string | undefined>> } | undefined
  /** The permissions that the code is granted if the upgrade asks for them (SPEC H11). */
  allowed: readonly string[]
  /** The prefixes of the form rules for which findings are expected. @default none */
  accepted?: readonly string[]
  /** The directory for the copies, which are removed afterwards. @default the system's temporary directory */
  work?: string | undefined
  /** Receives the upgraded state of each class. If this is set, the rollback is not rehearsed. */
  leave?(className: string, directory: string): Promise<void>
  /** Reports progress. @param share the completed fraction of the step, from 0 to 1 */
  progress?(text: string, share?: number): void
}

const SAMPLE_MS = 50
const NO_ROLLBACK = 'the upgrade was packed without a rollback, so "upstart undo" will be refused'

export async function rehearse(init: RehearsalInit): Promise<Rehearsal[]> {
  await using opened = new AsyncDisposableStack()
  const files: UpgradeFile[] = []
  for (const path of [init.upgrade, ...init.parents.filter(hasBundle)])
    files.push(opened.use(await openUpgradeFile(path)))
  const prefix = resolve(init.work ?? tmpdir(), 'upstart-rehearsal-')
  return await withTemporaryDirectory(prefix, (work) => rehearseIn(work, init, files))
}

async function rehearseIn(work: string, init: RehearsalInit, files: readonly UpgradeFile[]): Promise<Rehearsal[]> {
  const upgrade = files[0]?.envelope
  const parents = await Promise.all(init.parents.map(readEntry))
  await checkIsolation(upgrade!.content, init.sandbox, init.requests !== undefined)
  const observers = await readObservers(init)
  const found = await (init.state === undefined
    ? withoutState(upgrade!, parents, work)
    : findState(init.state, upgrade!, parents))
  try {
    if (init.requests !== undefined) checkRequests(init.requests.sent, found, upgrade!)
    const task = { init, code: await freshDirectory(work, 'code'), files, found, observers, unpacked: new Map() }
    const results: Rehearsal[] = []
    for (const held of found.held) {
      const place = await freshDirectory(work, join('objects', held.object))
      results.push(await new ObjectRehearsal(task, held, place).run())
    }
    return results
  } finally {
    found.release()
  }
}

/** Returns the older versions that a peer at `version` still serves. Retiring a version also retires all versions before it (SPEC R6). */
function servedPast({ retired }: FoundState, schema: Schema, object: string, version: number): number[] {
  const last = schema
    .versions(object)
    .findLast((one) => one.version <= version && retired?.has(one.entry.hash) === true)
  return schema.past(object, version).filter((one) => one > (last?.version ?? 0))
}

/** Checks that at least one recorded request is for a version that the upgrade serves. @throws Refusal Usage otherwise */
function checkRequests(
  sent: readonly RecordedRequest[],
  state: FoundState,
  { hash, content: { version } }: Envelope<Manifest>
): void {
  const schema = state.log.schemaOf(hash)
  const served = state.held
    .filter((one) => one.version > 0)
    .flatMap(({ object }) =>
      [...servedPast(state, schema, object, version), version].map((each) => schema.at(object, each)!)
    )
    .map((one) => `${one.className} ${one.version}`)
  const recorded = [...new Set(sent.map((one) => `${one.class} ${one.version}`))]
  if (recorded.some((one) => served.includes(one))) return
  if (served.length === 0)
    throw new Refusal('Usage', `version ${version} has only new classes, which have no clients; omit --requests`)
  const found = recorded.length === 0 ? 'the file contains no requests' : `they are for ${recorded.join(', ')}`
  throw new Refusal(
    'Usage',
    `none of the recorded requests would be sent: ${found}, but this upgrade serves ${served.join(', ')}. To record requests for those versions, run "upstart-peer --proxy … --record-requests FILE"`
  )
}

/** Returns the observers in each specification, with small sample arguments, by the new name of the class. */
async function readObservers({ source, upgrade, parents }: RehearsalInit): Promise<Map<string, Observers>> {
  const found = new Map<string, Observers>()
  if (source === undefined) return found
  return await withPlan(source, [...parents, upgrade], async ({ classes }) => {
    for (const { spec, new: next } of classes) {
      if (spec === null) continue
      const [observers] = await inspect([{ role: 'specification', path: spec, name: 'spec' }])
      found.set(next.className, deserialize(Buffer.from(observers as string, 'base64')))
    }
    return found
  })
}

/** What the objects of one upgrade file share. */
interface Task {
  init: RehearsalInit
  /** The directory of the unpacked bundles. */
  code: string
  files: readonly UpgradeFile[]
  found: FoundState
  observers: Map<string, Observers>
  /** The directory of each bundle, by its SHA-256. */
  unpacked: Map<string, Promise<string>>
}

/** The upgrade or the rollback of the object, with its result so far. */
interface Step {
  schema: Schema
  plan: VersionPlan
  result: Rehearsal
}

/** Rehearses the upgrade and the rollback of one object. An instance runs once, and works only on copies of the state. */
class ObjectRehearsal {
  readonly #task: Task
  readonly #held: HeldState
  readonly #place: string
  readonly #host: ProcessHost
  readonly #stage: Stage
  readonly #upgrade: Envelope<Manifest>
  readonly #schema: Schema

  /** @param place an empty directory for the copies */
  constructor(task: Task, held: HeldState, place: string) {
    const { sandbox, allowed } = task.init
    this.#task = task
    this.#held = held
    this.#place = place
    this.#host = new ProcessHost({ directory: join(place, 'host'), sandbox, allowed, codeDirectories: [task.code] })
    this.#stage = new Stage({ host: this.#host, object: held.object, work: place, step: this.#progress })
    this.#upgrade = task.files[0]!.envelope
    this.#schema = task.found.log.schemaOf(this.#upgrade.hash)
  }

  readonly #progress = (step: string, share?: number) =>
    this.#task.init.progress?.(`${this.#held.object}: ${step}`, share)

  async run(): Promise<Rehearsal> {
    const { object, version: from, directory } = this.#held
    const result = emptyResult(object, from, this.#upgrade.content.version, await sizeOf(directory))
    // A rehearsal needs space for one more copy of the state than a peer does.
    await checkSpace(directory, this.#place, HOST_DEFAULTS.reserveBytes + result.stateBytes)
    const copy = join(this.#place, 'old')
    for (const path of await copyTree(directory, copy, { moves: [{ from: directory, to: copy }] }))
      this.#stage.log(`${path} was not copied, because it is not a regular file`, {})
    result.notes = findRollbackDatabases(copy).map(
      (one) => `${describeRollbackDatabase({ ...one, path: relative(copy, one.path) })}. To avoid this, ${ENABLE_WAL}`
    )
    const memory = watchMemory()
    try {
      await withProcesses(
        () => void this.#host.close(),
        () => this.#rehearse(copy, result)
      )
    } catch (error) {
      // Stop the processes first, because their output is only complete once they have exited.
      await this.#host.close()
      Object.assign(result.rollback ?? result, { ok: false, failure: this.#stage.describeFailure(error) })
    } finally {
      result.peakMemoryBytes = memory()
      await this.#host.close()
    }
    if (result.rollback !== null) result.rollback.peakMemoryBytes = result.peakMemoryBytes
    const needs = this.#schema.at(object, result.to)?.upgrade.needs
    const usable = result.server ? { files: needs?.files ?? [] } : needs
    if (result.failure !== null) {
      const { said } = result.failure
      result.failure = { ...result.failure, said: [...said, ...(await this.#lackingNeeds(said, usable))] }
    }
    return result
  }

  async #rehearse(copy: string, result: Rehearsal): Promise<void> {
    const { object, version: from, futures } = this.#held
    const { leave } = this.#task.init
    const { upgrade, className } = this.#schema.at(object, result.to)!
    const next = await this.#planStep(this.#schema, result, futures)
    this.#host.useRehearsalVariablesOf(currentOf(next.plan).module!)
    const isServer = decodeVersion(upgrade).server !== undefined
    if (!isServer && from > 0 && leave === undefined) return await this.#compare(next, copy)
    const state = await (isServer ? this.#runServer(next, copy) : this.#runObject(next, copy))
    if (leave !== undefined) return await leave(className, state)
    const back = from === 0 ? undefined : await this.#planRollback(result)
    if (back === undefined) return
    result.rollback = back.result
    await this.#runServer(back, state)
  }

  async #planStep(schema: Schema, result: Rehearsal, future: readonly number[]): Promise<Step> {
    const { found } = this.#task
    const { object, from, to } = result
    this.#stage.begin('import of the new code')
    const past = servedPast(found, schema, object, to)
    result.served = [...past, to]
    if (found.retired !== null) result.retired = schema.past(object, to).filter((one) => !past.includes(one))
    const old = from === 0 ? undefined : { version: from, future }
    return {
      schema,
      result,
      plan: await planVersion(schema, object, { past, current: to, future: [] }, this.#path, old)
    }
  }

  /** Returns undefined, and records the reason, if the upgrade has no rollback for this object. */
  async #planRollback(upgraded: Rehearsal): Promise<Step | undefined> {
    const { found, code, unpacked } = this.#task
    const { object, to, newStateBytes } = upgraded
    const { hash } = this.#upgrade
    const into = join(code, 'rollback')
    const rollback = await unpackRollback(found.log.get(hash)!, this.#path, this.#schema, into)
    if (rollback === undefined || rollback.schema.at(object, rollback.version) === undefined) {
      upgraded.noRollback = NO_ROLLBACK
      return undefined
    }
    unpacked.set(rollback.bundle, Promise.resolve(into))
    return await this.#planStep(rollback.schema, emptyResult(object, to, rollback.version, newStateBytes), [])
  }

  /** Migrates the state or installs a first version, and starts the object. Returns the directory with the new state. */
  async #runObject({ plan: version, result }: Step, copy: string): Promise<string> {
    const directory = await this.#stage.newDirectory()
    const leg = emptyLeg()
    await mkdir(directory)
    await this.#stage.run({ version, directory, leg, ...(result.from > 0 && { from: copy }) })
    const { transformMs, startMs } = leg
    Object.assign(result, { ok: true, transformMs, startMs, newStateBytes: await sizeOf(directory) })
    return directory
  }

  async #runServer({ schema, plan: { links, needs, migration }, result }: Step, copy: string): Promise<string> {
    const isRollback = decodeVersion(schema.at(result.object, result.to)!.upgrade).downgradeTo !== undefined
    const host = this.#host
    const fresh = await this.#stage.newDirectory()
    const log = this.#stage.log
    const begin = (step: string) => this.#stage.begin(step)
    const init = { host, link: links.at(-1)!, needs, isRollback, migration, copy, fresh, log, begin }
    const state = await rehearseServer(init, result)
    result.ok = true
    return state
  }

  async #compare({ plan: next, result }: Step, snapshot: string): Promise<void> {
    const { init, observers } = this.#task
    const { object, to } = result
    const { upgrade, className } = this.#schema.at(object, to)!
    const { reads, writes } = this.#listSamples(observers.get(className))
    const isReversible = !hasReplacedFormat(this.#schema, object, this.#held.version)
    const back = isReversible ? await this.#planRollback(result) : undefined
    const settings = await readRehearsalSettings(await this.#path(this.#upgrade.content.bundle.sha256), className)
    const report = await rehearseObject({
      backgroundMs: BACKGROUND_MS,
      ...{ host: this.#host, object, snapshot, work: await freshDirectory(this.#place, 'copies') },
      ...{ old: await this.#planOld([...reads, ...writes]), next, rollback: back?.plan },
      ...{ reads, writes, credentials: init.requests?.credentials },
      // A bundle without settings does not say whether the class has a form. Programs never have one.
      declared: {
        hasForm: !decodeVersion(upgrade).isProgram,
        ...settings,
        loses: [...settings.loses, ...(init.accepted ?? [])]
      },
      ...{ scope: 'all', isIsolated: false, step: this.#progress }
    })
    const { coverage, obstacle, compared, skipped, ignored, collections, oldFailure, converted } = report
    const given = { hasRequests: init.requests !== undefined, hasObservers: observers.has(className) }
    fillIn(result, report, 'upgrade', given)
    Object.assign(result, {
      converted,
      evidence: { coverage, obstacle, compared, skipped, ignored, collections, oldFailure }
    })
    if (back === undefined || report.rollback === null) return
    const { stateBytes, neededBytes } = emptyResult(object, to, back.result.to, result.newStateBytes)
    result.rollback = { ...back.result, stateBytes, neededBytes }
    fillIn(result.rollback, report, 'rollback', given)
  }

  /** Returns the recorded requests for this object, and the calls of its observers. A read that was repeated is sent once. */
  #listSamples(observers: Observers | undefined): { reads: Sample[]; writes: Sample[] } {
    const { object, version: from } = this.#held
    const classAt = (version: number) => this.#schema.at(object, version)?.className
    const requests = (this.#task.init.requests?.sent ?? []).filter((one) => one.class === classAt(one.version))
    const logins = new Set(requests.flatMap(({ given }) => Object.values(given).map(({ answer }) => answer)))
    const keyOf = ({ id, version, method, target, headers, body }: RecordedRequest) =>
      logins.has(id) ? id : JSON.stringify([version, method, target, headers, body])
    const reads = new Map(requests.filter(isRead).map((one) => [keyOf(one), one]))
    const callsAt = (version: number, calls: Observers['old'] = []) =>
      calls.map(({ method, args }) => ({ class: classAt(version)!, version, method, args: Encoded.of(args).bytes }))
    const calls = [...callsAt(from, observers?.old), ...callsAt(this.#upgrade.content.version, observers?.new)]
    return { reads: [...calls, ...reads.values()], writes: requests.filter((one) => !isRead(one)) }
  }

  /** Plans the old version with the adapters that the samples need, and with those that already have state. */
  #planOld(samples: readonly Sample[]): Promise<VersionPlan> {
    const { object, version: current, futures } = this.#held
    const sampled = [...new Set(samples.map(({ version }) => version))]
    const served = servedPast(this.#task.found, this.#schema, object, current)
    const past = served.filter((version) => sampled.some((one) => one <= version))
    const newer = this.#schema.versions(object).filter(({ version }) => version > current)
    const needed = newer.filter(({ version }) => [...futures, ...sampled].some((one) => one >= version))
    const gap = needed.findIndex(({ upgrade }) => upgrade.future === null)
    const future = needed.slice(0, gap < 0 ? undefined : gap).map(({ version }) => version)
    return planVersion(this.#schema, object, { past, current, future }, this.#path)
  }

  /** Returns a hint for each missing permission that may have caused the sandboxed code to fail. */
  async #lackingNeeds(said: readonly string[], needs: Needs | undefined): Promise<string[]> {
    const { sandbox, allowed } = this.#task.init
    if ((await resolveSandbox(sandbox)).bwrap === null) return []
    const refused = missingPermissions(needs ?? {}, allowed)
    const undeclared = unseenBy(said, needs)
    const flags = [...refused, ...undeclared].map((one) => `--allow ${one}`).join(' ')
    return [
      ...(refused.length === 0
        ? []
        : [`the upgrade needs ${refused.join(', ')}, which this rehearsal did not grant; add ${flags}`]),
      ...(undeclared.length === 0
        ? []
        : [
            `sandboxed code cannot access ${undeclared.join(', ')}; if the code needs that access, put needs: ${needsText(undeclared, needs)} in upgrade.ts, and add ${flags}`
          ])
    ]
  }

  readonly #path = (sha256: string): Promise<string> =>
    this.#task.unpacked.getOrInsertComputed(sha256, () => this.#bundle(sha256))

  /** Unpacks a bundle from the upgrade files, or copies it from the peer's data directory, where it is already verified. */
  async #bundle(sha256: string): Promise<string> {
    const directory = join(this.#task.code, sha256)
    const file = this.#task.files.find((one) => one.envelope.content.bundle.sha256 === sha256)
    if (file !== undefined) await unpackBundle(file.bundle(), directory, file.envelope.content.bundle)
    else {
      const known = this.#task.found.bundles && join(this.#task.found.bundles, sha256)
      if (known === null || !existsSync(known))
        throw new Error(
          `the code of an earlier version is missing (bundle ${sha256.slice(0, 16)}); pass its upgrade file as --parent`
        )
      await copyTree(known, directory)
    }
    return directory
  }
}

/** Starts sampling the memory of the child processes. Returns a function that stops sampling and returns the peak. */
function watchMemory(): () => number | null {
  let peak = 0
  const sample = async () => {
    peak = Math.max(peak, (await residentBytesOf(process.pid)) - process.memoryUsage().rss)
  }
  const timer = setInterval(() => void sample(), SAMPLE_MS)
  return () => {
    clearInterval(timer)
    return peak > 0 ? peak : null
  }
}
