/** A fleet in which one peer runs upstart-peer 0.7.0, whose status reports no standing (SPEC U34, U35, U40). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { until } from '../../harness/fleet.ts'
import { FrozenRelease } from '../../harness/frozen-release.ts'
import { type Till, TillFleet } from '../../harness/till-fleet.ts'

const BOUND_MS = 300_000
const SETTINGS = 'hosts: each\nrehearse: none\nschedule: immediately'

describe('the standing in a fleet with release 0.7.0', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let earlier: FrozenRelease

  before(async () => {
    fleet = new TillFleet()
    earlier = new FrozenRelease('0.7.0-f8973a7f', {})
    await fleet.start([[], []], { UPSTART_TEST_SPEED: '5' }, [join(earlier.old.release, 'node/bin/upstart-peer.js')])
  })
  after(async () => {
    await fleet.close()
    earlier.remove()
  })

  async function sign(asked: Till, ...args: string[]): Promise<string> {
    const { code, out, error } = await fleet.signAt([asked], ...args)
    assert.equal(code, 0, error + out)
    return error + out
  }

  async function untilAllServe(release: number): Promise<void> {
    for (const till of fleet.tills) {
      await fleet.untilServes(till, release)
      await fleet.sell(till)
    }
  }

  /** The release fails on the other host, so the asked one is halted by the report of another release of upstart-peer. */
  async function halt(asked: Till, version: number): Promise<void> {
    await sign(asked, 'hold', asked.name)
    fleet.commitFiles(version, { 'server.cjs': 'process.exit(1)' })
    assert.notEqual((await fleet.signAt([asked], 'deploy')).code, 0)
    const read = () => fleet.status([asked])
    const hasFailed = async () =>
      (await read()).peers.some(({ objects }) => objects['Till']!.failed.some((one) => one.version === version))
    await until('the failure is known', hasFailed, BOUND_MS)
    await fleet.signAt([asked], 'unhold', asked.name)
    await until('the guard halts the host', async () => (await read()).objects['Till']!.why?.kind === 'guard', BOUND_MS)
  }

  it('U34: releases, halts, corrects and rolls back through a peer of either release', async () => {
    const [old, present] = fleet.tills as [Till, Till]
    for (const [asked, good] of [
      [old, 1],
      [present, 5]
    ] as const) {
      fleet.commit(good, SETTINGS)
      assert.match(await sign(asked, 'deploy'), /upstart-peer 0\.7\.0 on till-1 \S+ lacks/)
      await untilAllServe(good)

      await halt(asked, good + 1)
      const standings = await Promise.all(
        fleet.tills.map(async (till) => (await fleet.status([till])).log[good]!.standing)
      )
      assert.deepEqual(standings, [undefined, 'faulty'])

      fleet.commit(good + 2, SETTINGS)
      assert.match(
        await sign(asked, 'deploy'),
        new RegExp(`restores version ${good}\\b.*corrects version ${good + 1}\\b`, 's')
      )
      await untilAllServe(good + 2)

      await sign(asked, 'undo')
      await untilAllServe(good)
    }
    for (const till of fleet.tills) assert.deepEqual([till.sales.length, await fleet.listLost(till)], [6, []])
  })
})
