/**
 * Verifies received entries, statements, records and annexes before they are stored or forwarded (SPEC T, O6). Refusals are
 * returned instead of thrown, so that `Peer` can decide whether to blame the sender.
 *
 * A sender of malformed or wrongly signed data is disconnected. Data that is signed with replaced keys is ignored without
 * blame. A correctly signed entry that breaks a rule of the upgrade log raises an alarm.
 */
import { attempt, Refusal } from '../../errors.ts'
import { shortPeer } from '../../format.ts'
import { advise, option, step, upstart } from '../../remedy.ts'
import { refuseRemovedName, type Statement } from '../../statements/statement.ts'
import type { StatementSet } from '../../statements/statement-set.ts'
import { checkRequired } from '../../unknown-fields.ts'
import type { Entry, Manifest } from '../../upgrade/manifest.ts'
import { checkSchedules } from '../../upgrade/schedule-checks.ts'
import type { Topic, Trusted } from '../protocol/events.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isWrittenOff, type SignedRecord } from '../protocol/record.ts'
import { entryKey, statementKey } from '../protocol/snapshot.ts'
import type { PeerHistory } from './peer-history.ts'
import type { Roots } from './roots.ts'
import { type EncodedSighting, openSighting, type Sighting } from './sighting.ts'
import type { View } from './view.ts'

export type Ingested =
  | { what: 'new' | 'known' | 'orphan' }
  /** The data is signed by keys that the newest root no longer covers (SPEC T14). The sender may not know the newest root yet. */
  | { what: 'lapsed' }
  /** The record belongs to a peer that is not admitted, so it is not stored. */
  | { what: 'stranger' }
  /** The data is malformed or has a bad signature, which the sender should have noticed. */
  | { what: 'forged'; refusal: Refusal }
  /** The data is correctly signed, but violates a rule of the upgrade log. */
  | { what: 'unfit'; refusal: Refusal }

export class Ingest {
  readonly #context: PeerContext
  readonly #roots: Roots
  readonly #view: View
  readonly #history: PeerHistory

  constructor(context: PeerContext, roots: Roots, view: View, history: PeerHistory) {
    this.#context = context
    this.#roots = roots
    this.#view = view
    this.#history = history
  }

