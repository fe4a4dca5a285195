/**
 * SPEC E7, N27: both kinds of seats are sold on three real peers. The test upgrades, kills and freezes peers, loses a disk,
 * restores an old backup, and finally restores all members. No booking is lost, and no seat has two guests.
 */
import assert from 'node:assert/strict'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Client } from '../../../node/index.ts'
import { backUp } from '../../../node/platform/backups/backup.ts'
import { restore } from '../../../node/platform/backups/restore.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../harness/fleet.ts'

const GROUP = 'hall'
const GUESTS = 4
const SEATS = Array.from({ length: 12 }, (_, index) => `${index + 1}A`)
const UP_MS = 180_000
/** Guests pause between bookings unless the test is waiting for them, so that they leave CPU time for upgrades and restarts. */
const PAUSE_MS = 250

type Kind = 'Seats' | 'OwnedSeats'
type Seat = { guest: string; waiting: string[] }

/** Every guest books every seat, again and again. */
class Guests {
  /** The guests who got the response "booked", by kind and seat. */
  readonly booked: Map<string, Set<string>>
  /** Whether version 2 has been injected. */
  knowsNew = false
  readonly #client: Client
  readonly #kinds: readonly Kind[]
  readonly #round: number
  /** For each kind and guest, the number of bookings that the test is waiting for. */
  readonly #owed = new Map<string, number>()
  #isOver = false

  constructor(client: Client, kinds: readonly Kind[], earlier?: Guests) {
    this.#client = client
    this.#kinds = kinds
    this.booked = earlier?.booked ?? new Map()
    // Call ids contain the round, so each set of guests needs its own range of rounds.
    this.#round = earlier === undefined ? 0 : earlier.#round + 1_000_000
  }

