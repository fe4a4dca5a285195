/** The kinds of problems that a peer reports about its own host and settings (SPEC C50). Their names are on the wire. */

import { z } from 'zod'
import { nameSchema, versionSchema } from '../../../../src/names.ts'
import { remedyForAlarm, summarizeAlarm } from '../../../../src/overlay/protocol/alarms.ts'
import {
  advise,
  ITS_HOST,
  option,
  type Remedy,
  type RemedyStep,
  step,
  system,
  upstart
} from '../../../../src/remedy.ts'
import { listUnusableVolumes, remedyForPinned } from '../applications/unusable-volumes.ts'
import { onItsHost, peerArgument, seeOutput, signRoster } from '../remedies/peer-remedies.ts'
import { adviseAllowing } from '../remedies/permission-remedies.ts'
import { forceRestart } from '../remedies/repairs.ts'
import { adviseOnFile } from '../remedies/secrets-remedies.ts'
import { findMembers } from '../remedies/server-rollback.ts'
import { findNewestOf, replaceVersion } from '../remedies/version-remedies.ts'
import { CLOCK_FIX, ROOM_FIX } from '../report/peer-status.ts'
import type { Status } from '../report/status.ts'
import { reportedKind } from './kind-definition.ts'
import type { Facts } from './problem.ts'

const ASK_DOCTOR = advise('inspect', 'see the fix', upstart`doctor`, ITS_HOST)
/** A path or an address without characters that a shell would interpret. */
const wordSchema = z.string().regex(/^[\w.:/@+[\]-]+$/)

/** A bootstrap address is published only after failing for this long, because addresses fail briefly while their peers restart. */
const LASTING_MS = 60_000

export const INODES_FIX =
  'delete files that are no longer needed from that disk, however small ("du --inodes -x" counts them)'
export const READ_ONLY_FIX = 'check the system log for disk errors, repair the file system, and mount it read-write'

const exitSchema = z.object({ cause: z.enum(['read-only', 'disk', 'store', 'other']).catch('other') })
export type PeerExit = z.infer<typeof exitSchema>['cause']

const EXITS: Readonly<Record<PeerExit, { why: string; first: RemedyStep }>> = {
  'read-only': { why: 'its disk is read-only', first: step(READ_ONLY_FIX, null, ITS_HOST) },
  disk: {
    why: 'its disk has failed to read or write',
    first: step('check the system log for disk errors, and repair the disk', null, ITS_HOST)
  },
  store: { why: 'its store is damaged', first: step('restore a backup', upstart`restore BACKUP --replace`, ITS_HOST) },
  other: {
    why: 'it has run into an unexpected error',
    first: step('read its log', system`journalctl -u upstart-peer`, ITS_HOST)
  }
}

/** Explains why a peer has exited. @param facts what that peer has published, which is not validated yet */
export function explainExit(facts: Facts): { why: string; remedy: Remedy } {
  const { why, first } = EXITS[exitSchema.parse(facts).cause]
  return {
    why,
    remedy: [option('repair', null, first, step('start the peer, unless systemd has done so', null, ITS_HOST))]
  }
}

function listPinningHosts(status: Status, path: string): string[] {
  const hosts = status.peers.filter((one) =>
    listUnusableVolumes(one).some(({ fields }) => fields?.['path'] === path && fields['reason'] === 'pinned')
  )
  return hosts.length === 0 ? ['HOST'] : hosts.map(({ peer }) => peerArgument(status, peer))
}

