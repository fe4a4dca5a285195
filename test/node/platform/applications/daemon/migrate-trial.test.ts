/** SPEC Y31: `migrate` is never tried where it could have an effect outside of its copy, and a trial holds only until the next task. */

import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Running } from '../../../../../node/peer/daemon/calls/object-service.ts'
import { UpgradeAttempt } from '../../../../../node/peer/daemon/objects/upgrade-attempt.ts'
import type { ObjectProcess, TransformProcess } from '../../../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../../../node/peer/processes/process-host.ts'
import { AttemptTrial } from '../../../../../node/platform/applications/daemon/attempt-trial.ts'
import { runMigrateTrial } from '../../../../../node/platform/applications/daemon/migrate-trial.ts'
import type { Needs } from '../../../../../src/upgrade/permissions.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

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

describe('Y31: the place of the trial in an attempt', () => {
  const old = { attempt: 1, version: 1, process: { ended: new Promise(() => undefined) } } as Running
  let directory: string
  let steps: string[]
  let tasks: number | undefined
  let attempt: UpgradeAttempt

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'trial-'))
    steps = []
    tasks = 0
    const transform: Partial<TransformProcess> = {
      copyAhead: async () => undefined,
      run: async (_, __, trial) => void steps.push(`run with ${JSON.stringify(trial)}`)
    }
    attempt = new UpgradeAttempt({
      ...{ number: 2, losses: { count: 0 }, reserveBytes: 0, log: assert.fail, copyLost: assert.fail },
      directoryOf: () => directory,
      progress: () => undefined,
      warmProcess: async () => ({}) as ObjectProcess,
      warmTransform: async () => {
        steps.push('copy')
        return transform as TransformProcess
      },
      extension: new AttemptTrial({
        countTasks: () => tasks,
        tryMigrate: async () => {
          steps.push('trial')
          return { columns: `${tasks}` }
        }
      })
    })
  })
  afterEach(() => removeDirectory(directory))

  /** Waits for a permit, and then migrates. */
  async function upgrade(tasksAtPermit: number | undefined): Promise<string[]> {
    await attempt.copy(old, [])
    tasks = tasksAtPermit
    await attempt.warm(old, { past: [], current: 2, future: [] }, [])
    await attempt.transform({ attempt: 1, version: 1, future: [] })
    return steps
  }

  it('it runs once, before the copy borrows the spare directory', async () => {
    assert.deepEqual(await upgrade(0), ['trial', 'copy', 'run with {"columns":"0"}'])
  })

  it('it is repeated after a task', async () => {
    assert.deepEqual(await upgrade(1), ['trial', 'copy', 'trial', 'run with {"columns":"1"}'])
  })

  it('it does not count while a task is running', async () => {
    assert.deepEqual(await upgrade(undefined), ['trial', 'copy', 'run with undefined'])
  })
})
