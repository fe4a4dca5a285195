/** Injects the faults of a scenario into a simulated fleet (SPEC M11). */

import type { Message } from '../../src/overlay/protocol/messages.ts'
import { rootKey } from '../../src/overlay/protocol/snapshot.ts'
import { EventKind } from '../kernel/event-queue.ts'
import { deltaWith, makeBytes } from '../machine/bytes.ts'
import type { Machine } from '../machine/machine.ts'
import { hash64, objectName, peerName } from '../names.ts'
import { type Fault, immediateSchedule } from '../scenario.ts'
import { ATTACK_MS, type ByzantinePeers } from './byzantine.ts'
import type { Fleet } from './fleet.ts'
import type { Operator } from './operator.ts'

/** A fleet, plus the other parts of the simulator that faults affect. */
interface FaultyFleet extends Fleet {
  readonly operator: Operator
  readonly byzantine: ByzantinePeers
}

/** When faults stop, clock skew is reduced to this limit, which is small enough for schedules to tolerate. */
const MAX_SKEW_MS = 120_000
const SHUTDOWN_MS = 200
const HOSTILE_ENTRY = { schedule: immediateSchedule, pieces: 1, future: true, past: true }

function shutDown({ kernel, machines }: FaultyFleet, { node, downMs }: Extract<Fault, { what: 'crash' }>): void {
  const machine = machines[node]!
  const { process } = machine
  machine.step({ type: 'stopping' })
  kernel.after(SHUTDOWN_MS, EventKind.cluster, 0, 0, () => {
    if (!machine.up || machine.process !== process) return
    machine.crash()
    kernel.after(downMs, EventKind.restart, node)
  })
}

/** An outage from a trace also applies to a machine that has not started yet, or that is down for another reason. */
function holdDown({ kernel, machines }: FaultyFleet, { node, downMs }: Extract<Fault, { what: 'crash' }>): void {
  const machine = machines[node]!
  const held = { wouldBeUp: machine.up }
  machine.heldDown = held
  machine.crash()
  kernel.after(downMs, EventKind.cluster, 0, 0, () => {
    machine.heldDown = undefined
    if (held.wouldBeUp) machine.boot()
  })
}

/** @param index the fault's index in the scenario, which an ongoing fault needs in order to reschedule itself */
export function applyFault(fleet: FaultyFleet, fault: Fault, index: number): void {
  const { kernel, network, machines } = fleet
  switch (fault.what) {
    case 'crash':
      if (fault.isTraced === true) return holdDown(fleet, fault)
      if (fault.labels !== undefined) machines[fault.node]!.relabel(fault.labels)
      if (!machines[fault.node]!.up) return
      if (fault.isClean === true) return shutDown(fleet, fault)
      machines[fault.node]!.crash()
      kernel.after(fault.downMs, EventKind.restart, fault.node)
      return
    case 'copy':
      return machines[fault.node]!.backUp()
    case 'restore':
      if (!machines[fault.node]!.restore()) return
      fleet.checkers.onRestored(machines[fault.node]!)
      kernel.after(fault.downMs, EventKind.restart, fault.node)
      return
    case 'depart':
      machines[fault.node]!.departed = true
      fleet.downtime.onLost(fault.node)
      return machines[fault.node]!.crash()
    case 'kill':
      for (const object of [...machines[fault.node]!.host.objects()]) machines[fault.node]!.host.kill(object)
      return
    case 'partition':
      return divide(fleet, Int32Array.from(fault.cells))
    case 'heal':
      return divide(fleet, undefined)
    case 'flap':
      return network.flap(fault.node, fault.share)
    case 'slow':
      network.slow(fault.node, fault.delayMs)
      machines[fault.node]!.slowFactor = fault.factor
      return
    case 'skew':
      return machines[fault.node]!.setClock(fault.skewMs)
    case 'load':
      return machines[fault.node]!.load.set(fault.perSecond)
    case 'lock': {
      const { forMs, node } = fault
      return machines[node]!.step({ type: 'lock', request: -1, name: 'backup', reason: 'a backup runs', forMs })
    }
    case 'ticket':
      return machines[fault.node]!.setTicket(fleet.world.admit(peerName(fault.node), { number: 2 }))
    case 'unlock':
      return machines[fault.node]!.step({ type: 'unlock', request: -1, name: 'backup' })
    case 'hostile':
      fleet.byzantine.attack(fault.node)
      if (kernel.now + ATTACK_MS < fault.atMs + fault.forMs) kernel.after(ATTACK_MS, EventKind.fault, 0, index)
      return
    case 'forge':
      return forge(fleet, fault.node, fault.from)
    case 'rot':
      machines[fault.node]!.corrupts = true
      return
    case 'call':
      return call(fleet, fault.node, fault.from)
    case 'restart':
    case 'maintain':
      // `turns.ts` carries these out.
      return
    case 'stop':
      return stop(fleet)
  }
}

