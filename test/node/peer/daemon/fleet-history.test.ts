import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { pino } from 'pino'
import { FleetHistory, MAX_EVENTS } from '../../../../node/peer/daemon/history/fleet-history.ts'
import { MAX_UNDELIVERED, type Notification, type NotifierInit } from '../../../../node/peer/daemon/history/notifier.ts'
import { assess } from '../../../../node/peer/status/problems/assessment.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const QUICKLY = { gapMs: 0, sustainedMs: 0, firstRetryMs: 1, longestRetryMs: 5 }
const SECRET = 'T0KEN'
const USERS_DATA = 'ann@example.org'

describe('the history of problems, and notifications (SPEC C81)', () => {
  let data: string
  let history: FleetHistory
  let status: Status
  let logged: string[]
  let receiver: Server
  let url: string
  let received: Notification[]
  /** The statuses of the next responses, after which the receiver responds with 200. With 0 it never responds. */
  let responses: number[]

  const start = (notify: string | null = null, timing: NotifierInit['timing'] = {}): void => {
    history?.close()
    const log = pino({}, { write: (line) => void logged.push(line) })
    history = new FleetHistory({ data, notify, log, timing: { ...QUICKLY, ...timing } })
  }
  const poll = (count = 1, everyMs = 10_000): void => {
    for (let polled = 0; polled < count; polled++) {
      status.at = new Date(Date.parse(status.at) + everyMs).toISOString()
      history.observe({ ...status, ...assess(status, []) })
    }
  }
  const other = () => status.peers[1]!
  const recorded = () => history.events.map(({ event, kind }) => `${kind} ${event}`)
  const sent = () => received.map(({ event, kind }) => `${kind} ${event}`)
  const fault = (kind: string, grade: 'poor' | 'bad', text = kind) => ({ kind, grade, text, fix: '' })

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'upstart-history-'))
    ;[logged, received, responses] = [[], [], []]
    status = { ...new FakeFleet().status, pauses: [] }
    for (const { objects } of status.peers)
      objects.IntSet = { ...objects.IntSet!, phase: 'idle', target: 0, reason: '' }
    receiver = createServer(async (request, response) => {
      const body = (await json(request)) as Notification
      const code = responses.shift() ?? 200
      if (code === 200) received.push(body)
      if (code !== 0) response.writeHead(code).end(SECRET)
    })
    await once(receiver.listen(0, '127.0.0.1'), 'listening')
    url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hooks/${SECRET}`
    start()
    poll(6)
  })
  afterEach(() => {
    history.close()
    receiver.close().closeAllConnections()
    removeDirectory(data)
    assert.doesNotMatch(logged.join(), new RegExp(SECRET))
  })

  it('an outage of another peer begins and ends once, however it flaps, and across a restart of this peer', () => {
    for (const missed of [true, false, true, false, false, true]) {
      other().missed = missed
      poll()
    }
    start()
    other().missed = false
    poll(4)
    other().missed = true
    poll()
    assert.deepEqual(recorded(), ['unreachable began'])
    other().missed = false
    poll(3)
    start()
    assert.deepEqual(recorded(), ['unreachable began', 'unreachable ended'])
    assert.deepEqual([history.events[1]!.lastedMs, history.events[1]!.peer], [110_000, other().peer])
  })

  it('a fault is not called resolved when its peer goes down or leaves', () => {
    other().objects.IntSet = { ...other().objects.IntSet!, crashes: 3 }
    poll()
    other().missed = true
    poll(10)
    assert.deepEqual(recorded(), ['unhealthy began', 'unreachable began'])
    Object.assign(other(), { missed: false, left: true, gone: true })
    poll(3)
    assert.deepEqual(
      history.events.slice(2).map(({ text }) => text.startsWith('no longer watched')),
      [true, true]
    )
  })

  it('W14: the warning about a crash is not called resolved when the process crashes again', () => {
    status.log[0]!.standing = 'on trial'
    other().health = { IntSet: { version: 1, restarts: 1 } }
    poll(2)
    other().objects['IntSet']!.crashes = 2
    poll(10)
    assert.deepEqual(recorded(), ['crashed began', 'crash crashed', 'unhealthy began'])
  })

  it('each published crash is recorded once, also across a restart', () => {
    for (const restarts of [1, 1, 2]) {
      other().health = { IntSet: { version: 1, restarts } }
      poll()
    }
    start()
    const { health } = other()
    other().health = {}
    poll()
    other().health = health!
    poll(8)
    assert.deepEqual(recorded(), ['crash crashed', 'crash crashed'])
  })

  it('a restarted peer does not end an outage merely because it has no record of the other peer', () => {
    other().missed = true
    poll(2)
    const others = status.peers.splice(1)
    start()
    poll(30)
    const ofOutage = () => recorded().filter((one) => one.startsWith('unreachable'))
    assert.deepEqual(ofOutage(), ['unreachable began'])
    status.peers.push(...others.map((one) => ({ ...one, missed: false, connected: true })))
    poll(3)
    assert.deepEqual(ofOutage(), ['unreachable began', 'unreachable ended'])
  })

  it('O31: a remembered host counts as an outage only once the peer has had time to hear from it', () => {
    start()
    Object.assign(other(), { missed: true, remembered: true, unreached: { cause: 'silent', text: 'no response' } })
    poll(3)
    assert.ok(!recorded().includes('unreachable began'))
    poll(4)
    assert.ok(recorded().includes('unreachable began'))
  })

  for (const who of ['this peer', 'the affected peer'])
    it(`after a restart of ${who}, a problem ends only if there was time to find it again`, () => {
      for (const incarnation of [101, 102]) {
        other().faults = [fault('bootstrap', 'poor')]
        poll(2)
        if (who === 'this peer') start()
        else other().incarnation = incarnation
        other().faults = []
        poll(8, shortened(10_000))
      }
      const ofFault = () => recorded().filter((one) => one.startsWith('bootstrap'))
      assert.deepEqual(ofFault(), ['bootstrap began'])
      poll(3)
      assert.deepEqual(ofFault(), ['bootstrap began', 'bootstrap ended'])
    })

  it('the causes of crashes and alarms are named, but only in constant words', () => {
    for (const [at, cause] of (['hang', 'out-of-memory'] as const).entries()) {
      other().health = { IntSet: { version: 1, restarts: at + 1, cause } }
      poll()
    }
    other().faults = ['ServerKilled', 'Ann', 'constructor'].map((name) => ({
      ...fault('alarm', 'poor'),
      fields: { name, id: name }
    }))
    poll()
    const expected = [/it hung/, /lack of memory/, /alarm \(ServerKilled: a server did not stop/, /alarm$/, /alarm$/]
    for (const [at, text] of expected.entries()) assert.match(history.events[at]!.text, text)
  })

  it('turns, reboots, updates and restarts of peers are recorded once, also across a restart', () => {
    const since = Date.parse(status.at) / 1000
    const update = { purpose: 'maintenance', since: since + 10, note: 'host update' }
    for (const change of [
      {},
      { recentTurns: [update] },
      { incarnation: 2, release: null, recentTurns: undefined },
      { release: '0.13.0', boot: 'a', recentTurns: [update] },
      { incarnation: 3, boot: 'b', recentTurns: [update, { purpose: 'reboot', since: since + 45 }] },
      { incarnation: 4 },
      {}
    ]) {
      Object.assign(other(), change)
      poll()
      start()
    }
    assert.deepEqual(recorded(), ['maintenance turn', 'peer updated', 'reboot turn', 'peer rebooted', 'peer restarted'])
    assert.match(history.events[0]!.text, /takes its turn for maintenance \(host update\)$/)
  })

  it('Y40: each task is recorded once, with its exit code, also between two polls and across a restart', () => {
    const task = { number: 1, object: 'IntSet', version: 1, since: Date.parse(status.at) / 1000 - 5 }
    poll()
    other().recentTasks = [{ ...task, exit: { code: 3, seconds: 2 } }]
    history.catchUp(status)
    assert.match(history.events[0]!.text, /^IntSet 1 on .+: task 1 exited with code 3 after 2/)
    start()
    other().recentTasks = [...other().recentTasks!, { ...task, number: 2, since: task.since + 3 }]
    poll(2)
    assert.deepEqual(
      history.events.map(({ event, exitCode }) => `${event} ${exitCode}`),
      ['task 3', 'task undefined']
    )
  })

  it('L25: each deletion of an earlier state is recorded once, also across a restart', () => {
    const deletion = { object: 'IntSet', version: 1, cause: 'limit', at: Date.parse(status.at) - 2 } as const
    poll()
    other().deletedStates = [deletion]
    poll()
    start()
    other().deletedStates = [deletion, { ...deletion, cause: 'operator', at: deletion.at + 1 }]
    poll(2)
    assert.deepEqual(recorded(), ['state deleted', 'state deleted'])
    assert.match(history.events[1]!.text, /IntSet at version 1 was deleted, because an operator/)
  })

  it('a roll-out ends when the last peer serves the version, or when it is aborted', () => {
    const inject = (version: number): void => {
      status.log.push({ ...status.log[0]!, version, hash: `${version}`.repeat(64) })
      for (const peer of status.peers) peer.head = { version, hash: `${version}`.repeat(64) }
    }
    inject(2)
    status.tally.objects[0]!.versions[1]!.run = 0
    for (const { objects } of status.peers) {
      poll()
      objects.IntSet = { ...objects.IntSet!, version: 2, serving: false }
      poll()
      assert.deepEqual(recorded(), [])
      objects.IntSet = { ...objects.IntSet, serving: true }
    }
    start()
    poll(3)
    inject(3)
    poll()
    status.log.at(-1)!.aborted = true
    poll(3)
    const ends = history.events.filter(({ kind }) => kind === 'rollout')
    assert.deepEqual(
      ends.map(({ version, event }) => [version, event]),
      [
        [2, 'completed'],
        [3, 'aborted']
      ]
    )
  })

  it('the history is bounded, and one noisy subject does not displace the others', () => {
    other().faults = [fault('clock', 'bad')]
    poll()
    const stored = JSON.parse(readFileSync(join(data, 'history.json'), 'utf8'))
    const noise = { ...stored.events[0], id: 'noisy', kind: 'noise' }
    writeFileSync(
      join(data, 'history.json'),
      JSON.stringify({ ...stored, events: [...stored.events, ...Array(MAX_EVENTS - 1).fill(noise)] })
    )
    start()
    other().missed = true
    poll()
    assert.equal(history.events.length, MAX_EVENTS)
    assert.deepEqual(
      recorded().filter((one) => one !== 'noise began'),
      ['clock began', 'unreachable began']
    )
  })

  it('a damaged file starts a new history, and a failed write is made up for', () => {
    for (const damaged of ['{"format":1,"eve', '{"format":1,"events":[null]}']) {
      writeFileSync(join(data, 'history.json'), damaged)
      start()
      assert.deepEqual(history.events, [])
    }
    mkdirSync(join(data, 'history.json.partial/obstacle'), { recursive: true })
    other().missed = true
    poll(2)
    assert.equal(logged.filter((line) => line.includes('cannot be written')).length, 1)
    for (const path of ['history.json.partial/obstacle', 'history.json.partial']) rmdirSync(join(data, path))
    poll()
    start()
    assert.deepEqual(recorded(), ['unreachable began'])
  })

  it("C81: a problem is announced as it begins, worsens and ends, without users' data", async () => {
    start(url)
    other().faults = [fault('clock', 'bad')]
    poll()
    for (const grade of ['poor', 'bad'] as const) {
      other().faults = [fault('disk', grade, USERS_DATA)]
      poll(3)
    }
    other().faults = [fault(USERS_DATA, 'poor')]
    other().objects.IntSet = { ...other().objects.IntSet!, serving: false, reason: `no entry ${USERS_DATA}` }
    other().health = { IntSet: { version: 1, restarts: 1, reason: USERS_DATA } }
    poll(3)
    await until('all have arrived', () => received.length === 5)
    assert.deepEqual(sent().sort(), ['disk began', 'disk ended', 'disk worsened', 'unhealthy began', 'unknown began'])
    assert.match(
      received[0]!.text,
      /^\[upstart f+\] warning: …\w+: the disk is low on space or unreadable \(seen by …\w+\); fix: on the host of …\w+, free up disk space/
    )
    assert.ok(!(JSON.stringify(received) + readFileSync(join(data, 'history.json'), 'utf8')).includes(USERS_DATA))
  })

  it('C81: two peers send the same key for one event, and different keys for different events', async () => {
    other().faults = [fault('clock', 'bad'), fault('disk', 'bad')]
    for (const [count, peer] of [
      [2, status.peer],
      [4, 'another peer']
    ] as const) {
      writeFileSync(join(data, 'history.json'), '')
      status.peer = peer
      start(url)
      poll(2)
      await until('it has sent them', () => received.length === count)
    }
    assert.deepEqual(
      [...Map.groupBy(received, ({ key }) => key).values()].map(({ length }) => length),
      [2, 2]
    )
  })

  it('C81: deliveries are retried in order, survive a restart, and are reported while they fail', async () => {
    const file = join(data, 'url')
    start(file)
    other().missed = true
    poll(2)
    other().missed = false
    poll(6)
    await until('the failure is reported', () => history.problems().length > 0)
    assert.match(history.problems()[0]!.detail!, /ENOENT/)
    writeFileSync(file, `${url}\n`)
    responses = [500, 429, 302, 0, 404]
    start(file, { timeoutMs: 500 })
    poll()
    await until('both have arrived', () => sent().includes('unreachable ended'))
    assert.deepEqual([[...new Set(sent())], history.problems()], [['unreachable began', 'unreachable ended'], []])
  })

  it('C81: a rejected notification does not block the next one', async () => {
    responses = [400]
    start(url)
    other().faults = [fault('clock', 'bad'), fault('disk', 'poor')]
    poll(2)
    await until('the second has arrived', () => received.length > 0)
    assert.deepEqual(sent(), ['disk began'])
  })

  it('C81: a flood is limited to a burst, and the receiver is told how many were dropped', async () => {
    const hosts = Array.from({ length: 150 }, (_, at) => ({ ...other(), peer: `peer${at}`, missed: true }))
    status.peers.push(...hosts)
    start(url, { sustainedMs: 3_600_000 })
    poll(2)
    const undelivered = () => JSON.parse(readFileSync(join(data, 'history.json'), 'utf8')).undelivered.length
    await until('the burst is used up', () => undelivered() === MAX_UNDELIVERED - 10)
    await fetch(url, { method: 'POST', body: '{}' })
    assert.equal(received.filter(({ key }) => key !== undefined).length, 10)
    assert.deepEqual([received[1]!.dropped, /50 earlier/.test(received[1]!.text)], [50, true])
  })
})
