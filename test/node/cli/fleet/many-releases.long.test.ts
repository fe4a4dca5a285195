/** Hosts that return after the code of older releases is gone (SPEC L26, B1, B10). Each test depends on those before it. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { FrozenRelease } from '../../../harness/frozen-release.ts'
import { type Host, ReleaseFleet, SERVICE, serverText } from '../../../harness/release-fleet.ts'

const MISSED = 20

const numbered = (
  version: number,
  migration: string
): string => `import { defineUpgrade, immediately } from 'upstart-peer'
export default defineUpgrade({
  version: ${version},
  description: 'release ${version}',
  classes: {
    ${SERVICE}: {
      object: { command: ['node', 'server.cjs'], directory: './service', listen: 'port', http: true },
      ${migration}
      past: 'subtype',
      rehearse: 'none',
      schedule: { when: immediately(), constraints: [] }
    }
  }
})
`

describe('hosts that have missed many releases', function () {
  this.timeout(1_800_000)
  let fleet: ReleaseFleet
  let late: Host
  let version = 0
  const signing = () => ['--sign', fleet.path('me')]

  before(async () => {
    fleet = await ReleaseFleet.start()
  })
  after(() => fleet.close())

  /** A host that is down keeps `deploy` waiting, so only the first peer is awaited. */
  async function deploy(directory: string, ...args: string[]): Promise<void> {
    await fleet.upstart(['deploy', ...args, '--for', '1ms', ...signing()], directory, [0, 5, 6])
    await fleet.untilServes(fleet.first, version)
  }
  async function release(): Promise<void> {
    version += 1
    fleet.commit(version, true)
    await deploy(fleet.app.directory)
  }
  async function releaseNumbered(migration = ''): Promise<void> {
    version += 1
    const directory = fleet.path(`numbered/v${version}`)
    mkdirSync(join(directory, 'service'), { recursive: true })
    writeFileSync(join(directory, 'upgrade.ts'), numbered(version, migration))
    writeFileSync(join(directory, 'service/server.cjs'), serverText(version))
    await deploy(fleet.directory, directory, '--no-undo')
  }
  const findProblem = async (kind: string) => (await fleet.status()).fleetProblems!.find((one) => one.kind === kind)

  it('L26: a host that has missed 20 deleted releases runs only the newest migration', async () => {
    late = await fleet.startHost('late')
    await release()
    await fleet.untilServes(late, 1)
    await fleet.stop(late)
    await release()
    await fleet.upstart(['undo', ...signing()], fleet.app.directory)
    await fleet.untilServes(fleet.first, 1)
    version += 1
    while (version < MISSED + 3) await release()
    const isDeleted = async () => (await fleet.listStored(fleet.first)).every((one) => one === 1 || one > MISSED + 1)
    await until('the missed releases are deleted', isDeleted, 60_000, () => fleet.listStored(fleet.first))
    late = await fleet.startHost('late')
    await fleet.untilServes(late, version)
    assert.equal(await fleet.ask(late), `${version}:1,${version}`)
  })

  it('B1: a hand-written migration is not skipped, and the remedy for its lost bundle works', async () => {
    await fleet.stop(late)
    const script = '{ cat "$UPSTART_OLD_STATE/migrations.txt"; echo written; } > "$UPSTART_NEW_STATE/migrations.txt"'
    await releaseNumbered(`transform: { command: ['sh', '-c', '${script}'] },`)
    const written = version
    await releaseNumbered()
    await fleet.upstart(['forget', String(written), '--force', ...signing()])
    await until('its bundle is deleted', async () => !(await fleet.listStored(fleet.first)).includes(written), 60_000)
    late = await fleet.startHost('late')
    await until('the loss is reported', async () => (await findProblem('lost-bundle')) !== undefined, 180_000)
    const { argv } = (await findProblem('lost-bundle'))!.remedy![0]!.steps[0]!.command!
    assert.deepEqual(argv, ['upstart', 'inject', `v${written}.upgrade`])
    await fleet.upstart(argv.slice(1), fleet.path('numbered'))
    await fleet.untilServes(late, version)
    assert.match(await fleet.ask(late), /,written$/)
  })

  it('B10: a peer that is downgraded to 0.4.0 keeps serving, and catches up after its update', async () => {
    const frozen = new FrozenRelease('0.4.0-538c682e', {})
    try {
      await fleet.stop(late)
      late = await fleet.startHost('late', { program: join(frozen.old.release, 'node/bin/upstart-peer.js') })
      await fleet.untilServes(late, version)
      await releaseNumbered()
      await until('the wait is reported', async () => (await findProblem('old-code')) !== undefined, 240_000)
      assert.match((await findProblem('old-code'))!.fix, /upstart host update/)
      await fleet.untilServes(late, version - 1)
      await fleet.stop(late)
      late = await fleet.startHost('late')
      await fleet.untilServes(late, version)
    } finally {
      frozen.remove()
    }
  })
})
