/** How the daemon ends a run of `migrateOnce` (SPEC L40, L44). */
import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CommandExit } from '../../../../../node/peer/process-protocol/command.ts'
import { MigrationRunner } from '../../../../../node/platform/applications/daemon/migration-runner.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { DESCRIPTION_FILE, encodeDescriptions } from '../../../../../src/upgrade/application/application-description.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

const RUN = { type: 'migrate-once', run: 'a'.repeat(16), object: 'Shop', entry: 'hash' } as const
const HOUR_MS = 3_600_000

const ignore = (): void => undefined

describe('MigrationRunner', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-runner-'))
    const description = { requires: ['migrate-once'], migrateOnce: ['migrate'] }
    writeFileSync(join(directory, DESCRIPTION_FILE), encodeDescriptions({ 'shop.js': description }))
  })
  afterEach(() => removeDirectory(directory))

  /** The command exits with 0 when it is told to stop. `calls` lists what has been done to it, and the outcome. */
  function createRunner(neededRepairs = 0) {
    const calls: string[] = []
    const started = Promise.withResolvers<void>()
    const ended = Promise.withResolvers<CommandExit>()
    const exit = (code: number | null): void => ended.resolve({ code, signal: null, reason: '', isInterrupted: false })
    const end = (how: string, code: number | null) => async (): Promise<void> => {
      calls.push(how)
      exit(code)
    }
    const startCommand = async () => {
      calls.push('start')
      started.resolve()
      return { ended: ended.promise, stop: end('stop', 0), kill: end('kill', null) }
    }
    const upgrade = { object: 'shop.js', schedule: { constraints: [] } }
    const version = { className: 'Shop', upgrade, entry: { manifest: { bundle: {} } } }
    const codeOf = async (): Promise<string> => {
      if (calls.length < neededRepairs) throw new Refusal('WrongBundle', 'the bundle is damaged')
      return directory
    }
    const runner = new MigrationRunner({
      options: { data: directory },
      host: { startCommand },
      release: { replaced: ignore },
      core: {
        log: { schemaOf: () => ({ at: () => version, versions: () => [version] }), get: () => ({ version: 1 }) }
      },
      loop: { bundles: { codeOf, repair: async () => calls.push('repair') } },
      logs: { objects: { info: ignore, warn: ignore } },
      post: ({ outcome }: { outcome: string }) => calls.push(outcome)
    } as never)
    return { runner, calls, exit, started: started.promise }
  }

  for (const [code, outcome] of [
    [0, 'succeeded'],
    [1, 'failed'],
    [null, 'interrupted']
  ] as const)
    it(`L40: a command that ends with ${code} while its peer stops has ${outcome}`, async () => {
      const { runner, calls, exit, started } = createRunner()
      runner.perform({ ...RUN, step: 'start' })
      await started
      const closed = runner.close(HOUR_MS)
      exit(code)
      await closed
      assert.deepEqual(calls, ['start', outcome])
    })

  it('L40: a command that outlasts the stop of its peer is killed, and has no outcome', async () => {
    const { runner, calls, started } = createRunner()
    runner.perform({ ...RUN, step: 'start' })
    await started
    await runner.close(1)
    assert.deepEqual(calls, ['start', 'kill', 'interrupted'])
  })

  it('D10: a run waits for the repair of a bundle, and starts its command only once', async () => {
    const { runner, calls, exit } = createRunner(2)
    runner.perform({ ...RUN, step: 'start' })
    exit(1)
    await runner.close(HOUR_MS)
    assert.deepEqual(calls, ['repair', 'repair', 'start', 'failed'])
  })

  it('L40: no command starts after the peer has begun to stop', async () => {
    const { runner, calls } = createRunner()
    assert.equal(runner.close(HOUR_MS), undefined)
    runner.perform({ ...RUN, step: 'start' })
    await runner.close(HOUR_MS)
    assert.deepEqual(calls, ['interrupted'])
  })

  it('L44: a command that an operator stops has not succeeded, whatever its exit code', async () => {
    const { runner, calls, started } = createRunner()
    runner.perform({ ...RUN, step: 'start' })
    await started
    runner.perform({ ...RUN, step: 'stop' })
    await runner.close(HOUR_MS)
    assert.deepEqual(calls, ['start', 'stop', 'stopped'])
  })
})
