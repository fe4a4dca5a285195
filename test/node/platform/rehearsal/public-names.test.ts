import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Finding } from '../../../../node/platform/rehearsal/findings.ts'
import { withPublicNames } from '../../../../node/platform/rehearsal/public-names.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const CODE = 'first(preorders, orders_table, Größe, annual, joann, 𐐨bob, eve𐐨, 😀smile, zoë2) last'
const CHANGE = { kind: 'changed', after: 'upgrade', unit: 'file', count: 1, of: 1, halts: true } as const

describe('the names in findings', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-names-'))
    writeFileSync(join(directory, 'code.js'), CODE)
  })
  after(() => removeDirectory(directory))

  for (const others of [0, 200])
    it(`show only whole words of the code, next to ${others} unknown words`, async () => {
      const finding: Finding = {
        ...CHANGE,
        subject: 'first/orders/GRÖßE/ann/bob/eve/smile/zoë/last',
        fields: Array.from({ length: others }, (_, at) => `user${at}`),
        examples: []
      }
      const [masked] = await withPublicNames([finding], [directory])
      assert.equal(masked!.subject, 'first/orders/GRÖßE/*/*/*/smile/*/last')
    })
})
