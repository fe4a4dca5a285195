import assert from 'node:assert/strict'
import { mkdtemp, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseOutages } from '../../../sim/scenario-file/outages.ts'
import { TableReader } from '../../../sim/scenario-file/table-reader.ts'

describe('sim/scenario-file/table-reader', () => {
  let folder: string
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'tables-'))
  })
  after(() => rm(folder, { recursive: true }))

  it('parses a trace once for all variants that have the same clock', async () => {
    const path = join(folder, 'dates.csv')
    await writeFile(path, 'host,down,duration\na,2026-03-14 08:00,1m')
    const tables = new TableReader(assert.fail)
    const read = async (clock: { timezone: string; startsAt?: string }) => {
      const { value } = await tables.read(path, 'dates.csv', parseOutages, clock)
      return { value, startsAt: clock.startsAt }
    }
    const first = await read({ timezone: 'UTC' })
    const second = await read({ timezone: 'UTC' })
    assert.equal(second.value, first.value)
    assert.equal(second.startsAt, '2026-03-14T08:00:00.000Z')
    assert.equal((await read({ timezone: 'Europe/Berlin' })).startsAt, '2026-03-14T07:00:00.000Z')
  })

  it('announces a long read before it begins, and refuses a file above the limit', async () => {
    const path = join(folder, 'large.csv')
    const said: string[] = []
    const read = async (bytes: number) => {
      await writeFile(path, '')
      await truncate(path, bytes)
      return new TableReader((text) => said.push(text)).read(path, 'large.csv', () => said.push('parsed'), {
        timezone: 'UTC'
      })
    }
    await read(5e6)
    await assert.rejects(read(64 * 2 ** 20 + 1), /larger than 64 MiB/)
    assert.deepEqual(said, ['reading large.csv (5 MB), which can take up to a minute', 'parsed'])
  })
})
