import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { discard, discardGivenUp } from '../../../../node/cli/on-host/discard.ts'

const KEPT = 'version-1-until-2000000000'
const GIVEN_UP = 'version-2-given-up-1900000000'

describe('discard', () => {
  let data = ''
  const listLeft = (): string[] => readdirSync(join(data, 'previous', 'Shop'))
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'discard-'))
    writeFileSync(join(data, 'peer.sqlite'), '')
    for (const name of [KEPT, GIVEN_UP]) mkdirSync(join(data, 'previous', 'Shop', name), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true }))

  it('L31: keeps the data that was given up, and names the flag that deletes it', async () => {
    assert.match((await discard(data, 'Shop')).text, /upstart discard Shop --given-up/)
    assert.deepEqual(listLeft(), [GIVEN_UP])
  })

  it('L31: deletes nothing else with --given-up', async () => {
    await discardGivenUp(data, 'Shop')
    assert.deepEqual(listLeft(), [KEPT])
  })
})
