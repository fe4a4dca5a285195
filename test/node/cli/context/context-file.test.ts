import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import type { Refusal } from '../../../../src/errors.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const HEAD = 'name: shop\nroot: root.json\n'
const ADDRESS = '/ip4/127.0.0.1/tcp/1/p2p/12D3KooW'

describe('a context file that was edited by hand', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-context-'))
  })
  after(() => removeDirectory(directory))

  const file = (): string => join(directory, 'upstart-fleet.yaml')
  function read(contents: string | Buffer): Promise<FleetContext> {
    writeFileSync(file(), contents)
    return FleetContext.read(file())
  }

  it('C60: a misspelt key is refused at every level, with its line and the key that was meant', async () => {
    for (const [line, expected] of [
      ['peer: []', /:3:1: peer: .*peers\?/],
      ['keys: { relase: [a] }', /:3:9: keys\.relase: .*release\?/],
      [`hosts: [{ SSH: a, name: a, group: shop, address: ${ADDRESS} }]`, /:3:11: hosts\.0\.SSH: .*ssh\?/],
      ['hots:', /:3:1: hots: .*hosts\?/]
    ] as const)
      await assert.rejects(read(`${HEAD}${line}`), (error: Refusal) => {
        assert.match(error.message, expected)
        return error.name === 'Malformed'
      })
  })

  it('C60: an emptied list is empty, a single value is a list, and a path may start with ~', async () => {
    const context = await read(
      `name: shop\nroot: ~/root.json\nticket:\nkeys:\n  release:\nhosts:\n# - a\npeers: ${ADDRESS}`
    )
    assert.deepEqual([context.addresses, context.keysOf('release')], [[ADDRESS], []])
    assert.equal(resolve(context.root), join(homedir(), 'root.json'))
  })

  it('C60: UTF-16 is read, and names that look like numbers are kept as written, also after saving a host', async () => {
    const hosts = `hosts:\r\n  - { name: 007, group: 1e3, address: ${ADDRESS}, removed: true }\r\n`
    const context = await read(Buffer.from(`\u{feff}${HEAD}${hosts}`, 'utf16le'))
    await context.saveHosts({ name: '1.10', group: 'shop', address: `${ADDRESS}b` })
    const { hosts: current, removedHosts } = await FleetContext.read(file())
    assert.deepEqual(removedHosts, [{ name: '007', group: '1e3', address: ADDRESS, removed: true }])
    assert.equal(current[0]!.name, '1.10')
  })

  it('C60: a renamed host replaces its entry', async () => {
    const context = await read(HEAD)
    for (const name of ['a', 'b']) await context.saveHosts({ name, group: 'shop', address: ADDRESS })
    assert.deepEqual((await FleetContext.read(file())).hosts, [{ name: 'b', group: 'shop', address: ADDRESS }])
  })
})
