/**
 * Simulates the keys and signatures of a fleet. `SigningWorld` acts for all signers. It accepts only bytes that it
 * created itself, so signatures cost no CPU time and cannot be forged. Entries, statements and records use the production
 * types.
 */

import type { AnnexDocument } from '../../src/canonical-json.ts'
import { errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { HTTP_METHOD } from '../../src/http-method.ts'
import { type Annex, type SignedAnnex, signedAnnex } from '../../src/overlay/protocol/annex.ts'
import type { Authority, Effect, Event, Trusted } from '../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { PeerRecord, SignedRecord } from '../../src/overlay/protocol/record.ts'
import { contextOf, type ScheduleContext } from '../../src/schedule/custom-api.ts'
import type { RunHost } from '../../src/schedule/markers.ts'
import type { Constraint, Schedule } from '../../src/schedule/schedule.ts'
import type { Directive, DirectiveBody, Statement, StatementBody } from '../../src/statements/statement.ts'
import { StatementIndex } from '../../src/statements/statement-index.ts'
import type { Ticket } from '../../src/trust/ticket.ts'
import { withSharedCode } from '../../src/upgrade/application/shared-code.ts'
import { SharedLogs } from '../../src/upgrade/log.ts'
import { type ClassUpgrade, type Entry, MIN_PIECE_BYTES } from '../../src/upgrade/manifest.ts'
import { encodeModule } from '../../src/upgrade/module-names.ts'
import type { Acceptance, AcceptanceBody } from '../../src/upgrade/peer-rehearsal.ts'
import type { Needs } from '../../src/upgrade/permissions.ts'
import { decodeVersion, type VersionFacts } from '../../src/upgrade/version-facts.ts'
import { hash53, hash64, hashFraction, METHOD, objectName, objectOfClass } from '../names.ts'
import { matches } from '../network/topology.ts'
import type { Effort, ScheduleCode, ServerVersion, UpgradeAction } from '../scenario.ts'
import {
  makeBytes,
  type Opened,
  OtherBytes,
  RecordBytes,
  type SignedKind,
  type SimulatedRoot,
  simulated
} from './bytes.ts'
import { PackedVersions } from './packed-versions.ts'
import { drawPieceLengths } from './piece-lengths.ts'

/** What a real annex has in addition: its signature, a longer peer id, the peer's name, and the commit of its release. */
const ANNEX_ENVELOPE_BYTES = 150

/** What a real entry has in addition to its classes: two signatures and its header, and the hash and length of each piece. */
const ENTRY_BYTES = { fixed: 930, piece: 74 }

const STATELESS: ClassUpgrade['interface'] = { methods: { [METHOD]: { kind: 'mutator', stateless: true } }, calls: {} }

export type AnswerEvent = Extract<Event, { type: 'schedule-answer' }>

interface ScheduleObserver {
  observe(module: string, context: ScheduleContext, ask: (context: ScheduleContext) => AnswerEvent): AnswerEvent
}

export interface SimulatedBundle {
  sha256: string
  version: number
  pieces: string[]
  /** The mean length of a piece, and the length of each if they differ. */
  pieceBytes: number
  lengths: readonly number[] | undefined
  bytes: Uint8Array[]
}

/** The contents of a log entry to create. Most fields are those of the operator's action. */
export interface EntryRequest extends Omit<UpgradeAction, 'atMs' | 'what' | 'replaces'> {
  /** The lineages to upgrade. Each gets one class per version, such as Thingv1 and Thingv2. */
  lineages: string[]
  /** The permissions that the code needs (SPEC H11). */
  needs?: Needs | undefined
  /** For each lineage, the lineages whose new version it calls. @default none */
  calls?: Record<string, string[]>
  /** Whether a packed rollback runs `revert` on the hosts of the release that it undoes. */
  runsRevert?: boolean | undefined
  /** The entries that this entry replaces (SPEC R). */
  replaces?: Entry[]
  /** The host that runs the `migrateOnce` of the first lineage. */
  runHost?: RunHost | undefined
  /** Gives the version the manifest that `deploy` would pack, with ways from these entries. Its class keeps its first name. */
  packed?: { ways: readonly string[]; sharedCode?: Partial<VersionFacts['sharedCode']> }
}

function transformOf({ server, isRelease, repeats }: EntryRequest, className: string): string | null {
  const role = repeats === undefined ? 'install' : 'restore'
  if (isRelease === true) return encodeModule(className, { role }).slice('./'.length)
  return server === undefined || server.migrates === true ? 'transform.js' : null
}

function withCodeOf(parent: Entry | undefined, upgrade: ClassUpgrade, { sharesCode }: EntryRequest): ClassUpgrade {
  if (sharesCode === undefined || parent === undefined) return upgrade
  const inherited = decodeVersion(parent.manifest.classes[0]!).sharedCode.files
  const files = sharesCode === 'same' && inherited.length > 0 ? inherited : [parent.hash]
  return withSharedCode(upgrade, { files, rollback: [...inherited, parent.hash] })
}

/** The first version of an application has no migration, so peers recognize it by its program and its interface. */
const describeFirstRelease = (className: string): Pick<ClassUpgrade, 'object' | 'interface'> => ({
  object: encodeModule(className, { role: 'program' }).slice('./'.length),
  interface: { methods: { [HTTP_METHOD]: { kind: 'mutator' } }, calls: {} }
})

function asPacked(upgrade: ClassUpgrade, request: EntryRequest): ClassUpgrade {
  const { packed, repeats } = request
  const { ways: _, ...common } = upgrade
  const to = upgrade.from
  if (packed === undefined || to === null) return upgrade
  const transform = transformOf(request, to)
  return {
    ...withSharedCode(common, packed.sharedCode ?? {}),
    ...describeFirstRelease(to),
    ...(repeats !== undefined && { object: encodeModule(to, { role: 'program', repeats }).slice('./'.length) }),
    ...(packed.ways.length > 0 && { ways: packed.ways.map((entry) => ({ entry, transform })) }),
    to,
    transform: request.runsRevert === true ? encodeModule(to, { role: 'revert' }).slice('./'.length) : transform,
    past: 'subtype'
  }
}

/** An immutable chain of trust roots. Peers that know the same roots share one instance. */
class SimulatedTrust implements Trusted {
  readonly roots: readonly SimulatedRoot[]
  readonly #world: SigningWorld
  /** Caches the result of `withRoot` for each next root. */
  readonly #next = new Map<SimulatedRoot, SimulatedTrust>()

  constructor(world: SigningWorld, roots: readonly SimulatedRoot[]) {
    this.#world = world
    this.roots = roots
  }

  get root(): SimulatedRoot {
    return this.roots.at(-1)!
  }

  get isPrivate(): boolean {
    return this.#world.isPrivate
  }
  openTicket(text: string): Ticket {
    return this.#world.openTicket(text)
  }
  withRoot(bytes: Uint8Array): Trusted {
    const root = this.#world.open('root', bytes) as SimulatedRoot
    const known = this.roots[root.version - 1]
    if (known === root) return this
    const before = this.roots[root.version - 2]
    if (before?.hash !== root.parent)
      throw new Refusal('StaleParent', `root ${root.version} does not follow the previous known root`)
    if (known !== undefined) throw new Refusal('Fork', `two roots ${root.version}: ${known.hash} and ${root.hash}`)
    return this.#next.getOrInsertComputed(root, () => new SimulatedTrust(this.#world, [...this.roots, root]))
  }

  openEntry(bytes: Uint8Array): Entry {
    return this.#open('entry', bytes) as Entry
  }
  openStatement(bytes: Uint8Array): Statement {
    return this.#open('statement', bytes) as Statement
  }
  openAcceptance(text: string): Acceptance {
    return this.#openDocument(text) as Acceptance
  }
  openDirective(text: string): Directive {
    return this.#openDocument(text) as Directive
  }

  #openDocument(text: string): AnnexDocument<AcceptanceBody | DirectiveBody> {
    const made = this.#world.documents.get(text)
    if (made === undefined || made.under > this.root.version)
      throw new Refusal('UnknownKey', `the document is not signed by keys that root ${this.root.version} lists`)
    return {
      hash: hash64(text),
      keys: [hash64('operator')],
      body: made.body,
      text,
      isLapsed: made.under < this.root.version
    }
  }

  covers(kind: 'entry' | 'statement', bytes: Uint8Array): boolean {
    // As in the production code, everything is covered until the first key rotation.
    return this.roots.length === 1 || this.#world.isCovered(kind, bytes, this.roots)
  }

  expired(_bytes: Uint8Array, now: number): boolean {
    return now >= this.root.expires
  }

  #open(kind: 'entry' | 'statement', bytes: Uint8Array): unknown {
    const opened = this.#world.open(kind, bytes)
    const isKnown = underOf(bytes) <= this.root.version
    if (isKnown || this.#world.isCovered(kind, bytes, this.roots)) return opened
    throw new Refusal('UnknownKey', `the ${kind} is signed by keys that root ${this.root.version} does not list`)
  }
}

