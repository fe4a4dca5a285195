/** The alarms that a peer raises, each with its meaning and its fix. docs/signals.md is generated from this table. */
import { type ErrorMeaning, REFUSALS, type RefusalName } from '../../errors.ts'
import { option, type Remedy, step, upstart } from '../../remedy.ts'

export type AlarmMeaning = Omit<ErrorMeaning, 'retry'>

/** Returns the remedy for a root that expires. @param version the version of that root, if it is known */
export function renewRoot(version?: number): Remedy {
  const file = version === undefined ? 'next.root.json' : `${version + 1}.root.json`
  const sign = step('have the holders of the root keys sign the next root', upstart`root rotate --out ${file}`)
  return [option('repair', null, sign, step('send it', upstart`inject ${file}`))]
}

const OWN_ALARMS = {
  UpgradeFailed: {
    meaning: 'An object rolled back, and its old version is serving. The peer does not retry the upgrade by itself.',
    fix: 'Fix the cause and run `upstart retry VERSION`, or stop the rollout on all peers with `upstart abort VERSION`.'
  },
  UpgradePostponed: {
    meaning: 'The host cannot install the upgrade now, usually for lack of disk space. The old version keeps serving.',
    fix: 'Free up the resource that the alarm names. The peer retries every 30 seconds.'
  },
  UpgradeInterrupted: {
    meaning:
      'Another program killed a step of an upgrade. The inputs of the step are unchanged, so the peer repeats it.',
    fix: 'No action is needed. If it happens again, find out what is killing processes on the host, such as a memory limit.'
  },
  StateKept: {
    meaning:
      'A version failed after it had run with network access and changed its state. If clients connect to it directly, that state may hold acknowledged writes, so the peer keeps it.',
    fix: 'Recover those writes from the directory that the alarm names, and then delete the directory. To prevent this situation, declare the program as a server.'
  },
  ServerKilled: {
    meaning:
      'A server did not stop in time for a rollback or a corrected version, and was killed. It may have lost data that it had not saved. The roll-out continues, because it is a repair.',
    fix: 'Check the data of that member, and raise `stop.within` in the next version, or `TimeoutStopSec` if the server has its own unit.'
  },
  ObjectFailing: {
    meaning: 'An object crashed or did not start, so it is not serving. The peer restarts it with increasing delays.',
    fix: '`upstart logs CLASS --data DIR` shows its last output. If the version is faulty, roll it back with `upstart undo`, or abort and replace it.'
  },
  SimulationFailed: {
    meaning:
      'The adapter for a newer version did not start. Calls to that version fail here until this peer has upgraded.',
    fix: 'Fix the cause that the alarm names. Other peers serve these calls if their adapters started.'
  },
  SimulationWithheld: {
    meaning:
      'The object is serving without the adapter for a newer version, either because the object kept crashing with that adapter or because the fleet abandoned that version.',
    fix: 'Run `upstart retry VERSION --discard-future` to discard the state of the adapter and start it again.'
  },
  SimulationQuarantined: {
    meaning: 'An adapter broke a rule and was stopped permanently. The object itself keeps serving.',
    fix: 'Replace the version that contains the adapter. If the adapter serves a newer version, `upstart retry VERSION --discard-future` restarts the adapter without its state.'
  },
  DiscardFailed: {
    meaning: 'The state of a discarded adapter could not be deleted.',
    fix: 'Fix the cause that the alarm names, usually a disk problem, and run `upstart retry` again.'
  },
  RetireFailed: {
    meaning: 'The adapters of a retired version could not be stopped.',
    fix: 'If the problem persists, restart the peer.'
  },
  CleanFailed: {
    meaning: 'The files of an earlier upgrade attempt could not be deleted. They are harmless, but use disk space.',
    fix: 'Fix the cause that the alarm names, usually file permissions, and restart the peer.'
  },
  StoreFailed: {
    meaning: 'A piece of a bundle could not be written. The peer fetches it again.',
    fix: "Check the host's disk with `upstart doctor --data DIR`."
  },
  UnpackFailed: {
    meaning: 'A complete bundle could not be unpacked, so its upgrade is waiting.',
    fix: "Check the host's disk with `upstart doctor --data DIR`."
  },
  RemoveFailed: {
    meaning: 'The bundle of a forgotten version could not be deleted. It is harmless, but uses disk space.',
    fix: 'Fix the cause that the alarm names, usually file permissions.'
  },
  RootExpires: {
    meaning: 'The trust root expires soon. After that, peers accept no new upgrades.',
    fix: 'Have the holders of the root keys sign the next root with `upstart root rotate`.'
  },
  RootExpired: {
    meaning: 'The trust root has expired. Objects keep serving, but peers accept no new upgrades.',
    fix: 'Have the holders of the root keys sign the next root with `upstart root rotate`.'
  },
  ClockJumped: {
    meaning: "The host's clock jumped relative to the clocks of other peers. The peer ignores the jump.",
    fix: 'Correct the clock of the host.'
  },
  DuplicateIdentity: {
    meaning:
      "Another process is running with this peer's identity. Only one of the two serves calls, and neither upgrades.",
    fix: 'Stop the duplicate process, move its data directory elsewhere, and start the process again. It then creates a new identity.'
  },
  Restored: {
    meaning:
      "This peer's data was restored from a backup. The alarm shows the time of the backup, and clears after a day.",
    fix: 'No action is needed if you restored the backup. Writes since the backup are lost, unless another member of the group has them.'
  }
} as const satisfies Record<string, AlarmMeaning>

/** An alarm about a refused input is named after the refusal. */
export type AlarmName = keyof typeof OWN_ALARMS | RefusalName

export const ALARMS: Readonly<Record<keyof typeof OWN_ALARMS, AlarmMeaning>> = OWN_ALARMS

/** Returns undefined for an alarm that only a later release knows. */
export const meaningOf = (name: string): AlarmMeaning | undefined =>
  (ALARMS as Readonly<Record<string, AlarmMeaning>>)[name] ?? (REFUSALS as Readonly<Record<string, ErrorMeaning>>)[name]
