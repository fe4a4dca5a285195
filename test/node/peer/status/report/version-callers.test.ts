/** Tests which declared calls keep a version from being retired (SPEC R6). */
import assert from 'node:assert/strict'
import { neededBy } from '../../../../../node/cli/rollout/retirement-warnings.ts'
import { type ClassUpgrade, type Entry, MIN_PIECE_BYTES } from '../../../../../src/upgrade/manifest.ts'
import { ServiceHosts } from '../../../../src/overlay/rollout/service-hosts.ts'
import { hash64 } from '../../../../src/overlay/signers.ts'

/** The version at which a class, its past adapter and its future adapter call Stock. */
type Calls = { own?: number; past?: number | null; future?: number }

describe('the callers of a version', () => {
  let hosts: ServiceHosts
  beforeEach(() => {
    hosts = new ServiceHosts()
  })

  function ship(classes: Record<string, Calls>, kind: 'immediately' | 'manual' = 'immediately'): Entry {
    const { world } = hosts.network
    const calling = (at?: number): ClassUpgrade['interface'] => ({
      methods: {},
      calls: at === undefined ? {} : { Stock: at }
    })
    const adapter = (at?: number) => ({ module: 'adapter.js', interface: calling(at), intercepts: [] })
    const upgrades = Object.entries(classes).map(([to, { own, past, future }]): ClassUpgrade => {
      const isFirst = !world.entries.some(({ manifest }) => manifest.classes.some((one) => one.to === to))
      return {
        ...{ from: isFirst ? null : to, to, object: 'object.js', interface: calling(own), transform: null },
        future: isFirst ? null : adapter(future),
        past: isFirst || past === null ? null : adapter(past),
        schedule: { when: { kind }, constraints: [] }
      }
    })
    const version = world.entries.length + 1
    const parent = world.entries.at(-1)?.hash ?? world.fleet
    const sha256 = hash64(`bundle ${version}`)
    const bundle = { length: MIN_PIECE_BYTES, sha256, pieceLength: MIN_PIECE_BYTES, pieces: [sha256] }
    const manifest = {
      format: 1 as const,
      fleet: world.fleet,
      version,
      parent,
      description: '',
      bundle,
      classes: upgrades
    }
    const entry = world.signed({ version, hash: hash64(`entry ${version}`), parent, manifest })
    world.entries.push(entry)
    hosts.network.step('peer-a', { type: 'inject', request: 1, topic: 'entry', bytes: entry.bytes })
    hosts.settle()
    return entry
  }
  const needs = ({ hash }: Entry): string | undefined => neededBy(hash, hosts.status())

  it('R6: do not include the adapters that are retired with it, nor a future adapter that no peer needs', () => {
    const first = ship({ Stock: {}, Till: { own: 1 } })
    ship({ Stock: {}, Till: { own: 2, past: 1, future: 1 } })
    assert.equal(needs(first), undefined)
  })

  it('R6: include a class that still calls it, and a future adapter that peers may run', () => {
    const first = ship({ Stock: {}, Till: { own: 1 } })
    ship({ Stock: {}, Till: { own: 1, past: 1 } })
    assert.match(needs(first)!, /^service Till of version 2, .* calls Stock at version 1; upgrade that service first$/)
    ship({ Till: { own: 2, past: null } })
    assert.equal(needs(first), undefined, 'a version without a past adapter ends the older adapters too')
    ship({ Till: { own: 2, future: 1 } }, 'manual')
    assert.match(needs(first)!, /^service Till of version 4/)
  })

  it('R6: include the adapters of another service, however old, until their versions are retired', () => {
    const first = ship({ Stock: {} })
    ship({ Till: { own: 1 } })
    const newest = ship({ Till: { own: 1, past: 1 } })
    ship({ Stock: {} })
    ship({ Till: { own: 4, past: 1 } })
    ship({ Till: { own: 4, past: 4 } })
    assert.equal(
      needs(first),
      'the adapter for the clients of version 3 of Till calls Stock at version 1; retire version 3 first'
    )
    assert.equal(needs(newest), undefined)
    hosts.state({ what: 'retire', target: newest.hash, callers: false })
    assert.equal(needs(first), undefined)
  })
})
