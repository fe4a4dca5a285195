/** A peer without a fleet, for tests of its listeners: every request goes by calls. */
import type { CallingPeer } from '../../../../node/http/gateway/calls.ts'
import type { SettledRoute } from '../../../../node/http/gateway/passthrough.ts'

/** @param route of raw requests */
export const callingPeer = (
  call: CallingPeer['call'],
  route: () => SettledRoute = () => ({ by: 'calls', peer: null })
): CallingPeer => ({
  id: 'me',
  call,
  interfaceOf: () => undefined,
  route,
  settledRoute: async () => route(),
  countRefusal: () => undefined
})
