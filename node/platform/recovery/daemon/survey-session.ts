/** Compares the earlier states of one object with its present state (SPEC L57). The daemon reads none of them itself. */

import { randomUUID } from 'node:crypto'
import { addAbortListener } from 'node:events'
import { statSync } from 'node:fs'
import { extname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import { listStops } from '../../../../src/upgrade/application/skipping.ts'
import { decodeVersion, isApplication } from '../../../../src/upgrade/version-facts.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { locateSecrets } from '../../../library/program/host-variables.ts'
import { type EarlierState, listEarlierStates } from '../../../peer/daemon/objects/earlier-states.ts'
import type { Host, InspectingProcess } from '../../../peer/process-protocol/host.ts'
import { transformPlan } from '../../../peer/processes/chain-plan.ts'
import type { DownloadPart, Lack, Survey } from '../../../peer/status/applications/recovery-report.ts'
import type { ClassCode } from '../../export/replicated-values.ts'
import type { RehearsingPeer } from '../../rehearsal/daemon/hosted-rehearsal.ts'
import { neededBytes } from '../../rehearsal/daemon/needed-space.ts'
import { lowerAll } from '../../rehearsal/daemon/rehearsal-priority.ts'
import { LONGEST_PAUSE_MS, SHORT_PAUSE_MS, takeSnapshot } from '../../rehearsal/daemon/snapshot.ts'
import type { BlankCounts } from '../state/blanked-values.ts'
import type { Inspections } from '../state/inspection.ts'

const MODULE = join(import.meta.dirname, `../state/inspection${extname(import.meta.filename)}`)

export type SurveyingPeer = Pick<
  RehearsingPeer,
  'options' | 'host' | 'core' | 'loop' | 'logs' | 'objects' | 'writersOf'
> & {
  previous: { hold(path: string): Disposable }
}

type StateAt = Pick<EarlierState, 'path' | 'version'>
/** `handWritten` has the versions whose migrations were left out. */
type Converted = StateAt & { handWritten: number[] }

/** A sandboxed process that runs `state/inspection.ts`. */
export class StateReader implements AsyncDisposable {
  readonly #process: InspectingProcess

  static async start(host: Host, writable: string[], readable: string[]): Promise<StateReader> {
    if (host.warmInspection === undefined) throw new Error('this host cannot inspect states')
    for (const directory of writable) makeDirectories(directory, 0o700)
    return new StateReader(await host.warmInspection(MODULE, writable, readable))
  }

  private constructor(process: InspectingProcess) {
    this.#process = process
  }

  async run<Name extends keyof Inspections>(name: Name, ...args: Parameters<Inspections[Name]>) {
    return (await this.#process.run(name, ...args)) as Awaited<ReturnType<Inspections[Name]>>
  }

  async lowerPriority(): Promise<void> {
    await lowerAll((await this.#process.pids?.()) ?? [])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#process.kill()
  }
}

/** A start of the peer empties this directory. */
export const workIn = (data: string): string => join(data, 'host', 'recoveries')

/** @throws Refusal NoKeptData */
export function findState(states: readonly EarlierState[], name: string): EarlierState {
  const state = states.find((one) => one.name === name)
  if (state === undefined) throw new Refusal('NoKeptData', `the host no longer keeps the state ${name}`)
  return state
}

/**
 * Takes one snapshot of the object's databases, and compares any of its earlier states with that. No earlier state is deleted while the
 * session lasts. The signal kills its processes.
 */
export class SurveySession implements AsyncDisposable {
  readonly states: readonly EarlierState[]
  readonly #peer: SurveyingPeer
  readonly #object: string
  readonly #signal: AbortSignal
  readonly #current: { version: number; entry: string; attempt: number }
  readonly #work: string
  readonly #present: string
  readonly #reader: Promise<StateReader>
  readonly #held = new DisposableStack()
  #snapshot: Promise<string> | undefined
  #isBackground = false

  /** @param writable the directory of the attempt into which data is put back */
  constructor(peer: SurveyingPeer, object: string, signal: AbortSignal, writable: string[] = []) {
    signal.throwIfAborted()
    this.#peer = peer
    this.#object = object
    this.#signal = signal
    this.#current = peer.core.objects.get(object)!.state.current!
    this.#work = join(workIn(peer.options.data), randomUUID())
    this.#present = peer.objects.directoryOf(object, this.#current.attempt)
    this.states = listEarlierStates(peer.options.data, object)
    const paths = this.states.map(({ path }) => path)
    for (const path of paths) this.#held.use(peer.previous.hold(path))
    this.#reader = StateReader.start(peer.host, [this.#work, ...writable], [this.#present, ...paths])
    this.#held.use(addAbortListener(signal, () => void this.#endReader()))
  }

  async survey({ state, ...selection }: Selection, scratchTables?: readonly string[]): Promise<Survey> {
    const reader = await this.#reader
    const { unchangedSince, damagedBy } = selection
    const convert = (from: StateAt, to = this.#current.version) => this.#convert(from, to, selection)
    const kept = findState(this.states, state)
    const earlier = await convert(kept)
    let since = unchangedSince === undefined ? undefined : await convert(findState(this.states, unchangedSince))
    if (damagedBy !== undefined)
      since = await convert(await this.#repeat(await convert(kept, damagedBy - 1), damagedBy))
    this.#snapshot ??= this.#takeSnapshot(reader)
    const states = { earlier: earlier.path, since: since?.path, present: this.#present, snapshot: await this.#snapshot }
    const space = { work: this.#work, reserveBytes: neededBytes(0) }
    const found = await reader.run('survey', { ...states, ...space, selection, scratchTables })
    return { ...found, handWritten: [...earlier.handWritten, ...(since?.handWritten ?? [])] }
  }

  /** Lets the service go first. The copy for the snapshot keeps its priority, because the service pauses for its end. */
  async lowerPriority(): Promise<void> {
    this.#isBackground = true
    await (await this.#reader).lowerPriority()
  }

  /** Whether a database of the present state has been written since a Unix time in milliseconds. */
  async isWrittenSince(at: number): Promise<boolean> {
    return await (await this.#reader).run('isWrittenSince', this.#present, at)
  }

  /** Looks for an ordinary cause of the blank values that the last survey has found. */
  async countBlanks(lack: Lack): Promise<BlankCounts> {
    return await (await this.#reader).run('countBlanks', lack)
  }

  /** Puts what the last survey has found into the snapshot, which shows what the constraints forbid. */
  async tryOut(): Promise<Survey['lacks']> {
    return await (await this.#reader).run('putBack', await this.#snapshot!, this.#current.version, this.#present)
  }

  async dropSnapshot(): Promise<void> {
    await removeTree(await this.#snapshot!)
  }

  async stage(directory: string): Promise<void> {
    await (await this.#reader).run('stage', directory)
  }

  async putBack(directory: string): Promise<Survey['lacks']> {
    return await (await this.#reader).run('putBack', directory, this.#current.version)
  }

  /** Returns the next part of a state's download. */
  async readPart(name: string, code: ClassCode): Promise<DownloadPart> {
    const { path: state, version } = findState(this.states, name)
    return await (await this.#reader).run('readPart', { state, version, code, work: this.#work })
  }

  /** Never rejects. The next start of the peer deletes what is left. */
  async end(): Promise<void> {
    await this.#endReader()
    this.#held.dispose()
    await removeTree(this.#work).catch((error: unknown) => {
      const fields = { object: this.#object, reason: errorMessage(error) }
      this.#peer.logs.objects.warn(fields, 'the files of a recovery could not be deleted')
    })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end()
  }

  async #endReader(): Promise<void> {
    // A process that did not start is reported by `survey`.
    await (await this.#reader.catch(() => undefined))?.[Symbol.asyncDispose]()
  }

  async #takeSnapshot(reader: StateReader): Promise<string> {
    const { options, host, logs, objects, writersOf } = this.#peer
    const object = this.#object
    const to = join(this.#work, 'snapshot')
    await takeSnapshot({
      ...{ host, object, to, data: options.data, from: this.#present, signal: this.#signal },
      ...{ atMostMs: SHORT_PAUSE_MS, longestMs: LONGEST_PAUSE_MS },
      onlyFiles: await reader.run('listDatabases', this.#present),
      process: objects.serving(object)?.process,
      findWriters: () => writersOf(object).pids(),
      log: (message, fields) => logs.objects.info({ object, fields }, message)
    })
    return to
  }

  /** Takes a copy of a class's state the way that a host would go which still ran its version. That passes by replaced versions. */
  async #convert(from: StateAt, last: number, { migrations, damagedBy }: Omit<Selection, 'state'>): Promise<Converted> {
    const object = this.#object
    const schema = this.#peer.core.log.schemaOf(this.#current.entry)
    let { path, version } = from
    if (migrations === 'none' || isApplication(decodeVersion(schema.at(object, this.#current.version)!.upgrade).kind))
      return { path, version, handWritten: [] }
    const entry = schema.at(object, version)?.entry.hash
    // The state belongs to a version that has failed here, and nothing leads from it to the running one.
    if (entry === undefined) return { path, version, handWritten: [version] }
    const handWritten: number[] = []
    for (const { version: to } of listStops(schema, object, { version, entry }, last)) {
      const isFaulty = to === damagedBy
      const next = await this.#migrate({ path, version }, to, migrations === 'all' && !isFaulty).catch(
        (cause: unknown) => {
          throw new Refusal('NoKeptData', `its data cannot be converted to version ${to}: ${errorMessage(cause)}`, {
            fix: 'take it as it is with --migrations none, or download it with --out DIRECTORY',
            cause
          })
        }
      )
      if (next === undefined && !isFaulty) handWritten.push(to)
      if (![from.path, next ?? path].includes(path)) await removeTree(path)
      path = next ?? path
      version = to
    }
    return { path, version, handWritten }
  }

  /** Does the damage again, to a copy. Whatever differs from the result has been written later. */
  async #repeat(from: StateAt, version: number): Promise<StateAt> {
    const path = await this.#migrate(from, version, true).catch((cause: unknown) => {
      throw new Refusal(
        'NoKeptData',
        `the migration of version ${version} cannot be repeated: ${errorMessage(cause)}`,
        {
          fix: 'use --overwrite instead of --damaged-by, or download the earlier data with --out DIRECTORY',
          cause
        }
      )
    })
    return { path: path!, version }
  }

  /** Returns the directory of the converted state, or undefined if the migration is hand-written and not wanted. */
  async #migrate({ path: from, version }: StateAt, to: number, runsAll: boolean): Promise<string | undefined> {
    const { core, host, loop } = this.#peer
    const schema = core.log.schemaOf(this.#current.entry)
    const codeOf = (sha256: string): Promise<string> => loop.bundles.codeOf(sha256)
    const steps = await transformPlan({ old: schema, new: schema }, this.#object, { version, to, future: [] }, codeOf)
    if (steps.module === null) return from
    const newDirectory = join(this.#work, randomUUID())
    // It has already had its effects on the network and on the files of the host.
    const isTrial = isApplication(decodeVersion(schema.at(this.#object, to)!.upgrade).kind)
    // An application needs its secrets, but a directory may have sockets.
    const files = isTrial ? (steps.needs?.files ?? []).filter((one) => statSync(locateSecrets(one)).isFile()) : []
    const plan = { ...steps, isTrial, needs: { files }, object: this.#object, peer: core.id, group: null }
    const transform = await host.warmTransform({ ...plan, oldDirectory: from, newDirectory })
    using _abort = addAbortListener(this.#signal, () => void transform.kill())
    try {
      if (!runsAll && (await transform.isDerived?.()) !== true) return undefined
      if (this.#isBackground) await lowerAll((await transform.pids?.()) ?? [])
      await transform.run(() => undefined)
      return newDirectory
    } finally {
      await transform.kill()
    }
  }
}
