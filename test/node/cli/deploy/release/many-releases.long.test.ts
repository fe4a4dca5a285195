/** Hosts that return after older code is gone (SPEC L26, B1, B2). In each suite, a test depends on those before it. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../../harness/fleet.ts'
import { type Host, ReleaseFleet, SERVICE, serverText } from '../../../../harness/release-fleet.ts'
import { inProcess } from '../../in-process.ts'

const MISSED = 20
const BOUND_MS = 300_000
const SUBTYPE = "past: 'subtype', rehearse: 'none',"
const ENVIRONMENT = { UPSTART_TEST_SPEED: '10' }

interface Numbered {
  name?: string
  /** Further fields of the class upgrade. */
  fields?: string
  when?: 'immediately' | 'manual'
}

function defineNumbered(version: number, { name = SERVICE, fields = SUBTYPE, when = 'immediately' }: Numbered) {
  return `import { defineUpgrade, ${when} } from 'upstart-peer'
export default defineUpgrade({
  version: ${version},
  description: 'release ${version}',
  classes: {
    ${name}: {
      object: { command: ['node', 'server.cjs'], directory: './service', listen: 'port', http: true },
      ${fields}
      schedule: { when: ${when}(), constraints: [] }
    }
  }
})
`
}

describe('old code that is gone', function () {
  this.timeout(1_200_000)
  let fleet: ReleaseFleet
  let late: Host
  let version: number

  function useNewFleet(): void {
    before(async () => {
      fleet = await ReleaseFleet.start(ENVIRONMENT, ['--keep-releases', '0'])
      version = 0
    })
    after(() => fleet.close())
  }

  const signed = (...args: string[]): string[] => [...args, '--sign', fleet.path('me')]

  /** A host that is down or held would keep `deploy` waiting, so the tests wait for each host themselves. */
  async function deploy(directory: string, ...args: string[]): Promise<void> {
    await fleet.upstart(signed('deploy', ...args, '--for', '1ms'), directory, [0, 5, 6])
  }

  async function release(): Promise<void> {
    version += 1
    fleet.commit(version, true)
    await deploy(fleet.app.directory)
    await fleet.untilServes(fleet.first, version)
  }

  async function deployNumbered(numbered: Numbered = {}): Promise<void> {
    version += 1
    const directory = fleet.path(`numbered/v${version}`)
    mkdirSync(join(directory, 'service'), { recursive: true })
    writeFileSync(join(directory, 'upgrade.ts'), defineNumbered(version, numbered))
    writeFileSync(join(directory, 'service/server.cjs'), serverText(version))
    await deploy(fleet.directory, directory, '--no-undo')
  }

  /** Peers delete no old code until they have learned that all known peers can do without it. */
  async function stopWhenKnown(host: Host): Promise<void> {
    const isKnown = async () => (await fleet.status()).peers.some((one) => one.peer === host.peer && one.waits)
    await until('its release is known', isKnown, BOUND_MS)
    await fleet.stop(host)
  }

  async function untilDeleted(host: Host, versions: readonly number[]): Promise<void> {
    const isDeleted = async () => (await fleet.listStored(host)).every((one) => !versions.includes(one))
    await until(`${host.name} deletes ${versions}`, isDeleted, BOUND_MS, () => fleet.listStored(host))
  }

  /** Waits for a problem, and returns the first command of each option of its remedy. */
  async function awaitRemedy(kind: string): Promise<string[][]> {
    const find = async () => (await fleet.status()).fleetProblems!.find((one) => one.kind === kind)
    const explain = async () => (await fleet.status()).peers.map(({ objects }) => objects)
    await until(`${kind} is reported`, async () => (await find()) !== undefined, BOUND_MS, explain)
    return (await find())!.remedy!.flatMap(({ steps }) => (steps[0]!.command ? [steps[0]!.command.argv.slice(1)] : []))
  }

  async function restartLate(): Promise<void> {
    await fleet.stop(late)
    late = await fleet.startHost('late')
  }

  describe('of a service file', () => {
    useNewFleet()

    it('L26: a host that has missed 20 deleted releases runs only the newest migration', async () => {
      late = await fleet.startHost('late')
      await release()
      await fleet.untilServes(late, 1)
      await stopWhenKnown(late)
      await release()
      await fleet.injectCopies(MISSED - 1)
      version += MISSED - 1
      await release()
      await release()
      const missed = Array.from({ length: MISSED }, (_, at) => at + 2)
      // A host keeps the code of its earlier states.
      assert.equal((await inProcess(fleet.directory, ['discard', SERVICE, '--data', 'first'], 'upstart')).code, 0)
      await untilDeleted(fleet.first, missed)
      await restartLate()
      await fleet.untilServes(late, version)
      assert.equal(await fleet.ask(late), `${version}:1,${version}`)
    })
  })

  describe('of numbered versions', () => {
    useNewFleet()

    async function restartFirst(keep: string): Promise<void> {
      await fleet.stop(fleet.first)
      fleet.first = await fleet.startHost('first', { keep })
    }

    it('B1: a hand-written migration is not skipped, and the remedy for its lost bundle works', async () => {
      late = await fleet.startHost('late')
      await deployNumbered({ fields: '' })
      await fleet.untilServes(late, 1)
      await stopWhenKnown(late)
      const script = 'echo written > "$UPSTART_NEW_STATE/migrations.txt"'
      await deployNumbered({ fields: `${SUBTYPE} transform: { command: ['sh', '-c', '${script}'] },` })
      await deployNumbered()
      await fleet.untilServes(fleet.first, 3)
      await fleet.upstart(signed('forget', '2', '--force'))
      await untilDeleted(fleet.first, [2])
      // The bundle has to stay until the late host has fetched it.
      await restartFirst('10m')
      await restartLate()
      const [inject] = await awaitRemedy('lost-bundle')
      assert.deepEqual(inject, ['inject', 'v2.upgrade'])
      await fleet.upstart(inject!, fleet.path('numbered'))
      await fleet.untilServes(late, 3)
      assert.equal(await fleet.ask(late), '3:written')
    })
  })

  describe('of a removed service', () => {
    useNewFleet()

    it('B2: a version that precedes a version of the removed service is replaced from a fresh directory', async () => {
      await deployNumbered({ fields: '' })
      await deployNumbered({ name: 'Extra', fields: 'new: true,' })
      await deployNumbered({ when: 'manual' })
      await deployNumbered({ name: 'Extra' })
      await fleet.upstart(signed('abort', '3'))
      await fleet.upstart(signed('remove', 'Extra', '--force'))
      const fresh = fleet.path('fresh')
      mkdirSync(fresh)
      await fleet.upstart(['init', 'all', '--running'], fresh)
      writeFileSync(join(fresh, 'all/v5/service/server.cjs'), serverText(5))
      await deploy(fresh, 'all/v5')
      await fleet.untilServes(fleet.first, 5)
      assert.deepEqual(Object.keys((await fleet.status()).objects), [SERVICE])
    })
  })
})
