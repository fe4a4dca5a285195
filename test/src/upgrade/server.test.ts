import assert from 'node:assert/strict'
import { defineUpgrade } from '../../../src/upgrade/define.ts'
import { decodeMarkers } from '../../../src/upgrade/version-facts.ts'

const server = { command: ['./db'], ready: './db ping' }
const define = (fields: any) => defineUpgrade({ version: 2, description: '', classes: { Db: fields } })

describe('the definition of a server (SPEC X1)', () => {
  it('becomes a constraint, needs the network and its environment file, and has no canaries by default', () => {
    const recipe = { ...server, leader: 'true', ports: { 5432: 15432 }, environment: { file: '/etc/db.env' } }
    const upgrade = define({ server: recipe, undo: 'while-mixed' }).classes[0]!
    assert.deepEqual(decodeMarkers(upgrade.schedule).server, {
      kind: 'server',
      ports: [[5432, 15432]],
      leader: true,
      undo: 'while-mixed'
    })
    assert.deepEqual(upgrade.needs, { network: true, files: ['/etc/db.env'] })
    assert.equal(upgrade.schedule.when.kind, 'lock')
    assert.deepEqual(
      upgrade.schedule.constraints.map(({ kind }) => kind),
      ['rolling', 'guard', 'server']
    )
    assert.equal(upgrade.undo, undefined)
  })

  it('U31: may have a variable that looks like a secret only if that is marked as public', () => {
    const recipe = { ...server, variables: { ROOT_PASSWORD: 'hunter2' } }
    assert.throws(() => define({ server: recipe }), /^(?!.*hunter2).*variables\.ROOT_PASSWORD.*may be a secret/)
    const [program] = Object.values(define({ server: { ...recipe, publicVariables: ['ROOT_PASSWORD'] } }).programs)
    assert.partialDeepStrictEqual(program, { variables: recipe.variables })
    assert.ok(!('publicVariables' in program!))
  })

  it('gets the default minimum ready time, unless it sets one or both durations', () => {
    const minReadyOf = (minReady: unknown) => {
      const [program] = Object.values(define({ server: { ...server, minReady } }).programs)
      return program?.role === 'server' ? program.minReady : undefined
    }
    assert.deepEqual([undefined, '0s', { first: '5m' }].map(minReadyOf), [
      { first: '1m', others: '10s' },
      { first: '0s', others: '0s' },
      { first: '5m', others: '10s' }
    ])
  })

  it('gets a further constraint only for the fields that release 0.2.0 must not ignore', () => {
    const lastOf = (fields: object) =>
      define({ server: { ...server, ...fields } }).classes[0]!.schedule.constraints.at(-1)
    const ignorable = { minReady: '5m', ports: { 1: 2 }, halfClose: true, timeouts: {}, variables: {} }
    assert.equal(lastOf(ignorable)?.kind, 'server')
    const needed = { timeouts: { ready: '20s' }, variables: { A: '' }, beforeStop: 'drain', afterAbort: 'resume' }
    assert.deepEqual(lastOf(needed), { kind: 'recipe', uses: ['timeouts', 'variables', 'afterAbort'] })
  })

  for (const [what, fields, message] of [
    ['a minimum ready time without a unit', { server: { ...server, minReady: 30 } }, /minReady.*like '30s'/],
    ['a wrong minimum ready time, with one message', { server: { ...server, minReady: 'soon' } }, /minReady: [^;]*$/],
    ['a time limit for a hook that it lacks', { server: { ...server, timeouts: { alive: '5s' } } }, /no "alive" hook/],
    ['a time limit for an unknown hook', { server: { ...server, timeouts: { redy: '5s' } } }, /redy/],
    ['a variable that is not a string', { server: { ...server, variables: { PORT: 1 } } }, /must be a string/],
    ['a variable that the peer sets', { server: { ...server, variables: { UPSTART_PEER: 'a' } } }, /the peer sets/],
    ['an invalid variable name', { server: { ...server, variables: { 'A=B': 'a' } } }, /name of an environment/],
    ['afterAbort but no beforeStop', { server: { ...server, afterAbort: 'true' } }, /reverses "beforeStop"/],
    ['halfClose but no ports', { server: { ...server, halfClose: true } }, /applies to "ports"/],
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
