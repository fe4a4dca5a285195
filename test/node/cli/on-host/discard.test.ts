import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { discard, discardSoleCopies } from '../../../../node/cli/on-host/discard.ts'

const KEPT = 'version-1-until-2000000000.kept'
const GIVEN_UP = 'version-2-given-up-1900000000'
const SEEN = 'version-3-attempt-4'

describe('discard', () => {
  let data = ''
  const listLeft = (): string[] => ['previous', 'kept'].flatMap((place) => readdirSync(join(data, place, 'Shop')))
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'discard-'))
    writeFileSync(join(data, 'peer.sqlite'), '')
    for (const name of [KEPT, GIVEN_UP]) mkdirSync(join(data, 'previous', 'Shop', name), { recursive: true })
    mkdirSync(join(data, 'kept', 'Shop', SEEN), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true }))

  it('L31: keeps the data that has no other copy, and names the flags that delete it', async () => {
    assert.match((await discard(data, 'Shop')).text, /upstart discard Shop --given-up.*upstart discard Shop --seen/s)
    assert.deepEqual(listLeft(), [GIVEN_UP, SEEN])
  })

  it('L31: deletes nothing else with --given-up', async () => {
    await discardSoleCopies(data, 'Shop', ['given up'])
    assert.deepEqual(listLeft(), [KEPT, SEEN])
  })

  it('L22: deletes nothing else with --seen', async () => {
    await discardSoleCopies(data, 'Shop', ['seen'])
    assert.deepEqual(listLeft(), [KEPT, GIVEN_UP])
  })
})
