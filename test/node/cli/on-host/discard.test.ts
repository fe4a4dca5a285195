import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { discard, discardSoleCopies } from '../../../../node/cli/on-host/discard.ts'
import { markReplaced } from '../../../../node/peer/daemon/objects/replaced-states.ts'
import { openStore } from '../../../../node/peer/store/store.ts'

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

  it('L25: finishes a deletion that was interrupted', async () => {
    renameSync(join(data, 'previous', 'Shop', KEPT), join(data, 'previous', 'Shop', 'discarded-version-1'))
    await discard(data, 'Shop')
    assert.deepEqual(listLeft(), [GIVEN_UP, SEEN])
  })

  it('L25: names a replaced state that the peer has not moved yet, but not the current one', async () => {
    rmSync(join(data, 'peer.sqlite'))
    const store = openStore(data)
    const shop = { object: 'Shop', current: { version: 2, entry: 'e', attempt: 3 }, phase: { name: 'idle' } }
    store.commit({ put: [['object/Shop', shop]], delete: [] })
    store.close()
    for (const attempt of ['2', '3']) {
      mkdirSync(join(data, 'objects', 'Shop', attempt), { recursive: true })
      await markReplaced(join(data, 'objects', 'Shop', attempt), 1, { by: 2, at: 0 })
    }
    assert.deepEqual((await discard(data, 'Shop')).text.match(/objects\/Shop\/\S+ stays/g), ['objects/Shop/2 stays'])
  })

  it('L22: deletes nothing else with --seen', async () => {
    await discardSoleCopies(data, 'Shop', ['seen'])
    assert.deepEqual(listLeft(), [KEPT, GIVEN_UP])
  })
})
