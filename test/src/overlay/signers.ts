/**
 * The signers of a fleet, for tests of the core: they recognise the bytes that they made by identity, so that no test needs keys.
 * Entries, statements and records are those of the product.
 */
import { createHash } from 'node:crypto'
import { Refusal } from '../../../src/errors.ts'
import { type SignedAnnex, signedAnnex } from '../../../src/overlay/protocol/annex.ts'
import type { Authority, Trusted, TrustedRoot } from '../../../src/overlay/protocol/events.ts'
import { type PeerRecord, type SignedRecord, signedRecord } from '../../../src/overlay/protocol/record.ts'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import type { Condition, Schedule } from '../../../src/schedule/schedule.ts'
import type { DirectiveBody, Statement, StatementBody } from '../../../src/statements/statement.ts'
import type { Ticket } from '../../../src/trust/ticket.ts'
import { type ClassUpgrade, type Entry, MIN_PIECE_BYTES } from '../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../src/upgrade/module-names.ts'
import type { AcceptanceBody } from '../../../src/upgrade/peer-rehearsal.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'

export const hash64 = (text: string): string => createHash('sha256').update(text).digest('hex')

export interface EntryRequest {
  keepsData?: boolean
  /** Whether the entry is a release of a service file, which has a generated migration and no adapters. */
  isRelease?: boolean
  /** One class of each: Av1, Av2 … */
  lineages: string[]
  schedule: Schedule
  /** When future SOs start without a call. @default never */
  simulate?: Condition | undefined
  needs?: Needs | undefined
  /** Schedules of single lineages. */
  schedules?: Record<string, Schedule>
  /** For each lineage, the lineages whose new version its code calls. @default none */
  calls?: Record<string, string[]>
  pieces: number
  /** Whether the class upgrades bring a future and a past SO. */
  future: boolean
  past: boolean
  /** Entries that it replaces. */
  replaces?: Entry[] | undefined
}

interface Root extends TrustedRoot {
  /** The hashes of the documents that earlier keys signed and that remain valid. */
  readonly vouches: ReadonlySet<string>
}

type Signed = Entry | Statement | SignedRecord | SignedAnnex | Root

export class Signers {
  readonly fleet = hash64('fleet')
  readonly entries: Entry[] = []
  readonly statements: Statement[] = []
  readonly roots: Root[] = []
  /** Whether peers need tickets; set before the first peer is made. */
  isPrivate = false
  readonly #tickets = new Map<string, Ticket>()
  readonly #acceptances = new Map<string, { body: AcceptanceBody; root: number }>()
  readonly #directives = new Map<string, { body: DirectiveBody; root: number }>()
  readonly #signed = new WeakMap<Uint8Array, { what: Signed; kind: string; root: number }>()

  constructor() {
    this.makeRoot()
  }

  /** The next root, with new keys; it vouches for all that was made so far. */
  makeRoot(expires = Number.POSITIVE_INFINITY): Root {
    const version = this.roots.length + 1
    const vouches = new Set([...this.entries, ...this.statements].map(({ hash }) => hash))
    const hash = version === 1 ? this.fleet : hash64(`root ${version}`)
    const root = this.#sign('root', (bytes) => ({ version, hash, expires, vouches, bytes }))
    this.roots.push(root)
    return root
  }

  /** The next entry of the chain. */
  makeEntry(request: EntryRequest): Entry {
    const version = this.entries.length + 1
    const parent = this.entries.at(-1)?.hash ?? this.fleet
    const name = `entry ${version}`
    const pieces = Array.from({ length: request.pieces }, (_, index) => hash64(`piece ${index} of ${name}`))
    const manifest: Entry['manifest'] = {
      ...{ format: 1, fleet: this.fleet, version, parent, description: name },
      classes: request.lineages.map((lineage) => this.#classUpgrade(lineage, version, request)),
      ...(request.replaces === undefined ? {} : { replaces: request.replaces.map(({ hash }) => hash) }),
      bundle: {
        length: pieces.length * MIN_PIECE_BYTES,
        sha256: hash64(`bundle of ${name}`),
        pieceLength: MIN_PIECE_BYTES,
        pieces
      }
    }
    const entry = this.signed({ version, hash: hash64(name), parent, manifest })
    this.entries.push(entry)
    return entry
  }

  #classUpgrade(lineage: string, version: number, request: EntryRequest): ClassUpgrade {
    const { schedule, schedules, calls, needs, simulate, future, past, replaces } = request
    const made = { methods: {}, calls: {} }
    const isFirst = version === 1
    const simulation = (module: string) => ({ module, interface: made, intercepts: [] })
    return {
      from: isFirst ? null : `${lineage}v${version - 1}`,
      to: `${lineage}v${version}`,
      object: 'object.js',
      interface: {
        ...made,
        calls: Object.fromEntries((calls?.[lineage] ?? []).map((callee) => [`${callee}v${version}`, version]))
      },
      transform: isFirst || request.keepsData ? null : 'transform.js',
      future: future && !isFirst ? simulation('future.js') : null,
      past: past && !isFirst ? simulation('past.js') : null,
      schedule: schedules?.[lineage] ?? schedule,
      ...(needs === undefined ? {} : { needs }),
      ...(simulate === undefined || !future ? {} : { simulate }),
      // From every earlier entry, since a peer may be that far behind.
      ...(replaces === undefined
        ? {}
        : { ways: this.entries.map(({ hash }) => ({ entry: hash, transform: 'transform.js' })) }),
      ...(request.isRelease === true &&
        !isFirst && {
          transform: encodeModule(`${lineage}v${version}`, { role: 'install' }).slice(2),
          future: null,
          past: 'subtype'
        })
    }
  }

