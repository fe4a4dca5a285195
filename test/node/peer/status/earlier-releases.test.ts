/** The statuses are those that each release printed when it was frozen. */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Connection } from '../../../../node/cli/connection.ts'
import { completeOldStatus } from '../../../../node/peer/status/report/earlier-releases.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { PREVIOUS, releasesBefore } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { unpackStored } from '../../../rigs/release-fixtures/stored-archive.ts'
import { testFleet } from '../../../src/upgrade/fleet.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

const RELEASES = join(import.meta.dirname, '../../../fixtures/releases')

describe('the status of a peer that is too old (SPEC J3)', function () {
  this.timeout(60_000)
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'old-status-'))
    writeFileSync(join(directory, 'root.json'), testFleet().rootBytes)
  })
  after(() => removeDirectory(directory))

  function readFrozenStatus(release: string): Status {
    unpackStored(join(RELEASES, release), directory, ['./answers.json'])
    const answers: [string[], Status][] = JSON.parse(readFileSync(join(directory, 'answers.json'), 'utf8'))
    return answers.find(([[command]]) => command === 'status')![1]
  }

  for (const release of releasesBefore(PREVIOUS)) {
    it(`${release}: the commands show it, and status names both ways forward`, async () => {
      const status = completeOldStatus(readFrozenStatus(release))
      const connect = async () =>
        ({ status: async () => status, close: async () => undefined }) as unknown as Connection
      const run = async (...args: string[]): Promise<string> => {
        const { code, out, error } = await runUpstart(
          [...args, '--root', join(directory, 'root.json'), '--peer', 'any'],
          connect
        )
        assert.equal(code, 0, error)
        assert.doesNotMatch(out, /undefined|NaN/)
        return out
      }
      const message = `runs upstart-peer ${release.split('-')[0]}, .* 0.11.0 or newer.*a02fc1c5.*--full-stop`
      assert.match(await run('status'), new RegExp(message))
      assert.match(await run('status', '--verbose'), /KV/)
      assert.match(await run('explain'), /KV/)
    })
  }
})
