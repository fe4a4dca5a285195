/** Halted versions on simulated hosts that are all switched off for a night (SPEC S58). All times are virtual. */
import assert from 'node:assert/strict'
import type { Machine } from '../../sim/machine/machine.ts'
import { storedObject } from '../../sim/machine/observer.ts'
import { EPOCH_MS, type UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { discardDamaged, REPORT_KEYS } from '../../src/overlay/protocol/snapshot.ts'
import { guard, canary as oneCanary } from '../../src/schedule/dsl.ts'
import type { StatementBody } from '../../src/statements/statement.ts'
import { MINUTE_MS, releasedAt, Tills } from './tills.ts'

const OBJECT = 'Thingv1'
/** After this long, the default schedule no longer waits for its canaries. */
const LONG_MS = 45 * MINUTE_MS
const CRASHING = { names: ['jobs'], crashes: 2, reason: 'the worker jobs: it exited with code 1' }

const attemptOn = (host: Machine): number => storedObject(host, OBJECT)!.current!.attempt
const measure = (host: Machine, calls: number, failed: number): void =>
  host.onEvent({ type: 'measured', object: OBJECT, attempt: attemptOn(host), calls, failed })
const reportWorkers = (host: Machine, crashing: typeof CRASHING | undefined): void =>
  host.onEvent({ type: 'workers', object: OBJECT, version: 2, crashing })
const listStored = (host: Machine): string[] =>
  [...host.durable.keys()].filter((key) => REPORT_KEYS.some((prefix) => key.startsWith(prefix)))
const countStored = (host: Machine): number => listStored(host).length

/** Does what a daemon does at its start if the reports do not match their checksums. */
function damageReports(host: Machine): void {
  const peer = host.peer as Peer
  const change = discardDamaged(listStored(host), peer.queries.timeAt(peer.queries.now))
  host.crash()
  for (const key of change.delete) host.disk.delete(key)
  for (const [key, value] of change.put) host.disk.set(key, value)
}

const GUARDED = {
  when: oneCanary({ count: 1, soak: '5m' }),
  constraints: [guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })]
}

interface Fault {
  release?: Partial<UpgradeAction>
  cause?(canary: Machine): void
}

const FAULTS = {
  'a failed start': { release: { broken: 1 } },
  'a failed start without a guard': {
    release: { broken: 1, schedule: { when: oneCanary({ count: 1, soak: '1m' }), constraints: [] } }
  },
  'a class that fails to start': { release: { isRelease: false, broken: 1, schedule: GUARDED } },
  'a class whose calls fail': {
    release: { isRelease: false, schedule: GUARDED },
    cause: (canary) => measure(canary, 50, 50)
  },
  'a crashing worker': { cause: (canary) => reportWorkers(canary, CRASHING) },
  'failing requests': { cause: (canary) => measure(canary, 50, 50) }
} satisfies Record<string, Fault>

/** Halts version 2 and switches all hosts off. The host `unaware` has been off since before the release. */
function haltAndClose({ release = {}, cause }: Fault, later: Partial<UpgradeAction>[] = []) {
  const tills = new Tills(4, [release, ...later], { writesPerSecond: 0, groupSize: 4 })
  const [canary, witness, other, unaware] = tills.rank(2) as [Machine, Machine, Machine, Machine]
  const pass = (ms: number): void => tills.advance(tills.now + ms)
  unaware.crash()
  tills.until(releasedAt(2) + 10_000, () => canary.objects[OBJECT]!.phase === 'waiting')
  canary.backUp()
  tills.advance(releasedAt(2) + 45_000)
  cause?.(canary)
  pass(MINUTE_MS)
  for (const host of tills.online) host.crash()
  const open = (...hosts: Machine[]): void => {
    for (const host of hosts) host.boot()
    pass(LONG_MS)
  }
  const command = (said: object): void => {
    const { world } = tills.simulator
    const body = {
      format: 1,
      fleet: world.fleet,
      sequence: Math.round(1000 * (EPOCH_MS + tills.now)),
      note: '',
      ...said
    } as StatementBody
    witness.onEvent({
      type: 'published',
      from: other.id,
      topic: 'statement',
      bytes: world.makeStatement(body, 4e12).bytes
    })
    pass(LONG_MS)
  }
  const retry = (): void => command({ what: 'retry', target: tills.simulator.world.entries[1]!.hash, peer: null })
  const countTries = (): number => tills.listTries(2).length
  assert.equal(countTries(), 1)
  return { tills, canary, witness, other, unaware, open, pass, command, retry, countTries }
}

