import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { EXIT_CODES } from '../../../../../node/cli/command-output.ts'
import { requireMajority } from '../../../../../node/cli/hosts/host-remove.ts'
import { findObstacles } from '../../../../../node/cli/rollout/obstacles.ts'
import { predictLostMajority } from '../../../../../node/peer/status/health/lost-majority.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { removePeer } from '../../../../../node/peer/status/remedies/peer-remedies.ts'
import { listRosters } from '../../../../../node/peer/status/report/roster-status.ts'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { forecastFields } from '../../../../../node/peer/status/rollout/forecast.ts'
import { findRosterObstacles } from '../../../../../node/peer/status/rollout/peer-obstacles.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { LonePeer } from '../../../../src/overlay/lone-peer.ts'
import { testFleet } from '../../../../src/upgrade/fleet.ts'
import { ADDRESS, FakeFleet } from '../../../cli/fake-fleet.ts'
import { runUpstart } from '../../../cli/run-upstart.ts'

const group = 'g'

describe('a group whose exclusions leave no majority (SPEC P13)', () => {
  describe('its roster', () => {
    let member: LonePeer
    const lost = () => listRosters(member.peer.queries)[0]!.lostMajority
    const exclude = (peer: string) => member.state({ what: 'exclude', group, peer, roster: 1 })
    const sign = (number: number, ...others: string[]) =>
      member.state({ what: 'roster', group, number, members: ['peer-a', 'peer-b', ...others] })
    const report = (peer: string, adopted: number) => {
      const idle = { asking: 0, askedUnder: 0, unavailable: 1, holding: false, released: 0, grants: [] }
      member.hear(peer, { group, counter: adopted, permit: { group, adopted, active: 1, ...idle } }, peer)
    }
    const half = { roster: 1, remaining: 2, needed: 3, absent: ['peer-c', 'peer-d'] }

    beforeEach(() => {
      member = new LonePeer({ group })
      sign(1, 'peer-c', 'peer-d')
      report('peer-b', 1)
      exclude('peer-c')
    })

    it('lacks its majority once half of the members are excluded, and the next roster does not change that', () => {
      assert.equal(lost(), undefined)
      exclude('peer-d')
      assert.deepEqual(lost(), half)
      sign(2)
      report('peer-b', 2)
      assert.deepEqual(lost(), half)
    })

    it('has its majority while an excluded member is back', () => {
      exclude('peer-d')
      member.step({ type: 'connected', peer: 'peer-d' })
      assert.equal(lost(), undefined)
      member.step({ type: 'disconnected', peer: 'peer-d' })
      assert.deepEqual(lost(), half)
    })

    it('is seen by a peer of another group, although the next roster has no excluded member', () => {
      exclude('peer-d')
      member.state({ what: 'roster', group, number: 2, members: ['peer-b'] })
      member.restart({ group: 'another' })
      report('peer-b', 2)
      assert.deepEqual(lost(), half)
    })

    it('lacks its majority if the next roster drops absent members that were never excluded', () => {
      sign(2)
      report('peer-b', 2)
      assert.deepEqual(lost(), half)
    })

    it('needs no member again that has adopted the next roster before its exclusion', () => {
      sign(2)
      report('peer-d', 2)
      exclude('peer-d')
      assert.equal(lost(), undefined)
    })
  })

  describe('the advice', () => {
    const REMEDY =
      /bring back .*peer\.key.*loses that peer's data; then sign the next roster: upstart roster --group g$/
    let status: Status
    let own = ''
    let other = ''

    beforeEach(() => {
      status = { ...new FakeFleet().status, pauses: [] }
      ;[own, other] = status.peers.map(({ peer }) => peer) as [string, string]
      for (const peer of status.peers) peer.group = group
      status.rosters = [{ group, number: 1, members: [own, other], excluded: [], disputed: false }]
    })

    const addThird = (): PeerStatus => {
      const third = { ...status.peers[0]!, peer: 'third', self: false }
      status.rosters[0]!.members.push(third.peer)
      status.peers.push(third)
      return third
    }
    const loseOther = (): void => {
      Object.assign(status.peers[1]!, { excluded: true, connected: false, gone: true })
      const lostMajority = { roster: 1, remaining: 1, needed: 2, absent: [other] }
      Object.assign(status.rosters[0]!, { excluded: [other], lostMajority })
    }
    const warn = async (command: Parameters<typeof findObstacles>[1]): Promise<string[]> => {
      const source = { status: async () => status, upgrade: () => assert.fail('no upgrade is involved') }
      return (await findObstacles(source, command, status)).map(({ text }) => text)
    }

    it('is to bring a peer back, and neither to abort the waiting version nor to wait', () => {
      loseOther()
      const waiting = { phase: 'waiting', target: 2, since: 1, why: { kind: 'permit', peers: [] } }
      Object.assign(status.peers[0]!.objects['IntSet']!, waiting)
      const assessed = { ...status, ...assess(status, []) }
      const held = assessed.fleetProblems.filter(({ kind }) => kind === 'held' || kind === 'no-majority')
      assert.deepEqual(
        [held.map(({ kind }) => kind), forecastFields(assessed).continuesByItself],
        [['no-majority'], false]
      )
      assert.match(held[0]!.fix, REMEDY)
    })

    it('is given before any version waits, but not for a group that has no peer left', () => {
      const kinds = () => assess(status, []).fleetProblems.map(({ kind }) => kind)
      loseOther()
      assert.ok(kinds().includes('no-majority'))
      status.peers[0]!.group = 'another'
      assert.ok(!kinds().includes('no-majority'))
    })

    it('is a warning of the exclusion itself, of the next roster and of a deployment', async () => {
      const text =
        'group g can neither grant permits nor change its roster, because it needs 2 members of roster 1, but has only 1'
      status.peers[1]!.connected = false
      assert.deepEqual(await warn({ what: 'exclude', group, peer: other, roster: 1 }), [text])
      loseOther()
      assert.deepEqual(await warn({ what: 'roster', group, number: 2, members: [own] }), [text])
      assert.equal(findRosterObstacles(status, [status.peers[0]!])[0]!.text, text)
    })

    it('is a refusal of "host remove --failed", which would also revoke the ticket that the return needs', () => {
      // The connection of a peer that died seconds ago may not have broken yet.
      assert.equal(status.peers[1]!.connected, true)
      assert.throws(
        () => requireMajority(status, other, 'shop-2'),
        /without shop-2, group g could neither.*host replace shop-2/
      )
      addThird()
      requireMajority(status, other, 'shop-2')
    })

    it('does not count another member whose connection has just broken, in any command or remedy', async () => {
      addThird().connected = false
      assert.throws(() => requireMajority(status, other, 'shop-2'), /needs 2 members of roster 1, but has only 1/)
      assert.equal((await warn({ what: 'exclude', group, peer: other, roster: 1 })).length, 1)
      assert.equal(removePeer(status, other).action, 'repair')
      assert.deepEqual(predictLostMajority(status, group, { leaving: other })?.absent, ['third'])
    })

    it('names the absent member of an earlier roster, and not the host that is to be removed', () => {
      addThird()
      const lostMajority = { roster: 1, remaining: 1, needed: 2, absent: ['formerone'] }
      Object.assign(status.rosters[0]!, { number: 2, lostMajority })
      assert.throws(
        () => requireMajority(status, other, 'shop-2'),
        ({ message }: Error) => /bring back \S*ormerone/.test(message) && !message.includes('host replace shop-2')
      )
      assert.match(formatRemedy([removePeer(status, other)]), /bring back \S*ormerone/)
    })

    it('ends "wait" if a version needs a permit of the group', async () => {
      loseOther()
      status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
      status.peers[0]!.head = { version: 2, hash: 'b'.repeat(64) }
      Object.assign(status.peers[0]!.objects['IntSet']!, { since: 1, why: { kind: 'permit', peers: [] } })
      const fleet = Object.assign(new FakeFleet(), { status: { ...status, ...assess(status, []) } })
      // The state has to last, by the peer's clock.
      Object.defineProperty(fleet.status, 'at', { get: () => new Date().toISOString() })
      const directory = mkdtempSync(join(tmpdir(), 'upstart-majority-'))
      try {
        writeFileSync(join(directory, 'root.json'), testFleet().rootBytes)
        const where = ['--root', join(directory, 'root.json'), '--peer', ADDRESS]
        const { code, out } = await runUpstart(
          ['wait', '2', '--for', '5s', '--settle', '1ms', '--json', ...where],
          fleet.connect
        )
        assert.equal(code, EXIT_CODES['waits for you'], out)
        assert.match(out, /neither grant permits nor change its roster.*bring back/s)
      } finally {
        removeDirectory(directory)
      }
    })

    it('after the exclusion of one of three members is not to exclude a second one', async () => {
      status.rosters[0]!.members.push('third')
      status.peers.push({ ...status.peers[1]!, peer: 'third' }, { ...status.peers[1]!, peer: 'outsider', group: null })
      Object.assign(status.peers[1]!, { connected: false, missed: true })
      Object.assign(status, assess(status, []))
      assert.match(status.fleetProblems![0]!.fix, /upstart exclude/)
      const source = { status: async () => status, upgrade: () => assert.fail('no upgrade is involved') }
      const obstacle = (await findObstacles(source, { what: 'exclude', group, peer: 'third', roster: 1 }, status)).at(
        -1
      )
      assert.match(formatRemedy(obstacle!.remedy), /restore its peer from a backup[^:]*: upstart host replace [^:]*$/)
    })

    it('is only the next roster once an excluded peer is back', () => {
      status.rosters[0]!.excluded = [other]
      const problem = assess(status, []).fleetProblems.find(({ kind }) => kind === 'no-majority')
      assert.match(problem!.fix, /^sign a roster [^;]*: upstart roster --group g$/)
    })

    it('is no warning of an exclusion that leaves a majority', async () => {
      addThird()
      assert.deepEqual(await warn({ what: 'exclude', group, peer: 'third', roster: 1 }), [])
    })

    it('for a former member whose planned stop has stalled is its exclusion (P9)', () => {
      const third = Object.assign(addThird(), { holdsPermit: true, conditions: { IntSet: 'stalled' } })
      const find = () => assess(status, []).fleetProblems.find(({ kind }) => kind === 'former-member')
      assert.equal(find(), undefined)
      Object.assign(status.rosters[0]!, { number: 2, members: [own, other] })
      assert.match(find()!.fix, /: upstart exclude third --group g --roster 2$/)
      for (const change of [{ holdsPermit: undefined }, { conditions: {} }]) {
        status.peers[status.peers.length - 1] = { ...third, ...change } as PeerStatus
        assert.equal(find(), undefined)
      }
    })

    it('for an excluded member that has come back is a roster that readmits it', () => {
      const third = addThird()
      status.rosters[0]!.excluded = [third.peer]
      const find = () => assess(status, []).fleetProblems.find(({ kind }) => kind === 'excluded')
      assert.deepEqual(find()?.subject, { peer: 'third' })
      assert.match(find()!.fix, /readmits.*: upstart roster --group g$/)
      third.connected = false
      assert.equal(find(), undefined)
    })
  })
})
