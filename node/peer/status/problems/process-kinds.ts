/** The kinds of problems in how the processes of a service run (SPEC W14, Y39, Y45). */
import { formatSome } from '../../../../src/format.ts'
import { ITS_HOST, option, step, upstart } from '../../../../src/remedy.ts'
import { EARLY_EXIT_FIX, listEarlyExits } from '../applications/early-exits.ts'
import { listTrialCrashes } from '../health/trial-crashes.ts'
import { seeOutput } from '../remedies/peer-remedies.ts'
import { IF_FAULTY } from '../remedies/remedies.ts'
import { leaveVersion } from '../remedies/version-remedies.ts'
import { standingOf } from '../report/logged-standing.ts'
import { nameIn, namesIn } from '../report/peer-status.ts'
import { derivedKind, reportedKind } from './kind-definition.ts'

export const PROCESS_KINDS = {
  crashed: derivedKind({
    title: 'the version has crashed during its roll-out',
    concern: 'alarm',
    find: ({ status }) =>
      listTrialCrashes(status).map(({ reason, ...subject }) => ({
        subject,
        severity: 'poor',
        facts: {},
        ...(reason !== undefined && { detail: reason })
      })),
    groupBy: ({ subject }) => `${subject.object} ${subject.version}`,
    text: ({ subject }, { status, peers }) =>
      `${subject.object} ${subject.version} has crashed on ${namesIn(status, peers)} during its roll-out, and has been restarted`,
    remedy: ({ subject }, { status }) => [
      seeOutput(status, subject.object!, subject.peer),
      // A single crash is no reason to abort a good version.
      ...(standingOf(status, subject.version!) === 'good' ? [] : leaveVersion(status, subject.version!, IF_FAULTY))
    ],
    example: {
      subject: { peer: 'PEER', object: 'Cart', version: 2 },
      severity: 'poor',
      facts: {},
      detail: 'no such table'
    }
  }),
  'worker-exits': derivedKind({
    title: 'a worker keeps exiting right after its start',
    concern: 'setting',
    find: ({ status }) =>
      listEarlyExits(status).map(({ peer, object, name }) => ({
        subject: { peer: peer.peer, object, name },
        severity: 'poor',
        facts: {}
      })),
    groupBy: ({ subject }) => `${subject.object} ${subject.name}`,
    text: ({ subject }, { status, peers }) =>
      `the worker ${subject.name} of ${subject.object} keeps exiting with 0 right after its start on ${formatSome(peers.map((peer) => nameIn(status, peer)))}, so its restarts are delayed`,
    remedy: ({ subject }, { status }) => [
      seeOutput(status, subject.object!, subject.peer),
      option('repair', null, step(EARLY_EXIT_FIX))
    ],
    example: { subject: { object: 'Cart', name: 'jobs' }, severity: 'poor', facts: {} }
  }),
  'shared-host-name': reportedKind({
    title: 'sandboxes cannot get host names of their own',
    text: () =>
      'sandboxes cannot get host names of their own, so a queue may take two workers for one and run jobs twice',
    remedy: () => [
      option('repair', null, step('install the systemd unit of this release', upstart`host update`)),
      option(
        'repair',
        'if you maintain the unit or the container',
        step('allow the system call sethostname, and restart the peer', null, ITS_HOST)
      )
    ],
    example: { subject: {}, severity: 'poor', facts: {} }
  })
}
