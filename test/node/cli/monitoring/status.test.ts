/** What operators see of a roll-out and of one node, on a screen of 80 columns and as JSON. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '../../../../node/cli/command-line.ts'
import { frameOf } from '../../../../node/cli/monitoring/status.ts'
import { statusText } from '../../../../node/cli/monitoring/status-text.ts'
import { readSigner } from '../../../../node/peer/keys/operator-keys.ts'
import { healthOf } from '../../../../node/peer/status/health/fleet-health.ts'
import { headlineOf } from '../../../../node/peer/status/health/headline.ts'
import type { PeerStatus, Status, VersionUsage } from '../../../../node/peer/status/report/status.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { loadPageText } from '../../peer/dashboard/page-text.ts'
import { ADDRESS, concernOf, FakeFleet, MEMBERS } from '../fake-fleet.ts'
import { runUpstart } from '../run-upstart.ts'

const [FIRST, SECOND] = MEMBERS as [string, string]
const OTHER = '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq'

const verboseText = (status: Status, columns?: number): string => statusText(status, { verbose: true, columns })

describe('status and explain', () => {
  let directory: string
  let fleet: FakeFleet

  const upstart = (...args: string[]) =>
    runUpstart([...args, '--root', join(directory, 'root.json'), '--peer', ADDRESS], fleet.connect, {
      columns: () => 80
    })
  const json = async (...args: string[]): Promise<any> => {
    const { code, out } = await upstart(...args, '--json')
    assert.equal(code, 0, out)
    return JSON.parse(out)
  }
  const signed = (...args: string[]) => json(...args, '--sign', join(directory, 'key'))
  const second = () => fleet.status.peers[1]!.objects['IntSet']!

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-status-'))
    const at = (name: string) => join(directory, name)
    fleet = new FakeFleet()
    const terminal = { out: () => undefined, error: (text: string) => assert.fail(text) }
    const init = { connect: fleet.connect, release: '1', terminal }
    await run(['keygen', at('key')], init)
    await run(['root', 'new', '--open', '--root', at('key.pub'), '--sign', at('key'), '--out', at('root.json')], init)
  })
  beforeEach(() => {
    fleet = new FakeFleet()
    fleet.trust = openTrust(readFileSync(join(directory, 'root.json')))
  })
  after(() => rm(directory, { recursive: true, force: true }))

  it('a terminal that reports a size of 0 gets the same text as a pipe', async () => {
    const unsized = { columns: () => 0, rows: () => 0 }
    const explain = ['explain', SECOND, '--root', join(directory, 'root.json'), '--peer', ADDRESS]
    const piped = await runUpstart(explain, fleet.connect)
    assert.equal(piped.code, 0, piped.error)
    assert.equal((await runUpstart(explain, fleet.connect, unsized)).out, piped.out)
    assert.equal(frameOf(fleet.status, fleet.status, unsized as any), frameOf(fleet.status, fleet.status, {} as any))
  })

  it('signers are named after the public key files next to the root', async () => {
    const terminal = { out: () => undefined, error: (text: string) => assert.fail(text) }
    await run(['keygen', join(directory, 'anna')], { connect: fleet.connect, release: '1', terminal })
    writeFileSync(join(directory, 'ssh.pub'), 'ssh-ed25519 AAAA anna@desk')
    const { keyid } = await readSigner(join(directory, 'anna'))
    const entry = { kind: 'entry' as const, at: null, version: 1, hash: 'a'.repeat(64), description: 'sets' }
    fleet.history.items = [{ ...entry, keys: [keyid, 'abcdef01'.repeat(8)] }]
    assert.match((await upstart('history')).out, /; by anna, key abcdef01$/m)
    assert.deepEqual((await json('history')).items[0].keys[0], keyid)
  })

  it('shows the rehearsal results of a version until every known peer runs it', async () => {
    const [first] = fleet.status.log
    const took = { transformMs: 12_000, startMs: 400, neededBytes: 340 * 1024 ** 2, peakMemoryBytes: 90 * 1024 ** 2 }
    fleet.status.log.push({ ...first!, version: 2, rehearsed: [{ object: 'IntSet', ...took }] })
    const line =
      /version 2 was rehearsed: IntSet unavailable for 13s, of which the migration took 12s; needs 340 MiB of disk, 90 MiB of memory/
    assert.match(verboseText(fleet.status), line)
    const [object] = fleet.status.tally.objects
    object!.versions = object!.versions.map((one) => ({ ...one, run: one.version === 2 ? 2 : 0 }))
    assert.doesNotMatch(verboseText(fleet.status), /rehearsed/)
  })

  it('text from a peer cannot control the terminal', async () => {
    second().reason = '\u001b[2Jgone\r\u009b1m'
    for (const command of [
      ['status', '--verbose'],
      ['explain', SECOND]
    ]) {
      const { out } = await upstart(...command)
      assert.match(out, /gone/)
      assert.doesNotMatch(out, /[^\P{Cc}\n]/u)
    }
  })

  it('text from users stays on one line, and cannot change the text direction', async () => {
    fleet.status.pauses[0]!.note = 'lunch\n\nBAD  all is lost\u202e'
    fleet.status.locks = [{ name: 'backup', reason: 'nightly\r\nalarm Fork', until: '2030-01-01T13:00:00.000Z' }]
    second().reason = 'waits\u2028BAD  for ever'
    for (const command of [
      ['status', '--verbose'],
      ['explain', SECOND]
    ]) {
      const { out } = await upstart(...command)
      assert.doesNotMatch(out, /^(BAD|alarm)|[\u2028\u202e]/m)
    }
    assert.match((await upstart('status', '--verbose', '--json')).out, /all is lost\\u202e"/)
  })

  it('shows the counts per version, the phases and the rate', async () => {
    const [object] = fleet.status.tally.objects
    Object.assign(object!, { perMinute: 3.25, leftMs: 90_000 })
    const { out } = await upstart('status', '--verbose')
    assert.match(out, /^SERVICE +VERSION +RUN +SIMULATE +FAILED +UPGRADING$/m)
    assert.match(out, /^IntSet +2 +0 +2 +- +2 waiting$/m)
    assert.match(out, /^IntSet +1 +2 +- +-$/m)
    assert.match(out, /^IntSet: 3\.3 peers a minute; about 90s left at this rate$/m)
    const trouble = { kind: 'peer', grade: 'bad', text: 'a peer is down', cause: null, fix: 'start it' } as const
    const concerns = [concernOf(trouble)]
    assert.doesNotMatch(verboseText({ ...fleet.status, concerns }), /left at this rate/)
    assert.match(out, /2 peers, all known here/)
  })

  it('sorts peers by name, states a reason once, and shows only the state of a departed peer', () => {
    const [first, waiting] = fleet.status.peers as [PeerStatus, PeerStatus]
    waiting.objects['IntSet']!.reason = 'waits for canaries: 0 of 1 run version 2'
    const gone = { ...structuredClone(waiting), peer: OTHER, name: 'web-2', gone: true }
    fleet.status.peers = [{ ...waiting, name: 'web-10' }, gone, { ...first, name: 'web-1' }]
    const rows = verboseText(fleet.status).split('PEER ')[1]!.split('\n').slice(1)
    assert.deepEqual(
      rows.map((row) => row.split(' ')[0]),
      ['web-1', 'web-2', 'web-10']
    )
    assert.match(rows[1]!, / {2}excluded: no peer waits for it$/)
    assert.match(rows[2]!, / {2}waits for canaries: 0 of 1 run version 2$/)
  })

  it('mentions a replaced version only while some peer has not passed it', () => {
    const [first] = fleet.status.log
    const second = { ...first!, version: 2, hash: '2'.repeat(64), aborted: true }
    fleet.status.log.push(second, { ...first!, version: 3, hash: '3'.repeat(64), replaces: [second.hash] })
    const [object] = fleet.status.tally.objects
    assert.match(verboseText(fleet.status), /^version 2 has been replaced by version 3$/m)
    object!.versions = [{ version: 3, run: 2, simulate: 0, failed: 0, phases: {} }]
    assert.doesNotMatch(verboseText(fleet.status), /has been replaced by/)
  })

  it('shows which code runs without a sandbox, and why', () => {
    const { status } = fleet
    status.sandbox = 'none'
    status.unconfined = { reason: 'bubblewrap (bwrap) is not on the PATH', fix: 'install it' }
    status.objects = { IntSet: { className: 'ColorSet', version: 2 } as never }
    const said = `the code of ColorSet runs unconfined here, .* is not on the PATH\\); to confine it, install it`
    assert.match(verboseText(status), new RegExp(`^${said}$`, 'm'))
    assert.doesNotMatch(verboseText({ ...status, sandbox: 'bwrap' }), /unconfined/)
  })

  it('shows the age of an alarm, because alarms remain until the process exits', async () => {
    const at = new Date(Date.parse(fleet.status.at) - 150 * 60_000).toISOString()
    fleet.status.alarms = [{ at, name: 'Fork', text: 'two upgrades of version 2' }]
    assert.match(verboseText(fleet.status), /^alarm Fork, 2h ago: two upgrades of version 2$/m)
    fleet.status.alarms.push({ ...fleet.status.alarms[0]!, at: fleet.status.at })
    assert.match(verboseText(fleet.status), /^alarm Fork, 2 times, last 0ms ago: two upgrades of version 2$/m)
  })

  it('shows the relayed peers, and the traffic that the peer relays', async () => {
    assert.doesNotMatch(verboseText(fleet.status), /through relay|^relays /m)
    fleet.status.peers[1]!.via = OTHER
    fleet.status.relayed = { reservations: [SECOND], circuits: [], bytes: 3 * 2 ** 20 }
    assert.doesNotMatch(verboseText(fleet.status), /^relays /m)
    fleet.status.relayed.circuits.push({ from: OTHER, to: SECOND, bytes: 1 })
    const text = verboseText(fleet.status)
    assert.match(text, new RegExp(`^reaches …${SECOND.slice(-8)} through relay …${OTHER.slice(-8)}$`, 'm'))
    assert.match(text, /^relays 1 connection between other peers, 3 MiB since it started$/m)
  })

  it('shows the target, scope, expiry and signer of a pause', async () => {
    fleet.status.pauses[0]!.of = { labels: { region: 'eu' } }
    const { out } = await upstart('status', '--verbose')
    const said = out.replaceAll(/\n +/g, ' ')
    assert.match(
      said,
      /paused: every upgrade where region=eu until 2090-\S+ \(lunch\), by key cccccccc, holding 1 here fix: lift the pause: upstart resume b{16}/
    )
  })

  it('nothing is wider than the screen, and a reason is never cut off', async () => {
    second().reason = `has no ${'very '.repeat(40)}long reason`
    for (const { out } of [
      await upstart('status', '--verbose'),
      await upstart('explain'),
      await upstart('explain', SECOND),
      await upstart('doctor')
    ])
      for (const line of out.split('\n')) assert.ok(line.length <= 80, line)
    assert.ok(verboseText(fleet.status).includes('very long reason'))
    for (const columns of [80, 120])
      assert.ok(verboseText(fleet.status, columns).replace(/\s+/g, ' ').includes(second().reason))
  })

  it('--watch appends each status to a pipe, without cursor movements', async () => {
    let looks = 0
    let out = ''
    const connect = async () => {
      const connection = await fleet.connect()
      const status = async () => {
        looks += 1
        if (looks > 2) throw new Error('enough')
        return await connection.status()
      }
      return { ...connection, status }
    }
    const terminal = { out: (text: string) => (out += text), error: () => undefined }
    const online = ['--root', join(directory, 'root.json'), '--peer', ADDRESS]
    await run(['status', '--watch', '--interval', '1ms', ...online], { connect, release: '1', terminal })
    assert.equal(out.match(/^PEER /gm)?.length, 2, out)
    assert.doesNotMatch(out, /[^\P{Cc}\n]/u)
  })

  it('a long table collapses its idle rows unless --all is passed', async () => {
    const [first] = fleet.status.peers
    const idle = { ...first!.objects['IntSet']!, phase: 'idle' as const, target: 0, reason: '', highest: 1 }
    const others = Array.from({ length: 50 }, (_, at) => `12D3KooWX${String(at).padStart(3, '1')}`)
    const through = others.map((peer) => ({ ...first!, peer, self: false, objects: { IntSet: idle } }))
    fleet.status.peers = [...fleet.status.peers, ...through]
    const { out } = await upstart('status', '--verbose')
    const idleRows = (text: string) => text.split('\n').filter((line) => / {2}serving$/.test(line)).length
    assert.match(out, / and 48 more +IntSet +1 /)
    assert.deepEqual([idleRows(out), idleRows((await upstart('status', '--verbose', '--all')).out)], [1, 50])
  })

  it('a service with problems comes first, with its steps and its traffic by version', () => {
    const { status } = fleet
    const [tally] = status.tally.objects
    status.tally.objects = [{ ...tally!, object: 'Audit', className: 'Audit' }, tally!]
    status.concerns = [
      concernOf({ kind: 'version', grade: 'bad', text: 'it fails', fix: 'undo', object: 'IntSet', version: 2 })
    ]
    const dueAt = new Date(Date.parse(status.at) + 90_000).toISOString()
    const steps = [
      {
        text: 'soak for 2m',
        title: 'soak for 2m',
        constraints: [],
        state: 'now' as const,
        peers: null,
        reason: 'soaks',
        dueAt
      }
    ]
    status.rollouts = ['Audit', 'IntSet'].map((object) => ({ object, className: object, version: 2, steps }))
    const well = { calls: 100, failed: 1, p50Ms: 2, p99Ms: 8 }
    const peers = { object: 'IntSet', peers: 1, reporting: 1, served: 100, perSecond: 5 }
    status.traffic = [
      { ...peers, version: 2, recent: { calls: 40, failed: 40, p50Ms: 900, p99Ms: 2400 }, baseline: well },
      { ...peers, version: 1, recent: well, baseline: null }
    ]
    const text = verboseText(status)
    assert.match(text, /IntSet: steps to version 2\n {2}now +soak for 2m: the next step is due in 90s\n\nAudit: steps/)
    assert.match(text, /^IntSet +1 +5\/s +1% +2 ms +8 ms\nIntSet +2 +5\/s +100% +900 ms +2.4 s +errors 1%, p99 8 ms$/m)
  })

  it('names the commit that the rollback of an application restores, also through an earlier rollback', async () => {
    const first = { ...fleet.status.log[0]!, description: '1a2b3c4 Add notes' }
    const back = { ...first, description: 'back', rollback: false }
    fleet.status.log = [first, { ...back, version: 3, restores: 1 }, { ...back, version: 5, restores: 3 }]
    assert.match(verboseText(fleet.status), /^version 5: back to version 1, from 1a2b3c4 Add notes \(\w+\)$/m)
    assert.match(
      (await loadPageText())({ ...fleet.status, headline: headlineOf(fleet.status) }),
      /Version 5: back to version 1, from 1a2b3c4 Add notes/
    )
  })

  it('U14: shows that a version which changes a class has no rollback', () => {
    const [first] = fleet.status.log
    fleet.status.log = [{ ...first!, rollback: false }]
    assert.doesNotMatch(verboseText(fleet.status), /no rollback/)
    fleet.status.log.push({ ...first!, version: 2, rollback: false })
    assert.match(verboseText(fleet.status), /^version .*; it has no rollback$/m)
  })

  it('says that the counts of a large fleet come from the census', async () => {
    Object.assign(fleet.status.tally, { by: 'census', ageMs: 120_000, newsMs: 600_000 })
    fleet.status.tally.objects[0]!.peers = 10_400
    const said = (await upstart('status', '--verbose')).out.replaceAll(/\n +/g, ' ')
    assert.match(
      said,
      /counts of about 10400 peers, according to the census .* of the last 10m may be missing, .* in the last 2m are still counted\); phases and failures of the 2 peers known/
    )
    delete fleet.status.tally.newsMs
    assert.match(
      (await upstart('status', '--verbose')).out.replaceAll(/\n +/g, ' '),
      /± 5 %; peers that stopped in the last 2m are still counted/
    )
    fleet.status.tally.by = 'sample'
    assert.match(
      (await upstart('status', '--verbose')).out,
      /counts of the 2 peers known here; the census .* has not arrived/
    )
  })

  it('shows whether the previous version may be retired, who needs it, and its last call', async () => {
    const [entry] = fleet.status.log
    const said = async (evidence: Partial<VersionUsage>) => {
      entry!.evidence = { callers: [], behind: [], lastCall: null, ...evidence }
      return (await upstart('status', '--verbose')).out.replaceAll(/\n +/g, ' ')
    }
    const last = { peer: SECOND, object: 'IntSet', version: 1, heardAt: fleet.status.at }
    assert.match(await said({ behind: [last, last] }), /version 1 is still needed: \S+ and 1 more still run IntSet 1\n/)
    const caller = { peer: SECOND, class: 'Queue', version: 2, calls: 'IntSet', at: 1 }
    // The object and its adapters call the same class, so the caller is listed twice.
    assert.match(
      await said({ callers: [caller, caller] }),
      /still needed: service Queue of [^;]+ calls IntSet at version 1\n/
    )
    entry!.version = 2
    const mixed = { behind: [last, { ...last, version: 2 }] }
    assert.match(await said(mixed), /version 2 is still needed: \S+ and 1 more still run IntSet versions up to 2\n/)
    entry!.version = 1
    assert.match(
      await said({ lastCall: '2030-01-01T10:00:00.000Z' }),
      /still called by programs outside .* 2030-01-01 10:00Z/
    )
    assert.match(await said({ lastCall: '2029-12-20T10:00:00.000Z' }), /may be retired: .*last call 12d ago/)
    assert.match(await said({}), /version 1 may be retired: .*; no call/)
  })

  it('shows the progress of a migration on the queried peer, even while the object serves', async () => {
    const [own] = fleet.status.peers
    for (const phase of ['warming', 'transforming'] as const) {
      const objects = { IntSet: { ...own!.objects['IntSet']!, phase, reason: '' } }
      const shown = { IntSet: { progress: 0.425 } } as never
      const status = { ...fleet.status, peers: [{ ...own!, objects }], objects: shown }
      assert.match(verboseText(status), / \(42%\)/)
    }
  })

  it('explains why a peer waits, since when, and what the awaited peers are doing', async () => {
    const waiting = second()
    Object.assign(waiting, { since: Date.parse(fleet.status.at) / 1000 - 240, why: { kind: 'permit', peers: [FIRST] } })
    Object.assign(fleet.status.peers[0]!.objects['IntSet']!, { phase: 'transforming', serving: false })
    const { out } = await upstart('explain', SECOND.slice(-8))
    assert.match(out, new RegExp(`^${SECOND}$`, 'm'))
    assert.match(out, /IntSet runs version 1, upgrading to version 2/)
    assert.match(out, /waiting for 4m \(since 2030-01-01 11:56:00Z\)/)
    assert.match(out, /because: one member of g is down/)
    assert.match(out, /waits for …\S+: migrating its data/)
    // The awaited peer is upgrading, so it must not be excluded.
    assert.doesNotMatch(out, /upstart exclude/)
    const said = await json('explain', SECOND)
    assert.deepEqual([said.peer, said.asked, said.objects[0].kind], [SECOND, FIRST, 'permit'])
    assert.deepEqual(said.objects[0].waitsFor, [{ peer: FIRST, doing: 'migrating its data' }])
  })

  it('suggests a fix for a pause, an approval, a failure and a condition', async () => {
    const mends = async (change: object) => {
      Object.assign(second(), { failed: [], why: undefined }, change)
      return (await json('explain', SECOND)).objects[0].mends.join('\n')
    }
    const why = (kind: string, statement?: string) => ({ why: { kind, peers: [], statement } })
    assert.match(await mends(why('pause', 'b'.repeat(64))), /upstart resume b{16}/)
    assert.match(await mends(why('manual')), /upstart approve 2/)
    assert.match(await mends(why('canary')), /upstart hasten 2/)
    assert.match(await mends({ phase: 'transforming' }), /upstart abort 2/)
    assert.match(await mends(why('permit')), /upstart roster --group g$/m)
    const fallen = { phase: 'idle', target: 0, serving: false, reason: 'it exited with code 7' }
    assert.match(await mends(fallen), /^since other peers run this version .*upstart logs IntSet/)
    assert.doesNotMatch(await mends(fallen), /upstart undo/)
    fleet.status.log.push({ ...fleet.status.log[0]!, version: 2, hash: '2'.repeat(64), rollback: true })
    assert.match(await mends({ ...fallen, version: 2 }), /upstart undo/)
    const failed = { ...fallen, serving: true, version: 1, failed: [{ version: 2, reason: 'x' }] }
    assert.match(await mends(failed), /upstart retry 2$/m)
  })

  it('J12: suggests excluding a member only if no peer can reach it', async () => {
    const address = (peer: string) => `${ADDRESS.slice(0, ADDRESS.indexOf('/p2p/'))}/p2p/${peer}`
    const [first, waiting] = fleet.status.peers as [PeerStatus, PeerStatus]
    const reason = `…${OTHER.slice(-8)} cannot be reached`
    Object.assign(waiting.objects['IntSet']!, { reason, why: { kind: 'permit', peers: [OTHER] } })
    Object.assign(waiting, { addresses: [address(SECOND)] })
    const lost = {
      ...first,
      peer: OTHER,
      self: false,
      missed: true,
      connected: false,
      addresses: ['/ip4/10.0.0.9/tcp/1']
    }
    fleet.status.peers = [first, waiting, lost]
    fleet.status.rosters = [{ group: 'g', number: 4, members: [FIRST, SECOND, OTHER], disputed: false, excluded: [] }]
    fleet.status.neighbours = [SECOND]
    const elsewhere = { ...structuredClone(fleet.status), peer: SECOND, neighbours: [FIRST] }
    const own = fleet.status
    const { connect } = fleet
    fleet.connect = async (_root?: Uint8Array, peers?: readonly string[]) => {
      const status = async () => (peers?.[0]?.endsWith(SECOND) ? elsewhere : own)
      return { ...(await connect()), status }
    }
    const mends = async () => (await json('explain', SECOND)).objects[0].mends.join('\n')
    assert.match(await mends(), new RegExp(`upstart exclude ${OTHER.slice(-8)} --group g`))
    Object.assign(elsewhere.peers[2]!, { connected: true, missed: false })
    assert.match(await mends(), /^since …\S+ cannot be reached by .*because it is running/)
    assert.doesNotMatch(await mends(), /exclude/)
  })

  it('suggests replacing a faulty version, and never hastening it', async () => {
    const [first] = fleet.status.log
    for (const version of [2, 3]) fleet.status.log.push({ ...first!, version, hash: String(version).repeat(64) })
    Object.assign(second(), { target: 2, phase: 'waiting', why: { kind: 'canary', peers: [FIRST] } })
    const mends = async (): Promise<string> => (await json('explain', SECOND)).objects[0].mends.join('\n')
    assert.match(await mends(), /upstart hasten 2/)
    fleet.status.peers[0]!.objects['IntSet']!.failed = [{ version: 2, reason: 'its TF threw' }]
    fleet.status.health = healthOf(fleet.status.peers, fleet.status.tally.objects)
    assert.match(await mends(), /^if the version is faulty, .*upstart abort 2.*upstart init --running/m)
    assert.doesNotMatch(await mends(), /hasten/)
  })

  it('shows the faults of an object after its commit, and the faults of its host', async () => {
    const [, peer] = fleet.status.peers
    Object.assign(peer!, { name: 'web-2', health: { IntSet: { version: 1, restarts: 30, reason: 'out of memory' } } })
    peer!.faults = [{ kind: 'disk', grade: 'poor', text: 'little space is left', fix: 'free some' }]
    const { out } = await upstart('explain', 'web-2')
    assert.match(out, /^web-2 {2}12D3KooW/)
    assert.match(out, /^warning: web-2 \S+: little space is left\n {2}fix: on the host of web-2, free up disk space/m)
    assert.match(out, /^ {2}fault: its process exited 30 times within a day, last: out of memory$/m)
  })

  it('asks the neighbours about an unknown peer, and otherwise says where to ask', async () => {
    const elsewhere = structuredClone(fleet.status)
    elsewhere.peer = SECOND
    elsewhere.peers.push({ ...elsewhere.peers[1]!, peer: OTHER })
    fleet.status.neighbours = [SECOND]
    fleet.status.peers[1]!.addresses = [`${ADDRESS.slice(0, ADDRESS.indexOf('/p2p/'))}/p2p/${SECOND}`]
    const own = fleet.status
    const { connect } = fleet
    fleet.connect = async (_root?: Uint8Array, peers?: readonly string[]) => {
      const connection = await connect()
      return { ...connection, status: async () => (peers?.[0]?.endsWith(SECOND) ? elsewhere : own) }
    }
    assert.equal((await json('explain', OTHER)).asked, SECOND)
    assert.match((await upstart('explain', 'nobody1234')).error, /^upstart: Usage: .*nobody1234; /)
    own.tally.by = 'census'
    const { code, error } = await upstart('explain', 'nobody1234')
    assert.equal(code, 1)
    assert.match(error, /^upstart: Unreachable: peer nobody1234 .* at \S+, \S+, .*--peer.*\n$/)
    const short = await upstart('explain', 'abc')
    assert.equal(short.code, 2)
  })

  it('history lists in order the statements with their signers, and the upgrades of the peer', async () => {
    const key = 'abcdef01'.padEnd(64, '0')
    const hash = 'a'.repeat(64)
    const common = { format: 1 as const, fleet: hash, sequence: 1 }
    fleet.history.items = [
      { kind: 'entry', at: null, version: 1, hash, description: 'sets\nmore', keys: [key] },
      {
        kind: 'statement',
        at: '2030-01-01T11:00:00.000Z',
        hash: 'b'.repeat(64),
        keys: [key],
        statement: { ...common, what: 'pause', target: null, note: 'lunch' }
      },
      {
        kind: 'upgrade',
        at: '2030-01-01T12:00:00.000Z',
        object: 'IntSet',
        from: 1,
        version: 2,
        entry: hash,
        result: 'failed',
        reason: 'its TF threw',
        endedAt: 1,
        phases: { waiting: 90_000, transforming: 2_500 }
      }
    ]
    const { out } = await upstart('history')
    assert.match(out, /^earlier +entry 1 a{16}: sets; by key abcdef01$/m)
    assert.match(
      out.replaceAll(/\n +/g, ' '),
      /^2030-01-01 11:00:00 +b{16}: every upgrade is paused \(lunch\); by key abcdef01$/m
    )
    assert.match(
      out.replaceAll(/\n +/g, ' '),
      /^2030-01-01 12:00:00 +IntSet 1→2 failed here: its TF threw \(waiting 90s, transforming 3s\)$/m
    )
    assert.equal((await json('history', '--last', '1')).items.length, 1)
    assert.match((await upstart('history', '--last', '1')).out, /^… 2 older/)
  })

  it('hold pauses a peer or a label, and release lifts only that hold', async () => {
    const { statement } = await signed('hold', SECOND.slice(-8))
    assert.deepEqual([statement.what, statement.target, statement.of], ['pause', null, { peer: SECOND }])
    fleet.status.peers[0]!.labels = { region: 'eu' }
    const eu = (await signed('hold', 'region=eu', '--upgrade', '1')).statement
    assert.deepEqual([eu.target, eu.of], ['a'.repeat(64), { labels: { region: 'eu' } }])
    const nothing = await upstart('unhold', 'region=eu', '--sign', join(directory, 'key'))
    assert.match(
      nothing.error,
      /^fleet \w{16} of \S+\nupstart: Usage: .*region=eu; lift the pause of every upgrade \(lunch, by key c{8}\): upstart resume b{16}/
    )
    const [pause] = fleet.status.pauses
    fleet.status.pauses.push({ ...pause!, hash: 'd'.repeat(64), of: { labels: { region: 'eu' } } })
    assert.equal((await signed('unhold', 'region=eu')).statement.lifts, 'd'.repeat(64))
    fleet.status.pauses.push({ ...pause!, hash: 'e'.repeat(64), of: { labels: { region: 'eu' } } })
    const several = await upstart('unhold', 'region=eu', '--sign', join(directory, 'key'))
    assert.match(several.error, /Usage: 2 .*region=eu; .*resume d{16}; .*resume e{16}/)
    assert.equal((await upstart('hold', 'nobody1234', '--sign', join(directory, 'key'))).code, 2)
  })

  it('resume ignores holds and says how to release them, and a version selects its pause', async () => {
    const [pause] = fleet.status.pauses
    const ordered = async (...args: string[]) => {
      const { statement, hash } = await signed(...args)
      const { target, of = null, note } = statement
      return { ...pause!, hash, target, of, note }
    }
    fleet.status.pauses = []
    const hold = await ordered('hold', SECOND.slice(-8), '--note', 'new disk')
    assert.equal(hold.note, 'on hold: new disk')
    fleet.status.pauses = [hold]
    const key = ['--sign', join(directory, 'key')]
    const refused = await upstart('resume', ...key)
    assert.equal(refused.code, 2)
    assert.match(
      refused.error,
      /Usage: .*holds.*every upgrade on \S+ \(on hold: new disk, by key c{8}\): upstart unhold kSCVe2Xo/
    )
    assert.match(verboseText(fleet.status), /end the hold: upstart unhold kSCVe2Xo/)
    assert.equal((await signed('unhold', SECOND.slice(-8))).statement.lifts, hold.hash)
    const narrow = await ordered('pause', '1', '--host', SECOND.slice(-8))
    fleet.status.pauses = [hold, narrow]
    assert.equal((await signed('resume')).statement.lifts, narrow.hash, 'a pause of one peer is no hold')
    fleet.status.pauses.push({ ...pause!, hash: 'd'.repeat(64) })
    assert.match((await upstart('resume', ...key)).error, /Usage: 2 pauses /)
    assert.equal((await signed('resume', '1')).statement.lifts, narrow.hash)
    assert.equal(
      (await signed('resume', hold.hash.slice(0, 16))).statement.lifts,
      hold.hash,
      'whoever names it means it'
    )
  })

  it('a repeated pause is a duplicate unless it has another key or lasts longer', async () => {
    const { keyid } = await readSigner(join(directory, 'key'))
    const [pause] = fleet.status.pauses
    const inAWeek = new Date(Date.parse(fleet.status.at) + 7 * 24 * 3_600_000 - 60_000).toISOString()
    fleet.status.pauses = [{ ...pause!, keys: [keyid], expires: inAWeek }]
    const again = await signed('pause', '--expires', '7d')
    assert.deepEqual([again.already, again.hash, fleet.injected.length], [true, pause!.hash, 0])
    const { out } = await upstart('pause', '--expires', '7d', '--sign', join(directory, 'key'))
    assert.match(out, /^already paused until \S+; lift the pause .*: upstart resume b{16}/)
    const longer = await signed('pause')
    assert.equal(longer.already, undefined)
    assert.match(longer.notes.join(), /: upstart resume b{16}/)
    assert.equal((await signed('pause', '1', '--expires', '7d')).already, undefined, 'another upgrade')
    const file = join(directory, 'pause.json')
    assert.equal((await signed('pause', '--out', file)).path, file, 'whoever asks for a file gets it')
    fleet.status.pauses[0]!.of = { peer: SECOND }
    assert.equal((await signed('pause', '--host', SECOND, '--expires', '7d')).already, true)
    assert.equal(
      (await signed('hold', SECOND, '--expires', '7d')).already,
      undefined,
      'resume would end the pause, but no hold'
    )
    fleet.status.pauses[0]!.of = null
    fleet.status.pauses[0]!.keys = ['c'.repeat(64)]
    assert.equal((await signed('pause', '--expires', '7d')).already, undefined, 'another person')
  })

  it('a pause and a hold last until they are lifted, unless they are given an end', async () => {
    const file = join(directory, 'endless.json')
    const endOf = async (...args: string[]): Promise<string> => {
      await signed(...args, '--out', file)
      return JSON.parse(await readFile(file, 'utf8')).signed.expires
    }
    const ends = [await endOf('pause'), await endOf('hold', SECOND), await endOf('pause', '--expires', '2h')]
    assert.deepEqual(
      ends.map((end) => end.slice(0, 4)),
      ['9999', '9999', '2030']
    )
    fleet.status.pauses[0]!.expires = ends[0]!
    assert.match((await upstart('status')).out, /paused: every upgrade.* until it is lifted/)
  })

  it('a pause expires by the clock of the peer, and an expiry in the past is refused', async () => {
    const { statement, notes } = await signed('pause', '1', '--expires', '30m')
    const signedAt = statement.sequence / 1000 - Date.parse(fleet.status.at)
    assert.ok(signedAt >= 0 && signedAt < 1, `${signedAt}`)
    assert.match(notes.join(), /clock .* \d+d behind/)
    const past = await upstart('pause', '1', '--expires', '2029-12-31', '--sign', join(directory, 'key'))
    assert.deepEqual([past.code, /Usage: --expires .*past/.test(past.error)], [2, true])
  })

  it('C12: a command reports its consequences, or notes that it has no effect yet', async () => {
    // The last notes repeat the obstacles, which have tests of their own.
    const noted = async (...args: string[]): Promise<string> => {
      const { notes, obstacles = [] } = await signed(...args)
      return String(notes.slice(0, notes.length - obstacles.length).filter((text: string) => !text.includes('clock')))
    }
    assert.match(await noted('approve', '1'), /no known peer .*approval of version 1/)
    assert.match(await noted('hasten', '1'), /already runs version 1/)
    assert.match(await noted('abort', '1'), /already runs version 1 .*upstart init --running/)
    assert.equal(fleet.injected.length, 3)
    const [first] = fleet.status.log
    fleet.status.log.push({ ...first!, version: 2, hash: 'd'.repeat(64) })
    second().why = { kind: 'manual', peers: [] }
    second().failed = [{ version: 2, reason: 'no' }]
    for (const what of ['approve', 'retry', 'hasten', 'abort']) assert.equal(await noted(what, '2'), '', what)
    const idle = await upstart('retry', '2', '--host', FIRST, '--sign', join(directory, 'key'))
    assert.deepEqual([idle.code, /^no effect: version 2 has not failed on …/.test(idle.out)], [3, true])
    const answer = async (...args: string[]) => (await upstart(...args, '--sign', join(directory, 'key'))).out
    assert.match(
      await answer('approve', '2'),
      /^upgrade 2 is approved: it is accepted and being distributed; 1 peer is waiting for this approval, and starts when /
    )
    assert.match(
      await answer('abort', '2'),
      /^upgrade 2 is aborted: it is accepted and being distributed; 2 peers stay at an earlier version; st/
    )
    assert.match(
      await answer('retry', '2'),
      /: it is accepted and being distributed; 1 peer tries version 2 again when .*; statement [0-9a-f]{16}\n/
    )
    second().version = 2
    assert.match(await answer('abort', '2'), /; 1 peer runs it and keeps it, 1 peer stays at an earlier version; /)
    second().why = { kind: 'any', peers: [] }
    assert.equal(await noted('approve', '2'), '', 'it may be one of several conditions')
  })

  it('--host accepts the end of an id as status shows it, and refuses an unknown peer', async () => {
    second().failed = [{ version: 1, reason: 'no' }]
    assert.equal((await signed('retry', '1', '--host', `…${SECOND.slice(-8)}`)).statement.peer, SECOND)
    assert.deepEqual((await signed('pause', '--host', SECOND.slice(-8))).statement.of, { peer: SECOND })
    const unknown = await upstart('retry', '1', '--host', 'nobody1234', '--sign', join(directory, 'key'))
    assert.match(unknown.error, /^fleet \w{16} of \S+\nupstart: Usage: .* nobody1234; /)
  })
})
