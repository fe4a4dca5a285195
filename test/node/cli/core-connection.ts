/**
 * The operator's connection to a `LonePeer` with real keys, for tests of the command line. The peer's host completes each command at once,
 * and other peers exist only as records. There is no network, no file and no waiting.
 */

import type { Connection } from '../../../node/cli/connection.ts'
import { historyOf, signedIn } from '../../../node/peer/status/report/history.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { statusOf } from '../../../node/peer/status/report/status-report.ts'
import { RolloutProgress } from '../../../node/peer/status/rollout/rollout-progress.ts'
import { Refusal } from '../../../src/errors.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import type { AnnexFields } from '../../../src/overlay/protocol/annex.ts'
import type { Effect, Event, Submitted } from '../../../src/overlay/protocol/events.ts'
import type { PeerRecord } from '../../../src/overlay/protocol/record.ts'
import { authority } from '../../../src/overlay/protocol/record-signing.ts'
import type { StatementBody } from '../../../src/statements/statement.ts'
import { parseEntry, signEntry, signStatement, signTicket } from '../../../src/trust/signed-metadata.ts'
import { encodeRoots, openTrust, type Trust } from '../../../src/trust/trust.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { pieceTable } from '../../../src/upgrade/piece-table.ts'
import { LonePeer } from '../../src/overlay/lone-peer.ts'
import { FAR, type TestFleet, testManifest } from '../../src/upgrade/fleet.ts'

const seedOf = (n: number): Uint8Array => new Uint8Array(32).fill(n)

export class CoreConnection {
  readonly #driver: LonePeer
  readonly #fleet: TestFleet
  readonly #progress = new RolloutProgress()
  readonly #aheadMs: number
  readonly #bundles = new Map<string, Uint8Array>()
  #sequence = 0
  /** The peers that the status shows as unreachable. */
  readonly unreachable = new Set<string>()

  /**
   * @param aheadMs How far the clock of the fleet is ahead of the clock of the command line.
   * @param annex What the daemon would publish about its release.
   */
  constructor(fleet: TestFleet, { aheadMs = 0, annex }: { aheadMs?: number; annex?: AnnexFields } = {}) {
    this.#fleet = fleet
    this.#aheadMs = aheadMs
    const signing = authority(fleet.trust, seedOf(200))
    const said = { group: 'g', labels: { region: 'eu' }, addresses: ['/ip4/127.0.0.1/tcp/1'], classes: null }
    const init = { ...said, ...this.#ticket(signing.peer), peer: signing.peer, ...(annex && { annex, isLean: false }) }
    const clock = Object.defineProperty({ now: 0 }, 'now', { get: () => this.now })
    this.#driver = new LonePeer(init, undefined, { authority: signing, clock })
  }

  get peer(): Peer {
    return this.#driver.peer
  }
  /** Versions that the host cannot start. */
  get failing(): Set<number> {
    return this.#driver.failing
  }

  get now(): number {
    return Date.now() + this.#aheadMs
  }

  /** Returns the ticket that admits a peer if the fleet is private. */
  #ticket(peer: string): { ticket?: string } {
    const { trust, admission } = this.#fleet
    if (!trust.isPrivate) return {}
    const common = { format: 1 as const, fleet: trust.fleet, as: 'member' as const, classes: null, labels: null }
    const bytes = signTicket({ ...common, peer, number: this.now - 1 }, FAR, [admission])
    return { ticket: new TextDecoder().decode(bytes) }
  }

