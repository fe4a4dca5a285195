/**
 * Lets the holders of the operator keys read the examples of a peer's rehearsals, which are users' data. The proof is an `approve`
 * statement that is shown to one peer and never stored. It names both ends of the connection, so nobody else can use it.
 */
import { sha256 } from '../canonical-json.ts'
import { Refusal } from '../errors.ts'
import { checkRequired } from '../unknown-fields.ts'
import type { Signer } from './keys.ts'
import { checkThreshold, countSignatures, parseRoot, type RoleName } from './root.ts'
import { parseStatement, signStatement } from './signed-metadata.ts'

/** The ids of the peer that is asked and of the client that asks. The connection has authenticated both. */
export interface FindingsAccess {
  peer: string
  client: string
}

const targetOf = ({ peer, client }: FindingsAccess): string => sha256(`findings ${peer} ${client}`)

/** Signs a proof for a client with a temporary key. The proof is useless once that key is gone, so it has no meaningful expiry. */
export function signFindingsAccess(
  fleet: string,
  access: FindingsAccess,
  sequence: number,
  signers: readonly Signer[]
): Uint8Array {
  return signStatement({ format: 1, fleet, sequence, note: '', what: 'approve', target: targetOf(access) }, 0, signers)
}

/**
 * @param root the fleet's newest root
 * @throws Refusal unless the keys of one of the roles have signed the proof for this connection
 */
export function checkFindingsAccess(
  root: Uint8Array,
  access: FindingsAccess,
  proof: Uint8Array,
  roles: readonly RoleName[] = ['operator']
): void {
  const { content, metadata, unknown } = parseStatement(proof)
  checkRequired('the request for the findings', unknown)
  if (content.what !== 'approve' || content.target !== targetOf(access))
    throw new Refusal('WrongSignature', 'the request for the findings was signed for another connection', {
      fix: 'run this command again'
    })
  const parsed = parseRoot(root)
  const isMet = (role: RoleName): boolean => {
    const { present, threshold } = countSignatures(parsed, role, metadata)
    return present >= threshold
  }
  checkThreshold(parsed, roles.find(isMet) ?? roles[0]!, metadata, 'the request for the findings')
}
