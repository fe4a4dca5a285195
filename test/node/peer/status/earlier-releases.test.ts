/** The statuses are those that each release printed when it was frozen. A peer with a real network sends them. */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { writeUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { type ControlHandlers, serveControl } from '../../../../node/peer/network/operator-protocol.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { signEntry } from '../../../../src/trust/signed-metadata.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { PREVIOUS, releasesBefore } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { unpackStored } from '../../../rigs/release-fixtures/stored-archive.ts'
import { FAR, testFleet, testManifest } from '../../../src/upgrade/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'
import { record } from '../network/contract.ts'

const RELEASES = join(import.meta.dirname, '../../../fixtures/releases')

describe('the status of a peer of an earlier release (SPEC J3)', function () {
  this.timeout(60_000)
  const { rootBytes, trust, release: signers } = testFleet()
  let directory: string
  let network: Network
  let sent: Status
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'old-status-'))
    writeFileSync(join(directory, 'root.json'), rootBytes)
    network = await createNetwork({ fleet: trust.fleet, key: await createPeerKey(), listen: ['/ip4/127.0.0.1/tcp/0'] })
    record(network)
    const fault = (error: unknown) => assert.fail(String(error))
    const handlers = { admit: () => undefined, status: () => sent, roots: () => [], fault }
    await serveControl(network, handlers as unknown as ControlHandlers)
  })
  after(async () => {
    await network.close()
    removeDirectory(directory)
  })

  function sendFrozenStatus(release: string): void {
    unpackStored(join(RELEASES, release), directory, ['./answers.json'])
    const answers: [string[], Status][] = JSON.parse(readFileSync(join(directory, 'answers.json'), 'utf8'))
    sent = answers.find(([[command]]) => command === 'status')![1]
  }

  const run = (...args: string[]) =>
    inProcess(directory, [...args, '--root', 'root.json', '--peer', network.addresses()[0]!], 'upstart')

  for (const release of releasesBefore(PREVIOUS))
    it(`${release}: the commands name its release and both ways forward`, async () => {
      sendFrozenStatus(release)
      const message = `runs upstart-peer ${release.split('-')[0]}, .* 0.12.0 or newer.*a3e1ee82.*--full-stop`
      for (const command of ['status', 'explain']) {
        const { code, error } = await run(command)
        assert.equal(code, 1)
        assert.match(error, new RegExp(message, 's'))
      }
    })

  it('inject sends no version to a peer that is too old', async () => {
    sendFrozenStatus(releasesBefore(PREVIOUS).at(-1)!)
    const bundle = Buffer.from('a bundle')
    const entry = signEntry(testManifest(trust.fleet, { bundle: pieceTable(bundle) }), FAR, signers)
    await writeUpgradeFile(join(directory, 'v1.upgrade'), entry, Readable.from([bundle]), bundle.length)
    assert.match((await run('inject', 'v1.upgrade')).error, /or newer, so version 1 was not sent/)
  })

  it('the commands show the status of the previous release', async () => {
    sendFrozenStatus(PREVIOUS)
    for (const args of [['status', '--verbose'], ['explain']]) {
      const { code, out, error } = await run(...args)
      assert.equal(code, 0, error)
      assert.match(out, /KV/)
      assert.doesNotMatch(out, /undefined|NaN/)
    }
  })
})