  /** Signs an operator statement without sending it. */
  statement(said: { what: StatementBody['what'] } & Record<string, unknown>): Uint8Array {
    this.#sequence += 1
    const common = { format: 1, fleet: this.#fleet.trust.fleet, sequence: this.#sequence, note: '' }
    return signStatement({ ...common, ...said } as StatementBody, FAR, [this.#fleet.operator])
  }

  /** Injects the next upgrade of one class, which the host then installs. @param replaces The versions that it replaces. */
  upgrade(
    change: Partial<Manifest['classes'][number]> = {},
    replaces: number[] = [],
    bundle: Uint8Array = new Uint8Array([this.peer.queries.log.head.version])
  ): string {
    const { log } = this.peer.queries
    const version = log.head.version + 1
    const [first] = testManifest(log.fleet).classes
    const from = version === 1 ? null : 'IntSet'
    const replaced = log.chain.filter((one) => replaces.includes(one.version))
    const others = log.chain.filter((one) => replaced.length > 0 && one.version < version - 1)
    const ways = others.map(({ hash }) => ({ entry: hash, transform: null }))
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    const manifest = testManifest(log.fleet, {
      version,
      parent: log.head.hash,
      classes: [{ ...first!, from, schedule, ...(ways.length === 0 ? {} : { ways }), ...change }],
      ...(replaced.length === 0 ? {} : { replaces: replaced.map(({ hash }) => hash) }),
      bundle: pieceTable(bundle)
    })
    this.inject('entry', signEntry(manifest, FAR, this.#fleet.release.slice(0, 2)))
    this.#bundles.set(log.head.hash, bundle)
    return log.head.hash
  }

  /** Delivers the record of another peer. */
  hear(n: number, said: Partial<PeerRecord>, annex?: AnnexFields): string {
    const signing = authority(this.#fleet.trust, seedOf(n))
    const head = { version: 0, hash: this.peer.queries.log.fleet }
    const known = { format: 1 as const, peer: signing.peer, incarnation: 1, counter: 1, head, group: 'g', labels: {} }
    const record = {
      ...known,
      addresses: ['/ip4/127.0.0.1/tcp/2'],
      objects: {},
      permit: null,
      ...this.#ticket(signing.peer),
      ...said
    }
    const { peer, incarnation, counter } = record
    const delta = {
      kind: 'delta' as const,
      entries: [],
      statements: [],
      records: [signing.sealRecord(record)],
      ...(annex && { annexes: [signing.sealAnnex({ peer, incarnation, counter, ...annex })] }),
      more: false
    }
    this.step({ type: 'connected', peer: signing.peer })
    const { ticket } = record as PeerRecord
    if (ticket !== undefined) this.step({ type: 'message', from: signing.peer, message: { kind: 'ticket', ticket } })
    this.step({ type: 'message', from: signing.peer, message: delta })
    return signing.peer
  }

  /** @throws Refusal */
  inject(topic: Submitted, bytes: Uint8Array): string {
    const effects = this.step({ type: 'inject', request: 1, topic, bytes })
    const { ok, refusal, text } = effects.find((one) => one.type === 'answer')!
    if (ok) return text
    throw new Refusal(refusal!, text)
  }

  /** The number of commands that the host has completed. */
  commands = 0

  step(event: Event): Effect[] {
    const effects = this.#driver.step(event)
    for (; this.#driver.commands.length > 0; this.commands++) this.#driver.answerNext()
    return effects
  }

  status(): Status {
    const status = statusOf({
      peer: this.peer.queries,
      tally: this.#progress.of(this.peer.queries),
      now: this.peer.queries.timeAt(this.now),
      release: '0',
      http: null,
      sandbox: { bwrap: null, reason: '', fix: '' } as never,
      problems: [],
      joined: true,
      isUnreachable: (peer) => this.unreachable.has(peer) || this.peer.queries.neighbours.isUnreachable(peer),
      failure: () => undefined,
      rollbackIn: () => undefined,
      alarms: [],
      sent: {},
      relaying: undefined,
      bundles: { usedBytes: 0, quotaBytes: 1, sentBytes: 0 },
      upMs: 1,
      calls: [],
      answered: [],
      guests: [],
      unavailable: () => ({ unavailableMs: [], unavailableAt: [], cutCalls: 0 }),
      progress: () => 0
    })
    return JSON.parse(JSON.stringify(status))
  }

  connect = async (): Promise<Connection> => ({
    status: async () => this.status(),
    keptData: async () => null,
    history: async () => JSON.parse(JSON.stringify(historyOf(this.peer.queries))),
    signed: async () => signedIn(this.peer.queries),
    trust: async () => openTrust(encodeRoots(this.peer.queries.roots.trust as Trust)),
    injectStatement: async (bytes) => this.inject('statement', bytes),
    injectAcceptance: async (bytes) => this.inject('acceptance', bytes),
    injectDirective: async (bytes) => this.inject('directive', bytes),
    injectRoot: async (bytes) => this.inject('root', bytes),
    injectUpgrade: async (file) => {
      if (typeof file === 'string' || file instanceof Uint8Array) throw new Error('commands open the file themselves')
      return this.inject('entry', file.envelope.bytes)
    },
    upgrade: async (hash) => {
      const bundle = this.#bundles.get(hash)
      if (bundle === undefined) throw new Refusal('WrongBundle', 'no peer has this bundle')
      return { envelope: parseEntry(this.peer.queries.log.get(hash)!.bytes), piece: async () => bundle }
    },
    lock: () => Promise.reject(new Error('these tests do not lock')),
    testNotification: () => Promise.reject(new Error('these tests do not notify')),
    call: () => Promise.reject(new Error('these tests do not call')),
    close: async () => undefined
  })
}
