/** The order and the failures of `host patch`, with stand-ins for the hosts. `scripts/hosts` uses real ones. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { patchHosts } from '../../../../node/cli/fleet/host-patch.ts'
import { HostSetup } from '../../../../node/cli/fleet/host-setup.ts'
import { onAllHosts } from '../../../../node/cli/fleet/host-turns.ts'
import { Steps } from '../../../../node/cli/fleet/steps.ts'
import { RemoteHost } from '../../../../node/fleet/remote-host.ts'
import { RemotePatch } from '../../../../node/fleet/remote-patch.ts'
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
    otherUnits: []
  },
  job: { hasApt: true, hasPatcher: true, isRunning: false, hasBooted: true, log: 'dpkg: error' },
  stage: 'rebooting',
  result: undefined as object | undefined,
  isReady: true,
  isServing: true,
  isEnabled: true,
  lostConnections: 0,
  turn: undefined as object | undefined
})
type Name = 'a' | 'b' | 'c'
let hosts: Record<Name, ReturnType<typeof newHost>>
let events: string[]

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
function start(name: Name, id: string, flags: string[], owned: string[]): void {
  const host = hosts[name]
  assert.deepEqual(owned, ['db=server', 'db=added'])
  const isPostponed = name === 'a' && flags.includes('--unless-leader')
  Object.assign(host.job, { id, turn: isPostponed ? { outcome: 'leader' } : host.result })
  if (isPostponed) return
  events.push(`patch ${name}`)
  Object.assign(host.job, { progress: { stage: host.stage, installed: ['libssl3'], restarted: [] } })
  Object.assign(host.survey, { updates: [], isInterrupted: host.stage === 'installing' })
  host.isServing = host.isReady
  host.turn = host.isReady ? undefined : { stage: 'recovering' }
  if (host.lostConnections > 0) throw new Refusal('Unreachable', 'the connection was lost')
}

function run(options = {}) {
  events = []
  const listed = Object.keys(hosts).map((name) => ({ name, ssh: name, group: 'db', address: name }))
  const context = { hosts: listed, removedHosts: [], addresses: [] }
  return patchHosts({ terminal: { error: () => undefined }, context } as never, [], {
    root: '',
    for: 60_000,
    reboot: true,
    ...options
  })
}

describe('host patch', () => {
  beforeEach(() => {
    hosts = { a: newHost(), b: newHost(), c: newHost() }
    replace(Steps.prototype, { connected: (_, _peers, use: (one: object) => unknown) => use(connection) })
    replace(HostSetup.prototype, {
      inspectListed: (_, { name }: { name: Name }) => ({ isActive: true, isEnabled: hosts[name].isEnabled }),
      statusOf: (_, { name }: { name: Name }) => ({
        objects: { Db: { version: 2, serving: hosts[name].isServing } },
        peers: [{ self: true, turn: hosts[name].turn }]
      })
    })
    replace(RemoteHost.prototype, {
      maintain: (name) => {
        events.push(`wait ${name}`)
        return { outcome: hosts[name].isReady ? 'done' : 'waits for you', reason: 'Db crashes' }
      }
    })
    replace(RemotePatch.prototype, {
      start,
      survey: (name) => hosts[name].survey,
      download: (name) => events.push(`download ${name}`),
      readJob: (name, isAwaited) => {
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

  it('a host without apt, or with an earlier release, is refused before any host changes', async () => {
    hosts.c.job.hasPatcher = false
    await assert.rejects(run(), /upstart host update/)
    hosts.c.isEnabled = false
    await assert.rejects(run(), /would not start after a reboot/)
    hosts.c.job.hasApt = false
    await assert.rejects(run(), /c does not have apt.*upstart maintain/)
    assert.deepEqual(events, [])
  })
})

describe('work on all hosts', () => {
  it('runs at once, and reports a failure only when the other hosts have finished', async () => {
    const [failed, finished] = [Promise.withResolvers(), [] as unknown[]]
    const work = async (name: string) => {
      if (name === 'slow') return finished.push(await failed.promise)
      setImmediate(failed.resolve, 'slow')
      throw new Error('no space')
    }
    await assert.rejects(onAllHosts(['slow', 'full'], work), /no space/)
    assert.deepEqual(finished, ['slow'])
  })
})
