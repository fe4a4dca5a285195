import assert from 'node:assert/strict'
import { manual } from '../../../../../src/schedule/dsl.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const HELD = { when: manual(), constraints: [] }
const HOUR_MS = 3_600_000
/** No pause expires while a new peer waits for the time of a neighbour (S27). */
const CLOCK_WAIT_MS = 60_000

/** A peer that runs version 1 of a service file. */
class ReleasePeer extends LonePeer {
  constructor() {
    super()
    this.installed()
    this.isRelease = true
  }

  /** Plays the host until it has nothing to do, and returns the versions that it has served. */
  settle(): number[] {
    const served: number[] = []
    for (let next = this.commands[0]; next !== undefined; next = this.commands[0]) {
      if (next.command === 'serve') served.push(this.peer.queries.objects.get(OBJECT)!.state.current!.version)
      this.answerNext()
    }
    return served
  }

  release(count: number): void {
    for (let at = 0; at < count; at++) {
      this.inject()
      this.settle()
    }
  }

  /** Returns how long the peer would leave its objects alone if no event came. */
  untilObjectsRun(): number {
    return this.peer.plannedRuns['objects']! - this.now
  }

  get stored(): number[] {
    const isStored = ({ manifest }: Entry): boolean => this.peer.queries.pieces.hasPieces(manifest.bundle.sha256)
    return this.world.entries.filter(isStored).map(({ version }) => version)
  }

  makeRoom(isUploaded = true): boolean {
    const effects = this.step({ type: 'make-room', request: 1, bundle: 'f'.repeat(64), isUploaded })
    return effects.find((one) => one.type === 'answer')!.ok
  }
}

describe('a peer and the releases of a service file (SPEC L26, B1, B2)', () => {
  it('L26: a peer that is behind installs only the newest release', () => {
    const peer = new ReleasePeer()
    for (let count = 0; count < 20; count++) peer.inject(HELD)
    peer.inject()
    assert.deepEqual(peer.settle(), [22])
  })

  it('L26: a peer skips a release that has failed on it', () => {
    const peer = new ReleasePeer()
    peer.failing.add(2)
    peer.release(2)
    assert.equal(peer.peer.queries.objects.get(OBJECT)?.state.current?.version, 3)
  })

  it('L26: a peer does not skip a hand-written migration', () => {
    const peer = new ReleasePeer()
    const first = peer.inject(HELD)
    peer.isRelease = false
    peer.inject()
    peer.isRelease = true
    peer.inject()
    peer.inject()
    assert.deepEqual(peer.settle(), [])
    peer.state({ what: 'approve', target: first.hash })
    assert.deepEqual(peer.settle(), [2, 3, 5])
  })

  for (const what of ['pause', 'abort'] as const)
    it(`L26: a peer does not get around the ${what} of a release`, () => {
      const peer = new ReleasePeer()
      peer.state({ what, target: peer.inject(HELD).hash })
      peer.inject()
      assert.deepEqual(peer.settle(), [])
    })

  it('L26, M76: a peer skips a release once its pause has expired, although another pause still holds', () => {
    const peer = new ReleasePeer()
    peer.passes(CLOCK_WAIT_MS)
    peer.state({ what: 'pause', target: null }, 3 * HOUR_MS)
    peer.state({ what: 'pause', target: peer.inject().hash }, HOUR_MS)
    peer.inject()
    const target = (): number | undefined => peer.peer.queries.objects.get(OBJECT)?.record().target
    // The running release has a timer of its own until it has served for a minute (L52).
    peer.passes(60_000)
    assert.equal(target(), 2)
    assert.equal(peer.untilObjectsRun(), HOUR_MS - 60_000)
    peer.passes(HOUR_MS)
    assert.equal(target(), 3)
  })

  it('L26, M76: a peer skips a release that has failed on it once the pause of that release has expired', () => {
    const peer = new ReleasePeer()
    peer.failing.add(2)
    peer.release(1)
    peer.passes(CLOCK_WAIT_MS)
    peer.state({ what: 'pause', target: peer.world.entries[1]!.hash }, HOUR_MS)
    peer.inject()
    assert.deepEqual(peer.settle(), [])
    assert.equal(peer.untilObjectsRun(), HOUR_MS)
    peer.passes(HOUR_MS)
    assert.deepEqual(peer.settle(), [3])
  })

  it('B1, B2: only the first version and the newest five releases stay, and clients of all versions are served', () => {
    const peer = new ReleasePeer()
    peer.release(9)
    peer.passes(HOUR_MS)
    assert.deepEqual(peer.stored, [1, 6, 7, 8, 9, 10])
    assert.equal(peer.peer.queries.objects.get(OBJECT)?.pastOf(10).length, 9)
  })

  it('B1: an upload that does not fit evicts unneeded bundles, then copies, and never the running version', () => {
    const peer = new ReleasePeer()
    peer.release(3)
    assert.deepEqual([peer.makeRoom(false), peer.makeRoom(false), peer.stored], [true, false, [1, 3, 4]])
    assert.deepEqual([peer.makeRoom(), peer.stored], [true, [3, 4]])
    assert.deepEqual([peer.makeRoom(), peer.makeRoom(), peer.stored], [true, false, [4]])
  })
})
