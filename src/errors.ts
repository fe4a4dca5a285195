/**
 * The project's typed errors, `CallError` for failed calls and `Refusal` for rejected input, and their serialization. Programs
 * and tests should compare an error's `name`. The message is for people, and says what is wrong and how to fix it. It names
 * the file, address, version, class or peer concerned, and describes a system error in words instead of by its code.
 */
import { errorMessage } from './error-codes.ts'
import { formatRemedy, type Remedy } from './remedy.ts'

/** What an error means and what to do about it. docs/reference/signals.md is generated from these tables. */
export interface ErrorMeaning {
  meaning: string
  /** Whether the same call or input may be retried unchanged, and when. */
  retry: string
  fix: string
}

/** The errors with which a call can fail. The names are part of the wire protocol. */
export type CallErrorName =
  | 'Disallowed'
  | 'Retired'
  | 'Unavailable'
  | 'OutcomeUnknown'
  | 'WouldBlock'
  | 'NotCommitted'
  | 'NoSuchMethod'
  | 'DeadlineExceeded'
  | 'Cancelled'
  | 'PayloadTooLarge'
  | 'ApplicationError'
  | 'NotStateless'
  | 'Forbidden'
  | 'Misplaced'
  | 'TargetRequired'

const IF_HARMLESS = 'only an observer, or an idempotent method with the same call id'

export const CALL_ERRORS: Readonly<Record<CallErrorName, ErrorMeaning>> = {
  Disallowed: {
    meaning:
      'The adapter refused the call because there is no correct result at this version. The call was not executed.',
    retry: 'no',
    fix: 'Call the version that the service runs, or wait until the peer has upgraded.'
  },
  Retired: {
    meaning:
      'The version is retired, or its service has been removed, so no peer serves it. The call was not executed.',
    retry: 'no',
    fix: 'Change the caller to a version that is served; the message gives the oldest such version.'
  },
  Unavailable: {
    meaning: 'No peer could serve the call in time. The call was not executed.',
    retry: 'yes, after `retryAfterMs`, or at another replica',
    fix: 'If it persists, run `upstart status`, and then `upstart explain PEER` for any peer that is not serving.'
  },
  OutcomeUnknown: {
    meaning: 'The service stopped or the connection was lost during the call. The call may have been executed.',
    retry: IF_HARMLESS,
    fix: 'Read the state before you repeat a write. `upstart logs SERVICE` shows the cause of a crash.'
  },
  WouldBlock: {
    meaning: 'Code that holds the lock of its object called a method that is not `concurrent`, which could deadlock.',
    retry: 'no',
    fix: 'Make the call without the lock, or declare the method `concurrent`.'
  },
  NotCommitted: {
    meaning:
      'A new version called a mutator of another service before its own upgrade was committed. The error also occurs if a member of a replicated class is asked to vote before it has caught up; until it has, the other members respond.',
    retry: 'no',
    fix: 'Make the call later. `start()` and `health()` may only call observers.'
  },
  NoSuchMethod: {
    meaning: 'The service has no such method at this version. The call was not executed.',
    retry: 'no',
    fix: 'Correct the name or the version; the message lists the methods.'
  },
  DeadlineExceeded: {
    meaning: 'The call timed out. It may have been executed, unless its field `executed` is `no`.',
    retry: IF_HARMLESS,
    fix: 'Set a longer timeout, or find out what is keeping the service busy.'
  },
  Cancelled: {
    meaning: 'The caller cancelled the call. It may have been executed, unless its field `executed` is `no`.',
    retry: IF_HARMLESS,
    fix: 'No action is needed.'
  },
  PayloadTooLarge: {
    meaning: 'The arguments or the result are too large for one call.',
    retry: 'no',
    fix: 'Split the call.'
  },
  ApplicationError: {
    meaning: 'The code of the service threw an error. Its changes to `context.state` were rolled back.',
    retry: 'depends on the application',
    fix: '`upstart logs SERVICE` shows the stack trace. If a new version is the cause, roll it back with `upstart undo SERVICE`.'
  },
  NotStateless: {
    meaning:
      "An adapter on the caller's node made more than one call to its delegate. The first call may have been executed.",
    retry: 'no',
    fix: 'Replace the upgrade with one that declares the method without `stateless`.'
  },
  Forbidden: {
    meaning:
      "The fleet does not admit the caller, or the method's access list does not name it. The call was not executed.",
    retry: 'no',
    fix: 'Give the caller a ticket (`upstart admit`), or add it to the access list in the next version.'
  },
  Misplaced: {
    meaning:
      'The called peer does not serve the versions that the calling peer expected. This error occurs only between peers. The call was not executed.',
    retry: 'peers retry automatically',
    fix: 'No action is needed.'
  },
  TargetRequired: {
    meaning: 'The call has no target, and the hosts of the service have separate data. The call was not executed.',
    retry: 'no',
    fix: 'Name a peer, a group or `any`, or declare the service interchangeable.'
  }
}

