/** Tests which outcome `upstart wait` derives from a status, and its exit codes. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '../../../../node/cli/command-line.ts'
import { outcomeOf } from '../../../../node/peer/daemon/history/rollout-outcome.ts'
import type { LoggedUpgrade, Status } from '../../../../node/peer/status/report/status.ts'
import { readOutcome, Settling } from '../../../../node/peer/status/rollout/outcome.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { ADDRESS, assessed, concernOf, FakeFleet, MEMBERS } from '../fake-fleet.ts'
import { runUpstart } from '../run-upstart.ts'

const hashOf = (version: number): string => String(version).repeat(64)

/** Builds the status of two peers with this upgrade log and these object records. */
function statusOf(
  log: Partial<LoggedUpgrade>[],
  second: Partial<ObjectRecord>,
  first: Partial<ObjectRecord> = {}
): Status {
  const { status } = new FakeFleet()
  const [installed] = status.log
  status.log = log.map((one, at) => ({ ...installed!, version: at + 1, hash: hashOf(at + 1), ...one }))
  const version = status.log.length
  status.head = { version, hash: hashOf(version) }
  status.pauses = []
  for (const peer of status.peers) peer.head = status.head
  status.rosters[0]!.members = [...MEMBERS]
  const through = { version, phase: 'idle', target: 0, reason: '' } as const
  for (const [at, peer] of status.peers.entries())
    Object.assign(peer.objects['IntSet']!, { ...through, ...(at === 0 ? first : second) })
  return status
}

const failed = (version: number) => ({ failed: [{ version, reason: 'its health probe failed' }] })
const waitsFor = (kind: string, ...peers: string[]): Partial<ObjectRecord> => ({
  version: 1,
  phase: 'waiting',
  target: 2,
  reason: 'it waits',
  why: { kind, peers }
})

