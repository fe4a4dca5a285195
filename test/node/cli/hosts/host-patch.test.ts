/** The order and the failures of `host patch`, with stand-ins for the hosts. `scripts/hosts` uses real ones. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Steps } from '../../../../node/cli/fleet/steps.ts'
import { patchHosts } from '../../../../node/cli/hosts/host-patch.ts'
import { HostSetup } from '../../../../node/cli/hosts/host-setup.ts'
import { onAllHosts } from '../../../../node/cli/hosts/host-turns.ts'
import { RemoteHost } from '../../../../node/platform/hosts/remote-host.ts'
import { type JobInit, RemotePatch } from '../../../../node/platform/hosts/remote-patch.ts'
import { Refusal } from '../../../../src/errors.ts'

const UPDATE = { name: 'libssl3', from: '1', to: '2' }
const RECIPES = [['dropped'], ['server'], ['aborted'], ['server', 'added']]
const connection = {
  status: async () => ({
    log: RECIPES.map((_, at) => ({ hash: at, version: at + 1, aborted: at === 2 })),
    peers: [{ objects: { Db: { version: 2 } } }]
  }),
  upgrade: async (at: number) => {
    const constraints = [
      { kind: 'unit', name: 'db', packages: Object.fromEntries(RECIPES[at]!.map((name) => [name, '1'])) }
    ]
    return { envelope: { content: { classes: [{ to: 'Db', schedule: { constraints } }] } } }
  }
}

const newHost = () => ({
  survey: {
    updates: [UPDATE],
    forRecipes: [UPDATE],
    keptBack: [],
    isInterrupted: false,
    rebootNeed: null as string | null,
    replaced: {},
    otherUnits: [],
    failedUnits: [] as string[]
  },
  job: { hasApt: true, isRunning: false, hasBooted: true, log: 'dpkg: error' },
  stage: 'rebooting',
  result: undefined as object | undefined,
  isReady: true,
  isServing: true,
  isEnabled: true,
  lostConnections: 0,
  turn: undefined as object | undefined,
  report: undefined as object | undefined,
  /** The step that fails because of a dead repository, and how many surveys find apt locked. */
  failing: '',
  locks: 0,
  isGone: false,
  given: undefined as JobInit | undefined
})
type Name = 'a' | 'b' | 'c'
let hosts: Record<Name, ReturnType<typeof newHost>>
let events: string[]
let said: string

function replace(prototype: object, methods: Record<string, (name: Name, ...args: never[]) => unknown>): void {
  for (const [method, act] of Object.entries(methods))
    mock.method(
      prototype as Record<string, () => unknown>,
      method,
      async function (this: RemotePatch, ...args: never[]) {
        return act(this.ssh?.destination as Name, ...args)
      }
    )
}

/** The host `a` runs the leader. */
function start(name: Name, init: JobInit): void {
  const { id, turnFlags: flags, owned } = init
  const host = hosts[name]
  host.given = init
  assert.deepEqual(owned, ['db=server', 'db=added'])
  const isPostponed = name === 'a' && flags.includes('--unless-leader')
  Object.assign(host.job, { id, turn: isPostponed ? { outcome: 'leader', service: 'Db' } : host.result })
  if (isPostponed || Object.values(hosts).some(({ isGone }) => isGone)) return
  events.push(`patch ${name}`)
  Object.assign(host.job, { progress: { stage: host.stage, installed: ['libssl3'], restarted: [] } })
  Object.assign(host.survey, { updates: [], isInterrupted: host.stage === 'installing' })
  if (host.isReady && init.flags.includes('--start-failed')) host.survey.failedUnits = []
  host.isServing = host.isReady
  host.turn = host.isReady ? undefined : { stage: 'recovering' }
  if (host.lostConnections > 0) throw new Refusal('Unreachable', 'the connection was lost')
}

function run(options = {}, names: Name[] = []) {
  events = []
  said = ''
  const listed = Object.keys(hosts).map((name) => ({ name, ssh: name, group: 'db', address: name }))
  const context = { hosts: listed, removedHosts: [], addresses: [] }
  return patchHosts({ terminal: { error: (text: string) => (said += text) }, context } as never, names, {
    root: '',
    for: 60_000,
    reboot: true,
    ...options
  })
}

