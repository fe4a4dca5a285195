/** Writes the steps of the peers in a `PeerNetwork` as text. Steps that only pass on gossip are left out. */
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'
import type { PermitState } from '../../../src/overlay/rollout/permits/permits.ts'
import { OBJECT } from './lone-peer.ts'
import type { PeerNetwork } from './peer-network.ts'

const LEGEND = `# Each block is one call of Peer.step: the time in seconds, the peer, and the event that it receives.
# The lines with "->" are its effects, in the order in which they are performed. A persist is durable before any later effect.
# A line with "status" shows the peer's new reason for waiting. Timers, and steps and messages that only pass on gossip, are left out.
`

/** What the host does for each command. */
const COMMANDS: Record<string, string> = {
  copy: 'copy the state while the old version serves',
  warm: 'start a process for the new version',
  drain: 'stop taking calls, and wait for running calls',
  transform: 'migrate the state',
  prove: 'check the health of the new version',
  serve: 'take calls',
  clean: 'delete the state that is no longer needed',
  abandon: 'discard the attempt',
  start: 'start the committed version'
}

export class Transcript {
  text = LEGEND
  readonly #network: PeerNetwork
  readonly #startedAt: number
  /** The last line about each subject of each peer, so that a line is not repeated. */
  readonly #last = new Map<string, string>()

  constructor(network: PeerNetwork) {
    this.#network = network
    this.#startedAt = network.now
    network.onStep = (name, event, effects) => this.#write(name, event, effects)
  }

  /** Adds a comment for the reader. */
  say(...lines: string[]): void {
    this.text += `\n${lines.map((line) => `# ${line}\n`).join('')}`
  }

  #write(name: string, event: Event, effects: readonly Effect[]): void {
    const lines = effects.flatMap((effect) => this.#describeEffect(name, effect)).map((line) => `-> ${line}`)
    const { reason } = this.#network.peer(name).queries.versionVector[OBJECT]!
    if (this.#isNew(name, 'reason', reason) && reason !== '') lines.push(`status: ${reason}`)
    if (lines.length === 0 && event.type !== 'connected' && event.type !== 'disconnected') return
    const seconds = ((this.#network.now - this.#startedAt) / 1000).toFixed(3).padStart(7)
    this.text += `\n${seconds}  ${name}  ${this.#describeEvent(event)}\n`
    for (const line of lines) this.text += `${' '.repeat(17)}${line}\n`
  }

  #isNew(name: string, subject: string, line: string): boolean {
    const isNew = this.#last.get(`${name} ${subject}`) !== line
    this.#last.set(`${name} ${subject}`, line)
    return isNew
  }

  #describeEvent(event: Event): string {
    switch (event.type) {
      case 'message':
        return `message from ${event.from}: ${this.#describeMessage(event.message)}`
      case 'published':
        return `published by ${event.from}: an ${event.topic}`
      case 'inject':
        return `inject: an operator submits an ${event.topic}`
      case 'done':
        return `done: ${event.command} ${event.ok ? 'succeeded' : `failed (${event.reason})`}`
      case 'connected':
      case 'disconnected':
        return `${event.type}: ${event.peer}`
      default:
        return event.type
    }
  }

  #describeMessage(message: Message): string {
    if (message.kind === 'have') return 'have (it holds pieces of the bundle)'
    if (message.kind !== 'delta') return message.kind
    const { openRecord } = this.#network.world.authorityOf()
    const records = message.records.map((bytes) => `the record of ${openRecord(bytes).record.peer}`)
    return `delta with ${[...message.entries.map(() => 'an entry'), ...records].join(', ')}`
  }

  #describeEffect(name: string, effect: Effect): string[] {
    switch (effect.type) {
      case 'persist':
        return effect.put.flatMap(([key, value]) => {
          const line = describeValue(key, value)
          return line !== undefined && this.#isNew(name, key, line) ? [`persist ${line}`] : []
        })
      case 'run':
        return [`run ${effect.command.command} (${COMMANDS[effect.command.command]})`]
      case 'send':
        return effect.message.kind === 'want' ? [`send ${effect.to} a request for piece ${effect.message.index}`] : []
      case 'publish':
        return [`publish the ${effect.topic}`]
      case 'unpack':
        return [`unpack the bundle of version ${effect.version}`]
      case 'answer':
        return [`answer the operator: ${effect.ok ? 'accepted' : effect.refusal}`]
      case 'alarm':
        return [`alarm ${effect.name}`]
      default:
        return []
    }
  }
}

function describeValue(key: string, value: unknown): string | undefined {
  if (key.startsWith('entry/')) return `the entry of version ${Number(key.split('/')[1])}`
  if (key === 'permit') {
    const { asking, holding, grants } = value as PermitState
    const own = holding ? 'held' : asking > 0 ? 'requested' : 'not requested'
    return `permit: ${own}; own grant goes to ${grants.map(({ holder }) => holder).join(', ') || 'nobody'}`
  }
  if (!key.startsWith('object/')) return undefined
  const { current, phase, failures } = value as ObjectState
  return `object: version ${current?.version}, phase ${phase.name}${failures.length > 0 ? ', with a recorded failure' : ''}`
}
