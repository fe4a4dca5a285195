/** The durable record of a peer's planned stop, and the table of its stages (SPEC X21). `outage.ts` is the machine. */
import { BEGUN, type ObjectState } from '../../protocol/lifecycle.ts'
import type { OrderMark, RestartResult, Turn, TurnBasis } from '../../protocol/turn.ts'

/** The snapshot key. */
export const OUTAGE = 'member-turn'

export type Stage = 'waiting' | 'handing over' | 'working' | 'reversing' | 'recovering'

/**
 * A member keeps its permit in every stage except `waiting`, which has no record. A step from `reversing` or `recovering` back to
 * `handing over` or `working` means that other work has taken over the outage, and has inherited its permit.
 */
export const STAGES: Readonly<Record<Stage, { next: readonly Stage[]; wayOut: string }>> = {
  /** Nothing has been taken out of service. Work may be asking for the permit, which it gives back if it cannot begin. */
  waiting: { next: ['handing over', 'working'], wayOut: 'cancel the request, or force it' },
  /** `leader` runs, and then `beforeStop` until it agrees, fails, or reaches its limit and can be reversed. */
  'handing over': { next: ['working', 'reversing'], wayOut: 'abort the version, end the turn, or force a restart' },
  /** The phases of an upgrade, a restart, a reload or a command on the host are running. */
  working: { next: ['reversing'], wayOut: 'end the turn; other work ends by itself' },
  /** A server that is still drained runs `afterAbort`. Without that hook, it restarts if it has agreed to stop, and otherwise stays. */
  reversing: { next: ['recovering', 'handing over', 'working'], wayOut: 'a restart, forced if need be, or a version' },
  /** The objects that the work has affected have to stay ready for their minimum time. */
  recovering: { next: ['waiting', 'handing over', 'working'], wayOut: 'a repair, or the exclusion of the member' }
}

export type WorkKind = Turn['purpose'] | 'upgrade'

/** A new version of a server, from its commit until it has stayed ready for its minimum time. */
export interface Trial {
  readonly hasBeenReady: boolean
  readonly hasCrashed: boolean
}

export interface OutageRecord {
  readonly stage: Exclude<Stage, 'waiting'>
  readonly basis: TurnBasis
  /** The number of the permit attempt that the outage owns, or 0 if it has none. */
  readonly permit: number
  /** The work that started last. */
  readonly work: WorkKind
  /** The objects that have to be ready before the outage ends. */
  readonly objects: readonly string[]
  readonly trials: Readonly<Record<string, Trial | undefined>>
  /** The last request whose work has started. The id is empty if there is none. An upgrade leaves these fields as they are. */
  readonly id: string
  readonly purpose: WorkKind
  readonly note: string
  readonly since: number
  /** The order whose result is still open, and the outcome that it will get unless it fails. */
  readonly order?: OrderMark | undefined
  readonly outcome?: 'interrupted' | undefined
}

export interface StoredOutage {
  readonly held?: OutageRecord | undefined
  /** The result of the last restart order for each of a few objects, oldest first. */
  readonly results: readonly RestartResult[]
}

/** Leaves out the fields that are undefined, because a snapshot holds only JSON. Most records have none, and need no copy. */
export const toStorable = (stored: StoredOutage): StoredOutage =>
  containsUndefined(stored) ? JSON.parse(JSON.stringify(stored)) : stored

function containsUndefined(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return value === undefined
  if (Array.isArray(value)) return value.some(containsUndefined)
  for (const key in value) if (containsUndefined(value[key as keyof typeof value])) return true
  return false
}

export const BLANK = { objects: [], trials: {}, id: '', note: '' } as const

export const isOnHost = (work: WorkKind): boolean => work === 'maintenance' || work === 'reboot' || work === 'backup'

/** Whether the last work of an outage is a command that may stop and start the host's services. */
export const isMaintenance = (record: OutageRecord | undefined): boolean =>
  record?.work === 'maintenance' || record?.work === 'reboot'

/**
 * Whether an exit is the planned effect of maintenance, which is meant to stop and restart servers (SPEC X35). Maintenance explains
 * neither a crash, nor a hang, nor a lack of memory. The peer polls a unit, so it may see the restart only after the work has ended.
 */
export function isPlannedExit(
  record: OutageRecord | undefined,
  {
    interrupted,
    again,
    cause = 'killed'
  }: { interrupted?: boolean | undefined; again?: boolean | undefined; cause?: string | undefined },
  isUnit: boolean
): boolean {
  if (record === undefined || !isMaintenance(record)) return false
  const isInTime = record.stage === 'working' || (isUnit && record.stage !== 'handing over')
  return isInTime && interrupted === true && again !== true && cause === 'killed'
}

/** Continues an outage that a restart has interrupted, or begins one. @param upgrading the object whose upgrade had begun, if any */
export function continueOutage(
  held: OutageRecord | undefined,
  upgrading: string | undefined,
  permit: number,
  since: number
): OutageRecord {
  const basis = permit > 0 ? 'permit' : 'down'
  const known = held ?? { ...BLANK, stage: 'working', work: 'upgrade', purpose: 'upgrade', basis, permit, since }
  const record: OutageRecord = known.stage === 'recovering' ? { ...known, stage: 'reversing' } : known
  return upgrading === undefined ? record : { ...record, permit, objects: [...new Set([...record.objects, upgrading])] }
}

/**
 * Returns the record with which a peer starts.
 * @param permit the attempt that the peer holds according to its disk, or 0
 */
export function restoreOutage(
  held: OutageRecord | undefined,
  objects: readonly { readonly state: ObjectState }[],
  permit: number,
  since: number
): OutageRecord | undefined {
  // The pause of a backup does not outlast the objects' processes. Every such backup also contains its own turn.
  let record = held?.work === 'backup' ? undefined : held
  if (record?.stage === 'working' && (record.work === 'restart' || record.work === 'reload'))
    record = { ...record, stage: 'reversing', outcome: 'interrupted' }
  for (const { state } of objects) {
    const { object, current, phase, handedOver } = state
    const isUpgrading = current !== null && BEGUN.has(phase.name)
    const isDrained = handedOver !== undefined && handedOver.isReported !== true
    if (isUpgrading || isDrained) record = continueOutage(record, isUpgrading ? object : undefined, permit, since)
  }
  return record
}