function underOf(bytes: Uint8Array): number {
  const signed = simulated(bytes)
  return signed instanceof OtherBytes ? signed.under : 0
}

/** The source of truth for everything that was signed in a run. It also records the simulated defects and costs of each version. */
export class SigningWorld {
  readonly logs = new SharedLogs()
  /** The statements that at least one peer holds. */
  readonly known = new StatementIndex(hash53)
  readonly fleet: string
  readonly entries: Entry[] = []
  /** The entries that fork the upgrade log: each has the same parent as an entry in `entries` (T6). */
  readonly rivals: Entry[] = []
  /** All statements that the operator has made, whether or not a peer holds them. */
  readonly made = new StatementIndex(hash53)
  /** Whether peers need tickets (A1). This must be set before the first peer is created. */
  isPrivate = false
  hasUnevenPieces = false
  readonly #tickets = new Map<string, Ticket>()
  /** The acceptances and directives by their text, each with the version of the root whose keys signed it. No simulated root vouches for one. */
  readonly documents = new Map<string, { body: AcceptanceBody | DirectiveBody; under: number }>()
  readonly packed = new PackedVersions()
  readonly bundles = new Map<string, SimulatedBundle>()
  /** The code of custom schedules, by bundle hash. */
  readonly schedules = new Map<string, ScheduleCode>()
  /** If this is set, every run of custom code goes through it. */
  scheduleObserver: ScheduleObserver | undefined
  /** For each version, the fraction of peers on which it fails its health check. */
  readonly broken = new Map<number, number>()
  /** For a peer, a version that fails its health check there because of the host. */
  readonly brokenOn = new Map<string, number>()
  /** The versions that are servers. */
  readonly servers = new Map<number, ServerVersion>()
  readonly efforts = new Map<number, Effort>()
  /** For each version, the fraction of calls that fail. */
  readonly errors = new Map<number, number>()
  /** For each version, the factor by which it makes requests slower. */
  readonly slowdowns = new Map<number, number>()
  /** The initial trust, which contains only the first root. */
  readonly trust: Trusted
  readonly roots: SimulatedRoot[]
  readonly #pieceHashes = new WeakMap<Uint8Array, string>()
  /** Whether to copy records when they are signed, in order to detect a peer that modifies a record afterwards. */
  readonly #strict: boolean