  /** Keeps booking while `work` runs, and a little longer. */
  async during(work: () => Promise<void>): Promise<void> {
    const names = Array.from({ length: GUESTS }, (_, index) => `guest ${index}`)
    const booking = Promise.all(this.#kinds.flatMap((kind) => names.map((guest) => this.#run(kind, guest))))
    const worked = async () => {
      try {
        await this.goOn(this.booked.size === 0 ? SEATS.length : undefined)
        await work()
        await this.goOn()
      } finally {
        this.#isOver = true
      }
    }
    await Promise.all([booking, worked()])
  }

  /** Waits until every guest has made some more bookings of each kind. */
  async goOn(bookings = SEATS.length / 2): Promise<void> {
    for (const key of this.#owed.keys()) this.#owed.set(key, bookings)
    await until('bookings go on', () => [...this.#owed.values()].every((left) => left <= 0), UP_MS)
  }

  async assertKept(kind: Kind, peer?: string): Promise<void> {
    for (const seat of SEATS) {
      const sold = [...(this.booked.get(`${kind} ${seat}`) ?? [])]
      assert.equal(sold.length, 1, `${kind} ${seat} is sold to ${sold}`)
      const { guest, waiting } = (await this.#call(kind, 1, 'seat', [seat], undefined, peer)) as Seat
      assert.equal(guest, sold[0], `${kind} ${seat}`)
      assert.equal(new Set([guest, ...waiting]).size, GUESTS, `${kind} ${seat}: ${waiting}`)
    }
  }

  async #run(kind: Kind, guest: string): Promise<void> {
    const key = `${kind} ${guest}`
    this.#owed.set(key, 0)
    for (let call = 0; !this.#isOver; call++) {
      const round = this.#round + Math.floor(call / SEATS.length)
      const at = call % SEATS.length
      const isNew = kind === 'Seats' && this.knowsNew && (round + at) % 2 === 0
      await this.#book(kind, SEATS[at]!, guest, `${guest}/${round}`, isNew)
      this.#owed.set(key, this.#owed.get(key)! - 1)
      if (this.#owed.get(key)! < 0) await delay(PAUSE_MS)
    }
  }

  async #book(kind: Kind, seat: string, guest: string, id: string, isNew: boolean): Promise<void> {
    const answer = isNew
      ? await this.#call(kind, 2, 'reserve', [seat, { name: guest, guests: 2 }], `${id}/${seat}`)
      : await this.#call(kind, 1, 'book', [seat, guest], `${id}/${seat}`)
    const key = `${kind} ${seat}`
    if (answer === 'booked') this.booked.set(key, new Set([...(this.booked.get(key) ?? []), guest]))
    else assert.equal(answer, 'waiting')
  }

  /** Calls a method, and retries with the same id if the outcome is unknown. */
  async #call(kind: Kind, version: number, method: string, args: Value[], id?: string, peer?: string): Promise<Value> {
    const key = String(args[0])
    const to = peer !== undefined ? { peer } : { group: GROUP, ...(kind === 'Seats' ? {} : { key, roster: 1 }) }
    for (let tries = 0; ; tries++)
      try {
        const target = { to, timeoutMs: 10_000, ...(id === undefined ? {} : { id }) }
        return await this.#client.call({ class: kind, version, method, args, ...target })
      } catch (error) {
        const { name, message } = error as Error
        assert.ok(
          tries < 20 && ['Unavailable', 'OutcomeUnknown', 'DeadlineExceeded'].includes(name),
          `${name}: ${message}`
        )
      }
  }
}

describe('examples/seats on real peers', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofEachTest()

  it('no booking is lost and no seat is sold twice', async () => {
    const { processes, directory } = fleet
    await processes.spawnAll(['a', 'b', 'c'].map((name) => ({ name, group: GROUP, flags: ['--sandbox', 'none'] })))
    const [a, b, c] = fleet.daemons as [Daemon, Daemon, Daemon]
    const client = await fleet.client([a, b, c].flatMap(({ addresses }) => addresses))
    await fleet.rosters(client, 3)
    const allServe = (object: Kind, version: number) =>
      until(
        `${object} ${version} serves`,
        async () => allAt(await client.status(), object, version, 3),
        UP_MS,
        async () => (await client.status()).peers
      )
    await client.injectUpgrade(await fleet.pack('seats/v1'))
    await allServe('Seats', 1)
    await allServe('OwnedSeats', 1)
    const data = ({ name }: Daemon) => join(directory, name)
    /** Restarts a member and waits until it votes. Two members that both lack their newest state would wait for each other. */
    const restart = async (daemon: Daemon) => {
      const known = daemon.stderr.length
      await processes.restart(daemon)
      const votes = () => daemon.stderr.slice(known).some((line) => line.includes('newest state, and votes'))
      await until(`${daemon.name} votes`, votes, UP_MS, () => daemon.stderr.slice(known))
    }

    const say = () => undefined
    const backup = async ({ name }: Daemon, as: string) => {
      const to = join(directory, as)
      await backUp({ data: join(directory, name), to, release: '1', atMostMs: 10_000, say })
      return to
    }

    // Only members vote.
    const vote = { ask: 'bound', peer: a.peer, ballot: '000000000000001.000000.' }
    const asked = client.call({ class: 'Seats', version: 1, method: 'replicaVote', args: [vote], to: { peer: a.peer } })
    await assert.rejects(asked, { name: 'Forbidden' })

    const first = new Guests(client, ['Seats', 'OwnedSeats'])
    await first.during(async () => {
      await backup(a, 'older')
      await first.goOn()
      const upgrade = await fleet.pack('seats/v2')
      await client.injectUpgrade(upgrade)
      first.knowsNew = true
      // The default schedule would let the canary run for a minute. Members still upgrade one at a time.
      await client.injectStatement(fleet.statement({ what: 'hasten', target: upgrade.envelope.hash }))
      await allServe('Seats', 2)
      await first.goOn()
      // The frozen peer responds to nobody, and does not notice that time passes.
      b.process.kill('SIGSTOP')
      await delay(8_000)
      b.process.kill('SIGCONT')
      await first.goOn()
      await processes.stop(c)
      await delay(3_000)
      await restart(c)
    })
    await first.assertKept('Seats')
    await first.assertKept('OwnedSeats')

    // Seats with a single owner would be lost with the owner's disk. Replicated seats are recovered from the other members.
    const second = new Guests(client, ['Seats'], first)
    second.knowsNew = true
    await second.during(async () => {
      await processes.stop(a)
      await restore({ backup: join(directory, 'older'), data: data(a), replace: true, members: [], say })
      await restart(a)
      await allServe('Seats', 2)
      await second.goOn()
      await processes.stop(b)
      for (const name of await readdir(data(b)))
        if (name !== 'peer.key') await rm(join(data(b), name), { recursive: true })
      await restart(b)
      await allServe('Seats', 2)
    })
    for (const { peer } of [a, b, c]) await second.assertKept('Seats', peer)

    // Each backup lacks a later booking, which the next backup contains.
    const late = (at: number, method: string, ...args: Value[]) =>
      client.call({ class: 'Seats', version: 1, method, args: [`late ${at}`, ...args], to: { group: GROUP } })
    const third = new Guests(client, ['Seats'], second)
    third.knowsNew = true
    const backups: string[] = []
    await third.during(async () => {
      for (const [at, member] of [a, b, c].entries()) {
        backups.push(await backup(member, `of ${member.name}`))
        assert.equal(await late(at, 'book', 'ann'), 'booked')
        await third.goOn()
      }
    })
    for (const member of [a, b, c]) {
      await processes.stop(member)
      await rm(data(member), { recursive: true })
    }
    for (const [at, member] of [a, b, c].entries()) {
      const members = backups.filter((_, other) => other !== at)
      const { merged } = await restore({ backup: backups[at]!, data: data(member), replace: false, members, say })
      assert.equal(merged > 0, at < 2)
    }
    await Promise.all([a, b, c].map(restart))
    await allServe('Seats', 2)
    for (const { peer } of [a, b, c]) await third.assertKept('Seats', peer)
    const kept = await Promise.all([0, 1, 2].map((at) => late(at, 'seat')))
    assert.deepEqual(
      kept.map((seat) => (seat as Seat | null)?.guest),
      ['ann', 'ann', undefined]
    )
  })
})
