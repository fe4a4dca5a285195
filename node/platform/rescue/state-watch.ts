/** Watches the open files of one object, as cheaply as possible while none of them is deleted. */
import { existsSync, readFileSync } from 'node:fs'
import { uptime } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { familyOf, statusOf, unlessUnreadable } from '../../base/os/processes.ts'
import { RECORD } from '../../library/program/installation-record.ts'
import type { Running } from '../../peer/daemon/calls/object-service.ts'
import { type Sighting, scanOpenState, statusIn } from '../../peer/processes/deleted-files.ts'
import { RESCUE_FILES } from '../../peer/store/data-directory.ts'
import type { StateLoss, StateLossInit } from './state-loss.ts'

/** While no directory changes, the time between two scans doubles up to this limit. */
const LONGEST_GAP_MS = 120_000
/** After a scan, this many times its duration passes before the next periodic scan. */
const REST_FACTOR = 20
/** All processes of the host are searched this rarely, for those that have left their parents. */
const SCANS_PER_SEARCH = 10
const MAX_DIRECTORIES = 64
const MAX_SAMPLED_FILES = 16
const TICK_MS = 10
/** A process opens most of its files within this time. */
const STARTING_MS = 10_000
const MAX_RECORD_BYTES = 8 * 2 ** 20

/** The processes that use the same files as an object's process, but are not among its descendants. */
export interface Writers {
  /** The number of processes that have been launched. */
  readonly launches: number
  pids(): Promise<number[]>
  /** Resolves when they have exited. */
  stop(): Promise<void>
}

interface StateWatchInit extends StateLossInit {
  /** @default there are none */
  writers?: Writers
}

interface Watched {
  readonly running: Running
  readonly directory: string
  readonly since: number
  /** The record of the shipped files, which may be deleted together with them. */
  readonly installed: string
  /** The processes from which all others descend, and the Unix time in milliseconds at which the first one started. */
  roots: number[]
  startedAt: number
  scans: number
  /** How many writers had been launched when the roots were last searched. */
  launches?: number | undefined
  /** The open files that were seen under their names. A program deletes an anonymous file before anyone can see it. */
  known: Set<string>
  sightings: ReadonlyMap<number, Sighting>
  /** A deletion changes its directory, so a scan is due when the stamp of these directories changes. */
  parents: string[]
  stamp: string
  notBefore: number
  dueAt: number
}

const stampOf = (directory: string, paths: readonly string[]): string =>
  paths.map((path) => statusIn(directory, path)?.ctimeMs).join()

function readInstalled(directory: string): string {
  const path = join('files/object', RECORD)
  const status = statusIn(directory, path)
  const isPlausible = status?.isFile() === true && status.size <= MAX_RECORD_BYTES
  return (isPlausible ? unlessUnreadable(() => readFileSync(join(directory, path), 'utf8')) : null) ?? ''
}

/** Runs one task at a time, so that no scan overlaps with the return of the files. */
export class StateWatch {
  /** This is loaded on demand, when a deleted file or the record of one is found. */
  loss: StateLoss | undefined
  readonly #init: StateWatchInit
  #watched: Watched | undefined
  #queue: Promise<unknown> = Promise.resolve()

  constructor(init: StateWatchInit) {
    this.#init = init
  }

