/** Tests what a rehearsal and a peer report if a form does not fit the entries (SPEC Q20, H8). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { CENTS, EUROS, upgradeFile } from '../../library/forms/box-office.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'
import { inProcess } from '../in-process.ts'
import { runUpstart } from '../run-upstart.ts'

const third = (rule: string) => ({
  'upgrade.ts': upgradeFile(3),
  'box-office.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v2/box-office.ts'
export default class BoxOffice extends Former { static form = nextForm(Former, { ${rule} }) }`
})

describe('forms that do not fit the entries', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofSuite()
  const packed = async (name: string, sources: Record<string, string>): Promise<UpgradeFile> =>
    await fleet.pack('', await writeSources(join(fleet.directory, name), sources))

  it('a rehearsal leaves out retired versions and fails if no rule matches; a peer names the entry that stops it', async () => {
    const peer = await fleet.embed('p0', null)
    const client = await fleet.client()
    const first = await packed('v1', EUROS)
    const second = await packed('v2', CENTS)
    for (const file of [first, second]) await client.injectUpgrade(file)
    await until('it runs version 2', () => allAt(peer.status(), 'BoxOffice', 2, 1), 120_000)
    for (const key of ['order/a', 'order/b'])
      await client.call({ class: 'BoxOffice', version: 1, method: 'put', args: [key, { price: 1 }], to: 'any' })
    await client.injectStatement(fleet.statement({ what: 'retire', target: first.envelope.hash, callers: false }))

    const data = join(fleet.directory, 'p0')
    const copy = join(fleet.directory, 'copy')
    assert.equal((await runUpstart(['backup', copy, '--data', data])).code, 0)
    const source = await writeSources(
      join(fleet.directory, 'typo'),
      third("'orders/': { from: (n) => n, to: (n) => n }")
    )
    const [typo] = await packVersions(source, [source], [first.path, second.path], first.envelope.content.fleet)
    const rehearsed = await runUpstart(['rehearse', typo!.file, '--state', copy, '--sandbox', 'none', '--json'])
    assert.equal(rehearsed.code, 1, rehearsed.error)
    assert.partialDeepStrictEqual(JSON.parse(rehearsed.out).objects[0], {
      served: [2, 3],
      retired: [1],
      converted: { entries: 0, unmatched: 2 },
      failure: { step: 'conversion of all entries' },
      rollback: { ok: true, served: [2, 3, 4] }
    })

    const throwing = "'order/': { from: (order, _, name) => (name === 'b' ? order.no.field : order), to: (n) => n }"
    await client.injectUpgrade(await packed('v3', third(throwing)))
    const connection = ['--root', 'root.json', '--peer', peer.addresses()[0]!]
    const waited = await inProcess(fleet.directory, ['wait', '3', '--for', '2m', ...connection], 'upstart')
    const status = await inProcess(fleet.directory, ['status', '--verbose', ...connection], 'upstart')
    for (const { out, error } of [waited, status]) assert.match(out + error, /the entry "order\/b"/)
  })
})
