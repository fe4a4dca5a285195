import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { Refusal } from '../../../../src/errors.ts'
import { FRESH_MS, LEASE_MS, OwnProcess } from '../../../../src/overlay/membership/duplicate-election.ts'
import { Inquiry } from '../../../../src/overlay/membership/duplicate-proof.ts'
import type { Attestation, AttestationForm } from '../../../../src/overlay/protocol/attestation.ts'
import { attestationForm } from '../../../../src/overlay/protocol/attestation-signing.ts'
import { Generator } from '../../../../src/prng.ts'
import { peerIdOf, privateKeyFromSeed } from '../../../../src/trust/keys.ts'

const FLEET = 'f'.repeat(64)
const SEED = new Uint8Array(32).fill(7)
const FORM = attestationForm(FLEET, SEED)
const PEER = peerIdOf(privateKeyFromSeed(SEED))
const MINUTE = 60_000

/** This form skips signatures, which are most of the cost. It is for tests with many attestations and no forgeries. */
const UNSIGNED: AttestationForm = {
  hash: FORM.hash,
  seal: (attestation) => new TextEncoder().encode(JSON.stringify(attestation)),
  open: (bytes) => {
    if (bytes[0] !== '{'.charCodeAt(0)) throw new Refusal('Malformed', 'a random text')
    return JSON.parse(new TextDecoder().decode(bytes))
  }
}

/** Processes are numbered in the order of their starts, from 1. */
class World {
  now = 10 * MINUTE
  readonly form: AttestationForm
  #drawn = 0
  #nonces = 0

  constructor(form = FORM) {
    this.form = form
  }

  /** @param memberMs how long the process has had neighbours @param numbers the first random numbers that the process draws */
  start(memberMs: number, numbers: string[] = [], gaveWay = false): Life {
    const draw = (): string => {
      this.#drawn += 1
      return (numbers.shift() ?? this.#drawn.toString(16)).padStart(16, '0')
    }
    const process = new OwnProcess({ peer: PEER, form: this.form, draw, hasYielded: gaveWay })
    const life = new Life(this, process, this.now - memberMs)
    process.addresses = [`/ip4/192.0.2.${this.#drawn}/tcp/4001`]
    process.onNeighboursChanged(true, 0)
    return life
  }

  nonce(): Uint8Array {
    this.#nonces += 1
    return new Uint8Array(createHash('sha256').update(`${this.#nonces}`).digest())
  }

  inquiry(): Inquiry {
    return new Inquiry(PEER, this.form, this.nonce())
  }

  inquire(...ways: [Life, Life]): Inquiry {
    const inquiry = this.inquiry()
    for (let { next } = inquiry; next !== undefined; next = inquiry.next)
      inquiry.receive(ways[next.way].attest(next.chain))
    return inquiry
  }
}

/** A process, and when it started. */
class Life {
  readonly process: OwnProcess
  readonly #world: World
  readonly #begun: number

  constructor(world: World, process: OwnProcess, begun: number) {
    this.#world = world
    this.process = process
    this.#begun = begun
  }