/** The lowest and highest version that an object serves on a node. */
export type ServedRange = readonly [low: number, high: number]

/** Whether a failed call was executed. 'no' means definitely not. 'maybe' means that it may have run, fully or in part. */
export type Executed = 'no' | 'maybe'

/** The errors that guarantee that the call was not executed. */
const NOT_EXECUTED: ReadonlySet<string> = new Set<CallErrorName>([
  'Disallowed',
  'Retired',
  'Unavailable',
  'NoSuchMethod',
  'Forbidden',
  'Misplaced',
  'TargetRequired'
])
/** The errors that end a call from outside, either while it waits or while it runs. */
export const INTERRUPTIONS: ReadonlySet<string> = new Set<CallErrorName>(['DeadlineExceeded', 'Cancelled'])

/** Why the object's process died during a call: it used too much memory, or it stopped for some other reason. */
export type Crash = 'out-of-memory' | 'other'

/** The adapter from which an `ApplicationError` has come. It is known only on the peer that runs the adapter. */
export interface FailedAdapter {
  readonly role: 'past' | 'future'
  /** The version whose bundle contains the adapter. */
  readonly shippedBy: number
  /** False if the adapter has only passed on the error of a call to another object. */
  readonly isAtFault: boolean
}

interface CallErrorOptions extends ErrorOptions {
  retryAfterMs?: number
  serves?: ServedRange
  executed?: Executed
  crash?: Crash | undefined
  adapter?: FailedAdapter | undefined
}

/** A failed call. Only `Unavailable` has `retryAfterMs`, only `Misplaced` has `serves`, and only `OutcomeUnknown` has `crash`. */
export class CallError extends Error {
  /** If this is `no`, the call can safely be retried, even with a different id. */
  readonly executed: Executed
  readonly crash: Crash | undefined
  readonly retryAfterMs: number | undefined
  readonly serves: ServedRange | undefined
  declare readonly adapter?: FailedAdapter
  constructor(name: CallErrorName, message: string, options: CallErrorOptions = {}) {
    super(message, options)
    this.name = name
    this.executed = NOT_EXECUTED.has(name) ? 'no' : (options.executed ?? 'maybe')
    this.crash = name === 'OutcomeUnknown' ? options.crash : undefined
    this.retryAfterMs = options.retryAfterMs
    this.serves = options.serves
    if (options.adapter !== undefined) this.adapter = options.adapter
  }
}

/** Creates the error for a call that has failed before it started, if the error's name does not imply that. */
export const notExecuted = (name: CallErrorName, message: string): CallError =>
  new CallError(name, message, { executed: 'no' })

/** Names a call in the message of an error. */
export const nameOf = (call: { class: string; method: string; version: number }): string =>
  `${call.class}.${call.method}@${call.version}`

export const CALL_ERROR_NAMES: ReadonlySet<string> = new Set(Object.keys(CALL_ERRORS))