  receiveEntry(bytes: Uint8Array): Ingested {
    const opened = attempt(() => this.#trust.openEntry(bytes))
    if (opened instanceof Refusal) return { what: 'forged', refusal: opened }
    if (!this.#context.log.has(opened.hash) && !this.#trust.covers('entry', bytes)) return { what: 'lapsed' }
    return this.#addEntry(opened)
  }

  /**
   * Restores the stored entries and statements, even if they have lapsed (SPEC T14). An entry may replace entries that come
   * later in the list, so orphans are retried.
   */
  restore(entries: readonly Uint8Array[], statements: Parameters<StatementSet['restore']>[0]): void {
    let left = this.#trust.openStoredEntries?.(entries) ?? entries.map((bytes) => this.#trust.openEntry(bytes))
    for (let before = -1; before !== left.length;) {
      before = left.length
      left = left.filter((entry) => this.#addEntry(entry).what === 'orphan')
    }
    this.#context.statements.restore(statements, (bytes) => this.#trust.openStatement(bytes))
    for (const one of this.#context.statements.unreadable) this.#noteStatement(one)
  }

  receiveStatement(bytes: Uint8Array): Ingested {
    const opened = attempt(() => this.#trust.openStatement(bytes))
    if (opened instanceof Refusal) return { what: 'forged', refusal: opened }
    if (!this.#context.statements.has(opened.hash) && !this.#trust.covers('statement', bytes)) return { what: 'lapsed' }
    return this.#addStatement(opened)
  }

  /** The validator for gossipsub. `ignore` means that the data may be valid under another root, so the sender is not blamed (SPEC O27). */
  judge(topic: Topic, bytes: Uint8Array): 'accept' | 'ignore' | 'reject' {
    const open = () => (topic === 'entry' ? this.#trust.openEntry(bytes) : this.#trust.openStatement(bytes))
    const opened = attempt(open)
    if (opened instanceof Refusal) return opened.code === 'UnknownKey' ? 'ignore' : 'reject'
    return this.#trust.covers(topic, bytes) ? 'accept' : 'ignore'
  }

  get #trust(): Trusted {
    return this.#roots.trust
  }

  /** @param seenAt the time of the last reported sign of life from the record's peer */
  receiveRecord(bytes: Uint8Array, seenAt: number): Ingested & { signed?: SignedRecord } {
    const signed = attempt(() => this.#context.authority.openRecord(bytes))
    if (signed instanceof Refusal) return { what: 'forged', refusal: signed }
    // The sender is not to blame: peers receive revocations at different times, and their clocks differ.
    if (!this.#context.admission.covers(signed)) return { what: 'stranger' }
    if (!this.#view.put(signed, seenAt)) return { what: 'known', signed }
    if (signed.unknown !== undefined || this.#context.unreadable !== undefined) this.#noteRecord(signed)
    return { what: 'new', signed }
  }

  #noteRecord(record: SignedRecord): void {
    const { peer } = record.record
    this.#context.noteFields({
      key: peer,
      what: `the record of peer ${shortPeer(peer)}`,
      unknown: record.unknown,
      record
    })
  }

  #noteStatement({ hash, unknown }: Statement): void {
    if (unknown !== undefined) this.#context.noteFields({ key: hash, what: `statement ${hash.slice(0, 12)}`, unknown })
  }

  /**
   * Stores an annex if its peer's record is stored (SPEC O29). If schedules are waiting for that peer's traffic figures, the
   * result has `isAwaited` (S52).
   */
  receiveAnnex(bytes: Uint8Array): Ingested & { peer?: string; isAwaited?: boolean } {
    const signed = attempt(() => this.#context.authority.openAnnex(bytes))
    if (signed instanceof Refusal) return { what: 'forged', refusal: signed }
    const { peer, trafficRevision } = signed.annex
    const known = this.#view.annexes.get(peer)?.annex.trafficRevision
    if (!this.#view.putAnnex(signed)) return { what: 'known' }
    return { what: 'new', peer, isAwaited: trafficRevision !== undefined && trafficRevision !== known }
  }

  /** Verifies a sighting that another peer has stored. It is no sign of life, so it does not enter the view (SPEC S58). */
  receiveSighting(from: string, encoded: EncodedSighting): Ingested & { sighting?: Sighting } {
    const { authority, admission, statements } = this.#context
    const sighting = attempt(() => openSighting(authority, encoded))
    if (sighting instanceof Refusal) return { what: 'forged', refusal: sighting }
    // The sender vouches that it has stored the sighting while its host was a member, so the sender has to be one.
    const { record } = sighting.signed
    const sender = this.#view.get(from) ?? (record.peer === from ? record : undefined)
    if (sender !== undefined && isWrittenOff(sender, statements)) return { what: 'stranger' }
    return admission.hasCovered(sighting.signed) ? { what: 'new', sighting } : { what: 'stranger' }
  }

  /**
   * Checks whether an operator may inject an entry, without side effects. This is stricter than `receiveEntry`: the entry must
   * become the head of the upgrade log. Every refusal includes a fix.
   */
  checkEntry(bytes: Uint8Array): Entry | Refusal {
    const entry = attempt(() => this.#trust.openEntry(bytes))
    if (entry instanceof Refusal || this.#context.log.has(entry.hash)) return entry
    if (!this.#trust.covers('entry', bytes)) return this.#lapsed(`the entry of version ${entry.version}`)
    if (this.#trust.expired(bytes, this.#context.unixTime())) {
      return new Refusal(
        'Expired',
        `either the entry for version ${entry.version} or root ${this.#roots.head.version} has expired`,
        {
          fix: [
            option('repair', 'if the entry has expired', step('sign it again with a later expiry')),
            option(
              'repair',
              'if the root has expired',
              step('create the next root', upstart`root rotate --sign ROOTKEY`)
            )
          ]
        }
      )
    }
    const removed = this.#findRemovedClass(entry)
    if (removed !== undefined) return refuseRemovedName(removed)
    const leads = attempt(() => this.#context.log.wouldBecomeHead(entry))
    if (leads instanceof Refusal) return leads
    if (!leads) return this.#explainStale(entry)
    const scheduled = attempt(() => checkSchedules(entry.manifest, this.#ancestors(entry)))
    return scheduled instanceof Refusal ? scheduled : entry
  }

  /** Adds an operator's entry. Its bundle must already be complete on this peer. */
  injectEntry(bytes: Uint8Array): Entry | Refusal {
    const entry = this.checkEntry(bytes)
    if (entry instanceof Refusal) return entry
    const added = this.#addEntry(entry)
    return 'refusal' in added ? added.refusal : entry
  }

  /**
   * Returns a class of the entry whose service has been removed. A replacement has to list every class of the versions that it
   * replaces, so it passes if it does something for another class or for the log.
   */
  #findRemovedClass({ manifest }: Entry): string | undefined {
    const { log, removed } = this.#context
    const names = manifest.classes.map(({ from, to }) => from ?? to)
    const objectOf = (name: string): string =>
      [...log.schema.lineages].find(([, versions]) => versions.at(-1)!.className === name)?.[0] ?? name
    const gone = names.filter((name) => removed.has(objectOf(name)))
    const isNeeded = (manifest.replaces ?? []).length > 0 && (gone.length < names.length || log.fork.length > 0)
    return isNeeded ? undefined : gone[0]
  }

  #lapsed(what: string): Refusal {
    const text = `${what} is signed with keys of an earlier root, and root ${this.#roots.head.version} no longer accepts these keys`
    return new Refusal('Lapsed', text, { fix: 'create it again, and sign it with keys of the newest root' })
  }

  /** Returns the manifests of all ancestors of an entry, oldest first. */
  #ancestors(entry: Entry): Manifest[] {
    const ancestors: Manifest[] = []
    for (let one = this.#context.log.get(entry.parent); one !== undefined; one = this.#context.log.get(one.parent))
      ancestors.unshift(one.manifest)
    return ancestors
  }

  #explainStale(entry: Entry): Refusal {
    const { head, fork } = this.#context.log
    const on = `version ${entry.version} was packed on ${entry.parent.slice(0, 12)}, but `
    const unknown = entry.manifest.replaces?.find((hash) => !this.#context.log.has(hash))
    if (unknown !== undefined) {
      const text = `version ${entry.version} replaces entry ${unknown.slice(0, 12)}, which is not known here`
      return new Refusal('StaleParent', text, { fix: 'inject the upgrade at a peer that knows the replaced entry' })
    }
    if (fork.length > 0) {
      const branches = fork.map((one) => one.hash.slice(0, 12)).join(' and ')
      const text = `${on}the upgrade log forks into ${branches} at version ${fork[0]!.version}`
      return new Refusal('StaleParent', text, { fix: 'on either branch, pack an upgrade that replaces both entries' })
    }
    const newest = `the newest entry is version ${head.version} (${head.hash.slice(0, 12)})`
    const fix =
      entry.version > head.version + 1
        ? `inject version ${head.version + 1} first`
        : `pack it again as version ${head.version + 1}, on top of the newest entry`
    const text = `${on}${newest}`
    return new Refusal('StaleParent', text, { fix })
  }

  injectStatement(bytes: Uint8Array): Statement | Refusal {
    const statement = attempt(() => this.#trust.openStatement(bytes))
    if (statement instanceof Refusal) return statement
    // Refuse the statement even if this peer already has it, because other peers would not accept it.
    if (!this.#trust.covers('statement', bytes)) return this.#lapsed('the statement')
    const tooOld = attempt(() => checkRequired('this statement', statement.unknown))
    if (tooOld instanceof Refusal) return tooOld
    const { body } = statement
    if (body.what === 'pause' && statement.expires <= this.#context.unixTime())
      return new Refusal('Expired', 'the pause has expired', { fix: 'sign a new pause' })
    if (body.what === 'pause' && this.#context.statements.lifted(statement.hash))
      return new Refusal('Expired', 'this pause was already lifted, and cannot be used again', {
        fix: 'sign a new pause'
      })
    if (this.#context.statements.has(statement.hash)) return statement
    if (body.what === 'roster') {
      const newest = this.#context.statements.newestRoster(body.group)
      if (body.number !== newest + 1) {
        return new Refusal(
          'StaleParent',
          `roster ${body.number} of group ${body.group}: the newest roster on this peer is ${newest}`,
          { fix: `sign roster ${newest + 1}` }
        )
      }
    }
    if (body.what === 'resume' && this.#context.statements.get(body.lifts)?.body.what !== 'pause') {
      return new Refusal('Malformed', `no pause ${body.lifts.slice(0, 12)} is known here`, {
        fix: advise('inspect', 'look up the hash of the pause', upstart`status --verbose`)
      })
    }
    const added = this.#addStatement(statement)
    return 'refusal' in added ? added.refusal : statement
  }

  #addEntry(entry: Entry): Ingested {
    const addition = attempt(() => this.#context.log.add(entry))
    if (addition instanceof Refusal) return { what: 'unfit', refusal: addition }
    if (addition === 'known' || addition === 'orphan') return { what: addition }
    this.#context.report('signed')
    this.#context.outbox.persist(entryKey(entry), entry.bytes)
    this.#history.addReceived(entry.hash)
    if (addition === 'fork') {
      const text = `two upgrades of version ${entry.version} have the same parent; peers that run neither of them wait until an upgrade replaces both`
      this.#context.outbox.alarm('Fork', text)
    }
    return { what: 'new' }
  }

  #addStatement(statement: Statement): Ingested {
    const addition = this.#context.statements.add(statement)
    if (addition === 'known') return { what: 'known' }
    this.#noteStatement(statement)
    // The first roster of a group matters only to its members, so it wakes no component on other peers.
    const { body } = statement
    const { group, statements } = this.#context
    const isForeign = body.what === 'roster' && body.group !== group && statements.newestRoster(body.group) === 1
    if (!isForeign) this.#context.report('signed')
    this.#context.outbox.persist(statementKey(statement.hash), statement.bytes)
    this.#history.addReceived(statement.hash)
    if (statement.body.what === 'leave' || statement.body.what === 'exclude') this.#view.onWrittenOff()
    if (addition === 'equivocation') {
      const text = `key ${statement.keys.join()} signed two different statements with sequence ${statement.body.sequence}; the more cautious statement applies`
      this.#context.outbox.alarm('Equivocation', text)
    }
    return { what: 'new' }
  }
}
