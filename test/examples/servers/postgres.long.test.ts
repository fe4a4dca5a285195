import assert from 'node:assert/strict'
import { assertNothingLost, assertRelease, exportAll } from './operator.ts'
import { abortWrongHook, adoptUnderLoad, rollOutUnderFaults, siteOfSuite, tidyWithoutAlarm } from './story.ts'
import { POSTGRES, psql } from './systems.ts'

describe('examples/postgres: a server loses no acknowledged write', function () {
  this.timeout(900_000)
  const site = siteOfSuite(POSTGRES)

  it('when it is adopted', async () => {
    await adoptUnderLoad(site())
    await assertRelease(site(), /^15\./)
  })

  it('when it removes a table and a WAL segment that a session has open', async () => {
    const run = (query: string) => psql(site().members[0]!, site(), query)
    // Old segments would otherwise be renamed and reused.
    await run('ALTER SYSTEM SET wal_recycle = off')
    await run('SELECT pg_reload_conf()')
    const session = assert.rejects(
      run('BEGIN; CREATE TABLE passing AS SELECT generate_series(1, 9999); COMMIT; SELECT pg_sleep(800)'),
      /terminating connection/
    )
    const sleepers = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    await site().until('the session is idle', async () => Number(await run(`SELECT count(*) ${sleepers}`)) === 1)
    await tidyWithoutAlarm(site(), async () => {
      for (const query of ['VACUUM FULL passing', 'DROP TABLE passing', 'SELECT pg_switch_wal()', 'CHECKPOINT'])
        await run(query)
    })
    await run(`SELECT pg_terminate_backend(pid) ${sleepers}`)
    await session
  })

  it('when version 18 has served with a wrong hook, and is aborted', async () => {
    // The hook passes its trial, because it works with the old release.
    const typo = `server: { ...postgres(v18), ready: v18 + '/pg_isready -h 127.0.0.1 -p 15432 && grep -x 15 data/PG_VERSION' }`
    await abortWrongHook(site(), (text) => text.replace('server: postgres(v18)', typo))
    await assertRelease(site(), /^18\./)
  })

  it('when that version is undone by a dump and a restore', async () => {
    await site().undo()
    await site().allRun(3)
    await assertRelease(site(), /^15\./)
    await assertNothingLost(site())
  })

  it('when its peer is killed at each step of the upgrade', async () => {
    // Warming can finish within milliseconds, so a delayed kill would hit a later step.
    const steps = { warm: 0, drain: 0, transform: 1000, prove: 0, serve: 0, start: 500 }
    await rollOutUnderFaults(site(), await site().pack('v2', 4), 4, steps)
    await assertRelease(site(), /^18\./)
  })

  it('when it is exported', async () => {
    await exportAll(site())
    await assertRelease(site(), /^18\./)
    await assertNothingLost(site())
  })
})
