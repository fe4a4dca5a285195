import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pack } from '../../../../../node/authoring/pack/pack.ts'
import type { RunningPeer } from '../../../../../node/index.ts'
import { allAt, LiveFleet, until } from '../../../../harness/fleet.ts'
import { writeSources } from '../../../authoring/pack/sets.ts'

const classWith = (...methods: string[]): string => `export default class Vault {
  static methods = { ${methods.map((name) => `${name}: 'observer'`).join()} }
  ${methods.map((name) => `${name}() { return 'secret' }`).join('\n')}
}`

describe('access lists and older versions', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()
  let peer: RunningPeer
  before(async () => {
    peer = await fleet.embed('p0', null)
  })

  /** Installs the next version. Its past adapter has the methods `before`. @returns the warnings about its access lists */
  async function release(methods: string[], before: string[], access?: object, waits = false): Promise<string[]> {
    const version = fleet.entries.length + 1
    const later = version > 1 && { past: './past.js', rehearse: 'none' }
    const fields = JSON.stringify({ object: './vault.js', ...later, access })
    const source = await writeSources(join(fleet.directory, `v${version}`), {
      'vault.js': classWith(...methods),
      'past.js': classWith(...before),
      'upgrade.ts': `import { defineUpgrade, immediately, manual } from 'upstart-peer'
const schedule = { when: ${waits ? 'manual' : 'immediately'}(), constraints: [] }
export default defineUpgrade({ version: ${version}, description: 'vault', classes: { Vault: { ...${fields}, schedule } } })`
    })
    let warnings: readonly string[] = []
    const file = await fleet.pack('vault', source, async (options) => {
      const packed = await pack(options)
      warnings = packed.warnings
      return packed
    })
    await (await fleet.client()).injectUpgrade(file)
    if (!waits) await until(`version ${version} serves`, () => allAt(peer.status(), 'Vault', version, 1), 90_000)
    return warnings.filter((text) => text.includes('does not bind'))
  }

  const outcomeOf = (version: number, method: string): Promise<unknown> =>
    peer.call({ class: 'Vault', version, method, args: [] }).catch(({ name }) => name)
  const OPERATORS = { operators: true }

  it('A8: a new restriction binds the method of the same name, and pack names the methods that stay open', async () => {
    await release(['get', 'dump', 'size'], [])
    assert.equal(await outcomeOf(1, 'get'), 'secret')
    const [warning, ...others] = await release(['get', 'size'], ['get', 'dump', 'size'], { get: OPERATORS })
    assert.match(warning!, /does not bind dump of version 1, .* "upstart retire 1"/)
    assert.deepEqual(others, [])
    assert.deepEqual([await outcomeOf(1, 'get'), await outcomeOf(2, 'get')], ['Forbidden', 'Forbidden'])
    assert.deepEqual([await outcomeOf(1, 'size'), await outcomeOf(1, 'dump')], ['secret', 'secret'])
  })

  it('A8: it outlasts a version that renames the method', async () => {
    const warnings = await release(['read', 'size'], ['get', 'size'], { read: OPERATORS })
    assert.doesNotMatch(warnings.join(), /\bget\b/)
    assert.equal(await outcomeOf(1, 'get'), 'Forbidden')
  })

  it('A8: a version that has the method without a list lifts it, except for the version that has it', async () => {
    assert.deepEqual(await release(['get', 'size'], ['read', 'size']), [])
    assert.deepEqual([await outcomeOf(1, 'get'), await outcomeOf(2, 'get')], ['secret', 'Forbidden'])
  })

  it('A8: a version that is published, but not installed, lifts nothing', async () => {
    await release(['get', 'size'], ['get', 'size'], { get: OPERATORS })
    await release(['get', 'size'], ['get', 'size'], undefined, true)
    assert.equal(await outcomeOf(1, 'get'), 'Forbidden')
  })
})
