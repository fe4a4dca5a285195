/** The timers of a fleet in virtual time. The timers and their gate are real. The hosts, the permit and the gossip are models. */
import assert from 'node:assert/strict'
import { setImmediate as yieldToTimers } from 'node:timers/promises'
import * as fc from 'fast-check'
import { runTimer, type TimedTurn, type TimerHost } from '../../../../node/cli/on-host/patch-timer.ts'
import { findFleetObstacle, findServiceObstacle } from '../../../../node/peer/status/health/patch-gate.ts'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import type { InstalledTimer, PatchFiles, PatchRecord } from '../../../../node/platform/hosts/patching/patch-files.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { PatchReport } from '../../../../src/overlay/protocol/annex-reports.ts'
import { findNextWindow, findOpenWindow, parseWeekly } from '../../../../src/schedule/weekly-window.ts'
import { FakeFleet } from '../fake-fleet.ts'

const OPENS = Date.parse('2030-01-06T03:00Z')
const WINDOW_MS = 600_000
const PATCH_MS = 30_000
const GOSSIP_MS = 2_000
const TIMER = { every: 'Sun 03:00', withinMs: WINDOW_MS, isSecurity: false, mayReboot: true, since: 0 }

interface Plan {
  group?: string
  isLeader?: boolean
  downloadMs?: number
  /** With `lost`, the host goes down in its turn, before its peer has published anything. */
  result?: 'patched' | 'failed' | 'lost' | 'no download' | 'nothing to do'
  /** Its timer is installed, but does not start. */
  isAsleep?: boolean
}

function calmStatus(): Status {
  const { status } = new FakeFleet()
  status.tally.objects[0]!.versions = [{ version: 1, run: 2, simulate: 0, failed: 0, phases: {} }]
  for (const peer of status.peers) {
    Object.assign(peer.objects['IntSet']!, { target: 0, phase: 'idle', reason: '' })
    peer.patch = {}
  }
  return { ...status, pauses: [], rosters: [] }
}

class TimedFleet {
  now = OPENS
  readonly turns: { host: number; at: number; done: string[] }[] = []
  readonly hosts: Host[]
  /** Changes each status, to stand for the rest of the fleet. */
  alter: (status: Status) => unknown = () => undefined
  /** The time before which the group grants no permit. */
  permitsAt = 0
  readonly holders = new Set<string>()
  #sleepers: { at: number; wake(): void }[] = []

  constructor(plans: readonly Plan[]) {
    this.hosts = plans.map((plan, index) => new Host(this, index, plan))
  }

  sleep(ms: number): Promise<void> {
    return new Promise((wake) => this.#sleepers.push({ at: this.now + ms, wake }))
  }

  /** Returns the hosts that were patched, in their order. */
  async run(): Promise<number[]> {
    const runs = Promise.all(this.hosts.filter(({ plan }) => !plan.isAsleep).map((host) => runTimer(host)))
    for (await yieldToTimers(); this.#sleepers.length > 0; await yieldToTimers()) {
      const next = this.#sleepers.sort((a, b) => a.at - b.at).shift()!
      this.now = next.at
      next.wake()
    }
    await runs
    return this.turns.map(({ host }) => host)
  }
}

class Host implements TimerHost {
  timer: InstalledTimer | undefined = TIMER
  failure: string | undefined
  record: Partial<PatchRecord> | undefined
  /** When the host has searched for updates. */
  readonly searches: number[] = []
  readonly plan: Plan
  readonly #fleet: TimedFleet
  readonly #index: number
  readonly #reports: { at: number; patch: PatchReport }[] = [{ at: 0, patch: { timer: TIMER } }]
  #lostAt = Number.POSITIVE_INFINITY

  constructor(fleet: TimedFleet, index: number, plan: Plan) {
    this.#fleet = fleet
    this.#index = index
    this.plan = plan
  }

  readonly files = {
    read: (name: string) => ({ timer: this.timer, record: this.record })[name],
    write: (_: string, run: PatchReport['run']) => this.#publish({ run }),
    noteCheck: (result: string | Error) => {
      if (result instanceof Error) this.failure = result.message
      if (result === 'current') this.#publish({ patchedAt: Math.floor(this.now() / 1000) })
    }
  } as unknown as PatchFiles

  readonly now = (): number => this.#fleet.now
  readonly sleep = (ms: number): Promise<void> => this.#fleet.sleep(ms)
  readonly log = (): undefined => undefined

  get report(): PatchReport {
    return this.#reports.at(-1)!.patch
  }