  /** Signs an entry that a test has made. */
  signed(entry: Omit<Entry, 'bytes'>): Entry {
    return this.#sign('entry', (bytes) => ({ ...entry, bytes }))
  }

  makeStatement(body: StatementBody, expires = Number.POSITIVE_INFINITY): Statement {
    // Pauses that differ only in their expiry are different statements.
    const hash = hash64(JSON.stringify([body, String(expires)]))
    const statement = this.#sign('statement', (bytes) => ({ hash, keys: [hash64('operator')], body, expires, bytes }))
    this.statements.push(statement)
    return statement
  }

  /** No later root vouches for it. */
  makeAcceptance(target: string, ids: string[]): Uint8Array {
    const sequence = this.#acceptances.size + 1
    const body: AcceptanceBody = { format: 1, what: 'accept', fleet: this.fleet, sequence, target, ids, note: '' }
    const text = JSON.stringify(body)
    this.#acceptances.set(text, { body, root: this.roots.length })
    return new TextEncoder().encode(text)
  }

  /** No later root vouches for it. */
  makeDirective(said: Pick<DirectiveBody, 'what'> & Partial<DirectiveBody>): Uint8Array {
    const sequence = this.#directives.size + 1
    const body: DirectiveBody = { format: 1, role: 'operator', fleet: this.fleet, sequence, note: '', ...said }
    const text = JSON.stringify(body)
    this.#directives.set(text, { body, root: this.roots.length })
    return new TextEncoder().encode(text)
  }

  sealRecord(record: PeerRecord): SignedRecord {
    // This detects a peer that modifies a record after signing it.
    return this.#sign('record', (bytes) => signedRecord(structuredClone(record), bytes, hash53))
  }

  /** A ticket for a peer. */
  admit(peer: string, change: Partial<Ticket> = {}): string {
    const number = change.number ?? 1
    const text = `ticket ${number} of ${peer}`
    const bounds = { classes: null, labels: null, expires: 4e12 }
    const ticket = { format: 1 as const, fleet: this.fleet, peer, number, as: 'member' as const, ...bounds }
    this.#tickets.set(text, { ...ticket, ...change, text })
    return text
  }

  /** @param sealed called with every record that the peer signs */
  authorityOf(sealed: (signed: SignedRecord) => void = () => undefined): Authority {
    return {
      fleet: this.fleet,
      trust: this.#trustIn(this.roots.slice(0, 1)),
      openRecord: (bytes) => this.#open('record', bytes).what as SignedRecord,
      sealRecord: (record) => {
        const signed = this.sealRecord(record)
        sealed(signed)
        return signed.bytes
      },
      openAnnex: (bytes) => this.#open('annex', bytes).what as SignedAnnex,
      sealAnnex: (annex) => this.#sign('annex', (bytes) => signedAnnex(structuredClone(annex), bytes, hash53)).bytes,
      hash53
    }
  }

  #trustIn(roots: readonly Root[]): Trusted {
    const newest = roots.at(-1)!
    // Before the first rotation everything is covered.
    const covers = (kind: string, bytes: Uint8Array): boolean => {
      if (roots.length === 1) return true
      const { what, root } = this.#open(kind, bytes)
      return root === newest.version || roots.some(({ vouches }) => vouches.has((what as Entry | Statement).hash))
    }
    const open = (kind: string, bytes: Uint8Array): Signed => {
      const { what, root } = this.#open(kind, bytes)
      if (root > newest.version && !covers(kind, bytes))
        throw new Refusal('UnknownKey', `root ${newest.version} does not list the keys that signed this ${kind}`)
      return what
    }
    const openDocument = <Body>(text: string, made: { body: Body; root: number } | undefined) => {
      if (made === undefined || made.root > newest.version)
        throw new Refusal('UnknownKey', 'the document is not signed by known keys')
      return { hash: hash64(text), keys: [], body: made.body, text, isLapsed: made.root < newest.version }
    }
    return {
      roots,
      root: newest,
      isPrivate: this.isPrivate,
      covers,
      withRoot: (bytes) => {
        const root = this.#open('root', bytes).what as Root
        if (roots.includes(root)) return this.#trustIn(roots)
        if (root.version !== newest.version + 1)
          throw new Refusal('StaleParent', `root ${root.version} does not follow root ${newest.version}`)
        return this.#trustIn([...roots, root])
      },
      openEntry: (bytes) => open('entry', bytes) as Entry,
      openStatement: (bytes) => open('statement', bytes) as Statement,
      openAcceptance: (text) => openDocument(text, this.#acceptances.get(text)),
      openDirective: (text) => openDocument(text, this.#directives.get(text)),
      openTicket: (text) => {
        const ticket = this.#tickets.get(text)
        if (ticket === undefined) throw new Refusal('WrongSignature', `"${text}" is no ticket of these signers`)
        return ticket
      },
      expired: (_bytes, now) => now >= newest.expires
    }
  }

  #sign<T extends Signed>(kind: string, make: (bytes: Uint8Array) => T): T {
    const bytes = new Uint8Array(600)
    const what = make(bytes)
    this.#signed.set(bytes, { what, kind, root: this.roots.length })
    return what
  }

  #open(kind: string, bytes: Uint8Array): { what: Signed; root: number } {
    const known = this.#signed.get(bytes)
    if (known?.kind !== kind) throw new Refusal('WrongSignature', `these bytes are no ${kind} of these signers`)
    return known
  }
}
