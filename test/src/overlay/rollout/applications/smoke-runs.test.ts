/** The smoke tests of releases on two real cores. The test plays the command, and so decides when and how each run ends (SPEC L52, L53). */
import assert from 'node:assert/strict'
import type { Verdict } from '../../../../../src/overlay/protocol/release-facts.ts'
import { STEADY_RELEASES } from '../../../../../src/overlay/protocol/snapshot.ts'
import { featureOf } from '../../../../../src/upgrade/application/application.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

interface Run {
  readonly host: string
  readonly version: number
  readonly number: number
}

/** Both hosts serve a first release, which has no smoke test. */
class TestedShop {
  readonly hosts = new ServiceHosts({ 'peer-a': '0.10.0', 'peer-b': '0.10.0' })
  readonly network = this.hosts.network
  readonly #runs: Run[] = []

  constructor() {
    this.network.onStep = (host, _, effects) => {
      for (const effect of effects)
        if (effect.type === 'smoke-test' && effect.step === 'start') this.#runs.push({ ...effect, host })
    }
    this.hosts.ship('Shop')
  }

  ship(): Entry {
    return this.hosts.ship('Shop', { constraints: [{ kind: 'requires', features: [featureOf('smokeTest').name] }] })
  }

  /** Returns the only run that has started since the last call. */
  takeRun(): Run {
    assert.equal(this.#runs.length, 1)
    return this.#runs.pop()!
  }

  end({ host, number }: Run, outcome: 'passed' | 'failed'): void {
    this.network.step(host, { type: 'smoke-tested', object: 'Shop', number, outcome })
    this.hosts.settle()
  }

  retry({ hash }: Entry): void {
    this.hosts.state({ what: 'retry', target: hash, peer: null })
  }

  standings(version: number): string[] {
    return HOSTS.map((host) => this.network.peer(host).queries.standings.judge('Shop', { version }).standing)
  }

  get versions(): number[] {
    return this.hosts.versions('Shop').toSorted()
  }

  /** Returns the run of version 2 that has failed after a retry. */
  failTwice(): Run {
    const entry = this.ship()
    this.end(this.takeRun(), 'failed')
    this.retry(entry)
    assert.deepEqual(this.standings(2), ['on trial', 'on trial'])
    const second = this.takeRun()
    this.end(second, 'failed')
    return second
  }
}

const otherThan = (host: string): string => HOSTS.find((one) => one !== host)!

describe('L53 the smoke test of a release on real cores', () => {
  it('L53: the other host learns that a test has passed with nothing but redirects, also after a restart', () => {
    const shop = new TestedShop()
    shop.ship()
    const { host, number } = shop.takeRun()
    shop.network.step(host, {
      type: 'smoke-tested',
      object: 'Shop',
      number,
      outcome: 'passed',
      wasOnlyRedirected: true
    })
    shop.network.restart(host)
    shop.network.join(...HOSTS)
    shop.hosts.settle()
    for (const one of HOSTS) assert.equal(shop.hosts.status(one).log[1]!.smokeTest?.wasOnlyRedirected, true)
  })

  it('halts the release again if it fails after a retry, until a further retry has passed', () => {
    const shop = new TestedShop()
    shop.failTwice()
    assert.deepEqual([...shop.standings(2), ...shop.versions], ['faulty', 'faulty', 1, 2])
    shop.retry(shop.network.world.entries[1]!)
    shop.end(shop.takeRun(), 'passed')
    assert.deepEqual([...shop.standings(2), ...shop.versions], ['good', 'good', 2, 2])
  })

  it('L52: has its second failure stored on every host, in place of the one that was retried', () => {
    const shop = new TestedShop()
    const { host } = shop.failTwice()
    for (const one of HOSTS) {
      // A restart would discard the verdict, because the schema refuses the ids of these hosts.
      const stored = shop.network.driver(one).durable.get(STEADY_RELEASES) as Record<string, Verdict[]>
      const { faults } = stored.Shop!.find(({ version }) => version === 2)!
      assert.deepEqual(faults, [{ cause: 'smoke test', peer: host, retries: 1 }])
    }
  })

  it('does not take the late outcome of an earlier release for that of the next one', () => {
    const shop = new TestedShop()
    shop.ship()
    const earlier = shop.takeRun()
    // The other host must not be the one that tests the next release.
    shop.hosts.state({ what: 'pause', target: null, of: { peer: otherThan(earlier.host) }, note: 'hold' })
    shop.ship()
    const later = shop.takeRun()
    assert.deepEqual([later.host, later.version], [earlier.host, 3])
    shop.end(earlier, 'passed')
    assert.deepEqual(shop.standings(3), ['on trial', 'on trial'])
    shop.end(later, 'failed')
    assert.deepEqual(shop.standings(3), ['faulty', 'faulty'])
  })

  it('counts a host as testing while its annex still has the outcome of an earlier release', () => {
    const shop = new TestedShop()
    shop.ship()
    shop.end(shop.takeRun(), 'passed')
    const annexes = new Map(HOSTS.map((host) => [host as string, shop.network.signedAnnex(otherThan(host), host)!]))
    shop.ship()
    const { host } = shop.takeRun()
    const { smokeGate, view, log } = shop.network.peer(otherThan(host)).queries
    // A record can arrive before the annex that belongs to it.
    const { get } = view.annexes
    view.annexes.get = (peer) => (peer === host ? annexes.get(host) : get.call(view.annexes, peer))
    assert.equal(annexes.get(host)!.annex.smokeTests?.Shop?.version, 2)
    assert.deepEqual(smokeGate.listTesting('Shop', log.schema.at('Shop', 3)!), [host])
  })
})
