/** SPEC L57: what a recovery puts back of a class's entries, and of files. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { States, summarize } from './states.ts'

describe('the recovery of entries', () => {
  const kept = () =>
    new States()
      .put({
        'note/1': { text: 'milk', tags: ['a'] },
        'note/2': { text: 'eggs', tags: ['c'] },
        'user/ann': 1,
        motto: 'go'
      })
      .keep()

  it('L57: fills a field, and keeps the later edits of the same entry', async () => {
    using states = kept().put({
      'note/1': { text: '', tags: ['b'], by: 'ann' },
      'note/2': { tags: ['c'] },
      'user/ann': undefined
    })
    assert.deepEqual(await states.recover(['note/ text']), { 'note/ text': { blanked: 2, returned: 2 } })
    assert.deepEqual(states.entries(), {
      'note/1': { text: 'milk', tags: ['b'], by: 'ann' },
      'note/2': { text: 'eggs', tags: ['c'] },
      motto: 'go'
    })
  })

  it('selects a prefix, one key, or the keys without a prefix', async () => {
    using states = kept().put({ 'note/1': undefined, 'note/2': undefined, 'user/ann': undefined, motto: '' })
    assert.deepEqual(await states.recover(['note/2', '*']), {
      'note/': { missing: 1, returned: 1 },
      '*': { blanked: 1, returned: 1 }
    })
    await states.recover(['user/'])
    assert.deepEqual(Object.keys(states.entries()), ['motto', 'note/2', 'user/ann'])
  })

  it('L57: overwrites what has not changed since a later state', async () => {
    using states = kept()
      .put({ 'note/1': { text: 'MILK' }, 'note/2': { text: 'EGGS' } })
      .keep()
    states.put({ 'note/2': { text: 'edited' }, 'user/ann': undefined })
    assert.deepEqual(await states.recover(['note/ text', 'user/'], { overwrite: true, unchangedSince: 'second' }), {
      'note/ text': { differing: 2, returned: 1, edited: 1 },
      'user/': { missing: 1, edited: 1 }
    })
    assert.deepEqual(states.entries(), { 'note/1': { text: 'milk' }, 'note/2': { text: 'edited' }, motto: 'go' })
  })

  it('L57: fills no later entry that has taken the number of a lost one', async () => {
    using states = new States()
      .put({ 'n/9': { title: 'a', text: 'milk' }, 'n/10': { title: 'b', text: 'secret' } })
      .keep()
    states.put({ 'n/9': { title: 'a' }, 'n/10': { title: 'later' } })
    assert.deepEqual(await states.recover(['n/ text']), { 'n/ text': { blanked: 2, returned: 1, doubtful: 1 } })
    assert.deepEqual(states.entries()['n/10'], { title: 'later' })
    await states.recover(['n/ text'], { ids: 'same' })
    assert.deepEqual(states.entries()['n/10'], { title: 'later', text: 'secret' })
  })

  it('follows a prefix that the operator says was renamed', async () => {
    using states = kept().put({ 'user/ann': undefined })
    await states.recover(['user/'], { renamed: [['user/', 'person/']] })
    assert.equal(states.entries()['person/ann'], 1)
  })
})

describe('the recovery of files', () => {
  const kept = () =>
    new States(['uploads', 'db.json'])
      .write({ 'uploads/a': 'A', 'uploads/b': 'B', 'uploads/deep/c': 'C', 'server.py': 'code' })
      .write({
        'db.json': '{\n  "posts": [{ "id": 1, "text": "x", "n": 9007199254740993 }, { "id": 2, "text": "y" }]\n}\n'
      })
      .keep()

  it('L57: returns missing and emptied files, and keeps later ones', async () => {
    using states = kept().write({ 'uploads/a': '', 'uploads/b': 'later', 'uploads/deep': null, 'uploads/new': 'N' })
    const recovery = states.write({ 'server.py': null }).survey(['uploads/'])
    await recovery.stage(states.present)
    assert.deepEqual(summarize(await recovery.putBack(states.present, 2)), {
      'uploads/': { missing: 1, blanked: 1, differing: 1, returned: 2 }
    })
    assert.deepEqual(
      ['a', 'b', 'deep/c', 'new'].map((one) => states.read(`uploads/${one}`)),
      ['A', 'later', 'C', 'N']
    )
    assert.equal(statSync(states.path('uploads/a')).nlink, 1)
    assert.deepEqual(readdirSync(states.present).sort(), ['files', 'state.sqlite'])
  })

  it('a trial counts the files, and writes none', async () => {
    using states = kept().write({ 'uploads/a': null })
    const lacks = await states.survey(['uploads/a']).putBack(join(states.top, 'snapshot'), 2, states.present)
    assert.deepEqual(summarize(lacks), { 'uploads/': { missing: 1, returned: 1 } })
    assert.equal(existsSync(states.path('uploads/a')), false)
  })

  it('overwrites the files that have not changed since a later state', async () => {
    using states = kept().write({ 'uploads/a': 'bad', 'uploads/b': 'bad' }).keep().write({ 'uploads/b': 'later' })
    await states.recover(['uploads/'], { overwrite: true, unchangedSince: 'second' })
    assert.deepEqual([states.read('uploads/a'), states.read('uploads/b')], ['A', 'later'])
  })

  it('L57: merges a JSON file by the ids of its items, without rounding a number', async () => {
    using states = kept().write({ 'db.json': '{\n\t"posts": [{ "id": 2 }, { "id": 3, "n": 1.0 }]\n}\n' })
    assert.deepEqual(await states.recover(['db.json']), {
      'db.json posts[].text': { blanked: 1, returned: 1 },
      'db.json posts[]': { missing: 1, returned: 1 }
    })
    assert.equal(
      states.read('db.json').replaceAll(/\n\t*| /g, ''),
      '{"posts":[{"id":2,"text":"y"},{"id":3,"n":1.0},{"id":1,"text":"x","n":9007199254740993}]}'
    )
  })

  it('L57: fills no later item of a JSON list that has taken the id of a lost one', async () => {
    using states = new States(['db.json']).write({ 'db.json': '[{"id":1,"by":"ann","text":"secret"}]' }).keep()
    await states.write({ 'db.json': '[{"id":1,"by":"bob"}]' }).recover(['db.json'])
    assert.equal(states.read('db.json'), '[{"id":1,"by":"bob"}]')
  })

  it('takes a file for a journal only next to a database', async () => {
    using states = new States(['d']).write({ 'd/a': 'A', 'd/b': 'B', 'd/b-journal': 'J' }).keep()
    await states.write({ 'd/a': null, 'd/a-journal': 'later', 'd/b-journal': null }).recover(['d/'])
    assert.deepEqual(
      ['a', 'a-journal', 'b-journal'].map((one) => states.read(`d/${one}`)),
      ['A', 'later', 'J']
    )
  })

  it('returns no file of a process, and none into a store that has gone on', async () => {
    using states = new States(['d']).write({ 'd/app.pid': '7', 'd/level/000005.ldb': 'old' }).keep()
    await states.write({ 'd/app.pid': null, 'd/level/000005.ldb': null, 'd/level/000009.ldb': 'new' }).recover(['d/'])
    assert.deepEqual(readdirSync(states.path('d'), { recursive: true }), ['level', 'level/000009.ldb'])
    await states.write({ 'd/level': null }).recover(['d/'])
    assert.equal(states.read('d/level/000005.ldb'), 'old')
  })

  it('writes through no symlink that the service has left', async () => {
    using states = kept().write({ 'uploads/deep': null })
    const outside = join(states.top, 'outside')
    mkdirSync(outside)
    symlinkSync(outside, states.path('uploads/deep'))
    assert.deepEqual(await states.recover(['uploads/']), { 'uploads/': { missing: 1, forbidden: 1 } })
    assert.deepEqual(readdirSync(outside), [])
  })

  it('puts nothing where the service no longer has data', async () => {
    using states = kept().write({ uploads: null })
    states.declare(['db.json'])
    assert.deepEqual(await states.recover(['uploads/']), {
      'uploads/': { missing: 3, obstacle: 'it is no longer in "data"' }
    })
  })
})
