/** The alarms that a peer raises, each with its meaning and its fix. docs/reference/signals.md is generated from this table. */
import { type ErrorMeaning, REFUSALS, type RefusalName } from '../../errors.ts'
import { advise, describeSteps, formatCommand, ITS_HOST, option, type Remedy, step, upstart } from '../../remedy.ts'
import { UPDATE_RELEASE } from '../../unknown-fields.ts'

export type AlarmMeaning = Omit<ErrorMeaning, 'retry'>

/** What an alarm is about. The daemon uses it to tell when the cause has ended. */
export interface AlarmSubject {
  object?: string
  version?: number
  bundle?: string
  piece?: number
}

/** The manual shows these words in place of the values. */
const BLANKS = { object: 'SERVICE', version: 'VERSION' }

interface AlarmRow {
  meaning: string
  remedy(about: { object: string; version: number | string }): Remedy
}

const onHost = (text: string) => (): Remedy => advise('repair', text, null, ITS_HOST)
const checkDisk = (): Remedy => advise('inspect', 'check the disk', upstart`doctor`, ITS_HOST)
/** The right step depends on the state of the whole fleet, which an alarm does not know. */
const seeStatus = (): Remedy => advise('inspect', 'see what to do', upstart`status`)
const discard = (version: number | string) =>
  step('discard the state of the adapter, and start it again', upstart`retry ${version} --discard-future`)

/** Returns the remedy for a root that expires. @param version the version of that root, if it is known */
export function renewRoot(version?: number): Remedy {
  const file = version === undefined ? 'next.root.json' : `${version + 1}.root.json`
  const sign = step('have the holders of the root keys sign the next root', upstart`root rotate --out ${file}`)
  return [option('repair', null, sign, step('send it', upstart`inject ${file}`))]
}

const OWN_ALARMS = {
  UpgradeFailed: {
    meaning: 'A service rolled back, and its old version is serving. The peer does not retry the upgrade by itself.',
    remedy: seeStatus
  },
  UpgradePostponed: {
    meaning: 'The host cannot install the upgrade now, usually for lack of disk space. The old version keeps serving.',
    remedy: onHost('free up the resource that the alarm names. The peer retries every 30 seconds')
  },
  UpgradeInterrupted: {
    meaning:
      'Another program killed a step of an upgrade. The inputs of the step are unchanged, so the peer repeats it.',
    remedy: () => [
      option(
        'inspect',
        'if it happens again',
        step('find out what is killing processes, such as a memory limit', null, ITS_HOST)
      )
    ]
  },
  StateKept: {
    meaning:
      'A version failed after it had run with network access and changed its state. If clients connect to it directly, that state may hold acknowledged writes, so the peer keeps it.',
    remedy: onHost(
      'recover those writes from the directory that the alarm names, and then delete the directory. To prevent this situation, declare the program as a server'
    )
  },
  HookTrialFailed: {
    meaning:
      'A new `ready` or `leader` hook failed against the running server. The roll-out continues, for example because the version replaces another.',
    remedy: () => advise('inspect', 'check that the members become ready with the new version', upstart`status`)
  },
  ServerKilled: {
    meaning:
      'A server did not stop in time for a rollback or a corrected version, and was killed. It may have lost data that it had not saved. The roll-out continues, because it is a repair.',
    remedy: () => [
      option(
        'repair',
        null,
        step('check the data of that member'),
        step('raise "stop.within" in the next version, or TimeoutStopSec if the server has its own unit')
      )
    ]
  },
  ObjectFailing: {
    meaning: 'A service crashed or did not start, so it is not serving. The peer restarts it with increasing delays.',
    remedy: seeStatus
  },
  SimulationFailed: {
    meaning:
      'The adapter for a newer version did not start. Calls to that version fail here until this peer has upgraded.',
    remedy: () => [
      option('repair', 'if the cause lies with the host', step('correct it, and restart the peer', null, ITS_HOST)),
      option('replace', 'if the adapter is faulty', step('replace the version that contains it'))
    ]
  },
  SimulationWithheld: {
    meaning:
      'The service is running without the adapter for a newer version, either because the service kept crashing with that adapter or because the fleet abandoned that version.',
    remedy: ({ version }) => [option('retry', null, discard(version))]
  },
  SimulationQuarantined: {
    meaning: 'An adapter broke a rule and was stopped permanently. The service itself keeps running.',
    remedy: ({ version }) => [
      ...advise('replace', 'replace the version that contains the adapter'),
      option('retry', 'if the adapter serves a newer version', discard(version))
    ]
  },
  DiscardFailed: {
    meaning: 'The state of a discarded adapter could not be deleted.',
    remedy: ({ version }) => [option('retry', 'once the disk works again', discard(version))]
  },
  RetireFailed: {
    meaning: 'The adapters of a retired version could not be stopped.',
    remedy: onHost('restart the peer if the problem persists')
  },
  EndFailed: {
    meaning: 'The processes of a removed service could not be stopped. The peer tries again every 30 seconds.',
    remedy: onHost('fix the cause that the alarm names')
  },
  UnitLeftDown: {
    meaning:
      'A removed server under its own unit was stopped, drained or not ready when the peer gave up managing it. The peer does nothing more about it.',
    remedy: onHost('check the unit, and put it back into service if you still need it')
  },
  CleanFailed: {
    meaning: 'The files of an earlier upgrade attempt could not be deleted. They are harmless, but use disk space.',
    remedy: onHost('fix the cause that the alarm names, usually file permissions, and restart the peer')
  },
  StoreFailed: {
    meaning: 'A piece of a bundle could not be written. The peer fetches it again.',
    remedy: checkDisk
  },
  UnpackFailed: {
    meaning: 'A complete bundle could not be unpacked, so its upgrade is waiting.',
    remedy: checkDisk
  },
  RemoveFailed: {
    meaning: 'The bundle of a forgotten version could not be deleted. It is harmless, but uses disk space.',
    remedy: onHost('fix the cause that the alarm names, usually file permissions')
  },
  RootExpires: {
    meaning: 'The trust root expires soon. After that, peers accept no new upgrades.',
    remedy: () => renewRoot()
  },
  RootExpired: {
    meaning: 'The trust root has expired. Services keep running, but peers accept no new upgrades.',
    remedy: () => renewRoot()
  },
  ClockJumped: {
    meaning: "The host's clock jumped relative to the clocks of other peers. The peer ignores the jump.",
    remedy: onHost('correct the clock')
  },
  DuplicateIdentity: {
    meaning:
      "Another process is running with this peer's identity. Only one of the two serves calls, and neither upgrades.",
    remedy: onHost(
      'stop the duplicate process, move its data directory elsewhere, and start the process again. It then creates a new identity'
    )
  },
  Restored: {
    meaning:
      "This peer's data was restored from a backup. The alarm shows the time of the backup, and clears after a day.",
    remedy: () =>
      advise(
        'inspect',
        'find out whether clients have to repeat writes. Writes since the backup are lost, unless another member of the group has them'
      )
  }
} satisfies Record<string, AlarmRow>