function divide({ network, downtime }: FaultyFleet, cells: Int32Array | undefined): void {
  network.partition(cells)
  downtime.onPartition(cells)
}

/** Sends the peer every kind of forgery that an attacker without keys can make, through every input channel. */
function forge(fleet: FaultyFleet, node: number, from: number): void {
  const { world, machines, scenario } = fleet
  const machine = machines[node]!
  const sender = peerName(from)
  const forged = world.forgeEntry({ ...HOSTILE_ENTRY, lineages: scenario.lineages })
  const bytes = () => makeBytes(400)
  machine.step({ type: 'published', from: sender, topic: 'entry', bytes: forged.bytes })
  machine.step({ type: 'published', from: sender, topic: 'statement', bytes: bytes() })
  const send = (message: Message) => machine.step({ type: 'message', from: sender, message })
  send(deltaWith({ entries: [forged.bytes] }))
  send(deltaWith({ statements: [bytes()] }))
  send(deltaWith({ records: [bytes()] }))
  send(deltaWith({ roots: [bytes()] }))
  sendStolen(fleet, machine, sender)
  machine.step({ type: 'inject', request: -1, topic: 'entry', bytes: forged.bytes })
  // Contacts with bogus addresses must cost the receiver no more than one connection attempt.
  const contacts = machines.slice(0, 8).map(({ id }, ageMs) => ({ peer: id, addresses: ['/nowhere'], ageMs }))
  for (const answer of [true, false]) send({ kind: 'shuffle', contacts, answer })
  const bundle = forged.manifest.bundle.sha256
  send({ kind: 'have', bundle, pieces: Uint8Array.of(255) })
  send({ kind: 'piece', bundle, index: 0, bytes: bytes() })
}

/** Sends a peer an entry that is signed with stolen keys of the previous trust root. The peer already knows the newest root (T14). */
function sendStolen({ world, scenario }: Fleet, machine: Machine, from: string): void {
  const root = world.roots.at(-1)!
  if (root.version === 1 || !machine.durable.has(rootKey(root))) return
  const { bytes } = world.stealEntry({ ...HOSTILE_ENTRY, lineages: scenario.lineages })
  machine.step({ type: 'published', from, topic: 'entry', bytes })
  machine.step({ type: 'message', from, message: deltaWith({ entries: [bytes] }) })
  machine.step({ type: 'inject', request: -1, topic: 'entry', bytes })
}

/**
 * Simulates a call from a client that knows more upgrades than the peer. The call carries a newer log head and asks for a
 * version that the peer may not serve yet.
 */
function call(fleet: FaultyFleet, node: number, from: number): void {
  const { machines } = fleet
  const ahead = machines[from]!.record?.head
  if (ahead === undefined) return
  machines[node]!.step({
    type: 'head-seen',
    from: peerName(from),
    head: ahead,
    statements: hash64('other').slice(0, 16)
  })
  if (ahead.version === 0) return
  for (const lineage of fleet.scenario.lineages)
    machines[node]!.step({ type: 'wanted', object: objectName(lineage), version: ahead.version })
}

function stop(fleet: FaultyFleet): void {
  const { network, hosts, machines, operator, power } = fleet
  power?.end()
  divide(fleet, undefined)
  Object.assign(network.options, { loss: 0, raw: false, duplication: 0 })
  hosts.failures = {}
  for (const machine of machines) {
    network.slow(machine.index, 0)
    machine.slowFactor = 1
    machine.corrupts = false
    machine.load.set(0)
    // A peer whose clock is badly wrong would not enter its window until the clock is corrected (S27).
    if (Math.abs(machine.skewMs) > MAX_SKEW_MS) machine.setClock(Math.sign(machine.skewMs) * MAX_SKEW_MS)
  }
  operator.injectAgain()
  operator.discardFutures()
}
