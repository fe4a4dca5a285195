/** Two real cores. A route that has never worked fails on the canary, and then nobody requests it any more. */
import assert from 'node:assert/strict'
import { any, guard, manual, where } from '../../../../../src/schedule/dsl.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const [CANARY, OLD] = HOSTS
const UNKNOWN = 'POST /export'
const PAGES = [...'abcdefghi'].map((letter) => `GET /${letter}x`)

class Shop {
  readonly hosts = new ServiceHosts()

  constructor() {
    this.hosts.ship('Shop')
    this.serve(3)
  }

  /** Ships a release that stays on its canary. */
  ship(replaces?: Entry[]): this {
    const when = any(where({ role: CANARY }), manual())
    this.hosts.ship('Shop', { when, constraints: [guard({ worseThanBaseline: true })], ...(replaces && { replaces }) })
    return this
  }

  /** Each host gets requests for all pages, and for the routes that fail there. */
  serve(windows: number, failing: Record<string, readonly string[]> = {}): this {
    const { network } = this.hosts
    for (let window = 0; window < windows; window++) {
      for (const host of HOSTS) {
        const broken = failing[host] ?? []
        const routes = [...new Set([...PAGES, ...broken])].map((route) =>
          broken.includes(route)
            ? { route, calls: 20, failed: 20, leading: 0 }
            : { route, calls: 20, failed: 0, leading: 20 }
        )
        const { attempt } = network.peer(host).queries.objects.get('Shop')!.state.current!
        const counts = { calls: 20 * routes.length, failed: 20 * broken.length }
        network.step(host, { type: 'measured', object: 'Shop', attempt, routes, ...counts })
      }
      network.run(5000)
    }
    return this
  }

  get halts(): string[] {
    return this.hosts.status(OLD).halts!.map(({ cause }) => cause)
  }
}

describe('S62: an alarm about a route that has never worked', () => {
  it('ends if the good release fails that route too', () => {
    const shop = new Shop().ship().serve(6, { [CANARY]: [UNKNOWN], [OLD]: [UNKNOWN] })
    assert.deepEqual(shop.halts, ['shared-errors'])
    assert.deepEqual(shop.serve(40).halts, [])
  })

  it('outlasts an outage of all other routes on the good release', () => {
    const shop = new Shop().ship().serve(6, { [CANARY]: [UNKNOWN] })
    assert.deepEqual(shop.serve(40).halts, ['route'])
    assert.deepEqual(shop.serve(4, { [OLD]: PAGES }).serve(60).halts, ['route'])
  })

  it('is not excused by the release that the canary was meant to correct', () => {
    const shop = new Shop()
    const faulty = shop.hosts.ship('Shop')
    shop.serve(3).ship([faulty])
    assert.deepEqual(shop.hosts.versions('Shop'), [3, 2])
    shop.serve(6, { [CANARY]: [UNKNOWN], [OLD]: [UNKNOWN] }).serve(40)
    assert.equal(shop.hosts.network.annex(OLD, CANARY)!.traffic!['Shop']!.awaitsOnlyRoute, true)
  })

  it('does not let a host whose requests work again install a halted correction (S22)', () => {
    const shop = new Shop()
    const faulty = shop.hosts.ship('Shop')
    const invented = [...'abcdefghijklmnopqrst'].map((letter) => `GET /${letter}y`)
    shop.serve(6, { [OLD]: invented }).serve(40)
    shop.ship([faulty]).serve(6, { [CANARY]: PAGES.slice(0, 3) })
    shop.hosts.state({ what: 'approve', target: shop.hosts.network.world.entries.at(-1)!.hash })
    assert.deepEqual(shop.hosts.versions('Shop'), [3, 2])
    shop.serve(6, { [CANARY]: PAGES.slice(0, 3), [OLD]: PAGES })
    assert.deepEqual(shop.hosts.versions('Shop'), [3, 3])
  })
})

describe('S22: a host whose calls work again', () => {
  it('does not install a halted correction while the withdrawal of its alarm is delayed', () => {
    const hosts = new ServiceHosts()
    const { network } = hosts
    function serve(windows: number, ...failing: string[]): void {
      for (let window = 0; window < windows; window++) {
        for (const host of HOSTS) {
          const { attempt } = network.peer(host).queries.objects.get('Zone')!.state.current!
          const failed = failing.includes(host) ? 200 : 0
          network.step(host, { type: 'measured', object: 'Zone', attempt, calls: 200, failed })
        }
        network.run(5000)
      }
    }
    hosts.ship('Zone', { kind: 'class' })
    const faulty = hosts.ship('Zone', { kind: 'class' })
    serve(6)
    const when = any(where({ role: CANARY }), manual())
    const constraints = [guard({ worseThanBaseline: true })]
    const correction = hosts.ship('Zone', { kind: 'class', when, constraints, replaces: [faulty] })
    serve(6, CANARY, OLD)
    serve(12, CANARY)
    hosts.state({ what: 'approve', target: correction.hash })
    assert.deepEqual(hosts.versions('Zone'), [3, 2])
    serve(12, CANARY, OLD)
    assert.deepEqual(hosts.versions('Zone'), [3, 3])
  })
})