/** An alarm about a refused input is named after the refusal. */
export type AlarmName = keyof typeof OWN_ALARMS | RefusalName

/** The refusals whose alarms count as problems. */
const OF_REFUSALS: Partial<Record<RefusalName, () => Remedy>> = {
  NoSpace: onHost('free up disk space, or raise --bundle-quota'),
  DiskFailure: onHost('check the system log for disk errors, and copy the data before you replace the disk'),
  PeerTooOld: onHost(UPDATE_RELEASE),
  Equivocation: () => advise('repair', 'sign a new statement, and find out who else has the key')
}

const ROWS: ReadonlyMap<string, AlarmRow> = new Map(Object.entries(OWN_ALARMS))

/** Returns a remedy as Markdown, with one sentence for each option. */
const toSentences = (remedy: Remedy): string =>
  remedy
    .map((one) =>
      describeSteps(one)
        .map(({ words, command }) => (command === null ? words : `${words}\`${formatCommand(command)}\``))
        .join('; ')
    )
    .map((text) => `${text[0]!.toUpperCase()}${text.slice(1)}.`)
    .join(' ')

export const ALARMS: Readonly<Record<string, AlarmMeaning>> = Object.fromEntries(
  [...ROWS].map(([name, { meaning, remedy }]) => [name, { meaning, fix: toSentences(remedy(BLANKS)) }])
)

/** Returns undefined if the table has no such alarm, or if a command needs a value that the peer has not published. */
export function remedyForAlarm(name: string, { object, version }: AlarmSubject): Remedy | undefined {
  if (Object.hasOwn(OF_REFUSALS, name)) return OF_REFUSALS[name as RefusalName]!()
  const remedy = ROWS.get(name)?.remedy({ object: object ?? BLANKS.object, version: version ?? BLANKS.version })
  const words = remedy?.flatMap(({ steps }) => steps.flatMap(({ command }) => command?.argv ?? []))
  return Object.values(BLANKS).some((blank) => words?.includes(blank)) ? undefined : remedy
}

/** Returns undefined for an alarm that only a later release knows. Unlike the manual, the fix has no blanks. */
export function meaningOf(name: string): AlarmMeaning | undefined {
  const row = ROWS.get(name)
  if (row === undefined) return (REFUSALS as Readonly<Record<string, ErrorMeaning>>)[name]
  return { meaning: row.meaning, fix: toSentences(remedyForAlarm(name, {}) ?? seeStatus()) }
}

/** Returns the name of a known alarm with the first sentence of its meaning. Both are constants, so they hold no users' data. */
export function summarizeAlarm(name: string): string | undefined {
  const first = meaningOf(name)?.meaning?.split(/\.(?: |$)/)[0]
  return first && `${name}: ${first[0]!.toLowerCase()}${first.slice(1)}`
}
