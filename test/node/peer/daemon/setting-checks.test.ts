import assert from 'node:assert/strict'
import {
  classProblems,
  groupProblems,
  listenerProblems,
  overwriteProblems,
  pathProblems,
  ticketProblem
} from '../../../../node/peer/daemon/reports/setting-checks.ts'
import { Refusal } from '../../../../src/errors.ts'
import { signTicket } from '../../../../src/trust/signed-metadata.ts'
import { LonePeer } from '../../../src/overlay/lone-peer.ts'

/** An expiry time that is later than the start time of a `LonePeer`. */
const ENDS = Date.UTC(2100, 0)

describe('problems with settings (SPEC J9)', () => {
  it('J9: an unknown class is reported only once an upgrade exists, with the closest match', () => {
    const lone = new LonePeer()
    assert.deepEqual(classProblems(lone.peer.queries, '--service', ['Ab1']), [])
    lone.installed()
    assert.deepEqual(classProblems(lone.peer.queries, '--service', ['Av1']), [])
    const [found] = classProblems(lone.peer.queries, '--service', ['Ab1'])
    assert.deepEqual([found?.source, found?.value, found?.grade], ['--service', 'Ab1', 'bad'])
    assert.match(found!.fix, /\bAv1\b/)
    lone.inject()
    assert.deepEqual(classProblems(lone.peer.queries, '--service', ['Av1', 'Av2']), [])
  })

  it('J9: a removed service is not suggested in place of an unknown one', () => {
    const lone = new LonePeer({ isLean: false, annex: { obeys: ['remove'] } })
    lone.installed()
    lone.submit('directive', lone.world.makeDirective({ what: 'remove', object: 'Av1' }))
    assert.equal(
      classProblems(lone.peer.queries, '--service', ['Ab1'])[0]!.fix,
      'inject the upgrade that adds the service'
    )
  })

  it('J9: a value of --overwrite-forwarded-for must be the service or the address of a listener', () => {
    const found = overwriteProblems('', ['Desk', 'desk', '0.0.0.0:80', '0.0.0.0:81'], ['Desk@2=0.0.0.0:80'])
    assert.deepEqual(
      found.map(({ value }) => value),
      ['desk', '0.0.0.0:81']
    )
  })

  it('J9: a listener must name a class and version that exist or may yet come, and are not retired', () => {
    const lone = new LonePeer()
    const first = lone.installed()
    const findProblem = (what: string) => listenerProblems(lone.peer.queries, '--gateway', [`${what}=127.0.0.1:1`])[0]
    assert.equal(findProblem('Av1@1'), undefined)
    assert.equal(findProblem('Av1@2'), undefined, 'it waits for that version')
    assert.deepEqual(findProblem('Other@1')?.fault, { kind: 'listener', fields: { inUse: false } })
    lone.inject()
    assert.partialDeepStrictEqual(findProblem('Av1@2')?.fault, { kind: 'listener', fields: { newest: 'Av2@2' } })
    assert.equal(findProblem('Av2@2'), undefined)
    lone.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    lone.state({ what: 'retire', target: first.hash, callers: false })
    assert.partialDeepStrictEqual(findProblem('Av1@1')?.fault, { kind: 'retired', fields: { class: 'Av2', newest: 2 } })
    assert.equal(findProblem('Av2@2'), undefined)
  })

  it('J9: a misspelt group and a roster that lacks the peer are reported', () => {
    const lone = new LonePeer({ group: 'shop' })
    const problem = (group: string | null = 'shop') => groupProblems(lone.peer.queries, '--group', group)[0]
    assert.deepEqual([problem(), problem(null)], [undefined, undefined], 'nobody has a roster yet')
    lone.state({ what: 'roster', group: 'shop', number: 1, members: ['peerOther'] })
    assert.equal(problem()?.grade, 'poor')
    assert.match(problem()!.cause, /roster 1\b/)
    lone.state({ what: 'roster', group: 'shop', number: 2, members: ['peerOther', lone.peer.queries.id] })
    assert.equal(problem(), undefined)
    assert.match(problem('shpo')!.fix, /\bshop\b.*upstart roster --group shpo$/)
  })

  it('J9: an allowed path must exist', () => {
    const found = pathProblems('--allow', [
      'network',
      import.meta.filename,
      '/nowhere/at/all',
      'write:/hangs',
      '/hangs/too'
    ])
    assert.deepEqual(
      found.map(({ value }) => value),
      ['/nowhere/at/all']
    )
  })

  it("J9: network access without the host's loopback needs slirp4netns", () => {
    const path = process.env['PATH']
    process.env['PATH'] = '/nowhere'
    try {
      const [found] = pathProblems('--allow', ['outside-network'])
      assert.equal(found?.value, 'outside-network')
      assert.match(found!.cause, /slirp4netns/)
    } finally {
      process.env['PATH'] = path
    }
  })

  it('J9: a ticket is reported if it is expired, revoked, unreadable, for another peer, or refused by other peers', () => {
    const lone = new LonePeer({}, { number: 1, expires: ENDS })
    const { text } = lone.peer.queries.admission.own!
    const causeOf = (now: number, told: string | Refusal = text, refusing?: string) =>
      ticketProblem(lone.peer.queries, now, told, refusing)
    assert.equal(causeOf(lone.now), undefined)
    assert.match(causeOf(lone.now, text, 'peer-b')!.cause, /peer-b/)
    const unread = causeOf(
      lone.now,
      new Refusal('Usage', '--ticket t: cannot be read: permission denied; give another')
    )
    assert.deepEqual([unread?.grade, unread?.cause.endsWith('the previous ticket remains in use')], ['poor', true])
    const other = lone.world.admit('peer-b', { number: 1 })
    assert.match(causeOf(lone.now, other)!.cause, /peer-b/)
    assert.match(causeOf(ENDS)!.cause, /expired/)
    lone.state({ what: 'revoke', peer: 'peer-a', upTo: 1 })
    assert.equal(causeOf(lone.now)?.cause, 'it was revoked')
  })

  it('J9: a ticket file that a renewal has superseded is no problem, even if its signing key is no longer trusted', () => {
    const lone = new LonePeer({}, { number: 2, expires: ENDS })
    // The short id of a `LonePeer` is not valid in a real ticket.
    const { peer } = Object.assign(lone.peer.queries.admission.own!, { peer: 'peerWithALongId' })
    const body = {
      format: 1,
      fleet: 'f'.repeat(64),
      peer,
      as: 'member',
      classes: null,
      labels: null
    } as const
    const problemOf = (number: number) =>
      ticketProblem(
        lone.peer.queries,
        lone.now,
        Buffer.from(signTicket({ ...body, number }, ENDS, [])).toString(),
        undefined
      )
    assert.equal(problemOf(1), undefined)
    assert.match(problemOf(3)!.cause, /the previous ticket remains in use/)
  })
})
