/**
 * Notices that a peer runs on an older copy of its data directory, as after the return to a snapshot. A record cannot
 * show that, because each start takes a higher incarnation from the clock, and a write changes no record.
 *
 * 1. At each start, and while its objects write, a peer stores a rising mark and then publishes it. A mark is a Unix time in
 *    milliseconds, but only its order matters.
 * 2. The peer also publishes its gaps. A gap lies between the mark that a start has found on the disk and the first mark of that start.
 * 3. A neighbour that has seen a mark within a gap says so. The disk has forgotten that mark, and whatever else was written then.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import { type DiskMark, MAX_FORGOTTEN, MAX_GAPS } from '../../../../src/overlay/protocol/annex-reports.ts'

const MAX_WITNESSED = 64
/** Every mark is sent to all peers, so the interval grows once a peer knows more than this many. */
const SMALL_FLEET = 10
/** A mark this far ahead of the clock is not that of a clone which is running now. */
const AHEAD_MS = 60_000

export interface StoredMarks {
  own: DiskMark
  /** The last mark of each recent neighbour. */
  seen: [peer: string, { mark: number; incarnation: number }][]
}

export interface DiskMarksInit {
  core: Pick<PeerQueries, 'id' | 'neighbours' | 'view' | 'annexOf' | 'duplicates'>
  stored: StoredMarks | undefined
  /** When the operator was last told of a restore, or 0. */
  restoredAt: number
  /** The least time between two marks, in milliseconds. */
  intervalMs: number
  now(): number
  /** Returns a value that changes when an object writes. */
  activity(): string
  /** These two return false if the disk has refused the write. `mark` is the last one that the older copy has. */
  store(marks: StoredMarks): boolean
  wentBack(mark: number): boolean
}

const findGap = ({ gaps }: DiskMark, mark: number) => gaps.find(([from, to]) => from < mark && mark < to)

export class DiskMarks {
  readonly #init: DiskMarksInit
  readonly #seen: Map<string, StoredMarks['seen'][number][1]>
  #own: DiskMark
  /** Only a mark that is durable is published. */
  #durable: DiskMark | undefined
  #hasSeenMore = false
  #activity = ''
  #checkedAt = 0
  #polledAt: number
  /** Set when a later record of this very process has arrived, until it is clear that no clone has signed it. */
  #overtaken: { at: number; mark: number } | undefined
  #hadDuplicate = false

  constructor(init: DiskMarksInit) {
    this.#init = init
    this.#polledAt = init.now()
    this.#seen = new Map(init.stored?.seen)
    const { mark: found = 0, gaps = [] } = init.stored?.own ?? {}
    const mark = Math.max(found + 1, Math.floor(init.now()))
    this.#own = {
      mark,
      gaps: init.restoredAt > found ? [] : [...gaps, [found, mark] as [number, number]].slice(-MAX_GAPS)
    }
  }

  /** Called when a record with this peer's key arrives that this process has not signed. A snapshot may include the memory. */
  onContested(isOwnIncarnation: boolean): void {
    if (isOwnIncarnation) this.#overtaken ??= { at: this.#init.now(), mark: this.#own.mark }
    // The marks of a clone must not fall into the next gap.
    this.#activity = ''
  }

  poll(): Pick<AnnexFields, 'disk' | 'forgotten'> {
    const { core, now, intervalMs, activity, store } = this.#init
    const peers = core.view.all().map(({ record }) => record.peer)
    // A snapshot may have taken the clock back too, in which case the forgotten marks lie in the time that its correction skips.
    if (now() - this.#polledAt > AHEAD_MS && now() > this.#own.mark)
      this.#advance(0, [...this.#own.gaps, [this.#own.mark, Math.floor(now())] as [number, number]].slice(-MAX_GAPS))
    this.#polledAt = now()
    const forgotten = this.#witness()
    this.#readClaims(peers)
    const isDue = Math.abs(now() - this.#checkedAt) >= intervalMs * Math.max(1, peers.length / SMALL_FLEET)
    if (isDue) {
      const present = activity()
      if (present !== this.#activity) this.#advance(0)
      this.#activity = present
      this.#checkedAt = now()
    }
    if (
      (this.#own !== this.#durable || (isDue && this.#hasSeenMore)) &&
      store({ own: this.#own, seen: [...this.#seen] })
    ) {
      this.#durable = this.#own
      this.#hasSeenMore = false
    }
    return { disk: this.#durable, forgotten: forgotten.length === 0 ? undefined : forgotten.slice(0, MAX_FORGOTTEN) }
  }

  #advance(beyond: number, gaps = this.#own.gaps): void {
    this.#own = { mark: Math.max(this.#own.mark + 1, beyond + 1, Math.ceil(this.#init.now())), gaps }
  }

  /** Remembers the marks of neighbours, and returns those that their disks have forgotten. */
  #witness(): { peer: string; mark: number }[] {
    const { core } = this.#init
    const forgotten: { peer: string; mark: number }[] = []
    for (const peer of new Set([...this.#seen.keys(), ...core.neighbours.all()])) {
      const { disk } = core.annexOf(peer)
      const incarnation = core.view.get(peer)?.incarnation
      const seen = this.#seen.get(peer)
      if (disk === undefined || incarnation === undefined) continue
      // The clock of a host may have gone back with its disk.
      if (seen && (findGap(disk, seen.mark) || (incarnation > seen.incarnation && disk.mark < seen.mark)))
        forgotten.push({ peer, mark: seen.mark })
      else if (disk.mark > (seen?.mark ?? 0)) {
        this.#seen.delete(peer)
        this.#seen.set(peer, { mark: disk.mark, incarnation })
        this.#hasSeenMore = true
      }
    }
    for (const peer of [...this.#seen.keys()].slice(0, -MAX_WITNESSED)) this.#seen.delete(peer)
    return forgotten
  }

  /** A claim that has been reported is ended by the removal of its gap, so that the operator can dismiss the problem. */
  #readClaims(peers: readonly string[]): void {
    const { core, now, intervalMs, wentBack } = this.#init
    this.#hadDuplicate ||= core.duplicates !== undefined
    for (const { peer, mark } of peers.flatMap((one) => core.annexOf(one).forgotten ?? [])) {
      if (peer !== core.id) continue
      const isAhead = !this.#hadDuplicate && mark > Math.max(this.#own.mark, now() + AHEAD_MS)
      const gap = isAhead ? this.#own.gaps.at(-1) : findGap(this.#own, mark)
      if (gap !== undefined && wentBack(gap[0])) this.#advance(mark, [])
    }
    const overtaken = this.#overtaken
    if (overtaken === undefined || now() - overtaken.at < intervalMs) return
    if (!this.#hadDuplicate && !wentBack(overtaken.mark)) return
    this.#overtaken = undefined
    this.#advance(0)
  }
}