  /** A value that changes when the object writes to its files. */
  get activity(): string {
    if (this.#watched === undefined) return ''
    const { directory, known, stamp } = this.#watched
    return stamp + stampOf(directory, [...known].slice(-MAX_SAMPLED_FILES))
  }

  /** Whether the process is new. A move is recognized only if the file was seen before, so the first scans must not wait. */
  get isStarting(): boolean {
    const watched = this.#watched
    return watched?.running !== this.#init.serving() || performance.now() - (watched?.since ?? 0) < STARTING_MS
  }

  /** Whether `look` may find something new. */
  get isDue(): boolean {
    const watched = this.#watched
    const now = performance.now()
    if (this.#init.serving() === undefined) return false
    if (watched === undefined || watched.running !== this.#init.serving()) return true
    if (now < watched.notBefore) return false
    return (
      now >= watched.dueAt ||
      this.loss?.isWary === true ||
      watched.launches !== this.#init.writers?.launches ||
      watched.stamp !== stampOf(watched.directory, watched.parents)
    )
  }

  /** Scans the open files. @param isPatient whether to wait and see if the object closes a file that has just been deleted */
  async look(isPatient = true): Promise<void> {
    await this.#enqueue(() => this.#scan())
    const waitMs = this.loss?.undecidedMs
    if (waitMs === undefined || !isPatient) return
    await delay(waitMs)
    await this.#enqueue(() => this.#scan())
  }

  /**
   * Puts deleted files back, unless the object is serving. Returns whether the state has changed.
   * @throws if the state lacks files, and so must not be used
   */
  settle(): Promise<boolean> {
    return this.#enqueue(async () => {
      const { data, object, serving } = this.#init
      if (serving() !== undefined) return false
      if (existsSync(join(data, RESCUE_FILES.losses, object))) await this.#load()
      if (this.loss?.holdsFiles === true) await this.#watched?.running.process.ended
      // A writer outlives a crash of the object's process, and would go on writing to the deleted files.
      if (this.loss?.holdsFiles === true || this.loss?.record !== undefined) await this.#init.writers?.stop()
      return (await this.loss?.settle()) ?? false
    })
  }

  #enqueue<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(task)
    this.#queue = Promise.allSettled([result])
    return result
  }

  async #load(): Promise<void> {
    this.loss ??= new (await import('./state-loss.ts')).StateLoss(this.#init)
  }

  async #scan(): Promise<void> {
    const running = this.#init.serving()
    if (running === undefined) return
    const directory = this.#init.directoryOf(running.attempt)
    if (this.#watched?.running !== running)
      this.#watched = {
        ...{ running, directory, since: performance.now(), installed: readInstalled(directory) },
        ...{ roots: [], startedAt: 0, scans: 0, known: new Set(), sightings: new Map() },
        ...{ parents: [], stamp: '', notBefore: 0, dueAt: 0 }
      }
    const watched = this.#watched
    const { writers } = this.#init
    if (watched.scans % SCANS_PER_SEARCH === 0 || watched.launches !== writers?.launches)
      await findRoots(watched, writers)
    const { known, startedAt } = watched
    const begun = performance.now()
    // The stamp precedes the scan, so that a deletion during the scan causes another one.
    const stamp = stampOf(directory, watched.parents)
    const pids = watched.roots.flatMap(familyOf)
    const { named, deleted, sightings } = await scanOpenState(directory, pids, watched.sightings)
    const now = performance.now()
    for (const { path, status } of deleted.values())
      if (known.has(path) || (status.birthtimeMs > 0 && status.birthtimeMs < startedAt)) named.add(path)
    if (deleted.size > 0) await this.#load()
    this.loss?.review(running.attempt, deleted, named, watched.installed)
    watched.scans += 1
    watched.known = named
    watched.sightings = sightings
    watched.stamp = stamp
    watched.parents = [...new Set(['files/object', ...[...named].map(dirname)])].slice(0, MAX_DIRECTORIES)
    watched.notBefore = now + Math.min(LONGEST_GAP_MS, REST_FACTOR * (now - begun))
    watched.dueAt = now + Math.min(LONGEST_GAP_MS, now - watched.since)
  }
}

async function findRoots(watched: Watched, writers: Writers | undefined): Promise<void> {
  watched.launches = writers?.launches
  const pids = (await Promise.all([watched.running.process.pids?.() ?? [], writers?.pids() ?? []])).flat()
  watched.roots = pids.filter((pid) => !pids.includes(statusOf(pid)?.parent ?? pid))
  const ticks = watched.roots.map((pid) => Number(statusOf(pid)?.started ?? 0))
  if (ticks.length > 0) watched.startedAt ||= Date.now() - 1000 * uptime() + TICK_MS * Math.min(...ticks)
}