describe('host patch', () => {
  beforeEach(() => {
    hosts = { a: newHost(), b: newHost(), c: newHost() }
    replace(HostSetup.prototype, {
      inspectListed: (_, { name }: { name: Name }) => ({ isActive: true, isEnabled: hosts[name].isEnabled })
    })
    replace(Steps.prototype, {
      connected: (_, _peers, use: (one: object) => unknown) => use(connection),
      statusAt: (_, [name]: [Name]) => {
        if (hosts[name].isGone) return new Refusal('Unreachable', 'no response')
        const peers = Object.entries(hosts).map(([peer, { turn, report, isGone }]) => ({
          ...{ peer, name: peer, self: peer === name, missed: isGone, gone: false },
          ...{ objects: {}, turn, patch: report }
        }))
        const rosters = [{ group: 'db', members: Object.keys(hosts) }]
        return { peer: name, objects: { Db: { version: 2, serving: hosts[name].isServing } }, peers, rosters }
      }
    })
    replace(RemoteHost.prototype, {
      maintain: (name) => {
        events.push(`wait ${name}`)
        return { outcome: hosts[name].isReady ? 'done' : 'waits for you', reason: 'Db crashes' }
      }
    })
    replace(RemotePatch.prototype, {
      start,
      survey: (name) => {
        if (hosts[name].failing === 'survey') throw new Refusal('HostFailed', 'no repository')
        return hosts[name].locks-- > 0 ? { lockHolder: 'apt (process 7)' } : hosts[name].survey
      },
      download: (name) => {
        if (hosts[name].failing === 'download') throw new Refusal('HostFailed', 'no repository')
        return [events.push(`download ${name}`)]
      },
      setTimer: (name, timer) => {
        if (hosts[name].isGone) throw new Refusal('Unreachable', 'no route')
        events.push(`${name} ${JSON.stringify(timer)}`)
      },
      readJob: (name, isAwaited) => {
        if (hosts[name].isGone) throw new Refusal('Unreachable', 'no route')
        if (isAwaited && hosts[name].lostConnections-- > 0) throw new Refusal('Unreachable', 'the connection was lost')
        return hosts[name].job
      }
    })
  })
  afterEach(() => mock.restoreAll())

  it('downloads first, patches the leader last, outlasts a lost connection, and then has nothing to do', async () => {
    assert.match(
      (await run({ dryRun: true })).text,
      /^a, b, c: 1 update\n {2}libssl3 .*left to their recipe.*--latest/s
    )
    assert.deepEqual(events, [])
    hosts.b.lostConnections = 1
    assert.match((await run()).text, /^a is patched: it installed 1 package and rebooted\n/)
    assert.equal(events.join(), 'download a,download b,download c,patch b,wait b,patch c,wait c,patch a,wait a')
    assert.match((await run()).text, /^a had nothing to do\n/)
    assert.deepEqual(events, [])
  })

  it('a failure names the state of each host, and the next run begins with that host', async () => {
    hosts.c.stage = 'installing'
    await assert.rejects(run(), /not patched: a; patched: b; partly patched: c.*went down while it was installing/)
    await assert.rejects(run(), /partly patched: c/)
    assert.equal(events.join(), 'download a,patch c')
    hosts.c.stage = 'done'
    await run()
    assert.equal(events.join(), 'download a,patch c,wait c,patch a,wait a')
  })

  it('P10: a host that has lost its permit ends the command, although its steps have succeeded', async () => {
    hosts.b.result = { outcome: 'failed', exitCode: 0, reason: 'it lost its permit' }
    await assert.rejects(run(), /not patched: a, c; patched: b.*b: it lost its permit/)
    hosts.c.result = { outcome: 'failed', exitCode: 143, reason: 'this host is rebooting' }
    assert.match((await run()).text, /c is patched/)
  })

  it('an update that breaks a service does not spread when the command is run again', async () => {
    hosts.b.isReady = false
    await assert.rejects(run(), /not patched: a, c; not ready: b.*Db crashes/)
    await assert.rejects(run(), /not patched: a, c; not ready: b/)
    hosts.b.survey.updates = [UPDATE]
    await assert.rejects(run({ force: true }), /not patched: a, c; not ready: b/)
  })

  it('hosts that are down are all patched before any is awaited, and before the healthy ones', async () => {
    hosts.b.isServing = hosts.c.isServing = false
    await run()
    assert.equal(events.slice(3).join(), 'patch b,patch c,wait b,wait c,patch a,wait a')
  })

  it('a reboot into the old kernel is a failure, and --no-reboot only reports the need', async () => {
    hosts.b.survey.rebootNeed = 'of the kernel'
    await assert.rejects(run(), /b has rebooted, and still needs a reboot/)
    assert.match((await run({ reboot: false })).text, /b had nothing to do.*note: b: a reboot is still needed/s)
  })

  it('says whose leader a host has, and tells each turn which hosts are done', async () => {
    hosts.c.survey.updates = []
    await run()
    assert.match(said, /a: postponed, because it has the leader of Db/)
    assert.deepEqual([hosts.b.given!.done, hosts.a.given!.done], [['c'], ['b', 'c']])
  })

  for (const failing of ['survey', 'download'])
    it(`a dead repository in the ${failing} of one host fails the command, but the other hosts are patched`, async () => {
      hosts.b.failing = failing
      const { text, failed } = await run()
      assert.match(text, /^a is patched.*\nb was not changed, because no repository\nc is patched/)
      assert.equal(failed, true)
    })

  it('C65: a host whose last patch has failed goes first, even if it has nothing to install', async () => {
    hosts.c.report = { last: { state: 'failed' } }
    hosts.c.survey.updates = []
    hosts.c.failing = 'survey'
    await assert.rejects(run(), /c has to be repaired before any other host/)
    await run({ dryRun: true }, ['b'])
    assert.match(said, /warning: the last patch of c has failed/)
    hosts.c.failing = ''
    await run()
    assert.deepEqual([events[2], hosts.c.given!.flags], ['patch c', ['--reboot', '--resume']])
  })

  it('C65: a failed unit is started even if nothing is to be installed, and is not awaited if it fails again', async () => {
    Object.assign(hosts.b, { isServing: false, isReady: false })
    Object.assign(hosts.b.survey, { updates: [], failedUnits: ['db.service'] })
    hosts.c.survey.failedUnits = ['unrelated.service']
    assert.match((await run({ dryRun: true })).text, /b: 0 updates\n {2}db.service has failed, and has to be started/)
    await assert.rejects(run(), /db.service had failed on b before, and still does not start/)
    assert.deepEqual(events.slice(2), ['patch b'])
    hosts.b.isReady = true
    await run()
    assert.deepEqual([hosts.b.given!.flags, hosts.c.given!.flags], [['--reboot', '--start-failed'], ['--reboot']])
  })

  it('names the holder of the lock of apt while it waits', async () => {
    hosts.b.locks = 1
    await run()
    assert.match(said, /b waits for apt \(process 7\), which holds the lock of apt/)
  })

  it('while a member is gone, it says why no other may stop, and never suggests --force', async () => {
    hosts.c.isGone = true
    await assert.rejects(run(), /c is down, and no other member of group db may stop.*upstart host remove c --failed/)
    hosts.b.result = { outcome: 'time is over', reason: 'c is down' }
    const { message } = await run({}, ['b']).catch((error) => error)
    assert.match(said, /b: waiting for its turn, because c …c cannot be reached/)
    assert.match(message, /b was not stopped.*bring c back/)
    assert.doesNotMatch(message, /--force/)
  })

  it('C66: --every installs a timer with the options on each host, and patches nothing', async () => {
    const { text } = await run({ every: 'sun 3:00', security: true, reboot: false })
    assert.match(text, /^a, b, c: patched every Sun 03:00 UTC within 2h, with security updates only, without reboots/)
    const timer = '{"every":"Sun 03:00","withinMs":7200000,"isSecurity":true,"mayReboot":false}'
    assert.deepEqual(events, [`a ${timer}`, `b ${timer}`, `c ${timer}`])
    hosts.a.isGone = true
    assert.deepEqual([(await run({ every: 'never' })).failed, ...events], [true, 'b null', 'c null'])
  })

  it('C66: a wrong time, window or combination is refused before any host changes', async () => {
    const every = 'Sun 03:00'
    for (const options of [
      { every: 'Sun' },
      { every, within: 1 },
      { within: 1 },
      { every, force: true },
      { every, dryRun: true }
    ])
      await assert.rejects(run(options), { code: 'Usage' })
    await assert.rejects(run({ every: 'Sun' }, ['03:00' as Name]), /in quotes/)
    assert.deepEqual(events, [])
  })

  it('a host without apt, or whose peer is disabled, is refused before any host changes', async () => {
    hosts.c.isEnabled = false
    await assert.rejects(run(), /would not start after a reboot/)
    hosts.c.job.hasApt = false
    await assert.rejects(run(), /c does not have apt.*upstart maintain/)
    assert.deepEqual(events, [])
  })
})

describe('work on all hosts', () => {
  it('runs at once, and reports a failure only when the other hosts have finished', async () => {
    const failed = Promise.withResolvers()
    const finished = [] as unknown[]
    const work = async (name: string) => {
      if (name === 'slow') return finished.push(await failed.promise)
      setImmediate(failed.resolve, 'slow')
      throw new Error('no space')
    }
    await assert.rejects(onAllHosts(['slow', 'full'], work), /no space/)
    assert.deepEqual(finished, ['slow'])
  })
})