  attest(chain: readonly Uint8Array[]): Uint8Array {
    return this.process.attest(chain, this.#world.now - this.#begun)
  }
  get standing() {
    return this.process.status(this.#world.now - this.#begun)
  }
  get role() {
    return this.standing.role
  }
  get knows(): number {
    return this.standing.others.length
  }
}

describe('two processes with one identity (SPEC I)', () => {
  let world: World
  beforeEach(() => {
    world = new World()
  })

  it('I2: both learn of each other, and the one that was in the fleet longer stays, whichever is asked first', () => {
    for (const isOriginalFirst of [true, false]) {
      world = new World()
      const clone = world.start(5_000)
      const original = world.start(5 * MINUTE)
      const inquiry = world.inquire(...(isOriginalFirst ? ([original, clone] as const) : ([clone, original] as const)))
      const roles = inquiry.proof!.processes.map(({ role, addresses }) => [role, addresses[0]]).sort()
      assert.deepEqual(roles, [
        ['staying', '/ip4/192.0.2.2/tcp/4001'],
        ['stopped', '/ip4/192.0.2.1/tcp/4001']
      ])
      assert.equal(original.role, 'staying')
      assert.equal(clone.role, 'stopped')
      assert.deepEqual(original.standing.others[0]?.addresses, ['/ip4/192.0.2.1/tcp/4001'])
      assert.equal(original.standing.others[0]?.role, 'stopped')
      assert.deepEqual(clone.standing.others[0]?.addresses, ['/ip4/192.0.2.2/tcp/4001'])
    }
  })

  it('two connections to one process are recognised after three responses', () => {
    const only = world.start(MINUTE)
    assert.equal(world.inquire(only, only).proof, undefined)
    assert.equal(only.role, 'undecided')
    assert.equal(only.knows, 0)
  })

  it('a restart at any moment is not mistaken for two processes', () => {
    for (const restartAfter of [1, 2, 3, 4]) {
      world = new World()
      const before = world.start(MINUTE)
      const after = world.start(0)
      const inquiry = world.inquiry()
      // After the restart the old connection is dead, so both challenges go to the live process.
      for (let count = 1; inquiry.next !== undefined; count++)
        inquiry.receive((count <= restartAfter ? before : after).attest(inquiry.next.chain))
      assert.equal(inquiry.proof, undefined, `after answer ${restartAfter}`)
      assert.equal(after.knows, 0)
      assert.equal(after.role, 'undecided')
    }
  })

  it('I2: attestations that a neighbour stored from an earlier run prove nothing', () => {
    const before = world.start(MINUTE)
    const old = before.attest([world.nonce()])
    const after = world.start(0)
    const answer = after.attest([old])
    for (const chain of [[old], [answer, old], [old, answer], [old, old]]) after.attest(chain)
    assert.equal(after.knows, 0)
    const inquiry = world.inquiry()
    assert.throws(() => inquiry.receive(old), { name: 'Malformed' })
  })

  it('I2: a response from a process that has since exited proves nothing after half a minute', () => {
    const one = world.start(MINUTE)
    const other = world.start(0)
    const first = one.attest([world.nonce()])
    const second = other.attest([first])
    world.now += FRESH_MS + 1
    one.attest([first, second])
    assert.equal(one.knows, 0)
  })

  it('I2: attestations cannot be made without the key, and attestations from another fleet do not count', () => {
    const only = world.start(MINUTE)
    const mine = only.attest([world.nonce()])
    const attestation: Attestation = { ...FORM.open(mine), process: 'f'.repeat(16), over: FORM.hash(mine) }
    const forged = attestationForm(FLEET, new Uint8Array(32).fill(8)).seal(attestation)
    const foreign = attestationForm('0'.repeat(64), SEED).seal(attestation)
    const changed = FORM.seal(attestation)
    changed[changed.length - 3]! ^= 1
    for (const lie of [forged, foreign, changed, new Uint8Array(), new Uint8Array(5000)]) {
      only.attest([mine, lie])
      assert.throws(() => FORM.open(lie))
    }
    assert.equal(only.knows, 0)
    // The same content signed with the key: only another process can have made it.
    only.attest([mine, FORM.seal(attestation)])
    assert.equal(only.knows, 1)
  })

  it('a process recovers when the other process exits, unless it has stopped', () => {
    const original = world.start(5 * MINUTE)
    const clone = world.start(0)
    world.inquire(original, clone)
    world.now += LEASE_MS
    assert.equal(original.knows, 1)
    world.now += 1
    assert.equal(original.knows, 0)
    assert.equal(original.role, 'undecided')
    assert.equal(clone.role, 'stopped')
    // A restarted original learns that the other is still alive, and serves.
    const next = world.start(0)
    world.inquire(next, clone)
    assert.equal(next.knows, 1)
    assert.notEqual(next.role, 'stopped')
  })

  it('a process that was isolated for long yields to its replacement', () => {
    const isolated = world.start(9 * MINUTE)
    const replacement = world.start(6 * MINUTE)
    isolated.process.onNeighboursChanged(false, 3 * MINUTE)
    isolated.process.onNeighboursChanged(true, 9 * MINUTE)
    world.inquire(isolated, replacement)
    assert.deepEqual([isolated.role, replacement.role], ['stopped', 'staying'])
    // A short interruption, such as a change of networks, does not count.
    world = new World()
    const moving = world.start(9 * MINUTE)
    const clone = world.start(6 * MINUTE)
    moving.process.onNeighboursChanged(false, 8 * MINUTE)
    moving.process.onNeighboursChanged(true, 9 * MINUTE - 1)
    world.inquire(clone, moving)
    assert.deepEqual([moving.role, clone.role], ['staying', 'stopped'])
  })

  it('a copy that yielded once does so again, unless it has replaced the original since', () => {
    const copy = world.start(8 * MINUTE, [], true)
    const original = world.start(1)
    world.inquire(copy, original)
    assert.deepEqual([copy.role, original.role], ['stopped', 'staying'])
    world.now += 10 * MINUTE
    const replacement = world.start(11 * MINUTE, [], true)
    const returned = world.start(1)
    world.inquire(replacement, returned)
    assert.deepEqual([replacement.role, returned.role], ['staying', 'stopped'])
  })

  it('a snapshot that includes the memory of a running process counts as another process', () => {
    for (const saidSince of [0, 5]) {
      for (const isOriginalFirst of [true, false]) {
        world = new World()
        const original = world.start(MINUTE, ['1', 'a'])
        for (let count = 0; count < saidSince; count++) original.attest([world.nonce()])
        const restored = world.start(MINUTE, ['1', 'b'])
        const ways: [Life, Life] = isOriginalFirst ? [original, restored] : [restored, original]
        assert.ok(world.inquire(...ways).proof !== undefined)
        assert.deepEqual([original.role, restored.role].sort(), ['staying', 'stopped'])
      }
    }
  })

  it('I3: a process does not revoke a signed role while another one may rely on it', () => {
    const one = world.start(MINUTE)
    const ended = world.start(0)
    world.inquire(one, ended)
    world.now += LEASE_MS
    const other = world.start(MINUTE)
    const another = world.start(0)
    world.inquire(other, another)
    const asked = other.attest([world.nonce()])
    const stays = one.attest([asked])
    // The lease of the ended process has expired.
    world.now += 1
    const later = one.attest([world.nonce()])
    const alsoStays = other.attest([later])
    other.attest([asked, stays])
    one.attest([later, alsoStays])
    assert.deepEqual([one.role, other.role], ['staying', 'stopped'])
  })

  it('I3: exactly one of any number of processes stays, for any order of challenges, with lost and repeated responses @long', () => {
    for (let seed = 1; seed <= 300; seed++) {
      world = new World(UNSIGNED)
      const random = new Generator(seed)
      const count = 2 + random.below(3)
      // Many start at the same moment, so that their numbers decide.
      const lives = Array.from({ length: count }, () => world.start(random.pick([0, 0, 1, MINUTE])))
      random.shuffle(lives)
      const inquiries: { inquiry: Inquiry; ways: [Life, Life] }[] = []
      for (let step = 0; step < 300; step++) {
        world.now += random.chance(0.02) ? random.below(2 * LEASE_MS) : random.below(200)
        if (inquiries.length < 4) {
          const ways = random.sample(lives, 2) as [Life, Life]
          inquiries.push({ inquiry: world.inquiry(), ways })
        }
        const at = random.below(inquiries.length)
        const { inquiry, ways } = inquiries[at]!
        const { next } = inquiry
        if (next === undefined || random.chance(0.05)) inquiries.splice(at, 1)
        else {
          const answer = ways[next.way].attest(next.chain)
          if (random.chance(0.9)) inquiry.receive(answer)
        }
        assert.ok(
          lives.some(({ role }) => role !== 'stopped'),
          `seed ${seed}: all have stopped`
        )
      }
      for (const one of lives) for (const other of lives) if (one !== other) world.inquire(one, other)
      const roles = lives.map(({ role }) => role)
      assert.equal(roles.filter((role) => role !== 'stopped').length, 1, `seed ${seed}: ${roles.join()}`)
    }
  })
})