/** The reasons for rejecting an input, whether it comes from the network, a disk, the command line or a bundle. */
export type RefusalName =
  | 'Malformed'
  | 'Oversize'
  | 'WrongFleet'
  | 'Unsigned'
  | 'WrongSignature'
  | 'UnknownKey'
  | 'Lapsed'
  | 'WrongPassphrase'
  | 'UnderThreshold'
  | 'Expired'
  | 'StaleParent'
  | 'Fork'
  | 'NotJoined'
  | 'NotAdmitted'
  | 'WrongBundle'
  | 'CodeUnavailable'
  | 'UnsafePath'
  | 'IncompleteCheckout'
  | 'UntrackedFiles'
  | 'FileChanged'
  | 'UnknownClass'
  | 'UnknownStrategy'
  | 'Equivocation'
  | 'DamagedStore'
  | 'DiskFailure'
  | 'NewerFormat'
  | 'AddressInUse'
  | 'Replaced'
  | 'Locked'
  | 'NoSpace'
  | 'Quarantined'
  | 'StrayFiles'
  | 'AssetsNotShipped'
  | 'UnknownRevert'
  | 'PeerTooOld'
  | 'HostNotPrepared'
  | 'WrongSecrets'
  | 'NoKeptData'
  | 'NoMigratingHost'
  | 'OldCodeFails'
  | 'NotConfirmed'
  | 'NotRunnable'
  | 'TaskRefused'
  | 'CheckFailed'
  | 'StillNeeded'
  | 'HostFailed'
  | 'Unreachable'
  | 'Usage'

