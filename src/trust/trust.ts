/**
 * Verifies entries, statements and tickets against a fleet's chain of roots (SPEC T1 to T3, T13 to T17, A2). A document
 * must be signed by the keys that the newest root requires. If only an earlier root accepts its signatures, it has *lapsed*,
 * unless a later root vouches for it by listing its hash.
 *
 * The cheap checks come first, because anyone can send a document: its size, then its structure and its fleet, and only then its
 * signatures.
 */

import { setBounded } from '../caches.ts'
import { type AnnexDocument, decode, encode, sha256 } from '../canonical-json.ts'
import { attempt, PlacedRefusal, Refusal } from '../errors.ts'
import type { Directive, Statement, StatementBody } from '../statements/statement.ts'
import { checkRequired } from '../unknown-fields.ts'
import type { Entry } from '../upgrade/manifest.ts'
import type { Acceptance } from '../upgrade/peer-rehearsal.ts'
import {
  acceptsSignatures,
  acceptsSigners,
  checkNext,
  checkSignatures,
  checkThreshold,
  countSignatures,
  hasRole,
  MAX_ROOT_BYTES,
  openRoot,
  type ParsedRoot,
  parseRoot,
  type RoleName
} from './root.ts'
import {
  COMMAND_PARSERS,
  type CommandBody,
  type CommandKind,
  type Envelope,
  parseAcceptance,
  parseDirective,
  parseEntry,
  parseStatement,
  parseTicket,
  readStoredManifest,
  splitStoredEntry,
  UPGRADE_FIELD
} from './signed-metadata.ts'
import type { Ticket } from './ticket.ts'

/** The size of the cache of verified entries, and of the cache of verified statements. */
const MAX_REMEMBERED = 512
/** The size of the cache of verified tickets. Each record contains one ticket, so the cache must be larger than a view. */
const MAX_TICKETS = 1024
/** The size limit for a file that contains all roots of a fleet. */
export const MAX_ROOTS_BYTES = 256 * MAX_ROOT_BYTES

/** The signatures of this many of the newest stored entries are verified, even if a later entry has signed their hashes. */
export const ALWAYS_VERIFIED = 64

/** What the stored entries that have been opened so far save the older ones. */
interface StoreOpening {
  /** The classes that have been parsed, as JSON. */
  classes: Map<string, string | undefined>
  /** Maps the hash of each authentic entry's parent to the root under which that entry is authentic. */
  parents: Map<string, ParsedRoot>
}

/** The kinds of statement that the `control` role may sign. */
const CONTROLS: ReadonlySet<StatementBody['what']> = new Set(['pause', 'resume', 'approve'])

/** What decides who may sign a document. A directive names its role, because a peer may not know its kind. */
export type SignedKind = StatementBody['what'] | 'upgrade' | 'accept' | `directive:${RoleName}`

export const signedKindOf = (body: CommandBody): SignedKind => ('role' in body ? `directive:${body.role}` : body.what)

const isDirective = (what: SignedKind): what is `directive:${RoleName}` => what.startsWith('directive:')

/** Returns the roles that may sign a command or release an upgrade. Any one of these roles is sufficient. */
export function rolesFor(what: SignedKind): RoleName[] {
  if (isDirective(what)) return [what.slice(what.indexOf(':') + 1) as RoleName]
  if (what === 'accept') return rolesFor('approve')
  if (what === 'upgrade') return ['targets']
  if (what === 'revoke') return ['admission']
  return CONTROLS.has(what) ? ['operator', 'control'] : ['operator']
}

export const rolesOf = (body: CommandBody): RoleName[] => rolesFor(signedKindOf(body))

/**
 * Verifies documents against a chain of roots. It is immutable, so the peers of one process can share it. Every method throws a
 * `Refusal` for a document that it rejects.
 */
