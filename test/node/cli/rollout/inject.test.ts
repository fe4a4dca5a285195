import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import { writeUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { Refusal } from '../../../../src/errors.ts'
import { parseEntry, signEntry } from '../../../../src/trust/signed-metadata.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { testFleet, testManifest } from '../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../core-connection.ts'
import { ADDRESS } from '../fake-fleet.ts'
import { runUpstart } from '../run-upstart.ts'

describe('upstart inject', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-inject-'))
  })
  after(() => removeDirectory(directory))

  it('B2: an expired upgrade brings back its bundle, but only if it is in the upgrade log already', async () => {
    const fleet = testFleet()
    const bundle = await createArchive(new Map([['int-set.js', Buffer.from('export default class {}')]]))
    const table = pieceTable(bundle)
    const bytes = signEntry(testManifest(fleet.trust.fleet, { bundle: table }), 1000, fleet.release.slice(0, 2))
    const file = join(directory, 'v1.upgrade')
    const root = join(directory, 'root.json')
    await writeUpgradeFile(file, bytes, [bundle], bundle.length)
    writeFileSync(root, fleet.rootBytes)
    const core = new CoreConnection(fleet)
    const lost = () => Promise.reject(new Refusal('WrongBundle', 'this peer does not have the bundle'))
    // Like a real peer, the connection provides an entry even if the bundle is gone.
    const upgrade = async (hash: string) =>
      core.peer.queries.log.has(hash) ? { envelope: parseEntry(bytes), piece: lost } : lost()
    const connect = async () => ({ ...(await core.connect()), upgrade })
    const inject = () => runUpstart(['inject', file, '--root', root, '--peer', ADDRESS, '--no-wait'], connect)

    assert.match((await inject()).error, /Expired/)
    core.step({ type: 'published', from: core.hear(1, {}), topic: 'entry', bytes })
    assert.deepEqual([core.peer.queries.log.size, core.peer.queries.pieces.hasPieces(table.sha256)], [1, false])
    const { code, out, error } = await inject()
    assert.equal(code, 0, out + error)
    assert.equal(core.peer.queries.pieces.hasPieces(table.sha256), true)
  })
})
