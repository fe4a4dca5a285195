/**
 * When the clients of one peer out of three suffer, the commands at another peer object, and the printed advice ends the problem (SPEC
 * C50). These tests follow each kind of advice on real peers. `suffering-replayed.long.test.ts` checks every row with every tool.
 */
import assert from 'node:assert/strict'
import { awaitHealth, beginRow, endRow, eventually, observe, shopOfSuite } from './suffering-fleet.ts'
import { ROWS } from './suffering-rows.ts'

describe('clients that suffer on one real peer out of three', function () {
  this.timeout(900_000)
  const shop = shopOfSuite()

  for (const row of ROWS.filter(({ isOnlyReplayed }) => !isOnlyReplayed))
    it(`C50: the advice helps if ${row.what}`, async () => {
      const fix = await beginRow(shop(), row)
      await observe(shop())
      await endRow(shop(), row, fix)
    })

  it('doctor reports an HTTP service that has no listener, also by the data directory alone', async () => {
    const { asked, fleet } = shop()
    const { proxy } = asked.settings
    shop().configure(asked, { proxy: [] })
    for (const options of [['--data', asked.data], fleet])
      await eventually(async () => {
        const { code, text } = await shop().upstart('doctor', ...options)
        assert.match(text, /BAD +Shop +.*listener.*\n +fix: .*upstart host set proxy\+=Shop@\d+=/)
        assert.match(text, /on the host of web-1, add Shop@\d+=HOST:PORT to "proxy"/)
        assert.equal(code, 1)
      })
    shop().configure(asked, { proxy })
  })

  it('C50: the commands are calm again once all advice has been followed', () => awaitHealth(shop()))
})