describe('wait', () => {
  const outcome = (status: Status, version = status.head.version) =>
    readOutcome(status.concerns.length > 0 ? status : assessed(status), String(version)).outcome

  it('done when every peer that hosts the class runs that version or a later one, and serves', () => {
    assert.equal(outcome(statusOf([{}, {}], {})), 'done')
    assert.equal(outcome(statusOf([{}, {}], {}), 1), 'done')
    assert.equal(outcome(statusOf([{}, {}], { version: 1 })), undefined)
    assert.equal(outcome(statusOf([{}, {}], { serving: false })), undefined)
    const gone = statusOf([{}, {}], { version: 1 })
    Object.assign(gone.peers[1]!, { excluded: true, connected: false, gone: true })
    assert.equal(outcome(gone), 'done')
    const elsewhere = { ...waitsFor('where'), version: 0, target: 2 }
    assert.equal(outcome(statusOf([{}, {}], elsewhere)), 'done', 'its label says that it never hosts the class')
    assert.equal(outcome(statusOf([{}], {}), 2), undefined, 'an upgrade may still be on its way')
    const unaware = statusOf([{}], {})
    Object.assign(unaware.peers[1]!, { head: { version: 0, hash: '' }, objects: {} })
    const reading = readOutcome(unaware, '1')
    assert.deepEqual([reading.outcome, reading.done, reading.of], [undefined, 1, 2])
    assert.ok(reading.text.includes(MEMBERS[1]!.slice(-8)), reading.text)
    Object.assign(unaware.peers[1]!, { excluded: true, connected: false, gone: true })
    assert.equal(outcome(unaware), 'done')
  })

  it('ignores a failure of a replaced version, and a failure that is being retried', () => {
    const second = { version: 1, ...failed(2) }
    assert.equal(outcome(statusOf([{}, {}], second)), 'rolled back')
    assert.equal(outcome(statusOf([{}, {}], { ...second, phase: 'waiting', target: 2 })), undefined)
    assert.equal(outcome(statusOf([{}, { aborted: true }, { replaces: [hashOf(2)] }], second)), undefined)
    assert.equal(outcome(statusOf([{}, { aborted: true }, { replaces: [hashOf(2)] }], failed(2))), 'done')
    assert.equal(outcome(statusOf([{}, {}, {}], second)), 'rolled back', 'version 3 comes only after version 2')
  })

  it('the outcome is aborted if the version or an earlier one was aborted, or if it was replaced', () => {
    assert.equal(outcome(statusOf([{}, { aborted: true }], { version: 1 })), 'aborted')
    assert.equal(outcome(statusOf([{}, { aborted: true }, {}], { version: 1 })), 'aborted')
    assert.equal(outcome(statusOf([{ aborted: true }, {}], {}), 2), 'done', 'aborted when every peer had passed it')
    const replaced = statusOf([{}, { aborted: true }, { replaces: [hashOf(2)] }], {})
    assert.match(readOutcome(replaced, '2').text, /upstart wait 3$/)
  })

  it('a replaced version is no success, although every peer runs a later version', () => {
    const undone = statusOf([{}, {}, { replaces: [hashOf(2)] }], {})
    assert.deepEqual([outcome(undone, 2), outcome(undone, 3)], ['aborted', 'done'])
    assert.equal(outcomeOf(undone, undone.log[1]!)?.event, 'replaced')
  })

  it('waits for an operator once all remaining peers do', () => {
    const [first] = MEMBERS as [string]
    assert.equal(outcome(statusOf([{}, {}], waitsFor('manual'))), 'waits for you')
    assert.equal(outcome(statusOf([{}, {}], waitsFor('manual'), waitsFor('window'))), undefined)
    assert.equal(outcome(statusOf([{}, {}], waitsFor('canary', first), waitsFor('pause'))), 'waits for you')
    assert.equal(
      outcome(statusOf([{}, {}], waitsFor('canary', first))),
      undefined,
      'the canary runs it, and is watched'
    )
    assert.equal(outcome(statusOf([{}, {}], { crashes: 3 })), 'waits for you')
    const replacing = statusOf([{}, {}, { replaces: [hashOf(2)] }], {
      version: 2,
      phase: 'waiting',
      target: 3,
      crashes: 3
    })
    assert.equal(outcome(replacing), undefined, 'what crashes is about to be replaced')
    assert.equal(outcome({ ...statusOf([{}, {}], waitsFor('permit')), rosters: [] }), 'waits for you', 'no roster')
    assert.equal(outcome(statusOf([{}, {}], waitsFor('permit', first))), undefined, 'another member is down')
    const forked = statusOf([{}], {})
    forked.fork = [2, 2].map((version, at) => ({ version, hash: String(8 + at).repeat(64) }))
    assert.equal(outcome(forked, 2), 'waits for you')
  })

  it('C50: is not done while a problem affects the clients of its objects, but ignores other concerns', () => {
    const status = statusOf([{}, {}], {})
    const concern = {
      kind: 'setting',
      grade: 'bad',
      text: 'closed',
      cause: null,
      fix: 'open it',
      version: null
    } as const
    const given = (object: string | null, affectsClients: boolean, peers = [MEMBERS[1]!]) =>
      outcome({ ...status, fleetProblems: [], concerns: [concernOf({ ...concern, object, affectsClients, peers })] })
    assert.deepEqual([given('IntSet', true), given(null, true)], ['waits for you', 'waits for you'])
    assert.deepEqual([given('Queue', true), given('IntSet', false), given(null, true, ['x'])], ['done', 'done', 'done'])
    assert.equal(outcome(statusOf([{}, {}], waitsFor('allow'))), 'waits for you')
    const faultOf = (version: number) => {
      const soaking = statusOf([{}, {}], waitsFor('canary'))
      soaking.peers[version === 2 ? 0 : 1]!.health = { IntSet: { version, failing: 90 } }
      return outcome(soaking)
    }
    assert.deepEqual([faultOf(2), faultOf(1)], ['waits for you', undefined], 'version 2 may repair version 1')
  })

  it('a halt counts while the other peers still soak, and each outcome says what the canaries have served', () => {
    const status = statusOf([{}, {}], waitsFor('canary', MEMBERS[0]!))
    const about = { object: 'IntSet', version: 2, peers: [MEMBERS[0]!] }
    status.canaries = [{ ...about, served: 0, unreported: 0, required: null, text: 'the canary has served 0 calls' }]
    assert.match(readOutcome(assessed(status), '2').text, /; the canary has served 0 calls$/)
    status.halts = [{ ...about, cause: 'errors', blamesVersion: true, text: 'calls fail', waiting: 1 }]
    const { outcome: halted, halt } = readOutcome(assessed(status), '2')
    assert.deepEqual([halted, halt?.cause], ['waits for you', 'errors'])
    assert.equal(readOutcome(assessed(status), '1').halt, null)
  })

  it('a success mentions what the queried peer cannot know', () => {
    const status = statusOf([{}, {}], {})
    status.peers[1]!.release = null
    assert.match(readOutcome(assessed(status), '2').text, /2 of 2 .*no report has arrived/)
  })

  it('in a fleet larger than the view, the census must show that no peer is behind', () => {
    const status = statusOf([{}, {}], {})
    status.tally.by = 'census'
    const [, older] = status.tally.objects[0]!.versions
    older!.run = 40
    assert.equal(outcome(status), undefined)
    older!.run = 0
    assert.equal(outcome(status), 'done')
    status.tally.by = 'sample'
    assert.equal(outcome(status), undefined)
  })

  describe('exit codes', () => {
    let directory: string
    let columns: number | undefined
    beforeEach(() => {
      columns = undefined
    })
    before(async () => {
      directory = await mkdtemp(join(tmpdir(), 'upstart-wait-'))
      const at = (name: string) => join(directory, name)
      const terminal = { out: () => undefined, error: (text: string) => assert.fail(text) }
      const init = { connect: new FakeFleet().connect, release: '1', terminal }
      await run(['keygen', at('key')], init)
      await run(['root', 'new', '--open', '--root', at('key.pub'), '--sign', at('key'), '-o', at('root.json')], init)
    })
    after(() => rm(directory, { recursive: true, force: true }))

    /** Runs `wait` against a fleet that reports these statuses ten seconds apart, and then repeats the last status. */
    const answer = async (statuses: Status[], ...args: string[]) => {
      const fleet = new FakeFleet()
      let at = 0
      const connection = await fleet.connect()
      const status = async () => {
        const given = statuses[Math.min(at, statuses.length - 1)]!
        const shown = given.concerns.length > 0 ? given : assessed(given)
        return { ...shown, at: new Date(Date.parse(shown.at) + 10_000 * at++).toISOString() }
      }
      const options = ['--root', join(directory, 'root.json'), '--peer', ADDRESS, '--interval', '1ms']
      return await runUpstart(['wait', ...args, ...options], async () => ({ ...connection, status }), {
        columns: () => columns
      })
    }

    it('each outcome has its own exit code and a one-line message', async () => {
      const pending = statusOf([{}, {}], waitsFor('window'))
      const cases: [Status[], number, RegExp][] = [
        [[pending, statusOf([{}, {}], {})], 0, /^version 2 runs on 2 of 2 peers$/],
        [
          [statusOf([{}, {}], { version: 1, ...failed(2) })],
          3,
          /^failed: .*1 peer failed to install ColorSet 2: …\S+: its health probe failed/
        ],
        [[statusOf([{}, { aborted: true }], {})], 4, /^aborted: version 2 is aborted/],
        [
          [statusOf([{}, {}], waitsFor('manual'))],
          5,
          /^waits for you: .* is waiting for approval on 1 peer; upstart approve 2$/
        ]
      ]
      for (const [statuses, code, line] of cases) {
        const ended = await answer(statuses, '2')
        assert.equal(ended.code, code, ended.out + ended.error)
        assert.match(ended.out.trimEnd(), line)
        assert.equal(ended.out.trimEnd().split('\n').length, 1)
      }
      const late = await answer([pending], '2', '--for', '5ms', '--json')
      assert.equal(late.code, 6)
      assert.equal(JSON.parse(late.out).outcome, 'time is over')
    })

    it('in a pipe, stderr gets a line for each change of a peer, unless the result is JSON or known at once', async () => {
      const done = statusOf([{}, {}], {})
      const migrating = statusOf([{}, {}], { version: 1, target: 2, phase: 'transforming' })
      migrating.log[1]!.migrates = ['IntSet']
      const statuses = [statusOf([{}, {}], waitsFor('window')), migrating, migrating, done]
      const { error } = await answer(statuses, '2')
      assert.deepEqual(
        error
          .replaceAll(/^ +\d+:\d\d +/gm, '')
          .trimEnd()
          .split('\n'),
        [
          '…EZ73FwWK  v2  serving',
          '…kSCVe2Xo  v1  waiting for its maintenance window',
          '…kSCVe2Xo  v1  migrating its data',
          '…kSCVe2Xo  v2  serving'
        ]
      )
      assert.deepEqual([(await answer(statuses, '2', '--json')).error, (await answer([done], '2')).error], ['', ''])
    })

    it('on a terminal, the verdict, the cause and the fix each have a line', async () => {
      columns = 120
      const { out } = await answer([statusOf([{}, {}], { version: 1, ...failed(2) })], '2')
      assert.match(
        out,
        /^failed: .*\n {2}cause: …\w+: its health probe failed\n {2}fix: .*\n +then retry: upstart retry 2 --host \w+\n/
      )
    })

    it('mentions each problem once, even if the outcome is a success', async () => {
      const status = statusOf([{}, {}], {})
      const about = { cause: null, peers: [], object: 'IntSet', version: 2, keys: ['unfinished'] }
      status.fleetProblems = []
      status.concerns = [
        concernOf({ ...about, kind: 'held', grade: 'asks', text: 'it is unfinished', fix: 'upstart finish 2' })
      ]
      const note = 'note: it is unfinished; fix: upstart finish 2\n'
      assert.partialDeepStrictEqual(await answer([status], '2'), { code: 0, error: note })
      status.concerns.unshift(
        concernOf({
          ...about,
          keys: ['unhealthy'],
          kind: 'version',
          grade: 'bad',
          text: 'it crashes',
          fix: 'upstart undo'
        })
      )
      const { out, error } = await answer([status], '2')
      assert.equal((error + out).split('it crashes').length, 2)
      assert.ok(error.endsWith(note), error)
    })

    it('a recent operator command gets time to take effect', async () => {
      const before = statusOf([{}, {}], { version: 1, ...failed(2) })
      const retried = statusOf([{}, {}], { version: 1, ...failed(2), phase: 'transforming', target: 2 })
      assert.equal((await answer([before, before, retried, statusOf([{}, {}], failed(2))], '2')).code, 0)
    })

    it('an unreachable peer is awaited for as long as --for allows, as in earlier releases', async () => {
      const lost = statusOf([{}, {}], { version: 1 })
      lost.peers[1]!.missed = true
      const back = [...Array.from({ length: 200 }, () => lost), statusOf([{}, {}], {})]
      assert.deepEqual([(await answer(back, '2')).code, (await answer([lost], '2', '--for', '300ms')).code], [0, 6])
    })

    it('--settle sets how long an outcome must last', async () => {
      const before = statusOf([{}, {}], { version: 1, ...failed(2) })
      const statuses = [before, before, statusOf([{}, {}], failed(2))]
      assert.equal((await answer(statuses, '2')).code, 0)
      assert.equal((await answer(statuses, '2', '--settle', '1ms')).code, 3)
    })

    it('a wrong hash is refused, and so is a fleet without an upgrade', async () => {
      assert.equal((await answer([statusOf([{}], {})], 'deadbeef')).code, 2)
      const empty = statusOf([], {})
      assert.equal((await answer([empty])).code, 2)
    })

    it('with --peers it waits until a peer responds and enough peers are connected', async () => {
      const fleet = new FakeFleet()
      const [, second] = fleet.status.peers
      Object.assign(second!, { connected: false })
      let asked = 0
      const connect = async () => {
        asked += 1
        if (asked === 1) throw new Refusal('Unreachable', 'it starts')
        if (asked === 3) Object.assign(second!, { connected: true })
        return await fleet.connect()
      }
      const target = ['--root', join(directory, 'root.json'), '--peer', ADDRESS, '--interval', '1ms', '--json']
      const wait = async (...words: string[]) => await runUpstart(['wait', ...target, ...words], connect)
      const found = await wait('--peers', '2')
      assert.deepEqual([found.code, JSON.parse(found.out), asked], [0, { outcome: 'done', peers: 2 }, 3])
      const missed = await wait('--peers', '3', '--for', '5ms')
      assert.equal(missed.code, 6)
      assert.partialDeepStrictEqual(JSON.parse(missed.out), { outcome: 'time is over', peers: 2 })
      assert.equal((await wait('2', '--peers', '2')).code, 2)
    })
  })
})

describe('success after a crash', () => {
  it('is final only once it has lasted, because the process may be in a crash loop', () => {
    const status = statusOf([{}], {})
    assert.equal(new Settling().isFinal(readOutcome(assessed(status), '1'), 0), true)
    status.peers[1]!.health = { IntSet: { version: 1, restarts: 1 } }
    const settling = new Settling()
    assert.deepEqual(
      [0, 60_000].map((at) => settling.isFinal(readOutcome(assessed(status), '1'), at)),
      [false, true]
    )
  })
})
