/**
 * Declares what a peer of this release can do. The daemon, the simulator and the swarms all start their peers with this
 * declaration, so that what is simulated is what runs.
 */
import { DIRECTIVE_KINDS } from '../../statements/statement.ts'
import type { AnnexFields } from './annex.ts'
import type { PeerInit } from './peer-defaults.ts'

const PUBLISHED: AnnexFields = {
  countsTraffic: true,
  appliesMinReady: true,
  takesTurns: true,
  repairsInTurn: true,
  takesAcceptances: true,
  dropsDirectives: true,
  obeys: Object.keys(DIRECTIVE_KINDS)
}

export type Capabilities = Required<Pick<PeerInit, 'annex' | 'isLean' | 'rehearses'>>

/** @param identity the fields of the annex that differ between peers, or between the starts of one peer */
export function declareCapabilities(
  identity: Pick<AnnexFields, 'name' | 'formerName'> & { release: string; startId: string }
): Capabilities {
  return { annex: { ...identity, ...PUBLISHED }, isLean: false, rehearses: true }
}