describe('a halt after a night in which all hosts were off', () => {
  for (const [name, fault] of Object.entries<Fault>(FAULTS)) {
    it(`S58: the halt for ${name} holds the first host back, also after the reboot of the canary`, () => {
      const { canary, witness, open, countTries } = haltAndClose(fault)
      open(witness)
      assert.equal(countTries(), 1)
      const { standings } = (witness.peer as Peer).queries
      assert.equal(standings.judge(OBJECT, { version: 2 }).standing, 'faulty')
      open(canary)
      assert.equal(countTries(), 1)
    })

    it(`S58: the halt for ${name} reaches the disk of a host that has missed the release`, () => {
      const { witness, unaware, open, countTries } = haltAndClose(fault)
      open(witness, unaware)
      witness.crash()
      unaware.crash()
      open(unaware)
      assert.deepEqual([unaware.objects[OBJECT]!.target, countTries()], [2, 1])
    })

    it(`S58: the halt for ${name} binds a canary whose backup has the version, but not the fault`, () => {
      const { canary, witness, open, retry, countTries } = haltAndClose(fault)
      const hasTried = (): boolean =>
        (canary.peer as Peer).queries.history.upgrades.some(({ version }) => version === 2)
      assert.ok(canary.restore())
      open(witness, canary)
      assert.deepEqual([hasTried(), countTries()], [false, 1])
      witness.crash()
      canary.crash()
      open(canary)
      assert.ok(!hasTried())
      open(witness)
      retry()
      assert.ok(hasTried() || countTries() > 1)
    })

    it(`S58: the halt for ${name} outlives the removal of the canary, until a retry`, () => {
      const { canary, witness, unaware, open, command, retry, countTries } = haltAndClose(fault)
      open(witness)
      command({ what: 'leave', peer: canary.id })
      open(unaware)
      assert.deepEqual([countTries(), countStored(unaware)], [1, 1])
      const peer = witness.peer as Peer
      assert.deepEqual(peer.queries.haltOf(peer.queries.log.schema.at(OBJECT, 2)!, OBJECT)?.unconfirmed, [canary.id])
      retry()
      assert.ok(countTries() > 1)
    })
  }

  it('S58: a canary that has lost its figures ends the halt only once it serves requests well', () => {
    const { tills, canary, witness, open, pass, countTries } = haltAndClose(FAULTS['failing requests'])
    canary.disk.delete(`traffic/${OBJECT}`)
    open(canary, witness)
    measure(canary, 1, 0)
    pass(LONG_MS)
    assert.equal(countTries(), 1)
    measure(canary, 200, 0)
    tills.untilCurrent(2, tills.now + 5 * MINUTE_MS)
  })

  it('S58: a recovery reaches a host that was off, even if the canary is off again', () => {
    const { tills, canary, witness, other, open } = haltAndClose(FAULTS['a crashing worker'])
    open(canary, witness)
    reportWorkers(canary, undefined)
    tills.untilCurrent(2, tills.now + 5 * MINUTE_MS)
    canary.crash()
    witness.crash()
    open(witness, other)
    assert.ok(tills.runs(other, 2))
  })

  it('S58: a retry ends the failure of a canary that stays off, but not the next failure', () => {
    const { tills, witness, other, unaware, open, command, countTries } = haltAndClose(FAULTS['a failed start'])
    witness.boot()
    command({ what: 'retry', target: tills.simulator.world.entries[1]!.hash, peer: null })
    assert.equal(countTries(), 2)
    open(other, unaware)
    assert.equal(countTries(), 2)
  })

  it('S58: a retry ends the crashes of a canary that has died while its record is still known', () => {
    const { tills, canary, witness, other, open, pass, retry } = haltAndClose(FAULTS['a crashing worker'])
    open(canary, witness, other)
    canary.crash()
    pass(2 * MINUTE_MS)
    retry()
    assert.ok(tills.runs(witness, 2) && tills.runs(other, 2))
  })

  it('S58: a retry does not pass a connected canary that keeps crashing', () => {
    const { canary, witness, open, retry, countTries } = haltAndClose(FAULTS['a crashing worker'])
    open(canary, witness)
    retry()
    assert.equal(countTries(), 1)
  })

  it('S58: a host with a damaged report serves, waits, and fetches the report again', () => {
    const { tills, witness, other, open, countTries } = haltAndClose(FAULTS['a crashing worker'])
    const stored = listStored(witness)
    open(witness)
    damageReports(witness)
    open(witness)
    assert.ok(tills.runs(witness, 1))
    assert.match(witness.objects[OBJECT]!.reason, /"upstart retry 2": a stored report .* is damaged/)
    open(other)
    assert.deepEqual([listStored(witness), countTries()], [stored, 1])
  })

  it('S58: a retry ends the wait for a damaged report that no other peer has', () => {
    const { tills, witness, open, retry } = haltAndClose(FAULTS['a crashing worker'])
    open(witness)
    damageReports(witness)
    open(witness)
    retry()
    assert.deepEqual([tills.runs(witness, 2), countStored(witness)], [true, 0])
  })

  it('S58: a host with a damaged report learns that the fault has ended', () => {
    const { tills, canary, witness, other, open } = haltAndClose(FAULTS['a crashing worker'])
    open(other)
    damageReports(other)
    open(canary, witness)
    reportWorkers(canary, undefined)
    tills.untilCurrent(2, tills.now + 5 * MINUTE_MS)
    canary.crash()
    witness.crash()
    open(witness, other)
    assert.ok(tills.runs(other, 2))
  })

  it('S58: a correction rolls out without the canary', () => {
    const { tills, witness, other, open, countTries } = haltAndClose(FAULTS['failing requests'], [{ replaces: 2 }])
    open(witness, other)
    assert.deepEqual(
      [tills.runs(witness, 3), tills.runs(other, 3), countTries(), countStored(witness)],
      [true, true, 1, 0]
    )
  })
})
