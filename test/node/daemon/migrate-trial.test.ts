/** SPEC Y31: `migrate` is never tried where it could have an effect outside of its copy. */
import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runMigrateTrial } from '../../../node/daemon/objects/migrate-trial.ts'
import { ProcessHost } from '../../../node/host/process-host.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { removeDirectory } from '../../harness/removal.ts'

describe('Y31: the conditions for a trial of "migrate"', () => {
  let directory: string
  let host: ProcessHost
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'trial-'))
    host = new ProcessHost({ directory: join(directory, 'host'), sandbox: 'none' })
  })
  afterEach(async () => {
    await host.close()
    removeDirectory(directory)
  })

  async function explainDoubt(needs: Needs): Promise<string> {
    const versions = { from: 1, to: 2, skipped: [], carried: [], futures: [] }
    const places = { oldDirectory: join(directory, '1'), newDirectory: join(directory, '2') }
    const plan = { object: 'Desk', peer: 'a', group: null, module: null, needs, ...versions, ...places }
    const spare = { lendCode: async () => undefined, reclaimCode: async () => undefined }
    const trial = await runMigrateTrial({
      ...spare,
      host,
      plan,
      signal: new AbortController().signal,
      log: assert.fail
    })
    assert.ok(!readdirSync(directory).includes('2.trial'))
    return 'doubt' in trial ? trial.doubt : assert.fail('the trial has passed')
  }

  it('there is none without a sandbox', async () => {
    assert.match(await explainDoubt({}), /this peer has no sandbox/)
  })

  it('there is none if the version needs a directory, which may have a socket', async () => {
    assert.match(await explainDoubt({ files: [directory] }), /is not a regular file/)
  })
})
