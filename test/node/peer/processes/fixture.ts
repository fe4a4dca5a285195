/** Shared fixtures for the host tests: plans, attempt directories and a fake daemon. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import type {
  LinkPlan,
  ObjectPlan,
  ObjectProcess,
  Outward,
  TransformPlan
} from '../../../../node/peer/process-protocol/host.ts'
import { CallError } from '../../../../src/errors.ts'
import type { ScheduleFacts } from '../../../../src/schedule/custom-api.ts'
import type { ObjectStatics, Value } from '../../../../src/versions/author-api.ts'
import Greeter from '../../../fixtures/host/greeter.ts'
import Register from '../../../fixtures/host/register.ts'
import ColorSet from '../../../fixtures/sets/color-set.ts'
import DirectColorSet from '../../../fixtures/sets/direct-color-set.ts'
import FutureColorSet from '../../../fixtures/sets/future-color-set.ts'
import IntSet from '../../../fixtures/sets/int-set.ts'
import { interceptsOf, interfaceOf } from '../../../fixtures/sets/links.ts'
import PastIntSet from '../../../fixtures/sets/past-int-set.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const fixtures = join(import.meta.dirname, '../../../fixtures')
export const moduleOf = (name: string) => join(fixtures, `${name}.ts`)

/** Returns the input of a custom schedule, for a peer whose `mood` label selects the behaviour of the fixture. */
export function scheduleFacts(mood: string): ScheduleFacts {
  const self = { peer: 'peer-a', group: null, labels: { mood }, version: 1, lowest: 1, highest: 1 }
  return {
    object: 'IntSet',
    version: 2,
    self: { ...self, phase: 'waiting', reachable: true, serving: true, failed: null },
    place: 0.5,
    neighbours: [],
    group: [],
    census: { known: 1, run: 0, simulate: 0, failed: 0 },
    approved: false,
    callsPerSecond: 0,
    now: 0,
    seed: 1
  }
}

type Statics = ObjectStatics & { name: string; intercepts?: readonly string[] }

function link(statics: Statics, module: string, version: number, role: LinkPlan['role']): LinkPlan {
  return {
    version,
    className: statics.name,
    role,
    module: moduleOf(module),
    interface: interfaceOf(statics),
    intercepts: interceptsOf(statics)
  }
}

export const links = {
  register: link(Register, 'host/register', 1, 'current'),
  greeter: link(Greeter, 'host/greeter', 1, 'current'),
  intSet: link(IntSet, 'sets/int-set', 1, 'current'),
  futureColorSet: link(FutureColorSet, 'sets/future-color-set', 2, 'future'),
  directColorSet: link(DirectColorSet, 'sets/direct-color-set', 2, 'future'),
  colorSet: link(ColorSet, 'sets/color-set', 2, 'current'),
  pastIntSet: link(PastIntSet, 'sets/past-int-set', 1, 'past')
}

/** A fake daemon. It records the calls and log lines of hosted code, and blocks calls to `pass` until the test opens the gate. */
export class World implements Outward {
  readonly asked: Parameters<Outward['call']>[0][] = []
  readonly said: [string, Record<string, Value>][] = []
  readonly faults: [number, string][] = []
  group = [{ peer: 'peer00001', self: true, reachable: true }]
  #waiting: (() => void)[] = []
  #arrived: (() => void)[] = []

  async call(request: Parameters<Outward['call']>[0]): Promise<Encoded> {
    this.asked.push(request)
    if (request.method !== 'pass') return Encoded.of(null)
    if (request.observersOnly) throw new CallError('NotCommitted', 'not yet')
    await new Promise<void>((open) => {
      this.#waiting.push(open)
      for (const arrived of this.#arrived.splice(0)) arrived()
    })
    return Encoded.of(null)
  }
  members() {
    return this.group
  }
  log(message: string, fields: Record<string, Value>) {
    this.said.push([message, fields])
  }
  faulty(version: number, reason: string) {
    this.faults.push([version, reason])
  }

  /** Resolves once hosted code is waiting at the gate. */
  async reached(): Promise<void> {
    if (this.#waiting.length === 0) await new Promise<void>((arrived) => this.#arrived.push(arrived))
  }
  open(): void {
    for (const open of this.#waiting.splice(0)) open()
  }
}

/** A temporary directory that contains attempt directories. */
export class Place {
  readonly directory = mkdtempSync(join(tmpdir(), 'upstart-host-'))
  attempt(number: number): string {
    return join(this.directory, `attempt-${number}`)
  }
  plan(attempt: number, ...linkPlans: LinkPlan[]): ObjectPlan {
    return {
      object: 'object',
      peer: 'peer00001',
      group: null,
      attemptDirectory: this.attempt(attempt),
      links: linkPlans
    }
  }
  transform(module: string | null, from: number, to: number, options: Partial<TransformPlan> = {}): TransformPlan {
    return {
      object: 'object',
      peer: 'peer00001',
      group: null,
      module: module === null ? null : moduleOf(module),
      from: 1,
      to: 2,
      oldDirectory: this.attempt(from),
      newDirectory: this.attempt(to),
      futures: [],
      skipped: [],
      carried: [],
      ...options
    }
  }
  remove(): void {
    removeDirectory(this.directory)
  }
}

/** Returns a function that calls the object as a client would. The default timeout is longer than any test. */
export function caller(object: ObjectProcess, timeoutMs = 600_000) {
  let calls = 0
  return async (version: number, method: string, ...args: Value[]): Promise<any> => {
    const call = { version, method, args: Encoded.of(args), callId: `call-${++calls}`, held: false, timeoutMs }
    return (await object.call(call)).value
  }
}

/** Waits until `condition` holds, or throws an error that includes `what`. */
export async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  for (let turn = 0; turn < 2000; turn++) {
    if (await condition()) return
    await new Promise((next) => setTimeout(next, 5))
  }
  throw new Error(`waited in vain until ${what}`)
}
