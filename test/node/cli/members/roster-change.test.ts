/** The commands and the advice for a group with a replicated class, against a fake fleet that obeys rosters. */
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { assess } from '../../../../node/peer/status/problems/assessment.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { VotingReport } from '../../../../src/overlay/protocol/annex-reports.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { ADDRESS, FakeFleet, MEMBERS } from '../fake-fleet.ts'
import { runUpstart } from '../run-upstart.ts'

const idOf = (name: string): string => MEMBERS[0]!.slice(0, -8) + name.repeat(8)

describe('a change of the members of a replicated class (SPEC E1)', () => {
  let directory: string
  let fleet: FakeFleet
  /** The statements that the fleet has received, such as "ab" for a roster and "-c" for an exclusion. */
  let received: string[]
  let onRoster: () => void
  const at = (name: string): string => join(directory, name)
  const peerOf = (name: string): PeerStatus => fleet.status.peers.find((one) => one.name === name)!
  const report = (names: string, voting: VotingReport): void => {
    for (const name of names) peerOf(name).voting = { IntSet: voting }
  }
  const settle = (): void => {
    const { number, members } = fleet.status.rosters[0]!
    for (const one of fleet.status.peers)
      one.voting = { IntSet: members.includes(one.peer) ? { state: 'voting', caughtUp: number } : { state: 'empty' } }
  }
  const begin = (members: string, peers: string): void => {
    const [model] = fleet.status.peers as [PeerStatus]
    const objects = { IntSet: { ...model.objects['IntSet']!, phase: 'idle' as const, target: 0 } }
    fleet.status.peers = [...peers].map((name) => ({ ...model, objects, name, peer: idOf(name), self: name === 'a' }))
    fleet.status.peer = idOf('a')
    fleet.status.rosters = [{ group: 'g', number: 2, members: [...members].map(idOf), excluded: [], disputed: false }]
    settle()
  }
  /** Runs when the command queries the member b itself, which then does not respond. */
  let onSilence: (() => void) | undefined
  const connect = async (_: Uint8Array, [address]: readonly string[]) => {
    const connection = await fleet.connect()
    if (onSilence !== undefined && address!.endsWith(idOf('b'))) {
      onSilence()
      return { ...connection, status: () => Promise.reject(new Refusal('Unreachable', 'no response')) }
    }
    const injectStatement = async (bytes: Uint8Array) => {
      const { body } = fleet.trust!.openStatement(bytes)
      if (body.what === 'exclude') received.push(`-${body.peer.at(-1)}`)
      if (body.what !== 'roster') return 'accepted'
      received.push(body.members.map((peer) => peer.at(-1)).join(''))
      const excluded = fleet.status.rosters[0]!.excluded!.filter((peer) => body.members.includes(peer))
      fleet.status.rosters = [{ group: 'g', number: body.number, members: body.members, excluded, disputed: false }]
      onRoster()
      return 'accepted'
    }
    return { ...connection, status: async () => structuredClone(fleet.status), injectStatement }
  }
  const run = (...args: string[]) => runUpstart([...args, '--root', at('root.json'), '--peer', ADDRESS], connect)
  const sign = (...args: string[]) => run(...args, '--sign', at('me.key'))
  const roster = (...args: string[]) => sign('roster', '--group', 'g', ...args)
  const findProblem = () => assess(fleet.status, []).fleetProblems.find(({ kind }) => kind === 'no-voters')

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-roster-'))
    await runUpstart(['keygen', at('me.key')], connect)
    const keys = ['--root', at('me.key.pub'), '--sign', at('me.key')]
    const { code, error } = await runUpstart(['root', 'new', '--open', ...keys, '-o', at('root.json')], connect)
    assert.equal(code, 0, error)
  })
  beforeEach(() => {
    fleet = new FakeFleet()
    fleet.trust = openTrust(readFileSync(at('root.json')))
    received = []
    onRoster = settle
    onSilence = undefined
  })
  afterEach(() => mock.restoreAll())
  after(() => removeDirectory(directory))

  it('E1: roster adds one member, and the next one once the group has caught up', async () => {
    begin('a', 'abc')
    onRoster = () => {
      assert.ok(received.length === 1 || peerOf('b').voting!['IntSet']!.caughtUp === 3)
      if (received.length === 1) setTimeout(settle, 700)
    }
    assert.deepEqual([(await roster()).code, received], [0, ['ab', 'abc']])
  })

  it('E1: it stops if a member fails in between, and the same command continues later', async () => {
    begin('a', 'abc')
    onRoster = () => Object.assign(peerOf('b'), { connected: false })
    const stopped = await roster()
    assert.deepEqual([stopped.code, received], [5, ['ab']])
    assert.match(stopped.out, /no voting majority without b /)
    peerOf('b').connected = true
    onRoster = settle
    settle()
    assert.deepEqual([(await roster()).code, received], [0, ['ab', 'abc']])
  })

  it('P10: an excluded member stays excluded until its roster comes', async () => {
    begin('abcde', 'abcde')
    fleet.status.rosters[0]!.excluded = [idOf('d'), idOf('e')]
    for (const name of 'de') Object.assign(peerOf(name), { connected: false, excluded: true, gone: true })
    assert.deepEqual([(await roster()).code, received], [0, ['-e', 'abce', 'abc']])
  })

  it('E1: roster and leave refuse before they sign, unless they are forced', async () => {
    begin('abc', 'abc')
    peerOf('b').connected = false
    assert.match((await roster('--members', 'a,b')).error, /would have no voting majority without b .*--force/s)
    assert.match((await sign('leave', 'c')).error, /without a majority.*bring back b .*--force/s)
    assert.deepEqual(received, [])
    assert.deepEqual([(await sign('leave', 'c', '--force')).code, received], [0, ['ab']])
  })

  const beginWithAddresses = (members: string): void => {
    begin(members, members)
    for (const one of fleet.status.peers) one.addresses = ['/ip4/127.0.0.1/tcp/1']
  }

  it('P13: leave does not count on a frozen member whose connection is still open', async () => {
    beginWithAddresses('abc')
    onSilence = () => setTimeout(() => Object.assign(peerOf('b'), { connected: false }), 500)
    assert.match((await sign('leave', 'c')).error, /without a majority.*bring back b /s)
    assert.deepEqual(received, [])
  })

  it('P13: leave counts on a member that only this machine cannot reach, once its connection has lasted', async () => {
    beginWithAddresses('abc')
    // Other tests share this process, and a clock that advances with each reading could keep one of their loops running.
    const now = performance.now.bind(performance)
    const start = now()
    onSilence = () => mock.method(performance, 'now', () => start + 100 * (now() - start))
    assert.deepEqual([(await sign('leave', 'c')).code, received], [0, ['ab']])
  })

  it('E1: a file takes only one step, and inject checks a file that was signed offline', async () => {
    begin('a', 'abc')
    const { error } = await roster('--out', at('all.json'))
    assert.ok(error.includes(`--members ${idOf('a')},${idOf('b')} --out FILE`), error)
    assert.equal(existsSync(at('all.json')), false)
    const offline = ['roster', '--group', 'g', '--number', '3', '--root', at('root.json'), '--sign', at('me.key')]
    for (const names of ['abc', 'ab'])
      await runUpstart([...offline, '--members', [...names].map(idOf).join(), '--out', at(`${names}.json`)], connect)
    assert.match((await run('inject', at('abc.json'))).error, /may change only one member/)
    assert.deepEqual([(await run('inject', at('ab.json'))).code, received], [0, ['ab']])
  })

  it('E1: members of earlier releases get one step for each command', async () => {
    begin('ab', 'abcd')
    onRoster = () => undefined
    delete peerOf('b').voting
    const { code, out } = await roster()
    assert.deepEqual([code, received], [5, ['abc']])
    assert.match(out, /the next roster may come/)
  })

  it('E12: members without state that outnumber the voters are a problem, and its remedy works', async () => {
    begin('abc', 'abc')
    report('bc', { state: 'empty' })
    assert.equal(findProblem(), undefined, 'they may still be joining')
    report('bc', { state: 'empty', isStuck: true })
    assert.equal(findProblem()?.severity, 'bad')
    for (const { command } of findProblem()!.remedy![0]!.steps) await sign(...command!.argv.slice(1))
    assert.deepEqual([received, findProblem()], [['a', 'ab', 'abc'], undefined])
  })

  it('E12: members that are down are given up only by force', async () => {
    begin('abc', 'abc')
    Object.assign(peerOf('c'), { connected: false, missed: true })
    assert.equal(findProblem(), undefined)
    Object.assign(peerOf('b'), { connected: false, missed: true })
    const [repair, force] = findProblem()!.remedy!
    assert.match(repair!.steps[0]!.text, /^bring back b .* c /)
    const line = force!.steps[0]!.command!.argv.slice(1)
    await sign(...line.filter((word) => word !== '--force'))
    assert.deepEqual(received, [])
    await sign(...line)
    assert.deepEqual([received, findProblem()], [['a'], undefined])
  })

  it('a class that is being installed for the first time is no problem', () => {
    begin('abc', 'abc')
    report('a', { state: 'empty', isStuck: true })
    for (const name of 'bc') Object.assign(peerOf(name), { objects: {}, voting: undefined })
    assert.equal(findProblem(), undefined)
  })
})
