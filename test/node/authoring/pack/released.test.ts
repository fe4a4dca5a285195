/** SPEC J3, U4: an entry has the same hash in every release. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { all, where } from '../../../../src/schedule/dsl.ts'
import { holdersByRole, signRoot } from '../../../../src/trust/root.ts'
import { LAPSE_ALL, lapseMarkOf } from '../../../../src/trust/rotation.ts'
import { signEntry } from '../../../../src/trust/signed-metadata.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FAR, testFleet, testManifest, testSigner } from '../../../src/upgrade/fleet.ts'

describe('roots and entries of this release, opened by the previous one', () => {
  it('are valid and have the same hashes, with integer labels and arbitrary strings', () => {
    const directory = mkdtempSync(join(tmpdir(), 'released-'))
    try {
      unpackPrevious(directory)
      const { trust, rootBytes, release: signers } = testFleet()
      const manifest = testManifest(trust.fleet)
      const schedule = { when: all(where({ 9: 'a', 10: 'b', zone: 'c' })), constraints: [] }
      const entries = ['plain', 'with\u0001control'].map((description) => {
        const classes = manifest.classes.map((one) => ({ ...one, schedule }))
        return signEntry({ ...manifest, description, classes }, FAR, signers.slice(0, 2))
      })
      const roles = holdersByRole(trust.root)
      const after = { root: trust.root, entries: [], statements: [LAPSE_ALL, lapseMarkOf('ab'.repeat(32))] }
      const rotated = signRoot({ roles, expiresMs: FAR, after }, [testSigner(1)])
      const given = [rootBytes, rotated, ...entries].map((bytes) => Buffer.from(bytes).toString('base64'))
      writeFileSync(join(directory, 'given.json'), JSON.stringify(given))
      const built = (path: string): string => join(directory, 'package/dist', path)
      const trustModule = pathToFileURL(built('src/trust/trust.js')).href
      const script = `import { readFileSync } from 'node:fs'
          const [root, rotated, ...entries] = JSON.parse(readFileSync('given.json', 'utf8')).map((text) => Buffer.from(text, 'base64'))
          const { openTrust } = await import(${JSON.stringify(trustModule)})
          const trust = openTrust(root).withRoot(rotated)
          console.log(JSON.stringify(entries.map((bytes) => trust.openEntry(bytes).hash)))`
      const args = [
        '--import',
        built('node/base/startup/bundled-dependencies.js'),
        '--input-type=module',
        '--eval',
        script
      ]
      const env = { ...process.env, NODE_OPTIONS: '' }
      const said = execFileSync(process.execPath, args, { cwd: directory, env, encoding: 'utf8' })
      assert.deepEqual(
        JSON.parse(said),
        entries.map((bytes) => trust.openEntry(bytes).hash)
      )
    } finally {
      removeDirectory(directory)
    }
  })
})
