/** SPEC Y3, L20: when a real peer's programs are killed from outside, no data is lost and the version is not blamed. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Value } from '../../../../src/index.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const SOURCES = join(import.meta.dirname, '../../../fixtures/killed')
/** An object that crashed this many times by its own fault would lose its future simulation objects. */
const KILLS = 4

describe('killed programs of a real peer', function () {
  this.timeout(180_000)
  let fleet: LiveFleet
  beforeEach(async () => {
    fleet = await LiveFleet.create()
  })
  afterEach(async () => await fleet.close())

  it('L20 the writes of callers of the next version survive, and a killed migration is retried', async () => {
    const daemon = await fleet.spawn('p0')
    const client = await fleet.client()
    const call = (version: number, method: string, ...args: Value[]) =>
      client.call({ class: 'Till', version, method, args, timeoutMs: 60_000 })
    const runs = (version: number) => async () => allAt(await client.status(), 'Till', version, 1)
    await client.injectUpgrade(await fleet.pack('', join(SOURCES, 'v1')))
    await until('version 1 serves', runs(1), 30_000, () => daemon.stderr)
    await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    await client.injectUpgrade(await fleet.pack('', join(SOURCES, 'v2')))
    await call(2, 'pay', 'tips', 3)

    for (let killed = 0; killed < KILLS; killed++) {
      const pid = (await call(1, 'pid')) as number
      process.kill(pid, 'SIGKILL')
      await until('another process serves', async () => (await call(1, 'pid').catch(() => pid)) !== pid, 60_000)
      assert.deepEqual(await call(2, 'sums'), { tips: 3 }, `after ${killed + 1} kills`)
    }

    const { hash } = (await client.status()).pauses[0]!
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: hash }))
    const file = join(fleet.directory, 'transforming')
    await until('the transform runs', () => existsSync(file) && readFileSync(file, 'utf8') !== '', 60_000)
    process.kill(Number(readFileSync(file, 'utf8')), 'SIGKILL')
    await until('version 2 serves', runs(2), 60_000, () => daemon.stderr)
    assert.deepEqual(await call(2, 'sums'), { tips: 3 })
    const [peer] = (await client.status()).peers
    assert.deepEqual(peer!.objects['Till']!.failed, [])
  })
})
