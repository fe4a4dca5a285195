/** The peers of this release and of the previous one agree on the standing of versions (SPEC L52, U34, U40). */

import assert from 'node:assert/strict'
import { until } from '../../../harness/fleet.ts'
import { previousDaemon } from '../../../harness/frozen-release.ts'
import { type Till, TillFleet } from '../../../harness/till-fleet.ts'

const BOUND_MS = 300_000

let fleet: TillFleet

/** Runs a fleet for the enclosing suite. The first of its two hosts runs the previous release. */
function useMixedFleet(): void {
  before(async () => {
    fleet = new TillFleet()
    const labels = ['till-1', 'till-2'].map((name) => ['--label', `till=${name}`])
    await fleet.start(labels, { UPSTART_TEST_SPEED: '5' }, [previousDaemon()])
  })
  after(async () => {
    await fleet.close()
  })
}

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

/** A command changes the working directory of this process, so the hosts are asked one at a time. */
async function listStandings(version: number): Promise<(string | undefined)[]> {
  const standings: (string | undefined)[] = []
  for (const till of fleet.tills) standings.push((await fleet.status([till])).log[version - 1]?.standing)
  return standings
}

/** Deploys the correction of the version after `good`, and rolls it back. */
async function correctAndRollBack(asked: Till, good: number, settings: string): Promise<void> {
  fleet.commit(good + 2, settings)
  assert.match(
    await sign(asked, 'deploy'),
    new RegExp(`restores version ${good}\\b.*corrects version ${good + 1}\\b`, 's')
  )
  await untilAllServe(good + 2)

  await sign(asked, 'undo')
  await untilAllServe(good)
}

describe('the standing in a fleet with the previous release', function () {
  this.timeout(900_000)
  this.bail(true)
  useMixedFleet()

  const SALES = 15
  const withCanary = ({ name }: Till, soak: string): string =>
    `hosts: each\nrehearse: none\nschedule: { canary: { where: { till: ${name} }, soak: ${soak} } }`
  /** This release starts and passes its health check, so only the canary's requests can show its fault. */
  const failingSales = (release: number): string => `require('node:http').createServer(({ url }, response) => {
    response.writeHead(url.startsWith('/sell/') ? 500 : 200).end('${release}')
  }).listen(process.env.PORT)`

  async function sellMany(till: Till): Promise<void> {
    for (let sold = 0; sold < SALES; sold++) await fleet.sell(till)
  }

  async function untilAllSay(version: number, standing: string): Promise<void> {
    const read = () => listStandings(version)
    const agree = async () => (await read()).every((one) => one === standing)
    await until(`version ${version} is ${standing} on both hosts`, agree, BOUND_MS, read)
  }

  // The commands ask the host that is not the canary, so they depend on the reports of the other release.
  for (const [at, release] of ['the previous release', 'this release'].entries())
    it(`U34: releases, halts, corrects and rolls back with a canary of ${release}`, async () => {
      const canary = fleet.tills[at]!
      const asked = fleet.tills[1 - at]!
      const good = (await fleet.status()).log.length + 1
      const faulty = good + 1
      fleet.commit(good, withCanary(canary, '2s'))
      await sign(asked, 'deploy')
      await untilAllServe(good)
      for (const till of fleet.tills) await sellMany(till)
      await untilAllSay(good, 'good')

      fleet.commit(faulty, withCanary(canary, '1h'))
      fleet.commitFiles(faulty, { 'server.cjs': failingSales(faulty) })
      assert.notEqual((await fleet.signAt([asked], 'deploy', '--for', '1s')).code, 0)
      await fleet.untilServes(canary, faulty)
      const readHalts = async () => (await fleet.status([asked])).halts ?? []
      const isHalted = async (): Promise<boolean> => {
        await sellMany(canary)
        return (await readHalts()).some(({ version }) => version === faulty)
      }
      await until('the roll-out is halted', isHalted, BOUND_MS)
      assert.partialDeepStrictEqual(await readHalts(), [{ version: faulty, peers: [canary.daemon.peer], waiting: 1 }])
      await untilAllSay(faulty, 'faulty')
      assert.ok(await fleet.serves(asked, good))

      await correctAndRollBack(asked, good, withCanary(canary, '2s'))
      await untilAllSay(faulty, 'withdrawn')
      assert.deepEqual(await listStandings(good), ['good', 'good'])
      for (const till of fleet.tills)
        assert.deepEqual([till.sales.length, await fleet.listLost(till)], [(at + 1) * (SALES + 3), []])
    })
})