export const REFUSALS: Readonly<Record<RefusalName, ErrorMeaning>> = {
  Malformed: {
    meaning: 'The input does not have the expected format.',
    retry: 'no',
    fix: 'Provide the kind of file that the message asks for. If the file is damaged, copy or create it again.'
  },
  Oversize: {
    meaning: 'The input exceeds a limit, which the message names.',
    retry: 'no',
    fix: 'Make the input smaller.'
  },
  WrongFleet: {
    meaning: 'The input belongs to another fleet.',
    retry: 'no',
    fix: 'Use a `root.json` and a peer address that belong to the same fleet (`--root`, `--peer`).'
  },
  Unsigned: { meaning: 'The input has no signature.', retry: 'no', fix: 'Sign it with `upstart sign FILE --key KEY`.' },
  WrongSignature: {
    meaning: 'A signature does not verify, or its key does not have the required role.',
    retry: 'no',
    fix: 'Sign with a key that has the role. `upstart root show` lists the keys of each role.'
  },
  UnknownKey: {
    meaning: 'The input is signed with a key that is not in any known root. A newer root may contain the key.',
    retry: 'yes, once the peer has the newest root',
    fix: 'Sign with a key of the root, or inject the newer root first.'
  },
  Lapsed: {
    meaning: 'The input is signed with keys that the newest root has replaced.',
    retry: 'no',
    fix: 'Sign it again with keys of the newest root.'
  },
  WrongPassphrase: {
    meaning: 'The passphrase does not decrypt the key, or the file was changed.',
    retry: 'yes, with the correct passphrase',
    fix: 'Enter the passphrase again, or restore the key from a backup.'
  },
  UnderThreshold: {
    meaning: 'The signatures are valid, but there are fewer than the role requires.',
    retry: 'no',
    fix: 'Have other key holders sign the same file: `upstart sign FILE --key KEY`.'
  },
  Expired: {
    meaning: 'The input expired before it was injected.',
    retry: 'no',
    fix: 'Sign it again with a later expiry, or create the next root (`upstart root rotate`).'
  },
  StaleParent: {
    meaning: 'The upgrade does not follow the newest version, or the roster number is already in use.',
    retry: 'no',
    fix: 'Create it again on top of the newest version, or with the next roster number. The message gives the number to use.'
  },
  Fork: {
    meaning: 'Two valid upgrades follow the same version, so no peer installs either.',
    retry: 'no',
    fix: 'Generate a version that replaces both with `upstart init --running`, and deploy it.'
  },
  NotJoined: {
    meaning: 'The peer did not join its fleet within `--join-timeout`.',
    retry: 'yes, when one of its `--bootstrap` addresses responds',
    fix: 'Fix the cause that the message gives for each address; `upstart doctor --data DIR` shows the causes again.'
  },
  HostFailed: {
    meaning: 'A step that sets up or changes a host failed. The message quotes the output of that step.',
    retry: 'yes, after the cause is corrected',
    fix: 'Correct the cause and run the same command again. Steps that are already complete are skipped.'
  },
  NotAdmitted: {
    meaning: 'The ticket does not admit the peer or client to the private fleet in this role.',
    retry: 'no',
    fix: 'Create a ticket with `upstart admit`, and pass it with `--ticket`.'
  },
  WrongBundle: {
    meaning: 'The code does not match the hash in the signed upgrade.',
    retry: 'peers fetch it again automatically',
    fix: 'Copy or pack the upgrade file again.'
  },
  CodeUnavailable: {
    meaning: 'The command needs the code of a version, and none of the peers that it has asked has all of that code.',
    retry: 'after a peer that has the code has returned',
    fix: 'Run `upstart deploy`, which sends the code again or supersedes the version.'
  },
  UnsafePath: {
    meaning:
      'A path in the bundle is absolute, contains `..`, is a symlink or hard link, or collides with another path on some file systems. `upstart secrets` refuses a symlink too, and any path but `/etc/upstart-peer/*.env`.',
    retry: 'no',
    fix: 'Rename the file, and run the command again.'
  },
  IncompleteCheckout: {
    meaning: 'The clone lacks files of its commit, as in a sparse checkout or without the files of Git LFS.',
    retry: 'no',
    fix: 'Run the git command that the message gives, or list the files in `exclude`.'
  },
  UntrackedFiles: {
    meaning:
      'The release would have files that git does not track, and that are neither included nor built. Without git, it would have files that `.gitignore` lists.',
    retry: 'no',
    fix: 'Move the files away, let git ignore them, or add them to git. Without git, list them in `include` or `exclude`.'
  },
  FileChanged: {
    meaning: 'A file of the application changed while `deploy` was packing it. Nothing was sent.',
    retry: 'yes',
    fix: 'Stop the program that writes the file, or list the file in `exclude`.'
  },
  UnknownClass: {
    meaning:
      'The upgrade names a service that the previous version lacks or that has been removed, or more services than a fleet can have.',
    retry: 'no',
    fix: 'Correct the name in `upgrade.ts`; the message lists the services.'
  },
  UnknownStrategy: {
    meaning: 'The schedule has a condition or constraint that this release does not know.',
    retry: 'yes, with a newer release',
    fix: 'Install a release that supports it, or correct the name.'
  },
  Equivocation: {
    meaning:
      'Two different statements have the same signing keys and sequence number. Peers follow the more cautious one.',
    retry: 'no',
    fix: 'Sign a new statement, and find out who else has the key.'
  },
  DamagedStore: {
    meaning: 'The data directory is damaged or incomplete. It has been left unchanged.',
    retry: 'no',
    fix: 'Restore a backup. Alternatively, start the peer without data if the other members of its group have the state.'
  },
  DiskFailure: {
    meaning: 'The disk could not be read or written. Its data may be intact.',
    retry: 'yes, when the disk works',
    fix: 'Check the system log for disk errors, and copy the data before you replace the disk.'
  },
  NewerFormat: {
    meaning: 'The data was written by a newer release, and has been left unchanged.',
    retry: 'no',
    fix: 'Use that release, or a newer one.'
  },
  Replaced: {
    meaning: 'A service cannot start because the files of `upstart-peer` have been replaced since the peer started.',
    retry: 'yes',
    fix: 'Restart the peer (systemd does this automatically). Install each release in its own directory.'
  },
  AddressInUse: {
    meaning: 'Another program listens on the address.',
    retry: 'yes, when it is free',
    fix: 'Stop that program, or choose another port.'
  },
  Locked: {
    meaning: 'Another `upstart-peer` uses the data directory.',
    retry: 'yes, after the other peer has exited',
    fix: 'Stop the other peer, or use another directory.'
  },
  NoSpace: {
    meaning: 'The disk is full, or the bundle quota is used up. The old version keeps serving.',
    retry: 'peers retry automatically, within a minute',
    fix: 'Free up space on the disk that the message names, or raise `--bundle-quota`.'
  },
  Quarantined: {
    meaning: 'The upgrade needs the state of a future adapter that missed calls.',
    retry: 'no',
    fix: 'Run `upstart retry VERSION --discard-future` to restart the adapter without its state.'
  },
  PeerTooOld: {
    meaning:
      'A running peer has a release of upstart-peer that is too old for this one, or for a key of the service file.',
    retry: 'yes, once the peers have been updated',
    fix: 'Run `upstart host update` as the message says, or remove the key.'
  },
  HostNotPrepared: {
    meaning: 'A host lacks a secret or a permission that the service file asks for. Nothing has been built or sent.',
    retry: 'yes, once the hosts have them',
    fix: 'Run the commands that the message gives.'
  },
  WrongSecrets: {
    meaning:
      'The file lacks a listed name, cannot be used on the hosts, or would replace the secrets of another service.',
    retry: 'no',
    fix: 'Correct the file, or the key `secrets` in the service file.'
  },
  AssetsNotShipped: {
    meaning: 'A directory in `assets` exists on the deploying machine, but the release does not contain it.',
    retry: 'no',
    fix: 'Add the directory to `include` in `upstart-service.yaml`, or remove it from `exclude`.'
  },
  StrayFiles: {
    meaning:
      'The service has written files that its service file does not list, and the new version would drop them. The old version keeps serving.',
    retry: 'yes, if the files have been removed',
    fix: 'Add the files to `data` or to `scratch` in `upstart-service.yaml`, and deploy again.'
  },
  UnknownRevert: {
    meaning:
      'The host was new, restored or late when it installed a release, so `revert` might also reverse the migrations of earlier releases. The release keeps serving there.',
    retry: 'no',
    fix: 'Deploy a commit that works on the current data.'
  },
  NoKeptData: {
    meaning: '`upstart undo --restore-data` or `upstart recover` has found no earlier state that it can use.',
    retry: 'yes, if a host with such data was offline',
    fix: 'Deploy a correction, or restore a backup.'
  },
  NoMigratingHost: {
    meaning:
      'No reachable host of the service can run `migrateOnce`, or the chosen one cannot, or the host of the previous run is unreachable. Nothing was signed.',
    retry: 'yes, once a host is reachable',
    fix: 'Bring the host back, or choose another one with `--migrate-on`.'
  },
  OldCodeFails: {
    meaning: 'The rollback would restore code whose requests have failed on the migrated database. Nothing was sent.',
    retry: 'no',
    fix: 'Deploy code that works on the new schema, or restore the old schema and pass `--force`.'
  },
  NotConfirmed: {
    meaning: 'The command would give up acknowledged writes, and nobody has confirmed that. Nothing was sent.',
    retry: 'no',
    fix: 'Confirm in a terminal, or pass `--yes`.'
  },
  NotRunnable: {
    meaning: 'The command cannot be started in the environment of the service. Nothing was run.',
    retry: 'no',
    fix: 'Correct the name of the program. It must be among the shipped files, below `/usr`, or in `needs.files`.'
  },
  TaskRefused: {
    meaning: 'The host cannot start a task of the service now. Nothing was run.',
    retry: 'yes, after the cause is corrected',
    fix: 'Correct the cause that the message gives, such as a missing secret, or wait until the service is installed.'
  },
  CheckFailed: {
    meaning: 'The code of the upgrade violates its specification.',
    retry: 'no',
    fix: 'Run the command given in the message to see the shortest history that fails.'
  },
  StillNeeded: {
    meaning: 'A peer or a service in the fleet still needs the version, or a client still uses the service.',
    retry: 'yes, when `upstart status` shows that the version is unused',
    fix: 'Wait, or pass `--force`.'
  },
  Unreachable: {
    meaning: 'The peer cannot be reached, or is stopping.',
    retry: 'yes, also at another peer (`--peer`)',
    fix: 'Fix the cause that the message gives: nothing is listening, packets are dropped, or a different peer responds.'
  },
  Usage: {
    meaning: 'The command line or the configuration is wrong.',
    retry: 'no',
    fix: 'Correct the mistake that the message describes. `upstart help COMMAND` shows examples.'
  }
}

