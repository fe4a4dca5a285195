/** A halt for a broken route, and its waiver, between real peers of this release and of the previous release (SPEC S65). */

import assert from 'node:assert/strict'
import { previousDaemon } from '../../../harness/frozen-release.ts'
import { type Till, TillFleet } from '../../../harness/till-fleet.ts'
import { Traffic } from '../../platform/rehearsal/daemon/site.ts'

const SOAK_MS = 45_000
const STEP_MS = 150
/** Only every sixth request is a refund, so the failures of the whole service stay below the guard's limit. */
const PATHS = ['/refunds', ...Array(5).fill('/sales')]

const post = ({ port }: Till, path: string): Promise<string> =>
  fetch(`http://127.0.0.1:${port}${path}`, { method: 'POST' }).then((response) => response.text())

const filesOf = (release: number, canary: Till) => ({
  'upstart-service.yaml': `name: Till\ncommand: node server.cjs\nhosts: each\nrehearse: none
schedule: { canary: { where: { till: ${canary.name} }, soak: ${SOAK_MS}ms } }\n`,
  'server.cjs': `require('node:http').createServer(({ url }, response) => {
    response.writeHead(url === '/refunds' ? 500 : 200).end('${release}')
  }).listen(process.env.PORT)`
})

describe('a broken route in a fleet with the previous release', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  beforeEach(async () => {
    fleet = new TillFleet()
    const labels = ['till-1', 'till-2'].map((name) => ['--label', `till=${name}`])
    await fleet.start(labels, {}, [previousDaemon()])
  })
  afterEach(async () => {
    await fleet.close()
  })

  for (const [at, release] of ['the previous release', 'this release'].entries())
    it(`S65: the other host obeys a canary of ${release}, until retry waives the route`, async () => {
      const canary = fleet.tills[at]!
      const other = fleet.tills[1 - at]!
      fleet.commit(1, 'hosts: each\nschedule: immediately')
      assert.equal((await fleet.sign('deploy')).code, 0)
      const visit = (step: number) => Promise.all(fleet.tills.map((till) => post(till, PATHS[step % PATHS.length]!)))
      await using traffic = new Traffic(visit, STEP_MS)
      await traffic.more(100)

      fleet.commitFiles(2, filesOf(2, canary))
      const { code, out, error } = await fleet.sign('deploy')
      assert.notEqual(code, 0, error + out)
      assert.match(error + out, /POST \/refunds/)
      await traffic.more(SOAK_MS / STEP_MS)
      assert.ok(await fleet.serves(other, 1))
      assert.equal((await fleet.status([other])).log[1]!.standing, 'faulty')

      assert.equal((await fleet.sign('retry', '2')).code, 0)
      await fleet.untilServes(other, 2)
    })
})