  constructor(seed: number, strict: boolean) {
    this.fleet = hash64(`fleet ${seed}`)
    this.#strict = strict
    this.roots = [this.#root(1, this.fleet, '', new Set())]
    this.trust = new SimulatedTrust(this, this.roots.slice())
  }

  get statements(): readonly Statement[] {
    return this.made.all
  }

  /** Creates the next trust root, with new keys. It vouches for everything that has been signed so far. */
  makeRoot(): SimulatedRoot {
    const version = this.roots.length + 1
    const made = new Set([...this.entries, ...this.rivals, ...this.statements].map((one) => one.hash))
    const root = this.#root(version, hash64(`root ${this.fleet} ${version}`), this.roots.at(-1)!.hash, made)
    this.roots.push(root)
    return root
  }

  #root(version: number, hash: string, parent: string, vouches: ReadonlySet<string>): SimulatedRoot {
    const root = { version, hash, parent, vouches, expires: Number.POSITIVE_INFINITY, bytes: makeBytes(4000) }
    this.#sign('root', root.bytes, root)
    return root
  }

  /**
   * Returns whether the bytes were signed with the keys of the newest root in the list, or are vouched for by any root in the
   * list (T14).
   */
  isCovered(kind: 'entry' | 'statement', bytes: Uint8Array, roots: readonly SimulatedRoot[]): boolean {
    const { hash } = this.open(kind, bytes) as Entry | Statement
    return underOf(bytes) === roots.length || roots.some(({ vouches }) => vouches.has(hash))
  }