/** An error for rejected input. Its message contains both the problem and the fix. */
export class Refusal extends Error {
  readonly code: RefusalName
  /** What to do about the problem. It is undefined if the problem already makes that clear, or if nothing can be done. */
  readonly fix: string | undefined
  /** The fix as data. It is undefined if the fix is only a sentence. */
  readonly remedy: Remedy | undefined
  constructor(
    name: RefusalName,
    problem: string,
    options: { fix?: string | Remedy | undefined; cause?: unknown } = {}
  ) {
    const fix = typeof options.fix === 'object' ? formatRemedy(options.fix) : options.fix
    super(fix === undefined ? problem : `${problem}; ${fix}`, options)
    this.name = name
    this.code = name
    this.fix = fix
    this.remedy = typeof options.fix === 'object' ? options.fix : undefined
  }

  /** What is wrong, without the fix. */
  get problem(): string {
    return this.fix === undefined ? this.message : this.message.slice(0, -`; ${this.fix}`.length)
  }
}

/** A refusal of one file, document or setting. A report that shows the place in a column of its own reads the two parts from here. */
export class PlacedRefusal extends Refusal {
  /** A path, the name of a document, or a flag with its value. */
  readonly place: string
  readonly detail: string
  constructor(name: RefusalName, place: string, detail: string, options?: ConstructorParameters<typeof Refusal>[2]) {
    super(name, `${place}: ${detail}`, options)
    this.place = place
    this.detail = detail
  }
}

