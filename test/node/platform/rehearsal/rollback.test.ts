import assert from 'node:assert/strict'
import { hasReplacedFormat } from '../../../../node/platform/rehearsal/rollback.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import { testManifest } from '../../../src/upgrade/fleet.ts'

const FLEET = '0'.repeat(64)
const hashOf = (version: number): string => String(version).padStart(64, '0')

/** Says for versions 1 and 2 whether their format was replaced, once version 3 has replaced version 2. */
function judge(transform: string | null): boolean[] {
  const log = new UpgradeLog(FLEET)
  const ways = [{ entry: hashOf(1), transform: null }]
  const changes = [{ from: null }, { from: 'IntSet', transform }, { from: 'IntSet', ways }]
  for (const [before, change] of changes.entries()) {
    const version = before + 1
    const parent = hashOf(before)
    const classes = [{ ...testManifest(FLEET).classes[0]!, ...change }]
    const manifest = testManifest(FLEET, { version, parent, classes, ...(version === 3 && { replaces: [hashOf(2)] }) })
    log.add({ version, hash: hashOf(version), parent, manifest, bytes: new Uint8Array() })
  }
  return [1, 2].map((version) => hasReplacedFormat(log.schema, 'IntSet', version))
}

describe('the rollback of a replacement', () => {
  it('L55: cannot give back data that the replaced version has converted', () => {
    assert.deepEqual(judge('transform.js'), [false, true])
  })

  it('L55: is still tried if the replaced version has kept the format', () => {
    assert.deepEqual(judge(null), [false, false])
  })
})
