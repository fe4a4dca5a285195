import assert from 'node:assert/strict'
import { neededBy, retirementNotes, retirementText } from '../../../../node/cli/rollout/retirement-warnings.ts'
import type { LoggedUpgrade, Status } from '../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../fake-fleet.ts'

/** Version 1 has IntSet and Queue, version 2 renames IntSet and changes Queue, and version 3 changes both again. */
describe('warnings before a version is retired', () => {
  let status: Status
  let second: LoggedUpgrade
  const listen = (className: string, version: number, inUse: boolean): void => {
    status.peers[1]!.listeners = [{ flag: 'proxy', class: className, version, address: '127.0.0.1:80', inUse }]
  }
  const isRecommended = (): boolean => /may be retired/.test(retirementText(status)!)

  beforeEach(() => {
    status = new FakeFleet().status
    status.log = ['IntSet', 'ColorSet', 'ColorSet'].map((name, at) => ({
      ...status.log[0]!,
      version: at + 1,
      hash: `${at + 1}`.repeat(64),
      evidence: at === 2 ? null : { behind: [], callers: [], lastCall: null },
      classes: [
        { name, object: 'IntSet', calls: {} },
        { name: 'Queue', object: 'Queue', calls: {} }
      ]
    }))
    second = status.log[1]!
  })

  it('the notes list every affected class and version, except those that are already retired', () => {
    assert.equal(isRecommended(), true)
    assert.deepEqual(retirementNotes(second.hash, status), ['this retires IntSet@1, ColorSet@2, Queue@1, Queue@2'])
    status.log[0]!.retired = true
    assert.deepEqual(retirementNotes(second.hash, status), ['this retires ColorSet@2, Queue@2'])
  })

  it('a listener in use on another peer prevents it, even for an older version under a former class name', () => {
    listen('IntSet', 1, true)
    assert.match(neededBy(second.hash, status)!, /^--proxy IntSet@1 of …/)
    assert.equal(isRecommended(), false)
    status.peers[1]!.gone = true
    assert.equal(neededBy(second.hash, status), undefined)
  })

  it('a listener for a later version, or for a class outside the upgrade, does not prevent it', () => {
    listen('ColorSet', 3, true)
    assert.deepEqual([neededBy(second.hash, status), isRecommended()], [undefined, true])
    second.classes.pop()
    listen('Queue', 1, true)
    assert.deepEqual([neededBy(second.hash, status), isRecommended()], [undefined, true])
  })

  const DOUBTS: [what: string, change: () => unknown, note: RegExp][] = [
    ['an idle listener', () => listen('Queue', 2, false), /--proxy Queue@2 of/],
    ['a recent call', () => Object.assign(second.evidence!, { lastCall: '2030-01-01T10:00:00.000Z' }), /10:00Z/],
    ['an unreachable peer', () => Object.assign(status.peers[1]!, { missed: true }), /cannot be reached/],
    [
      'a peer without reports',
      () => status.unobserved.push({ kind: 'release', text: 'no report', fix: '', remedy: [], peers: [] }),
      /no report/
    ]
  ]
  for (const [what, change, note] of DOUBTS)
    it(`${what} gives a warning, and status does not recommend the retirement`, () => {
      change()
      assert.deepEqual([neededBy(second.hash, status), isRecommended()], [undefined, false])
      assert.match(retirementNotes(second.hash, status).at(-1)!, note)
    })
})
