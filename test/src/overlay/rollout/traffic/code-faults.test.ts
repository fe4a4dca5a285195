/** Two real cores. Version 2 has reached its canary, and the other host waits for an approval. */
import assert from 'node:assert/strict'
import { predictEffect } from '../../../../../node/cli/rollout/command-effect.ts'
import type { AdaptedCalls, MissingCalls } from '../../../../../src/overlay/protocol/code-faults.ts'
import { CALL_BASELINES } from '../../../../../src/overlay/protocol/snapshot.ts'
import { all, any, guard, manual, where } from '../../../../../src/schedule/dsl.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const [CANARY, OLD] = HOSTS
const GUARDED = {
  kind: 'class',
  when: any(where({ role: CANARY }), manual()),
  constraints: [guard({ worseThanBaseline: true })]
} satisfies Parameters<ServiceHosts['ship']>[1]

class Zones {
  readonly hosts = new ServiceHosts()
  entry: Entry = this.hosts.ship('Zone', { kind: 'class' })

  ship(replaces?: Entry[]): this {
    this.entry = this.hosts.ship('Zone', { ...GUARDED, ...(replaces && { replaces }) })
    return this
  }

  /** By default, the old host serves calls of its own version. */
  serve(calls: number, failed: number, more: Partial<AdaptedCalls> = {}, host: string = OLD): this {
    const usual = { object: 'Zone', caller: 'Zone', isSent: false, called: 1, executed: 1, error: 'TypeError' }
    return this.#report(host, [{ ...usual, calls, failed, ...more }], [])
  }

  adapt(calls: number, failed: number, more: Partial<AdaptedCalls> = {}): this {
    return this.serve(calls, failed, { called: 2, culprit: failed > 0 ? 2 : undefined, ...more })
  }

  miss(version: number, calls: number, method = 'Zone.admit', host: string = CANARY): this {
    return this.#report(host, [], [{ object: 'Zone', version, method, calls, error: 'NoSuchMethod' }])
  }

  #report(host: string, adapted: AdaptedCalls[], missing: MissingCalls[]): this {
    this.hosts.network.step(host, { type: 'attributed', adapted, missing })
    this.hosts.settle()
    return this
  }

  /** The versions that are halted for a fault of their code, according to each host. */
  get halted(): number[][] {
    return HOSTS.map((host) =>
      this.hosts
        .status(host)
        .halts!.filter(({ cause }) => cause === 'code')
        .map(({ version }) => version)
    )
  }

  /** Returns the versions that the hosts run once the schedule lets all of them go. */
  approve(): number[] {
    this.hosts.state({ what: 'approve', target: this.entry.hash })
    return this.hosts.versions('Zone')
  }
}