/** The `Usage` refusals whose cause is the state of the fleet or of the repository, and not a mistake in the command line. */
export const USAGE_KINDS = {
  PeerTooOld: 'A peer runs a release of upstart-peer that cannot do what the command asks for.',
  NoHost: 'No host that the command can use runs the service, or would run it.',
  SeveralHosts: 'The service runs on several hosts, and the command needs one of them.',
  SeveralServices: 'There are several services, and the command needs one of them.',
  MisplacedService: 'The service file or the labels contradict where the service has its data.',
  NameTaken: 'The fleet has another service of that name.',
  NoServiceFile: 'The directory has no service file.',
  IncompleteCheckout: 'A submodule is not checked out.',
  CannotShip: 'A file of the release cannot be read, or the release has no files.',
  SecretInRelease: 'The release would carry a secret to every peer.',
  SecretsDiffer: 'The hosts do not all have the same file of secrets.',
  WrongPlatform: 'The native code or the command does not fit the system of a host.',
  CodeUnavailable: 'The code of an earlier version is needed, but is not at hand.',
  NoRollback: 'The rollback is not possible, or needs `--force`. The remedy names the ways on.',
  WrongBackup: 'The backup belongs to another peer, or lacks the data of the service.',
  NotConfirmed: 'The command needs a confirmation that was not given. Nothing was changed.'
} as const

export type UsageKind = keyof typeof USAGE_KINDS

/** A refusal that a script can tell from other usage errors. Scripts of earlier releases expect the name `Usage` and its exit code. */
export class UsageRefusal extends Refusal {
  readonly kind: UsageKind
  constructor(kind: UsageKind, problem: string, options?: ConstructorParameters<typeof Refusal>[2]) {
    super('Usage', problem, options)
    this.kind = kind
  }
}

/** The two parts of an error's message. */
export interface ErrorParts {
  problem: string
  fix?: string | undefined
}

/** Reads the fields by their names, because a built upgrade has its own copy of the Refusal class. */
export function partsOf(error: unknown): ErrorParts {
  const { problem = errorMessage(error), fix } = Object(error) as Partial<Refusal>
  return { problem, fix }
}

/**
 * Splits at the first "; ", for the three formats below, which have no field for a fix. The result only lays out a message, so no
 * decision may depend on it. Everything else carries `ErrorParts`.
 */
function splitMessage(text: string): ErrorParts {
  const end = text.indexOf('; ')
  return end < 0 ? { problem: text } : { problem: text.slice(0, end), fix: text.slice(end + 2) }
}

/** Decodes the reason in an object's record. Earlier releases send only the sentence, and reject a record with a further field. */
export const partsOfRecord = ({ reason }: { reason: string }): ErrorParts => splitMessage(reason)

/** Decodes an issue of zod, which keeps only one string of what a schema says about a value. */
export const partsOfIssue = ({ message }: { message: string }): ErrorParts => splitMessage(message)

