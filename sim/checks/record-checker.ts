/**
 * Checks the claims in the records that peers sign (SPEC M42, M43). Every claim must be durable before the record is sent, and
 * every version that the record lists as served must really be served by the host.
 */
import type { Effect } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import { entriesUnder } from '../../src/overlay/protocol/snapshot.ts'
import type { PermitState } from '../../src/overlay/rollout/permits/permits.ts'
import type { ObservedMachine } from '../machine/observer.ts'
import { hosts, listVersions, type ServedVersions } from '../machine/reference-object.ts'
import type { Violations } from './violations.ts'

/** The values that one peer process has persisted, including writes that are not yet durable. */
interface Persisted {
  process: number
  now: Map<string, unknown>
  /** The values before the latest write. They are needed because a record may be signed early in a step. */
  before: Map<string, unknown>
  checked: PeerRecord | undefined
}

/** Matches the storage keys of the values that also appear in records. */
const KEYS = /^(permit$|peer$|object\/)/

/** Mirrors the relevant writes of each peer process, and compares every new record with them. */
export class RecordChecker {
  readonly #violations: Violations
  /** Indexed by machine. */
  readonly #persisted = new Map<number, Persisted>()

  constructor(violations: Violations) {
    this.#violations = violations
  }

  onStep(machine: ObservedMachine, effects: readonly Effect[]): void {
    const persisted = this.#persistedOf(machine)
    const at = effects.findIndex((effect) => effect.type === 'persist')
    // The write must be the first effect, because an earlier effect would be performed even if the write were lost (E1).
    if (at > 0) this.#violations.add('M42', machine, `it requests ${effects[0]!.type} before its write is durable`)
    const persist = effects[at]
    if (persist?.type === 'persist') {
      persisted.before = new Map(persisted.now)
      for (const [key, value] of persist.put) if (KEYS.test(key)) persisted.now.set(key, value)
    }
    const { record } = machine
    if (record === undefined || record === persisted.checked) return
    persisted.checked = record
    this.#checkDurable(machine, record, persisted)
  }

  #persistedOf(machine: ObservedMachine): Persisted {
    const known = this.#persisted.get(machine.index)
    if (known?.process === machine.process) return known
    const now = new Map(entriesUnder(machine.durable, 'object/'))
    for (const key of ['permit', 'peer']) if (machine.durable.has(key)) now.set(key, machine.durable.get(key))
    const persisted = { process: machine.process, now, before: now, checked: machine.record }
    this.#persisted.set(machine.index, persisted)
    return persisted
  }

  #checkDurable(machine: ObservedMachine, record: PeerRecord, { now, before }: Persisted): void {
    const either = <Value>(key: string, holds: (value: Value) => boolean): boolean =>
      [now.get(key), before.get(key)].some((value) => value !== undefined && holds(value as Value))
    const report = (claim: string) =>
      this.#violations.add('M42', machine, `its record claims ${claim}, but that claim is not stored on its disk`)
    if (!either<{ incarnation: number }>('peer', ({ incarnation }) => incarnation === record.incarnation))
      report(`incarnation ${record.incarnation}`)
    for (const { holder, attempt, own } of record.permit?.grants ?? []) {
      const isGranted = ({ grants }: PermitState) =>
        grants.some((one) => one.holder === holder && one.attempt === attempt)
      if (own && !either('permit', isGranted)) report(`a grant to ${holder} for attempt ${attempt}`)
    }
    for (const [name, { version }] of Object.entries(record.objects)) {
      const isCommitted = ({ current }: ObjectState) => (current?.version ?? 0) === version
      if (version > 0 && !either(`object/${name}`, isCommitted)) report(`that ${name} is at version ${version}`)
    }
  }

  /** @param links returns the versions of an object that the host currently serves */
  onSealed(machine: ObservedMachine, record: PeerRecord, links: (object: string) => ServedVersions | undefined): void {
    for (const name in record.objects) {
      const { serving, version, lowest, highest, phase } = record.objects[name]!
      if (!serving) continue
      const hosted = links(name)
      if (hosted !== undefined && hosts(hosted, lowest) && hosts(hosted, version) && hosts(hosted, highest)) continue
      // A server that keeps its process already runs the program of the version when that version is committed (X26).
      if (hosted && phase === 'activating' && machine.clusters?.haveSameProgram?.(hosted.version, version)) continue
      const served = hosted === undefined ? [] : listVersions(hosted)
      const missing = [lowest, version, highest].find((one) => !served.includes(one))
      const serves = served.join(', ') || 'none'
      const text = `its record claims that ${name} serves version ${missing}; its host serves ${serves}`
      this.#violations.add('M43', machine, text)
    }
  }
}
