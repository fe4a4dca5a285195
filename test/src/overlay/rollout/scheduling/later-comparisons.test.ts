/** Two real cores whose daemons the test plays. The first host is the canary. */
import assert from 'node:assert/strict'
import type { Effect, Event } from '../../../../../src/overlay/protocol/events.ts'
import type { Blanking } from '../../../../../src/overlay/protocol/later-comparison.ts'
import { canary, guard } from '../../../../../src/schedule/dsl.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { type RehearsalWish, uncomparedDataId } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const [CANARY, FOLLOWER] = HOSTS
const object = 'Shelf'
const MINUTE_MS = 60_000
const TEXT: Blanking = {
  ...{ id: 'Shelf:changed:table:books:text', rank: 'data', level: 'data', text: '5 of 5 rows have lost their value' },
  ...{ item: 'books text', isMasked: false, count: 5, isOrdinary: false }
}

type Host = (typeof HOSTS)[number]
type Version = Parameters<ServiceHosts['ship']>[1]

const soaking = (soak: '5s' | '2m' | '10m'): Version => ({ when: canary({ where: { role: CANARY }, soak }) })

class Shelves extends ServiceHosts {
  /** What each host finds. It is null if the comparison cannot run, and undefined if it never ends. */
  readonly blanked: Partial<Record<Host, Blanking[] | null | undefined>> = { [CANARY]: [], [FOLLOWER]: [] }
  /** The host and the earlier version of each comparison. */
  readonly compared: string[] = []
  wish: RehearsalWish | undefined = { peers: undefined, limitMs: MINUTE_MS, hasForm: false }
  changed: string[] = []
  isComplete = true
  entry: Entry
  readonly #responses: [string, Event][] = []

  constructor() {
    super({}, { rehearses: true, annex: { takesAcceptances: true } })
    this.network.onStep = (host, _, effects) => {
      for (const effect of effects) this.#respond(host as Host, effect)
    }
    this.entry = this.ship(object)
  }