function remedyForVolume(status: Status, path: string, reason: string, object = 'SERVICE'): Remedy {
  const allow = upstart`host set ${`allow+=write:${path}`}`
  switch (reason) {
    case 'forbidden':
      return advise('repair', 'allow it', allow)
    case 'read-only':
      return advise('repair', "mount it for writing, and arrange the peer's unit", allow)
    case 'missing':
      return onItsHost(`mount or create ${path}`)
    case 'unmounted':
      return [
        ...onItsHost(`mount the file system of ${path}`),
        option('inspect', 'if it has moved on purpose', step('see the fix', upstart`doctor`, ITS_HOST))
      ]
    case 'hanging':
      return onItsHost(`check the mount of ${path} and the server behind it`)
    case 'denied':
      return onItsHost(`give ${path} to the account that the peer runs as`)
    case 'pinned':
      return remedyForPinned(path, listPinningHosts(status, path))
    case 'replaced':
      return advise('repair', 'restart the service', upstart`restart ${object}`)
    default:
      return ASK_DOCTOR
  }
}

export const HOST_KINDS = {
  disk: reportedKind({
    title: 'the disk is low on space or unreadable',
    concern: 'disk',
    facts: z.object({ full: z.boolean().default(false) }),
    publicCause: ({ full }) => (full === true ? 'it is full' : undefined),
    text: ({ facts: { full, directory, freeMib }, detail }) => {
      if (detail !== undefined) return `${directory} cannot be read`
      return `the disk that holds ${directory} is ${full ? 'full' : `low on space: ${freeMib} MiB free`}`
    },
    remedy: () => onItsHost(ROOM_FIX),
    affectsClients: ({ facts }) => facts.full,
    explainsFailures: ({ facts }) => facts.full,
    example: { subject: {}, severity: 'bad', facts: { full: true, directory: '/var/lib/upstart', freeMib: 0 } }
  }),
  inodes: reportedKind({
    title: 'the disk is running out of inodes',
    concern: 'disk',
    text: ({ facts: { directory, free } }) =>
      `the disk that holds ${directory} has ${free === 0 ? 'no free inodes, so no file can be created' : `only ${free} free inodes`}`,
    remedy: () => onItsHost(INODES_FIX),
    affectsClients: ({ severity }) => severity === 'bad',
    explainsFailures: ({ severity }) => severity === 'bad',
    example: { subject: {}, severity: 'bad', facts: { directory: '/var/lib/upstart', free: 0 } }
  }),
  'read-only': reportedKind({
    title: 'the disk is read-only',
    concern: 'disk',
    text: ({ facts }) => `the disk that holds ${facts.directory} is read-only`,
    remedy: () => onItsHost(READ_ONLY_FIX),
    affectsClients: () => true,
    explainsFailures: () => true,
    example: { subject: {}, severity: 'bad', facts: { directory: '/var/lib/upstart' } }
  }),
  /** The last annex of a peer has this problem. It ends when the peer starts again. */
  exited: reportedKind({
    title: 'the peer has exited',
    facts: exitSchema,
    publicCause: (facts) => explainExit(facts).why,
    text: ({ facts }) => `the peer has exited: ${explainExit(facts).why}`,
    remedy: ({ facts }) => explainExit(facts).remedy,
    example: { subject: {}, severity: 'bad', facts: { cause: 'read-only' }, detail: 'disk I/O error' }
  }),
  clock: reportedKind({
    title: 'the clock is wrong',
    concern: 'clock',
    remedy: () => onItsHost(CLOCK_FIX),
    example: { subject: {}, severity: 'bad', facts: {}, quote: 'the clock is 61m ahead' }
  }),
  alarm: reportedKind({
    title: 'the peer has raised an alarm',
    concern: 'alarm',
    facts: z.object({ name: z.string().regex(/^[A-Z]\w*$/) }),
    publicCause: ({ name }) => summarizeAlarm(String(name)),
    text: ({ facts }) => `alarm ${facts.name}`,
    remedy: ({ facts, subject }) => remedyForAlarm(facts.name, subject) ?? ASK_DOCTOR,
    example: { subject: { name: 'StoreFailed' }, severity: 'poor', facts: { name: 'StoreFailed' }, detail: 'EIO' }
  }),
  kept: reportedKind({
    title: 'the state of a failed version was kept, and may hold acknowledged writes',
    remedy: () => advise('inspect', 'find the state, so that you can delete it', upstart`doctor`, ITS_HOST),
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: {} }
  }),
  unsaved: reportedKind({
    title: 'a replaced version has written files that the running version lacks',
    remedy: () => advise('inspect', 'find the files, so that you can recover them', upstart`doctor`, ITS_HOST),
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: {} }
  }),
  volatile: reportedKind({
    title: 'files are written outside of the state directory',
    facts: z.object({ pid: z.int().min(1) }),
    text: ({ subject }) =>
      `${subject.object} writes files outside of its state directory, and will lose them when it restarts`,
    remedy: ({ subject: { object = 'the service' }, facts }) => [
      option(
        'repair',
        'if the files matter',
        step(`copy them from /proc/${facts.pid}/root before ${object} restarts`, null, ITS_HOST),
        step('ship a version that writes them to its state directory, or to /tmp if they are temporary')
      )
    ],
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: { pid: 4711 }, detail: '/var/cart/orders' }
  }),
  unreversed: reportedKind({
    title: 'a server may still be drained',
    facts: z.object({ hasHook: z.boolean() }),
    remedy: ({ subject: { object }, facts }, status) => {
      if (object === undefined) return ASK_DOCTOR
      // A cluster never mixes three versions, so in the middle of a roll-out only a replacement can follow.
      const versions = new Set(findMembers(status, object).map(({ objects }) => objects[object]!.version))
      const replace =
        versions.size > 1 ? [replaceVersion(status, Math.max(...versions), 'if no later version can begin')] : []
      const newest = findNewestOf(status, object)?.classes.find((one) => one.object === object)
      return [...remedyForUnreversed(object, newest?.name ?? object, facts.hasHook), ...replace]
    },
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: { hasHook: true } }
  }),
  setting: reportedKind({
    title: 'a setting does not work',
    concern: ({ facts }) => (facts.isTicket === true ? 'ticket' : 'setting'),
    facts: z.object({
      isTicket: z.boolean().optional(),
      awaitsSandbox: z.boolean().optional(),
      group: wordSchema.optional()
    }),
    publicCause: ({ isTicket, group }) =>
      isTicket === true ? 'its ticket' : group === undefined ? undefined : 'its group',
    remedy: ({ facts: { group } }) =>
      group === undefined
        ? ASK_DOCTOR
        : [
            signRoster(group, 'if the peer belongs to that group', 'sign a roster that lists it'),
            option('repair', 'otherwise', step('start the peer with the correct --group', null, ITS_HOST))
          ],
    example: { subject: { name: '--group db' }, severity: 'bad', facts: {}, quote: '--group db', detail: 'no roster' }
  }),
  unadopted: reportedKind({
    title: 'the peer is waiting for "upstart adopt"',
    concern: 'setting',
    remedy: () => ASK_DOCTOR,
    example: { subject: { object: 'Cart', name: '--adopt Cart' }, severity: 'poor', facts: {} }
  }),
  bootstrap: reportedKind({
    title: 'a bootstrap address does not work',
    concern: 'setting',
    remedy: () => ASK_DOCTOR,
    publishAfterMs: LASTING_MS,
    example: { subject: { name: '--bootstrap /ip4/192.0.2.1/tcp/7400' }, severity: 'poor', facts: {} }
  }),
  port: reportedKind({
    title: 'a listener cannot be opened',
    concern: 'setting',
    facts: z.object({ address: wordSchema, isTaken: z.boolean() }),
    publicCause: ({ isTaken }) => (isTaken === true ? 'another program has its port' : undefined),
    remedy: ({ facts: { address, isTaken } }) =>
      onItsHost(
        isTaken
          ? `stop the program that listens on ${address}. The peer then opens the port within seconds`
          : `correct the address ${address} in the peer's configuration`
      ),
    affectsClients: () => true,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { address: '0.0.0.0:80', isTaken: true } }
  }),
  retired: reportedKind({
    title: 'a listener uses a retired version',
    concern: 'setting',
    facts: z.object({ class: nameSchema, newest: versionSchema, inUse: z.boolean() }),
    remedy: ({ facts }) => [
      option(
        'repair',
        null,
        step(`move that listener's clients to version ${facts.newest}`),
        step(`write ${facts.class}@${facts.newest} in the peer's configuration`, null, ITS_HOST)
      ),
      option('repair', 'if it has no clients', step('remove the listener', null, ITS_HOST))
    ],
    affectsClients: ({ facts }) => facts.inUse,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { class: 'Cart', newest: 3, inUse: true } }
  }),
  listener: reportedKind({
    title: 'a listener uses a version that does not exist',
    concern: 'setting',
    facts: z.object({ newest: wordSchema.optional(), inUse: z.boolean() }),
    remedy: ({ facts: { newest = 'SERVICE@VERSION' } }) => [
      option(
        'repair',
        'if the listener is wrong',
        step(`write ${newest} in the peer's configuration, or whichever version its clients need`, null, ITS_HOST)
      ),
      option('repair', 'otherwise', step('deploy the version that the listener refers to'))
    ],
    affectsClients: ({ facts }) => facts.inUse,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { newest: 'Cart@2', inUse: false } }
  }),
  permission: reportedKind({
    title: 'a version needs a permission that the peer withholds',
    concern: 'setting',
    facts: z.object({ need: wordSchema }),
    remedy: ({ facts, subject }, status) =>
      adviseOnFile(status, facts.need, subject.peer) ??
      adviseAllowing([subject.peer === undefined ? 'HOST' : peerArgument(status, subject.peer)], [facts.need]),
    explainsFailures: () => true,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { need: 'network' } }
  }),
  file: reportedKind({
    title: 'a version needs a file that is missing',
    concern: 'setting',
    facts: z.object({ path: wordSchema }),
    remedy: ({ facts, subject }, status) =>
      adviseOnFile(status, facts.path, subject.peer) ??
      onItsHost(`create ${facts.path} so that the peer can read it, and restart the peer`),
    explainsFailures: () => true,
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: { path: '/etc/cart.conf' } }
  }),
  volume: reportedKind({
    title: 'the directory of a volume cannot be used',
    concern: 'setting',
    facts: z.object({ path: wordSchema.catch('PATH'), reason: z.string() }),
    remedy: ({ facts, subject }, status) => remedyForVolume(status, facts.path, facts.reason, subject.object),
    explainsFailures: ({ subject }) => subject.object !== undefined,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { path: '/mnt/uploads', reason: 'missing' } }
  }),
  /** Also stands for the kinds that only later releases know. */
  unknown: reportedKind({
    title: 'the peer reports a problem that this release does not know',
    remedy: () => ASK_DOCTOR,
    example: { subject: {}, severity: 'poor', facts: {} }
  })
}

/** @param className the newest name of the object's class, which is the only one that `init` accepts */
export function remedyForUnreversed(object: string, className: string, hasHook: boolean): Remedy {
  const reverse = step('reverse "beforeStop" by hand', null, ITS_HOST)
  const restart = [
    ...advise('repair', 'restart the server, which frees its group', upstart`restart ${object}`),
    forceRestart(object, 'if "beforeStop" refuses that too, and the drained or unready members may stop'),
    option('inspect', 'if the restart fails', step('look for the cause', upstart`doctor`, ITS_HOST))
  ]
  if (!hasHook)
    return [
      ...restart,
      option(
        'repair',
        'if the effect of the hook survives a restart',
        reverse,
        step('add an "afterAbort" hook to the recipe')
      )
    ]
  return [
    { ...seeOutput({ peers: [] }, object, undefined), when: 'while the peer retries "afterAbort" every 30 s' },
    ...restart,
    option(
      'replace',
      'if the hook is wrong',
      reverse,
      step('generate the next version', upstart`init --running --service ${className}`),
      step('correct it and deploy it', upstart`deploy --service ${className}`)
    )
  ]
}
