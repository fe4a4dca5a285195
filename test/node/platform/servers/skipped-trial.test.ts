import assert from 'node:assert/strict'
import { ServerAttempt } from '../../../../node/platform/servers/daemon/server-attempt.ts'
import { ServerProcess } from '../../../../node/platform/servers/daemon/server-process.ts'
import { unitProgramSchema } from '../../../../src/upgrade/unit-recipe.ts'

const FAILS = { code: 1, cause: 'own', hasRun: true, text: 'connection refused' }

/** Assesses a replacing version with a new `ready` hook that always fails. Such a trial is not repeated. */
async function assess(isFirst: boolean, findsServer: () => Promise<boolean>) {
  let runs = 0
  const run = async () => {
    runs += 1
    return FAILS
  }
  const processOf = (ready: string) => {
    const recipe = unitProgramSchema.parse({ unit: 'db.service', ready: [ready] })
    const runner = { readContents: async () => ({ recipe }), findsServer }
    const never = new Promise(() => undefined)
    const parts = { runner, isLaunched: true, isOverdue: false, ended: never, runHook: run }
    const process = { ...parts, prepare: async () => undefined, findRestartReasons: async () => [] }
    return Object.setPrototypeOf(process, ServerProcess.prototype)
  }
  const next = processOf('new')
  const attempt = new ServerAttempt({
    ...{ number: 2, version: 2, hasStopHooks: false, log: () => undefined, checkPorts: async () => undefined },
    state: isFirst ? { migration: { process: next } as never } : { inPlace: 1, warm: async () => next },
    openHooks: async () => ({ run, facts: { hookMs: { ready: 1000 } }, hosted: next }) as never,
    signed: () => ({ upgrade: { schedule: { when: { kind: 'immediately' }, constraints: [] } }, replaces: ['faulty'] })
  })
  const old = isFirst ? undefined : ({ version: 1, process: processOf('old') } as never)
  if (!isFirst) await attempt.copy(old, [])
  const { hookFailure } = await attempt.assess(old)
  return { runs, hasFailed: hookFailure !== undefined }
}

describe('the trial of new hooks needs a running server (SPEC X25)', () => {
  for (const isFirst of [true, false])
    it(`is skipped for a ${isFirst ? 'first' : 'later'} version where no server runs`, async () => {
      assert.deepEqual(await assess(isFirst, async () => true), { runs: 1, hasFailed: true })
      assert.deepEqual(await assess(isFirst, async () => false), { runs: 0, hasFailed: false })
    })

  it('does not blame the hook if the server has stopped during the trial', async () => {
    const states = [true, false]
    assert.deepEqual(await assess(false, async () => states.shift()!), { runs: 1, hasFailed: false })
  })

  it('runs if the state of the server cannot be read', async () => {
    assert.deepEqual(await assess(false, () => Promise.reject(new Error('no agent'))), { runs: 1, hasFailed: true })
  })
})
