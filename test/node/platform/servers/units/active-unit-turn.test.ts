/** A unit may be serving although its peer is down, so a command on its host gets no free turn (SPEC X35). */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { LOCAL_SYSTEM, type QueriedSystem } from '../../../../../node/base/os/system-query.ts'
import { type TurnWish, takeHostTurn } from '../../../../../node/cli/on-host/host-turn.ts'
import { ProcessRecords } from '../../../../../node/peer/processes/orphans.ts'
import { createDatabase, storeFile, TURN_FILES } from '../../../../../node/peer/store/data-directory.ts'
import { readRequest } from '../../../../../node/platform/hosts/turn-files.ts'
import { GRANTS_FILE } from '../../../../../node/platform/servers/root-agent/grants.ts'
import { describeActiveUnit } from '../../../../../node/platform/servers/units/active-units.ts'

const shows = (state: string, group = '/system.slice/db.service', tasks = '1', sub = 'any'): string =>
  `printf '%s\\n' ActiveState=${state} SubState=${sub} ControlGroup=${group} 'TasksCurrent=${tasks}'`
const STOPPED = shows('inactive', '', '[not set]')

describe('a turn on a host whose member counts as down', function () {
  this.timeout(60_000)
  let parent: string
  before(() => {
    parent = mkdtempSync(join(tmpdir(), 'upstart-turn-'))
  })
  after(() => rmSync(parent, { recursive: true }))
  const makeDirectory = (): string => mkdtempSync(join(parent, 'host-'))

  /** @param script stands for systemctl */
  function makeSystem(script: string, grants = '{"db.service":{"packages":[]}}'): QueriedSystem {
    const root = makeDirectory()
    mkdirSync(join(root, 'etc'))
    writeFileSync(join(root, GRANTS_FILE), grants)
    return { root, query: () => LOCAL_SYSTEM.query(['sh', '-c', script]) }
  }

  /** Returns the basis of the turn, or why there is none. A peer that `grants` does so because its member is down. */
  async function take(peer: 'grants' | 'has left' | 'unseen', changes: Partial<TurnWish> = {}): Promise<string> {
    const { data = makeDirectory() } = changes
    const waiting = (): void => {
      const { id } = readRequest(data)!
      const report = peer === 'grants' ? { held: { id, basis: 'down' } } : { isAway: true }
      if (peer !== 'unseen') writeFileSync(join(data, TURN_FILES.report), JSON.stringify({ seen: id, ...report }))
    }
    const turn = await takeHostTurn({
      ...{ data, purpose: 'maintenance', note: '', unlessLeader: false, isForced: false, waitMs: 50_000, waiting },
      system: makeSystem(shows('active')),
      ...changes
    })
    if ('basis' in turn) turn.end()
    assert.equal(readRequest(data), undefined)
    return 'basis' in turn ? turn.basis : turn.reason
  }

  it('X35: is refused while the unit is active, whether the peer is down, has left or cannot probe the server', async () => {
    const [withoutPeer, withPeer, left] = await Promise.all([take('unseen'), take('grants'), take('has left')])
    assert.match(withoutPeer, /^db\.service is running, but its peer is not/)
    assert.match(withPeer, /^db\.service is running, but the peer does not see it as a ready member/)
    assert.match(left, /^db\.service is running, but its peer has left/)
  })

  it('X35: is granted if the unit is down, if the command is forced, or if the work leaves the unit running', async () => {
    const cases: Partial<TurnWish>[] = [
      { system: makeSystem(STOPPED) },
      { isForced: true },
      { isPeerOnly: true },
      { purpose: 'backup' }
    ]
    for (const changes of cases) assert.equal(await take('grants', changes), 'down')
  })

  it('X35: a unit is down only if its control group is empty', () => {
    for (const script of [STOPPED, shows('failed', '/db', '0'), shows('activating', '', '', 'auto-restart')])
      assert.equal(describeActiveUnit(makeSystem(script)), undefined, script)
    const states = ['activating', 'deactivating', 'inactive', 'failed'].map((state) => shows(state))
    for (const script of [...states, shows('inactive', '/db', '[not set]'), shows('active', '', '0')])
      assert.equal(describeActiveUnit(makeSystem(script)), 'db.service is running', script)
  })

  it('X35: a unit counts as running if its state or the list of units cannot be read', () => {
    const unreadable = makeSystem(STOPPED)
    rmSync(join(unreadable.root, GRANTS_FILE))
    assert.equal(describeActiveUnit(unreadable), undefined)
    mkdirSync(join(unreadable.root, GRANTS_FILE))
    const systems = [
      unreadable,
      ...['{"db.service":{},}', '', '[]', 'null'].map((grants) => makeSystem(STOPPED, grants)),
      ...[`${STOPPED}; exit 1`, 'true', 'kill $$'].map((script) => makeSystem(script)),
      { ...makeSystem(STOPPED), query: () => LOCAL_SYSTEM.query([join(parent, 'missing')]) }
    ]
    for (const system of systems) assert.match(describeActiveUnit(system)!, /may be running/)
  })

  it('X24: a peer that cannot be seen is down only if its lock is free and its services have exited @long', async () => {
    const makePeer = (): string => {
      const data = makeDirectory()
      createDatabase(data)
      return data
    }
    const free = makePeer()
    const damaged = makePeer()
    const locked = makePeer()
    const survived = makePeer()
    writeFileSync(storeFile(damaged), 'damaged'.repeat(1000))
    const unreadable = makeDirectory()
    symlinkSync(storeFile(free), storeFile(unreadable))
    // The search for the peer skips this process, just as it skips one that it may not inspect.
    using store = new DatabaseSync(storeFile(locked))
    store.exec('BEGIN EXCLUSIVE')
    using server = spawn('sleep', ['60'])
    await new ProcessRecords(join(survived, 'host/processes')).add(server.pid!)
    const takeIn = (data: string): Promise<string> => take('unseen', { data, system: makeSystem(STOPPED) })
    const results = await Promise.all([free, damaged, locked, survived].map(takeIn))
    assert.deepEqual(results.slice(0, 2), ['down', 'down'])
    assert.match(results[2]!, /is running, but does not respond/)
    assert.match(results[3]!, /^a service .* is running, but its peer is not/)
    assert.match(await takeIn(unreadable), /^the peer may be running/)
  })
})
