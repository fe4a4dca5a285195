/** The interface through which a bundle reaches the peer's own code for applications. It is a released format (SPEC Y34). */
import type { applicationOf, rollbackTo } from './application.ts'

/** The property of the global object that holds the `ApplicationRuntime` of a hosted process. */
export const PEER_RUNTIME = Symbol.for('upstart-peer.application-runtime')

type Packed = Parameters<typeof applicationOf>

export interface ApplicationRuntime {
  applicationOf(program: Packed[0], bundle: string, packed: Packed[2]): ReturnType<typeof applicationOf>
  rollbackTo: typeof rollbackTo
}
