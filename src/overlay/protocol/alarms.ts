/** The alarms that a peer raises, each with its meaning and its fix. docs/signals.md is generated from this table. */
import { type ErrorMeaning, REFUSALS, type RefusalName } from '../../errors.ts'

export type AlarmMeaning = Omit<ErrorMeaning, 'retry'>

const OWN_ALARMS = {
  UpgradeFailed: {
    meaning: 'An object rolled back to its old version, which serves. The peer does not retry the upgrade by itself.',
    fix: 'Fix the cause and give `upstart retry VERSION`, or stop the version on all peers: `upstart abort VERSION`.'
  },
  UpgradePostponed: {
    meaning: 'The host cannot install the upgrade now, usually for lack of disk space. The old version serves.',
    fix: 'Free the resource that the alarm names. The peer retries every 30 seconds.'
  },
  UpgradeInterrupted: {
    meaning: 'Another program killed a step of an upgrade. The peer repeats the step from its unchanged inputs.',
    fix: 'Nothing. If it repeats, find what kills processes on the host, such as a memory limit.'
  },
  StateKept: {
    meaning:
      'A version failed after it had run with network access and changed its state. If clients connect to it directly, that state may hold acknowledged writes, so the peer keeps it.',
    fix: 'Recover those writes from the directory that the alarm names, and then delete it. Make such a program a server.'
  },
  ObjectFailing: {
    meaning: 'An object crashed or did not start, so it does not serve. The peer restarts it, with growing delays.',
    fix: '`upstart logs CLASS --data DIR` shows its last output. If the version is faulty: `upstart abort VERSION`, and replace it.'
  },
  SimulationFailed: {
    meaning: 'A future simulation object did not start. Calls at its version fail here until the peer has upgraded.',
    fix: 'Fix the reason that the alarm gives. Other peers serve these calls if theirs started.'
  },
  SimulationWithheld: {
    meaning:
      'The object serves without a future simulation object, since the two crashed together, or the fleet abandoned that version.',
    fix: '`upstart retry VERSION --discard-future` starts it again without its state.'
  },
  SimulationQuarantined: {
    meaning: 'A simulation object broke a rule and was stopped permanently. The object itself serves.',
    fix: 'Replace the version that contains it. `upstart retry VERSION --discard-future` restarts a future one without its state.'
  },
  DiscardFailed: {
    meaning: 'The state of a discarded simulation object could not be deleted.',
    fix: 'Fix the reason that the alarm gives, usually the disk, and repeat the `upstart retry`.'
  },
  RetireFailed: {
    meaning: 'Simulation objects of a retired version could not be stopped.',
    fix: 'If the reason persists, restart the peer.'
  },
  CleanFailed: {
    meaning: 'Files of an earlier attempt to upgrade could not be deleted. They only take disk space.',
    fix: 'Fix the reason that the alarm gives, usually file permissions, and restart the peer.'
  },
  StoreFailed: {
    meaning: 'A piece of a bundle could not be written. The peer fetches it again.',
    fix: 'Check the disk of the host: `upstart doctor --data DIR`.'
  },
  UnpackFailed: {
    meaning: 'A complete bundle could not be unpacked, so its upgrade waits.',
    fix: 'Check the disk of the host: `upstart doctor --data DIR`.'
  },
  RemoveFailed: {
    meaning: 'The bundle of a forgotten version could not be deleted. It only takes disk space.',
    fix: 'Fix the reason that the alarm gives, usually file permissions.'
  },
  RootExpires: {
    meaning: 'The root expires soon. After that peers accept no new upgrades.',
    fix: 'The holders of its keys make the next root: `upstart root rotate`.'
  },
  RootExpired: {
    meaning: 'The root has expired. Objects still serve, but peers accept no new upgrades.',
    fix: 'The holders of its keys make the next root: `upstart root rotate`.'
  },
  ClockJumped: {
    meaning: 'The clock of the host jumped relative to those of other peers. The peer ignores the jump.',
    fix: 'Correct the clock of the host.'
  },
  DuplicateIdentity: {
    meaning: 'Another process runs with the identity of this peer. One of the two serves, and neither upgrades.',
    fix: 'Stop the copy, move its data directory away, and start it again: it then creates a new identity.'
  },
  Restored: {
    meaning:
      'The data of this peer was restored from a backup. The alarm stays for a day, with the time of the backup.',
    fix: 'Nothing, if you restored it. Writes since the backup are lost, unless the group of the peer has them.'
  }
} as const satisfies Record<string, AlarmMeaning>

/** An alarm about a refused input is named after the refusal. */
export type AlarmName = keyof typeof OWN_ALARMS | RefusalName

export const ALARMS: Readonly<Record<keyof typeof OWN_ALARMS, AlarmMeaning>> = OWN_ALARMS

/** Returns undefined for an alarm that only a later release knows. */
export const meaningOf = (name: string): AlarmMeaning | undefined =>
  (ALARMS as Readonly<Record<string, AlarmMeaning>>)[name] ?? (REFUSALS as Readonly<Record<string, ErrorMeaning>>)[name]
