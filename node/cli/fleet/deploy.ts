/**
 * Implements `deploy` (SPEC C63), which checks, packs, signs and injects the next version of a service and waits for the
 * outcome.
 *
 * The command keeps no state. When it is run again, it compares the sources with the upgrade file and the fleet to find out
 * which steps remain.
 */
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { canonicalHash } from '../../../src/canonical-json.ts'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findUpgrade, readDefinition } from '../../authoring/pack/author-modules.ts'
import { forbidsRollback } from '../../authoring/pack/rollback-plan.ts'
import { moveDurably } from '../../files/directories.ts'
import { removeFile } from '../../files/removed-trees.ts'
import type { LoggedUpgrade, Status } from '../../operator/status.ts'
import { unreadable } from '../../os/system-errors.ts'
import { type Answer, EXIT_CODES, withNotes } from '../command-output.ts'
import { dialAddresses, toUnreachable } from '../connection.ts'
import type { FleetOptions } from '../fleet-selection.ts'
import { conflict } from '../options.ts'
import { fetchUpgrade, verifyUpgradeFile } from '../rollout/inject.ts'
import { describeMinReadyGaps, describeMissingRollbacks } from '../rollout/server-summary.ts'
import { adviseOnListeners } from './missing-listeners.ts'
import { warnOfMissingGuards, withRehearsals } from './rehearsal-verdict.ts'
import { type Invocation, Steps } from './steps.ts'

export interface DeployOptions extends FleetOptions {
  for: number
  strict: boolean
  effort?: string
  undo: boolean
  undoOnFailure?: boolean
}

/** The maximum number of other peers to ask for a bundle if the first peer has deleted that bundle. */
const MAX_ASKED = 8

interface Sources {
  /** The parent directory of all versions, which also holds their upgrade files. */
  service: string
  directory: string
  version: number
  definition: UpgradeDefinition
}

interface Fleet {
  status: Status
  trust: Trust
  /** Whether the context file lists hosts that are managed over ssh. */
  hasHosts: boolean
}

/**
 * Finds the sources to deploy. `path` is either a version's directory or a service's directory. For a service, the newest
 * version is used.
 */
async function findSources(path: string): Promise<Sources> {
  const isVersion = (directory: string) => ['ts', 'js'].some((type) => existsSync(join(directory, `upgrade.${type}`)))
  const describe = async (service: string, directory: string): Promise<Sources> => {
    const definition = await readDefinition(await findUpgrade(directory))
    return { service, directory, version: definition.version, definition }
  }
  if (isVersion(path)) return await describe(join(path, '..'), path)
  const fix = `write version 1 with "upstart init ${path}"`
  const names = await readdir(path).catch(unreadable(path, fix))
  const versions = names.filter((name) => /^v\d+$/.test(name) && isVersion(join(path, name)))
  const newest = versions.sort((a, b) => Number(a.slice(1)) - Number(b.slice(1))).at(-1)
  if (newest === undefined) throw new Refusal('Usage', `${path} contains no version, such as v1/upgrade.ts`, { fix })
  return await describe(path, join(path, newest))
}

/** Reads the signed manifest of an upgrade file. Returns undefined if the file is missing or damaged. */
async function readIntactEntry(path: string): Promise<Envelope<Manifest> | undefined> {
  if (!existsSync(path)) return undefined
  const entry = await verifyUpgradeFile(path).catch(toRefusal)
  return entry instanceof Refusal ? undefined : entry
}

/**
 * Returns whether two manifests come from the same sources. Check and rehearsal results are ignored, because they only inform
 * the signers.
 */
function isSameUpgrade(a: Manifest, b: Manifest): boolean {
  const hashOf = ({ checked: _, rehearsed: __, ...content }: Manifest) => canonicalHash(content)
  return hashOf(a) === hashOf(b)
}

/**
 * Rewrites the advice for a failed check to use the flags of `deploy`. The original advice mentions `pack` flags that `deploy`
 * does not have.
 */
function adviseDeployFlags(error: unknown): never {
  if (!(error instanceof Refusal) || error.code !== 'CheckFailed') throw error
  const fix =
    'with "upstart deploy", use --no-strict to allow a change that callers notice, or --no-undo to deploy without a rollback'
  throw new Refusal('CheckFailed', error.message.replace(/\.$/, ''), { fix, cause: error })
}

const withShortHash = (text: string, { hash }: Answer['json']): string =>
  text.replaceAll(String(hash), shortHash(String(hash)))

/**
 * One run of `deploy`. It skips the steps that are already done, and it never reports success for sources that differ from the
 * version in the fleet.
 */
class Deployment {
  readonly #steps: Steps
  readonly #options: DeployOptions
  readonly #sources: Sources
  readonly #status: Status
  readonly #trust: Trust
  readonly #file: string
  readonly #hasHosts: boolean

