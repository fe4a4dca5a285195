/** What `deploy` says about the rehearsals on peers. */
import assert from 'node:assert/strict'
import { formatEvidence, summarizeRollout } from '../../../../node/cli/deploy/deploy-summary.ts'
import {
  describeHalts,
  describeRehearsals,
  noteUncalledCode,
  warnOfMissingGuards,
  warnOfMissingSpace
} from '../../../../node/cli/deploy/rehearsal-verdict.ts'
import { FakeFleet } from '../fake-fleet.ts'

describe('the rehearsals in the verdict of deploy', () => {
  const definitionWith = (more = {}): any => ({ version: 2, classes: [{ from: 'IntSet', to: 'IntSet', ...more }] })

  /** @param results one for each peer that runs version 2, or undefined if that peer did not rehearse */
  function statusWith(results: (object | undefined)[]) {
    const { status } = new FakeFleet()
    const [first] = status.log
    const [peer] = status.peers
    status.log = [first!, { ...first!, version: 2 }]
    status.peers = results.map((result, at) => ({
      ...peer!,
      peer: `peer-${at}`,
      name: `web-${at}`,
      objects: { IntSet: { ...peer!.objects['IntSet']!, version: 2 } },
      rehearsals: result && { IntSet: { version: 2, scope: 'all', findings: [], notes: [], skipped: [], ...result } }
    })) as typeof status.peers
    return status
  }
  const summary = (results: (object | undefined)[], definition = definitionWith(), room = 7): string[] =>
    formatEvidence([summarizeRollout(statusWith(results), definition)], room)

  it('names what was compared and what was not, and leaves out the peers that had nothing to do', () => {
    assert.deepEqual(summary([{ compared: '3 rows', skipped: ['writes'] }, { skipped: ['no requests'] }, undefined]), [
      'checked: a rehearsal on web-0 (3 rows)',
      'not checked: writes'
    ])
  })

  it('names the host of a gap that the host with the copy of the database does not have', () => {
    const results = [
      { compared: '3 rows', hasDatabase: true, skipped: ['writes'] },
      { compared: '1 file', skipped: ['the data after the start'] }
    ]
    assert.equal(summary(results)[1], 'not checked: writes; on web-1, the data after the start')
  })

  it('claims no check if no peer has compared anything, or has rehearsed at all', () => {
    assert.match(summary([{ skipped: ['no space'] }]).join('\n'), /^not checked: the data of IntSet, .*; no space$/)
    assert.match(summary([undefined]).join('\n'), /^not checked: .*no peer reports a rehearsal$/)
    assert.match(summary([undefined], definitionWith({ rehearse: { peers: 'none' } })).join(), /rehearse: 'none'/)
  })

  it('Q48: names a class of which no read was compared, however little room there is', () => {
    const uncompared = { compared: '3 entries', uncomparedReads: 85, skipped: ['get, because it was refused'] }
    assert.match(
      summary([uncompared], definitionWith(), 0).at(-1)!,
      /no rehearsal has compared a read of IntSet \(85 .*refused$/
    )
    assert.doesNotMatch(summary([uncompared, { compared: '2 reads, 3 entries' }]).join(), /warning/)
    assert.match(
      summary([{ compared: '3 rows', skipped: ['responses, because x'] }])[1]!,
      /responses of IntSet, because x/
    )
  })

  it('Q49: says if the calls on the canaries have not reached the new code', () => {
    const canary = { object: 'IntSet', version: 2, peers: [], served: 9, unreported: 0, required: null, text: '' }
    const notes = (more: object): string[] =>
      noteUncalledCode({ ...statusWith([]), canaries: [{ ...canary, ...more }] }, 2)
    assert.match(notes({ isNewCodeUncalled: true }).join(), /^no call at version 2 of IntSet/)
    assert.deepEqual(notes({}), [])
  })

  it('keeps to its room however much the peers report, and counts what it leaves out', () => {
    const many = Array.from({ length: 30 }, (_, at) => ({
      compared: '3 rows',
      skipped: [`the table with the number ${at}, which is too large`],
      notes: [`route ${at} has changed`]
    }))
    const lines = summary(many)
    assert.equal(lines.length, 7)
    assert.match(lines[1]!, /; and 28 more \(--verbose\)$/)
    assert.equal(lines.at(-1), 'note: --verbose shows 26 more notes')
    assert.equal(summary(many, definitionWith(), Number.POSITIVE_INFINITY).length, 61)
    assert.equal(describeRehearsals(statusWith(many), 2).length, 90)
  })

  it('prints each change once, even if there is no room', () => {
    const changing = { compared: '2 reads', changes: ['GET /a differs', 'GET /b differs'] }
    assert.deepEqual(summary([changing, changing]).slice(1), [
      'changed: GET /a differs',
      'changed: GET /b differs',
      'note: see examples: upstart findings web-0'
    ])
    assert.deepEqual(summary([changing, changing], definitionWith(), 2).slice(1), [
      'changed: GET /a differs',
      'changed: GET /b differs',
      'note: see examples: upstart findings web-0'
    ])
  })

  it('names each cause of a halt once, without counts, and says how many findings it does not list', () => {
    const counts = { data: 0, failures: 1, values: 40, presentation: 0 }
    const ranked = [
      { id: 'IntSet:fails:size', rank: 'failures', text: 'size fails' },
      { id: 'IntSet:response:has', rank: 'values', text: 'has differs', accepted: true }
    ]
    const halt = (open: number) => ({
      level: 'responses',
      counts,
      totals: { open, accepted: 1, notCompared: 0 },
      ranked
    })
    assert.deepEqual(describeHalts(statusWith([halt(41), halt(1)]), 2), [
      'cause: size fails',
      '  and 40 more findings; list them: upstart findings web-0',
      '  found by the rehearsal on web-0, web-1'
    ])
  })

  it('Q40: counts the findings after the first failure, but states lost data and a missing rollback', () => {
    const ranked = [
      { id: 'IntSet:lost:a', rank: 'data', text: 'a is lost' },
      { id: 'IntSet:lost:table:users', rank: 'data' },
      { id: 'IntSet:no-rollback', rank: 'failures', text: 'no rollback' },
      { id: 'IntSet:fails:put', rank: 'failures', text: 'put fails' },
      { id: 'IntSet:fails:get', rank: 'failures', text: 'get fails' },
      ...Array.from({ length: 15 }, (_, at) => ({ id: `IntSet:stored:${at}`, rank: 'values' }))
    ]
    assert.deepEqual(describeHalts(statusWith([{ level: 'data', ranked, totals: { open: 20 } }]), 2), [
      'cause: a is lost',
      'cause: no rollback',
      'cause: put fails',
      'cause: data is also lost or changed in table users',
      '  and 16 more findings (failing requests: 1, changed values: 15); list them: upstart findings web-0',
      '  found by the rehearsal on web-0'
    ])
  })

  it('warns of a host that lacks the space, and says what follows', () => {
    const { status } = new FakeFleet()
    const warn = (more: object) =>
      warnOfMissingSpace(definitionWith({ transform: null, ways: [], ...more }), status).join()
    assert.equal(warn({}), '')
    status.peers[0]!.rehearsalNeedsMib = { IntSet: 4200 }
    assert.match(warn({}), /upgrades without a rehearsal.*4,200 MiB/)
    assert.match(warn({ transform: './migrate.ts' }), /halts the roll-out/)
    assert.equal(warn({ rehearse: { peers: 'none' } }), '')
  })

  it('warns if no guard halts at the first failure', () => {
    const warnings = (constraints: object[], definition = definitionWith()) =>
      warnOfMissingGuards(definition, { classes: [{ from: 'IntSet', to: 'IntSet', schedule: { constraints } }] } as any)
    assert.match(warnings([])[0]!, /^the schedule of IntSet has no guard/)
    assert.equal(warnings([{ kind: 'guard', failedPerMillion: 100_000 }]).length, 1)
    assert.deepEqual(warnings([{ kind: 'guard', failedPerMillion: 0 }]), [])
    assert.deepEqual(warnings([], definitionWith({ rehearse: { peers: 'none' } })), [])
  })
})