/** Reconstructs a refusal from the wire or from `--json`, where earlier releases send only the name and the message. */
export function receivedRefusal(name: string, message: string): Refusal {
  const { problem, fix } = splitMessage(message)
  return new Refusal(name as RefusalName, problem, { fix })
}

/** A handler for a promise's `catch` that returns a refusal as a value, and rethrows any other error. */
export function toRefusal(error: unknown): Refusal {
  if (error instanceof Refusal) return error
  throw error
}

/** Runs an action, and returns a refusal as a value instead of throwing it. Other exceptions indicate bugs and are rethrown. */
export function attempt<T>(action: () => T): T | Refusal {
  try {
    return action()
  } catch (error) {
    return toRefusal(error)
  }
}

/**
 * An error as plain data. Errors are sent in this form to hosted processes, threads, other peers and operators. Each protocol
 * decides which of the fields it carries and how it encodes them.
 */
export interface ErrorFields {
  /** `call` for a CallError, `refusal` for a Refusal, and `other` for anything else. */
  family: 'call' | 'refusal' | 'other'
  name: string
  message: string
  /** The suggested retry delay. It is never negative, but may be fractional or infinite. */
  retryAfterMs?: number
  serves?: ServedRange
  adapter?: FailedAdapter
  executed?: Executed
  crash?: Crash
}

/** The fields of a received error. Their types are unknown, because hosted code may have sent them. */
type ReceivedFields = { readonly [Field in keyof ErrorFields]?: unknown }

const MAX_NAME_LENGTH = 64

/** Converts any thrown value to plain data. The stack trace and the cause are not included. */
export function encodeError(thrown: unknown, maxMessageLength = Number.POSITIVE_INFINITY): ErrorFields {
  const error = thrown instanceof Error ? thrown : new Error()
  const family = error instanceof CallError ? 'call' : error instanceof Refusal ? 'refusal' : 'other'
  const { name, message } = truncateStrings({ name: error.name, message: errorMessage(thrown) }, maxMessageLength)
  return { family, name, message, ...validHints(error) }
}

/**
 * Reconstructs a CallError, a Refusal, or a plain Error, and gives it the received name. A call error with an unknown name
 * becomes a plain Error.
 */
export function decodeError(fields: ReceivedFields, maxMessageLength = Number.POSITIVE_INFINITY): Error {
  const { name, message } = truncateStrings(fields, maxMessageLength)
  if (fields.family === 'call' && CALL_ERROR_NAMES.has(name))
    return new CallError(name as CallErrorName, message, validHints(fields))
  if (fields.family === 'refusal') return receivedRefusal(name, message)
  return Object.assign(new Error(message), { name })
}

function truncateStrings(
  { name, message }: ReceivedFields,
  maxMessageLength: number
): Pick<ErrorFields, 'name' | 'message'> {
  return { name: String(name).slice(0, MAX_NAME_LENGTH), message: String(message).slice(0, maxMessageLength) }
}

/** Returns the hints that are valid and drops the rest, since hosted code can attach any value to an error. */
function validHints({
  retryAfterMs,
  serves,
  adapter,
  executed,
  crash
}: ReceivedFields): Omit<ErrorFields, 'family' | 'name' | 'message'> {
  return {
    ...(typeof retryAfterMs === 'number' && retryAfterMs >= 0 ? { retryAfterMs } : {}),
    ...(isRange(serves) ? { serves } : {}),
    ...(isFailedAdapter(adapter) ? { adapter } : {}),
    ...(executed === 'no' || executed === 'maybe' ? { executed } : {}),
    ...(crash === 'out-of-memory' || crash === 'other' ? { crash } : {})
  }
}

function isFailedAdapter(value: unknown): value is FailedAdapter {
  const { role, shippedBy, isAtFault } = Object(value) as Partial<FailedAdapter>
  return (role === 'past' || role === 'future') && Number.isInteger(shippedBy) && typeof isAtFault === 'boolean'
}

const isRange = (value: unknown): value is ServedRange =>
  Array.isArray(value) && value.length === 2 && value.every((one) => Number.isInteger(one) && one >= 0)
