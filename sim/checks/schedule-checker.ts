/** Checks what custom scheduling functions are told, and that peers act only on their current answers (SPEC M85 to M87). */
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { PermitState } from '../../src/overlay/rollout/permits/permits.ts'
import type { ScheduledPeer } from '../../src/schedule/custom-api.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { hasStatement, type ObservedMachine } from '../machine/observer.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import { objectOfClass } from '../names.ts'
import type { Violations } from './violations.ts'

type Question = Extract<Effect, { type: 'ask-schedule' }>

/** What one process has been told. */
interface Knowledge {
  readonly process: number
  readonly disconnected: Set<string>
  asked: Question | undefined
  /** For each function, the other peers of each input to which it has said "go" since its last other answer. */
  readonly goes: Map<string, ScheduledPeer[][]>
}

/** Returns the functions without whose "go" a condition cannot hold. */
function listRequired(condition: Condition | undefined): string[] {
  if (condition?.kind === 'custom') return [condition.module]
  if (condition?.kind === 'sequence') return listRequired(condition.of.at(-1))
  return condition?.kind === 'all' ? condition.of.flatMap(listRequired) : []
}

const scheduleOf = (entry: Entry | undefined, object: string) =>
  entry?.manifest.classes.find(({ to }) => objectOfClass(to) === object)?.schedule

export class ScheduleChecker {
  readonly #world: SigningWorld
  readonly #violations: Violations
  readonly #knowledge = new Map<number, Knowledge>()

  constructor(world: SigningWorld, violations: Violations) {
    this.#world = world
    this.#violations = violations
  }

  onStep(machine: ObservedMachine, event: Event | undefined, effects: readonly Effect[]): void {
    const known = this.#knowledgeOf(machine)
    if (event?.type === 'disconnected') known.disconnected.add(event.peer)
    if (event?.type === 'connected') known.disconnected.delete(event.peer)
    if (event?.type === 'schedule-answer') this.#onAnswer(known, event.value)
    const written = effects.flatMap((effect) => (effect.type === 'persist' ? effect.put : []))
    for (const effect of effects) {
      if (effect.type === 'ask-schedule') this.#checkFacts(machine, known, effect)
      if (effect.type !== 'run' || effect.command.command !== 'drain') continue
      const key = `object/${effect.command.object}`
      const state = written.find(([one]) => one === key)?.[1] as ObjectState | undefined
      if (state?.phase.name === 'draining') this.#checkAnswers(machine, known, state.object, state.phase.entry)
    }
  }

  #knowledgeOf({ index, process }: ObservedMachine): Knowledge {
    if (this.#knowledge.get(index)?.process !== process)
      this.#knowledge.set(index, { process, disconnected: new Set(), asked: undefined, goes: new Map() })
    return this.#knowledge.get(index)!
  }

  #onAnswer({ asked, goes }: Knowledge, value: unknown): void {
    const { bundle, module, facts } = asked!
    const key = `${bundle} ${facts.object} ${module}`
    const isGo = (value as { go?: unknown } | null | undefined)?.go === true
    goes.set(key, isGo ? [...(goes.get(key) ?? []), [...facts.neighbours, ...facts.group]] : [])
  }

  #checkFacts(machine: ObservedMachine, known: Knowledge, question: Question): void {
    known.asked = question
    const { neighbours, group } = question.facts
    const lost = [...neighbours, ...group].filter(({ peer }) => known.disconnected.has(peer))
    for (const { peer } of lost.filter(({ serving, reachable }) => serving || reachable))
      this.#violations.add('M85', machine, `its function is told that ${peer} is up, although the connection is lost`)
    const told = new Set([machine.id, ...group.map(({ peer }) => peer)])
    for (const peer of this.#listLastingMembers(machine).filter((one) => !told.has(one)))
      this.#violations.add('M85', machine, `its function is not told of the member ${peer}`)
  }

  /** Returns the members that no operator command has taken out of the machine's group, provided that the machine has its first roster. */
  #listLastingMembers(machine: ObservedMachine): string[] {
    const { statements } = this.#world
    const rosters = statements.flatMap(({ body, hash }) =>
      body.what === 'roster' && body.group === machine.record?.group ? [{ ...body, hash }] : []
    )
    const first = rosters.find((one) => one.number === 1 && hasStatement(machine, one))
    const named = new Set(statements.flatMap(({ body }) => ('peer' in body ? [body.peer] : [])))
    const isLasting = (peer: string): boolean =>
      !named.has(peer) && rosters.every(({ members }) => members.includes(peer))
    return first?.members.filter(isLasting) ?? []
  }

  #checkAnswers(machine: ObservedMachine, known: Knowledge, object: string, hash: string): void {
    if (this.#isHastened(hash)) return
    const entry = this.#world.entryOf(hash)
    const records = new Map([...machine.known()].map(({ peer, objects }) => [peer, objects[object]]))
    const isCurrent = (told: ScheduledPeer): boolean => {
      if (!told.reachable) return true
      if (known.disconnected.has(told.peer)) return false
      const { version = 0, phase = 'idle', serving = false } = records.get(told.peer) ?? {}
      return `${version} ${phase} ${serving}` === `${told.version} ${told.phase} ${told.serving}`
    }
    for (const module of listRequired(scheduleOf(entry, object)?.when)) {
      const goes = known.goes.get(`${entry!.manifest.bundle.sha256} ${object} ${module}`) ?? []
      if (!goes.some((peers) => peers.every(isCurrent)))
        this.#violations.add('M86', machine, `it stops ${object}, but ${module} has not said "go" to the present facts`)
    }
  }

  /** Called when an object stops for a version without `rolling`. */
  checkTurn(machine: ObservedMachine, entry: Entry, object: string): void {
    const undone = entry.manifest.replaces?.map((hash) => this.#world.entryOf(hash)) ?? []
    const hadFunction = undone.some((one) => listRequired(scheduleOf(one, object)?.when).length > 0)
    if (!hadFunction || this.#isHastened(entry.hash)) return
    const holdsPermit = (machine.durable.get('permit') as PermitState | undefined)?.holding === true
    if (!holdsPermit && this.#listLastingMembers(machine).includes(machine.id))
      this.#violations.add('M87', machine, `it stops ${object} for a rollback without its turn`)
  }

  #isHastened(hash: string): boolean {
    return this.#world.statements.some(({ body }) => body.what === 'hasten' && body.target === hash)
  }
}