describe('S68: failures count against the version that has shipped the code', () => {
  it('a failing future adapter halts its own version, which is blamed, and no restart is advised', () => {
    const zones = new Zones().serve(100, 0).ship().adapt(25, 25)
    assert.deepEqual(zones.approve(), [2, 1])
    for (const host of HOSTS) {
      const { halts, fleetProblems } = zones.hosts.status(host)
      assert.deepEqual([halts![0]!.blamesVersion, halts![0]!.peers], [true, [OLD]])
      assert.deepEqual(
        fleetProblems!.map(({ kind, subject }) => [kind, subject.version]),
        [['halted', 2]]
      )
      const commands = fleetProblems![0]!.remedy!.flatMap(({ steps }) => steps.map((one) => one.command?.argv[1]))
      assert.deepEqual([commands.includes('retry'), commands.includes('restart')], [true, false])
    }
  })

  it('calls to a missing method halt a canary that serves no calls', () => {
    const zones = new Zones().ship().miss(2, 9)
    assert.deepEqual(zones.halted, [[], []])
    assert.deepEqual(zones.miss(2, 1).halted, [[2], [2]])
    assert.deepEqual(zones.approve(), [2, 1])
  })

  it('a method that the old version has missed too halts nothing, also after a restart, but another method does', () => {
    const zones = new Zones().miss(1, 1)
    zones.hosts.network.restart(CANARY)
    assert.deepEqual(zones.ship().miss(2, 500).halted, [[], []])
    assert.deepEqual(zones.miss(2, 10, 'Bank.pay').halted, [[2], [2]])
  })

  it('wrong names that an object passes on for its clients do not add up', () => {
    const zones = new Zones().ship()
    for (const method of ['a', 'b', 'c', 'd']) zones.miss(2, 4, `Zone.${method}`)
    assert.deepEqual(zones.approve(), [2, 2])
  })

  it('a replaced version excuses no missing method of its correction', () => {
    const zones = new Zones().ship().miss(2, 10)
    assert.deepEqual(zones.ship([zones.entry]).halted, [[], []])
    assert.equal(zones.hosts.network.annex(OLD, CANARY)!.codeFaults, undefined)
    assert.deepEqual(zones.miss(3, 10).halted, [[3], [3]])
  })

  it('a replaced adapter excuses no failures of its correction', () => {
    const zones = new Zones().serve(100, 0).ship()
    zones.ship([zones.entry]).adapt(4000, 4000)
    assert.deepEqual(zones.adapt(25, 25, { called: 3, culprit: 3 }).halted, [[3], [3]])
  })

  it('an adapter is compared with the earlier calls of the same caller, which outlast a restart', () => {
    const zones = new Zones().serve(4000, 0, { caller: '' }).serve(200, 120)
    zones.hosts.network.restart(OLD)
    assert.deepEqual(zones.ship().adapt(200, 120).halted, [[], []])
    assert.deepEqual(zones.adapt(200, 120, { caller: '' }).halted, [[2], [2]])
  })

  it('without earlier calls, only an adapter that fails most calls is halted', () => {
    const zones = new Zones().ship().adapt(200, 80)
    assert.deepEqual(zones.halted, [[], []])
    assert.deepEqual(zones.adapt(100, 100).halted, [[2], [2]])
  })

  it('a host that did not count calls before it received a version judges only rates that it can compare', () => {
    const zones = new Zones().ship()
    for (const host of HOSTS) {
      zones.hosts.network.driver(host).durable.delete(CALL_BASELINES)
      zones.hosts.network.restart(host)
    }
    zones.hosts.network.join(...HOSTS)
    zones.hosts.settle()
    assert.deepEqual(zones.miss(2, 100).adapt(100, 100).halted, [[], []])
    assert.deepEqual(zones.serve(100, 0).adapt(25, 25).halted, [[2], [2]])
  })

  it('a host that only calls the object has watched it since its own object began to run', () => {
    const hosts = new ServiceHosts()
    const placed = all(where({ role: CANARY }))
    hosts.ship('Shop', { kind: 'class' })
    hosts.ship('Zone', { kind: 'class', when: all(placed, { kind: 'immediately' }) })
    hosts.ship('Zone', { ...GUARDED, when: all(placed, manual()) })
    const sent = { object: 'Zone', caller: 'Shop', isSent: true, called: 3, executed: 2, culprit: 3 }
    hosts.network.step(OLD, { type: 'attributed', adapted: [{ ...sent, calls: 50, failed: 50 }], missing: [] })
    hosts.settle()
    assert.deepEqual(
      hosts.status().halts!.map(({ cause, version }) => [cause, version]),
      [['code', 3]]
    )
  })

  it('the calls of another object do not make a host a witness of what a cleared version has changed', () => {
    const zones = new Zones()
    zones.hosts.ship('Shop', { kind: 'class' })
    zones.serve(50, 0, { object: 'Shop', caller: 'Shop', called: 2, executed: 2 }, CANARY)
    zones.ship().approve()
    zones.hosts.network.run(600_000)
    zones.miss(3, 10).ship([zones.entry])
    assert.deepEqual(zones.miss(4, 10).halted, [[], []])
  })

  it('a restart does not make a host a latecomer', () => {
    const zones = new Zones().ship()
    zones.hosts.network.restart(CANARY)
    zones.hosts.network.join(...HOSTS)
    zones.hosts.settle()
    assert.deepEqual(zones.miss(2, 10).halted, [[2], [2]])
  })

  it('errors that an adapter passes on, and a few of its own, halt nothing', () => {
    const zones = new Zones().serve(4000, 0).ship()
    assert.deepEqual(zones.adapt(9, 9).adapt(300, 300, { culprit: undefined }).approve(), [2, 2])
  })

  it('an adapter is not blamed while the running version fails as often', () => {
    const zones = new Zones().serve(200, 0).ship()
    const { attempt } = zones.hosts.network.peer(OLD).queries.objects.get('Zone')!.state.current!
    zones.hosts.network.step(OLD, { type: 'measured', object: 'Zone', attempt, calls: 200, failed: 200 })
    assert.deepEqual(zones.adapt(50, 50).halted, [[], []])
  })

  it('of stacked adapters, only the version of the failing one is halted', () => {
    const zones = new Zones().serve(100, 0).ship().ship()
    assert.deepEqual(zones.adapt(25, 25, { called: 3, culprit: 3 }).halted, [[3], [3]])
  })

  it('a past adapter and an adapter on the calling peer count too', () => {
    for (const window of [
      { called: 1, executed: 2 },
      { called: 2, executed: 1, isSent: true }
    ]) {
      const zones = new Zones().ship().serve(25, 25, { ...window, culprit: 2 }, CANARY)
      assert.deepEqual(zones.approve(), [2, 1])
    }
  })

  it('a version that all hosts run is not blamed, so it cannot hold a new host back', () => {
    const zones = new Zones().ship()
    zones.approve()
    assert.equal(zones.miss(2, 100).hosts.network.annex(OLD, CANARY)!.codeFaults, undefined)
  })

  it('a halt outlasts the restarts of both hosts, and its reporter', () => {
    const zones = new Zones().ship().miss(2, 10)
    for (const host of HOSTS) zones.hosts.network.restart(host)
    zones.hosts.network.join(...HOSTS)
    zones.hosts.settle()
    assert.deepEqual(zones.halted, [[2], [2]])
    zones.hosts.network.remove(CANARY)
    zones.hosts.network.restart(OLD)
    const { peer } = zones.hosts.network.driver(OLD)
    assert.equal(peer.queries.haltOf(peer.queries.log.schema.at('Zone', 2)!, 'Zone')?.cause, 'code')
  })

  it('the halt of an adapter ends after a long run of successes, which a failure interrupts', () => {
    const zones = new Zones().serve(100, 0).ship().adapt(25, 25)
    assert.deepEqual(zones.adapt(90, 0).adapt(1, 1).adapt(90, 0).halted, [[2], [2]])
    assert.deepEqual(zones.adapt(10, 0).halted, [[], []])
    assert.deepEqual(zones.adapt(25, 25).halted, [[2], [2]])
  })

  it('a retry accepts a fault on every host, but not a further fault', () => {
    const zones = new Zones().ship().miss(2, 10)
    const retry = { what: 'retry', target: zones.entry.hash, peer: null } as const
    assert.equal(predictEffect(retry, zones.hosts.status()).none, undefined)
    zones.hosts.state(retry)
    assert.deepEqual(zones.miss(2, 100).miss(2, 100, 'Zone.admit', OLD).halted, [[], []])
    assert.deepEqual(zones.miss(2, 10, 'Bank.pay').halted, [[2], [2]])
  })
})
