/**
 * Makes the first host of a release wait until the other hosts have its assets (SPEC S56), because a browser asks any host for the
 * files that a page names. An offline host is not awaited, and a slow one only for a while.
 */
import { formatCount } from '../../../format.ts'
import type { Delay } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { AnnexFields } from '../../protocol/annex.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { PeerRecord } from '../../protocol/record.ts'
import { MAX_AWAITED } from '../../protocol/version-vector.ts'

export const ASSETS_PATIENCE_MS = 60_000
/** A host that is online hears of a release within this time, and its record shows that. */
const HEARING_MS = 5_000

/** Another host that runs the service. */
export interface OtherHost {
  record: PeerRecord
  annex: AnnexFields
  isSilent: boolean
  /** Whether it is no neighbour, and its record does not show that it has heard of the release. */
  isBehind: boolean
}

/** Whether a version is a release whose assets this peer has stored. The other hosts have those of a rollback already. */
export const bringsAssets = ({ annex }: Pick<PeerContext, 'annex'>, object: string, target: LineageVersion): boolean =>
  (annex.assets?.[object] ?? 0) >= target.version && decodeVersion(target.upgrade).kind === 'release'

/** The wait of one object for one version. */
export class AssetWait {
  readonly #object: string
  readonly #version: number
  readonly #heardAt: number
  readonly #endsAt: number

  constructor(object: string, version: number, now: number) {
    this.#object = object
    this.#version = version
    this.#heardAt = now + HEARING_MS
    this.#endsAt = now + ASSETS_PATIENCE_MS
  }

  /** Returns what the upgrade waits for, or undefined if it may begin. */
  awaited(hosts: readonly OtherHost[], context: Pick<PeerContext, 'timeAt'>, now: number): Delay | undefined {
    const object = this.#object
    const version = this.#version
    // Once a host serves the release, its pages exist anyway, and a slow host must not delay each further one.
    if (now >= this.#endsAt || hosts.some(({ record }) => record.objects[object]!.version >= version)) return undefined
    const isEarly = now < this.#heardAt
    const reachable = hosts.filter(({ isSilent, isBehind }) => !isSilent && (isEarly || !isBehind))
    const lacking = reachable.filter(({ annex }) => (annex.assets?.[object] ?? 0) < version)
    if (lacking.length === 0) return undefined
    const peers = lacking.slice(0, MAX_AWAITED).map(({ record }) => record.peer)
    const sentence = `waits for the assets of version ${version} to reach ${formatCount(lacking.length, 'other host')}`
    const reason = { kind: 'assets', sentence, peers, deadline: context.timeAt(this.#endsAt) } as const
    return { reason, inMs: (isEarly ? this.#heardAt : this.#endsAt) - now }
  }
}
