/** Connects the watches for deleted files to the supervisor, the core, the problems and `upstart rescue` (SPEC D44). */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import type { RescueWish } from '../../../src/overlay/protocol/turn.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { repeatWithoutOverlap } from '../../base/os/repeating.ts'
import type { Running } from '../../peer/daemon/calls/object-service.ts'
import type { Monitors } from '../../peer/daemon/monitors.ts'
import type { DeletedFiles } from '../../peer/daemon/objects/extension.ts'
import type { Resources } from '../../peer/daemon/resources.ts'
import type { RunningCore } from '../../peer/daemon/running-core.ts'
import { statusIn } from '../../peer/processes/deleted-files.ts'
import type { OwnProblem } from '../../peer/status/problems/kinds.ts'
import { RESCUE_FILES } from '../../peer/store/data-directory.ts'
import { listStatePaths } from '../../peer/store/rescue-files.ts'
import { StateWatch, type Writers } from './state-watch.ts'

/** A store key. */
const DISPLACED = 'displaced-files'
const REQUEST_POLL_MS = 1_000
/** A shutdown allows for a disk that copies this slowly. */
const SLOWEST_BYTES_PER_MS = 5_000
const SYNC_MS = 30_000

interface Supervisor {
  serving(object: string): Running | undefined
  directoryOf(object: string, attempt: number): string
}

export type StateGuardInit = Pick<Resources, 'options' | 'snapshot'> &
  Pick<RunningCore, 'core' | 'post'> &
  Pick<Monitors, 'annex'> & {
    objects(): Supervisor
    unitOf(object: string): unknown
    writersOf(object: string): Writers
  }

export class StateGuard implements DeletedFiles {
  readonly #init: StateGuardInit
  readonly #watches = new Map<string, StateWatch>()
  readonly #wishes = new Map<string, RescueWish | undefined>()
  readonly #displaced: Map<string, string[]>
  #requests: { poll(): Promise<void> } | undefined
  #failure = ''
  #isStopped = false

  constructor(init: StateGuardInit) {
    this.#init = init
    this.#displaced = new Map((init.snapshot.get(DISPLACED) ?? []) as [string, string[]][])
  }

  /** Returns a function that ends the periodic work. */
  start(): () => void {
    const { options, core } = this.#init
    const requests = join(options.data, RESCUE_FILES.requests)
    const lookIfDue = async (object: string) => this.watchOf(object).isDue && (await this.look(object))
    const warn = (error: unknown): void => this.#warn(error)
    const lookAt = (objects: string[]) => Promise.all(objects.map(lookIfDue)).catch(warn)
    const isStarting = (object: string): boolean => this.watchOf(object).isStarting
    const ends = [
      repeatWithoutOverlap(options.reportIntervalMs, () => lookAt([...core.objects.keys()])),
      repeatWithoutOverlap(REQUEST_POLL_MS, async () => {
        if (options.reportIntervalMs > REQUEST_POLL_MS) await lookAt([...core.objects.keys()].filter(isStarting))
      }),
      repeatWithoutOverlap(REQUEST_POLL_MS, async () => existsSync(requests) && (await this.#serve().catch(warn)))
    ]
    return () => {
      this.#isStopped = true
      for (const end of ends) end()
    }
  }

  async #serve(): Promise<void> {
    const { options, core } = this.#init
    this.#requests ??= new (await import('./rescue-requests.ts')).RescueRequests(options.data, core, this)
    await this.#requests.poll()
  }

  #warn(error: unknown): void {
    const reason = errorMessage(error)
    if (reason !== this.#failure) this.#init.options.log.warn({ reason }, 'could not check for deleted files')
    this.#failure = reason
  }

  watchOf(object: string): StateWatch {
    const known = this.#watches.get(object)
    if (known !== undefined) return known
    const { options, core, annex, objects } = this.#init
    const watch = new StateWatch({
      ...{ object, data: options.data, log: options.log, sandbox: options.sandbox },
      directoryOf: (attempt) => objects().directoryOf(object, attempt),
      serving: () => (this.#init.unitOf(object) === undefined ? objects().serving(object) : undefined),
      writers: this.#init.writersOf(object),
      isUp: () => objects().serving(object) !== undefined && core.objects.get(object)?.isUp === true,
      changed: () => this.#report(object),
      displaced: (paths) => {
        this.#displaced.set(object, [...new Set([...this.#findDisplaced(object), ...paths])])
        annex.remember(DISPLACED, [...this.#displaced], [])
      }
    })
    this.#watches.set(object, watch)
    return watch
  }

  /** Returns whether files of the object are deleted, or the error if the scan has failed. */
  async look(object: string, isPatient = true): Promise<boolean | NotStarted> {
    const watch = this.watchOf(object)
    try {
      await watch.look(isPatient)
      return watch.loss?.record !== undefined
    } catch (error) {
      this.#warn(error)
      return new NotStarted(`its open files cannot be checked: ${errorMessage(error)}`)
    }
  }

  async lookAtAll(isPatient = true): Promise<void> {
    await Promise.all([...this.#init.core.objects.keys()].map((object) => this.look(object, isPatient)))
  }

  /** Puts back the files of an object that has stopped. Returns whether there were any. @throws NotStarted if that is impossible */
  async settle(object: string): Promise<boolean> {
    try {
      return await this.watchOf(object).settle()
    } catch (error) {
      throw new NotStarted(errorMessage(error))
    }
  }

  /** Like `settle`, for an exit that no command is waiting for. The next start tries again. */
  async onEnded(object: string): Promise<void> {
    const { loss } = this.watchOf(object)
    if (loss === undefined || loss.isClosed) return
    await this.settle(object).catch(({ message: reason }: Error) =>
      this.#init.options.log.error({ object, reason }, 'the deleted files of the state could not be put back')
    )
  }

  /** Asks the core for the restart that rescues an object or, with undefined, withdraws that request. */
  wish(object: string, wish: RescueWish | undefined): void {
    this.#wishes.set(object, wish)
    this.#report(object)
  }

  #report(object: string): void {
    if (this.#isStopped) return
    const { loss } = this.watchOf(object)
    const files = loss?.record === undefined ? 'intact' : loss.isClosed ? 'closed' : 'open'
    this.#init.post({ type: 'deleted-files', object, files, rescue: this.#wishes.get(object) })
    this.#init.annex.publishChanges()
  }

  /** The extra time that a shutdown may need to put files back, in milliseconds. */
  get stopMs(): number {
    const bytes = [...this.#watches.values()].reduce((sum, { loss }) => sum + (loss?.bytes ?? 0), 0)
    return bytes === 0 ? 0 : SYNC_MS + Math.ceil(bytes / SLOWEST_BYTES_PER_MS)
  }

  #findDisplaced(object: string): string[] {
    const { core, objects } = this.#init
    const directory = objects().directoryOf(object, core.objects.get(object)?.state.current?.attempt ?? 0)
    return (this.#displaced.get(object) ?? []).filter((path) => statusIn(directory, path) !== undefined)
  }

  problems(): OwnProblem[] {
    const found = [...this.#watches.values()].flatMap(({ loss }) => loss?.problems ?? [])
    for (const object of this.#displaced.keys()) {
      const detail = listStatePaths(this.#findDisplaced(object))
      if (detail !== '') found.push({ kind: 'displaced', subject: { object }, severity: 'poor', facts: {}, detail })
    }
    return found
  }
}
