/**
 * The objects of a simulated host: their state directories, processes and commands (SPEC M8). Nearly all objects of a fleet have one
 * directory, serve from it, and do nothing else; hosts whose only object is in such a state share it until one of them changes it.
 */
import type { CallWindow } from '../../src/overlay/protocol/call-sample.ts'
import type { HostCommand } from '../../src/overlay/protocol/events.ts'
import { SmallMap, SmallSet } from '../../src/small-map.ts'
import { SharedValues } from '../kernel/compact-tables.ts'
import { Contents, type Links } from './reference-object.ts'

/** A state directory. */
export interface Attempt {
  version: number
  contents: Contents
  /** Whether the whole state was synced; false after a TF that failed or was interrupted. */
  complete: boolean
  /** A server has run on it, so clients and other members may have seen it. */
  isSeen?: true
}

/** A command that the host carries out. */
export interface InFlight {
  command: HostCommand
  cancelled: boolean
  /** Its process was killed from outside. */
  killed: boolean
  /** It is a hook that runs until the host kills it. */
  hangs?: true
}

export class SimulatedObject {
  /** State directories by attempt. */
  attempts = new SmallMap<number, Attempt>()
  highestAttempt = 0
  /** The attempt to which the state is copied while the object serves; 0 if there is none. */
  copied = 0
  /** Writes that clients got an answer to. */
  acknowledged = new Contents()
  /** The process that has the state of an attempt open: there may be one. */
  open: (Links & { attempt: number; state: 'starting' | 'serving' | 'draining' | 'proving' | 'proven' }) | null = null
  inFlight = new SmallSet<InFlight>()
  /** The last attempt whose process ended by itself. */
  died = 0
  /** Writes that the process of this attempt answered, and that its peer has not been told of. */
  rate: { attempt: number; window: CallWindow } | undefined
  /** Other hosts have it too: it must be copied before a change. */
  isShared = false

  copy(): SimulatedObject {
    const copy = this.copyDirectories()
    copy.open = this.open === null ? null : { ...this.open }
    copy.copied = this.copied
    return copy
  }

  /** What a copy of the machine's data directory has of the object: no process. */
  copyDirectories(): SimulatedObject {
    const copy = new SimulatedObject()
    for (const [attempt, directory] of this.attempts)
      copy.attempts.set(attempt, { ...directory, contents: directory.contents.copy() })
    copy.highestAttempt = this.highestAttempt
    copy.acknowledged = this.acknowledged.copy()
    return copy
  }
}

type Objects = SmallMap<string, SimulatedObject>
const NO_OBJECTS: Objects = new SmallMap()
const IDLE = new SharedValues<Objects>()
const INSTALLED = new SharedValues<Objects>()

export class ObjectTable {
  /** Never changed, but replaced, since hosts share it. */
  #objects = NO_OBJECTS

  names(): IterableIterator<string> {
    return this.#objects.keys()
  }
  /** The same, without a list. */
  forEach(action: (object: string) => void): void {
    this.#objects.forEach((_, object) => {
      action(object)
    })
  }
  /** To be read only. */
  get(object: string): SimulatedObject | undefined {
    return this.#objects.get(object)
  }

  /** The object, for this host to change; a new one if there is none. */
  edit(object: string): SimulatedObject {
    const known = this.#objects.get(object)
    if (known?.isShared === false) return known
    const own = known?.copy() ?? new SimulatedObject()
    this.#objects = new SmallMap(this.#objects).set(object, own)
    return own
  }

  /** Adds an object, which is set up once for all hosts that have it as their first one. */
  install(object: string, setUp: (own: SimulatedObject) => void): void {
    const setUpHere = (): Objects => {
      setUp(this.edit(object))
      this.share(object)
      return this.#objects
    }
    this.#objects = this.#objects === NO_OBJECTS ? INSTALLED.share(object, setUpHere) : setUpHere()
  }

  /** After a change: if the host's only object is idle now, its state is shared with other hosts. */
  share(object: string): void {
    const own = this.#objects.get(object)
    if (this.#objects.size !== 1 || own === undefined || own.isShared) return
    const state = idleState(own)
    if (state === undefined) return
    this.#objects = IDLE.share(`${object} ${state}`, () => {
      own.isShared = true
      return this.#objects
    })
  }

  copyDirectories(): ObjectTable {
    const copy = new ObjectTable()
    copy.#objects = new SmallMap()
    for (const [object, own] of this.#objects) copy.#objects.set(object, own.copyDirectories())
    return copy
  }
}

/** All that the state of an idle object consists of; undefined if the object is not idle. */
function idleState(object: SimulatedObject): string | undefined {
  const { attempts, rate, highestAttempt, acknowledged, open, inFlight, died } = object
  if (inFlight.size > 0 || attempts.size !== 1 || (open !== null && open.state !== 'serving')) return undefined
  if (rate !== undefined || acknowledged.writes > 0 || died > 0) return undefined
  const [attempt] = attempts.keys()
  const { version, complete } = attempts.get(attempt!)!
  if (!complete || (open !== null && (open.attempt !== attempt || open.version !== version))) return undefined
  const serves = open === null ? 'ended' : `${open.past.join()} ${open.future.join()}`
  return `${highestAttempt} ${attempt} ${version} ${serves}`
}