export interface Trust {
  readonly fleet: string
  /** The newest root. */
  readonly root: ParsedRoot
  /** All roots, oldest first. */
  readonly roots: readonly ParsedRoot[]
  /** Returns a `Trust` that also has the given root. If the root is already known, it returns this instance. */
  withRoot(bytes: Uint8Array): Trust
  /** Verifies an entry. It is accepted if any root in the chain accepts its signatures, even if it has lapsed since. */
  openEntry(bytes: Uint8Array): Entry
  /**
   * Opens the entries in a peer's own store (SPEC T19). It takes a fraction of the time of `openEntry`, because a peer does
   * this for the whole upgrade log whenever it starts.
   * @param stored oldest first
   */
  openStoredEntries(stored: readonly Uint8Array[]): Entry[]
  openStatement(bytes: Uint8Array): Statement
  openAcceptance(text: string): Acceptance
  openDirective(text: string): Directive
  /**
   * Whether a document may be accepted and forwarded. That is the case if the newest root accepts its signatures, or if a root
   * vouches for it.
   */
  covers(topic: 'entry' | 'statement', bytes: Uint8Array): boolean
  /** Whether peers and clients need a ticket. */
  readonly isPrivate: boolean
  /** Verifies a ticket against the newest root. The ticket may still be expired or revoked. */
  openTicket(text: string): Ticket
  /** Whether an entry can no longer be injected, because the entry or the newest root has expired. */
  expired(bytes: Uint8Array, now: number): boolean
  /**
   * Counts the valid signatures, and returns the count with the role's threshold. It throws if a signature is invalid, but not
   * if there are too few signatures.
   */
  signatures(role: RoleName, envelope: Envelope<unknown>): { present: number; threshold: number }
}

/**
 * Caches results by the identity of the byte array. It also caches a limited number by content hash, because several peers send
 * the same document.
 */
function cacheByContent<Result extends { bytes: Uint8Array }>(): (bytes: Uint8Array, open: () => Result) => Result {
  const byIdentity = new WeakMap<Uint8Array, Result>()
  const byHash = new Map<string, Result>()
  return (bytes, open) => {
    const known = byIdentity.get(bytes)
    if (known !== undefined) return known
    const name = sha256(bytes)
    const result = byHash.get(name) ?? open()
    setBounded(byHash, name, result, MAX_REMEMBERED)
    byIdentity.set(bytes, result)
    byIdentity.set(result.bytes, result)
    return result
  }
}

/** @param bytes The first root of a fleet, or all of its roots as written by `encodeRoots`. */
export function openTrust(bytes: Uint8Array): Trust {
  if (bytes[0] !== '['.charCodeAt(0)) return new RootChain([openRoot(bytes)])
  const [first, ...others] = decode(bytes, MAX_ROOTS_BYTES, 'roots') as unknown[]
  const start = new RootChain([openRoot(encode(first ?? null))])
  return others.reduce((trust: Trust, root) => trust.withRoot(encode(root)), start)
}

export function encodeRoots({ roots }: Pick<Trust, 'roots'>): Uint8Array {
  return encode(roots.map(({ bytes }) => JSON.parse(new TextDecoder().decode(bytes))))
}

/**
 * A verified chain of roots, with caches of the documents that were checked against it. A new root creates a new chain, so the
 * caches never go stale.
 */
class RootChain implements Trust {
  readonly roots: readonly ParsedRoot[]
  readonly #cachedEntry = cacheByContent<Entry>()
  readonly #cachedStatement = cacheByContent<Statement>()
  /** Hashes that the roots vouch for. */
  readonly #vouched: ReadonlySet<string>
  readonly #expiries = new WeakMap<Entry, number>()
  readonly #lapsed = new WeakSet<Entry | Statement>()
  /** Verified tickets, keyed by their text. Every record of a peer carries the same ticket. */
  readonly #tickets = new Map<string, Ticket>()

