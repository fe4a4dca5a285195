/**
 * The peer that took a version dies before it has passed the code on (SPEC B11, B12). Its upload hours keep it from passing the
 * code on, so no test depends on a race. Each test depends on those before it.
 */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { until } from '../../../../harness/fleet.ts'
import { type Host, ReleaseFleet } from '../../../../harness/release-fleet.ts'
import { inProcess } from '../../in-process.ts'

const BOUND_MS = 300_000
const CONTINUES = [0, 5, 6]

/** Returns upload hours that begin half a day from now. */
function hoursFarAway(): string {
  const hour = String((new Date().getUTCHours() + 12) % 24).padStart(2, '0')
  return `${hour}:00-${hour}:30 UTC`
}

describe('code that only a dead peer has', function () {
  this.timeout(900_000)
  let fleet: ReleaseFleet
  let receiver: Host

  const signed = (...args: string[]): string[] => [...args, '--sign', fleet.path('me')]
  const atReceiver = (): string[] => ['--peer', receiver.addresses[0]!]

  async function startReceiver(): Promise<void> {
    receiver = await fleet.startHost('receiver', { keep: '1h', flags: ['--upload-hours', hoursFarAway()] })
    const isConnected = async () =>
      (await fleet.status()).peers.some((one) => one.peer === receiver.peer && one.connected)
    await until('the receiver is connected', isConnected, BOUND_MS)
  }

  async function untilRuns(host: Host, object: string, version: number): Promise<void> {
    const find = async () => (await fleet.status()).peers.find(({ peer }) => peer === host.peer)?.objects[object]
    const runs = async () => (await find().then((one) => one?.version === version && one.serving)) === true
    await until(`${host.name} runs version ${version}`, runs, BOUND_MS, find)
  }

  async function killReceiver(): Promise<void> {
    await fleet.live.processes.stop(receiver)
    const isMissed = async () => (await fleet.status()).peers.some((one) => one.peer === receiver.peer && one.missed)
    await until('the receiver is missed', isMissed, BOUND_MS)
  }

  /** Deploys a version that the receiver installs, and whose code it takes with it. */
  async function strand(object: string, version: number, directory: string, ...args: string[]): Promise<void> {
    await fleet.upstart(signed('deploy', ...args, ...atReceiver(), '--for', '1ms'), directory, CONTINUES)
    await untilRuns(receiver, object, version)
    await killReceiver()
  }

  const deploy = (directory: string, ...args: string[]) =>
    fleet.upstart(signed('deploy', ...args, '--for', '1ms'), directory, CONTINUES)

  before(async () => {
    fleet = await ReleaseFleet.start({ UPSTART_TEST_SPEED: '10' })
    await startReceiver()
    fleet.commit(1, true)
    await deploy(fleet.app.directory)
    for (const host of [fleet.first, receiver]) await untilRuns(host, 'Shop', 1)
  })
  after(() => fleet.close())

  it('B12: the status advises deploying, and the same commit is sent again under its number', async () => {
    fleet.commit(2, true)
    await strand('Shop', 2, fleet.app.directory)
    const find = async () => (await fleet.status()).fleetProblems!.find(({ kind }) => kind === 'lost-bundle')
    await until('the loss is reported', async () => (await find()) !== undefined, BOUND_MS)
    const commandsIn = (remedy: any[]) => remedy.flatMap(({ steps }) => steps.map((one: any) => one.command?.argv[1]))
    assert.deepEqual(commandsIn([...(await find())!.remedy!]), ['deploy', undefined])
    const { error } = await fleet.upstart(signed('undo', '--restore-data'), fleet.app.directory, [1])
    assert.deepEqual([error.name, commandsIn(error.remedy)], ['CodeUnavailable', ['deploy', undefined]])
    // A plain rollback needs only the code of its target. Without a key it is written, but not sent.
    const unsigned = await fleet.upstart(['undo', '-o', fleet.path('undo.upgrade')], fleet.app.directory)
    assert.partialDeepStrictEqual(unsigned, { target: 1, injected: false })
    assert.equal((await deploy(fleet.app.directory)).version, 2)
    await fleet.untilServes(fleet.first, 2)
    await startReceiver()
  })

  it('B12: a checkout without the commit supersedes the version, and the returning host goes forward on its data', async () => {
    fleet.commit(3, true)
    await strand('Shop', 3, fleet.app.directory)
    fleet.app.git('reset', '--hard', 'HEAD~')
    fleet.commit(4, true)
    assert.equal((await deploy(fleet.app.directory)).version, 4)
    await fleet.untilServes(fleet.first, 4)
    assert.equal((await fleet.status()).log.at(-1)!.rollback, true)
    await startReceiver()
    await fleet.untilServes(receiver, 4)
    assert.deepEqual([await fleet.ask(fleet.first), await fleet.ask(receiver)], ['4:1,2,4', '4:1,2,3,4'])
  })

  it('B11: deploy sends the code to another peer if the first one dies, and ends there', async () => {
    await untilRuns(receiver, 'Shop', 4)
    fleet.commit(5)
    const args = signed('deploy', '--root', fleet.path('root.json'), ...atReceiver(), '--for', '10m')
    const ended = inProcess(fleet.app.directory, args, 'upstart')
    await fleet.untilServes(receiver, 5)
    await fleet.live.processes.stop(receiver)
    await fleet.untilServes(fleet.first, 5)
    await startReceiver()
    const { code, error, out } = await ended
    assert.ok(CONTINUES.includes(code), error + out)
    assert.match(error, /stopped responding, so the rest of version 5 was sent to /)
  })

  describe('of numbered versions', () => {
    /** The number of the first version of the class. */
    let first: number
    before(async () => {
      first = (await fleet.status()).head.version + 1
    })

    /** Writes a version of a class whose method returns the number of that version. */
    function write(version: number): void {
      const directory = fleet.path(`counter/v${version}`)
      const succession = version === first ? 'new: true' : "past: 'subtype', rehearse: 'none'"
      mkdirSync(directory, { recursive: true })
      writeFileSync(fleet.path('package.json'), '{ "type": "module" }')
      writeFileSync(
        `${directory}/counter.ts`,
        `export default class Counter {
  static methods = { get: 'observer' } as const
  get(): number { return 0 }
  readonly version = ${version}
}`
      )
      writeFileSync(
        `${directory}/upgrade.ts`,
        `import { defineUpgrade, immediately } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'counter', classes: {
  Counter: { object: './counter.ts', ${succession}, schedule: { when: immediately(), constraints: [] } } } })`
      )
    }

    const QUICK = ['--no-undo', '--effort', 'short']

    it('B12: the sources of the version are enough to send it again', async () => {
      write(first)
      await deploy(fleet.directory, 'counter', ...QUICK)
      for (const host of [fleet.first, receiver]) await untilRuns(host, 'Counter', first)
      write(first + 1)
      await strand('Counter', first + 1, fleet.directory, 'counter', ...QUICK)
      rmSync(fleet.path(`counter/v${first + 1}.upgrade`))
      write(first + 2)
      await deploy(fleet.directory, 'counter', ...QUICK)
      await untilRuns(fleet.first, 'Counter', first + 2)
      await startReceiver()
      await untilRuns(receiver, 'Counter', first + 2)
    })

    it('B12: without its sources, init --running generates a replacement', async () => {
      // The generated version has the default schedule, which needs a roster.
      for (const { name, peer } of [fleet.first, receiver])
        await fleet.upstart(signed('roster', '--group', name, '--members', peer))
      write(first + 3)
      await strand('Counter', first + 3, fleet.directory, 'counter', ...QUICK)
      for (const name of [`v${first + 3}`, `v${first + 3}.upgrade`])
        rmSync(fleet.path(`counter/${name}`), { recursive: true })
      const { replaces } = await fleet.upstart(['init', 'counter', '--running'])
      assert.deepEqual(replaces, [first + 3])
      await deploy(fleet.directory, 'counter')
      await untilRuns(fleet.first, 'Counter', first + 4)
      await startReceiver()
      await untilRuns(receiver, 'Counter', first + 4)
    })
  })
})

