import assert from 'node:assert/strict'
import { defineUpgrade } from '../../../src/upgrade/define.ts'
import { findServer } from '../../../src/upgrade/server.ts'

const server = { command: ['./db'], ready: './db ping' }
const define = (fields: any) => defineUpgrade({ version: 2, description: '', classes: { Db: fields } })

describe('the definition of a server (SPEC X1)', () => {
  it('becomes a constraint, needs the network and its environment file, and has no canaries by default', () => {
    const recipe = { ...server, leader: 'true', ports: { 5432: 15432 }, environment: { file: '/etc/db.env' } }
    const upgrade = define({ server: recipe, undo: 'while-mixed' }).classes[0]!
    assert.deepEqual(findServer(upgrade), { kind: 'server', ports: [[5432, 15432]], leader: true, undo: 'while-mixed' })
    assert.deepEqual(upgrade.needs, { network: true, files: ['/etc/db.env'] })
    assert.equal(upgrade.schedule.when.kind, 'lock')
    assert.deepEqual(
      upgrade.schedule.constraints.map(({ kind }) => kind),
      ['rolling', 'guard', 'server']
    )
    assert.equal(upgrade.undo, undefined)
  })

  for (const [what, fields, message] of [
    ['both kinds', { server, object: './a.ts' }, /exactly one/],
    ['neither kind', {}, /exactly one/],
    ['no ready hook', { server: { command: ['./db'] } }, /ready/],
    ['an empty hook', { server: { ...server, ready: ' ' } }, /ready/],
    ['a misspelt hook', { server: { ...server, beforestop: 'true' } }, /beforeStop/],
    ['a port that leads to itself', { server: { ...server, ports: { 5432: 5432 } } }, /same port/],
    ['a port that does not exist', { server: { ...server, ports: { 70000: 1 } } }, /ports/],
    ['SIGKILL as its stop signal', { server: { ...server, stop: { signal: 'SIGKILL' } } }, /signal/],
    ['a time without a unit', { server: { ...server, stop: { within: '90' } } }, /within/],
    ['an adapter', { server, past: 'subtype' }, /"past"/],
    [
      'a migration that is undone without one',
      { server, transform: './t.ts', undo: 'while-mixed' },
      /reverse migration/
    ],
    ['a rule for the rollback of a class', { object: './a.ts', undo: 'never' }, /servers only/],
    [
      'a constraint that only pack writes',
      { object: './a.ts', schedule: { when: { kind: 'immediately' }, constraints: [{ kind: 'server' }] } },
      /only "pack"/
    ]
  ] as const)
    it(`is rejected with ${what}`, () => assert.throws(() => define(fields), { name: 'Malformed', message }))
})