  constructor(roots: readonly ParsedRoot[]) {
    this.roots = roots
    this.#vouched = new Set(
      roots.flatMap(({ rotation }) => [...(rotation?.entries ?? []), ...(rotation?.statements ?? [])])
    )
  }

  readonly openEntry = (bytes: Uint8Array): Entry => this.#cachedEntry(bytes, () => this.#entry(bytes))
  readonly openStatement = (bytes: Uint8Array): Statement => this.#cachedStatement(bytes, () => this.#statement(bytes))

  openStoredEntries(stored: readonly Uint8Array[]): Entry[] {
    const opening: StoreOpening = { classes: new Map(), parents: new Map() }
    const open = (bytes: Uint8Array, newer: number): Entry =>
      this.#cachedEntry(bytes, () => this.#storedEntry(bytes, opening, newer >= ALWAYS_VERIFIED) ?? this.#entry(bytes))
    return stored.toReversed().map(open).reverse()
  }

  get fleet(): string {
    return this.root.fleet
  }
  get root(): ParsedRoot {
    return this.roots.at(-1)!
  }

  covers(topic: 'entry' | 'statement', bytes: Uint8Array): boolean {
    // Nothing can have lapsed before the first rotation.
    if (this.roots.length === 1) return true
    return !this.#lapsed.has(topic === 'entry' ? this.openEntry(bytes) : this.openStatement(bytes))
  }

  expired(bytes: Uint8Array, now: number): boolean {
    return now >= Math.min(this.root.expires, this.#expiries.get(this.openEntry(bytes))!)
  }

  signatures(role: RoleName, envelope: Envelope<unknown>): { present: number; threshold: number } {
    checkSignatures([this.root], role, envelope.metadata, 'signatures')
    return countSignatures(this.root, role, envelope.metadata)
  }

  get isPrivate(): boolean {
    return this.root.isPrivate
  }

  openTicket(text: string): Ticket {
    const known = this.#tickets.get(text)
    if (known !== undefined) return known
    const found = parseTicket(new TextEncoder().encode(text))
    this.#checkFleet(found.content.fleet, 'ticket')
    if (!this.isPrivate)
      throw new Refusal('WrongSignature', 'ticket: this fleet is open and has no tickets', {
        fix: 'start the peer without a ticket'
      })
    checkThreshold(this.root, 'admission', found.metadata, 'ticket')
    checkRequired('this ticket', found.unknown)
    const ticket = { ...found.content, expires: found.expires, text }
    setBounded(this.#tickets, text, ticket, MAX_TICKETS)
    return ticket
  }

  openAcceptance(text: string): Acceptance {
    return this.#annexDocument(parseAcceptance(new TextEncoder().encode(text)), 'acceptance')
  }

  openDirective(text: string): Directive {
    return this.#annexDocument(parseDirective(new TextEncoder().encode(text)), 'directive')
  }

  #annexDocument<Body extends CommandBody>(found: Envelope<Body>, kind: CommandKind): AnnexDocument<Body> {
    const { hash, keys, content: body, bytes, unknown } = found
    this.#checkFleet(body.fleet, kind)
    const isLapsed = !this.#isCovered(rolesOf(body), found, kind)
    return { hash, keys, body, text: new TextDecoder().decode(bytes), isLapsed, ...(unknown && { unknown }) }
  }

  withRoot(bytes: Uint8Array): Trust {
    const next = parseRoot(bytes)
    const { version } = next
    this.#checkFleet(next.fleet, `root ${version}`)
    const newest = this.root.version
    const known = this.roots[version - 1]
    if (known?.hash === next.hash) return this
    if (version > newest + 1) {
      const text = `root ${version}: the newest known root is ${newest}`
      throw new Refusal('StaleParent', text, { fix: `provide root ${newest + 1} first` })
    }
    checkNext(this.roots[version - 2]!, next)
    if (known === undefined) return new RootChain([...this.roots, next])
    const text = `there are two roots with version ${version} (${known.hash.slice(0, 12)} and ${next.hash.slice(0, 12)}), and this peer keeps the first`
    throw new Refusal('Fork', text, { fix: 'the holders of the root keys must find out who signed the second root' })
  }

  #checkFleet(found: string, what: string): void {
    const { fleet } = this
    if (found === fleet) return
    const text = `it is for fleet ${found.slice(0, 16)}…, but this is fleet ${fleet.slice(0, 16)}…`
    throw new PlacedRefusal('WrongFleet', what, text, { fix: "create it again with this fleet's root.json" })
  }

  #entry(bytes: Uint8Array): Entry {
    const found = parseEntry(bytes)
    this.#checkFleet(found.content.fleet, 'entry')
    const isCovered = this.#isCovered(rolesFor('upgrade'), found, 'entry')
    const { version, parent } = found.content
    const entry = { version, parent, hash: found.hash, manifest: found.content, bytes: found.bytes }
    this.#expiries.set(entry, found.expires)
    if (!isCovered) this.#lapsed.add(entry)
    return entry
  }

  /**
   * Authenticates the stored bytes directly. If that fails, `#entry` decides, and explains any refusal.
   * @param isOld whether it is enough that an authentic entry names the hash of these bytes as its parent
   */
  #storedEntry(bytes: Uint8Array, { classes, parents }: StoreOpening, isOld: boolean): Entry | undefined {
    const found = splitStoredEntry(bytes)
    const content = found?.signed[UPGRADE_FIELD]
    if (found === undefined || content?.fleet !== this.fleet) return undefined
    const hash = sha256(found.message)
    const ofChild = isOld ? parents.get(hash) : undefined
    const root = this.roots.findLast((one) =>
      one === ofChild ? acceptsSigners(one, 'targets', found) : acceptsSignatures(one, 'targets', found)
    )
    if (root === undefined) return undefined
    const manifest = readStoredManifest(found, classes)
    if (manifest === undefined) return undefined
    parents.set(manifest.parent, root)
    const entry = { version: manifest.version, parent: manifest.parent, hash, manifest, bytes }
    this.#expiries.set(entry, Date.parse(found.signed.expires))
    if (root !== this.root && !this.#vouched.has(hash)) this.#lapsed.add(entry)
    return entry
  }

  #statement(bytes: Uint8Array): Statement {
    const found = parseStatement(bytes)
    this.#checkFleet(found.content.fleet, 'statement')
    const isCovered = this.#isCovered(rolesFor(found.content.what), found, 'statement')
    const { hash, keys, content, expires, unknown } = found
    const statement = { hash, keys, body: content, expires, bytes: found.bytes, ...(unknown && { unknown }) }
    if (!isCovered) this.#lapsed.add(statement)
    return statement
  }

  /** Returns false if a document has lapsed. @throws The newest root's Refusal, if no root in the chain accepts the document. */
  #isCovered(roles: readonly RoleName[], { metadata, hash }: Envelope<unknown>, what: string): boolean {
    const refusal = refusalBy(this.root, roles, metadata, what)
    if (refusal === undefined) return true
    if (this.#vouched.has(hash)) {
      // A root vouches for a document by its hash, which does not cover the signatures. Check them here, so that invalid
      // signatures do not spread with the document.
      const signers = Object.keys(metadata.signatures)
      const held = roles.find((role) => signers.some((id) => this.roots.some((root) => hasRole(root, role, id))))
      checkSignatures(this.roots, held ?? roles[0]!, metadata, what)
      return true
    }
    const earlier = this.roots.slice(0, -1)
    if (earlier.some((root) => refusalBy(root, roles, metadata, what) === undefined)) return false
    throw refusal
  }
}

/** Returns the reason why the newest root does not accept the signatures of a document, or undefined if it accepts them. */
export function refusalByNewestRoot(
  { root }: Trust,
  topic: 'entry' | CommandKind,
  bytes: Uint8Array
): Refusal | undefined {
  if (topic === 'entry') return refusalBy(root, rolesFor('upgrade'), parseEntry(bytes).metadata, topic)
  const { content, metadata } = COMMAND_PARSERS[topic](bytes)
  return refusalBy(root, rolesOf(content), metadata, topic)
}

/** Returns the reason why the signatures satisfy none of the roles, or undefined if they satisfy one. */
function refusalBy(
  root: ParsedRoot,
  roles: readonly RoleName[],
  metadata: Envelope<unknown>['metadata'],
  what: string
): Refusal | undefined {
  const ids = Object.keys(metadata.signatures)
  // If no role holds all the signing keys, the error is reported for the first role.
  const role = roles.find((one) => ids.length > 0 && ids.every((id) => hasRole(root, one, id))) ?? roles[0]!
  return attempt(() => void checkThreshold(root, role, metadata, what))
}