  constructor(steps: Steps, options: DeployOptions, sources: Sources, fleet: Fleet) {
    this.#steps = steps
    this.#options = options
    this.#sources = sources
    this.#status = fleet.status
    this.#trust = fleet.trust
    this.#hasHosts = fleet.hasHosts
    this.#file = this.#fileOf(sources.version)
  }

  async run(): Promise<Answer> {
    const { version } = this.#sources
    this.#checkOrder()
    for (const note of describeMinReadyGaps(this.#sources.definition, this.#status)) this.#steps.say(`note: ${note}`)
    const injected = this.#status.log.find((one) => one.version === version)
    if (injected !== undefined) {
      const manifest = await this.#compareWithFleet(injected)
      return await this.#withVerdict(await this.#awaitOutcome(), manifest)
    }
    for (const warning of describeMissingRollbacks(this.#sources.definition, this.#status))
      this.#steps.say(`warning: ${warning}`)
    await this.#pack()
    const incomplete = await this.#sign()
    if (incomplete !== undefined) return incomplete
    const { content: manifest } = (await readIntactEntry(this.#file))!
    for (const warning of warnOfMissingGuards(this.#sources.definition, manifest))
      this.#steps.say(`warning: ${warning}`)
    const { text, json } = await this.#steps.runBriefly(['inject', this.#file])
    this.#steps.sayResult(withShortHash(text, json))
    return await this.#withVerdict(await this.#awaitOutcome(), manifest)
  }

  /** Adds what the peers have rehearsed, and after a success the listeners that are missing. */
  async #withVerdict(outcome: Answer, manifest: Manifest): Promise<Answer> {
    const status = await this.#steps
      .connected(this.#options.peer, (connection) => connection.status())
      .catch(toUnreachable)
    // The version has been deployed, so a peer that stops responding now must not make the command fail.
    if (status instanceof Refusal)
      return withNotes(outcome, [`the rehearsals and the listeners were not checked: ${status.problem}`])
    const answer = withRehearsals(outcome, status, this.#sources.definition)
    if (answer.json['outcome'] !== 'done') return answer
    const { notes, next } = adviseOnListeners(manifest, status, this.#hasHosts)
    return withNotes({ ...answer, json: { ...answer.json, next }, next }, notes)
  }

  #fileOf(version: number): string {
    return join(this.#sources.service, `v${version}.upgrade`)
  }

  #checkOrder(): void {
    const { service, directory, version } = this.#sources
    const { head, fork } = this.#status
    if (fork.length > 0)
      throw new Refusal('Fork', `two conflicting upgrades claim version ${fork[0]!.version}`, {
        fix: `replace both with "upstart pack --rival"; "upstart init ${service} --running" lists the steps`
      })
    if (version > head.version + 1)
      throw new Refusal(
        'StaleParent',
        `${directory} is version ${version}, but the fleet needs version ${head.version + 1} next`,
        {
          fix: this.#adviseOnNumber() ?? `run "upstart deploy ${join(service, `v${head.version + 1}`)}" first`
        }
      )
  }

  /** If the directory is named after the version that the fleet needs next, only the number in its definition is wrong. */
  #adviseOnNumber(): string | undefined {
    const { directory } = this.#sources
    const next = this.#status.head.version + 1
    return basename(directory) === `v${next}` ? `write "version: ${next}" in the definition in ${directory}` : undefined
  }

  /** Fetches the upgrade files of earlier versions that are missing locally. @returns The flags that pass those files to `pack`. */
  async #fetchParents(): Promise<string[]> {
    const parents = this.#status.log.filter(({ version }) => version < this.#sources.version)
    const flags: string[] = []
    for (const parent of parents) {
      const failure = await this.#fetch(parent)
      if (failure === undefined) flags.push('--parent', this.#fileOf(parent.version))
      else if (parent === parents.at(-1)) throw failure
      else this.#steps.say(`note: version ${parent.version} is skipped, because ${failure.problem}`)
    }
    const retired = parents.findLast((one) => one.retired)
    return retired === undefined ? flags : [...flags, '--retired', String(retired.version)]
  }

  /** Fetches one upgrade file unless it already exists. @returns A refusal if no peer can provide it. */
  async #fetch({ version, hash }: LoggedUpgrade): Promise<Refusal | undefined> {
    const path = this.#fileOf(version)
    if ((await readIntactEntry(path))?.hash === hash) return undefined
    if (existsSync(path)) {
      this.#steps.say(
        `note: ${path} does not match the fleet's version ${version}, so it is being renamed to ${path}.unused`
      )
      moveDurably(path, `${path}.unused`)
    }
    this.#steps.say(`> upstart fetch ${version} -o ${path}`)
    const others = this.#status.peers.filter(
      ({ self, missed, gone, addresses }) => !self && !missed && !gone && addresses.length > 0
    )
    const candidates = others.slice(0, MAX_ASKED).map(dialAddresses)
    let first: Refusal | undefined
    for (const addresses of [this.#options.peer, ...candidates]) {
      const failure = await this.#steps
        .connected(addresses, (connection) => fetchUpgrade(connection, hash, path, this.#steps.terminal))
        .catch(toRefusal)
      if (!(failure instanceof Refusal)) return undefined
      first ??= failure
    }
    return new Refusal(first!.code, `version ${version} cannot be fetched from the fleet: ${first!.problem}`, {
      fix: `copy its upgrade file to ${path}`
    })
  }

  /**
   * Throws unless the injected version was built from the local sources. Otherwise the command could report success for code
   * that the fleet does not run.
   * @returns The manifest of that version.
   */
  async #compareWithFleet({ hash }: LoggedUpgrade): Promise<Manifest> {
    const { service, directory, version } = this.#sources
    const { envelope } = await this.#steps.connected(this.#options.peer, (connection) => connection.upgrade(hash))
    const draft = `${this.#file}.draft`
    const flags = [...(await this.#fetchParents()), '--no-check', ...(this.#options.undo ? [] : ['--no-undo'])]
    try {
      // A version that was packed and injected by hand may lack the settings for rehearsals.
      for (const rehearse of [['--rehearse'], []]) {
        await this.#steps.runSilently(['pack', directory, ...flags, ...rehearse, '-o', draft])
        if (!isSameUpgrade((await readIntactEntry(draft))!.content, envelope.content)) continue
        this.#steps.say(`the fleet already has version ${version}, with the code of ${directory}`)
        return envelope.content
      }
    } finally {
      removeFile(draft)
    }
    const problem = `the fleet already has a version ${version}, but it does not match ${directory}: either the code differs, or it was packed with different flags or by a different release`
    throw new Refusal('StaleParent', problem, {
      fix:
        this.#adviseOnNumber() ??
        `put your changes into a new version (upstart init ${service} --running), or watch the existing one (upstart wait ${version})`
    })
  }

  /**
   * Packs and checks the sources on every run. An existing file with the same contents is kept, because other people may
   * already have signed it.
   */
  async #pack(): Promise<void> {
    const { directory, definition } = this.#sources
    const { strict, undo, effort } = this.#options
    // An author who has written `undo: 'never'` has already decided against a rollback.
    const required = forbidsRollback(definition.classes) ? [] : ['--require-undo']
    const flags = [
      ...(await this.#fetchParents()),
      strict ? '--strict' : '--rehearse',
      // Without --strict, `pack` would run only the short check.
      ...(strict && effort === undefined ? [] : ['--effort', effort ?? 'normal']),
      ...(undo ? required : ['--no-undo'])
    ]
    const draft = `${this.#file}.draft`
    try {
      this.#steps.say(`> upstart ${quoteWords(['pack', directory, ...flags, '-o', this.#file])}`)
      const { text, json } = await this.#steps
        .runSilently(['pack', directory, ...flags, '-o', draft])
        .catch(adviseDeployFlags)
      this.#steps.sayResult(withShortHash(text.replaceAll(draft, this.#file), json))
      const packed = (await readIntactEntry(draft))!.content
      const existing = await readIntactEntry(this.#file)
      if (existing !== undefined && this.#isUsable(existing) && isSameUpgrade(existing.content, packed))
        return this.#steps.say(`  ${this.#file} already has this code, so it is kept with its signatures`)
      moveDurably(draft, this.#file)
    } finally {
      removeFile(draft)
    }
  }

  #isUsable(entry: Envelope<Manifest>): boolean {
    const count = attempt(() => this.#trust.signatures('targets', entry))
    return !(count instanceof Refusal) && entry.expires > Date.now()
  }

  /** Signs the upgrade file with the available keys. @returns The final result of the command if signatures are still missing. */
  async #sign(): Promise<Answer | undefined> {
    const count = async () => this.#trust.signatures('targets', (await readIntactEntry(this.#file))!)
    const { sign, signWith } = this.#options
    const before = await count()
    // The root file may be older than the fleet's root, so the signatures are counted here and not by `sign`.
    if (before.present < before.threshold && (sign !== undefined || signWith !== undefined)) {
      const keys = (sign ?? []).flatMap((key) => ['--key', key])
      this.#steps.say(`> upstart ${quoteWords(['sign', this.#file, ...keys])}`)
      await this.#steps.runSilently(['sign', this.#file], { root: undefined })
    }
    const { present, threshold } = await count()
    if (present >= threshold) return undefined
    const { version, directory } = this.#sources
    const flags = [
      ...(this.#options.strict ? [] : ['--no-strict']),
      ...(this.#options.effort === undefined ? [] : ['--effort', this.#options.effort]),
      ...(this.#options.undo ? [] : ['--no-undo']),
      ...(this.#options.undoOnFailure === true ? ['--undo-on-failure'] : [])
    ]
    const next = [`upstart sign ${this.#file} --key KEYFILE`, `upstart ${quoteWords(['deploy', directory, ...flags])}`]
    const reason = `${this.#file} has ${present} of ${threshold} signatures, so it was not injected`
    return {
      json: { outcome: 'needs signatures', version, path: this.#file, reason, next },
      text: reason,
      next,
      code: EXIT_CODES['waits for you']
    }
  }

  #wait(version: number): Promise<Answer> {
    return this.#steps.runBriefly(['wait', String(version), '--for', exactDuration(this.#options.for)])
  }

  async #awaitOutcome(): Promise<Answer> {
    const { version, service } = this.#sources
    const waited = await this.#wait(version)
    const { outcome, reason, halt } = waited.json as {
      outcome: string
      reason: string
      halt?: { blamesVersion: boolean } | null
    }
    const json = { outcome, version, path: this.#file, reason, next: [] }
    const { head } = this.#status
    if (outcome === 'done' && head.version > version) {
      const note = `note: the fleet already has version ${head.version}; start the next version with "upstart init ${service} --running"`
      return { json, text: `${waited.text}\n${note}` }
    }
    const isBlamed = outcome === 'rolled back' || (outcome === 'waits for you' && halt?.blamesVersion === true)
    if (this.#options.undoOnFailure !== true || outcome === 'done') return { ...waited, json }
    if (isBlamed) return await this.#undo(waited, json)
    return {
      ...waited,
      json,
      text: `${waited.text}\nnote: nothing was rolled back, because no guard has found version ${version} to be at fault`
    }
  }

  async #undo(failed: Answer, json: Answer['json']): Promise<Answer> {
    const { version, service } = this.#sources
    const notUndone = (why: string, next: string[]): Answer => ({
      ...failed,
      json: { ...json, next },
      text: `${failed.text}\nversion ${version} was not rolled back: ${why}`,
      next
    })
    // `undo` acts on the newest version, and someone else may have injected a newer version in the meantime.
    const { head, health = [] } = await this.#steps.connected(this.#options.peer, (connection) => connection.status())
    if (head.version !== version) return notUndone(`the fleet already has version ${head.version}`, [])
    const origins = health.flatMap(({ versions }) =>
      versions.flatMap((one) => (one.version === version ? (one.origin ?? []) : []))
    )
    if (origins.length > 0 && origins.every((origin) => origin === 'host'))
      return notUndone('the fault was caused by a host, not by the version', ['upstart status'])
    this.#steps.say(`  ${failed.text}`)
    const path = join(dirname(this.#file), `undo-${version}.upgrade`)
    const undone = await this.#steps.runBriefly(['undo', '-o', path]).catch(toRefusal)
    if (undone instanceof Refusal) return notUndone(undone.message, [])
    if (undone.json['injected'] !== true)
      return notUndone(`${path} needs more signatures`, [
        `upstart sign ${path} --key KEYFILE`,
        `upstart inject ${path}`
      ])
    const waited = await this.#wait(version + 1)
    const isComplete = waited.json['outcome'] === 'done'
    const state = isComplete
      ? `version ${version} was rolled back`
      : `the rollback of version ${version} is not complete`
    const next = [isComplete ? `upstart init ${service} --again ${version}` : `upstart wait ${version + 1}`]
    return {
      json: { ...json, outcome: isComplete ? 'undone' : 'undoing', rollback: waited.json, next },
      text: `${failed.text}\n${state}: ${waited.text}`,
      next,
      code: EXIT_CODES[isComplete ? 'rolled back' : 'waits for you']
    }
  }
}

export async function deploy(invocation: Invocation, path: string, options: DeployOptions): Promise<Answer> {
  if (options.undoOnFailure === true && !options.undo)
    throw conflict('--undo-on-failure needs a rollback, but --no-undo omits it')
  const steps = new Steps(invocation, options)
  const sources = await findSources(path)
  const { classes } = sources.definition
  if (options.undoOnFailure === true && forbidsRollback(classes) && classes.some(({ from }) => from !== null))
    throw conflict(`--undo-on-failure needs a rollback, but version ${sources.version} has undo: 'never'`)
  const fleet = await steps.connected(options.peer, async (connection) => ({
    status: await connection.status(),
    trust: await connection.trust(),
    hasHosts: invocation.context()?.hosts.some(({ ssh }) => ssh !== undefined) === true
  }))
  return await new Deployment(steps, options, sources, fleet).run()
}
