/**
 * The order of `upstart restart --force` (SPEC X23). It is no statement: the command
 * gives it to one peer directly, and that peer neither stores nor forwards it. It names one process of that peer, which obeys it once.
 */
import { z } from 'zod'
import { Refusal } from '../errors.ts'
import { countSchema, hashSchema, nameSchema, peerIdSchema } from '../names.ts'
import type { Signer } from './keys.ts'
import { checkThreshold, parseRoot } from './root.ts'
import { parseRequest, signedWith, unsigned } from './signed-metadata.ts'

const FIELD = 'x-upstart-forced-restart'
const WHAT = 'the forced restart'

const bodySchema = z.strictObject({
  fleet: hashSchema,
  peer: peerIdSchema,
  incarnation: countSchema,
  object: nameSchema,
  sequence: countSchema,
  run: countSchema,
  note: z.string().max(200)
})
export type ForcedRestart = z.infer<typeof bodySchema>

export const signForcedRestart = (body: ForcedRestart, expiresMs: number, signers: readonly Signer[]): Uint8Array =>
  signedWith(parseRequest(unsigned(1, FIELD, body, expiresMs), FIELD, bodySchema, WHAT), signers)

/**
 * @param root the fleet's newest root
 * @throws Refusal unless its operator keys have signed the order for this peer, and the order has not expired
 */
export function openForcedRestart(
  bytes: Uint8Array,
  root: Uint8Array,
  own: Pick<ForcedRestart, 'fleet' | 'peer'>,
  now: number
): ForcedRestart {
  const { content, metadata, expires } = parseRequest(bytes, FIELD, bodySchema, WHAT)
  checkThreshold(parseRoot(root), 'operator', metadata, WHAT)
  if (content.fleet !== own.fleet || content.peer !== own.peer)
    throw new Refusal('WrongSignature', `${WHAT} was signed for another peer`, { fix: 'run the command again' })
  if (expires <= now)
    throw new Refusal('Expired', `${WHAT} had expired when it arrived`, { fix: "check the clock of the peer's host" })
  return content
}