describe('a service whose only host has died with the code of all releases', function () {
  this.timeout(900_000)
  let fleet: ReleaseFleet
  before(async () => {
    fleet = await ReleaseFleet.start({ UPSTART_TEST_SPEED: '10' })
  })
  after(() => fleet.close())

  it('B12: a new host starts the next release, and the returning host goes forward on its data', async () => {
    const deploy = (...args: string[]) =>
      fleet.upstart(['deploy', ...args, '--for', '1ms', '--sign', fleet.path('me')], fleet.app.directory, CONTINUES)
    const isMissed = (peer: string, missed: boolean) => async () =>
      (await fleet.status()).peers.some((one) => one.peer === peer && one.missed === missed)
    // Upload hours do not apply to a new host, so the holder gets a rate at which it needs ten minutes for a release.
    const holder = await fleet.startHost('holder', { keep: '1h', flags: ['--upload-limit', '1'] })
    fleet.app.commit('Add a large file', { 'noise.txt': randomBytes(600_000).toString('base64') })
    await until('the holder is known', isMissed(holder.peer, false), BOUND_MS)
    for (const release of [1, 2]) {
      fleet.commit(release, true)
      await deploy('--peer', holder.addresses[0]!)
      await fleet.untilServes(holder, release)
    }
    await fleet.live.processes.stop(holder)
    await until('the holder is missed', isMissed(holder.peer, true), BOUND_MS)

    // An immediate schedule would let the new host choose this release anyway.
    fleet.settings = fleet.settings.replace('when: immediately', 'when: { gradual: { over: 10s } }')
    fleet.commit(3, true)
    assert.equal((await deploy()).version, 3)
    await fleet.untilServes(fleet.first, 3)
    const returned = await fleet.startHost('holder', { keep: '1h' })
    await fleet.untilServes(returned, 3)
    assert.deepEqual([await fleet.ask(fleet.first), await fleet.ask(returned)], ['3:3', '3:1,2,3'])
  })
})
