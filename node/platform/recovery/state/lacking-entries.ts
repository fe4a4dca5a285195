/** Finds the entries and fields that the store of a class lacks of an earlier one, and puts them back (SPEC L57). */
import { join } from 'node:path'
import type { Value } from '../../../../src/versions/author-api.ts'
import { decodeStored } from '../../../base/encoding/value-codec.ts'
import { ObjectState, STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { StoredState } from '../../../library/forms/link-state.ts'
import type { Gap } from '../../rehearsal/report.ts'
import { fieldPath, prefixOf, ROOT } from '../../rehearsal/responses/fields.ts'
import { visitChangedEntries } from '../../rehearsal/state/compared-entries.ts'
import { type Inventory, openCopy, ownEntries } from '../../rehearsal/state/inventory.ts'
import { Tally } from '../../rehearsal/state/tally.ts'
import { type Pair, valuesOf } from './blanked-values.ts'
import { type Lacks, namesOf } from './lacks.ts'
import { type Decide, mergeValues, noting, type Place, returning } from './merged-values.ts'
import { Doubts, resemble } from './reused-ids.ts'

/** Keys without a separator have the empty prefix, which this pattern selects. */
const subjectOf = (prefix: string): string => prefix || '*'

function placeOf(key: string): Place {
  const subject = subjectOf(prefixOf(key))
  return { unit: 'entry', subject, name: key, names: [subject, ...namesOf(key)] }
}

/** A key that ends with a number, such as `note/7` or `note-7`. A random key may merely end with digits. */
const NUMBERED = /^((?:.*[/:])?\D*)(\d+)$/s

type Read = (key: string) => Value

export class LackingEntries {
  readonly #lacks: Lacks
  readonly #earlier: Inventory
  readonly #since: string | undefined
  /** The keys of which something is to be put back. */
  readonly #due: string[] = []
  /** The numbers that later entries may have taken, by the part of the keys before them. */
  readonly #doubts = new Map<string, Doubts>()

  /** @param since the directory of the state of `unchangedSince` */
  constructor(lacks: Lacks, earlier: Inventory, since: string | undefined) {
    this.#lacks = lacks
    this.#earlier = earlier
    this.#since = since
  }

  survey(present: Inventory): Gap[] {
    this.#matchKeys()
    const sizes = this.#earlier.collections.filter(({ unit }) => unit === 'entry')
    if (sizes.length === 0) return []
    using stores = new DisposableStack()
    const merge = this.#openMerging(stores, this.#open(stores, present.directory))
    const tally = new Tally(this.#earlier, 'entry')
    visitChangedEntries(this.#earlier, present, tally, ({ key }) => {
      if (merge(key, noting(this.#lacks, placeOf(key))) !== undefined) this.#due.push(key)
    })
    for (const lack of this.#lacks.all.filter(({ unit }) => unit === 'entry'))
      lack.of = sizes.find(({ name }) => subjectOf(name) === lack.subject)?.count ?? 0
    return tally.outcome.gaps
  }

  /** Returns one in `stride` of the earlier entries of a prefix that still exist. */
  sample(present: string, subject: string, stride: number): Pair[] {
    using stores = new DisposableStack()
    const readEarlier = this.#open(stores, this.#earlier.directory)
    const readPresent = this.#open(stores, present)
    const database = stores.use(openCopy(this.#earlier.locate(join(this.#earlier.directory, STATE_FILE))))
    const query = database.prepare(`SELECT key FROM entry x WHERE ${ownEntries('x')} AND random() % ${stride} = 0`)
    const keys = query.iterate().map(({ key }) => String(key))
    const own = [...keys.filter((key) => placeOf(key).subject === subject)]
    return own.flatMap((key) => {
      const now = readPresent(key)
      return now === undefined ? [] : { was: valuesOf(readEarlier(key)), now: valuesOf(now) }
    })
  }

  /** @param version the version whose state it is */
  putBack(directory: string, version: number): void {
    if (this.#due.length === 0) return
    using stores = new DisposableStack()
    const store = stores.use(new ObjectState(directory))
    const state = new StoredState(store.space('object'), version)
    // As after a write of the class's `start`, the adapters catch up when they next read the entry.
    state.isUnseen = true
    const merge = this.#openMerging(stores, state.get)
    store.begin()
    for (const key of this.#due) {
      const changed = merge(key, returning(this.#lacks, placeOf(key)))
      if (changed !== undefined) state.put(changed.key, changed.value)
    }
    store.commit()
    store.close()
  }

  #matchKeys(): void {
    using database = openCopy(this.#earlier.locate(join(this.#earlier.directory, STATE_FILE)))
    for (const { key } of database.prepare(`SELECT key FROM entry WHERE ${ownEntries('entry')}`).iterate()) {
      if (this.#lacks.unmatched.size === 0) return
      this.#lacks.know(placeOf(String(key)).names)
    }
  }

  #open(stores: DisposableStack, directory: string): Read {
    const database = stores.use(openCopy(this.#earlier.locate(join(directory, STATE_FILE))))
    const query = database.prepare("SELECT value FROM entry WHERE space = 'object' AND key = ?")
    return (key) => {
      const value = query.get(key)?.['value']
      return value === undefined ? undefined : decodeStored(value as Uint8Array)
    }
  }

  #isDoubtful(key: string, readEarlier: Read, readPresent: Read, listEndings: (stem: string) => string[]): boolean {
    const [, stem, id] = NUMBERED.exec(key) ?? []
    if (stem === undefined || this.#lacks.selection.ids === 'same') return false
    const { names } = placeOf(key)
    const isEvidence = (field: string): boolean => this.#lacks.isEvidence(names, fieldPath(ROOT, field))
    const compare = (one: string) => resemble(readEarlier(stem + one), readPresent(stem + one), isEvidence)
    const doubts = this.#doubts.getOrInsertComputed(stem, () => new Doubts(listEndings(stem), compare))
    return doubts.has(id!, readPresent(key) === undefined ? 'missing' : compare(id!))
  }

  /** The function returns what an earlier entry makes of the present one, or undefined if that stays as it is. */
  #openMerging(stores: DisposableStack, readPresent: Read) {
    const readEarlier = this.#open(stores, this.#earlier.directory)
    const readSince = this.#since === undefined ? undefined : this.#open(stores, this.#since)
    const store = stores.use(openCopy(this.#earlier.locate(join(this.#earlier.directory, STATE_FILE))))
    const numbered = store.prepare(
      "SELECT key FROM entry WHERE space = 'object' AND key >= ?1 || '0' AND key < ?1 || ':'"
    )
    const listEndings = (stem: string): string[] => numbered.all(stem).map(({ key }) => String(key).slice(stem.length))
    const readRenamed: Read = (key) => readPresent(this.#lacks.findRenamed(key) ?? key)
    // A repeated migration has no later writes, so an entry that resembles its result is the same one.
    const readKnown = this.#lacks.selection.damagedBy === undefined ? readEarlier : readSince!
    return (earlierKey: string, decide: Decide): { key: string; value: Value } | undefined => {
      const key = this.#lacks.findRenamed(earlierKey) ?? earlierKey
      const was = readEarlier(earlierKey)
      const now = readPresent(key)
      const since = readSince === undefined ? now : readSince(key)
      const isDoubtful = this.#isDoubtful(earlierKey, readKnown, readRenamed, listEndings)
      if (now === undefined) {
        const doubt = isDoubtful ? 'doubtful' : undefined
        const stays = since === undefined ? doubt : 'edited'
        const isTaken = decide({ field: undefined, kind: 'missing', stays, describe: () => 'it is missing' })
        return isTaken ? { key, value: was } : undefined
      }
      const value = mergeValues({ was, now, since, isDoubtful }, this.#lacks, placeOf(earlierKey), decide) as Value
      return value === now ? undefined : { key, value }
    }
  }
}
