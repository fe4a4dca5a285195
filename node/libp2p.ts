/**
 * Runs a peer as a service of your own libp2p node.
 *
 *     const node = await createLibp2p({
 *       privateKey,
 *       services: { identify: identify(), upstart: upstart({ data: './upstart', root: './root.json' }) }
 *     })
 *     const mailbox = node.services.upstart.object<typeof Mailbox>('Mailbox', 1)
 *     await mailbox.read('ann', 0)
 *
 * It is the same peer as `upstart-peer`, and both kinds form one fleet.
 */

import './base/startup/node-release.ts'
import type { Upstart, UpstartInit } from './libp2p/interface.ts'
import { UpstartService } from './libp2p/service.ts'
import type { UpstartComponents } from './peer/network/borrowed/components.ts'

export { CallError, type CallErrorName, Refusal, type RefusalName } from '../src/errors.ts'
export type { CallRequest, CallTarget, Declared, ProvidedFunctions, Value } from '../src/versions/author-api.ts'
export { mutator, observer } from '../src/versions/provided-kinds.ts'
export type { LogLine, ServedVersions, Upstart, UpstartEvents, UpstartInit } from './libp2p/interface.ts'
export type { UpstartComponents } from './peer/network/borrowed/components.ts'
export type { Status } from './peer/status/report/status.ts'

/** Returns the factory of the service. The node needs the service `identify`, and the same Ed25519 `privateKey` at every start. */
export function upstart(init: UpstartInit): (components: UpstartComponents) => Upstart {
  const directory = process.cwd()
  return (components) => new UpstartService(components, init, directory)
}
