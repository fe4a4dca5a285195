/**
 * The kinds of reason for which an object waits (`why.kind` in its record), and what follows from each kind. A kind is more than
 * an explanation, because the members of a group decide from it who may stop. A reason does not compile until its kind has a row
 * here.
 */

export interface WaitProperties {
  /**
   * How the group counts a serving member that publishes this kind. A `down` member counts against the group's limit. An `exempt`
   * member is not meant to get the version, so no member waits for it to catch up.
   */
  readonly member: 'up' | 'down' | 'exempt'
  /**
   * Whether the leader waits for this member to stop first (SPEC X7). It waits only `briefly` if the member may in turn be waiting
   * for the leader or for a broken hook, and `never` if the member stays until an operator acts.
   */
  readonly leaderWaits: 'always' | 'briefly' | 'never'
  /** Whether the wait ends by itself, or only when an operator acts. */
  readonly endedBy: 'itself' | 'operator'
  /** `upstart hasten` cannot skip the wait, or there is a better command. */
  readonly isFirm?: true
  /** Peers take turns during this wait, so the past rate of the roll-out predicts its future rate. */
  readonly isSteady?: true
  /** The object waits for the records of other peers. */
  readonly awaitsRecords?: true
  /** The object waits for other peers to upgrade first. */
  readonly awaitsCohort?: true
  /** The wait may depend on how many peers are ready for the version. A peer pushes its readiness only to its neighbours. */
  readonly countsReadyPeers?: true
  /** The wait may depend on the census. */
  readonly readsCensus?: true
  /** The wait concerns many peers. The reason names only a few of them, and that selection keeps changing. */
  readonly namesSomePeers?: true
}

const PASSING = { member: 'up', leaderWaits: 'always', endedBy: 'itself' } as const
const UNCERTAIN = { member: 'up', leaderWaits: 'briefly', endedBy: 'itself' } as const
const HALTED = { member: 'up', leaderWaits: 'always', endedBy: 'operator' } as const
const HELD = { member: 'up', leaderWaits: 'never', endedBy: 'operator' } as const
const COHORT = { ...UNCERTAIN, awaitsRecords: true, awaitsCohort: true, namesSomePeers: true } as const