  /** Creates the next entry of the upgrade log. */
  makeEntry(request: EntryRequest): Entry {
    const entry = this.#entryAfter(this.entries.at(-1), request, '')
    this.entries.push(entry)
    return this.#release(entry, request)
  }

  /** Forks the upgrade log by creating an entry with the same parent as the latest entry. */
  makeRival(request: EntryRequest): Entry {
    const entry = this.#entryAfter(this.entries.at(-2), request, 'rival')
    this.rivals.push(entry)
    return this.#release(entry, request)
  }

  /** Swaps an entry of the upgrade log with its rival. Returns the later entries, which are dropped because they have lost their parent. */
  replaceBy(rival: Entry): Entry[] {
    const [replaced, ...orphans] = this.entries.splice(rival.version - 1, this.entries.length, rival)
    this.rivals[this.rivals.indexOf(rival)] = replaced!
    return orphans
  }

  /** Returns all entries for a version, including forks. */
  entriesOf(version: number): Entry[] {
    const chained = this.entries[version - 1]
    const rivals = this.rivals.filter((one) => one.version === version)
    return chained === undefined ? rivals : [chained, ...rivals]
  }

  /**
   * Returns the first later version that changes an object, or a version that was never signed if there is none. Returns undefined
   * if that version is a subtype, which serves the earlier one without an adapter.
   */
  findPastAdapter(object: string, version: number): number | undefined {
    const isOfObject = ({ manifest }: Entry): boolean => manifest.classes.some(({ to }) => objectOfClass(to) === object)
    let next = version + 1
    while (this.entriesOf(next).length > 0 && !this.entriesOf(next).some(isOfObject)) next += 1
    const upgrade = this.entries[next - 1]?.manifest.classes.find(({ to }) => objectOfClass(to) === object)
    return upgrade?.past === 'subtype' ? undefined : next
  }

  entryOf(hash: string): Entry | undefined {
    return this.entries.find((one) => one.hash === hash) ?? this.rivals.find((one) => one.hash === hash)
  }

