/** Tests the concerns and the headline that are derived from the status of one peer. */

import assert from 'node:assert/strict'
import { healthOf } from '../../../../../node/peer/status/health/fleet-health.ts'
import { verdictOf } from '../../../../../node/peer/status/health/headline.ts'
import type { Concern, PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { advise, ITS_HOST, withFix } from '../../../../../src/remedy.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { assessed, FakeFleet } from '../../../cli/fake-fleet.ts'

type Record = PeerStatus['objects'][string]

describe('concerns', () => {
  let status: Status
  const records = (): Record[] => status.peers.map(({ objects }) => objects['IntSet']!)
  const concerns = (): Concern[] => assessed(status).concerns!
  const headline = () => assessed(status).headline!
  /** All peers run the newest version, and it serves. */
  beforeEach(() => {
    status = new FakeFleet().status
    status.pauses = []
    const [object] = status.tally.objects
    object!.versions = [{ version: 2, run: 2, simulate: 0, failed: 0, phases: {} }]
    status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
    for (const one of records()) Object.assign(one, { version: 2, target: 0, phase: 'idle', reason: '' })
  })

  it('there are none if all peers run the newest version without a fault', () => {
    assert.deepEqual(concerns(), [])
    assert.deepEqual(headline(), {
      state: 'done',
      text: 'all 2 peers run version 2',
      cause: null,
      fix: null,
      remedy: [],
      leftMs: null
    })
  })

  it('an aborted version stops the later ones that do not replace it', () => {
    status.log[0]!.aborted = true
    assert.partialDeepStrictEqual(concerns(), [{ kind: 'aborted', version: 1 }])
    assert.match(headline().text, /later version/)
    status.log[1]!.replaces = [status.log[0]!.hash]
    assert.deepEqual(concerns(), [])
  })

  it('a peer that knows no other peer is isolated if its roster lists more members', () => {
    const [self, other] = status.peers as [PeerStatus, PeerStatus]
    status.peers = [self]
    status.upMs = 120_000
    status.rosters = [{ group: self.group!, number: 1, members: [self.peer], disputed: false, excluded: [] }]
    assert.deepEqual(concerns(), [])
    status.rosters = [
      { group: self.group!, number: 2, members: [self.peer, other.peer], disputed: false, excluded: [] }
    ]
    assert.deepEqual([headline().state, concerns()[0]?.kind, concerns()[0]?.peers], ['bad', 'isolated', [other.peer]])
    status.upMs = 5_000
    assert.deepEqual(concerns(), [])
  })

  it('a peer whose own ticket is not accepted advises renewing it, and never replacing the hosts that ignore it', () => {
    const [self, other] = status.peers as [PeerStatus, PeerStatus]
    const fault = { kind: 'setting', fields: { isTicket: true } }
    const renewal = withFix(advise('repair', 'renew the ticket', null, ITS_HOST))
    status.ticket = { number: 1, expires: status.at, isGood: false }
    status.problems = [{ source: 'ticket', value: '', grade: 'bad', cause: '', since: status.at, fault, ...renewal }]
    const isolation = {
      kind: 'isolated',
      remedy: [{ steps: [{ text: 'renew the ticket', place: { peer: self.peer } }] }]
    }
    const members = [self.peer, other.peer]
    status.upMs = 120_000
    status.rosters = [{ group: self.group!, number: 1, members, disputed: false, excluded: [] }]
    status.peers = [self]
    assert.partialDeepStrictEqual(concerns(), [isolation])

    // Without gossip, the peer misses only its own neighbours.
    status.peers = [self, other, { ...other, peer: 'third', missed: true }, { ...other, peer: 'fourth', missed: true }]
    assert.partialDeepStrictEqual(concerns(), [{ ...isolation, peers: ['third', 'fourth'] }])
    assert.doesNotMatch(concerns()[0]!.text, /any of/)

    // If the ticket is good as far as the peer knows, the fault may lie with the peer that refuses it.
    status.ticket.isGood = true
    assert.equal(concerns()[0]!.kind, 'peer')
  })

  const SICK: readonly [what: string, change: (peer: PeerStatus, record: Record) => void, cause: RegExp][] = [
    [
      'does not serve',
      (_, one) => Object.assign(one, { serving: false, reason: 'out of memory' }),
      /not serve: out of memory/
    ],
    [
      'is not ready while a pause holds its next version',
      (peer, one) => {
        peer.conditions = { IntSet: 'unready' }
        Object.assign(one, { serving: false, phase: 'waiting', reason: 'paused', why: { kind: 'pause', peers: [] } })
      },
      /not serve: its server is not ready/
    ],
    ['died in a row', (_, one) => Object.assign(one, { crashes: 4 }), /crashed 4 /],
    [
      'fails more calls than before',
      (_, one) =>
        Object.assign(one, { calls: { now: { calls: 1000, failed: 90 }, before: { calls: 1000, failed: 1 } } }),
      / 9 % .* 0\.1 % /
    ],
    [
      'restarts, and serves in between',
      (peer) => Object.assign(peer, { health: { IntSet: { version: 2, restarts: 20, reason: 'out of memory' } } }),
      /exited 20 .*out of memory/
    ]
  ]
  for (const [what, change, cause] of SICK)
    it(`a version that ${what} after its commit is reported by another peer`, () => {
      change(status.peers[1]!, records()[1]!)
      const [worst] = concerns()
      assert.equal(worst?.grade, 'bad')
      assert.deepEqual([worst.kind, worst.version, worst.peers], ['version', 2, [status.peers[1]!.peer]])
      assert.match(worst.cause!, cause)
      assert.match(headline().text, /^ColorSet 2 .* 1 of the 2 /)
    })

  it('a drained member that keeps the permit and an unready member block the repairs of each other', () => {
    status.log.push({ ...status.log[1]!, version: 3, hash: 'c'.repeat(64), replaces: [status.log[1]!.hash] })
    for (const [at, peer] of status.peers.entries()) {
      Object.assign(peer, { group: 'db', conditions: { IntSet: at === 0 ? 'stalled' : 'unready' } })
      Object.assign(records()[at]!, { phase: 'waiting', target: 3, serving: at === 0 })
    }
    status.peers[0]!.holdsPermit = true
    status.peers[1]!.unreadiness = { IntSet: 'lapsed' }
    const blocked = () => assessed(status).fleetProblems!.filter(({ kind }) => kind === 'repair-blocked')
    assert.equal(blocked().length, 2)
    // The holder's own repair does not wait for a member that is merely unready.
    records()[0]!.serving = false
    assert.equal(blocked().length, 0)
    // It does wait for one that has failed, and only that one is to be forced.
    status.peers[1]!.unreadiness = { IntSet: 'failed' }
    assert.equal(blocked().length, 2)
    const { fix } = assessed(status).concerns!.find(({ fix }) => fix.includes('--host'))!
    assert.match(
      fix,
      new RegExp(`restart IntSet --force --host ${status.peers[1]!.name ?? status.peers[1]!.peer.slice(-8)}`)
    )
  })

  it('the crashing hosts of an application wait for a permit only if its schedule has "rolling"', () => {
    const countBlocked = (constraints: Schedule['constraints']): number => {
      const schedules = { ColorSet: { when: { kind: 'immediately' as const }, constraints } }
      const correction = { version: 3, hash: 'c'.repeat(64), replaces: [status.log[1]!.hash], schedules }
      status.log[2] = { ...status.log[1]!, ...correction, application: 'release' }
      for (const [at, peer] of status.peers.entries()) {
        peer.group = 'web'
        Object.assign(records()[at]!, { phase: 'waiting', target: 3, serving: false, crashes: 2 })
      }
      return assessed(status).fleetProblems!.filter(({ kind }) => kind === 'repair-blocked').length
    }
    assert.deepEqual([countBlocked([]), countBlocked([{ kind: 'rolling', by: 'group', unavailable: 1 }])], [0, 2])
  })

  describe('a member that flaps after its restart, and keeps the permit while its correction waits', () => {
    beforeEach(() => {
      status.head = { version: 3, hash: 'c'.repeat(64) }
      status.log.push({ ...status.log[1]!, ...status.head, replaces: [status.log[1]!.hash] })
      for (const [at, peer] of status.peers.entries()) {
        Object.assign(peer, { group: 'db', name: `db-${at + 1}`, head: status.head })
        const why = { kind: 'ready', peers: [] }
        Object.assign(records()[at]!, { phase: 'waiting', target: 3, serving: false, why })
      }
      const turn = { purpose: 'restart', stage: 'recovering', since: Date.parse(status.at) / 1000, hasFailed: true }
      Object.assign(status.peers[0]!, { turn, holdsPermit: true, conditions: { IntSet: 'stalled' } })
    })

    it('X23: can be forced to take the correction', () => {
      const { remedy } = assessed(status).fleetProblems!.find(({ kind }) => kind === 'stalled-stop')!
      assert.match(JSON.stringify(remedy), /"--force","--host","db-1"/)
    })

    it('C51: is not moving during a preparation that the lapse of another member will cancel', () => {
      Object.assign(records()[0]!, { phase: 'warming', why: undefined })
      const state = () => assessed(status).forecast!.state
      assert.equal(state(), 'needs-operator')
      Object.assign(records()[1]!, { serving: true, why: { kind: 'permit', peers: [status.peers[0]!.peer] } })
      assert.equal(state(), 'moving')
    })
  })

  it('a member that is drained and cannot stop is reported together with the member that is down', () => {
    const [drained, hung] = status.peers.map((peer, at) => Object.assign(peer, { group: 'db', name: `db-${at + 1}` }))
    drained!.conditions = { IntSet: 'stalled' }
    drained!.turn = {
      purpose: 'maintenance',
      stage: 'handing over',
      since: Date.parse(status.at) / 1000,
      hasFailed: true
    }
    hung!.conditions = { IntSet: 'unready' }
    Object.assign(hung!.objects['IntSet']!, { serving: false, why: { kind: 'ready', peers: [] } })
    const problems = assessed(status).fleetProblems!
    assert.equal(problems.length, 1)
    const { text, remedy } = problems[0]!
    assert.match(text, /db-1 .* is drained, and cannot stop while db-2 /)
    assert.match(JSON.stringify(remedy![0]), /"--force","--host","db-2"/)
  })

  it('the verdict says that clients have moved to a version that no peer serves', () => {
    const verdictWith = (version: number, inUse: boolean): string => {
      status.peers[0]!.listeners = [{ flag: 'gateway', class: 'IntSet', version, address: '127.0.0.1:80', inUse }]
      return verdictOf(assessed(status))
    }
    assert.equal(verdictWith(3, true), 'no peer serves the clients of IntSet 3 yet')
    for (const verdict of [verdictWith(3, false), verdictWith(2, true)]) assert.doesNotMatch(verdict, /no peer serves/)
  })

  it('the verdict says at once that no member of a server is ready, and a lasting outage is a problem although all are excused', () => {
    status.log[1]!.servers = [{ object: 'IntSet' }] as never
    const look = (ageS: number) => {
      const since = Date.parse(status.at) / 1000 - ageS
      for (const record of records())
        Object.assign(record, { serving: false, why: { kind: 'ready', peers: [] }, since })
      const judged = assessed(status)
      return [verdictOf(judged), judged.fleetProblems!.map(({ kind }) => kind)]
    }
    assert.deepEqual(look(600), ['no member of IntSet is ready', []], 'members that start have stopped as planned')
    status.peers[1]!.unreadiness = { IntSet: 'lapsed' }
    assert.deepEqual(look(10), ['no member of IntSet is ready', []])
    assert.deepEqual(look(50), ['1 thing needs you, and no member of IntSet is ready', ['none-ready']])
  })

  describe('a leader that is merely unready (SPEC X4)', () => {
    let leader: PeerStatus
    let follower: PeerStatus
    const kinds = () => assessed(status).fleetProblems!.map(({ kind }) => kind)
    const advice = (): string => JSON.stringify(assessed(status))
    const STARTING = { serving: false, why: { kind: 'ready', peers: [] } }
    const change = (record: object, peer: Partial<PeerStatus>): void => {
      Object.assign(follower.objects['IntSet']!, record)
      Object.assign(follower, peer)
    }
    const LAPSED_AT = Date.parse(new FakeFleet().status.at) / 1000 - 30
    const turnSince = (since: number) =>
      ({ turn: { purpose: 'restart', stage: 'recovering', basis: 'permit', since } }) as const
    beforeEach(() => {
      ;[leader, follower] = status.peers as [PeerStatus, PeerStatus]
      Object.assign(status.log[1]!, { servers: [{ object: 'IntSet', downgradeTo: null }], rollback: true })
      Object.assign(leader, { unreadiness: { IntSet: 'lapsed' }, conditions: { IntSet: 'unready' } })
      Object.assign(leader.objects['IntSet']!, {
        serving: false,
        reason: 'its server is not ready: 503',
        since: LAPSED_AT
      })
    })

    for (const [what, record, peer] of [
      ['starts a new version', STARTING, { holdsPermit: true }],
      ['migrates its data', { serving: false, version: 1, target: 2, phase: 'transforming' }, { holdsPermit: true }],
      ['has just become ready', { why: { kind: 'minReady', peers: [] } }, { holdsPermit: true }],
      ['is restarted', STARTING, turnSince(LAPSED_AT - 10)],
      ['starts again after a crash', STARTING, { unreadiness: { IntSet: 'starting' } }]
    ] as const)
      it(`X4: is reported, but is no evidence against the version, while a follower ${what}`, () => {
        change(record, peer)
        assert.deepEqual(kinds(), ['unready-during-stop'])
        assert.doesNotMatch(advice(), /upstart (undo|abort|init)/)
      })

    for (const [what, record, peer] of [
      ['is ready', {}, {}],
      ['is merely unready too', STARTING, { unreadiness: { IntSet: 'lapsed' } }],
      ['has not started in time', STARTING, { holdsPermit: true, conditions: { IntSet: 'stalled' } }],
      ['was restarted after the lapse had begun', STARTING, turnSince(LAPSED_AT + 20)]
    ] as const)
      it(`X4: counts against the version if the follower ${what}`, () => {
        change(record, peer)
        assert.deepEqual([kinds().includes('unhealthy'), kinds().includes('unready-during-stop')], [true, false])
        assert.match(advice(), /upstart undo/)
      })

    it('X4: counts against the version once it has failed', () => {
      change(STARTING, { holdsPermit: true })
      leader.unreadiness = { IntSet: 'failed' }
      assert.deepEqual(kinds(), ['unhealthy'])
    })
  })

  it('restarts of an earlier version, and restarts on a departed peer, are ignored', () => {
    status.peers[1]!.health = { IntSet: { version: 1, restarts: 20 } }
    assert.deepEqual(concerns(), [])
    Object.assign(status.peers[1]!, { health: { IntSet: { version: 2, restarts: 20 } }, left: true, gone: true })
    assert.deepEqual(concerns(), [])
  })

  it('one or two restarts within a day are counted, but are not a concern', () => {
    status.peers[1]!.health = { IntSet: { version: 2, restarts: 2 } }
    assert.deepEqual(concerns(), [])
    assert.equal(healthOf(status.peers, status.tally.objects)[0]!.versions[0]!.restarts, 2)
  })

  it('the worst comes first: a faulty version, a dead peer, a disk, a pause', () => {
    const [, second] = status.peers
    Object.assign(second!, { name: 'web-2', connected: false, missed: true })
    second!.faults = [{ kind: 'disk', grade: 'poor', text: 'little space is left', fix: 'free some' }]
    records()[0]!.crashes = 2
    status.pauses = new FakeFleet().status.pauses
    assert.deepEqual(
      concerns().map(({ kind, grade }) => `${grade} ${kind}`),
      ['bad version', 'bad peer', 'poor disk', 'asks pause']
    )
    assert.match(concerns()[1]!.text, /^web-2 …\S{8} /)
  })

  it('the same fault on several hosts is one concern', () => {
    for (const peer of status.peers)
      peer.faults = [{ kind: 'disk', grade: 'bad', text: 'it is full', fix: 'free some' }]
    assert.deepEqual(
      concerns().map(({ kind, peers }) => [kind, peers]),
      [['disk', status.peers.map(({ peer }) => peer)]]
    )
    status.peers[1]!.faults = [{ kind: 'disk', grade: 'bad', text: 'it is nearly full', fix: 'free some' }]
    assert.equal(concerns().length, 2)
  })

  it('the remaining time is shown only while a peer is upgrading', () => {
    const [object] = status.tally.objects
    Object.assign(object!, { leftMs: 60_000 })
    object!.versions = [{ version: 2, run: 1, simulate: 0, failed: 0, phases: {} }]
    Object.assign(records()[1]!, { version: 1, target: 2, phase: 'waiting', reason: 'it is not night yet' })
    assert.deepEqual(headline(), {
      ...{ state: 'waiting', text: '1 of 2 peers run version 2', cause: 'it is not night yet' },
      ...{ fix: null, remedy: [], leftMs: null }
    })
    records()[1]!.phase = 'transforming'
    assert.deepEqual([headline().state, headline().leftMs], ['moving', 60_000])
  })

  it('the headline ignores a class that no peer hosts, and a version that was never signed', () => {
    const [object] = status.tally.objects
    const nothing = { run: 0, simulate: 0, failed: 0, phases: {} }
    status.tally.objects.push({ ...object!, object: 'Cart', peers: 0, versions: [{ ...nothing, version: 1 }] })
    object!.versions.unshift({ ...nothing, version: 9999 })
    assert.equal(headline().text, 'all 2 peers run ColorSet 2')
    status.tally.objects.shift()
    assert.equal(headline().text, 'no known peer hosts any of the services in the upgrades')
  })

  it('failures that only the census of a large fleet reports are a concern', () => {
    const [object] = status.tally.objects
    Object.assign(object!, { peers: 1000, versions: [{ version: 2, run: 995, simulate: 0, failed: 5, phases: {} }] })
    assert.partialDeepStrictEqual(concerns(), [{ kind: 'failed', version: 2 }])
    assert.match(headline().text, /^5 peers /)
  })

  it('a ticket that expires soon needs an operator while the peer is still admitted', () => {
    const expires = new Date(Date.parse(status.at) + 3 * 86_400_000).toISOString()
    status.expiring = [{ peer: status.peer, as: 'member', expires }]
    assert.deepEqual([headline().state, concerns()[0]?.kind], ['poor', 'ticket'])
  })

  it('an upgrade that waits for approval needs an operator, with the command', () => {
    Object.assign(records()[1]!, { version: 1, target: 2, phase: 'waiting', why: { kind: 'manual', peers: [] } })
    assert.deepEqual([headline().state, headline().fix], ['asks', 'upstart approve 2'])
  })

  it('a label that no peer has and a group without a roster need an operator, but a pending permit does not', () => {
    const wait = (kind: string, reason: string) =>
      Object.assign(records()[1]!, { version: 1, target: 2, phase: 'waiting', reason, why: { kind, peers: [] } })
    wait('label', 'waits for ring=erly: no peer has it; upstart abort 1')
    assert.deepEqual(
      concerns().map(({ kind, grade, text, cause }) => [kind, grade, text, cause]),
      [['held', 'asks', 'version 2 is held at 1 peer', 'waits for ring=erly: no peer has it']]
    )
    assert.match(headline().fix!, /\(upstart-peer --label\); .*upstart abort 2/)
    assert.doesNotMatch(headline().fix!, /abort 1/, 'a command that another peer wrote')
    wait('permit', 'group g has no roster; sign one')
    assert.match(headline().fix!, /upstart roster --group/)
    status.rosters[0]!.members = status.peers.map(({ peer }) => peer)
    wait('permit', 'asks group g for a permit')
    assert.deepEqual(concerns(), [])
    wait('permit', 'roster 3 of group typo is not known')
    status.peers[1]!.group = 'typo'
    assert.match(headline().fix!, /upstart roster --group typo; if its --group is wrong/)
  })

  it('a version that needs a permission which a peer withholds needs an operator', () => {
    for (const end of [': restart it with --allow network', '; add it to "allow"']) {
      const reason = `version 2 needs the network, which this peer does not allow${end}`
      Object.assign(records()[1]!, {
        version: 1,
        target: 2,
        phase: 'fetching',
        reason,
        why: { kind: 'allow', peers: [] }
      })
      assert.equal(headline().state, 'asks')
      assert.match(headline().fix!, /host set.*--allow\b/)
    }
  })

  it('H11: the command grants only what the version has signed and the peer lacks', () => {
    status.log[1]!.needs = ['network', '/etc/shop']
    const reason = 'version 2 needs the network, /etc/shadow, which this peer does not allow; add it'
    Object.assign(records()[1]!, {
      version: 1,
      target: 2,
      phase: 'fetching',
      reason,
      why: { kind: 'allow', peers: [] }
    })
    assert.match(headline().fix!, /upstart host set \S+ allow\+=network;/)
  })
})
