import assert from 'node:assert/strict'
import { readFileSync, statSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '../../../node/cli/command-line.ts'
import { argumentOf, changedNumeral } from '../../../node/cli/monitoring/call-arguments.ts'
import { statusText } from '../../../node/cli/monitoring/status-text.ts'
import type { PeerStatus } from '../../../node/peer/status/report/status.ts'
import { Refusal } from '../../../src/errors.ts'
import type { CallTarget, Value } from '../../../src/index.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { COLOR_SET, INT_SET, writeSources } from '../authoring/pack/sets.ts'
import { ADDRESS, assessed, FakeFleet, MEMBERS } from './fake-fleet.ts'
import { runUpstart } from './run-upstart.ts'

describe('upstart', function () {
  this.timeout(60_000)
  let directory: string
  let fleet: FakeFleet
  const at = (name: string): string => join(directory, name)

  const upstart = (...args: string[]) => runUpstart(args, fleet.connect)
  /** Asserts that a command succeeds and prints one JSON object. */
  const json = async (...args: string[]): Promise<any> => {
    const { code, out, error } = await upstart(...args, '--json')
    assert.equal(code, 0, `${args.join(' ')}: ${out}${error}`)
    assert.equal(error, '')
    assert.equal(out.trim().split('\n').length, 1)
    return JSON.parse(out)
  }
  /** Asserts that a command fails with the same refusal, with and without `--json`. */
  const refused = async (name: string, ...args: string[]): Promise<string> => {
    const plain = await upstart(...args)
    assert.notEqual(plain.code, 0, args.join(' '))
    assert.equal(plain.out, '')
    assert.equal(plain.error.trim().split('\n').length, 1, plain.error)
    const { code, out, error } = await upstart(...args, '--json')
    assert.equal(code, plain.code)
    assert.equal(error, '')
    assert.equal(JSON.parse(out).error.name, name, out)
    return plain.error
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-cli-'))
    fleet = new FakeFleet()
    for (const name of ['alice', 'bob', 'carol', 'dora', 'eve']) await json('keygen', at(`${name}.key`))
    const release = `2:${['alice', 'bob', 'carol'].map((name) => at(`${name}.key.pub`)).join()}`
    const made = await json(
      ...[
        'root',
        'new',
        '--open',
        '--root',
        at('dora.key.pub'),
        '--release',
        release,
        '--operator',
        at('dora.key.pub')
      ],
      ...['--sign', at('dora.key'), '--out', at('root.json')]
    )
    fleet.trust = openTrust(new Uint8Array(readFileSync(at('root.json'))))
    assert.equal(made.fleet, fleet.trust.fleet)
    await writeSources(at('v1'), INT_SET)
    await writeSources(at('v2'), COLOR_SET)
  })
  after(() => rm(directory, { recursive: true }))

  it('only its owner can read a private key, and the key is never overwritten', async () => {
    assert.equal(statSync(at('alice.key')).mode & 0o777, 0o600)
    await refused('Usage', 'keygen', at('alice.key'))
    await writeFile(at('noise.key'), 'noise')
    await refused('Malformed', 'sign', at('root.json'), '--key', at('noise.key'))
  })

  it('a root with several keys is complete once it has the threshold of signatures', async () => {
    const keys = `2:${at('alice.key.pub')},${at('bob.key.pub')}`
    const made = await json('root', 'new', '--open', '--root', keys, '--sign', at('alice.key'), '--out', at('two.json'))
    assert.deepEqual([made.fleet, made.signatures, made.threshold], [null, 1, 2])
    await refused('UnderThreshold', 'pack', at('v1'), '--root', at('two.json'), '--out', at('x.upgrade'))
    const signed = await json('sign', at('two.json'), '--key', at('bob.key'))
    assert.equal(signed.hash, openTrust(new Uint8Array(readFileSync(at('two.json')))).fleet)
    for (const bad of ['3:a.pub', '0:a.pub', '1:', at('absent.pub')]) {
      await refused('Usage', 'root', 'new', '--open', '--root', bad, '--out', at('never.json'))
    }
  })

  it('from sources to an injected version 2, signed by two people', async () => {
    const root = ['--root', at('root.json')]
    const one = await json('pack', at('v1'), ...root, '--out', at('v1.upgrade'), '--sign', at('alice.key'))
    assert.equal(one.version, 1)
    const peer = ['--peer', ADDRESS]
    await refused('UnderThreshold', 'inject', at('v1.upgrade'), ...root, ...peer)
    const signed = await json('sign', at('v1.upgrade'), '--key', at('bob.key'), ...root)
    assert.deepEqual([signed.kind, signed.present, signed.threshold, signed.hash], ['entry', 2, 2, one.hash])
    assert.equal((await json('inject', at('v1.upgrade'), ...root, ...peer)).answer, 'accepted')
    // The methods of this version are only stubs.
    const two = await json(
      'pack',
      at('v2'),
      '--no-strict',
      ...root,
      '--parent',
      at('v1.upgrade'),
      '--out',
      at('v2.upgrade')
    )
    assert.equal(two.parent, one.hash)
    await refused('Unsigned', 'inject', at('v2.upgrade'), ...root, ...peer)
    await json('sign', at('v2.upgrade'), '--key', at('alice.key'), '--key', at('carol.key'))
    await json('inject', at('v2.upgrade'), ...root, ...peer)
    assert.deepEqual(fleet.injected.slice(-2), ['version 1', 'version 2'])
  })

  it('inject lists the peers that a rolling schedule blocks because they have no group', async () => {
    const { status } = fleet
    const inject = () => json('inject', at('v2.upgrade'), '--root', at('root.json'), '--peer', ADDRESS)
    const second = {
      ...status.log[0]!,
      version: 2,
      hash: (await inject()).hash,
      classes: [{ name: 'ColorSet', object: 'IntSet', calls: {} }]
    }
    fleet.status = {
      ...status,
      log: [...status.log, second],
      pauses: [],
      rosters: [{ group: 'g', number: 4, members: MEMBERS, disputed: false, excluded: [] }]
    }
    assert.equal((await inject()).notes, undefined)
    fleet.status = {
      ...fleet.status,
      peers: status.peers.map((one, index) => (index === 0 ? one : { ...one, group: null }))
    }
    assert.match((await inject()).notes[0], /blocks …\w{8}\b.*--group/)
    fleet.status = { ...fleet.status, rosters: [], peers: status.peers.map((one) => ({ ...one, group: null })) }
    assert.equal((await inject()).notes, undefined)
    fleet.status = status
  })

  it('inject refuses an invalid file before it sends anything', async () => {
    const before = fleet.injected.length
    const rest = ['--root', at('root.json'), '--peer', ADDRESS]
    const pack = (name: string, ...more: string[]) =>
      json('pack', at('v1'), '--root', at('root.json'), '--out', at(name), ...more)
    const eve = await pack('eve.upgrade', '--sign', at('eve.key'), '--sign', at('alice.key'))
    assert.match(eve.warnings.join(), /eve\.upgrade: .*"targets"/)
    await refused('UnknownKey', 'inject', at('eve.upgrade'), ...rest)
    await refused('Lapsed', 'sign', at('eve.upgrade'), '--key', at('bob.key'), ...rest.slice(0, 2))
    await pack('old.upgrade', '--sign', at('bob.key'), '--sign', at('alice.key'), '--expires', '2001-01-01T00:00:00Z')
    await refused('Expired', 'inject', at('old.upgrade'), ...rest)
    await pack('good.upgrade', '--sign', at('bob.key'), '--sign', at('alice.key'))
    const good = readFileSync(at('good.upgrade'))
    await writeFile(at('cut.upgrade'), good.subarray(0, good.length - 3000))
    await refused('Malformed', 'inject', at('cut.upgrade'), ...rest)
    const flipped = Buffer.from(good)
    flipped[good.indexOf('this.context')]! ^= 1
    await writeFile(at('flipped.upgrade'), flipped)
    await refused('WrongBundle', 'inject', at('flipped.upgrade'), ...rest)
    await refused('Malformed', 'sign', at('cut.upgrade'), '--key', at('alice.key'))
    await refused('WrongFleet', 'inject', at('good.upgrade'), '--root', at('two.json'), '--peer', ADDRESS)
    await writeFile(at('other.json'), '{}')
    await refused('Malformed', 'inject', at('other.json'), ...rest)
    await writeFile(at('large.json'), `{${' '.repeat(70_000)}}`)
    await refused('Oversize', 'inject', at('large.json'), ...rest)
    await refused('Usage', 'inject', at('absent.upgrade'), ...rest)
    assert.equal(fleet.injected.length, before)
  })

  it('roster lists the known members, and takes the next roster number', async () => {
    const rest = ['--root', at('root.json'), '--sign', at('dora.key'), '--peer', ADDRESS]
    const { statement } = await json('roster', '--group', 'g', ...rest)
    assert.deepEqual([statement.number, statement.members], [5, [...MEMBERS].sort()])
    assert.equal(JSON.parse(fleet.injected.at(-1)!).what, 'roster')
    await refused('Usage', 'roster', '--group', 'nobody', ...rest)
    const [, second] = fleet.status.peers
    const named = async (change: Partial<PeerStatus>) => {
      Object.assign(second!, { connected: true, left: false, excluded: false, gone: false }, change)
      return (await json('roster', '--group', 'g', ...rest)).statement.members.includes(second!.peer)
    }
    assert.equal(
      await named({ excluded: true, connected: false, gone: true }),
      false,
      'the group would wait for it again'
    )
    assert.equal(await named({ left: true, gone: true }), false)
    assert.equal(await named({ excluded: true }), true, 'it is back')
    assert.equal(await named({ connected: false }), true, 'it may come back')
    second!.connected = true
    const given = await json('roster', '--group', 'h', '--members', MEMBERS[1]!, '--number', '3', ...rest)
    assert.deepEqual([given.statement.number, given.statement.members], [3, [MEMBERS[1]]])
    const warned = async (...members: string[]) =>
      /warning: .*/.exec((await upstart('roster', '--group', 'g', '--members', members.join(), ...rest)).out)?.[0]
    assert.equal(await warned(...MEMBERS), undefined)
    const three = [...MEMBERS, `12D3KooW${'a'.repeat(44)}`]
    assert.equal(await warned(...three), undefined)
    const { log } = fleet.status
    fleet.status.log = [{ ...log[0]!, classes: [{ name: 'Kv', object: 'Kv', calls: { Kv: 1 } }] }]
    assert.match((await warned(...three))!, /several members at once; if Kv .*--members/)
    fleet.status.log = log
  })

  it('a statement can be written to a file, signed by others, and injected later', async () => {
    const root = ['--root', at('root.json')]
    await refused('Usage', 'pause', ...root)
    const made = await json('pause', ...root, '--out', at('pause.json'), '--note', 'wait')
    await refused('Unsigned', 'inject', at('pause.json'), ...root, '--peer', ADDRESS)
    await json('sign', at('pause.json'), '--key', at('dora.key'))
    const { hash } = await json('inject', at('pause.json'), ...root, '--peer', ADDRESS)
    assert.equal(hash, made.hash)
    await refused('WrongSignature', 'pause', ...root, '--peer', ADDRESS, '--sign', at('alice.key'))
  })

  it('abort, approve, retry and exclude apply to exactly one upgrade or member', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS, '--sign', at('dora.key')]
    const said = async (...words: string[]) => (await json(...words, ...rest)).statement
    for (const what of ['abort', 'approve']) {
      const { what: made, target } = await said(what, '1')
      assert.deepEqual([made, target], [what, 'a'.repeat(64)])
      await refused('Usage', what, 'all', ...rest)
      await refused('Usage', what, '9', ...rest)
    }
    const failed = { version: 1, reason: 'it threw' } as never
    for (const { objects } of fleet.status.peers) objects['IntSet']!.failed = [failed]
    assert.equal((await said('retry', '1')).peer, null)
    assert.equal((await said('retry', '1', '--host', MEMBERS[0]!)).peer, MEMBERS[0])
    assert.equal((await said('retry', '1', '--discard-future')).discardFuture, true)
    for (const { objects } of fleet.status.peers) objects['IntSet']!.failed = []
    const { group, peer, roster } = await said('exclude', MEMBERS[0]!, '--group', 'g')
    assert.deepEqual([group, peer, roster], ['g', MEMBERS[0], 4])
    assert.equal((await said('exclude', `…${MEMBERS[0]!.slice(-8)}`, '--group', 'g')).peer, MEMBERS[0])
    assert.equal((await said('exclude', MEMBERS[1]!, '--group', 'g', '--roster', '2')).roster, 2)
    await refused('Usage', 'exclude', MEMBERS[1]!, '--group', 'g', ...rest)
    await refused('Usage', 'exclude', MEMBERS[0]!, '--group', 'nobodys', ...rest)
  })

  it('leave sends a roster without the peer, and then the leave statement', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS, '--sign', at('dora.key')]
    const before = fleet.injected.length
    // The peer is the only member of its roster, so no new roster is sent.
    assert.equal((await json('leave', ...rest)).statement.peer, MEMBERS[0])
    assert.equal(fleet.injected.length, before + 1)
    fleet.status.rosters = [{ group: 'g', number: 4, members: MEMBERS, disputed: false, excluded: [] }]
    const { statement, roster } = await json('leave', MEMBERS[1]!.slice(-8), ...rest)
    assert.deepEqual([statement.what, statement.peer], ['leave', MEMBERS[1]])
    const { number, members } = roster.statement
    assert.deepEqual([number, members], [5, MEMBERS.filter((one) => one !== MEMBERS[1])])
    assert.deepEqual(
      fleet.injected.slice(before + 1).map((one) => JSON.parse(one).what),
      ['roster', 'leave']
    )
    const { injectStatement, ...others } = await fleet.connect()
    const half = async () => ({
      ...others,
      injectStatement: async (bytes: Uint8Array) => {
        if (!Buffer.from(bytes).includes('"leave"')) return await injectStatement(bytes)
        throw new Refusal('Unreachable', 'the connection ended')
      }
    })
    const failed = await runUpstart(['leave', MEMBERS[1]!, ...rest], half)
    assert.match(failed.error, /^upstart: Unreachable: roster 5 .*accepted/)
    await refused('Usage', 'leave', 'nobody1234', ...rest)
    fleet.status.peers[1]!.left = true
    await refused('Usage', 'leave', MEMBERS[1]!, ...rest)
    const out = ['--root', at('root.json'), '--sign', at('dora.key'), '--out', at('leave.json')]
    await refused('Usage', 'leave', ...out)
    assert.equal((await json('leave', MEMBERS[0]!, ...out)).path, at('leave.json'))
  })

  it('P10: leave keeps excluded members excluded, and refuses to sign a roster without a majority', async () => {
    const line = ['leave', MEMBERS[1]!, '--root', at('root.json'), '--peer', ADDRESS, '--sign', at('dora.key')]
    const [lost, other] = ['L', 'M'].map((letter) => MEMBERS[0]!.slice(0, -4) + letter.repeat(4)) as [string, string]
    const before = fleet.injected.length
    const { rosters } = fleet.status
    const { left } = fleet.status.peers[1]!
    fleet.status.peers[1]!.left = false
    fleet.status.rosters = [{ group: 'g', number: 4, members: [...MEMBERS, lost], excluded: [lost], disputed: false }]
    await refused('Usage', ...line)
    fleet.status.rosters[0]!.members.push(other)
    fleet.status.peers.push({ ...fleet.status.peers[1]!, peer: other })
    assert.equal((await json(...line)).roster.statement.number, 5)
    const [exclusion, ...later] = fleet.injected.slice(before).map((one) => JSON.parse(one))
    assert.deepEqual([exclusion.what, exclusion.peer, exclusion.roster], ['exclude', lost, 5])
    assert.deepEqual(
      later.map(({ what }) => what),
      ['roster', 'leave']
    )
    fleet.status.peers.pop()
    fleet.status.rosters = rosters
    fleet.status.peers[1]!.left = left
  })

  it('R6: retire refuses while a current class calls the version, unless it is forced', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS, '--sign', at('dora.key')]
    const [entry] = fleet.status.log
    assert.match(await refused('StillNeeded', 'retire', '1', ...rest), /version 1 .*newest.*--force/)
    entry!.evidence = { callers: [], behind: [], lastCall: null }
    const { callers, target } = (await json('retire', '1', ...rest)).statement
    assert.deepEqual([callers, target], [false, entry!.hash])
    const caller = { class: 'Bag', version: 2, peer: MEMBERS[0]!, calls: 'IntSet', at: 1 }
    entry!.evidence = { callers: [caller], behind: [], lastCall: null }
    const text = await refused('StillNeeded', 'retire', '1', ...rest)
    assert.match(String(text), /Bag .*version 2.* IntSet .*version 1.*--force/)
    assert.equal((await json('retire', '1', '--force', '--callers', ...rest)).statement.callers, true)
    const last = { peer: MEMBERS[1]!, object: 'IntSet', version: 1, heardAt: fleet.status.at }
    entry!.evidence = { callers: [], behind: [last], lastCall: null }
    assert.match(await refused('StillNeeded', 'retire', '1', ...rest), /IntSet 1; .*--force/)
    entry!.evidence = null
  })

  it('B6: forget refuses while a known peer still needs the bundle, unless it is forced', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS, '--sign', at('dora.key')]
    assert.equal((await json('forget', '1', ...rest)).statement.target, 'a'.repeat(64))
    const [first] = fleet.status.log
    fleet.status.log.push({ ...first!, version: 2, hash: 'c'.repeat(64) })
    const text = await refused('StillNeeded', 'forget', '2', ...rest)
    assert.match(String(text), /version 1 .* version 2\b.*--force/)
    assert.equal((await json('forget', '2', '--force', ...rest)).statement.target, 'c'.repeat(64))
    await refused('Usage', 'forget', 'all', ...rest)
    fleet.status.log.pop()
  })

  it('pause selects a version, and resume selects a pause', async () => {
    const rest = ['--root', at('root.json'), '--sign', at('dora.key'), '--peer', ADDRESS]
    assert.equal((await json('pause', ...rest)).statement.target, null)
    assert.equal((await json('pause', '1', ...rest)).statement.target, 'a'.repeat(64))
    const narrow = ['--host', MEMBERS[0]!, '--label', 'region=eu', '--label', 'rack=7', '--service', 'KV']
    const { of } = (await json('pause', ...narrow, '--force', ...rest)).statement
    assert.deepEqual(of, { peer: MEMBERS[0], labels: { region: 'eu', rack: '7' }, class: 'KV' })
    await refused('Usage', 'pause', '--label', 'eu', ...rest)
    assert.match(String(await refused('Usage', 'pause', '--service', 'Nope', ...rest)), /service Nope/)
    assert.match(String(await refused('Usage', 'hold', 'region=ue', ...rest)), /has region=ue .*--force/)
    assert.equal((await json('hasten', '1', ...rest)).statement.what, 'hasten')
    await refused('Usage', 'pause', '9', ...rest)
    assert.equal((await json('resume', ...rest)).statement.lifts, 'b'.repeat(64))
    assert.equal((await json('resume', 'b'.repeat(16), ...rest)).statement.lifts, 'b'.repeat(64))
    await refused('Usage', 'resume', 'c'.repeat(16), ...rest)
  })

  it('C12: a command without effect reports that, sends nothing, and exits with 3', async () => {
    const rest = ['--root', at('root.json'), '--sign', at('dora.key'), '--peer', ADDRESS, '--json']
    const [entry] = fleet.status.log
    const before = fleet.injected.length
    const idle = async (...order: string[]): Promise<string> => {
      const { code, out } = await upstart(...order, ...rest)
      assert.equal(code, 3, out)
      assert.equal(JSON.parse(out).injected, false)
      return JSON.parse(out).notes[0]
    }
    assert.match(await idle('retry', '1'), /^version 1 .*not failed/)
    assert.match(await idle('resume', 'd'.repeat(64)), /^no pause d{16} /)
    entry!.aborted = true
    for (const order of ['approve', 'hasten', 'retry', 'pause'])
      assert.match(await idle(order, '1'), /^version 1 .*aborted/, order)
    const again = await json('abort', '1', ...rest.slice(0, -1))
    assert.deepEqual([again.already, again.what], [true, 'abort'])
    fleet.status.log.push({ ...entry!, version: 2, hash: 'c'.repeat(64), aborted: false, replaces: [entry!.hash] })
    assert.match(await idle('retry', '1'), /^version 1 .*replaced.* version 2\b/)
    fleet.status.log.pop()
    entry!.aborted = false
    assert.equal(fleet.injected.length, before)
  })

  it('an accepted upgrade is reported as accepted, even if the status needs a ticket', async () => {
    const connect = async () => ({
      ...(await fleet.connect()),
      status: () => Promise.reject(new Refusal('NotAdmitted', 'this client has no ticket; give one'))
    })
    const args = ['inject', at('v2.upgrade'), '--root', at('root.json'), '--peer', ADDRESS]
    const { code, out } = await runUpstart(args, connect)
    assert.equal(code, 0)
    assert.match(out, /^accepted; entry [0-9a-f]{64}\nwarning: .*this client has no ticket/)
  })

  it('an option before its command gets the advice to move it', async () => {
    const text = await refused('Usage', '--sign', at('dora.key'), 'pause')
    assert.match(text, /'--sign' .*: upstart pause /)
  })

  it('status prints the JSON of the peer unchanged, and its text shows why the peer waits', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS]
    fleet.status = assessed(fleet.status)
    const told = JSON.parse(JSON.stringify(fleet.status))
    assert.deepEqual(await json('status', ...rest), told)
    const { out } = await upstart('status', '--verbose', ...rest)
    for (const part of [
      'version 1: sets (IntSet)',
      'lunch',
      'one member of g is down',
      '1→2',
      '1–2',
      'ColorSet 2 was simulated here for 3 calls'
    ]) {
      assert(out.includes(part), `${part} in\n${out}`)
    }
    assert.match(statusText({ ...fleet.status, log: [], peers: [] }), /no upgrade yet/)
    const [first] = fleet.status.peers
    const failed = [{ version: 2, reason: 'its TF threw' }]
    const shown = (version: number) => {
      const object = { ...first!.objects['IntSet']!, version, reason: '', failed: failed as never }
      return statusText(
        { ...fleet.status, peers: [{ ...first!, objects: { IntSet: object, Bag: object } }] },
        { verbose: true }
      )
    }
    assert.match(shown(1), /Bag.*: its TF threw\n.*IntSet/)
    assert.doesNotMatch(shown(3), /its TF threw/, 'what failed at a version that was passed is past')
    await refused('Usage', 'status', '--root', at('root.json'))
  })

  it('call passes JSON values, strings, the version and the target', async () => {
    const rest = ['--root', at('root.json'), '--peer', ADDRESS]
    const target = ['--at', '2', '--group', 'g', '--key', 'k', ...rest]
    const { result } = await json('call', 'KV', 'put', 'name', '{"a":[1]}', '5', ...target)
    assert.deepEqual(result, ['name', { a: [1] }, 5])
    assert.deepEqual(fleet.calls.at(-1), {
      class: 'KV',
      version: 2,
      method: 'put',
      args: ['name', { a: [1] }, 5],
      to: { group: 'g', key: 'k' },
      timeoutMs: 10_000
    })
    await json('call', 'KV', 'put', 'name', ...target, '--roster', '3')
    assert.deepEqual((fleet.calls.at(-1) as CallTarget).to, { group: 'g', key: 'k', roster: 3 })
    assert.equal((await json('call', 'KV', 'size', '--at', '1', ...rest)).result, '7')
    await refused('Usage', 'call', 'KV', 'size', ...rest)
    await refused('Usage', 'call', 'KV', 'size', '--at', '1', '--group', 'g', '--roster', '3', ...rest)
    for (const other of [
      ['--roster', '3'],
      [...target.slice(2, 6), '--roster', '3']
    ]) {
      const text = await refused('Usage', 'call', 'KV', 'size', '--at', '1', '--host', MEMBERS[0]!, ...other, ...rest)
      assert.match(text, /--host .*--roster /)
    }
    await refused('Usage', 'call', 'KV', 'size', '--at', 'two', ...rest)
    await refused('Usage', 'call', 'KV', 'get', '{"a"', '--at', '1', ...rest)
    for (const [text, value] of [
      ['true', true],
      ['truth', 'truth'],
      ['1e3', 1000],
      ['12ab', '12ab'],
      ['"x"', 'x'],
      ['0123', '0123'],
      ['', '']
    ] as const) {
      assert.equal(argumentOf(text), value)
    }
  })

  it('an argument that only looks like a number is never changed silently', () => {
    for (const text of ['25921e05', '7e05', '123E4'])
      assert.throws(() => argumentOf(text), { name: 'Usage', message: new RegExp(`write '"${text}"'`) }, text)
    assert.match(changedNumeral('1.10')!, /number 1\.1; .* '"1\.10"'/)
    for (const text of ['1.1', '10', '1.2.0', '0']) assert.equal(changedNumeral(text), undefined)
  })

  it('call writes the raw result to a file, and a readable result to a terminal', async () => {
    const answers: [Value, file: string | Uint8Array, terminal: string][] = [
      ['a\u0007b', 'a\u0007b', 'a\ufffdb\n'],
      [new Uint8Array([255, 0]), new Uint8Array([255, 0]), '{\n  "base64": "/wA="\n}\n'],
      [[1541815603606036481n], '[\n  1541815603606036481\n]\n', '[\n  "1541815603606036481"\n]\n'],
      [[Buffer.of(255)], '[\n  {\n    "base64": "/w=="\n  }\n]\n', '[\n  {\n    "base64": "/w=="\n  }\n]\n'],
      [[Number.NaN, -0], '[\n  "NaN",\n  -0.0\n]\n', '[\n  "NaN",\n  0\n]\n'],
      [undefined, '', 'done\n']
    ]
    for (const [value, ...expected] of answers)
      for (const [index, columns] of [undefined, 80].entries()) {
        const written: (string | Uint8Array)[] = []
        const terminal = {
          out: (text: string | Uint8Array) => void written.push(text),
          error: () => undefined,
          columns: () => columns
        }
        const connect = async () => ({ ...(await fleet.connect()), call: async () => value })
        const args = ['call', 'KV', 'get', '--at', '1', '--root', at('root.json'), '--peer', ADDRESS]
        assert.equal(await run(args, { connect, release: '0', terminal }), 0)
        assert.deepEqual(written, expected[index] === '' ? [] : [expected[index]])
      }
  })

  it('a wrong command line prints one line and exits with 2, and connections are closed', async () => {
    for (const args of [['nonsense'], ['sign'], ['pack'], ['status', '--nonsense'], ['call', 'A', 'b', '--at', '0']]) {
      await refused('Usage', ...args)
      assert.equal((await upstart(...args)).code, 2)
    }
    assert.equal((await upstart('--version')).out, '1.2.3\n')
    assert.match((await upstart('pack', '--help')).out, /--parent/)
    assert.equal((await upstart()).code, 2)
    assert(fleet.closed > 10)
  })
})