  #release(entry: Entry, request: EntryRequest): Entry {
    const { version } = entry
    this.#sign('entry', entry.bytes, entry)
    const { sha256, pieces, pieceLength, lengths } = entry.manifest.bundle
    const bytes = pieces.map((hash) => {
      const piece = makeBytes(1)
      this.#pieceHashes.set(piece, hash)
      return piece
    })
    if (request.server !== undefined) this.servers.set(version, request.server)
    if (request.file !== undefined) this.packed.add(entry, request.file)
    if (request.code !== undefined) this.schedules.set(sha256, request.code)
    this.bundles.set(sha256, { sha256, version, pieces, pieceBytes: pieceLength, lengths, bytes })
    return entry
  }

  /** Creates a well-formed entry without a signature. */
  forgeEntry(request: EntryRequest): Entry {
    return this.#entryAfter(this.entries.at(-1), request, 'forged')
  }

  /** Creates an entry that an attacker has signed with the stolen keys of the previous trust root. */
  stealEntry(request: EntryRequest): Entry {
    const entry = this.#entryAfter(this.entries.at(-1), request, 'stolen')
    this.#sign('entry', entry.bytes, entry)
    const bytes = simulated(entry.bytes)
    if (bytes instanceof OtherBytes) bytes.under = this.roots.length - 1
    return entry
  }

  makeStatement(body: StatementBody, expires = Number.POSITIVE_INFINITY): Statement {
    const bytes = makeBytes(300)
    // Pauses that differ only in their expiry are different statements.
    const hash = hash64(JSON.stringify([body, String(expires)]))
    const statement: Statement = { hash, keys: [hash64('operator')], body, expires, bytes }
    this.made.add(statement)
    this.#sign('statement', bytes, statement)
    return statement
  }

  makeDocument(body: AcceptanceBody | DirectiveBody): Uint8Array {
    const text = JSON.stringify(body)
    this.documents.set(text, { body, under: this.roots.length })
    return new TextEncoder().encode(text)
  }

  /** Evaluates a custom schedule using the scenario's code. @param load the present calls per second of the object */
  answerOf({ question, bundle, module, facts }: Extract<Effect, { type: 'ask-schedule' }>, load: number): AnswerEvent {
    const { callsPerSecond = load } = facts
    let readsLoad = false
    const ask = (context: ScheduleContext): AnswerEvent => {
      try {
        const code = this.schedules.get(bundle)?.[module]
        if (code === undefined) throw new Error(`the scenario has no code for ${module}`)
        const value = code(context)
        return { type: 'schedule-answer', question, value, readsLoad, callsPerSecond }
      } catch (error) {
        return { type: 'schedule-answer', question, failure: errorMessage(error) }
      }
    }
    const context = contextOf(this.packed.presentFacts({ ...facts, callsPerSecond }), () => {
      readsLoad = true
    })
    return this.scheduleObserver?.observe(module, context, ask) ?? ask(context)
  }

  /** Returns the hash of a piece, or undefined if the bytes are not a genuine piece. */
  pieceHash(bytes: Uint8Array): string | undefined {
    return this.#pieceHashes.get(bytes)
  }

  isAuthentic(kind: SignedKind, bytes: Uint8Array): boolean {
    const known = simulated(bytes)
    return known?.signer === this && known.kind === kind
  }

  /** Returns whether a version fails its health check on a peer. */
  breaks(version: number, { peer, labels }: Pick<PeerInit, 'peer' | 'labels'>): boolean {
    if (this.brokenOn.get(peer) === version) return true
    const rule = this.efforts.get(version)?.fails?.find(({ where }) => matches(labels, where))
    // The fleet id depends on the seed, so a `fails` rule affects different peers in each run.
    if (rule !== undefined) return hashFraction(`${this.fleet} ${peer} ${version}`) < rule.share
    return hashFraction(`${peer} ${version}`) < (this.broken.get(version) ?? 0)
  }

  /** Returns the size that a piece would have in reality, or the mean size if there is no index. */
  pieceBytes(bundle: string, index?: number): number {
    const known = this.bundles.get(bundle)
    const own = index === undefined ? undefined : known?.lengths?.[index]
    return own ?? known?.pieceBytes ?? MIN_PIECE_BYTES
  }
  bundleBytes(bundle: string): number {
    return this.pieceBytes(bundle) * (this.bundles.get(bundle)?.pieces.length ?? 0)
  }

  /** Creates the authority with which all peers sign and verify records. @param sealed called with every record that a peer signs */
  authorityOf(sealed: (signed: SignedRecord) => void, epochMs = 0): Authority {
    return {
      fleet: this.fleet,
      logs: this.logs,
      statements: this.known,
      trust: this.trust,
      epochMs,
      hash53,
      openRecord: (bytes) => this.open('record', bytes) as SignedRecord,
      sealRecord: (record) => {
        const signed = this.seal(record)
        sealed(signed)
        return signed.bytes
      },
      openAnnex: (bytes) => this.open('annex', bytes) as SignedAnnex,
      sealAnnex: (annex) => this.sealAnnex(annex)
    }
  }

  seal(record: PeerRecord): SignedRecord {
    const { peer, incarnation, counter } = record
    const kept = this.#strict ? structuredClone(record) : record
    return new RecordBytes(this, kept, hash53(`${peer}.${incarnation}.${counter}`))
  }

  sealAnnex(annex: Annex): Uint8Array {
    const bytes = makeBytes(ANNEX_ENVELOPE_BYTES + JSON.stringify(annex).length)
    this.#sign('annex', bytes, signedAnnex(this.#strict ? structuredClone(annex) : annex, bytes, hash53))
    return bytes
  }

  /** Issues a ticket for a peer. */
  admit(peer: string, change: Partial<Ticket> = {}): string {
    const number = change.number ?? 1
    const text = `ticket ${number} of ${peer}`
    const body = {
      format: 1 as const,
      fleet: this.fleet,
      peer,
      number,
      as: 'member' as const,
      classes: null,
      labels: null
    }
    this.#tickets.set(text, { ...body, expires: 4e12, ...change, text })
    return text
  }

  openTicket(text: string): Ticket {
    const ticket = this.#tickets.get(text)
    if (ticket === undefined)
      throw new Refusal('WrongSignature', `"${text}" is not a ticket that was signed with the fleet's keys`)
    return ticket
  }

  open(kind: SignedKind, bytes: Uint8Array): Opened {
    const known = simulated(bytes)
    if (known?.signer !== this || known.kind !== kind) {
      throw new Refusal(
        'WrongSignature',
        `these bytes are not ${kind === 'entry' || kind === 'annex' ? 'an' : 'a'} ${kind} that was signed with the fleet's keys`
      )
    }
    return known.opened!
  }

  #sign(kind: SignedKind, bytes: Uint8Array, what: Opened): void {
    const signed = simulated(bytes)
    if (!(signed instanceof OtherBytes)) throw new Error('only simulated bytes can be signed')
    signed.signer = this
    signed.kind = kind
    signed.opened = what
    signed.under = this.roots?.length ?? 0
  }

  /** Lists a transform from each earlier entry, because a peer may still run the version of any earlier entry. */
  #waysOf(request: EntryRequest, className: string): { ways?: { entry: string; transform: string | null }[] } {
    if (request.replaces === undefined) return {}
    const held = [...this.entries, ...this.rivals].slice(-32)
    return { ways: held.map((one) => ({ entry: one.hash, transform: transformOf(request, className) })) }
  }

  /** Returns a lineage's schedule, including the constraints that `pack` adds for a server and `deploy` adds for a run. */
  #scheduleOf(lineage: string, request: EntryRequest): Schedule {
    const { schedules, schedule: usual, server, replaces = [], runHost, lineages } = request
    const schedule = schedules?.[lineage] ?? usual
    if (runHost !== undefined && lineage === lineages[0])
      return { ...schedule, constraints: [...schedule.constraints, runHost] }
    if (server === undefined) return schedule
    const hooks = (['leader', 'beforeStop', 'finish'] as const).filter((hook) => server[hook] === true)
    const undo = server.undo === undefined ? {} : { undo: server.undo }
    const added: Constraint[] = [{ kind: 'server', ...Object.fromEntries(hooks.map((hook) => [hook, true])), ...undo }]
    if (server.afterAbort === true) added.push({ kind: 'recipe', uses: ['afterAbort'] })
    const isOwn = ({ manifest }: Entry): boolean =>
      manifest.classes.some(({ to }) => objectOfClass(to) === objectName(lineage))
    const isKept = (entry: Entry): boolean =>
      !replaces.includes(entry) && !this.entries.some(({ manifest }) => manifest.replaces?.includes(entry.hash))
    const older = server.downgrades === true ? this.entries.filter(isOwn).findLast(isKept) : undefined
    if (older !== undefined) added.push({ kind: 'downgrade', to: older.version })
    return { ...schedule, constraints: [...schedule.constraints, ...added] }
  }

  #callsOf(lineages: readonly string[] = [], version: number): Record<string, number> {
    return Object.fromEntries(lineages.map((lineage) => [`${lineage}v${version}`, version]))
  }

  #classUpgrade(lineage: string, version: number, request: EntryRequest): ClassUpgrade {
    const object = objectName(lineage)
    const earlier = this.entries.slice(0, version - 1).flatMap(({ manifest }) => manifest.classes)
    const from = earlier.findLast((one) => objectOfClass(one.to) === object)?.to ?? null
    const to = from === null ? object : `${lineage}v${version}`
    const { repeats } = request
    const made = { methods: {}, calls: {} }
    const adapted = request.effort?.simulation?.isStateless === true ? STATELESS : made
    const simulation = (path: string) => ({ module: path, interface: adapted, intercepts: [] })
    return {
      from,
      to,
      object: repeats === undefined ? 'object.js' : encodeModule(to, { role: 'program', repeats }).slice('./'.length),
      interface: { ...made, calls: this.#callsOf(request.calls?.[lineage], version) },
      transform: from === null ? null : transformOf(request, to),
      future: request.future && from !== null ? simulation('future.js') : null,
      past: request.past && from !== null ? simulation('past.js') : null,
      schedule: this.#scheduleOf(lineage, request),
      ...(request.needs === undefined ? {} : { needs: request.needs }),
      ...(request.simulate === undefined || !request.future ? {} : { simulate: request.simulate }),
      ...this.#waysOf(request, to),
      ...(request.isRelease === true && from === null && describeFirstRelease(to))
    }
  }

  #entryAfter(parent: Entry | undefined, request: EntryRequest, salt: string): Entry {
    const version = (parent?.version ?? 0) + 1
    const name = `${this.fleet}/${version}/${salt}`
    const pieceLength = request.pieceBytes ?? MIN_PIECE_BYTES
    const classes = request.lineages.map((lineage) => {
      const described = this.#classUpgrade(lineage, version, request)
      if (request.file !== undefined) return this.packed.transplant(described, request.file, this.entries[0]!)
      return withCodeOf(parent, asPacked(described, request), request)
    })
    return {
      version,
      hash: hash64(`entry ${name}`),
      parent: parent?.hash ?? this.fleet,
      bytes: makeBytes(ENTRY_BYTES.fixed + JSON.stringify(classes).length + ENTRY_BYTES.piece * request.pieces),
      manifest: {
        format: 1,
        fleet: this.fleet,
        version,
        parent: parent?.hash ?? this.fleet,
        description: `simulated upgrade ${version}${salt}`,
        classes,
        ...(request.replaces === undefined ? {} : { replaces: request.replaces.map((one) => one.hash) }),
        bundle: {
          length: request.pieces * pieceLength,
          sha256: hash64(`bundle ${name}`),
          pieceLength,
          ...(this.hasUnevenPieces && { lengths: drawPieceLengths(name, request.pieces, pieceLength) }),
          pieces: Array.from({ length: request.pieces }, (_, index) => hash64(`piece ${index} of ${name}`))
        }
      }
    }
  }
}