  #publish(change: PatchReport): void {
    if (this.now() < this.#lostAt) this.#reports.push({ at: this.now(), patch: { ...this.report, ...change } })
  }

  #seenBy(reader: Host, model: PeerStatus): PeerStatus {
    const heardUntil = this.now() - (reader === this ? 0 : GOSSIP_MS)
    const { patch } = this.#reports.findLast(({ at }) => at <= heardUntil)!
    const group = this.plan.group ?? 'g'
    return {
      ...model,
      peer: `peer${this.#index}`,
      self: reader === this,
      missed: this.#lostAt <= heardUntil,
      group,
      patch
    }
  }

  async status(): Promise<Status> {
    const calm = calmStatus()
    const peers = this.#fleet.hosts.map((host) => host.#seenBy(this, calm.peers[0]!))
    const status = { ...calm, peer: `peer${this.#index}`, at: new Date(this.now()).toISOString(), peers }
    this.#fleet.alter(status)
    return status
  }

  async prepare(): Promise<boolean> {
    this.searches.push(this.now())
    await this.sleep(this.plan.downloadMs ?? 0)
    if (this.plan.result === 'no download') throw new Error('no repository')
    return this.plan.result !== 'nothing to do'
  }

  async patch(
    _: InstalledTimer,
    { unlessLeader, waitMs, done, isStillDue }: TimedTurn
  ): ReturnType<TimerHost['patch']> {
    const fleet = this.#fleet
    const { group = 'g', isLeader, result = 'patched' } = this.plan
    for (
      const end = this.now() + waitMs;
      fleet.holders.has(group) || this.now() < fleet.permitsAt;
      await this.sleep(3_000)
    )
      if (this.now() >= end || !(await isStillDue())) return 'not begun'
    if (unlessLeader && isLeader) return 'leader'
    if (!(await isStillDue())) return 'not begun'
    fleet.holders.add(group)
    fleet.turns.push({ host: this.#index, at: this.now(), done })
    this.record = { at: this.now(), stage: 'installing' }
    if (result === 'lost') this.#lostAt = this.now()
    const last = { at: Math.floor(this.now() / 1000), installed: 1, packages: [], restarted: [], rebooted: false }
    this.#publish({ last: { ...last, state: 'working' } })
    await this.sleep(PATCH_MS)
    if (result !== 'lost') fleet.holders.delete(group)
    if (result === 'patched') this.#publish({ last: { ...last, state: result }, patchedAt: last.at })
    else this.#publish({ last: { ...last, state: 'failed' } })
    return result === 'patched' ? 'done' : 'failed'
  }
}

describe('the timers of host patch', () => {
  it('C66: hosts with a leader go last, and learn which members are done', async () => {
    const fleet = new TimedFleet([
      { isLeader: true },
      { isLeader: true },
      { downloadMs: 90_000 },
      { result: 'nothing to do' }
    ])
    assert.deepEqual(await fleet.run(), [2, 0, 1])
    assert.deepEqual(
      fleet.turns.map(({ done }) => done.join()),
      ['peer3', 'peer2,peer3', 'peer0,peer2,peer3']
    )
    assert.ok(fleet.turns[2]!.at < OPENS + WINDOW_MS / 2, 'the leaders do not wait for each other')
  })

  it('C66: a leader waits for half of the window, but only briefly for a host that has missed its opening', async () => {
    const waitFor = async (other: Plan): Promise<number> => {
      const fleet = new TimedFleet([{ isLeader: true }, other])
      assert.deepEqual(await fleet.run(), [0])
      return 10_000 * Math.floor((fleet.turns[0]!.at - OPENS) / 10_000)
    }
    assert.equal(await waitFor({ downloadMs: WINDOW_MS }), WINDOW_MS / 2)
    assert.equal(await waitFor({ isAsleep: true }), 60_000)
  })

  it('C66: a timer that gives up names what it was last waiting for, and not an earlier obstacle', async () => {
    const reasonAfter = async (change: (host: Host) => unknown): Promise<string | undefined> => {
      const fleet = new TimedFleet([{ downloadMs: WINDOW_MS }])
      fleet.alter = (status) => {
        if (fleet.now < OPENS + 30_000) status.joined = false
        else change(fleet.hosts[0]!)
      }
      await fleet.run()
      return fleet.hosts[0]!.report.run!.reason
    }
    assert.equal(await reasonAfter(() => undefined), 'the window closed before its turn')
    const remove = (host: Host) => Object.assign(host, { timer: undefined })
    assert.equal(await reasonAfter(remove), 'its timer was removed or replaced')
  })

  it('C66: a version that all peers have installed is no unfinished roll-out, whatever is wrong with it', () => {
    const reasonWith = (record: object): string => {
      const status = calmStatus()
      status.peers[1]!.group = 'other'
      Object.assign(status.peers[1]!.objects['IntSet']!, record)
      return findServiceObstacle(status)!
    }
    assert.match(reasonWith({ serving: false }), /^IntSet does not serve on /)
    assert.match(reasonWith({ crashes: 3 }), /^IntSet has crashed repeatedly on /)
  })

  it('C66: a failed patch stops every timer, and a failed download stops none', async () => {
    const broken = new TimedFleet([{ result: 'failed' }, {}, { group: 'other' }])
    assert.deepEqual(await broken.run(), [0])
    assert.match(broken.hosts[2]!.report.run!.reason!, /the patch of .*peer0 has failed/)
    const offline = new TimedFleet([{ result: 'no download' }, { isLeader: true }, {}])
    assert.deepEqual([await offline.run(), offline.hosts[0]!.failure], [[2, 1], 'no repository'])
  })

  it('C66: after a repair, a timer that has waited does not install what it had downloaded before', async () => {
    const fleet = new TimedFleet([{ result: 'failed' }, {}])
    const repairedAt = OPENS + WINDOW_MS / 2
    fleet.alter = ({ peers }) => fleet.now >= repairedAt && Object.assign(peers[0]!, { patch: {} })
    assert.deepEqual(await fleet.run(), [0, 1])
    const [first, second, ...others] = fleet.hosts[1]!.searches
    assert.deepEqual([first, others], [OPENS, []])
    assert.ok(second! >= repairedAt && second! < fleet.turns[1]!.at)
  })

  it('C66: a timer takes no turn if the operator has patched its host while it was waiting', async () => {
    const fleet = new TimedFleet([{}])
    fleet.permitsAt = OPENS + 60_000
    fleet.alter = ({ peers }) => {
      if (fleet.now < OPENS + 30_000 || fleet.now >= fleet.permitsAt) return
      Object.assign(peers[0]!, { patch: { last: { state: 'working' } } })
      fleet.hosts[0]!.plan.result = 'nothing to do'
    }
    assert.deepEqual([await fleet.run(), fleet.hosts[0]!.report.run!.state], [[], 'done'])
  })

  it('C66: a step that its own reboot kills has not failed, and every other failure is recorded', async () => {
    const endWith = async (end: (host: Host) => unknown): Promise<unknown[]> => {
      const fleet = new TimedFleet([{}])
      const host = fleet.hosts[0]!
      host.record = { at: OPENS - 1, stage: 'rebooting' }
      host.patch = async () => {
        end(host)
        return 'failed'
      }
      await fleet.run()
      return [host.report.run!.state, host.failure]
    }
    const reboot = (host: Host, failure?: string) => Object.assign(host.record!, { at: host.now(), failure })
    assert.deepEqual(await endWith(reboot), ['done', undefined])
    assert.deepEqual(await endWith((host) => reboot(host, 'refused')), ['skipped', undefined])
    assert.deepEqual(await endWith(() => undefined), [
      'skipped',
      'the patch step has exited before it changed anything'
    ])
    const refuse = (): never => {
      throw new Refusal('HostFailed', 'its hook has refused', { fix: 'add --force' })
    }
    assert.deepEqual(await endWith(refuse), ['skipped', 'its hook has refused'])
  })

  it('C66: an aborted version is an unfinished roll-out only if some peers have installed it', () => {
    const status = calmStatus()
    status.head = { version: 2, hash: 'b' }
    status.log.push({ ...status.log[0]!, ...status.head, aborted: true })
    assert.equal(findServiceObstacle(status), undefined)
    status.peers[1]!.objects['IntSet']!.version = 2
    assert.equal(findServiceObstacle(status), 'the roll-out of version 2 is unfinished')
  })

  it('C66: no turn begins after the window, and a missed run is not caught up', async () => {
    const slow = new TimedFleet([{}])
    slow.permitsAt = OPENS + WINDOW_MS
    assert.deepEqual([await slow.run(), slow.hosts[0]!.report.run!.state], [[], 'skipped'])
    const late = new TimedFleet([{}])
    late.now = OPENS + WINDOW_MS
    assert.deepEqual([await late.run(), late.hosts[0]!.report.run], [[], undefined])
  })

  it('C66: a pause, a new version or --every never withdraws a request that is waiting', async () => {
    const { pauses } = new FakeFleet().status
    const changes = [
      (status: Status) => Object.assign(status, { pauses }),
      (status: Status) => {
        status.head = { version: 2, hash: 'b' }
        status.log.push({ ...status.log[0]!, ...status.head })
      },
      (_: Status, fleet: TimedFleet) => Object.assign(fleet.hosts[0]!, { timer: undefined })
    ]
    for (const change of changes) {
      const fleet = new TimedFleet([{}])
      fleet.permitsAt = OPENS + 60_000
      fleet.alter = (status) => fleet.now >= OPENS + 30_000 && change(status, fleet)
      assert.deepEqual(await fleet.run(), [])
    }
  })

  it('C66: a host whose result cannot be seen is not known to be fine', () => {
    assert.equal(findFleetObstacle(calmStatus()), undefined)
    const withOther = (change: object): string | undefined => {
      const status = calmStatus()
      Object.assign(status.peers[1]!, change)
      return findFleetObstacle(status)
    }
    assert.match(withOther({ missed: true })!, /cannot be reached/)
    const patching = { missed: true, patch: { last: { state: 'working' } } }
    const turn = { purpose: 'reboot', stage: 'working', since: Date.parse(calmStatus().at) / 1000 }
    assert.equal(withOther({ ...patching, turn }), undefined)
    assert.match(withOther({ ...patching, turn: { ...turn, since: 0 } })!, /cannot be reached/)
    assert.match(withOther({ patch: undefined })!, /not published its patches/)
    assert.equal(withOther({ patch: { last: { state: 'failed' } }, gone: true }), undefined, 'the host was removed')
    assert.match(
      findFleetObstacle({
        ...calmStatus(),
        rosters: [{ group: 'h', number: 1, members: ['x'], disputed: false, excluded: [] }]
      })!,
      /nothing is known/
    )
    assert.match(findFleetObstacle({ ...calmStatus(), tally: { ...calmStatus().tally, by: 'census' } })!, /too large/)
  })

  it('C66: the hold of another host is no obstacle, but a member that is down is one', () => {
    const status = calmStatus()
    status.pauses = [{ ...new FakeFleet().status.pauses[0]!, of: { peer: status.peers[1]!.peer } }]
    assert.equal(findFleetObstacle(status) ?? findServiceObstacle(status), undefined)
    status.peers[1]!.objects['IntSet']!.serving = false
    assert.match(findServiceObstacle(status)!, /IntSet does not serve/)
  })

  it('C66: in any fleet, the hosts go one at a time, and none begins after a failure', async () => {
    const plan = fc.record({
      group: fc.constantFrom('g', 'h'),
      isLeader: fc.boolean(),
      downloadMs: fc.integer({ min: 0, max: 12 }).map((seconds) => 1000 * seconds),
      result: fc.constantFrom(...Array(4).fill('patched'), 'failed', 'lost', 'no download', 'nothing to do')
    })
    const holds = async (plans: Plan[]): Promise<void> => {
      const fleet = new TimedFleet(plans)
      const patched = await fleet.run()
      for (const [index, { at }] of fleet.turns.slice(1).entries()) {
        assert.ok(at >= fleet.turns[index]!.at + PATCH_MS && at < OPENS + WINDOW_MS)
        assert.equal(plans[patched[index]!]!.result, 'patched')
      }
      if (patched.every((host) => plans[host]!.result === 'patched'))
        assert.equal(
          patched.length,
          plans.filter(({ result }) => ['patched', 'failed', 'lost'].includes(result!)).length
        )
    }
    await fc.assert(fc.property(fc.array(plan, { minLength: 2, maxLength: 5 }), holds), { seed: 1, numRuns: 40 })
  })

  it('the time of --every is read in UTC, in the usual spellings', () => {
    const read = ['Sun 03:00', 'sunday 3:00 utc', 'Fri..Mon 23:59', 'thu, mon 00:00', '4:30'].map(parseWeekly)
    assert.deepEqual(read, ['Sun 03:00', 'Sun 03:00', 'Sun,Mon,Fri,Sat 23:59', 'Mon,Thu 00:00', '04:30'])
    for (const text of ['Sun', 'Sun 24:00', 'Sonntag 03:00', 'Sun 03:00 CET', '0 3 * * 0', 'Mon..Fri..Sat 03:00'])
      assert.equal(parseWeekly(text), undefined, text)
    const night = { every: 'Sat 23:30', withinMs: 4 * 3_600_000 }
    assert.equal(findOpenWindow(night, OPENS), Date.parse('2030-01-05T23:30Z'))
    assert.equal(findNextWindow(night, OPENS), Date.parse('2030-01-12T23:30Z'))
  })
})
