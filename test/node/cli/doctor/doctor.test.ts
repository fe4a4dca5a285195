import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmod, chown } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { run } from '../../../../node/cli/command-line.ts'
import type { Finding } from '../../../../node/cli/doctor/finding.ts'
import { hostFindings } from '../../../../node/cli/doctor/host-checks.ts'
import { peerFindings } from '../../../../node/cli/doctor/peer-checks.ts'
import { createClient } from '../../../../node/index.ts'
import { assess } from '../../../../node/peer/status/problems/assessment.ts'
import type { OwnProblem } from '../../../../node/peer/status/problems/kinds.ts'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import { advise, withFix } from '../../../../src/remedy.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { assessed, FakeFleet } from '../../cli/fake-fleet.ts'

const graded = (findings: readonly Finding[], about: string) =>
  findings.filter((one) => one.about === about).map(({ grade }) => grade)

describe('upstart doctor', () => {
  describe('a running peer', () => {
    const AT = Date.parse('2030-01-01T12:00:00.000Z')
    let status: Status
    beforeEach(() => {
      ;({ status } = new FakeFleet())
      Object.assign(status, { addresses: [], neighbours: ['another'] })
    })
    const found = async (change: Partial<Status>, aheadMs = 0, others: number[] = []) =>
      await peerFindings({
        own: {
          status: change.concerns === undefined ? assessed({ ...status, ...change }) : { ...status, ...change },
          aheadMs
        },
        neighbours: others.map((ms) => ({ status: { ...status, peer: status.peers[1]!.peer }, aheadMs: ms })),
        release: status.release
      })

    it('N33: lists the addresses that the peer does not announce', async () => {
      assert.deepEqual(graded(await found({}), 'addresses'), [])
      const findings = await found({ omittedAddresses: [`/ip4/172.17.0.1/tcp/4001/p2p/${status.peer}`] })
      assert.match(findings.find(({ about }) => about === 'addresses')!.text, /172\.17\.0\.1 port 4001/)
    })

    it('reports only the clock that differs from the others', async () => {
      const minute = 60_000
      assert.deepEqual(graded(await found({}), 'clock'), ['good'])
      assert.deepEqual(graded(await found({}, minute), 'clock'), ['poor'])
      assert.deepEqual(graded(await found({}, -6 * minute), 'clock'), ['bad'])
      const clocks = async (own: number, ...others: number[]) =>
        (
          await found(
            {},
            own * minute,
            others.map((one) => one * minute)
          )
        )
          .filter(({ about }) => about === 'clock')
          .map(({ grade, text }) => `${grade} ${text.replace(/ (of|with) (most|this host and).*$/, '')}`)
      assert.deepEqual(await clocks(0, 0, 0), ['good its clock agrees'])
      assert.deepEqual(await clocks(60, 0, 0), ['bad its clock is 60m ahead'])
      assert.deepEqual(await clocks(0, 60, 0), ['good its clock agrees', 'bad the clock of …kSCVe2Xo is 60m ahead'])
      assert.deepEqual(await clocks(0, 60), ['good its clock agrees', 'bad the clock of …kSCVe2Xo is 60m ahead'])
      assert.deepEqual(await clocks(7, 7, 7), [
        'good its clock agrees',
        'poor the clock of this host is 7m behind most of 3 peers: pauses that are signed here will expire at the wrong time'
      ])
    })

    it('grades expiry, neighbours, quota, releases and alarms, and gives a fix for each problem', async () => {
      const days = (count: number) => new Date(AT + count * 24 * 3_600_000).toISOString()
      const ticket = (expires: string, isGood = true) => ({ ticket: { number: 1, expires, isGood } })
      const expiring = [{ as: 'member' as const, peer: status.peer, expires: days(2) }]
      // A peer reports its own invalid ticket as a setting that does not work.
      const invalid = {
        source: '--ticket',
        value: '',
        grade: 'bad',
        cause: 'it has expired',
        since: days(0),
        fault: { kind: 'setting', fields: { isTicket: true } },
        ...withFix(advise('repair', 'issue a new ticket'))
      } as const
      const { root } = status
      const alarm = { at: days(0), name: 'StoreFailed', text: 'EIO' }
      /** Returns the status of a peer whose own sources report this problem. */
      const reporting = (own: OwnProblem) => assess(status, [{ ...own, since: days(0) }])
      const facts = { name: alarm.name }
      const ofAlarm = reporting({ kind: 'alarm', subject: facts, severity: 'poor', facts })
      const ofBundles = reporting({ kind: 'bundles', subject: {}, severity: 'poor', facts: { percent: 95 } })
      const cases: [about: string, change: Partial<Status>, grades: Finding['grade'][]][] = [
        ['root', { root: { ...root, expires: days(15) } }, ['good']],
        ['root', { root: { ...root, expires: days(13) } }, ['poor']],
        ['root', { root: { ...root, expires: days(-1) } }, ['bad']],
        ['ticket', {}, []],
        ['ticket', ticket(days(90)), ['good']],
        ['ticket', { ...ticket(days(2)), expiring }, ['poor']],
        ['ticket', { ...ticket(days(2), false), problems: [invalid] }, ['bad']],
        ['neighbours', {}, ['good']],
        ['neighbours', { neighbours: [] }, ['bad']],
        ['neighbours', { neighbours: [], peers: status.peers.slice(0, 1) }, ['poor']],
        ['bundles', {}, ['good']],
        ['bundles', ofBundles, ['poor']],
        ['release', { release: 'another' }, ['poor']],
        ['alarms', {}, ['good']],
        ['alarm', { alarms: [alarm, alarm], ...ofAlarm }, ['poor']],
        ['confinement', { sandbox: 'bwrap' }, ['good']]
      ]
      for (const [about, change, grades] of cases) {
        const findings = await found(change)
        assert.deepEqual(graded(findings, about), grades, `${about} ${JSON.stringify(change)}`)
        for (const { grade, mend } of findings) assert.equal(mend === null, grade === 'good')
      }
    })

    it('reports a group in a fleet without any roster, which the peers themselves do not report', async () => {
      assert.deepEqual(graded(await found({}), 'groups'), [])
      assert.deepEqual(graded(await found({ rosters: [] }), 'groups'), ['poor'])
    })

    it('J12: members that cannot reach each other are a problem, even if nothing else is wrong', async () => {
      const [self, other] = status.peers as [PeerStatus, PeerStatus]
      const far = { ...self, self: false, peer: `${self.peer.slice(0, -4)}aaaa`, addresses: ['/ip4/10.0.0.1/tcp/1'] }
      const alone = ['/ip4/127.0.0.1/tcp/1']
      const peers = [self, far, { ...other, addresses: alone, connected: false, missed: true }]
      const neighbour = {
        ...status,
        peer: far.peer,
        peers: peers.map((one) => ({ ...one, connected: true, missed: false }))
      }
      const findings = await peerFindings({
        own: { status: { ...status, peers }, aheadMs: 0 },
        neighbours: [{ status: neighbour, aheadMs: 0 }],
        release: status.release
      })
      const [member, ...others] = findings.filter(({ about }) => about === 'members')
      assert.deepEqual([member?.grade, others], ['bad', []])
      assert.match(member!.text, /^…\S{8} announces 127\.0\.0\.1/)
      assert.match(member!.mend!, /--listen/)
      assert.equal(findings.filter(({ keys }) => keys?.includes(`unreachable/${other.peer}`)).length, 1)
    })

    it('reports a port that does not accept connections', async () => {
      const server = createServer().listen(0, '127.0.0.1')
      await once(server, 'listening')
      const { port } = server.address() as { port: number }
      const addresses = [`/ip4/127.0.0.1/tcp/${port}/p2p/x`]
      assert.deepEqual(graded(await found({ addresses }), 'port'), ['good'])
      await new Promise((resolve) => server.close(resolve))
      assert.deepEqual(graded(await found({ addresses }), 'port'), ['poor'])
    })
  })

  it('examines a host while the peer runs, after it has exited, and with wrong permissions', async () => {
    const fleet = await LiveFleet.create()
    try {
      const named = { flags: ['--name', 'web-2'] }
      const first = await fleet.spawn('p0')
      const other = await fleet.spawn('p1', 'g0', fleet.bootstrap, named)
      const data = join(fleet.directory, 'p0')
      const root = join(fleet.directory, 'root.json')
      const client = await fleet.client()
      await until('they are neighbours', async () => (await client.status()).neighbours.length === 1)
      const nameOf = async () => (await client.status()).peers.find(({ peer }) => peer === other.peer)?.name
      await until('the name of the other one has come', async () => (await nameOf()) === 'web-2')
      const said = async (...args: string[]) => {
        const lines: string[] = []
        const say = (text: string) => void lines.push(text)
        const terminal = { out: say, error: say }
        const connect = (bytes: Uint8Array, peers: readonly string[]) => createClient({ root: bytes, peers })
        const code = await run(['--json', 'doctor', ...args], { connect, release: 'of a test', terminal })
        return { code, findings: (JSON.parse(lines.join('')) as { findings: Finding[] }).findings }
      }
      const asked = ['--data', data, '--root', root, '--peer', first.addresses[0]!]
      const healthy = await said(...asked)
      assert.deepEqual(
        healthy.findings.filter(({ grade }) => grade === 'bad').filter(({ about }) => about !== 'sandbox'),
        []
      )
      for (const about of ['rights', 'daemon', 'disk', 'clock', 'neighbours', 'port', 'root'])
        assert.deepEqual(graded(healthy.findings, about), ['good'], about)
      assert.match(healthy.findings.find(({ about }) => about === 'clock')!.text, /most of 2 peers$/)

      const exit = once(first.process, 'exit')
      first.process.kill('SIGTERM')
      await exit
      const ended = await said(...asked)
      assert.equal(ended.code, 1)
      assert.deepEqual([graded(ended.findings, 'daemon'), graded(ended.findings, 'answer')], [['bad'], ['bad']])
      // Root may look at the directory of another user.
      if (process.getuid?.() === 0) await chown(data, 65_534, 65_534)
      assert.deepEqual(graded(await hostFindings(data), 'rights'), ['good'])
      await chmod(data, 0o755)
      assert.deepEqual(graded(await hostFindings(data), 'rights'), ['bad'])
      assert.deepEqual(graded(await hostFindings(join(data, 'none')), 'data'), ['bad'])
      assert.deepEqual(graded(await hostFindings(import.meta.filename), 'data'), ['bad'])
      assert.equal((await said('--root', root, '--peer', other.addresses[0]!)).findings.length > 5, true)
    } finally {
      await fleet.close()
    }
  }).timeout(60_000)
})