export const WAIT_KINDS = {
  // The conditions of a schedule.
  immediately: PASSING,
  after: PASSING,
  at: PASSING,
  window: PASSING,
  quiet: PASSING,
  lock: PASSING,
  all: PASSING,
  sequence: PASSING,
  byClass: PASSING,
  gradual: { ...PASSING, isSteady: true },
  random: { ...PASSING, isSteady: true },
  manual: { ...HALTED, isFirm: true },
  never: { ...HELD, member: 'exempt' },
  where: { ...HELD, member: 'exempt' },
  canary: COHORT,
  waves: COHORT,
  domains: COHORT,
  afterClass: COHORT,
  signalled: { ...UNCERTAIN, awaitsRecords: true, countsReadyPeers: true },
  any: { ...UNCERTAIN, awaitsRecords: true, countsReadyPeers: true, readsCensus: true, namesSomePeers: true },
  not: { ...UNCERTAIN, readsCensus: true },
  custom: { ...UNCERTAIN, readsCensus: true },
  unknown: HALTED,

  // The constraints of a schedule.
  rolling: { ...PASSING, isFirm: true },
  notWhile: { ...PASSING, isFirm: true, readsCensus: true },
  guard: { ...HALTED, isFirm: true, readsCensus: true, namesSomePeers: true },
  server: PASSING,
  recipe: PASSING,
  downgrade: { ...HELD, isFirm: true },
  restore: { ...HELD, isFirm: true },
  /** Only the run of the release's `migrateOnce` is missing. The peer that runs it takes this wait as its signal to begin. */
  migrateOnce: { ...PASSING, isFirm: true, awaitsRecords: true },

  // The peer.
  clock: PASSING,
  pause: { ...HELD, isFirm: true },
  permit: { ...PASSING, isFirm: true, isSteady: true },
  /** The hosts are independent, and enough of this peer's neighbours are upgrading already. */
  pace: { ...PASSING, isFirm: true, isSteady: true },
  /** The other hosts do not have the assets of the release yet. */
  assets: { ...PASSING, awaitsRecords: true, namesSomePeers: true },
  bundle: { ...PASSING, isFirm: true },
  turn: { ...PASSING, isFirm: true, isSteady: true },
  adoption: { ...HELD, isFirm: true },
  /** No peer has a label that the schedule names. */
  label: { ...UNCERTAIN, endedBy: 'operator', awaitsRecords: true, namesSomePeers: true },
  /** The version needs a permission that the peer lacks. */
  allow: { ...HALTED, isFirm: true },
  /** The host lacks something else that its operator has to provide for the release, such as a secret. */
  provision: { ...HALTED, isFirm: true },
  /** A command of `upstart run` is running. */
  task: { ...PASSING, isFirm: true },
  /** A process outside of the peer has one of the service's SQLite databases open. */
  database: { ...PASSING, isFirm: true },
  /** The version serves, but its workers wait until the earlier ones have finished their jobs. */
  workers: { ...PASSING, isFirm: true },
  /** The peer rehearses the upgrade on a copy of its data. */
  rehearsal: PASSING,
  /** The peer could not compare its data with that of the new version, and keeps the old one. */
  comparison: { ...HELD, isFirm: true },
  /** Other peers rehearse a version that no peer runs yet. */
  otherRehearsal: { ...PASSING, awaitsRecords: true, namesSomePeers: true },
  /** The release has not passed its smoke test on its first hosts. If there are none, the peer claims to go first. */
  smokeTest: { ...PASSING, awaitsRecords: true, namesSomePeers: true },

  // A member of a cluster (SPEC X).
  /** It is preparing the version. */
  check: { ...PASSING, isFirm: true },
  /** Its server has started, but is not ready yet. */
  ready: { ...PASSING, isFirm: true },
  /** It is the leader, and waits for the other members. */
  leader: { ...PASSING, isFirm: true, isSteady: true },
  /** The hook of this name has responded with "not yet", or is about to run. */
  beforeStop: { ...PASSING, isFirm: true },
  finish: { ...PASSING, isFirm: true },
  /** One of those two hooks has failed. */
  hook: { ...UNCERTAIN, endedBy: 'operator', isFirm: true },
  /** It is ready after its upgrade, but has not been ready for long enough. */
  minReady: { ...PASSING, member: 'down', isFirm: true },
  /** Its previous version was killed at the stop, and an operator has not run `upstart retry` yet. */
  killed: { ...HALTED, isFirm: true },
  /** An operator has not run `upstart finish` yet. */
  unfinished: { ...HALTED, isFirm: true }
} as const satisfies Record<string, WaitProperties>

export type WaitKind = keyof typeof WAIT_KINDS

const BY_KIND: ReadonlyMap<string, WaitProperties> = new Map(Object.entries(WAIT_KINDS))

/**
 * Returns the properties of a reason. No reason at all, and a kind from a later release, count as a wait that passes by itself.
 * A new kind must therefore be safe when the peers of the previous release read it that way.
 */
export const propertiesOf = (why: { readonly kind: string } | undefined): WaitProperties =>
  why === undefined ? PASSING : (BY_KIND.get(why.kind) ?? PASSING)

/** Whether only the host's operator can end a wait, by giving the host a permission, a secret or the like. */
export const isUnmetNeed = (kind: string | undefined): boolean => kind === 'allow' || kind === 'provision'

/** Whether the record of an object says that the schedule assigns its class only to other peers, so that its peer will never host it. */
export const isPlacedElsewhere = (record: { version: number; why?: { kind: string } | undefined }): boolean =>
  record.version === 0 && propertiesOf(record.why).member === 'exempt'

/**
 * Whether a peer has declined an object, because of its labels or its configuration. A peer that has not yet heard of the object's
 * newest version may still be chosen by that version.
 */
export function hasDeclined(
  peer: { head: { version: number }; objects: Readonly<Record<string, Parameters<typeof isPlacedElsewhere>[0]>> },
  object: string,
  newest: number
): boolean {
  const record = peer.objects[object]
  return peer.head.version >= newest && (record === undefined || isPlacedElsewhere(record))
}
