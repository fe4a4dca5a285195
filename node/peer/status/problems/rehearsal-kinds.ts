/** The kinds of problem of a version that a rehearsal, or the comparison of a host's data, has stopped. */

import { formatCount } from '../../../../src/format.ts'
import { remedyForFinding } from '../remedies/remedies.ts'
import { nameIn, namesIn } from '../report/peer-status.ts'
import {
  isIncomplete,
  isUncompared,
  listHalting,
  nameTest,
  type PeerRehearsal,
  summarizeCounts
} from '../report/rehearsal-status.ts'
import { type DerivedRow, derivedKind } from './kind-definition.ts'

type Facts = { className: string; test: string }
type Result = PeerRehearsal['result']

/** A host publishes its last rehearsal until the next one, even if it has since skipped that release for a later one. */
const isPassed = ({ peer, object, result }: PeerRehearsal): boolean =>
  (peer.objects[object]?.version ?? 0) > result.version

/** Returns what the kinds have in common. The detail is that of the peer with the worst finding. */
const haltedBy = (
  isOfKind: (result: Result) => boolean,
  describe: (result: Result) => string,
  severity: 'bad' | 'asks' = 'bad'
): Pick<DerivedRow<Facts>, 'concern' | 'find' | 'cause' | 'remedy'> => ({
  concern: severity === 'bad' ? 'failed' : 'held',
  find: ({ status }) =>
    status.log
      .filter(({ aborted }) => !aborted)
      .flatMap(({ version, classes }) => {
        const halting = listHalting(status, version).filter((one) => isOfKind(one.result) && !isPassed(one))
        return [...Map.groupBy(halting, ({ object }) => object)].flatMap(([object, own]) => {
          const className = classes.find((one) => one.object === object)?.name
          if (className === undefined) return []
          const peers = own.map(({ peer }) => peer.peer)
          const detail = describe(own[0]!.result)
          const facts = { className, test: nameTest(own[0]!.result) }
          return [{ subject: { object, version }, severity, facts, peers, detail }]
        })
      }),
  cause: ({ detail }, { status, peers: [first] }) =>
    first === undefined ? null : `${nameIn(status, first)}: ${detail}`,
  remedy: ({ subject }, { status, peers }) => remedyForFinding(status, subject.version!, peers[0]!)
})

export const REHEARSAL_KINDS = {
  'rehearsal-finding': derivedKind<Facts>({
    title: 'a rehearsal or a comparison of the data has halted the version',
    ...haltedBy(
      (result) => !isIncomplete(result),
      ({ counts, findings }) => [...summarizeCounts(counts), ...findings].join('; ')
    ),
    text: ({ subject, facts }, { peers }) =>
      `${facts.test} on ${formatCount(peers.length, 'peer')} has halted ${facts.className} ${subject.version} before its installation`,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart', test: 'the rehearsal' },
      peers: ['PEER'],
      detail: 'table orders: 3 of 40 rows went missing after the upgrade'
    }
  }),
  'rehearsal-incomplete': derivedKind<Facts>({
    title: 'a rehearsal could not test the migration',
    ...haltedBy(
      (result) => isIncomplete(result) && !isUncompared(result),
      ({ findings, skipped }) => skipped[0] ?? findings.join('; ')
    ),
    text: ({ subject, facts }, { peers }) =>
      `the rehearsal on ${formatCount(peers.length, 'peer')} could not compare the data that ${facts.className} ${subject.version} migrates`,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart', test: 'the rehearsal' },
      peers: ['PEER'],
      detail: 'the disk has too little space for the copies'
    }
  }),
  'comparison-incomplete': derivedKind<Facts>({
    title: 'a host could not compare its migrated data, and keeps the old version',
    ...haltedBy(isUncompared, ({ findings }) => findings.join('; '), 'asks'),
    text: ({ subject, facts }, { status, peers }) =>
      `${facts.className} ${subject.version} is not installed on ${namesIn(status, peers)}, because its data could not be compared there`,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'asks',
      facts: { className: 'Cart', test: 'the comparison of the data' },
      peers: ['PEER'],
      detail: 'the migrated data was not compared in full, because the comparison ran out of time'
    }
  })
}
