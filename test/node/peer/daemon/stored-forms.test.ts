/** SPEC J3, D7: this release can use the data that earlier releases stored for forms, rollbacks and replicated classes. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Client, createClient, type RunningPeer } from '../../../../node/index.ts'
import type * as Shop from '../../../fixtures/release-programs/shop/client.ts'
import type Queue from '../../../fixtures/release-programs/shop/v1/queue.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { until } from '../../../harness/fleet.ts'
import {
  exportSources,
  FrozenRelease,
  PROGRAMS,
  releases,
  releasesBefore,
  releasesSince
} from '../../../harness/frozen-release.ts'
import { inProcess } from '../../cli/in-process.ts'

for (const name of releasesSince('0.1.0-a511d902')) {
  describe(`the shop that release ${name} stored (SPEC J3, D7)${name === releases.at(-1) ? '' : ' @long'}`, () => {
    let release: FrozenRelease
    let shop: typeof Shop
    let peer: RunningPeer
    let client: Client

    before(async () => {
      release = new FrozenRelease(name, ['shop*', 'alice*'])
      const hooks = exportSources()
      shop = await import(join(PROGRAMS, 'shop/client.ts')).finally(() => hooks.deregister())
    })
    afterEach(async () => {
      await client?.close()
      await peer?.close()
    })
    after(() => release.remove())

    async function start(data: string): Promise<void> {
      const root = readFileSync(release.file('shop.root.json'))
      const configuration = { data: release.file(data), group: 'shop', classes: ['Orders', 'Queue'], sandbox: 'none' }
      peer = await startHere(configuration, root)
      client = await createClient({ root, peers: peer.addresses() })
    }

    async function run(line: string, ...paths: string[]): Promise<void> {
      const { code, out, error } = await inProcess(release.old.directory, [...line.split(' '), ...paths], 'upstart')
      assert.equal(code, 0, `${line}: ${out}${error}`)
    }
    const fleet = () => `--root shop.root.json --peer ${peer.addresses()[0]}`

    /** Version 2 rounds the price of the ink, and version 1 does not know the zone of the pen. */
    async function assertWholeAt(version: number, pen: object = { cents: 250, zone: 'box' }): Promise<void> {
      await until(`it serves version ${version}`, () => {
        const orders = peer.status().objects['Orders']
        return orders?.version === version && orders.serving
      })
      assert.deepEqual(await shop.views(client, 'ink'), [1.234, { cents: 123, zone: 'hall' }])
      assert.partialDeepStrictEqual(await shop.views(client, 'pen'), [2.5, pen])
    }

    it('a state with a form opens intact, is rolled back, and is upgraded with sources of that release', async () => {
      await start('shop-2')
      await assertWholeAt(2)
      assert.equal(await shop.executed(client), 'no')
      await run(`undo --sign alice -o undone.upgrade ${fleet()}`)
      await assertWholeAt(3)
      const parents = '--parent shop1.upgrade --parent shop2.upgrade --parent undone.upgrade'
      await run(`pack --sign alice -o again.upgrade --root shop.root.json ${parents}`, join(PROGRAMS, 'shop/v4'))
      await run(`inject again.upgrade ${fleet()}`)
      await assertWholeAt(4)
    })

    it('a state that was rolled back opens intact, and accepts the corrected version of that release', async () => {
      await start('shop-3')
      await assertWholeAt(3)
      await run(`inject shop4.upgrade ${fleet()}`)
      // A migration that release 0.1.0 packed resets the zone to its default.
      await assertWholeAt(4, releasesBefore('0.2.0-b996f7db').includes(name) ? { cents: 250 } : undefined)
    })

    it('a replicated class accepts a change position that a caller saved earlier', async () => {
      await start('shop-3')
      const { after } = JSON.parse(readFileSync(release.file('shop.news.json'), 'utf8')).result
      const queue = client.object<typeof Queue>('Queue', 1, { timeoutMs: 30_000 })
      // A member gives out positions only once it votes, which a completed write proves.
      await queue.join('spare', 'dave')
      // A member forgets its recent changes when it restarts.
      const first = await queue.news(after)
      assert.equal(first.listAgain, true)
      await queue.join('third', 'carol')
      assert.equal(new Map((await queue.news(first.after)).changed).get('third'), 'carol')
    })
  })
}
