import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { allAt, assertUnavailable, LiveFleet, until } from '../../../harness/fleet.ts'

const FIXTURES = fileURLToPath(new URL('../../../fixtures/fleet/', import.meta.url))

describe('a cloned machine (real processes, SPEC I)', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()

  it('I8, I9: the original keeps serving, the copy refuses calls, and both report the conflict', async () => {
    const first = await fleet.spawn('p0')
    const source = await fleet.spawn('p1')
    const client = await fleet.client(first.addresses)
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('v1 serves', async () => allAt(await client.status(), 'IntSet', 1, 2))
    const exit = once(source.process, 'exit')
    source.process.kill('SIGTERM')
    await exit
    await cp(join(fleet.directory, 'p1'), join(fleet.directory, 'copy'), { recursive: true })

    const original = await fleet.spawn('p1')
    const { peer } = original
    const insert = (value: number) =>
      client.call({ class: 'IntSet', version: 1, method: 'insert', args: [value], to: { peer }, timeoutMs: 30_000 })
    await insert(0)
    const copy = await fleet.spawn('copy')
    assert.equal(copy.peer, peer)
    const atCopy = await fleet.client(copy.addresses)
    const duplicatesAt = async (asked: typeof client) =>
      (await asked.status()).peers.find((one) => one.peer === peer)?.duplicates
    let written = 0
    await until('the copy has stopped', async () => {
      written += 1
      await insert(written)
      return (await duplicatesAt(atCopy))?.[0] === original.addresses[0]
    })
    const atOriginal = await fleet.client(original.addresses)
    assert.deepEqual(await duplicatesAt(atOriginal), copy.addresses)
    await until('the neighbour knows', async () => (await duplicatesAt(client))?.[0] === copy.addresses[0])

    const contains = { class: 'IntSet', version: 1, method: 'contains', to: { peer } }
    for (let value = 0; value <= written; value++)
      assert.equal(await atOriginal.call({ ...contains, args: [value] }), true, `${value} is lost`)
    await assertUnavailable(() => atCopy.call({ ...contains, args: [0], timeoutMs: 500 }))
  })
})
