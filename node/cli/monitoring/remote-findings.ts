/** Reads the details of another peer's rehearsals for `upstart findings PEER`. The request is signed with the operator keys. */
import { Refusal } from '../../../src/errors.ts'
import { signFindingsAccess } from '../../../src/trust/findings-access.ts'
import type { RehearsalDetails } from '../../platform/rehearsal/daemon/results.ts'
import { askDirectly, type Connect, type ConnectionOptions, canConnect, fetchStatus } from '../connection.ts'
import { findPeer } from '../named-peer.ts'
import { readSigners, type SigningOptions } from '../options.ts'
import { sequenceAt } from '../rollout/statement.ts'

export async function readRemoteFindings(
  connect: Connect,
  name: string,
  options: Partial<ConnectionOptions> & SigningOptions
): Promise<RehearsalDetails[]> {
  const signers = await readSigners(options)
  if (!canConnect(options) || signers.length === 0)
    throw new Refusal('Usage', `reading the findings of ${name} needs a connection to the fleet and the operator key`, {
      fix: 'pass --root FILE, --peer ADDRESS and --sign KEYFILE'
    })
  const status = await fetchStatus(connect, options)
  const peer = await findPeer(name, async () => status)
  // The peer is asked directly, so that no other peer sees the examples.
  return await askDirectly(status, peer, options, async (control, client) => {
    const proof = signFindingsAccess(status.fleet, { peer, client }, sequenceAt(Date.now()), signers)
    return (await control.findings(proof)) as RehearsalDetails[]
  })
}
