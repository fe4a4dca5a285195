/** SPEC Z15: what a peer remembers about its export after the data has been copied back. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openStore } from '../../../../node/peer/store/store.ts'
import { mark, readMark, writeExportMetadata } from '../../../../node/platform/export/export-files.ts'
import { takeDataBack } from '../../../../node/platform/export/returned-state.ts'

describe('the marker of an export', () => {
  let directory: string
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'upstart-returned-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  it('still lists the servers after an interrupted copy has been completed', async () => {
    const data = join(directory, 'peer')
    const from = join(directory, 'out')
    const store = openStore(data)
    const stored = { identity: 'p', fleet: 'f', peer: { format: 1, incarnation: 3 }, away: 3 }
    store.commit({ put: Object.entries(stored), delete: [] })
    store.close()
    const at = '2026-01-01T00:00:00.000Z'
    mkdirSync(from)
    writeExportMetadata(from, { format: 1, at, peer: 'p', fleet: 'f', incarnation: 3, objects: {} })
    const marker = { format: 1 as const, at, to: from, services: ['Db', 'Shop'], servers: ['Db'] }
    mark(data, { ...marker, isHalfReturned: true })

    await takeDataBack({ data, from, isReplaced: false })
    assert.deepEqual(readMark(data), marker)
  })
})
