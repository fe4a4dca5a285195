/** The kinds of problems that a peer reports about its backups, its servers, its upgrades and its neighbours (SPEC C50). */

import { z } from 'zod'
import { shortPeer } from '../../../../src/format.ts'
import { nameSchema, peerIdSchema, versionSchema } from '../../../../src/names.ts'
import { advise, ITS_HOST, option, step, system, upstart } from '../../../../src/remedy.ts'
import { describeOldHosts, WAYS_FORWARD } from '../../../../src/supported-releases.ts'
import { isRelease } from '../applications/logged-kind.ts'
import { adviseOnAwaitedCode } from '../remedies/lost-code.ts'
import { hostOf, onItsHost, seeOutput } from '../remedies/peer-remedies.ts'
import { forceRestart } from '../remedies/repairs.ts'
import { findNewestOf, leaveVersion, replaceVersion } from '../remedies/version-remedies.ts'
import { CLOCK_FIX } from '../report/peer-status.ts'
import { reportedKind } from './kind-definition.ts'

/** A peer that has just started may not know yet that another peer forwards requests to it. */
const LEARNING_MS = 60_000

export const OPERATION_KINDS = {
  backup: reportedKind({
    title: 'the regular backups have stopped',
    facts: z.object({ hasFailed: z.boolean() }),
    text: ({ facts: { hasFailed, lastGood } }) => {
      const last = lastGood === '' ? 'there is no good backup' : `the last good one is from ${lastGood.slice(0, 16)}Z`
      return `${hasFailed ? 'its last backup failed' : 'its backups have stopped'}, and ${last}`
    },
    remedy: ({ facts }) =>
      facts.hasFailed
        ? onItsHost('correct that cause and repeat the backup', system`systemctl start upstart-peer-backup`)
        : [
            ...advise(
              'inspect',
              'check the job that makes the backups',
              system`systemctl status upstart-peer-backup.timer`,
              ITS_HOST
            ),
            option(
              'repair',
              'if the backups were stopped on purpose',
              step('delete backups.json in the data directory', null, ITS_HOST)
            )
          ],
    example: { subject: {}, severity: 'poor', facts: { hasFailed: false, lastGood: '2029-12-24T02:10:00.000Z' } }
  }),
  restored: reportedKind({
    title: 'the peer was restored from a backup or a snapshot, so writes may be lost',
    remedy: () => [
      option(
        'repair',
        null,
        step('find out whether clients have to repeat those writes'),
        step('delete restored.json in the data directory, or this warning stays for a day', null, ITS_HOST)
      )
    ],
    example: { subject: {}, severity: 'poor', facts: {} }
  }),
  bundles: reportedKind({
    title: 'the bundles have nearly used up their quota',
    concern: 'setting',
    text: ({ facts }) => `bundles use ${facts.percent} % of their quota`,
    remedy: () => onItsHost('raise the quota with --bundle-quota'),
    example: { subject: {}, severity: 'poor', facts: { percent: 95 } }
  }),
  'lost-bundle': reportedKind({
    title: 'the peer cannot find code that it needs',
    facts: z.object({ missing: versionSchema, sharedWith: versionSchema.optional() }),
    text: ({ subject, facts }) =>
      `${subject.object} cannot upgrade without the bundle of version ${facts.missing}, which it cannot get from any peer that it reaches`,
    remedy: ({ facts }, status) => adviseOnAwaitedCode(status, facts.sharedWith ?? facts.missing),
    example: { subject: { object: 'Cart', version: 2 }, severity: 'bad', facts: { missing: 2 } }
  }),
  'no-listener': reportedKind({
    title: 'an HTTP service has no listener',
    facts: z.object({ class: nameSchema, running: versionSchema }),
    text: ({ subject }) => `${subject.object} is an HTTP service without a listener, so no client can reach it there`,
    remedy: ({ facts: { class: name, running } }, status) => {
      const followsReleases = isRelease(status.log, running)
      const pinned = followsReleases ? name : `${name}@${running}`
      const caveat = followsReleases ? ` (write ${name}@${running} after a breaking change)` : ''
      const ports = status.peers.flatMap(({ listeners = [] }) =>
        listeners.map(({ address }) => address.split(':').at(-1))
      )
      let port = 8080
      while (ports.includes(String(port))) port += 1
      return [
        ...advise(
          'repair',
          `open a port to everyone who can reach the hosts${caveat}`,
          upstart`host set proxy+=${pinned}=0.0.0.0:${port}`
        ),
        ...onItsHost(
          `add ${pinned}=HOST:PORT to "proxy" in the configuration file, if the context file does not list that host`
        )
      ]
    },
    publishAfterMs: LEARNING_MS,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { class: 'Cart', running: 2 } }
  }),
  postponed: reportedKind({
    title: 'the host cannot install the upgrade now',
    text: ({ subject }) => `version ${subject.version} of ${subject.object} waits`,
    remedy: () => onItsHost('correct that cause. The old version keeps serving, and the peer tries again every 30 s'),
    example: { subject: { object: 'Cart', version: 2 }, severity: 'bad', facts: {}, detail: 'port 5432 is in use' }
  }),
  'stop-killed': reportedKind({
    title: 'a server was killed because it did not stop in time',
    text: ({ subject }) => `${subject.object} did not stop cleanly, so it may have lost data that it had not saved`,
    remedy: () =>
      advise(
        'repair',
        'check the data of that member, and raise "stop.within" in the next version, or TimeoutStopSec in the server\'s own unit. This warning clears after a day'
      ),
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: {}, detail: 'the server was killed after 10 s' }
  }),
  'restart-withheld': reportedKind({
    title: 'a server fails its "alive" hook, but is not restarted',
    facts: z.object({ canProbe: z.boolean(), isReady: z.boolean().optional() }),
    text: ({ subject, facts }) =>
      facts.isReady === true
        ? `${subject.object} is ready, but its "alive" hook fails`
        : `${subject.object} is not restarted although its "alive" hook fails, because ${facts.canProbe ? 'it could not start again' : 'the hook cannot run'}`,
    remedy: ({ subject, facts }, status) =>
      facts.isReady === true
        ? [
            option(
              'repair',
              'if a change on its host has broken the hook',
              step('correct that change', null, ITS_HOST)
            ),
            replaceVersion(status, findNewestOf(status, subject.object!)?.version ?? 0, 'if the recipe is wrong'),
            option('repair', 'if the server hangs', step('restart it', upstart`restart ${subject.object!}`))
          ]
        : onItsHost(
            facts.canProbe
              ? 'put back the file or the program that is missing. The peer then restarts the server'
              : 'make the hook runnable. Until then, the peer cannot notice that the server hangs'
          ),
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { canProbe: true }, detail: '/etc/cart is missing' }
  }),
  flapping: reportedKind({
    title: 'a server keeps losing its readiness',
    text: ({ subject }) => `${subject.object} keeps losing its readiness`,
    remedy: ({ subject: { peer, object, version } }, status) => [
      seeOutput(status, object!, peer),
      ...leaveVersion(status, version!, 'if the version or its "ready" hook is faulty'),
      forceRestart(object!)
    ],
    example: { subject: { object: 'Cart', version: 2 }, severity: 'poor', facts: {}, detail: 'no leader' }
  }),
  'old-release': reportedKind({
    title: 'a connected peer runs a release that is too old',
    concern: 'peer',
    facts: z.object({ other: peerIdSchema, name: z.string(), release: z.string().optional() }),
    text: ({ facts: { name, release = null } }) => describeOldHosts([{ name, release }]),
    remedy: () => WAYS_FORWARD,
    otherPeers: ({ facts }) => [facts.other],
    example: {
      subject: { name: '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq' },
      severity: 'bad',
      facts: {
        other: '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq',
        name: 'web-2',
        release: '0.9.0' as string | undefined
      }
    }
  }),
  ignored: reportedKind({
    title: 'a connected peer ignores this peer',
    concern: 'peer',
    facts: z.object({ other: peerIdSchema, isClockAhead: z.boolean() }),
    text: ({ facts }) =>
      `${`${facts.name} ${shortPeer(facts.other)}`.trim()} is connected, but ignores this peer and reports nothing${facts.isClockAhead ? ', and its clock is ahead' : ''}`,
    remedy: ({ facts }, status) =>
      facts.isClockAhead
        ? advise(
            'repair',
            `${CLOCK_FIX} and restart the peer, because a peer whose clock is far ahead takes valid tickets for expired`,
            null,
            hostOf(status, facts.other)
          )
        : advise('inspect', 'find the cause', upstart`doctor`, hostOf(status, facts.other)),
    otherPeers: ({ facts }) => [facts.other],
    example: {
      subject: { name: '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq' },
      severity: 'bad',
      facts: { other: '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq', name: 'web-3', isClockAhead: true },
      detail: 'it showed 2030-04-11 when that peer started'
    }
  })
}
