/** What `deploy` says about the rehearsals on peers. */
import assert from 'node:assert/strict'
import { warnOfMissingGuards, warnOfMissingSpace, withRehearsals } from '../../../node/cli/fleet/rehearsal-verdict.ts'
import { FakeFleet } from './fake-fleet.ts'

describe('the rehearsals in the verdict of deploy', () => {
  const definitionWith = (more = {}): any => ({ version: 2, classes: [{ from: 'IntSet', to: 'IntSet', ...more }] })

  /** @param results one for each peer that runs version 2, or undefined if that peer did not rehearse */
  function verdict(results: (object | undefined)[], definition = definitionWith()): string {
    const { status } = new FakeFleet()
    const [[first], [peer]] = [status.log, status.peers]
    status.log = [first!, { ...first!, version: 2 }]
    status.peers = results.map((result, at) => ({
      ...peer!,
      peer: `peer-${at}`,
      name: `web-${at}`,
      objects: { IntSet: { ...peer!.objects['IntSet']!, version: 2 } },
      rehearsals: result && { IntSet: { version: 2, scope: 'all', findings: [], notes: [], skipped: [], ...result } }
    })) as typeof status.peers
    return withRehearsals({ json: {}, text: 'done' }, status, definition).text
  }

  it('names what each peer compared, what it did not compare, and the peers that did not rehearse', () => {
    const text = verdict([{ compared: '3 rows', skipped: ['writes'] }, undefined])
    assert.match(text, /web-0.*: compared 3 rows\n {4}not compared: writes\n {2}not rehearsed on web-1/)
  })

  it('counts the incomplete rehearsals among those that it does not show', () => {
    const whole = { compared: '3 rows' }
    const text = verdict([whole, whole, whole, whole, { ...whole, skipped: ['writes'] }, { skipped: ['no space'] }])
    assert.match(text, /3 more rehearsals: 0 with findings, 1 that skipped a part, 1 that compared nothing/)
  })

  it('says why no peer has rehearsed', () => {
    assert.match(verdict([undefined]), /^IntSet was not rehearsed: no known peer reports/)
    assert.match(verdict([undefined], definitionWith({ rehearse: { peers: 'none' } })), /has rehearse: 'none'/)
  })

  it('counts each rank, and says how many findings and gaps it does not list', () => {
    const counts = { data: 0, failures: 1, values: 40, presentation: 0 }
    const ranked = [{ id: 'IntSet:fails:size', rank: 'failures', text: 'size fails' }]
    const totals = { open: 41, accepted: 0, notCompared: 3 }
    const text = verdict([{ level: 'responses', counts, totals, ranked, notCompared: ['writes'] }])
    assert.match(text, /lost data: 0, failing requests: 1, changed values: 40, presentation: 0\n +FOUND: size fails/)
    assert.match(text, /FOUND: 40 more.*upstart findings web-0\n +not compared: writes\n +not compared: 2 more/)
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
