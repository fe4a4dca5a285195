/** The kinds of problems with the labels that place services and their workers (SPEC S66, Y39). */
import { option, step, upstart } from '../../../../src/remedy.ts'
import { adviseOnLabel, listUnplacedWorkers } from '../applications/unplaced-workers.ts'
import { peerArgument } from '../remedies/peer-remedies.ts'
import { findNewestOf, replaceVersion } from '../remedies/version-remedies.ts'
import { isGone, nameIn, runsInPlace } from '../report/peer-status.ts'
import { derivedKind } from './kind-definition.ts'

export const PLACEMENT_KINDS = {
  misplaced: derivedKind({
    title: 'the service runs on a host on which it does not belong',
    concern: 'setting',
    find: ({ status }) =>
      status.peers
        .filter((one) => !isGone(one))
        .flatMap(({ peer, misplaced = [] }) =>
          misplaced.map((object) => ({ subject: { peer, object }, severity: 'asks' as const, facts: {} }))
        ),
    text: ({ subject }, { status }) =>
      `${subject.object} does not belong on ${nameIn(status, subject.peer!)}, where it keeps serving its own data but gets no more versions`,
    remedy: ({ subject }, { status }) => [
      option('repair', 'if it should run there', step('give the host the label of the service')),
      runsInPlace(status, subject.object!)
        ? option(
            'repair',
            'if it should not',
            step(
              'take it off that host for good, which keeps its data',
              upstart`remove ${subject.object!} --host ${peerArgument(status, subject.peer!)}`
            )
          )
        : replaceVersion(status, findNewestOf(status, subject.object!)?.version ?? 0, 'if "hosts" is wrong')
    ],
    example: { subject: { peer: 'PEER', object: 'Cart' }, severity: 'asks', facts: {} }
  }),

  'unplaced-worker': derivedKind<{ label: string }>({
    title: 'a worker runs on no host',
    concern: 'setting',
    find: ({ status }) =>
      listUnplacedWorkers(status).map(({ label, ...subject }) => ({ subject, severity: 'poor', facts: { label } })),
    text: ({ subject, facts }) =>
      `the worker ${subject.name} runs nowhere, because no host of ${subject.object} has the label ${facts.label}`,
    remedy: ({ facts }, { status }) => adviseOnLabel(status, facts.label),
    example: { subject: { object: 'Cart', name: 'clock' }, severity: 'poor', facts: { label: 'clock=here' } }
  })
}