  #respond(host: Host, effect: Effect): void {
    if (effect.type === 'rehearsal') {
      const { version } = this.network.world.entries.find(({ hash }) => hash === effect.entry)!
      const result = { version, scope: 'conversions' as const, findings: [], notes: [], skipped: [] }
      const lists = { findings: [], notCompared: [], changed: this.changed }
      this.#responses.push([host, { type: 'rehearsal', object, number: effect.number, wish: this.wish, result, lists }])
    }
    if (effect.type !== 'compare-later' || effect.request === undefined) return
    const found = this.blanked[host]
    this.compared.push(`${host} ${effect.request.from}`)
    if (found === undefined) return
    const seen = { blankings: found ?? [], isComplete: found !== null && this.isComplete }
    this.#responses.push([host, { type: 'compared-later', object, number: effect.number, ...seen }])
  }

  pass(ms: number): this {
    for (let left = ms; left > 0; left -= 1000) {
      this.network.run(1000)
      for (const [host, event] of this.#responses.splice(0)) this.network.step(host, event)
    }
    return this
  }

  override settle(): void {
    // The constructor of the base class settles before the fields of this one exist.
    if (#responses in this) this.pass(30_000)
    else super.settle()
  }

  release(version: Version = soaking('2m')): this {
    this.entry = this.ship(object, version)
    return this
  }

  /** Lets the canary blank a column, and waits until the soak is long over. */
  blank(version?: Version): this {
    this.blanked[CANARY] = [TEXT]
    return this.release(version).pass(4 * MINUTE_MS)
  }

  accept(id: string, { hash } = this.entry): this {
    this.network.driver(FOLLOWER).submit('acceptance', this.network.world.makeAcceptance(hash, [id]))
    return this.pass(MINUTE_MS)
  }

  /** A restart makes a host compare again, as a recovery does. */
  restart(...hosts: Host[]): this {
    for (const host of hosts) this.network.restart(host)
    this.network.join(...HOSTS)
    return this.pass(3 * MINUTE_MS)
  }

  /** The versions about which a host has a problem. */
  problems(host: Host = CANARY): number[] {
    const hosted = this.network.peer(host).queries.objects.get(object)!
    return hosted.host.releases.laterComparisons!.listProblems(hosted.state).map(({ version }) => version)
  }

  get installed(): number[] {
    return this.versions(object)
  }
}

describe('L58: the time of the later comparison', () => {
  it('is a minute after the commit, once', () => {
    const shelves = new Shelves().release({})
    assert.deepEqual([shelves.installed, shelves.compared], [[2, 2], []])
    assert.deepEqual(shelves.pass(10 * MINUTE_MS).compared.toSorted(), ['peer-a 1', 'peer-b 1'])
  })

  it('survives a restart within that minute', () => {
    const shelves = new Shelves().release({})
    shelves.blanked[CANARY] = [TEXT]
    assert.deepEqual(shelves.restart(CANARY).problems(), [2])
  })

  it('is also the end of a long soak', () => {
    const shelves = new Shelves().release(soaking('10m')).pass(5 * MINUTE_MS)
    assert.deepEqual(shelves.compared, ['peer-a 1'])
    shelves.blanked[CANARY] = [TEXT]
    assert.deepEqual([shelves.pass(10 * MINUTE_MS).problems(), shelves.installed], [[2], [2, 1]])
  })

  it('is also the minute after a short soak', () => {
    const shelves = new Shelves().release(soaking('5s'))
    assert.deepEqual(shelves.compared, ['peer-a 1'])
    shelves.blanked[CANARY] = [TEXT]
    assert.deepEqual(shelves.pass(MINUTE_MS).problems(), [2])
  })

  it('prolongs the soak, and keeps the release on trial', () => {
    const shelves = new Shelves()
    shelves.blanked[CANARY] = undefined
    shelves.release().pass(5 * MINUTE_MS)
    assert.deepEqual([shelves.installed, shelves.status().log[1]!.standing], [[2, 1], 'on trial'])
    shelves.blanked[CANARY] = []
    assert.deepEqual([shelves.restart(CANARY).installed, shelves.status().log[1]!.standing], [[2, 2], 'good'])
  })

  it('ends the soak, and blames nothing, if the comparison cannot run', () => {
    const shelves = new Shelves()
    shelves.blanked[CANARY] = null
    assert.deepEqual([shelves.release().pass(3 * MINUTE_MS).installed, shelves.problems()], [[2, 2], []])
  })

  it('never comes for a version with "rehearse: none"', () => {
    const shelves = new Shelves()
    shelves.wish = undefined
    assert.deepEqual([shelves.blank().installed, shelves.compared], [[2, 2], []])
  })

  it('still comes for a release that another one follows within its minute, and blames only one', () => {
    const shelves = new Shelves().release({}).blank({})
    const ofCanary = shelves.compared.filter((one) => one.startsWith(CANARY))
    assert.deepEqual([ofCanary, shelves.problems()], [['peer-a 2', 'peer-a 1'], [3]])
  })
})

describe('L58: a blanked column', () => {
  for (const constraints of [[], [guard({ worseThanBaseline: true })]])
    it(`halts the hosts that follow, with ${constraints.length} guards`, () => {
      const shelves = new Shelves().blank({ ...soaking('2m'), constraints })
      const { halts, log } = shelves.status(FOLLOWER)
      assert.deepEqual([shelves.installed, halts[0]!.cause, log[1]!.standing], [[2, 1], 'blanking', 'faulty'])
    })

  it('halts a host that restarts while the canary is gone', () => {
    const shelves = new Shelves().blank()
    shelves.network.remove(CANARY)
    shelves.network.restart(FOLLOWER)
    shelves.network.driver(FOLLOWER).state({ what: 'hasten', target: shelves.entry.hash })
    const { version, why } = shelves.pass(3 * MINUTE_MS).record(FOLLOWER, object)
    assert.deepEqual([version, why?.kind], [1, 'guard'])
  })

  it('ends with an acceptance, which covers the other hosts too', () => {
    const shelves = new Shelves().blank()
    shelves.blanked[FOLLOWER] = [TEXT]
    shelves.accept(TEXT.id).pass(4 * MINUTE_MS)
    assert.deepEqual([shelves.installed, shelves.problems(), shelves.problems(FOLLOWER)], [[2, 2], [], []])
  })

  it('ends with an order to skip the comparison', () => {
    assert.deepEqual(new Shelves().blank().accept(uncomparedDataId(object)).problems(), [])
  })

  it('ends with a retry, and the end of the soak does not raise it again', () => {
    const shelves = new Shelves().blank(soaking('10m'))
    shelves.state({ what: 'retry', target: shelves.entry.hash, peer: null })
    assert.deepEqual([shelves.pass(12 * MINUTE_MS).installed, shelves.problems()], [[2, 2], []])
  })

  it('is no problem once the values are back, but still halts', () => {
    const shelves = new Shelves().blank()
    shelves.blanked[CANARY] = []
    assert.deepEqual([shelves.restart(CANARY).problems(), shelves.installed], [[], [2, 1]])
    assert.ok(shelves.status().fleetProblems.some(({ kind }) => kind === 'halted'))
  })

  it('stays a problem if the next comparison cannot run', () => {
    const shelves = new Shelves().blank()
    shelves.blanked[CANARY] = null
    assert.deepEqual(shelves.restart(CANARY).problems(), [2])
  })

  it('is found by a comparison that cannot read all of the data, but is not ended by one', () => {
    const shelves = new Shelves()
    shelves.isComplete = false
    shelves.blank().blanked[CANARY] = []
    assert.deepEqual(shelves.restart(CANARY).problems(), [2])
  })

  it('stays a problem on the next version, until an acceptance from another host arrives', () => {
    const shelves = new Shelves().blank({})
    const { entry } = shelves
    shelves.wish = undefined
    shelves.release({}).pass(2 * MINUTE_MS)
    assert.deepEqual([shelves.installed, shelves.problems()], [[3, 3], [2]])
    assert.deepEqual(shelves.accept(TEXT.id, entry).problems(), [])
  })

  it('raises no alarm if the comparison before the commit has let it pass', () => {
    const shelves = new Shelves()
    shelves.changed = [TEXT.item]
    assert.deepEqual([shelves.blank().installed, shelves.problems()], [[2, 2], []])
  })

  it('raises no alarm if it has an ordinary cause', () => {
    const shelves = new Shelves()
    shelves.blanked[CANARY] = [{ ...TEXT, isOrdinary: true }]
    assert.deepEqual([shelves.release().pass(3 * MINUTE_MS).installed, shelves.problems()], [[2, 2], []])
  })

  it('needs no second acceptance for as long as each release does the same', () => {
    const shelves = new Shelves().blank({}).accept(TEXT.id)
    assert.deepEqual(shelves.blank({}).blank({}).problems(), [])
    shelves.blanked[CANARY] = []
    assert.deepEqual(shelves.release({}).pass(MINUTE_MS).blank({}).problems(), [6])
  })
})
