/**
 * SPEC Z15: exporting classes that are between two versions, have a form, or are replicated, and importing them into
 * another fleet.
 */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { filesOf, ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { createClient, type RunningPeer } from '../../../../node/index.ts'
import { StateCells } from '../../../../node/library/replicated/state-cells.ts'
import { writeEntries } from '../../../../node/platform/export/entry-files.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { spaceOf } from '../../../../src/versions/state-store.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')
const OWN = spaceOf('current', 0)

const upstart = async (...words: string[]) => await runUpstart(words, (root, peers) => createClient({ root, peers }))
const linesOf = (file: string): Record<string, unknown>[] =>
  readFileSync(file, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
const caller =
  (peer: RunningPeer, className: string, version: number) =>
  (method: string, ...args: Value[]) =>
    peer.call({ class: className, version, method, args })

describe('upstart leave --export, of classes', function () {
  this.timeout(180_000)
  let fleet: LiveFleet
  let other: LiveFleet
  const at = (...path: string[]) => join(fleet.directory, ...path)
  beforeEach(async () => {
    // Use /tmp, which other users can access.
    fleet = await LiveFleet.create(0, false, '/tmp')
    other = await LiveFleet.create(1)
  })
  afterEach(() => Promise.all([fleet.close(), other.close()]))

  /** Starts the only peer of a fleet without groups, and injects the given upgrades. */
  async function peerOf(where: LiveFleet, className: string, ...sources: string[]): Promise<RunningPeer> {
    const peer = await where.embed('p', null)
    const client = await where.client()
    for (const source of sources) await client.injectUpgrade(await where.pack('', source))
    await until('it serves', () => peer.status().objects[className]?.serving === true, 60_000)
    return peer
  }

  /** Writes an upgrade for one class of an example, with `when` as its schedule. */
  function sourceOf(
    where: LiveFleet,
    version: number,
    className: string,
    module: string,
    when = 'immediately'
  ): string {
    const source = join(where.directory, `v${version}`)
    mkdirSync(source)
    writeFileSync(join(source, 'package.json'), '{"type":"module"}')
    writeFileSync(join(source, 'object.ts'), `export { default } from '${join(ROOT, 'examples', module)}'`)
    const upgrade = `{ object: './object.ts', schedule: { when: ${when}(), constraints: [] } }`
    const definition = `{ version: ${version}, description: 'a test', classes: { ${className}: ${upgrade} } }`
    const text = `import { defineUpgrade, ${when} } from 'upstart-peer'\nexport default defineUpgrade(${definition})`
    writeFileSync(join(source, 'upgrade.ts'), text)
    return source
  }

  async function exportOf(peer: RunningPeer): Promise<string> {
    await peer.close()
    const { code, out, error } = await upstart(
      'leave',
      '--root',
      at('root.json'),
      '--data',
      at('p'),
      '--export',
      at('out')
    )
    assert.equal(code, 0, error)
    return out
  }
  const importOf = (...more: string[]) =>
    upstart('return', '--data', join(other.directory, 'p'), '--from', at('out'), ...more)

  it('what a caller of the next version wrote before the upgrade is not lost', async () => {
    const first = sourceOf(fleet, 1, 'BoxOffice', 'box-office/v1/box-office.ts')
    const second = sourceOf(fleet, 2, 'BoxOffice', 'box-office/v2/box-office.ts', 'manual')
    const peer = await peerOf(fleet, 'BoxOffice', first, second)
    await caller(peer, 'BoxOffice', 2)('sell', 'A1', 1250, 'box')
    assert.match(await exportOf(peer), /BoxOffice 1: 2 entries[\s\S]*other versions of BoxOffice/)
    assert.deepEqual(linesOf(at('out/BoxOffice/entries.jsonl')), [
      { key: 'order/A1', value: { price: 12.5 } },
      { key: 'revenue/all', value: 12.5 }
    ])
    const others = linesOf(at('out/BoxOffice/other-versions.jsonl'))
    assert.deepEqual(
      others.find(({ key }) => key === 'order/A1'),
      { version: 2, key: 'order/A1', value: { price: 1250, zone: 'box' } }
    )
  })

  it('Z15: version 2 of a class with a form can be imported as version 1 of another fleet, and deletes files only on request', async () => {
    const first = sourceOf(fleet, 1, 'BoxOffice', 'box-office/v1/box-office.ts')
    const peer = await peerOf(fleet, 'BoxOffice', first, sourceOf(fleet, 2, 'BoxOffice', 'box-office/v2/box-office.ts'))
    await until('it is upgraded', () => peer.status().objects['BoxOffice']?.version === 2, 60_000)
    await caller(peer, 'BoxOffice', 1)('sell', 'A1', 3)
    await caller(peer, 'BoxOffice', 2)('sell', 'A2', 1250, 'box')
    await exportOf(peer)

    await (await peerOf(other, 'BoxOffice', sourceOf(other, 1, 'BoxOffice', 'box-office/v2/box-office.ts'))).close()
    const files = filesOf(join(other.directory, 'p/objects/BoxOffice/1'), OWN)
    mkdirSync(files, { recursive: true })
    writeFileSync(join(files, 'poster.png'), '')
    assert.match((await importOf()).error, /BoxOffice has 1 files.*--discard-changes/)
    assert.equal((await importOf('--discard-changes')).code, 0)
    const call = caller(await other.embed('p', null), 'BoxOffice', 1)
    assert.deepEqual(await call('order', 'A2'), { price: 1250, zone: 'box' })
    assert.equal(await call('total'), 1550)
  })

  it('Z15: the data of another version is refused, unless the operator states that the format is the same', async () => {
    const peer = await peerOf(fleet, 'BoxOffice', sourceOf(fleet, 1, 'BoxOffice', 'box-office/v1/box-office.ts'))
    await caller(peer, 'BoxOffice', 1)('sell', 'A1', 3)
    await exportOf(peer)
    await (await peerOf(other, 'BoxOffice', sourceOf(other, 1, 'BoxOffice', 'box-office/v2/box-office.ts'))).close()
    assert.match((await importOf('--discard-changes')).error, /has different code.*--same-format/)
    assert.equal((await importOf('--same-format')).code, 0)
  })

  it('every value of a replicated class is in the form of the version that ran', () => {
    const conversions = `{ from: (euros) => euros * 100, to: (cents) => cents / 100, form: { number: 1 } }`
    writeFileSync(at('class.mjs'), `export default { form: { number: 2, key: '2002', older: ${conversions} } }`)
    const state = new ObjectState(at('state'), { bulk: true })
    const cells = new StateCells<any>(state.space(OWN), 'g')
    cells.enter('voting' as never)
    const values = {
      old: { 1: 12 },
      both: { 1: 3, 2002: 300 },
      ahead: { 1: 5, 2002: 500, 3003: '5.00' },
      lost: { 3003: 'x' }
    }
    for (const [key, slots] of Object.entries(values)) {
      const forms = Object.fromEntries(Object.entries(slots).map(([form, value]) => [form, { stamp: 's', value }]))
      cells.put(key, { ballot: 'b', entry: { stamp: 's', forms } } as never)
    }
    state.close()
    const code = { className: 'Shop', module: at('class.mjs'), owner: undefined }
    writeEntries(at('state'), { version: 2, code }, { entries: at('entries'), others: at('others') })
    const exported = Object.fromEntries(linesOf(at('entries')).map(({ key, value }) => [key, value]))
    assert.deepEqual(exported, { old: 1200, both: 300, ahead: 500 })
    assert.deepEqual(
      linesOf(at('others')).map(({ key, form, value }) => [key, form, value]),
      [['lost', '3003', 'x']]
    )
  })

  it('Z15: a replicated class exports its values, and the other class is imported into another fleet', async () => {
    const source = join(ROOT, 'examples/seats/v1')
    const peer = await peerOf(fleet, 'Seats', source)
    await caller(peer, 'Seats', 1)('book', 'A1', 'ann')
    await caller(peer, 'OwnedSeats', 1)('book', 'B1', 'bob')
    await exportOf(peer)
    const values = linesOf(at('out/Seats/entries.jsonl')).map(({ key, value }) => [key, value])
    assert.deepEqual(values, [['A1', { guest: 'ann', waiting: [] }]])

    const next = await peerOf(other, 'OwnedSeats', source)
    await next.close()
    const { code, out } = await importOf()
    assert.equal(code, 0)
    assert.match(out, /note: Seats .*entries\.jsonl/)
    assert.equal(await caller(await other.embed('p', null), 'OwnedSeats', 1)('book', 'B1', 'carl'), 'waiting')
  })

  it('a program that root exports belongs to the account of its peer', async function () {
    if (process.geteuid?.() !== 0) this.skip() // lacks: root
    const peer = await fleet.embed('p', null, { hosted: 'in processes' })
    await (await fleet.client()).injectUpgrade(await fleet.pack('python/v1'))
    await until('it serves', () => peer.status().objects['Stock']?.serving === true, 120_000)
    await peer.close()
    execFileSync('chown', ['-R', 'nobody', at('p')])
    await assert.rejects(exportOf(peer), /cannot access the parent directories/)
    execFileSync('chmod', ['go+x', fleet.directory])
    await exportOf(peer)
    assert.match(readFileSync(at('out/stock-exported.service'), 'utf8'), /^User=nobody$/m)
    for (const path of ['', 'state', 'program', 'program/server.py'])
      assert.equal(statSync(at('out/Stock', path)).uid, statSync(at('p')).uid, path)
    assert.match(readFileSync(at('out/stock-exported.service'), 'utf8'), /^ExecStart=\S+python3 \.\/server\.py$/m)
  })

  it('bytes, dates and large integers are exported in a JSON representation', () => {
    const state = new ObjectState(at('state'), { bulk: true })
    const value = { bytes: Buffer.from('hi'), plain: Uint8Array.of(1), at: new Date(0), large: 2n ** 70n }
    state.space(OWN).put('all', value as unknown as Value)
    state.close()
    const code = { className: 'Plain', module: '', owner: undefined }
    writeEntries(at('state'), { version: 1, code }, { entries: at('entries'), others: at('others') })
    const text =
      '{"bytes":{"base64":"aGk="},"plain":{"base64":"AQ=="},"at":"1970-01-01T00:00:00.000Z","large":1180591620717411303424}'
    assert.equal(readFileSync(at('entries'), 'utf8'), `{"key":"all","value":${text}}\n`)
  })
})
