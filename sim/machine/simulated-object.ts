/**
 * The state of the objects on a simulated host: their directories, processes and pending commands. Nearly all objects
 * in a fleet simply serve from a single directory. To save memory, hosts share this state and copy it on write.
 */
import type { CallWindow } from '../../src/overlay/protocol/call-sample.ts'
import type { HostCommand } from '../../src/overlay/protocol/events.ts'
import { SmallMap, SmallSet } from '../../src/small-map.ts'
import { SharedValues } from '../kernel/compact-tables.ts'
import type { Course } from './cluster-interface.ts'
import { Contents, type ServedVersions } from './reference-object.ts'

/** A state directory. */
export interface Attempt {
  version: number
  contents: Contents
  /** Whether the state is complete and synced. It is false after a transform function failed or was interrupted. */
  complete: boolean
  /** Set once a server has run on the directory, since clients and other members may then have seen its data. */
  isSeen?: true
  /** The process that has started on the directory next to the serving one, and waits to take over. */
  standby?: ServedVersions | 'killed' | undefined
}

/** A command that the host is running. */
export interface InFlight {
  command: HostCommand
  cancelled: boolean
  /** Whether the command's process was killed externally. */
  killed: boolean
  course?: Course
}

export class SimulatedObject {
  /** The state directories, by attempt number. */
  attempts = new SmallMap<number, Attempt>()
  highestAttempt = 0
  /** The attempt into which the state is being copied while the object serves, or 0 if there is none. */
  copied = 0
  /** The writes that were acknowledged to clients. */
  acknowledged = new Contents()
  /** The process that has a state directory open, or null. There is at most one such process. */
  open:
    | (ServedVersions & { attempt: number; state: 'starting' | 'serving' | 'draining' | 'proving' | 'proven' })
    | null = null
  inFlight = new SmallSet<InFlight>()
  /** The attempt whose process most recently died. */
  died = 0
  /** The writes that this attempt's process has handled but not yet reported to the peer. */
  rate: { attempt: number; window: CallWindow } | undefined
  /** Whether other hosts share this instance, in which case it must be copied before it is modified. */
  isShared = false

  copy(): SimulatedObject {
    const copy = this.copyDirectories()
    copy.open = this.open === null ? null : { ...this.open }
    copy.copied = this.copied
    return copy
  }

  /** Copies the object as a backup would: with its directories, but without its processes. */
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

/** The objects of one host, with copy-on-write sharing between hosts. Every change must go through `edit`. */
export class ObjectTable {
  /** Hosts share this map, so it is replaced instead of modified. */
  #objects = NO_OBJECTS

  names(): IterableIterator<string> {
    return this.#objects.keys()
  }
  /** Calls `action` with the name of each object, without allocating an iterator. */
  forEach(action: (object: string) => void): void {
    this.#objects.forEach((_, object) => {
      action(object)
    })
  }
  /** Returns an object that may be shared. The caller must not modify it. */
  get(object: string): SimulatedObject | undefined {
    return this.#objects.get(object)
  }

  /** Returns a private copy of the object that this host may modify. Creates the object if it does not exist. */
  edit(object: string): SimulatedObject {
    const known = this.#objects.get(object)
    if (known?.isShared === false) return known
    const own = known?.copy() ?? new SimulatedObject()
    this.#objects = new SmallMap(this.#objects).set(object, own)
    return own
  }

  /** Adds an object. If it is the host's first object, `setUp` runs only once for the fleet, and the hosts share the result. */
  install(object: string, setUp: (own: SimulatedObject) => void): void {
    const setUpHere = (): Objects => {
      setUp(this.edit(object))
      this.share(object)
      return this.#objects
    }
    this.#objects = this.#objects === NO_OBJECTS ? INSTALLED.share(object, setUpHere) : setUpHere()
  }

  /** If the host's only object has become idle, resumes sharing its state with other hosts. */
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

/** Returns a key that fully describes an idle object, or undefined if the object is not idle. */
function idleState(object: SimulatedObject): string | undefined {
  const { attempts, rate, highestAttempt, copied, acknowledged, open, inFlight, died } = object
  if (inFlight.size > 0 || attempts.size !== 1 || (open !== null && open.state !== 'serving')) return undefined
  if (rate !== undefined || acknowledged.writes > 0 || died > 0) return undefined
  const [attempt] = attempts.keys()
  const { version, complete } = attempts.get(attempt!)!
  if (!complete || (open !== null && (open.attempt !== attempt || open.version !== version))) return undefined
  const serves = open === null ? 'ended' : `${open.past.join()} ${open.future.join()}`
  return `${highestAttempt} ${copied} ${attempt} ${version} ${serves}`
}
